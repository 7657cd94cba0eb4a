"""`ottla recover` and the store's owner, beyond the examples of docs/recovery.md."""

import shutil
import signal
import subprocess
import unittest

from confluent_kafka import Producer
from harness import (
    OTTLA,
    PATIENCE_S,
    Node,
    address,
    folder,
    has,
    lacks,
    produce,
    servers,
    start,
    three,
    until,
)
from stores import ALONE, QUICK, Topic

SETTINGS = [*QUICK, "ottla.remote.storage=store"]


def recover(node: Node, *options: str, code: int = 0) -> str:
    return node.place.run(OTTLA, "recover", node.file, *options, code=code)


def kill_recover(node: Node, file_bytes_max: int, *options: str) -> None:
    """Lets a limit on a file's size kill the command in the middle of a write."""
    limit = ["prlimit", f"--fsize={file_bytes_max}", "--core=0"]
    command = [*limit, OTTLA, "recover", node.file, "--execute", *options]
    assert subprocess.run(command, cwd=node.place.path, capture_output=True, check=False).returncode != 0


def commit(topic: Topic, key: bytes) -> None:
    """Commits a record that fills a segment, so that its marker is not tiered."""
    producer = Producer({**topic.client, "transactional.id": "x", "message.max.bytes": 2_000_000})
    producer.init_transactions(PATIENCE_S)
    producer.begin_transaction()
    producer.produce(topic.name, key * 1_048_480, key * 8)
    producer.commit_transaction(PATIENCE_S)


def keys(topic: Topic) -> bytes:
    return b"".join(key[:1] for _, _, key in topic.records())


class Backup(unittest.TestCase):
    """A backup has the record a, and the store has b, c and d too."""

    def setUp(self) -> None:
        place = self.enterContext(folder())
        self.data, self.backup = place.path / "data-1", place.path / "backup"
        self.node = Node(place, 1).configure(*SETTINGS, *ALONE).start().ready()
        self.topic = Topic([self.node], "1", "retention.bytes=2500000")
        self.tier(b"a")
        self.node.stop()
        shutil.copytree(self.data, self.backup)
        self.node.start().ready()
        self.topic.alter("retention.bytes=-1")
        self.tier(b"b", b"c", b"d")
        self.lose(to_backup=True)

    def tier(self, *more: bytes) -> None:
        for key in more:
            commit(self.topic, key)
        last = max(offset for offset, _, _ in self.topic.records(isolation="uncommitted"))
        until("it is tiered", lambda: self.topic.offset("latest-tiered") == last)

    def lose(self, to_backup: bool) -> None:
        self.node.stop(signal.SIGKILL)
        shutil.rmtree(self.data)
        if to_backup:
            shutil.copytree(self.backup, self.data)

    def restart(self, *options: str) -> None:
        recover(self.node, "--execute", *options)
        self.node.start().ready()

    def test_it_keeps_every_commit_of_the_store_when_restored_twice(self) -> None:
        self.restart()
        self.tier(b"e")
        self.lose(to_backup=True)
        self.restart()
        self.tier(b"f")
        self.assertEqual(keys(self.topic), b"abcdef")

    def test_its_retention_is_lifted_for_all_voters_too(self) -> None:
        self.restart("--keep-voters")
        has(self.node.tool("configs --describe --topic t"), " retention.bytes=-1")

    def test_its_retention_is_lifted_after_a_kill(self) -> None:
        # The store's marker and the token fit into this size, and the lifted settings do not.
        kill_recover(self.node, 105, "--keep-voters")
        self.restart("--keep-voters")
        has(self.node.tool("configs --describe --topic t"), " retention.bytes=-1")

    def test_its_retention_stays_lifted_when_new_addresses_are_given_twice(self) -> None:
        has(recover(self.node, f"--voters=1@{self.node.controller}", code=1), "--keep-voters")
        self.node.controller = address()
        self.node.configure(*SETTINGS, *ALONE)
        for _ in range(2):
            recover(self.node, "--execute", f"--voters=1@{self.node.controller}")
            has(next(self.data.rglob("ottla-moved-voters-v1")).read_text(), "t retention.bytes -1")

    def test_a_consumer_keeps_its_offset_while_the_tiered_end_is_loaded(self) -> None:
        recover(self.node, "--execute")
        self.node.start()
        eager = {"reconnect.backoff.ms": 5, "reconnect.backoff.max.ms": 5, "retry.backoff.max.ms": 10}
        self.topic.client = {**self.topic.client, **eager}
        self.assertEqual([key[:1] for _, _, key in self.topic.records(start=4)], [b"c", b"d"])

    def test_two_histories_are_never_mixed(self) -> None:
        self.node.start().ready()
        commit(self.topic, b"x")
        self.node.stop()
        self.restart("--keep-voters")
        self.tier()
        self.lose(to_backup=False)
        self.restart()
        self.assertEqual(keys(self.topic), b"ax")


class Recovery(unittest.TestCase):
    def setUp(self) -> None:
        self.place = self.enterContext(folder())
        self.data = self.place.path / "data-1"

    def test_a_stale_survivor_keeps_its_topics_through_a_kill_and_refuses_the_old_voters(self) -> None:
        survivor, *others = nodes = three(self.place, True, *SETTINGS)
        metadata, stale = self.data / "__cluster_metadata-0", self.place.path / "stale"
        has(recover(survivor.stop(), "--execute", code=1), "still responds")
        shutil.copytree(metadata, stale)
        topic = Topic([survivor.start().ready()], "2:3:1", "min.insync.replicas=2")
        topic.write(300)
        topic.wait_until_tiered()
        topic.check()
        for node in nodes:
            node.stop(signal.SIGKILL)
        shutil.rmtree(metadata)
        stale.rename(metadata)

        before = {path: path.stat().st_mtime_ns for path in self.data.rglob("*")}
        has(recover(survivor), "ottla recover 1.properties --lost 2,3", "Nothing was changed")
        plan = recover(survivor, "--lost", "2,3")
        has(plan, "Give up these nodes and their replicas: 2, 3", "t-0", "Nothing was changed")
        self.assertEqual(before, {path: path.stat().st_mtime_ns for path in self.data.rglob("*")})
        kill_recover(survivor, 100, "--lost", "2,3")
        has(survivor.refusal(), "was interrupted")
        has(recover(survivor, "--lost", "2,3", "--execute"), "files are kept in")
        survivor.start().ready()
        for node in others:
            node.start()
        until("an old voter is refused", lambda: "has given it up" in self.place.log())
        topic.write(20)
        topic.check()
        self.assertEqual(survivor.partitions("t")[0].replicas, [1])

    def test_a_second_survivor_and_a_new_node_restore_the_replicas(self) -> None:
        nodes = three(self.place, False, *SETTINGS)
        topic = Topic(nodes, "3:2:1")
        topic.write(200)
        for node in nodes:
            node.stop(signal.SIGKILL)
        shutil.rmtree(self.place.path / "data-3")
        recover(nodes[0], "--lost", "3", "--execute")
        nodes[2].format()
        start(*nodes)
        until("all have a replica", lambda: len(nodes[0].partitions("t")[0].isrs) == 3)
        topic.check()

    def test_a_recovery_of_every_node_splits_no_cluster(self) -> None:
        nodes = three(self.place, False, *QUICK)
        for node in nodes:
            node.stop(signal.SIGKILL)
        for node in nodes:
            has(recover(node, "--execute", code=1), "Nothing was changed", "--lost")
        for node in nodes[:2]:
            has(recover(node, "--lost", "3", "--execute"), "Keep the voters 1, 2")
        start(*nodes[:2])
        nodes[0].tool("topics --create --topic t")
        until("the other node has the topic", lambda: nodes[1].partitions("t"))

    def test_a_follower_keeps_what_a_stale_leader_lacks(self) -> None:
        stale, follower, lost = three(self.place, True, *QUICK, "ottla.log.sync=none")
        stale.tool("topics --create --topic t --replica-assignment 1:2:3")
        produce({"bootstrap.servers": stale.broker}, "t", ["shared"])
        stale.stop(signal.SIGKILL)
        produce({"bootstrap.servers": follower.broker}, "t", ["acknowledged"])
        for node in (follower, lost):
            node.stop(signal.SIGKILL)
        has(recover(stale, "--lost", "3", "--execute"), "only another survivor")
        start(stale, follower)
        until("it warns", lambda: "may have been acknowledged" in self.place.log())
        self.assertIn(b"acknowledged", next(self.place.path.glob("data-2/t-0.*-stray/*.log")).read_bytes())

    def test_a_second_disk_outlives_the_metadata(self) -> None:
        node = Node(self.place, 1).configure(*QUICK, *ALONE, "log.dirs=second", "metadata.log.dir=data-1")
        has(recover(node, code=1), "has no metadata")
        produce({"bootstrap.servers": node.start().ready().broker}, "t", ["kept"])
        node.stop()
        shutil.rmtree(self.data)
        recover(node, "--execute")
        has(node.start().ready().tool("console-consumer --topic t --from-beginning --max-messages 1"), "kept")

    def test_the_plan_names_metadata_that_damage_hides(self) -> None:
        node = Node(self.place, 1).configure(*QUICK, *ALONE).start().ready()
        node.tool("topics --create --topic damaged")
        produce({"bootstrap.servers": node.broker}, "t", ["kept"])
        node.stop(signal.SIGKILL)
        lacks(recover(node), "is damaged")
        log = next(self.data.glob("__cluster_metadata-0/*.log"))
        sound = log.read_bytes()
        second_length = 12 + int.from_bytes(sound[8:12]) + 8
        for position in (sound.index(b"damaged"), second_length):
            log.write_bytes(sound[:position] + b"\x01" + sound[position + 1 :])
            has(recover(node), "metadata log is damaged at offset")

    def test_the_copy_of_a_voter_does_not_take_its_address(self) -> None:
        nodes = three(self.place, False, *QUICK)
        nodes[0].stop()
        shutil.copytree(self.data, self.place.path / "copy")
        nodes[0].start().ready()
        copy = Node(self.place, 1).configure(*QUICK, servers(*nodes), "log.dirs=copy").start()
        until("the copy is refused", lambda: "claims to be voter 1" in self.place.log())
        lacks(nodes[1].tool("metadata-quorum describe --status"), copy.controller)

    def test_a_backup_deletes_nothing_and_a_private_store_cannot_join(self) -> None:
        live = Node(self.place, 1).configure(*SETTINGS, *ALONE).start().ready()
        topic = Topic([live], "1")
        topic.write(300)
        topic.wait_until_tiered()
        has(recover(live.stop()), "nothing to recover")
        shutil.copytree(self.data, self.place.path / "copy")
        live.start().ready()
        topic.write(300)
        topic.wait_until_tiered()
        copy = Node(self.place, 1).configure(*SETTINGS, *ALONE, "log.dirs=copy").start().ready()
        copy.tool("topics --delete --topic t")
        until("the copy knows", lambda: "another copy of this cluster" in copy.status())
        has(copy.get("/metrics").text, 'ottla_health_problem{cause="store"} 1')
        has(recover(copy.stop(), "--execute", code=1), "a running cluster still writes")
        topic.check()

        other = Node(self.place, 2).configure(*QUICK, "ottla.remote.storage=private")
        has(self.place.run(OTTLA, "server", other.file, "--join", live.broker, code=1), "has no marker")
