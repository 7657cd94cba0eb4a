"""An outage of a cluster in which one replica is Apache Kafka's, which does not sync."""

import os

from harness import Node, servers, three, until
from outages import COUNT, Outage
from stores import launch_kafka


class BesideKafka(Outage):
    """The topic is on the nodes 1, 2 and Kafka's 4. Node 2 stays away, and node 3 only votes."""

    def create_cluster(self) -> None:
        self.nodes = three(self.place, False)
        self.kafka = Node(self.place, 4)
        roles = ["process.roles=broker", "controller.listener.names=CONTROLLER"]
        self.kafka.configure(servers(*self.nodes), *roles, f"listeners=PLAINTEXT://{self.kafka.broker}")
        self.kafka.format()
        self.nodes.append(launch_kafka(self.kafka))
        until("Kafka has joined", lambda: "\n4     up" in self.nodes[0].status())
        self.nodes[0].tool("topics --create --topic t --replica-assignment 4:1:2,1:2:4,2:4:1")

    def assert_served_without_node_2(self, count: int) -> None:
        self.nodes[2].start()
        self.assert_served([self.nodes[0].start(), launch_kafka(self.kafka)], count)

    def test_kafkas_lost_records_are_copied_again(self) -> None:
        self.kill_all()
        for segment in self.place.path.glob("data-4/t-*/*.log"):
            os.truncate(segment, 0)
        self.assert_served_without_node_2(COUNT)

    def test_kafkas_log_wins_over_a_restored_snapshot(self) -> None:
        self.kill_all_and_restore_first()
        self.assert_served_without_node_2(2 * COUNT)
