"""Deleted rows leave the files of the topics, the stores and the lake, and all others stay."""

import io
import json
import unittest
from pathlib import Path

import fastavro
import pyarrow.parquet
import requests
from capture_harness import Captured, url
from harness import OTTLA, PATIENCE_S, has, until
from pipelines import send, texts
from readers import Lake, column
from sql_servers import SHORT_SESSIONS, SqlServer, becomes

SOON = "min.compaction.lag.ms=0,max.compaction.lag.ms=500,delete.retention.ms=2000"


def holders(folder: Path, text: str) -> list[Path]:
    """The files that have `text`."""

    def holds(file: Path) -> bool:
        try:
            return text.encode() in file.read_bytes()
        except OSError:
            return False

    return [file for file in folder.rglob("*") if holds(file)]


class Erasure(Captured):
    sql: SqlServer
    broker_settings = (
        *SHORT_SESSIONS,
        "log.retention.check.interval.ms=300",
        "log.initial.task.delay.ms=0",
        "log.cleaner.backoff.ms=200",
        "log.segment.delete.delay.ms=0",
        "log.cleaner.delete.retention.ms=2000",
        "ottla.log.sync=batch",
    )

    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        cls.sql = SqlServer(cls.node)
        cls.sql.options += [
            "--override=ksql.streams.repartition.purge.interval.ms=500",
            "--override=ksql.streams.compression.type=none",
        ]
        cls.sql.start()

    def hurry(self, topic: str) -> None:
        """Checks the deadlines that a captured topic has got, and shortens them."""
        configs = self.node.tool(f"configs --describe --topic {topic}")
        for setting in ("ottla.compact.changes=true", "retention.ms=-1", "max.compaction.lag.ms=1209600000"):
            has(configs, setting)
        self.node.tool(f"configs --alter --topic {topic} --add-config {SOON}")

    def events(self, topic: str) -> list[str]:
        return [text for text in texts(self.node, topic) if text]

    def test_a_capture_keeps_its_rows_and_forgets_the_rest(self) -> None:
        source = self.server.database("""
            CREATE TABLE people (id int PRIMARY KEY, name text);
            CREATE TABLE carts (id int PRIMARY KEY, item text);
            CREATE TABLE visits (page text);
            INSERT INTO people VALUES (1, 'Kim'), (2, 'gone Lee'), (3, 'gone Park');
            INSERT INTO carts VALUES (1, 'gone tea');
            INSERT INTO visits VALUES ('a'), ('a'), ('a'), ('gone b');""")
        self.capture(source.name, url(source), "--commit-ms", "300")
        address = f"{self.worker.url}/connectors/capture-{source.name}/config"
        soon = {"ottla.exact.copies.keyless.recopy.ms": "1"}
        requests.patch(address, json=soon, timeout=PATIENCE_S).raise_for_status()
        source.sql("""
            ALTER TABLE people RENAME name TO family;
            DELETE FROM people WHERE id = 2; UPDATE people SET family = 'Choi' WHERE id = 3;
            TRUNCATE carts; INSERT INTO carts VALUES (2, 'rice');
            DELETE FROM visits WHERE page = 'gone b' OR ctid = '(0,1)';""")
        self.capture(source.name, "--verify")

        for table in ("people", "carts", "visits"):
            self.hurry(f"capture.{source.name}.public.{table}")
        for table in ("people", "carts", "visits"):
            self.is_compacted(f"capture.{source.name}.public.{table}")
            found = self.sql.sql(f"SELECT * FROM {source.name}.{table}")
            self.assertCountEqual(found, source.sql(f"TABLE {table}"))
        has(self.capture(source.name, "--verify"), "The copy equals the source.")

        # A second reader finds the same rows in the compacted topics.
        for table in ("people", "visits"):
            self.sql.sql(f"CREATE MATERIALIZED VIEW {table} AS SELECT * FROM {source.name}.{table}")
        becomes(lambda: self.sql.sql("SELECT * FROM people"), source.sql("TABLE people"))
        becomes(lambda: self.sql.sql("SELECT * FROM visits"), source.sql("TABLE visits"))

    def is_compacted(self, topic: str) -> None:
        def has_only_rows() -> bool:
            return not any("gone " in event or '"op":"d"' in event for event in self.events(topic))

        until(f"{topic} has no deleted row", has_only_rows)

    def test_a_row_keeps_the_large_value_that_its_later_events_lack(self) -> None:
        source = self.server.database("""
            CREATE TABLE notes (id int PRIMARY KEY, reads int, body text);
            ALTER TABLE notes ALTER body SET STORAGE EXTERNAL;
            INSERT INTO notes VALUES (1, 0, repeat('a', 9000)), (2, 0, 'gone b');""")
        address = f"{self.worker.url}/connectors/{source.name}/config"
        requests.put(address, json=source.capture(), timeout=PATIENCE_S).raise_for_status()
        until("the slot is streamed", source.is_streamed)
        source.sql("DELETE FROM notes WHERE id = 2;" + "UPDATE notes SET reads = reads + 1;" * 20)
        select = "SELECT id, reads, LENGTH(body) FROM {}.notes"
        becomes(lambda: self.sql.sql(select.format(source.name)), [(1, 20, 9000)])

        topic = f"{source.name}.public.notes"
        self.hurry(topic)
        until("the first and the last event are left", lambda: len(self.events(topic)) == 2)
        self.assertEqual(self.sql.sql(select.format(source.name)), [(1, 20, 9000)])

    def test_a_deleted_row_stays_deleted_after_its_key_got_another_schema(self) -> None:
        source = self.server.database("""
            CREATE TABLE users (id int PRIMARY KEY, name text);
            INSERT INTO users VALUES (1, 'Kim'), (2, 'gone Lee'), (3, 'gone Park');""")
        address = f"{self.worker.url}/connectors/{source.name}/config"
        requests.put(address, json=source.capture(), timeout=PATIENCE_S).raise_for_status()
        until("the slot is streamed", source.is_streamed)
        source.sql("ALTER TABLE users ALTER id SET DEFAULT 0; DELETE FROM users WHERE id = 2")
        source.sql("ALTER TABLE users ALTER id TYPE bigint; DELETE FROM users WHERE id = 3")
        select = f"SELECT * FROM {source.name}.users"
        becomes(lambda: self.sql.sql(select), [(1, "Kim")])

        self.hurry(f"{source.name}.public.users")
        self.is_compacted(f"{source.name}.public.users")
        self.assertEqual(self.sql.sql(select), [(1, "Kim")])

    def test_a_copy_that_has_missed_compacted_deletes_says_so(self) -> None:
        source, copy = self.server.database(), self.server.database()
        source.sql("CREATE TABLE t (id int PRIMARY KEY, v text); INSERT INTO t VALUES (1, ''), (2, 'gone b')")
        self.capture(source.name, url(source), "--to", url(copy))
        connector = f"/connectors/capture-{source.name}"
        soon = {"ottla.exact.copies.keyless.recopy.ms": "1"}
        address = f"{self.worker.url}{connector}/config"
        requests.patch(address, json=soon, timeout=PATIENCE_S).raise_for_status()
        self.worker.call("PUT", f"{connector}.to/stop").raise_for_status()
        until(
            "the sink has stopped",
            lambda: not self.worker.call("GET", f"{connector}.to/status").json()["tasks"],
        )

        topic = f"capture.{source.name}.public.t"
        source.sql("DELETE FROM t WHERE id = 2")
        until("the delete is captured", lambda: any('"op":"d"' in it for it in self.events(topic)))
        self.hurry(topic)
        self.is_compacted(topic)
        self.worker.call("PUT", f"{connector}.to/resume").raise_for_status()
        status = f"{connector}.to/status"
        until("the sink says so", lambda: "before they were read" in self.worker.call("GET", status).text)

    def test_a_deleted_row_leaves_the_topics_and_stores_of_a_view(self) -> None:
        soon = "SET 'topic.max.compaction.lag.ms'='2000';"
        self.sql.ksql(f"""{soon} CREATE TABLE members (id STRING PRIMARY KEY, city STRING, mail STRING)
            WITH (KAFKA_TOPIC='members', PARTITIONS=2, VALUE_FORMAT='JSON');""")
        secret = "Zq81kXw3Vb7Lp0Ty"
        for key, mail in (("1", "stays"), ("2", secret)):
            send(self.node, "members", [json.dumps({"CITY": "Busan", "MAIL": mail})], key=key)
        self.sql.ksql(
            f"{soon} CREATE MATERIALIZED VIEW mails AS SELECT city, MIN(mail) FROM members GROUP BY 1;"
        )
        becomes(lambda: self.sql.sql("SELECT * FROM mails"), [("Busan", secret)])
        self.assertNotEqual(holders(self.place.path, secret), [])

        send(self.node, "members", [None], key="2")
        becomes(lambda: self.sql.sql("SELECT * FROM mails"), [("Busan", "stays")])
        becomes(lambda: [(file,) for file in holders(self.place.path, secret)], [])
        self.assertEqual(self.sql.sql("SELECT * FROM mails"), [("Busan", "stays")])

    def brief_lake(self, name: str) -> Lake:
        own = [f"group.id={name}", f"storage.topic=_{name}", f"warehouse={name}"]
        lake = Lake(self.node, *own, "snapshot.retention.ms=1000").start()
        self.addCleanup(lake.stop)
        return lake

    def stored(self, name: str) -> str:
        """The rows of all data files, and the entries of all manifests."""
        folder = self.place.path / name
        rows = [pyarrow.parquet.read_table(file).to_pylist() for file in folder.rglob("*.parquet")]
        entries = [list(fastavro.reader(io.BytesIO(file.read_bytes()))) for file in folder.rglob("*.avro")]
        return str([rows, entries])

    def delete(self, lake: Lake, table: str, condition: str, code: int = 0) -> str:
        return self.place.run(
            OTTLA, "lake", "delete", table, "--where", condition, "--url", lake.url, code=code
        )

    def test_a_deleted_row_leaves_the_files_of_the_lake(self) -> None:
        lake = self.brief_lake("current")
        for number in range(10):
            send(self.node, "guests", [json.dumps({"name": f"guest {number}"})], key=str(number))
        lake.add("guests", "--keep", "latest")
        has(self.delete(lake, "guests", "name = 'guest 7'", code=1), "send a tombstone")
        # The greatest name is also a bound of its file.
        send(self.node, "guests", [None], key="9")

        until("no file has the row", lambda: "guest 9" not in self.stored("current"))
        self.assertEqual(len(lake.rows("guests")), 9)

    def test_events_are_deleted_by_a_condition_also_those_still_on_their_way(self) -> None:
        def click(number: int) -> str:
            user = {"name": ("김", "O'Neil", None)[number % 3], "tags": ["a"]}
            return json.dumps({"n": number, "user": user, "page": "7"})

        lake = self.brief_lake("events")
        send(self.node, "web.clicks", [*map(click, range(30)), "junk of O'Neil"])
        lake.add("web.clicks", "--mode", "json")
        send(self.node, "web.clicks", [click(31)])

        for condition, cause in [
            ("nobody = 1", "NOBODY"),
            ("TRUE", "names no column"),
            ("n =", "the condition"),
            ("10 / (29 - n) > 0", "0 rows of kafka.web_clicks had been deleted"),
        ]:
            has(self.delete(lake, "web.clicks", condition, code=1), cause)
        has(self.delete(lake, "web.clicks", "user->name = 'O''Neil'"), "Deleted 11 rows of kafka.web_clicks.")
        has(self.delete(lake, "kafka.web_clicks", "user->name <> '김'"), "Deleted 0 rows")
        junk = "FROM_BYTES(value, 'utf8') LIKE '%Neil%'"
        has(self.delete(lake, "kafka_errors.web_clicks", junk), "Deleted 1 row")

        send(self.node, "web.clicks", [click(33)])
        left = [number for number in range(30) if number % 3 != 1] + [33]
        until("the table goes on", lambda: column(lake.rows("web.clicks"), "n") == left)
        until("no file has the rows", lambda: "Neil" not in self.stored("events"))


if __name__ == "__main__":
    unittest.main()
