"""A slot that PostgreSQL 18 invalidates for being idle still has its `restart_lsn`."""

import requests
from capture_harness import Captured, url
from harness import PATIENCE_S, has, until
from pipelines import Database, texts

ROWS = "CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1), (2);"


class Expiry(Captured):
    def expire(self, source: Database, *connectors: str) -> None:
        """Pauses the connectors until their slots are invalid, and changes the table meanwhile."""
        for name in connectors:
            self.worker.call("PUT", f"/connectors/{name}/pause").raise_for_status()
        source.sql("ALTER SYSTEM SET idle_replication_slot_timeout = 1")
        source.sql("SELECT pg_reload_conf()")
        reasons = f"SELECT invalidation_reason FROM pg_replication_slots WHERE database = '{source.name}'"
        expected = [("idle_timeout",)] * len(connectors)
        until("the slots expire", lambda: not source.sql("CHECKPOINT") and source.sql(reasons) == expected)

        source.sql("ALTER SYSTEM RESET idle_replication_slot_timeout")
        source.sql("SELECT pg_reload_conf()")
        source.sql("DELETE FROM t WHERE id = 1; INSERT INTO t VALUES (3)")

    def status(self, connector: str) -> str:
        return str(self.worker.call("GET", f"/connectors/{connector}/status").text)

    def test_a_capture_copies_its_tables_again(self) -> None:
        name, target = self.start(source := self.server.database(ROWS))
        self.expire(source, f"capture-{name}", f"capture-{name}-to")
        until("the status tells", lambda: "has invalidated the slot" in self.status(f"capture-{name}"))

        has(self.capture(name, url(source)), "which PostgreSQL has invalidated", "t: 2 rows")
        self.worker.call("PUT", f"/connectors/capture-{name}-to/resume").raise_for_status()
        has(self.capture(f"{name}-to", "--repair"), "The copy equals the source.")
        self.assert_equal(name, source, target)
        self.remove(name)

    def test_the_connector_takes_a_snapshot_only_when_it_may(self) -> None:
        source = self.server.database(ROWS)
        name, topic = source.name, f"{source.name}.public.t"
        path = f"{self.worker.url}/connectors/{name}/config"
        requests.put(path, json=source.capture(), timeout=PATIENCE_S).raise_for_status()
        until(
            "the snapshot ends",
            lambda: self.worker.call("GET", f"/connectors/{name}/offsets").json()["offsets"],
        )
        source.await_confirmation()

        self.expire(source, name)
        self.worker.call("PUT", f"/connectors/{name}/resume").raise_for_status()
        until("the task fails", lambda: "no longer has the changes" in self.status(name))

        config = {**source.capture(), "snapshot.mode": "when_needed"}
        requests.put(path, json=config, timeout=PATIENCE_S).raise_for_status()
        until("the new row arrives", lambda: '"id":3' in "".join(texts(self.node, topic)))
        self.worker.call("DELETE", f"/connectors/{name}").raise_for_status()
