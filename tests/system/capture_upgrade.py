"""A capture of release 0.1.1, whose binary `OTTLA_RELEASED` names, goes on."""

import os

from capture_harness import Captured, url
from capture_source import TABLES, full_tables
from harness import OTTLA, has


class Upgraded(Captured):
    binary = os.environ.get("OTTLA_RELEASED", "")

    def test_a_capture_keeps_its_identities_and_triggers_and_copies_nothing(self) -> None:
        source = self.server.database(TABLES)
        before = self.dump(source)
        name, target = self.start(source)
        captured = self.dump(source)
        for part in (self.lake, self.worker):
            part.stop()
            source.sql("INSERT INTO log VALUES ('between')")
            part.binary = OTTLA
            part.start()
        self.binary = OTTLA
        self.capture(name, url(source))
        self.assert_equal(name, source, target)
        self.assertEqual(self.dump(source), captured)

        source.sql(
            "ALTER TABLE t RENAME id TO key; UPDATE t SET v = 'z'; CREATE TABLE later (id int PRIMARY KEY)"
        )
        self.assert_equal(name, source, target)
        self.assertEqual((self.copies_of(name), full_tables(source)), (1, ["later", "log", "t"]))

        # The triggers of 0.1.1 have to learn of a new capture's publication.
        self.capture("new", url(source), "--guard", "--keep-replica-identity")
        self.assertEqual(
            source.sql("SELECT FROM pg_proc WHERE proname ~ 'unpublish' AND prosrc ~ 'starts_with'"), [()]
        )
        self.capture("new", "--remove")

        source.sql("ALTER TABLE t RENAME key TO id; DROP TABLE later")
        has(self.capture(name, "--remove"), "stays FULL", "The event triggers stay")
        said = self.capture(f"{name}-to", "--remove")
        source.sql("\n".join(line for line in said.splitlines() if line.endswith(";") and line[0] != " "))
        self.assertEqual(self.dump(source), before)
