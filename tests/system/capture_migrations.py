"""Migrations that change no value copy nothing, and the others are copied."""

import psycopg
from capture_harness import Captured, columns, url
from harness import until

# `doc` is stored outside its row, and `amount` and `due` have values that only `_rest` holds.
TABLES = """CREATE TYPE mood AS ENUM ('ok');
    CREATE TABLE t (id int PRIMARY KEY, v varchar(5), doc text, amount numeric, due date, m mood,
        p numeric(4,1));
    ALTER TABLE t ALTER doc SET STORAGE EXTERNAL;
    INSERT INTO t SELECT n, 'v', repeat(n::text, 9000), 1 / 3.0, 'infinity', 'ok', n
        FROM generate_series(1, 9) n;
    CREATE TABLE log (line varchar(5)); INSERT INTO log VALUES ('a'), ('a'), ('b'), (NULL);
    CREATE TABLE pay (id int PRIMARY KEY, x int) PARTITION BY RANGE (id);
    CREATE TABLE pay_1 PARTITION OF pay DEFAULT; INSERT INTO pay VALUES (1, 1), (2, 2)"""
ROUTINE = [
    "UPDATE t SET v = 'w' WHERE id = 1",
    "ALTER TABLE t ADD note int8; UPDATE t SET note = 1 WHERE id = 2",
    "ALTER TABLE t ALTER v TYPE varchar(20), ALTER p TYPE numeric(9,1)",
    "UPDATE t SET v = 'longer', p = 12345 WHERE id = 3",
    "ALTER TYPE mood ADD VALUE 'sad'",
    "UPDATE t SET m = 'sad' WHERE id = 4",
    "ALTER TABLE t RENAME amount TO total; ALTER TABLE t RENAME id TO key; DELETE FROM t WHERE key = 5",
    "ALTER TABLE t RENAME doc TO x; ALTER TABLE t RENAME v TO doc; ALTER TABLE t RENAME x TO v",
    "REINDEX TABLE CONCURRENTLY t",
    "ALTER TABLE t DROP due; UPDATE t SET key = 16 WHERE key = 6",
    "CREATE UNIQUE INDEX fresh ON t (key)",
    "ALTER TABLE t DROP CONSTRAINT t_pkey, ADD PRIMARY KEY USING INDEX fresh",
    "ALTER TABLE log ADD n int; ALTER TABLE log RENAME line TO text; ALTER TABLE log ALTER text TYPE text",
    "DELETE FROM log WHERE text = 'b'; UPDATE log SET n = 1 WHERE text IS NULL",
    "UPDATE pay SET x = 5 WHERE id = 1; ALTER TABLE pay DROP x, ADD y text",
    "UPDATE pay SET y = 'y' WHERE id = 2",
]


class Migrations(Captured):
    def test_routine_migrations_copy_nothing_whether_the_connector_runs_or_lags(self) -> None:
        for lags in (False, True):
            name, target = self.start(source := self.owned_database(TABLES))
            target.sql("CREATE INDEX kept ON t (amount)")
            if lags:
                self.worker.stop()
            for statements in ROUTINE:
                source.sql(statements)
                if not lags:
                    source.await_confirmation()
            if lags:
                self.worker.start()
            self.assert_equal(name, source, target)
            self.assertEqual([self.copies_of(name, table) for table in ("t", "log", "pay")], [1, 1, 1])
            self.assertEqual(columns(target, "t")["doc"], "character varying(20)")
            self.assertEqual(len(target.sql("SELECT FROM pg_indexes WHERE indexdef ~ 'kept.*total'")), 1)
            self.assertFalse(self.lake.status(f"capture.{name}.public.t")["may_differ"])
            self.remove(name)

    def test_a_migration_that_only_looks_routine_is_copied(self) -> None:
        migrations = {
            "filled": "ALTER TABLE {} ADD n int DEFAULT 5",
            "converted": "ALTER TABLE {0} ALTER v TYPE text USING upper(v)",
            "zoned": "ALTER TABLE {} ALTER at TYPE timestamptz",
            "reused": """ALTER TABLE {0} DROP v; ALTER TABLE {0} ADD v text;
                UPDATE {0} SET v = 'new' WHERE id = 1; ALTER TABLE {0} RENAME v TO w""",
            "repeated": """ALTER TABLE {0} DROP CONSTRAINT {0}_pkey, REPLICA IDENTITY FULL;
                INSERT INTO {0} VALUES (1); DELETE FROM {0} WHERE v IS NULL;
                ALTER TABLE {0} ADD PRIMARY KEY (id), REPLICA IDENTITY DEFAULT""",
            "relabelled": "UPDATE {} SET m = 'sad'; ALTER TYPE mood RENAME VALUE 'sad' TO 'blue'",
        }
        table = """CREATE TABLE {0} (id int PRIMARY KEY, {1}at timestamp, v text);
            INSERT INTO {0} (id, at, v) VALUES (1, now(), 'a'), (2, now(), 'b');"""
        tables = "".join(table.format(name, "m mood, " * (name == "relabelled")) for name in migrations)
        name, target = self.start(source := self.owned_database(f"CREATE TYPE mood AS ENUM ('ok'); {tables}"))
        self.worker.stop()
        source.sql("ALTER TYPE mood ADD VALUE 'sad'")
        for own, statements in migrations.items():
            source.sql(statements.format(own))
        self.worker.start()
        self.assert_equal(name, source, target)
        self.assertEqual({own: self.copies_of(name, own) for own in migrations}, dict.fromkeys(migrations, 2))
        self.remove(name)

    def test_a_column_may_get_and_lose_a_name_that_the_lake_reserves(self) -> None:
        source = self.owned_database(
            "CREATE TABLE t (id int PRIMARY KEY, gone bool); INSERT INTO t VALUES (1, true)"
        )
        self.capture(source.name, url(source), "--commit-ms", "300")
        for statement in (
            "ALTER TABLE t RENAME gone TO _deleted",
            "ALTER TABLE t RENAME _deleted TO is_gone",
        ):
            source.sql(statement)
            self.capture(source.name, "--verify")
        # Only a copy takes the older rows' values out of `_rest`.
        self.assertEqual(self.copies_of(source.name, "t"), 2)
        self.capture(source.name, "--remove")

    def test_a_copy_gives_way_to_a_migration_and_begins_again(self) -> None:
        source = self.owned_database("CREATE TABLE t (id int PRIMARY KEY)")
        self.capture(source.name, url(source), "--commit-ms", "300")
        # The copy of so many rows would outlast any test.
        source.sql("CREATE TABLE large AS SELECT generate_series(1, 1000000) AS n")
        copying = "SELECT FROM pg_stat_activity WHERE query ~ '^SELECT \"n\" FROM' AND xact_start IS NOT NULL"
        until("it is being copied", lambda: source.sql(copying))
        with psycopg.connect(url(source)) as migration:
            migration.execute("TRUNCATE large; INSERT INTO large VALUES (1)")
        self.capture(source.name, "--verify")
        self.assertEqual(self.copies_of(source.name, "large"), 2)
        self.capture(source.name, "--remove")
