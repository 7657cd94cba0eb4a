"""Materialized views over captured tables, and their copies in the lake and in a database."""

import contextlib
import json
import signal
import sqlite3
import unittest
from datetime import UTC, date, datetime, timedelta
from typing import Any

import psycopg
import requests
from capture_harness import Captured, url
from harness import OTTLA, PATIENCE_S, has, lacks, until
from pipelines import NAMES, Database, MariaDb, read, send
from sql_servers import SHORT_SESSIONS, Rows, SqlServer, becomes

SHOP = """
CREATE TABLE customers (id int PRIMARY KEY, city text);
CREATE TABLE items (id int PRIMARY KEY, category varchar(20));
CREATE TABLE orders (
    id bigint PRIMARY KEY, customer int, item int, ordered timestamptz, status text, won numeric(12, 2));
INSERT INTO customers VALUES (1, '서울'), (2, 'Busan'), (3, NULL);
INSERT INTO items VALUES (1, 'food'), (2, 'books');
INSERT INTO orders SELECT n, 1 + n % 3, 1 + n % 2, timestamptz '2026-03-01 12:00Z' + n * interval '50 min',
    (ARRAY['PAID', 'SHIPPED', 'CANCELLED', 'PAID', 'PAID'])[1 + n % 5], n * 1000.25
    FROM generate_series(1, 60) n;
"""
REVENUE = """
SELECT c.city, i.category, DATE_TRUNC('day', o.ordered AT TIME ZONE 'Asia/Seoul') AS day, SUM(o.won) AS won
FROM {0}.orders o JOIN {0}.customers c ON o.customer = c.id JOIN {0}.items i ON o.item = i.id
WHERE {1} GROUP BY 1, 2, 3"""
SINK = {"insert.mode": "upsert", "pk.mode": "record_key"} | dict.fromkeys(
    ("auto.create", "auto.evolve", "delete.enabled"), True
)


class Views(Captured):
    sql: SqlServer
    broker_settings = SHORT_SESSIONS

    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        cls.sql = SqlServer(cls.node).start()

    def connector(self, name: str, config: dict[str, object]) -> None:
        address = f"{self.worker.url}/connectors/{name}/config"
        response = requests.put(address, json=config, timeout=PATIENCE_S)
        self.assertTrue(response.ok, response.text)

    def in_lake(self, topic: str, *columns: str) -> list[tuple[Any, ...]]:
        return [tuple(row[column] for column in columns) for row in self.lake.rows(topic)]

    def topic(self, *arguments: str) -> str:
        return self.place.run(OTTLA, "topic", *arguments, "-b", self.node.broker)

    def test_revenue_follows_its_database_into_the_lake_and_a_second_one(self) -> None:
        source, reports = self.server.database(SHOP), self.server.database()
        self.capture(source.name, url(source), "--commit-ms", "300")
        self.connector("revenue", {**reports.jdbc("Sink"), **SINK, "topics": "REVENUE"})

        def all_show(condition: str) -> None:
            wanted = source.sql(REVENUE.format("public", condition))
            becomes(lambda: self.sql.sql(REVENUE.format(source.name, condition)), wanted)
            becomes(lambda: self.sql.sql("SELECT * FROM revenue"), wanted)
            becomes(lambda: reports.sql('SELECT "CITY", "CATEGORY", "DAY", "WON" FROM "REVENUE"'), wanted)
            zoned = [(city, kind, day.replace(tzinfo=UTC), won) for city, kind, day, won in wanted]
            becomes(lambda: self.in_lake("REVENUE", "CITY", "CATEGORY", "DAY", "WON"), zoned)

        paid, valid = "o.status = 'PAID'", "o.status <> 'CANCELLED' AND o.id > 20"
        self.sql.sql(f"CREATE MATERIALIZED VIEW revenue AS {REVENUE.format(source.name, paid)}")
        self.lake.add("REVENUE", "--keep", "latest")
        all_show(paid)

        source.sql("ALTER TABLE orders ADD note text; UPDATE customers SET city = 'Busan' WHERE id = 1")
        source.sql("DELETE FROM orders WHERE id % 7 = 0; UPDATE orders SET won = won + 0.5, note = 'a'")
        self.sql.stop(signal.SIGKILL).start()
        all_show(paid)

        self.sql.ksql(f"CREATE OR REPLACE MATERIALIZED VIEW revenue AS {REVENUE.format(source.name, valid)}")
        all_show(valid)

    def test_the_group_null_is_one_row_in_each_database(self) -> None:
        postgres, maria, file = self.server.database(), MariaDb(self.place), self.place.path / "copy.db"
        lite: dict[str, object] = {
            "connector.class": "JdbcSinkConnector",
            "connection.url": f"jdbc:sqlite:{file}",
        }
        self.sql.ksql(
            "CREATE TABLE stock (id STRING PRIMARY KEY, shelf INT, n INT) "
            "WITH (KAFKA_TOPIC='stock', VALUE_FORMAT='JSON', PARTITIONS=1);"
            "CREATE MATERIALIZED VIEW shelves AS SELECT shelf, SUM(n) AS n FROM stock GROUP BY 1"
        )
        postgres.sql("CREATE PUBLICATION everything FOR ALL TABLES")
        for name, sink in {
            "postgres": postgres.jdbc("Sink"),
            "maria": maria.jdbc("Sink"),
            "lite": lite,
        }.items():
            self.connector(f"shelves-{name}", {**sink, **SINK, "topics": "SHELVES"})

        def in_maria() -> Rows:
            rows = maria.sql("SHOW TABLES FROM shop") and maria.sql("SELECT SHELF, N FROM shop.SHELVES")
            return [tuple(None if it == "NULL" else int(it) for it in row.split()) for row in rows]

        def in_sqlite() -> Rows:
            with contextlib.closing(sqlite3.connect(file)) as database:
                has_table = database.execute("SELECT 1 FROM sqlite_schema").fetchone()
                return database.execute("SELECT shelf, n FROM shelves").fetchall() if has_table else []

        changes: list[tuple[str, str | None, Rows]] = [
            ("a", '{"shelf": 1, "n": 5}', [(1, 5)]),
            ("b", '{"n": 7}', [(1, 5), (None, 7)]),
            ("a", '{"n": 1}', [(None, 8)]),
            ("b", '{"shelf": 1, "n": 2}', [(1, 2), (None, 1)]),
            ("b", '{"shelf": 1, "n": 3}', [(1, 3), (None, 1)]),
            ("a", None, [(1, 3)]),
        ]
        for key, value, wanted in changes:
            send(self.node, "stock", [value], key=key)
            for rows in (lambda: postgres.sql('SELECT "SHELF", "N" FROM "SHELVES"'), in_maria, in_sqlite):
                becomes(rows, wanted)

    def test_the_padding_of_a_char_does_not_count(self) -> None:
        source = self.server.database("""
            CREATE TABLE codes (code char(5) PRIMARY KEY, name text);
            INSERT INTO codes VALUES ('KR', 'KR'), ('JP', 'JP '), ('KOREA', NULL);""")
        self.capture(source.name, url(source), "--commit-ms", "300")
        select = "SELECT code || '.' AS c, name FROM {}.codes WHERE code IN ('KR', 'JP') AND LENGTH(code) = 2"
        self.sql.sql(f"CREATE MATERIALIZED VIEW codes AS {select.format(source.name)}")
        self.assertEqual(len(source.sql(select.format("public"))), 2)
        self.follows(source, "codes", select)

    def follows(self, source: Database, view: str, select: str) -> None:
        """Asserts that the bounded query and its view give the rows of the source."""
        wanted = source.sql(select.format("public"))
        becomes(lambda: self.sql.sql(select.format(source.name)), wanted)
        becomes(lambda: self.sql.sql(f"SELECT * FROM {view}"), wanted)

    def test_a_captured_table_has_the_rows_of_its_source_after_each_migration(self) -> None:
        source = self.server.database("""
            CREATE TABLE visits (page text, seconds int);
            CREATE TABLE people (id int PRIMARY KEY, name text, "Note" text, born date);
            INSERT INTO visits VALUES ('a', 1), ('a', 1), ('a', 1), ('b', NULL), ('c', 0);
            INSERT INTO people VALUES (1, 'Kim', 'x', '1990-02-03'), (2, 'Lee', 'y', NULL);""")
        self.capture(source.name, url(source), "--commit-ms", "300")
        has(self.topic("describe", f"capture.{source.name}.public.people"), "retention.ms")
        visits = "SELECT page, seconds FROM {}.visits WHERE page <> 'c'"
        self.sql.sql(f"CREATE MATERIALIZED VIEW visits AS {visits.format(source.name)}")
        self.sql.sql(f"CREATE MATERIALIZED VIEW names AS SELECT id, name FROM {source.name}.people")

        for change in [
            "DELETE FROM visits WHERE ctid = '(0,1)' OR page = 'c'",
            "UPDATE visits SET seconds = 2 WHERE ctid = '(0,2)'",
            "TRUNCATE visits; INSERT INTO visits VALUES ('d', 4), ('d', 4)",
        ]:
            source.sql(change)
            self.follows(source, "visits", visits)

        for change in [
            "ALTER TABLE people RENAME name TO family; INSERT INTO people VALUES (3, 'Park', 'z')",
            'ALTER TABLE people DROP "Note"',
            """ALTER TABLE people ADD "Note" text; UPDATE people SET "Note" = 'new' WHERE id = 2""",
            "ALTER TABLE people ALTER id TYPE bigint; DELETE FROM people WHERE id = 1",
        ]:
            source.sql(change)
            self.capture(source.name, "--verify")
            becomes(lambda: self.sql.sql(f"SELECT * FROM {source.name}.people"), source.sql("TABLE people"))
            becomes(lambda: self.sql.sql("SELECT * FROM names"), source.sql("SELECT id, family FROM people"))

    def test_an_event_without_a_large_value_keeps_that_of_its_row(self) -> None:
        source = self.server.database("""
            CREATE TABLE notes (id int PRIMARY KEY, state text, body text, price numeric);
            ALTER TABLE notes ALTER body SET STORAGE EXTERNAL;
            INSERT INTO notes VALUES (1, 'draft', repeat('a', 9000), 1),
                (2, 'done', repeat('b', 8000), 2.5);""")
        self.connector(source.name, source.capture())
        until("the slot is streamed", source.is_streamed)
        select = "SELECT id, LENGTH(body) AS size, price FROM {}.notes WHERE state = 'done'"
        becomes(lambda: self.sql.sql(select.format(source.name)), source.sql(select.format("public")))
        self.sql.sql(f"CREATE MATERIALIZED VIEW done AS {select.format(source.name)}")

        for change in ["UPDATE notes SET state = 'done', price = 0.125", "DELETE FROM notes WHERE id = 2"]:
            source.sql(change)
            self.follows(source, "done", select)
        configs = self.node.tool(f"configs --describe --topic {source.name}.public.notes")
        has(configs, "retention.ms=-1")

    def test_the_lake_follows_a_view_to_its_new_topic_and_outlasts_a_deleted_one(self) -> None:
        send(self.node, "sales", [json.dumps({"kind": kind, "won": 5}) for kind in ("food", "test")])
        create = "CREATE MATERIALIZED VIEW sold AS SELECT kind, SUM(won) AS won FROM sales {} GROUP BY 1"
        self.sql.ksql(create.format(""))
        self.lake.add("SOLD", "--keep", "latest")
        becomes(lambda: self.in_lake("SOLD", "KIND", "WON"), [("food", 5), ("test", 5)])

        self.sql.ksql("DROP MATERIALIZED VIEW sold DELETE TOPIC")
        until("the lake waits", lambda: self.lake.status("SOLD")["state"] == "waiting")
        self.assertEqual(len(self.lake.rows("SOLD")), 2)
        self.sql.ksql(create.format("WHERE kind <> 'test'"))
        becomes(lambda: self.in_lake("SOLD", "KIND", "WON"), [("food", 5)])

    def test_the_lake_follows_a_replacement_with_other_columns_and_another_key(self) -> None:
        send(self.node, "lines", [json.dumps({"sku": f"s{n % 2}", "shop": n % 3, "n": n}) for n in range(4)])
        create = "CREATE OR REPLACE MATERIALIZED VIEW lined WITH (PARTITIONS=3) AS "
        create += "SELECT {} FROM lines GROUP BY {}"
        self.sql.ksql(create.format("sku, SUM(n) AS q", 1))
        self.lake.add("LINED", "--keep", "latest")
        becomes(lambda: self.in_lake("LINED", "SKU", "Q"), [("s0", 2), ("s1", 4)])

        has(self.sql.ksql(create.format("sku AS product, MAX(sku) AS q", 1)), "The key changes")
        becomes(lambda: self.in_lake("LINED", "PRODUCT", "Q"), [("s0", "s0"), ("s1", "s1")])
        self.sql.ksql(create.format("sku, shop > 0 AS is_far, SUM(n) AS q", "1, 2"))
        wanted = [("s0", False, 0), ("s0", True, 2), ("s1", False, 3), ("s1", True, 1)]
        becomes(lambda: self.in_lake("LINED", "SKU", "IS_FAR", "Q"), wanted)
        self.assertNotIn("PRODUCT", self.lake.rows("LINED")[0])
        for record in read(self.node, "LINED"):
            is_object = b'"object"' in dict(record.headers())["__ottla.columns.v1"]
            self.assertEqual(record.key().startswith(b"{"), is_object, "each key has its own header")

    def test_the_lake_widens_a_column_with_the_table_of_a_query(self) -> None:
        send(self.node, "fares", ['{"line": "a", "fare": 10}', '{"line": "b", "fare": 1}'])
        self.sql.ksql("CREATE TABLE fared AS SELECT line, SUM(fare) AS total FROM fares GROUP BY line")
        self.lake.add("FARED", "--keep", "latest")
        becomes(lambda: self.in_lake("FARED", "LINE", "TOTAL"), [("a", 10), ("b", 1)])
        send(self.node, "fares", ['{"line": "a", "fare": 0.5}'])
        becomes(lambda: self.in_lake("FARED", "LINE", "TOTAL"), [("a", 10.5), ("b", 1)])

    def refusal(self, statement: str) -> str:
        try:
            self.sql.sql(statement)
        except psycopg.Error as error:
            return str(error)
        return ""

    def test_a_view_has_the_zone_of_its_session_and_fails_without_its_column(self) -> None:
        source = self.server.database("""
            CREATE TABLE "Sales" (id int PRIMARY KEY, sold timestamptz, pickup time, n int);
            INSERT INTO "Sales" VALUES (1, '2026-03-01 20:00Z', '10:15', 5), (2, now(), '09:00', 7);""")
        self.capture(source.name, url(source), "--commit-ms", "300")
        select = f"""SELECT sold::date AS d, SUM(n) AS n FROM "{source.name}"."Sales"
            WHERE pickup > '09:30' GROUP BY 1"""
        create = f"SET TIME ZONE 'Asia/Seoul'; CREATE OR REPLACE MATERIALIZED VIEW zoned AS {select}"
        self.sql.sql(create)
        becomes(lambda: self.sql.sql("SELECT * FROM zoned"), [(date(2026, 3, 2), 5)])
        self.assertEqual(self.sql.sql(f'SELECT COUNT(*) FROM {source.name}."Sales"'), [(2,)])

        source.sql('ALTER TABLE "Sales" ADD m int; UPDATE "Sales" SET m = n * 10')
        source.sql('ALTER TABLE "Sales" DROP n; ALTER TABLE "Sales" RENAME m TO n')
        until("the view fails", lambda: "n is gone" in self.sql.ksql("SHOW QUERIES EXTENDED"))
        until("a reader is refused", lambda: "ZONED is out of date" in self.refusal("SELECT * FROM zoned"))
        self.capture(source.name, "--verify")
        self.sql.sql(create)
        becomes(lambda: self.sql.sql("SELECT * FROM zoned"), [(date(2026, 3, 2), 50)])

    def test_a_window_reaches_the_lake_with_its_bounds(self) -> None:
        now = int(datetime.now(UTC).timestamp())
        send(self.node, "clicks", ['{"page": "홈"}'], timestamp=now * 1000)
        self.sql.ksql(
            "CREATE TABLE hourly AS SELECT page, COUNT(*) AS n FROM clicks "
            "WINDOW TUMBLING (SIZE 1 HOUR) GROUP BY page"
        )
        self.lake.add("HOURLY", "--keep", "latest")
        start = datetime.fromtimestamp(now - now % 3600, UTC)
        wanted = ("홈", start, start + timedelta(hours=1), 1)
        becomes(lambda: self.in_lake("HOURLY", "PAGE", "WINDOWSTART", "WINDOWEND", "N"), [wanted])

    def test_a_view_of_whole_numbers_is_built_again_for_a_fraction(self) -> None:
        send(self.node, "prices", ['{"item": "tea", "price": 10}'])
        self.sql.ksql(
            "CREATE MATERIALIZED VIEW dear AS SELECT item, MAX(price) AS top FROM prices GROUP BY 1"
        )
        self.sql.ksql("CREATE MATERIALIZED VIEW dearest AS SELECT SUM(top) AS total FROM dear")
        becomes(lambda: self.sql.sql("SELECT * FROM dearest"), [(10,)])
        send(self.node, "prices", ['{"item": "tea", "price": 10.5}', '{"item": "rice", "price": 3}'])
        becomes(lambda: self.sql.sql("SELECT * FROM dearest"), [(13.5,)])

        select = "SELECT item, MAX(price) AS top FROM prices WHERE price > 5 GROUP BY 1"
        self.sql.ksql(f"ALTER MATERIALIZED VIEW dear AS {select}")
        send(self.node, "prices", ['{"item": "salt", "price": 1}', '{"item": "tea", "price": 11}'])
        becomes(lambda: self.sql.sql("SELECT * FROM dearest"), [(14,)])
        self.sql.ksql(f"CREATE OR REPLACE MATERIALIZED VIEW dear AS {select}")
        becomes(lambda: self.sql.sql("SELECT * FROM dearest"), [(11,)])

    def test_the_settings_of_an_existing_topic_are_applied_or_refused(self) -> None:
        send(self.node, "votes", ['{"choice": "a"}'])
        self.topic("create", "EMPTY_ONE")
        send(self.node, "FILLED", ["foreign"], key="k")
        create = "CREATE TABLE {} AS SELECT choice, COUNT(*) AS n FROM votes GROUP BY choice"
        self.sql.ksql(create.format("empty_one"))
        has(self.node.tool("configs --describe --topic EMPTY_ONE"), "cleanup.policy=compact")
        has(self.sql.ksql(create.format("filled"), code=1), "ottla topic set FILLED cleanup.policy=compact")

        declare = "CREATE STREAM {} (choice STRING) "
        declare += "WITH (KAFKA_TOPIC='votes', FORMAT='JSON', RETENTION_MS={})"
        has(self.sql.ksql(declare.format("brief", 1000), code=1), "could remove records")
        self.sql.ksql(declare.format("lasting", 9_000_000_000))
        has(self.node.tool("configs --describe --topic votes"), "retention.ms=9000000000")
        self.assertEqual(len(read(self.node, "votes")), 1)

    def test_a_sink_does_not_create_its_topic(self) -> None:
        topic, text = next(NAMES), "org.apache.kafka.connect.storage.StringConverter"
        config = {"connector.class": "FileStreamSink", "topics": topic, "value.converter": text}
        self.connector(topic, {**config, "file": str(file := self.place.path / f"{topic}.txt")})
        group = f"consumer-groups --describe --state --group connect-{topic}"
        until("the sink has joined", lambda: f"connect-{topic}" in self.node.tool("consumer-groups --list"))
        until("its group is stable", lambda: "Stable" in self.node.tool(group))
        lacks(self.topic("list"), topic)
        send(self.node, topic, ["first"])
        until("the sink has the record", lambda: file.read_text() == "first\n")


if __name__ == "__main__":
    unittest.main()
