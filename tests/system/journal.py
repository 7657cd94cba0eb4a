"""The journal in the binary. The simulator has the power losses at any moment."""

import os
import signal
import unittest

from harness import OTTLA, Node, folder, has, produce, until
from stores import ALONE


class Journal(unittest.TestCase):
    def setUp(self) -> None:
        """Acknowledges a record, kills the node, and takes that record out of its segment."""
        place = self.enterContext(folder())
        self.node = Node(place, 1).configure(*ALONE).start().ready()
        self.journal = place.path / "data-1/.ottla_journal"
        until("the journal is in use", lambda: self.write("early") and b"early" in self.journal.read_bytes())
        segment = next(place.path.glob("data-1/t-0/*.log"))
        synced = segment.stat().st_size
        self.write("acknowledged")
        self.node.stop(signal.SIGKILL)
        os.truncate(segment, synced)

    def write(self, value: str) -> bool:
        produce({"bootstrap.servers": self.node.broker}, "t", [value])
        return self.journal.exists()

    def read(self) -> str:
        end = self.node.tool("get-offsets --topic t").split(":")[-1].strip()
        return self.node.tool(f"console-consumer --topic t --partition 0 --offset 0 --max-messages {end}")

    def test_it_is_replayed_whatever_the_setting(self) -> None:
        self.node.configure(*ALONE, "ottla.log.sync=none").start().ready()
        has(self.read(), "acknowledged")
        self.assertFalse(self.journal.exists())

    def test_a_recovery_sees_its_records(self) -> None:
        self.node.place.run(OTTLA, "recover", self.node.file, "--execute")
        self.assertIn(b"acknowledged", next(self.journal.parent.glob("t-0/*.log")).read_bytes())
        self.node.start().ready()
        has(self.read(), "acknowledged")

    def test_one_whose_records_have_no_folder_is_kept(self) -> None:
        place = self.node.place
        (place.path / "data-1/t-0").rename(place.path / "aside")
        has(place.run(OTTLA, "check", "data-1", code=1), "no folder has that id")
        self.node.start()
        until("the journal is replayed", lambda: not self.journal.exists())
        [kept] = self.journal.parent.glob(".ottla_journal.*.kept")
        self.assertTrue(b"acknowledged" in kept.read_bytes())

    def test_a_clean_stop_leaves_none_and_a_changed_log_is_refused(self) -> None:
        aside = self.journal.rename(self.node.place.path / "aside")
        self.node.start().ready()
        until("there is a new journal", lambda: self.write("other"))
        self.node.stop()
        self.assertFalse(self.journal.exists())
        aside.rename(self.journal)
        has(self.node.refusal(), "another program has changed")
