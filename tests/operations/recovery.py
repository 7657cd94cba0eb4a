"""`ottla recover` and the store's owner, beyond the examples of docs/recovery.md."""

import shutil
import signal
import subprocess
import unittest

from harness import OTTLA, Node, folder, has, lacks, servers, three, until
from stores import ALONE, QUICK, Topic

SETTINGS = [*QUICK, "ottla.remote.storage=store"]


def recover(node: Node, *options: str, code: int = 0) -> str:
    return node.place.run(OTTLA, "recover", node.file, *options, code=code)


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
        has(recover(survivor), "Give up these nodes and their replicas: 2, 3", "t-0", "Nothing was changed")
        self.assertEqual(before, {path: path.stat().st_mtime_ns for path in self.data.rglob("*")})
        # The limit on a file's size kills the command in the middle of a write.
        limited = ["prlimit", "--fsize=100", "--core=0", OTTLA, "recover", survivor.file, "--execute"]
        killed = subprocess.run(limited, cwd=self.place.path, capture_output=True, check=False)
        self.assertNotEqual(killed.returncode, 0)
        has(survivor.refusal(), "was interrupted")
        has(recover(survivor, "--execute"), "files are kept in")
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
        for node in nodes:
            node.start().ready()
        until("all have a replica", lambda: len(nodes[0].partitions("t")[0].isrs) == 3)
        topic.check()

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
