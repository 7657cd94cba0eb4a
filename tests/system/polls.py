"""The JDBC source waits for rows that are committed late, and is silent and cheap otherwise."""

import json
import sqlite3
from typing import Any

import psycopg
from harness import lacks, until
from pipelines import (
    NAMES,
    PLAIN_JSON,
    Config,
    Database,
    MariaDb,
    Pipelines,
    Postgres,
    texts,
)

MODES = ("incrementing", "timestamp", "timestamp+incrementing")
TABLES = """CREATE TABLE a (id serial, at timestamptz NOT NULL DEFAULT now());
    CREATE TABLE b (id serial); GRANT SELECT ON a, b TO poller;"""
INSERT = "INSERT INTO a (id) VALUES (DEFAULT);"


class Polling(Pipelines):
    def poll(self, source: Database | MariaDb, mode: str, config: Config | None = None) -> str:
        name, jdbc = next(NAMES), source.jdbc("Source")
        own = {
            "connection.url": str(jdbc["connection.url"]).split("?")[0] + "?user=poller",
            "mode": mode,
            "incrementing.column.name": "id",
            "timestamp.column.name": "at",
            "poll.interval.ms": 100,
            "topic.prefix": name,
        }
        return self.worker.put(name, {**jdbc, **PLAIN_JSON, **own, **(config or {"table.whitelist": "a"})})

    def ids(self, topic: str) -> list[int]:
        return [json.loads(text)["id"] for text in texts(self.node, topic)]


class Polls(Polling):
    server: Postgres

    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        cls.server = Postgres(cls.place)
        cls.addClassCleanup(cls.server.stop)
        cls.server.database("CREATE USER poller")

    def begin(self, source: Database, statement: str) -> psycopg.Connection[Any]:
        session = psycopg.connect(f"host=127.0.0.1 port={source.port} user=postgres dbname={source.name}")
        self.addCleanup(session.close)
        session.execute(statement)
        return session

    def test_overlapping_writers_lose_no_row_and_delay_no_other_table(self) -> None:
        source = self.server.database(f"{TABLES} INSERT INTO b VALUES (1)")
        first = self.begin(source, INSERT)
        source.sql(INSERT)
        names = [self.poll(source, mode) for mode in MODES]
        names.append(
            self.poll(
                source,
                "incrementing",
                {"table.whitelist": "a,b", "query.suffix": "LIMIT 1"},
            )
        )
        self.becomes([1], self.ids, f"{names[-1]}b")
        for name in names:
            self.worker.shows(name, f"process {first.info.backend_pid}")
        second = self.begin(source, INSERT)
        source.sql(INSERT)
        for session, ids in ((first, [1, 2]), (second, [1, 2, 3, 4])):
            session.commit()
            for name in names:
                self.becomes(ids, self.ids, f"{name}a")
        self.becomes(False, lambda: "wait for" in self.worker.status(names[0]))

    def test_a_pooled_query_awaits_a_sequence_and_a_prepared_transaction(self) -> None:
        source = self.server.database("""CREATE TABLE a (id serial) PARTITION BY RANGE (id);
            CREATE TABLE part PARTITION OF a DEFAULT; CREATE VIEW v AS TABLE a""")
        session = self.begin(source, "SELECT nextval('a_id_seq'), nextval('a_id_seq')")
        source.sql(INSERT)
        name = self.poll(
            Database(self.server.pooler(), source.name),
            "incrementing",
            {"query": "TABLE v"},
        )
        self.worker.shows(name, f"process {session.info.backend_pid}")
        session.execute("INSERT INTO part VALUES (1); PREPARE TRANSACTION 'late'")
        self.worker.shows(name, "the prepared transaction")
        source.sql("COMMIT PREPARED 'late'")
        self.becomes([1, 3], self.ids, name)

    def test_a_timestamp_awaits_a_writer_of_another_table_and_passes_an_idle_reader(
        self,
    ) -> None:
        source = self.server.database(TABLES)
        session = self.begin(source, "INSERT INTO b VALUES (1)")
        source.sql(INSERT)
        self.worker.shows(
            name := self.poll(source, "timestamp"),
            f"process {session.info.backend_pid}",
        )
        session.execute(INSERT)
        session.commit()
        self.becomes([2, 1], self.ids, f"{name}a")
        session.execute("TABLE a")
        source.sql(INSERT)
        self.becomes([2, 1, 3], self.ids, f"{name}a")

    def test_a_healthy_source_shows_no_warning(self) -> None:
        source = self.server.database(f"""{TABLES} ALTER TABLE a ADD v text; ALTER SEQUENCE a_id_seq CACHE 9;
            CREATE TABLE c (id int PRIMARY KEY); INSERT INTO c VALUES (5); GRANT SELECT ON c TO poller""")
        names = [self.poll(source, mode) for mode in MODES]
        names.append(self.poll(source, "incrementing", {"table.whitelist": "a,c"}))
        topics = [f"{name}a" for name in names]
        names.append(self.poll(source, "incrementing", {"query": "TABLE a"}))
        changes = ("", "UPDATE a SET v = 'paid';", "DELETE FROM a;", "ALTER TABLE a ADD w int;", "")
        for count, change in enumerate(changes, 1):
            source.sql(change + INSERT)
            for topic in (*topics, names[-1]):
                self.becomes(count, lambda topic: len(self.ids(topic)), topic)
        for name in names:
            lacks(self.worker.status(name), "warnings")

    def test_a_table_is_recounted_only_after_it_has_changed(self) -> None:
        for config in ({"table.whitelist": "a"}, {"query": "SELECT * FROM v"}):
            source = self.server.database("""CREATE TABLE a (id int PRIMARY KEY); CREATE TABLE b (id int);
                INSERT INTO a SELECT generate_series(2, 500); CREATE VIEW v AS TABLE a;
                GRANT SELECT ON a, v TO poller; SELECT pg_stat_force_next_flush()""")
            source.log_statements()
            start = len(self.place.log())
            topic = self.poll(source, "incrementing", config) + config.get("table.whitelist", "")
            self.becomes(499, lambda topic: len(self.ids(topic)), topic)
            source.sql("INSERT INTO b VALUES (1)")
            self.assertEqual(self.recounts_within_polls(start), 0)

            source.sql("INSERT INTO a VALUES (1)")
            self.becomes([1], lambda topic: self.ids(topic)[499:], topic)
            until("the recounts end", lambda: self.recounts_within_polls(len(self.place.log())) == 0)
            self.worker.clear()

    def recounts_within_polls(self, start: int) -> int:
        """Counts the recounts in the server's log from `start` on, once it has thirty polls."""
        until("the source polls", lambda: self.place.log()[start:].count("DESC LIMIT 1") >= 30)
        return self.place.log()[start:].count("SELECT COUNT(*)")

    def test_a_late_row_is_found_where_writers_cannot_be_seen(self) -> None:
        source = self.server.database(f"{TABLES} REVOKE SELECT ON pg_locks FROM public")
        source.sql("INSERT INTO a VALUES (2)")
        name = self.poll(source, "incrementing")
        self.becomes([2], self.ids, f"{name}a")
        lacks(self.worker.status(name), "warnings")
        source.sql("INSERT INTO a VALUES (1), (3)")
        self.becomes([2, 3, 1], self.ids, f"{name}a")

    def test_a_row_behind_the_offset_is_delivered_once(self) -> None:
        source = self.server.database(f"{TABLES} INSERT INTO a VALUES (1, '2020-01-01'), (5, '2020-01-05')")
        config = {"table.whitelist": "a", "timestamp.initial": 0, "timestamp.delay.interval.ms": 1}
        names = [self.poll(source, mode, config) for mode in MODES]
        for name in names:
            self.becomes([1, 5], self.ids, f"{name}a")
        self.becomes(True, lambda: all(map(self.worker.offsets, names)))
        offsets = list(map(self.worker.offsets, names))
        for change, ids in (
            ("DELETE FROM a WHERE id = 1; INSERT INTO a VALUES (3, '2020-01-03')", [1, 5, 3]),
            ("INSERT INTO a VALUES (2, '2020-01-02')", [1, 5, 3, 2]),
        ):
            source.sql(change)
            for name in names:
                self.becomes(ids, self.ids, f"{name}a")
                self.worker.shows(name, "out of order")
        self.assertEqual(list(map(self.worker.offsets, names)), offsets)
        source.sql("INSERT INTO a VALUES (0, '1960-01-01'), (4, '2020-01-05')")
        self.becomes([1, 5, 3, 2, 4], self.ids, f"{names[2]}a")
        self.becomes([1, 2, 3, 4, 5, 5], lambda: sorted(self.ids(f"{names[1]}a")))
        self.worker.shows(names[1], "repeats some rows")

    def test_a_row_before_a_given_offset_is_reported_and_not_read(self) -> None:
        session = sqlite3.connect(self.place.path / "late.db", isolation_level=None)
        self.addCleanup(session.close)
        session.executescript("PRAGMA journal_mode = WAL; CREATE TABLE a (id INTEGER PRIMARY KEY)")
        config = {"connection.url": "jdbc:sqlite:late.db", "query": "SELECT * FROM a"}
        name = self.poll(self.server.database(), "incrementing", config)
        self.worker.call("PUT", f"/connectors/{name}/stop")
        body = {"offsets": [{"partition": {"query": "query"}, "offset": {"incrementing": 5}}]}
        self.becomes(True, lambda: self.worker.call("PATCH", f"/connectors/{name}/offsets", body).ok)
        session.execute("INSERT INTO a VALUES (1), (9)")
        self.worker.call("PUT", f"/connectors/{name}/resume")
        self.becomes([9], self.ids, name)
        # The recount that finds this row has also counted the rows before the offset.
        session.execute("INSERT INTO a VALUES (7)")
        self.becomes([9, 7], self.ids, name)
        lacks(self.worker.status(name), "lacks rows")
        session.execute("INSERT INTO a VALUES (2)")
        self.worker.shows(name, "lacks rows")
        self.assertEqual(self.ids(name), [9, 7])
