"""`ottla capture` as a user runs it."""

from decimal import Decimal

import psycopg
import requests
from capture_harness import Captured, columns, url
from harness import PATIENCE_S, has, lacks, until
from migrate_harness import Client
from pipelines import Database, read, send, texts

SHOP = """
    CREATE TYPE mood AS ENUM ('ok', 'sad');
    CREATE TABLE 고객 (id int PRIMARY KEY, 이름 text, m mood); INSERT INTO 고객 VALUES (1, '김민준', 'ok');
    CREATE TABLE 주문 (id int PRIMARY KEY, n numeric, d date,
        twice numeric GENERATED ALWAYS AS (n * 2) STORED);
    INSERT INTO 주문 (id, n, d) VALUES (1, 1 / 3.0, 'infinity'), (2, 'NaN', '2024-03-02'), (3, 1.50, NULL);
    INSERT INTO 주문 (id, n) VALUES (4, 1e-2000);
    CREATE TABLE empty (id int PRIMARY KEY);
    CREATE FUNCTION loud(text) RETURNS text IMMUTABLE RETURN upper($1);
    CREATE TABLE words (word text PRIMARY KEY, loud text GENERATED ALWAYS AS (loud(word)) STORED);
    CREATE TABLE log (line text); INSERT INTO log VALUES ('a'), ('a'), (NULL);
    CREATE SCHEMA old_data; CREATE TABLE old_data.log (at timestamptz, bits varbit(16));
    INSERT INTO old_data.log VALUES (now(), '0101');
    CREATE TABLE pay (id int PRIMARY KEY) PARTITION BY RANGE (id);
    CREATE TABLE pay_1 PARTITION OF pay FOR VALUES FROM (0) TO (10); INSERT INTO pay VALUES (1);
"""
ROWS = "CREATE TABLE t (id int PRIMARY KEY, v text); INSERT INTO t VALUES (1, 'a'), (2, 'b');"


class Capture(Captured):
    def copies(self, name: str) -> int:
        [task] = self.worker.call("GET", f"/connectors/capture-{name}/status").json()["tasks"]
        return int(task["counters"]["table_copies"])

    def await_attempt(self, name: str, value: str) -> None:
        """Waits until the table `t` is copied with this value, or its copy is put off."""
        topic = f"capture.{name}.public.t"
        until(
            "the connector has seen the table",
            lambda: (
                "waits for the open" in self.worker.call("GET", f"/connectors/capture-{name}/status").text
                or (self.lake.status(topic)["rows"] and f'"v":"{value}"' in "".join(texts(self.node, topic)))
            ),
        )

    def test_every_table_arrives_and_no_write_fails(self) -> None:
        name, target = self.start(source := self.server.database(SHOP), "--guard")
        self.assertEqual(len(self.catalog().list_tables(name)), 7)
        third = next(row for row in self.lake_rows(name, "주문")[1] if row["id"] == 1)
        self.assertEqual((third["n"], third["d"]), (Decimal("0.333333333333333333"), None))
        self.assertEqual(columns(target, "old_data.log"), columns(source, "old_data.log"))

        source.sql("CREATE TABLE pay_2 PARTITION OF pay FOR VALUES FROM (10) TO (20)")
        self.capture(name, "--verify")
        source.sql("UPDATE pay SET id = 11; UPDATE 주문 SET n = 7 WHERE id = 2; UPDATE log SET line = 'a'")
        source.sql("DELETE FROM log WHERE ctid = (SELECT min(ctid) FROM log)")
        source.sql("INSERT INTO 고객 VALUES (2, repeat('x', 1100000)); INSERT INTO words VALUES ('a')")
        self.assert_equal(name, source, target)
        until("no table was copied twice", lambda: self.copies(name) == 7)

        source.sql("CREATE TABLE later (n int); INSERT INTO later VALUES (1); UPDATE later SET n = 2")
        source.sql("ALTER TABLE 고객 DROP CONSTRAINT 고객_pkey; UPDATE 고객 SET id = 1; DROP TABLE pay")
        self.assert_equal(name, source, target)
        self.assertEqual(self.lake_rows(name, "pay")[1], [])

        self.remove(name)
        self.assertEqual(source.sql("TABLE pg_publication"), [])
        self.assertEqual(source.sql(f"SELECT FROM pg_replication_slots WHERE database = '{name}'"), [])
        self.assertEqual(len(self.lake_rows(name, "log")[1]), 2)

    def test_a_capture_begins_again_under_its_name(self) -> None:
        name, target = self.start(source := self.server.database(f"{ROWS} CREATE TABLE gone AS SELECT 1 n"))
        self.remove(name)
        source.sql("DROP TABLE gone; DELETE FROM t WHERE id = 1")
        has(self.capture(name, url(source), code=1), "an earlier capture", "--replace")
        self.assertEqual(len(self.lake_rows(name, "gone")[1]), 1)
        self.capture(name, url(source), "--replace")
        command = (f"{name}-to", url(source), "--to", url(target))
        has(self.capture(*command, code=1), "its own rows in public.t")
        target.sql("TRUNCATE t; INSERT INTO gone VALUES (2)")
        self.capture(*command)
        self.capture(*command, "--verify")
        self.assertEqual(target.rows("gone"), ["(1)", "(2)"])
        target.sql("DROP TABLE gone")
        self.assert_equal(name, source, target)
        self.assertEqual(self.lake_rows(name, "gone")[1], [])
        self.remove(name)

    def test_another_publications_column_list_keeps_updates_possible(self) -> None:
        source = self.server.database(f"{ROWS} CREATE PUBLICATION other FOR TABLE t (id)")
        name, target = self.start(source, "--guard")
        source.sql("UPDATE t SET v = 'z'")
        self.assert_equal(name, source, target)
        self.remove(name)

    def test_verify_names_a_changed_cell_and_repair_mends_it(self) -> None:
        name, target = self.start(source := self.server.database(ROWS))
        topic = f"capture.{name}.public.t"
        second = next(record for record in read(self.node, topic) if b'"v":"b"' in record.value())
        send(self.node, topic, [second.value().replace(b'"v":"b"', b'"v":"B"')], key=second.key())
        target.sql("UPDATE t SET v = 'B' WHERE id = 2")
        for each in (name, f"{name}-to"):
            has(said := self.capture(each, "--verify", code=1), "public.t: id=2 differs")
            lacks(said, "id=1")
            has(self.capture(each, "--repair"), "The copy equals the source.")

        target.sql("DROP TABLE t")
        source.sql("INSERT INTO t VALUES (3)")
        has(self.capture(f"{name}-to", "--verify", code=1), "does not exist")
        self.capture(f"{name}-to", "--repair")
        self.assert_equal(name, source, target)
        self.remove(name)

    def test_a_copy_has_an_open_transaction_once_and_survives_a_lost_slot(self) -> None:
        name, target = self.start(
            source := self.server.database("CREATE TYPE e AS ENUM ('a', 'c'); CREATE TABLE t (v e)")
        )
        with psycopg.connect(url(source)) as slow:
            slow.execute("INSERT INTO t VALUES ('a')")
            source.sql("ALTER TYPE e RENAME VALUE 'c' TO 'b'")
            source.sql("INSERT INTO t VALUES ('b')")
            self.assert_equal(name, source, target)
        self.assert_equal(name, source, target)

        self.worker.stop()
        slots = f"FROM pg_replication_slots WHERE database = '{name}'"
        until("the slots are free", lambda: not source.sql(f"SELECT {slots} AND active"))
        source.sql(f"SELECT pg_drop_replication_slot(slot_name) {slots}; DELETE FROM t WHERE v = 'a'")
        self.worker.start()
        self.assert_equal(name, source, target)
        self.remove(name)

    def test_the_replica_identity_can_stay(self) -> None:
        source = self.server.database(f"{ROWS} ALTER TABLE t ADD doc text, ALTER doc SET STORAGE EXTERNAL")
        source.sql("UPDATE t SET doc = repeat(v, 9000); CREATE TABLE log (line text)")
        name, target = self.start(source, "--keep-replica-identity")
        source.sql("UPDATE t SET v = 'z'; UPDATE t SET id = 3 WHERE id = 1; UPDATE log SET line = ''")
        has(self.capture(name, "--verify", code=1), "public.log is left out", "REPLICA IDENTITY FULL")
        source.sql("DROP TABLE log")
        self.assert_equal(name, source, target)
        self.assertEqual(source.sql("SELECT relreplident FROM pg_class WHERE relname = 't'"), [("d",)])
        self.remove(name)

    def test_the_guard_needs_a_user_who_may_create_event_triggers(self) -> None:
        source = self.server.database(f"{ROWS} CREATE USER keeper REPLICATION; ALTER TABLE t OWNER TO keeper")
        source.sql(f"GRANT CREATE ON DATABASE {source.name} TO keeper")
        said = self.capture(source.name, url(source, "keeper"), "--guard", code=1)
        has(said, "CREATE EVENT TRIGGER")
        self.assertEqual(source.sql("TABLE pg_publication"), [])

    def test_a_table_that_loses_its_key_stays_updatable(self) -> None:
        source = self.server.database(f"{ROWS} CREATE USER migrator; ALTER TABLE t OWNER TO migrator")
        name, target = self.start(source, "--guard", "--keep-replica-identity")
        source.sql("SET ROLE migrator; ALTER TABLE t DROP CONSTRAINT t_pkey; UPDATE t SET v = 'z'")
        has(self.capture(name, "--verify", code=1), "public.t is left out")
        source.sql("ALTER TABLE t ADD PRIMARY KEY (id)")
        self.assert_equal(name, source, target)
        source.sql("""ALTER TABLE t REPLICA IDENTITY NOTHING; DELETE FROM t WHERE id = 1;
            ALTER TABLE t REPLICA IDENTITY DEFAULT""")
        self.assert_equal(name, source, target)
        self.remove(name)

    def test_a_replica_identity_is_not_dropped_concurrently(self) -> None:
        source = self.server.database(f"""{ROWS} CREATE UNIQUE INDEX own ON t (id);
            CREATE INDEX other ON t (v); ALTER TABLE t REPLICA IDENTITY USING INDEX own""")
        name, target = self.start(source, "--guard", "--keep-replica-identity")
        for index in ("OWN", 'IF EXISTS /* " */ public."own"'):
            with self.assertRaisesRegex(psycopg.errors.ObjectInUse, "updates of public.t would fail"):
                source.sql(f"DROP INDEX CONCURRENTLY {index}")
        source.sql("DROP INDEX CONCURRENTLY other -- not own")
        source.sql("ALTER TABLE t REPLICA IDENTITY DEFAULT")
        source.sql("DROP INDEX CONCURRENTLY own")
        source.sql("UPDATE t SET v = 'z'")
        self.assert_equal(name, source, target)
        self.remove(name)

    def test_names_of_objects_follow_their_renames(self) -> None:
        source = self.server.database("""CREATE SEQUENCE a; CREATE SEQUENCE unused;
            CREATE SCHEMA s; CREATE TYPE s.e AS ENUM (); CREATE DOMAIN relation AS regclass;
            CREATE TABLE t (r relation, types regtype[]); INSERT INTO t VALUES ('a', '{{s.e},{NULL}}')""")
        name, target = source.name, self.server.database()
        self.capture(name, url(source), "--to", url(target))

        def compare() -> None:
            self.capture(name, "--verify")
            self.assertEqual(target.rows("t"), source.rows("t"))

        source.sql("DROP SEQUENCE unused; INSERT INTO t VALUES ('a', '{int}')")
        compare()
        until("the table was copied once", lambda: self.copies(name) == 1)
        for statements in (
            "ALTER SEQUENCE a RENAME TO b",
            'ALTER SCHEMA s RENAME TO "S, s"',
            "CREATE SEQUENCE brief; INSERT INTO t VALUES ('brief'); DROP SEQUENCE brief",
        ):
            source.sql(statements)
            compare()
        self.worker.stop()
        source.sql("ALTER SEQUENCE b RENAME TO c")
        self.worker.start()
        compare()
        source.sql("CREATE TABLE nested (whole t)")
        has(self.capture(name, "--verify", code=1), "public.nested is left out", "names of database objects")
        for kind in ("regrole", "regprocedure", "regoperator"):
            source.sql(f"CREATE TABLE of_{kind} (v {kind})")
            has(self.capture(name, "--verify", code=1), f"public.of_{kind} is left out")
        self.capture(name, "--remove")

    def test_a_table_that_is_published_during_a_write_loses_no_change(self) -> None:
        name, target = self.start(source := self.server.database("CREATE TABLE first (n int)"))
        self.worker.stop()
        source.sql(f"{ROWS} ALTER TABLE t REPLICA IDENTITY FULL")
        with psycopg.connect(url(source)) as slow:
            slow.execute("INSERT INTO t VALUES (3)")
            self.worker.start()
            for publication in (f"ottla_{name}", f"ottla_{name}_to"):
                source.sql(f"ALTER PUBLICATION {publication} ADD TABLE t")
            self.await_attempt(name, "b")
        self.assert_equal(name, source, target)
        source.sql("INSERT INTO t VALUES (4)")
        self.assert_equal(name, source, target)
        self.remove(name)

    def test_a_commit_that_awaits_a_standby_across_a_restart_is_in_the_next_copy(self) -> None:
        source = self.server.database("CREATE TYPE e AS ENUM ('a', 'c'); CREATE TABLE t (v e)")
        name, target = self.start(source)
        with source.awaiting_standby("INSERT INTO t VALUES ('a')"):
            source.await_confirmation()
            self.worker.stop()
            source.sql("ALTER TYPE e RENAME VALUE 'c' TO 'b'")
            source.sql("INSERT INTO t VALUES ('b')")
            self.worker.start()
            self.await_attempt(name, "b")
        self.assert_equal(name, source, target)
        self.remove(name)

    def test_a_value_is_not_looked_up_before_its_commit_is_visible(self) -> None:
        source = self.server.database(f"{ROWS} ALTER TABLE t ALTER v SET STORAGE EXTERNAL")
        source.sql("UPDATE t SET v = repeat(v, 9000)")
        name, target = self.start(source, "--keep-replica-identity")
        with source.awaiting_standby("UPDATE t SET id = 3 WHERE id = 1"):
            source.await_confirmation()
        self.assert_equal(name, source, target)
        self.remove(name)

    def test_large_values_end_exact_though_their_rows_have_changed_again(self) -> None:
        source = self.server.database(f"{ROWS} ALTER TABLE t ADD n int, ALTER v SET STORAGE EXTERNAL")
        source.sql("INSERT INTO t VALUES (3, 'c'), (4, 'd'); UPDATE t SET v = repeat(v, 9000)")
        name, target = self.start(source)
        source.sql("""UPDATE t SET n = 1; UPDATE t SET id = 9 WHERE id = 1; UPDATE t SET id = 1 WHERE id = 2;
            UPDATE t SET id = 2 WHERE id = 9; UPDATE t SET v = repeat('z', 9000) WHERE id = 3;
            DELETE FROM t WHERE id = 4; UPDATE t SET id = 4 WHERE id = 3""")
        self.assert_equal(name, source, target)
        self.remove(name)

    def test_an_excluded_table_keeps_its_copy_and_can_return(self) -> None:
        name, target = self.start(source := self.server.database(f"{ROWS} CREATE TABLE 고객 AS TABLE t"))
        commands = [(name, url(source)), (f"{name}-to", url(source), "--to", url(target))]
        said = [self.capture(*command, "--exclude", "public.고객") for command in commands]
        source.sql("DELETE FROM 고객 WHERE id = 1")
        for command in commands:
            self.capture(*command, "--verify")
        self.assertEqual((len(self.lake_rows(name, "고객")[1]), len(target.rows("고객"))), (2, 2))
        for command, text in zip(commands, said, strict=True):
            has(text, "public.고객 is excluded")
            self.capture(*command, "--tables", ".*")
        self.assert_equal(name, source, target)
        self.remove(name)

    def test_a_row_that_is_too_large_stops_only_its_table(self) -> None:
        name, target = self.start(source := self.server.database(f"{ROWS} CREATE TABLE other (n int)"))
        # JSON has six bytes for this character.
        enlarge = "UPDATE t SET v = repeat(chr(1), 8400000) WHERE id = 2; INSERT INTO other VALUES (1)"
        for statements in (enlarge, f"ALTER TABLE t ADD n int DEFAULT 1; {enlarge}"):
            before = (self.lake_rows(name, "t"), target.rows("t"))
            source.sql(statements)
            for command in [(name, url(source)), (f"{name}-to", url(source), "--to", url(target))]:
                has(self.capture(*command, code=1), "public.t is not copied", "more than 48 MiB")
            self.assertEqual((self.lake_rows(name, "t"), target.rows("t")), before)
            self.assertEqual(target.rows("other"), source.rows("other"))
            source.sql("UPDATE t SET v = 'short'")
            self.assert_equal(name, source, target)

        send(self.node, topic := f"capture.{name}.public.t", ["no event"], key="1")
        until("the lake doubts its table", lambda: self.lake.status(topic)["may_differ"])
        self.remove(name)

    def test_a_later_column_list_makes_no_update_fail(self) -> None:
        source = self.server.database(f"""CREATE USER app; GRANT ALL ON SCHEMA public TO app; SET ROLE app;
            {ROWS} CREATE TABLE u (id int PRIMARY KEY, n int NOT NULL UNIQUE, v text);
            ALTER TABLE u REPLICA IDENTITY USING INDEX u_n_key; INSERT INTO u VALUES (1, 1);
            CREATE TABLE p (LIKE t INCLUDING ALL) PARTITION BY RANGE (id);
            CREATE TABLE p1 PARTITION OF p DEFAULT; INSERT INTO p TABLE t;
            CREATE TABLE last (LIKE t INCLUDING ALL); CREATE TABLE unguarded (LIKE t INCLUDING ALL)""")
        name, target = self.start(source, "--guard")
        updates = "UPDATE t SET v = v || 'z'; UPDATE u SET v = 'z'; UPDATE p SET v = v || 'z'"
        source.sql(f"""GRANT CREATE ON DATABASE {name} TO app; SET ROLE app;
            CREATE PUBLICATION other FOR TABLE t (id), u (id, n) WHERE (n > 0), p (id)
            WITH (publish_via_partition_root); {updates}""")
        source.sql("""ALTER EVENT TRIGGER _ottla_guard_v1 DISABLE;
            ALTER PUBLICATION other ADD TABLE unguarded (id); ALTER EVENT TRIGGER _ottla_guard_v1 ENABLE""")
        self.assert_equal(name, source, target)
        source.sql(f"{updates}; UPDATE unguarded SET v = 'z'")
        self.remove(name)
        source.sql("ALTER PUBLICATION other ADD TABLE last (id); UPDATE last SET v = 'z'")

    def test_no_overloaded_function_runs_and_keys_of_extensions_are_found(self) -> None:
        fails = "LANGUAGE plpgsql AS $$BEGIN RAISE 'overloaded'; END$$"
        common = f"""CREATE EXTENSION ltree; CREATE FUNCTION to_jsonb(pg_publication) RETURNS jsonb {fails};
            CREATE FUNCTION unnest(text[]) RETURNS SETOF text {fails};
            CREATE FUNCTION same(varchar, varchar) RETURNS bool {fails};
            CREATE OPERATOR = (FUNCTION = same, LEFTARG = varchar, RIGHTARG = varchar);"""
        source = self.server.database(f"""{common}
            CREATE TABLE t (a ltree, b varchar, n int, v text, PRIMARY KEY (a, b));
            ALTER TABLE t ALTER v SET STORAGE EXTERNAL;
            INSERT INTO t VALUES ('x.y', 'b', 1, repeat('v', 9000))""")
        target = self.server.database(common)
        self.capture(source.name, url(source), "--to", url(target), "--keep-replica-identity")
        source.sql("UPDATE t SET n = 2")
        self.capture(source.name, "--verify")
        self.assertEqual(columns(target, "t"), columns(source, "t"))
        until("the table was copied once", lambda: self.copies(source.name) == 1)
        self.capture(source.name, "--remove")

    def test_the_sink_writes_only_to_its_own_tables(self) -> None:
        table = "CREATE TABLE t (id int PRIMARY KEY)"
        name, target = self.start(source := self.server.database(table))
        other = self.server.database(table)
        has(self.capture("refused", url(other), "--to", url(target), code=1), "is the copy of")
        has(self.capture("refused", url(target), "--to", url(source), code=1), "in a circle")
        target.sql(f"DROP TABLE t; {table}; INSERT INTO t VALUES (7)")
        source.sql("TRUNCATE t")
        has(self.capture(f"{name}-to", "--repair", code=1), "was replaced", "rows of its own")
        source.sql("DROP TABLE t")
        self.capture(f"{name}-to", "--verify")
        self.assertEqual(target.rows("t"), ["(7)"])
        self.remove(name)

    def test_a_new_capture_skips_the_events_of_a_removed_one(self) -> None:
        source = self.server.database(f"{ROWS} CREATE TABLE secret AS TABLE t")
        target = self.server.database()
        self.capture(source.name, url(source))
        self.capture(source.name, "--remove")
        self.capture(source.name, url(source), "--to", url(target), "--exclude", "public.secret")
        self.assertEqual(target.rows("secret"), [])
        self.capture(source.name, "--remove")

    def test_a_prepared_table_stays_exact_or_is_refused(self) -> None:
        tables = """CREATE TABLE t (id int PRIMARY KEY, v text); CREATE TABLE p (n int) PARTITION BY LIST (n);
            CREATE TABLE p1 PARTITION OF p FOR VALUES IN (1); CREATE TABLE p2 PARTITION OF p DEFAULT;"""
        source = self.server.database(f"{tables} INSERT INTO p VALUES (1), (2)")
        function = "suppress_redundant_updates_trigger()"
        for cause, statement in {
            "inherit": "CREATE TABLE child () INHERITS (t)",
            "foreign key": "CREATE TABLE child (id int REFERENCES t ON DELETE CASCADE)",
            "trigger": f"CREATE TRIGGER b BEFORE INSERT ON p1 FOR EACH ROW EXECUTE FUNCTION {function}",
        }.items():
            prepared = self.server.database(tables + statement)
            has(self.capture("refused", url(source), "--to", url(prepared), code=1), cause)
        target = self.server.database(f"{tables} CREATE USER analyst; GRANT SELECT (id, v) ON t TO analyst")
        target.sql("ALTER TABLE t ALTER id ADD GENERATED ALWAYS AS IDENTITY")
        self.capture(source.name, url(source), "--to", url(target))
        source.sql("DELETE FROM p WHERE n = 1; ALTER TABLE t RENAME id TO key")
        source.sql("ALTER TABLE t DROP v, ADD secret text")
        self.capture(source.name, "--verify")
        granted = "SELECT column_name FROM information_schema.column_privileges WHERE grantee = 'analyst'"
        self.assertEqual(target.sql(granted), [("key",)])
        self.capture(source.name, "--remove")

    def test_a_restore_copies_all_tables_again_and_a_restart_none(self) -> None:
        name, target = self.start(source := self.server.database(ROWS))
        source.await_confirmation()
        self.worker.stop()
        self.server.stop()
        self.place.run("cp", "-a", "pg", "backup")
        self.server.start()
        self.worker.start()
        source.sql("INSERT INTO t VALUES (3, 'undone')")
        self.assert_equal(name, source, target)
        self.assertEqual(self.copies_of(name), 1)

        self.worker.stop()
        self.server.stop()
        self.place.run("sh", "-c", "rm -r pg && mv backup pg")
        self.server.start()
        source.sql("INSERT INTO t VALUES (4, 'restored')")
        self.server.database("CREATE TABLE longer_log AS SELECT generate_series(1, 50000)")
        self.worker.start()
        self.assert_equal(name, source, target)
        self.remove(name)

    def test_swapped_names_are_noticed_and_a_stale_copy_says_so(self) -> None:
        name, target = self.start(source := self.server.database(f"{ROWS} ALTER TABLE t ADD w text"))
        swap = "".join(f"ALTER TABLE t RENAME {change};" for change in ("v TO x", "w TO v", "x TO w"))
        source.sql(f"{swap} INSERT INTO t VALUES (3, 'first', 'second'); {swap}")
        self.assert_equal(name, source, target)
        source.sql("DROP TABLE t; CREATE UNLOGGED TABLE t (n int)")
        until("the lake doubts its table", lambda: self.lake.status(f"capture.{name}.public.t")["may_differ"])
        source.sql("ALTER TABLE t SET LOGGED")
        self.assert_equal(name, source, target)
        self.remove(name)

    def test_generated_columns_of_postgresql_18_make_no_update_fail(self) -> None:
        source = self.server.database(f"{ROWS} CREATE TABLE s (LIKE t INCLUDING ALL); INSERT INTO s TABLE t")
        if int(source.sql("SHOW server_version_num")[0][0]) < 180_000:
            self.skipTest("the server has no virtual columns")
        source.sql("""CREATE TABLE u (id int UNIQUE); INSERT INTO u VALUES (NULL), (NULL);
            ALTER TABLE u ADD NOT NULL id NOT VALID; CREATE PUBLICATION other FOR TABLE s""")
        name, target = self.start(source, "--guard")
        source.sql("""ALTER TABLE t ADD g int GENERATED ALWAYS AS (id * 2); UPDATE t SET v = 'z';
            ALTER TABLE s ADD g int GENERATED ALWAYS AS (id * 2) STORED; UPDATE s SET v = 'z'""")
        self.assert_equal(name, source, target)
        self.remove(name)

    def test_text_that_is_not_unicode_stops_only_its_table(self) -> None:
        self.server.database("CREATE DATABASE western ENCODING 'WIN1252' TEMPLATE template0")
        source = Database(self.server.port, "western")
        source.sql(f"{ROWS} CREATE TABLE other (n int)")
        self.capture("western", url(source), "--commit-ms", "300")
        source.sql("INSERT INTO t VALUES (3, chr(157)); INSERT INTO other VALUES (1)")
        until("the other table goes on", lambda: self.lake.status("capture.western.public.other")["rows"])
        has(self.capture("western", url(source), code=1), "public.t is not copied", "22P05")
        source.sql("DELETE FROM t WHERE id = 3")
        until("it is copied", lambda: not self.lake.status("capture.western.public.t")["may_differ"])
        self.capture("western", "--verify")
        self.capture("western", "--remove")

    def test_no_other_data_is_replaced(self) -> None:
        source, taken = self.server.database(ROWS), self.server.database(ROWS)
        has(self.capture("refused", url(source), "--to", url(source), code=1), "the source itself")
        has(self.capture("refused", url(source), "--to", url(taken), code=1), "its own rows in public.t")
        has(self.capture("kafka", url(source), code=1), "the lake's own")
        has(self.capture("refused", "--verify", code=1), "no capture refused")
        lacks(self.worker.call("GET", "/connectors").text, "refused", "kafka")


class ExactlyOnce(Captured):
    worker_options = ("--override=exactly.once.source.support=enabled",)

    def test_the_sink_tells_deleted_records_from_transaction_markers(self) -> None:
        name, target = self.start(source := self.server.database(ROWS))
        topic = f"capture.{name}-to.public.t"
        sink = f"/connectors/capture-{name}-to.to"
        client = Client(self.place, self.node.broker)
        self.worker.stop()
        client.delete_records(topic, -1)
        source.sql("INSERT INTO t VALUES (3)")
        self.worker.start()
        self.assert_equal(name, source, target)

        self.worker.call("PUT", f"{sink}/stop")
        until("the sink has stopped", lambda: not self.worker.call("GET", f"{sink}/status").json()["tasks"])
        source.sql("INSERT INTO t VALUES (4)")
        source.await_confirmation()
        client.delete_records(topic, -1)
        self.worker.call("PUT", f"{sink}/resume")
        has(self.capture(f"{name}-to", "--verify", code=1), "public.t: Records were deleted")
        self.capture(f"{name}-to", "--repair")
        self.assert_equal(name, source, target)


class ExpiredLeader(Captured):
    worker_options = ExactlyOnce.worker_options
    broker_settings = ("transactional.id.expiration.ms=5000",)

    def test_a_config_is_written_after_the_transactional_id_has_expired(self) -> None:
        def create(name: str) -> None:
            body = {"name": name, "config": {"connector.class": "FileStreamSink", "topics": "lines"}}
            response = requests.post(f"{self.worker.url}/connectors", json=body, timeout=PATIENCE_S)
            self.assertEqual(response.status_code, 201, response.text)

        create("early")
        until("the id has expired", lambda: "connect-cluster-" not in self.node.tool("transactions list"))
        create("late")
