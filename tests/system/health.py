"""Stalled disks, unreachable nodes and stuck moves, as clients and operators see them."""

import contextlib
import fcntl
import shutil
import signal
import subprocess
import unittest
from collections.abc import Iterator

from confluent_kafka import Producer
from harness import OTTLA, Node, address, folder, has, lacks, produce, servers, three, until
from stores import ALONE, QUICK, Topic


@contextlib.contextmanager
def stalled(node: Node, topic: str) -> Iterator[None]:
    """Takes a lease on an index of partition 0, so that Linux blocks the node when it opens it."""
    signal.signal(signal.SIGIO, signal.SIG_IGN)
    with min(node.place.path.glob(f"data-{node.id}*/{topic}-0/*.timeindex")).open() as index:
        node.tool("topics --create --topic filler --replica-assignment " + ",".join([str(node.id)] * 150))
        until("the node closes the index", lambda: fcntl.fcntl(index, fcntl.F_SETLEASE, fcntl.F_RDLCK) == 0)
        search = ["--bootstrap-server", node.broker, "--topic-partitions", f"{topic}:0", "--time", "1"]
        node.place.start(OTTLA, "kafka-get-offsets", *search)
        yield


class Health(unittest.TestCase):
    def setUp(self) -> None:
        self.place = self.enterContext(folder())

    def test_a_stalled_leader_hands_over_and_returns(self) -> None:
        leader, other, _ = three(self.place, True, *QUICK, "ottla.log.stall.timeout.ms=2000")
        leader.tool("topics --create --topic t --replica-assignment 1:2:3 --config segment.bytes=1048576")
        client = {"bootstrap.servers": other.broker}
        produce(client, "t", [bytes(500_000)] * 8)
        leader.stop()
        leader.process = self.place.start("prlimit", "--nofile=400", OTTLA, "server", leader.file)
        leader.ready()
        until("it is in sync", lambda: len(other.partitions("t")[0].isrs) == 3)
        other.tool("leader-election --election-type preferred --all-topic-partitions")
        until("it leads", lambda: leader.partitions("t")[0].leader == 1)
        with stalled(leader, "t"):
            until("it leaves the ISR", lambda: sorted(other.partitions("t")[0].isrs) == [2, 3])
            produce(client, "t", ["accepted"])
            self.assertFalse(leader.get("/ready").ok)
            has(other.status(), "data-1 of broker 1 has stalled")
            has(leader.get("/metrics").text, 'ottla_health_problem{cause="stalled_disk"} 1')
        until("it returns", lambda: len(other.partitions("t")[0].isrs) == 3)
        lacks(leader.ready().status(), "stalled")

    def test_an_unreachable_node_gets_no_replica(self) -> None:
        first = Node(self.place, 1).configure(*QUICK, *ALONE).start().ready()
        first.tool("topics --create --topic old --partitions 4")
        wrong = Node(self.place, 2).configure(*QUICK, f"advertised.listeners=PLAINTEXT://{address()}")
        self.place.start(OTTLA, "server", wrong.file, "--join", first.broker)
        until("it is noticed", lambda: 'problem{cause="unreachable"} 1' in first.get("/metrics").text)
        has(first.status(), "blocked", "Broker 2 does not respond", "would end the quorum")
        first.tool("topics --create --topic new --partitions 4")
        for topic in ("old", "new"):
            self.assertEqual([it.replicas for it in first.partitions(topic).values()], [[1]] * 4)

    def test_a_voter_at_a_wrong_address_is_named_and_the_others_are_not(self) -> None:
        first, second, third = three(self.place, False)
        third.stop()
        wrong = address()
        advertised = f"advertised.listeners=PLAINTEXT://{third.broker},CONTROLLER://{wrong}"
        bootstrap = servers(first, second, third)
        third.configure(bootstrap, advertised).start().ready()

        def is_named() -> bool:
            # If it wins an election, the others lack a quorum until they have elected again.
            line = [OTTLA, "status", "--bootstrap-server", first.broker]
            done = subprocess.run(line, capture_output=True, text=True, check=False)
            return f"Voter 3 does not respond at its advertised address {wrong}" in done.stdout

        until("it is named", is_named)
        assert first.status().count("does not respond") == 1

        third.stop().configure(bootstrap).start().ready()
        until("it is reached", lambda: first.status().startswith("balanced"))

    def test_without_a_quorum_status_says_what_the_node_knows(self) -> None:
        nodes = three(self.place, False)
        for node in nodes[1:]:
            node.stop(signal.SIGKILL)

        def lacks_quorum() -> bool:
            line = [OTTLA, "status", "--bootstrap-server", nodes[0].broker]
            done = subprocess.run(line, capture_output=True, text=True, check=False)
            lacks(done.stderr, "Timed out")
            return done.returncode == 1 and f"2 at {nodes[1].controller}, 3 at" in done.stdout

        until("status names the missing voters", lacks_quorum)
        nodes[1].start()
        until("there is a quorum", lambda: not lacks_quorum())
        lacks(nodes[0].status(), "no quorum")

    def test_status_names_a_folder_that_was_deleted_under_a_running_node(self) -> None:
        node = Node(self.place, 1).configure().start().ready()
        produce({"bootstrap.servers": node.broker}, "t", ["a"])
        lacks(node.status(), "does not serve")
        shutil.rmtree(self.place.path / "data-1/t-0")
        has(node.status(), "t-0 does not serve on broker 1", "is gone")
        has(node.get("/metrics").text, 'cause="not_serving"} 1')

    def test_the_metrics_count_producers_and_the_cleaners_backlog(self) -> None:
        node = Node(self.place, 1).configure("log.cleaner.backoff.ms=3600000").start().ready()
        node.tool("topics --create --topic t --config cleanup.policy=compact --config segment.ms=1")
        producer = Producer({"bootstrap.servers": node.broker, "enable.idempotence": True, "log_level": 0})
        for timestamp in 1_000, 2_000:
            producer.produce("t", "value", "key", timestamp=timestamp)
            producer.flush()
        until("the log is dirty", lambda: "max_dirty_percent 100\n" in node.get("/metrics").text)
        has(node.get("/metrics").text, "produceridcount 1\n", "partitionswithlatetransactionscount 0\n")

    def test_moves_that_wait_for_the_store_let_others_go_first(self) -> None:
        node, *_ = three(self.place, True, *QUICK, "ottla.remote.storage=store")
        topic = Topic([node], "1,1,1,1")
        topic.write(1200)
        until("all are tiered", lambda: all(int(it.stem) > 0 for it in topic.files(node)))
        node.tool("topics --create --topic plain --replica-assignment 1")
        store = (self.place.path / "store").rename(self.place.path / "away")
        self.place.start(OTTLA, "replicas", "t", "2", "--bootstrap-server", node.broker)
        until("the moves are stuck", lambda: "makes no progress" in node.status())
        self.place.run(OTTLA, "replicas", "plain", "2", "--bootstrap-server", node.broker)
        has(node.status(), "Tiered storage fails")
        store.rename(self.place.path / "store")
        until("they end", lambda: all(len(it.isrs) == 2 for it in node.partitions("t").values()))
        topic.check()
