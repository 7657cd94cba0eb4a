"""A TRUNCATE removes its table's earlier rows from the copies, and no others."""

import random
import signal
import sqlite3
from contextlib import closing

from harness import has, lacks, until
from pipelines import COPY, NAMES, Config, Database, MariaDb, Postgres, Worker, read, seeds
from readers import Readers

TABLES = """CREATE TABLE a (id int PRIMARY KEY, v text); CREATE TABLE b (LIKE a INCLUDING ALL);
    INSERT INTO a SELECT generate_series(1, 20), 'old';
    INSERT INTO b SELECT generate_series(101, 120), 'b';"""
REFILL = "TRUNCATE a; INSERT INTO a SELECT generate_series(15, 30), 'new'"
UNWRAP = {"transforms.row.type": "io.debezium.transforms.ExtractNewRecordState"}
DAILY = {"transforms.day.type": "org.apache.kafka.connect.transforms.TimestampRouter"}
BOTH = "(TABLE a UNION ALL TABLE b)"


def partitions(count: int, policy: str = "delete") -> Config:
    topic = {"partitions": count, "replication.factor": 1, "cleanup.policy": policy}
    return {f"topic.creation.default.{key}": value for key, value in topic.items()}


def merged(topic: str) -> Config:
    return {
        "transforms.merge.type": "org.apache.kafka.connect.transforms.RegexRouter",
        "transforms.merge.regex": ".*",
        "transforms.merge.replacement": topic,
    }


def pairs(database: Database, table: str) -> list[object]:
    return database.sql(f"SELECT id, v FROM {table} whole ORDER BY id")


class Truncates(Readers):
    server: Postgres

    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        # Several tasks cannot be one static member.
        cls.worker.stop()
        session = ["consumer.session.timeout.ms=6000", "consumer.heartbeat.interval.ms=300"]
        cls.worker = Worker(cls.node, *session, is_static=False).start()
        cls.server = Postgres(cls.place)
        cls.addClassCleanup(cls.server.stop)

    def setUp(self) -> None:
        self.source = self.server.database(TABLES)
        self.target = self.server.database("CREATE TABLE a (id int PRIMARY KEY, v text)")
        self.topic = f"{self.source.name}.public.a"
        self.log_start = len(self.place.log())

    def copy(self, config: Config | None = None) -> str:
        """Starts a sink of the table `a`, unless `config` names other topics."""
        own = {"topics": self.topic, "table.name.format": "a"}
        return self.worker.put(next(NAMES), {**self.target.jdbc("Sink"), **COPY, **own, **(config or {})})

    def copy_equals(self, table: str = "a") -> None:
        self.becomes(pairs(self.source, table), pairs, self.target, "a")

    def add_to_lake(self, topic: str) -> None:
        until("the topic has records", lambda: read(self.node, topic))
        self.lake.add(topic, "--keep", "latest")

    def lake_equals(self, topic: str, table: str = "a") -> None:
        self.becomes(
            pairs(self.source, table), lambda: sorted((it["id"], it["v"]) for it in self.lake.rows(topic))
        )
        status = self.lake.status(topic)
        self.assertEqual((status["error_rows"], status["last_error"]), (0, None))

    def is_quiet(self) -> None:
        lacks(self.worker.call("GET", "/connectors?expand=status").text, "warnings")
        lacks(self.place.log()[self.log_start :], " WARN ")

    def test_one_partition_needs_no_setting(self) -> None:
        self.capture(self.source, {})
        self.copy()
        self.add_to_lake(self.topic)
        self.copy_equals()
        self.source.sql(REFILL)
        self.copy_equals()
        self.lake_equals(self.topic)
        self.is_quiet()

    def test_tasks_need_no_order_among_partitions(self) -> None:
        self.capture(self.source, partitions(5))
        self.source.sql(REFILL)
        self.source.sql("INSERT INTO a VALUES (1, 'later')")
        self.copy({"tasks.max": 3})
        self.add_to_lake(self.topic)
        self.copy_equals()
        self.lake_equals(self.topic)

        self.node.tool(f"topics --alter --topic {self.topic} --partitions 7")
        self.source.sql("TRUNCATE a; INSERT INTO a SELECT generate_series(41, 60), 'more'")
        self.copy_equals()
        self.source.sql("TRUNCATE a")
        self.copy_equals()
        self.lake_equals(self.topic)
        self.is_quiet()

    def test_tables_share_a_compacted_topic_of_unwrapped_rows(self) -> None:
        topic = next(NAMES)
        steps = {"transforms": "row,merge", **UNWRAP, **merged(topic)}
        self.capture(self.source, {**steps, **partitions(3, "compact")})
        self.source.sql(REFILL)
        self.source.await_confirmation()
        self.assertEqual([it.partition() for it in read(self.node, topic) if it.value() == b""].count(2), 1)

        # The copies begin once compaction has removed all that it may.
        rules = "segment.ms=1,delete.retention.ms=0,min.cleanable.dirty.ratio=0"
        self.node.tool(f"configs --alter --topic {topic} --add-config {rules}")

        def is_compacted() -> bool:
            self.source.sql("UPDATE b SET v = v")
            return not any(it.offset() == 0 for it in read(self.node, topic) if b'"b"' in it.value())

        until("the topic is compacted", is_compacted)
        self.copy({"topics": topic, "transforms": "", "tasks.max": 2})
        self.add_to_lake(topic)
        self.copy_equals(BOTH)
        self.lake_equals(topic, BOTH)

    def test_unwrapped_rows_keep_their_schemas_in_the_registry(self) -> None:
        avro: dict[str, object] = {}
        for part in ("key", "value"):
            avro[f"{part}.converter"] = "io.confluent.connect.avro.AvroConverter"
            avro[f"{part}.converter.schema.registry.url"] = self.registry
        self.capture(self.source, {"transforms": "row", **UNWRAP, **avro, **partitions(2)})
        self.copy({"transforms": "", **avro})
        self.add_to_lake(self.topic)
        self.source.sql(REFILL)
        self.copy_equals()
        self.lake_equals(self.topic)
        self.is_quiet()

    def test_connectors_share_a_table(self) -> None:
        self.capture(self.source, partitions(2))
        self.copy()
        self.copy({"topics": f"{self.source.name}.public.b"})
        self.copy_equals(BOTH)
        self.source.sql(REFILL)
        self.copy_equals(BOTH)
        self.source.sql("TRUNCATE b")
        self.copy_equals(BOTH)
        self.is_quiet()

    def test_equal_keys_of_a_logical_table_stay_apart(self) -> None:
        topic = next(NAMES)
        router = {"type": "io.debezium.transforms.ByLogicalTableRouter", "topic.regex": ".*"}
        router |= {"topic.replacement": topic}
        self.source.sql("UPDATE b SET id = id - 100")
        steps = {"transforms": "one", **{f"transforms.one.{key}": it for key, it in router.items()}}
        self.capture(self.source, {**steps, **partitions(3, "compact")})
        self.copy({"topics": topic, "table.name.format": "t", "auto.create": True})
        self.becomes(40, lambda: len(self.target.rows("t")))
        self.source.sql("TRUNCATE a")
        self.becomes(pairs(self.source, "b"), pairs, self.target, "t")

    def test_sqlite_and_mariadb_follow_with_a_key_that_widens(self) -> None:
        mysql = MariaDb(self.place)
        self.capture(self.source, partitions(3))
        both = {
            "topics": f"{self.topic},{self.source.name}.public.b",
            "auto.create": True,
            "auto.evolve": True,
        }
        self.copy(both)
        self.copy({**both, **mysql.jdbc("Sink"), "tasks.max": 2})
        self.copy({**both, "connection.url": "jdbc:sqlite:truncated.db"})

        def in_sqlite() -> list[object]:
            with closing(sqlite3.connect(self.place.path / "truncated.db")) as file:
                return file.execute("SELECT id, v FROM a ORDER BY id").fetchall()

        self.becomes(2, lambda: len(mysql.sql("SHOW TABLES IN shop")))
        until("SQLite has its table", lambda: b"_ottla" in (self.place.path / "truncated.db").read_bytes())
        for change in (
            "ALTER TABLE a ALTER id TYPE bigint; INSERT INTO a VALUES (3000000000, 'wide')",
            REFILL,
        ):
            self.source.sql(change)
            self.copy_equals(BOTH)
            self.becomes(pairs(self.source, BOTH), in_sqlite)
            lines = self.source.sql(f"SELECT id || E'\\t' || v FROM {BOTH} whole ORDER BY id")
            self.becomes([it for (it,) in lines], mysql.sql, "SELECT id, v FROM shop.a ORDER BY id")

    def test_kills_and_replays_change_nothing(self) -> None:
        topic = next(NAMES)
        self.capture(self.source, {"transforms": "merge", **merged(topic), **partitions(4)})
        self.copy({"topics": topic, "tasks.max": 2})
        self.add_to_lake(topic)
        for draw in seeds(2):
            for _ in range(12):
                self.source.sql(self.random_change(draw))
            self.worker.stop(signal.SIGKILL).start()
            self.lake.stop(signal.SIGKILL).start()
        self.source.sql("INSERT INTO a VALUES (0, 'last')")
        self.copy_equals(BOTH)
        self.lake_equals(topic, BOTH)

        # A sink of another name reads the topic again, into the same table.
        self.worker.clear()
        again = self.copy({"topics": topic, "tasks.max": 2})
        ends = {it.partition(): it.offset() + 1 for it in read(self.node, topic)}
        self.becomes(
            True,
            lambda: sum(it["kafka_offset"] for it in self.worker.offsets(again)) >= sum(ends.values()),
        )
        self.copy_equals(BOTH)

    def random_change(self, draw: random.Random) -> str:
        table, first = draw.choice([("a", 1), ("b", 101)])
        start = first + draw.randrange(50)
        upsert = (
            f"INSERT INTO {table} SELECT generate_series({start}, {start + 20}), '{draw.random()}'"
            " ON CONFLICT (id) DO UPDATE SET v = excluded.v"
        )
        delete = f"DELETE FROM {table} WHERE id < {start}"
        return draw.choice([upsert, upsert, delete, f"TRUNCATE {table}; {upsert}", f"TRUNCATE {table}"])

    def test_some_partitions_of_a_table_are_emptied(self) -> None:
        self.source.sql("""DROP TABLE a; CREATE TABLE a (id int PRIMARY KEY, v text) PARTITION BY RANGE (id);
            CREATE TABLE low PARTITION OF a FOR VALUES FROM (0) TO (10);
            CREATE TABLE high PARTITION OF a DEFAULT; INSERT INTO a SELECT generate_series(1, 20), 'old'""")
        self.capture(self.source, {"table.include.list": "public.a", **partitions(3)})
        self.copy()
        self.add_to_lake(self.topic)
        for change in ("TRUNCATE low", REFILL):
            self.copy_equals()
            self.source.sql(change)
        self.copy_equals()
        self.lake_equals(self.topic)
        self.is_quiet()

    def test_rows_from_before_the_sink_go_only_if_they_are_the_tables(self) -> None:
        self.target.sql("INSERT INTO a VALUES (99, 'restored'); CREATE TABLE mixed (LIKE a INCLUDING ALL)")
        self.target.sql("INSERT INTO mixed VALUES (99, 'unknown')")
        self.capture(self.source, partitions(3))
        self.copy()
        self.source.sql(REFILL)
        self.copy_equals()

        name = self.copy({"table.name.format": "mixed"})
        self.worker.shows(name, "FAILED", "may be those of other tables", "truncate.enabled=true")
        has(str(self.target.rows("mixed")), "unknown")
        self.worker.put(name, {**self.worker.connectors[name], "truncate.enabled": True})
        self.becomes(pairs(self.source, "a"), pairs, self.target, "mixed")

    def test_records_that_name_no_table_go_only_from_its_own_topic(self) -> None:
        topic = next(NAMES)
        only_b = {"transforms": "merge", **merged(topic), "transforms.merge.regex": r".*\.b"}
        self.capture(self.source, {**only_b, **partitions(3), "skipped.operations": "t"})
        self.add_to_lake(topic)
        until("the snapshot is saved", lambda: self.worker.offsets(self.source.name))
        self.source.await_confirmation()
        self.worker.call("DELETE", f"/connectors/{self.source.name}")
        self.becomes(False, self.source.is_streamed)
        self.capture(self.source, {**only_b, **partitions(3)})
        self.source.sql(f"{REFILL}; TRUNCATE b")

        self.copy({"tasks.max": 2})
        self.add_to_lake(self.topic)
        self.copy_equals()
        self.lake_equals(self.topic)
        until("the lake says so", lambda: self.lake.status(topic)["may_differ"])
        self.assertEqual(self.lake.status(topic)["rows"], 20)

    def test_a_user_who_may_create_no_table_stops_only_among_partitions(self) -> None:
        user = next(NAMES)
        self.target.sql(f"CREATE USER {user}; GRANT ALL ON a TO {user}")
        self.target.sql("REVOKE CREATE ON SCHEMA public FROM PUBLIC")
        self.capture(self.source, {})
        url = str(self.target.jdbc("Sink")["connection.url"]).replace("=postgres", f"={user}")
        name = self.copy({"connection.url": url})
        self.source.sql(REFILL)
        self.copy_equals()
        self.is_quiet()

        self.node.tool(f"topics --alter --topic {self.topic} --partitions 2")
        self.worker.call("POST", f"/connectors/{name}/restart?includeTasks=true")
        self.source.sql("TRUNCATE a; INSERT INTO a SELECT generate_series(41, 60), 'more'")
        self.worker.shows(name, "stays FAILED", "permission to create the table _ottla_origins_v1_a")
        self.target.sql(f"GRANT CREATE ON SCHEMA public TO {user}")
        self.worker.call("POST", f"/connectors/{name}/restart?includeTasks=true")
        until("the copy follows", lambda: pairs(self.target, "a") == pairs(self.source, "a"))

    def test_written_settings_keep_their_meaning(self) -> None:
        self.capture(self.source, {"transforms": "row", **UNWRAP})
        self.copy({"transforms": "", "truncate.enabled": False})
        self.copy({"transforms": "", "delete.enabled": False, "table.name.format": "t", "auto.create": True})
        self.source.sql(REFILL)
        self.becomes([30, 30], lambda: [len(self.target.rows(it)) for it in "at"])
        self.assertEqual(self.target.sql("SELECT FROM pg_tables WHERE tablename LIKE '\\_ottla%'"), [])

        self.capture(other := self.server.database(TABLES), {"skipped.operations": "t"})
        other.sql(REFILL)
        self.becomes(36, lambda: len(read(self.node, f"{other.name}.public.a")))
        lacks(str([it.headers() for it in read(self.node, f"{other.name}.public.a")]), "__ottla")
        self.is_quiet()

    def test_rows_that_are_routed_by_their_time_stop_the_sink(self) -> None:
        self.capture(self.source, {})
        name = self.copy({"transforms": "row,day", **DAILY})
        self.copy_equals()
        self.source.sql("TRUNCATE a")
        self.worker.shows(name, "stays FAILED", "routes by their time", "truncate.enabled=false")
