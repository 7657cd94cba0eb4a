"""`cargo xtask bench --capture`: the WAL that a capture adds to each of pgbench's transactions."""

import statistics
import unittest

from capture_harness import Captured, url
from pipelines import Database, program

TRANSACTIONS = 2_000
ROUNDS = 3


class Wal(Captured):
    def bytes_per_transaction(self, source: Database) -> float:
        def position() -> int:
            return int(source.sql("SELECT pg_current_wal_insert_lsn() - '0/0'")[0][0])

        sizes = []
        for _ in range(ROUNDS):
            before = position()
            self.place.run(program("pgbench"), "--no-vacuum", f"--transactions={TRANSACTIONS}", url(source))
            sizes.append((position() - before) / TRANSACTIONS)
        return statistics.median(sizes)

    def test_wal(self) -> None:
        # Images of whole pages would hide the difference, and depend on the last checkpoint.
        admin = Database(self.server.port, "postgres")
        admin.sql("ALTER SYSTEM SET full_page_writes = off")
        admin.sql("SELECT pg_reload_conf()")
        sizes = {}
        for name, options in ("none", None), ("default", ()), ("--guard", ("--guard",)):
            source = self.server.database()
            self.place.run(program("pgbench"), "--initialize", url(source))
            if options is not None:
                self.capture(source.name, url(source), *options)
            sizes[name] = self.bytes_per_transaction(source)
            print(f"capture {name}: {sizes[name]:.0f} bytes a transaction, {sizes[name] / sizes['none']:.3f}")
            if options is not None:
                self.capture(source.name, "--remove")


if __name__ == "__main__":
    unittest.main(defaultTest="Wal")
