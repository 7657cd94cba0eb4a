"""A cluster with default settings, all of whose nodes are killed at once."""

import json
import shutil
import signal
import unittest

from harness import OTTLA, Node, folder, has, lacks, produce, three, until

COUNT = 50


class Outage(unittest.TestCase):
    def setUp(self) -> None:
        self.place = self.enterContext(folder())
        self.create_cluster()
        self.write("old")

    def create_cluster(self) -> None:
        self.nodes = three(self.place, False)
        self.nodes[0].tool("topics --create --topic t --partitions 3")

    def write(self, value: str) -> None:
        client = {"bootstrap.servers": self.nodes[0].broker, "sticky.partitioning.linger.ms": 0}
        produce({**client, "enable.idempotence": True}, "t", [value] * COUNT)

    def signal_all(self, number: int) -> None:
        for node in self.nodes:
            node.process.send_signal(number)

    def kill_all(self) -> None:
        """No node may see another die."""
        self.signal_all(signal.SIGSTOP)
        for node in self.nodes:
            node.stop(signal.SIGKILL)

    def kill_all_and_restore_first(self) -> None:
        """Node 1 goes back to a snapshot, which lacks the second half of the records."""
        data, snapshot = self.place.path / "data-1", self.place.path / "snapshot"
        self.signal_all(signal.SIGSTOP)
        shutil.copytree(data, snapshot)
        self.signal_all(signal.SIGCONT)
        self.write("new")
        self.kill_all()
        shutil.rmtree(data)
        snapshot.rename(data)

    def assert_served(self, nodes: list[Node], count: int) -> None:
        ids = [node.id for node in nodes]
        until("it is ready", lambda: nodes[0].get("/ready").ok)
        until("they lead", lambda: all(it.leader in ids for it in nodes[0].partitions("t").values()))
        offsets = nodes[0].tool("get-offsets --topic t").split()
        self.assertEqual(sum(int(line.split(":")[-1]) for line in offsets), count)
        lacks(self.place.log().lower(), "unclean")


class Synced(Outage):
    def test_a_topic_has_three_replicas_of_which_any_two_serve(self) -> None:
        has(self.nodes[0].tool("configs --describe --all --topic t"), " min.insync.replicas=2 ")
        self.kill_all()
        self.assert_served([node.start() for node in self.nodes[1:]], COUNT)

    def test_a_restored_snapshot_does_not_lead_beside_a_newer_log(self) -> None:
        self.kill_all_and_restore_first()
        self.assert_served([node.start() for node in self.nodes[:2]], 2 * COUNT)

    def test_one_node_names_the_missing_quorum(self) -> None:
        self.kill_all()
        first, second, _ = self.nodes
        first.start()
        until("it waits", lambda: first.get("/health").ok)
        status = [OTTLA, "status", "--bootstrap-server", first.broker]
        said = self.place.run(*status, code=1)
        has(said, "There is no quorum", second.controller)
        lacks(said, "firewall")
        report = json.loads(self.place.run(*status, "--output", "json", code=1))
        self.assertEqual(report["reasons"][0]["cause"], "no_quorum")
        has(self.place.run(OTTLA, "topic", "list", "-b", first.broker, code=1), "There is no quorum")

    def test_a_replica_whose_folder_is_removed_takes_no_records(self) -> None:
        shutil.rmtree(self.place.path / "data-1/t-0")
        self.write("new")
        until("it has left", lambda: 1 not in self.nodes[1].partitions("t")[0].isrs)
        has(self.nodes[1].status(), "t-0 is gone")
