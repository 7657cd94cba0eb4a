"""Folders that users share, copy and prune: a node destroys nothing, and says what it lacks."""

import json
import shutil
import signal
import unittest

from harness import CLUSTER, OTTLA, Node, address, folder, has, lacks, produce, servers, three, until


def write(node: Node, *values: str) -> None:
    produce({"bootstrap.servers": node.broker}, "t", values)


def end_offset(node: Node) -> int:
    return int(node.tool("get-offsets --topic t").split(":")[-1])


class Folders(unittest.TestCase):
    def setUp(self) -> None:
        self.place = self.enterContext(folder())
        self.node = Node(self.place, 1).configure("log.segment.delete.delay.ms=0")

    def put(self, *paths: str) -> None:
        for path in paths:
            (self.place.path / path).parent.mkdir(parents=True, exist_ok=True)
            (self.place.path / path).write_text("mine")

    def names(self, pattern: str) -> list[str]:
        return sorted(str(path.relative_to(self.place.path)) for path in self.place.path.glob(pattern))

    def run_up(self) -> None:
        settings = [f"listeners=PLAINTEXT://{self.node.broker}", f"ottla.http.listeners={self.node.http}"]
        settings.append(f"lake.listeners=http://{address()}")
        overrides = (f"--override={setting}" for setting in settings)
        self.node.process = self.place.start(OTTLA, "up", "--without=registry,connect,sql", *overrides)
        self.node.ready().stop()

    def test_the_default_folder_ignores_itself_and_stays_in_use(self) -> None:
        self.run_up()
        self.put("data/notes.txt")
        self.run_up()
        assert self.names("*/.gitignore") == ["data-lake/.gitignore", "data/.gitignore"]
        lacks(self.place.log(), "WARN")

    def test_the_default_folder_keeps_out_of_a_projects_data(self) -> None:
        self.put("data/raw/orders.csv")
        self.run_up()
        assert self.names("data/*") == ["data/raw"]
        shutil.rmtree(self.place.path / "data")
        self.run_up()
        assert self.names("*/meta.properties") == ["data-ottla/meta.properties"]

    def test_a_users_files_outlive_a_topic_of_their_folders_name(self) -> None:
        self.put("data-1/t-1/input.csv", "data-1/to.do-delete/input.csv")
        self.node.start().ready().tool("topics --create --topic t --partitions 2")
        until("status names the file", lambda: "t-1 holds input.csv" in self.node.status())
        until("the other partition exists", lambda: self.names("data-1/t-0/partition.metadata"))
        self.put("data-1/t-0/input.csv")

        self.node.tool("topics --delete --topic t")
        mine = [f"data-1/{name}/input.csv" for name in ("t-0", "t-1", "to.do-delete")]
        until("only the user's files are left", lambda: self.names("data-1/t*/*") == mine)
        has(self.node.stop().start().ready().status(), "balanced")
        assert self.names("data-1/t*/*") == mine

    def test_status_names_a_partition_without_segments_and_recover_mends_it(self) -> None:
        write(self.node.start().ready(), "a")
        self.node.stop()
        (self.place.path / f"data-1/t-0/{0:020}.log").unlink()
        self.node.start().ready()
        until("status names it", lambda: "t-0 does not serve" in self.node.status())
        has(self.node.get("/metrics").text, 'ottla_health_problem{cause="not_serving"} 1')

        self.node.stop()
        has(self.place.run(OTTLA, "recover", self.node.file, "--join", address(), "--execute"), "t-0")
        write(self.node.start().ready(), "b")
        has(self.node.status(), "balanced")

    def test_recover_gives_up_no_voter_when_others_have_new_addresses(self) -> None:
        nodes = three(self.place, False, "default.replication.factor=3")
        write(nodes[0], "a")
        for node in nodes:
            node.stop(signal.SIGKILL)
        for node in nodes[1:]:
            node.controller = address()
        for node in nodes:
            node.configure(servers(*nodes))
            has(self.place.run(OTTLA, "recover", node.file, "--execute"), "Reach voter 2", "Reach voter 3")

        for node in nodes:
            node.start()
        for node in nodes:
            write(node.ready(), "b")
        assert [end_offset(node) for node in nodes] == [4, 4, 4]

    def test_recover_gives_up_no_voter_for_a_moved_node_without_a_vote(self) -> None:
        first, second = self.node.start().ready(), Node(self.place, 2).configure()
        second.process = self.place.start(OTTLA, "server", second.file, "--join", first.broker)
        until("it has joined", lambda: "2     up" in first.status())
        for node in second, first:
            node.stop()
        recover = [OTTLA, "recover", second.file, "--join", first.broker]
        has(self.place.run(*recover), "--lost 1")

        second.controller = address()
        second.configure()
        lacks(self.place.run(*recover), "Give up", "--lost")
        plan = self.place.run(*recover, "--voters", f"1@{address()}")
        has(plan, "Reach voter 1")
        lacks(plan, "Give up")

    def test_the_segments_of_a_deleted_topic_do_not_join_its_successor(self) -> None:
        node, data = self.node.start().ready(), self.place.path / "data-1"
        node.tool("topics --create --topic t --config segment.bytes=1048576")
        for _ in range(3):
            write(node, "x" * 900_000)
        shutil.copytree(data / "t-0", self.place.path / "older")
        node.tool("topics --delete --topic t")
        write(node, "new")
        node.stop()
        for file in (self.place.path / "older").iterdir():
            if not (data / "t-0" / file.name).exists():
                shutil.copy2(file, data / "t-0")

        assert end_offset(node.start().ready()) == 1
        assert len(self.names("data-1/t-0/*.log.set-aside")) == 2

    def test_a_replica_with_contradicting_segments_is_copied_from_its_leader(self) -> None:
        first, second, _ = three(self.place, False, "min.insync.replicas=2")
        first.tool("topics --create --topic t --replica-assignment 1:2:3")
        write(first, "a", "b")
        second.stop()
        segment = f"t-0/{0:020}.log"
        # Without the leader epochs, nothing says which of the two files is current.
        shutil.copy(self.place.path / "data-2" / segment, self.place.path / f"data-2/t-0/{1:020}.log")
        (self.place.path / "data-2/t-0/leader-epoch-checkpoint").unlink()

        second.start().ready()
        until("it is in sync", lambda: len(first.partitions("t")[0].isrs) == 3)
        until("both files are kept", lambda: len(self.names("data-2/t-0.*-stray/*.log")) == 2)
        original = (self.place.path / "data-1" / segment).read_bytes()
        until("it is copied", lambda: (self.place.path / "data-2" / segment).read_bytes() == original)

    def test_the_folders_of_deleted_and_moved_replicas_go_and_others_are_listed(self) -> None:
        first, second, third = three(self.place, False, "confluent.balancer.enable=false")
        for topic in "deleted", "moved":
            first.tool(f"topics --create --topic {topic} --replica-assignment 1:3")
        until("it has them", lambda: len(self.names("data-3/[dm]*-0/partition.metadata")) == 2)
        third.stop()
        first.tool("topics --delete --topic deleted")
        move = {"partitions": [{"topic": "moved", "partition": 0, "replicas": [1, 2]}]}
        (self.place.path / "move.json").write_text(json.dumps(move))
        first.tool("reassign-partitions --execute --reassignment-json-file move.json")
        until("it has moved", lambda: first.partitions("moved")[0].replicas == [1, 2])
        unknown = self.place.path / "data-3/unknown-0"
        unknown.mkdir()
        (unknown / "partition.metadata").write_text(f"version: 0\ntopic_id: {CLUSTER}\n")
        (unknown / f"{0:020}.log").write_bytes(bytes(1_500_000))

        second.stop()
        third.start().ready()
        until("the deleted topic is gone", lambda: not self.names("data-3/deleted*"))
        has(first.status(), "data-3/moved-0.", "are in sync", "data-3/unknown-0.", "takes 1.5 MB")
        second.start()
        until("the moved replica is gone", lambda: not self.names("data-3/moved*"))

        shutil.rmtree(next(self.place.path.glob("data-3/unknown-0.*-stray")))
        lacks(first.status(), "stray")
        lacks(
            self.place.log(), "deleted-0: the metadata does not know", "moved-0: the metadata does not know"
        )
