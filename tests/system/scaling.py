"""A cluster grows, shrinks and heals by one command each."""

import contextlib
import itertools
import re
import shutil
import signal
import subprocess
import threading
import unittest
from collections.abc import Iterator

import requests
from confluent_kafka import Consumer, Producer
from harness import OTTLA, PATIENCE_S, Folder, address, folder, has, lacks, produce, three, until


class Cluster:
    """Nodes without a file. They have ports of their own, since other tests run beside them."""

    def __init__(self, place: Folder) -> None:
        self.place, self.login = place, list[str]()
        self.brokers, self.commands = {it: address() for it in range(1, 5)}, dict[int, list[str]]()
        self.processes = dict[int, subprocess.Popen[bytes]]()

    def add(self, number: int, *keys: str, command: str = "server") -> None:
        broker, join = self.brokers[number], [f"--join={self.brokers[1]}"] if number > 1 else []
        own = [f"listeners=PLAINTEXT://{broker}", "ottla.http.listeners=", "ottla.log.reserve.bytes=0"]
        own += ["ottla.zookeeper.listeners="]
        own += ["offsets.topic.num.partitions=5", "transaction.state.log.num.partitions=2"]
        overrides = [f"--override={it.replace('BROKER', broker)}" for it in (*own, *keys)]
        self.commands[number] = [OTTLA, *command.split(), *join, *overrides]
        self.start(number)

    def start(self, number: int) -> None:
        self.processes[number] = self.place.start(*self.commands[number])
        until(f"node {number} is up", lambda: self.nodes()[number][0] == "up")

    def kill(self, number: int) -> None:
        self.processes.pop(number).kill()
        until(f"node {number} is down", lambda: self.nodes()[number][0] == "down")

    def run(self, line: str, code: int = 0) -> str:
        servers = ",".join(self.brokers[it] for it in self.processes)
        return str(
            self.place.run(OTTLA, *line.split(), "--bootstrap-server", servers, *self.login, code=code)
        )

    def nodes(self, options: str = "") -> dict[int, list[str]]:
        rows = re.findall(r"^(\d+) +(.*)", self.run(f"status {options}"), re.MULTILINE)
        return {int(number): rest.split() for number, rest in rows}

    def settle(self, *numbers: int) -> None:
        nodes = self.nodes("--wait")
        counts, votes = [int(it[2]) for it in nodes.values()], [it[1] for it in nodes.values()]
        assert tuple(nodes) == numbers and max(counts) - min(counts) <= 1 and votes.count("yes") == 3, nodes

    def remove(self, number: int) -> None:
        has(self.run(f"remove {number}"), f"Node {number} is removed")
        assert number not in self.processes or self.processes.pop(number).wait(PATIENCE_S) == 0


@contextlib.contextmanager
def traffic(broker: str) -> Iterator[None]:
    """A producer and a group that work throughout, and have each record once in the end."""
    client = {"bootstrap.servers": broker, "log_level": 0, "topic.metadata.refresh.interval.ms": 500}
    producer = Producer({**client, "enable.idempotence": True})
    consumer = Consumer({**client, "group.id": "g", "auto.offset.reset": "earliest"})
    numbers, read, is_over = itertools.count(), dict[object, int](), threading.Event()

    def take() -> int:
        found = [it for it in consumer.consume(1000, 0.01) if not it.error()]
        read.update({(it.partition(), it.offset()): int(it.key() or -1) for it in found})
        return len(read)

    def work() -> None:
        while not is_over.is_set():
            producer.produce("t", bytes(1000), str(next(numbers)))
            producer.poll(0)
            take()

    consumer.subscribe(["t"])
    worker = threading.Thread(target=work)
    worker.start()
    try:
        until("the group reads", lambda: read)
        yield
    finally:
        is_over.set()
        worker.join()
    count = next(numbers)
    until("all is read", lambda: take() >= count)
    assert producer.flush(PATIENCE_S) == 0 and sorted(read.values()) == list(range(count))
    consumer.commit(offsets=consumer.position(consumer.assignment()), asynchronous=False)
    consumer.close()


class Scaling(unittest.TestCase):
    def setUp(self) -> None:
        self.place = self.enterContext(folder())
        self.cluster = Cluster(self.place)

    def test_one_three_four_three_and_any_node_may_die(self) -> None:
        cluster, registry = self.cluster, f"http://{address()}"
        cluster.add(1)
        cluster.run("kafka-topics --create --topic t --partitions 12")
        keys = [f"listeners={registry}", f"kafkastore.bootstrap.servers={','.join(cluster.brokers.values())}"]
        self.place.start(OTTLA, "schema-registry-start", *(f"--override={it}" for it in keys))

        def register() -> object:
            url = f"{registry}/subjects/{address()}/versions"
            return requests.post(url, json={"schema": '"int"'}, timeout=PATIENCE_S).ok

        until("the registry works", register)
        with traffic(cluster.brokers[1]):
            cluster.add(2)
            cluster.add(3)
            cluster.settle(1, 2, 3)
            has(cluster.run("kafka-topics --describe --topic t"), "ReplicationFactor: 3")
            cluster.run("replicas t 3")
            has(cluster.run("remove 3", code=1), "Too few brokers")
            cluster.add(4)
            cluster.settle(1, 2, 3, 4)
            cluster.remove(2)
            cluster.settle(1, 3, 4)
            for number in (1, 3, 4):
                cluster.kill(number)
                until("the registry goes on", register)
                cluster.start(number)
                cluster.settle(1, 3, 4)
        lacks(cluster.run("kafka-configs --describe --topic t"), "throttled")

    def test_a_secured_cluster_replaces_a_disk_heals_and_keeps_a_last_replica(self) -> None:
        cluster = self.cluster
        text = re.sub(r"(?m)^advertised.*", "", self.place.run(OTTLA, "certs", "certs"))
        (self.place.path / "file").write_text(text)
        cluster.login = ["--command-config=certs/admin.properties"]
        for number in (1, 2, 3, 4):
            listeners = f"listeners=SASL_SSL://BROKER,CONTROLLER://{address()}"
            cluster.add(
                number, listeners, f"node.id={number}", command="up file --without=sql,lake,connect,registry"
            )
        cluster.run("kafka-topics --create --topic t --partitions 4 --replication-factor 3")
        cluster.settle(1, 2, 3, 4)
        cluster.kill(2)
        shutil.rmtree(self.place.path / "data-2")
        cluster.start(2)
        cluster.run("kafka-topics --create --topic lone --partitions 4 --replication-factor 1")
        cluster.settle(1, 2, 3, 4)
        has(cluster.run("status"), "only one replica of lone")
        cluster.kill(1)
        has(cluster.run("remove 1", code=1), "The last replica of lone-")
        threshold = "confluent.balancer.heal.broker.failure.threshold.ms=1000"
        cluster.run(f"kafka-configs --alter --broker-defaults --add-config {threshold}")
        until("only the last replica is left", lambda: cluster.nodes()[1][2] == "1")
        cluster.run("kafka-topics --delete --topic lone")
        cluster.remove(1)
        cluster.settle(2, 3, 4)

    def test_znodes_outlive_the_first_node_and_two_dead_nodes_can_go(self) -> None:
        cluster, port = self.cluster, address()
        cluster.add(1, f"ottla.zookeeper.listeners={port}")
        self.place.run(OTTLA, "zookeeper-shell", port, "create", "/kept", "yes")
        cluster.run("kafka-topics --create --topic _schemas --partitions 4")
        for number in (2, 3, 4):
            cluster.add(number)
        cluster.settle(1, 2, 3, 4)
        cluster.kill(4)
        cluster.kill(3)
        for number in (3, 4, 1):
            cluster.remove(number)
        cluster.processes[2].terminate()
        cluster.processes[2].wait(PATIENCE_S)
        cluster.commands[2].append(f"--override=ottla.zookeeper.listeners={port}")
        cluster.start(2)
        has(self.place.run(OTTLA, "zookeeper-shell", port, "get", "/kept"), "yes")

    def test_a_cluster_from_files_moves_nothing_until_it_is_asked(self) -> None:
        nodes = a, b, _ = three(self.place, True, "confluent.balancer.throttle.bytes.per.second=10")

        def status(*options: str) -> str:
            return str(self.place.run(OTTLA, "status", "--bootstrap-server", a.broker, *options))

        a.tool("configs --alter --broker 3 --add-config cordoned.log.dirs=*")
        a.tool("topics --create --topic t --replica-assignment 1,1")
        produce({"bootstrap.servers": a.broker, "sticky.partitioning.linger.ms": 0}, "t", ["x" * 999] * 99)
        until("node 3 is cordoned", lambda: "cordoned" in status())
        has(status(), "the balancer is off")
        self.assertEqual(status().count(f"  {self.place.run(OTTLA, '--version').split()[1]}"), 3)
        has(self.place.run(OTTLA, "server", "--join", a.broker, code=1), "kraft.version=1")
        self.assertEqual([it.replicas for it in a.partitions("t").values()], [[1], [1]])

        change = "configs --alter --broker-defaults --add-config confluent.balancer"
        a.tool(f"{change}.enable=true")
        until("Kafka's tool lists a move", lambda: "adding: 2" in a.tool("reassign-partitions --list"))
        moving = 'ottla_balancer_state{state="moving"} 1'
        until("the metrics show it", lambda: any(moving in it.get("/metrics").text for it in nodes))
        a.tool(f"{change}.throttle.bytes.per.second=1000000")
        status("--wait")
        until("it has moved", lambda: sorted(it.replicas for it in a.partitions("t").values()) == [[1], [2]])
        b.stop(signal.SIGKILL)
        until("it says why", lambda: re.match(r"(?s)blocked.*Broker 2 is down", status()))
