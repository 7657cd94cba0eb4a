"""The database connectors copy exactly, or say in their status why they cannot."""

import json
import re
from typing import Any

from harness import has, lacks, until
from pipelines import (
    COPY,
    PLAIN_JSON,
    Config,
    Database,
    Pipelines,
    Postgres,
    read,
    send,
    struct,
    texts,
)

ONE_ROW = "CREATE TABLE a (id int PRIMARY KEY, v text); INSERT INTO a VALUES (1, 'x');"
LARGE_ROW = """CREATE TABLE a (id int PRIMARY KEY, v text, w text);
    ALTER TABLE a ALTER v SET STORAGE EXTERNAL, ALTER w SET STORAGE EXTERNAL;
    INSERT INTO a VALUES (1, repeat('v', 9000), repeat('w', 9000));"""
FAILS = "LANGUAGE plpgsql AS $$BEGIN RAISE 'overloaded'; END$$"
# These make a connector refuse a search path that is open to other users.
WARY, WARY_CAPTURE = {"connection.trustSearchPath": "false"}, {"database.trust.search.path": False}
OVERLOADS = f"""CREATE FUNCTION to_jsonb(pg_attribute) RETURNS jsonb {FAILS};
    CREATE FUNCTION greater(varchar, varchar) RETURNS bool {FAILS};
    CREATE OPERATOR > (FUNCTION = greater, LEFTARG = varchar, RIGHTARG = varchar);"""
TRIGGER = """CREATE FUNCTION pass() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN RETURN new; END$$;
    CREATE TRIGGER pass BEFORE INSERT ON t FOR EACH ROW EXECUTE FUNCTION pass();"""


class Databases(Pipelines):
    server: Postgres

    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        cls.server = Postgres(cls.place)
        cls.addClassCleanup(cls.server.stop)

    def payloads(self, topic: str) -> list[Any]:
        return [json.loads(text)["payload"] for text in texts(self.node, topic)]

    def rows(self, source: Database) -> list[object]:
        return [event["after"] for event in self.payloads(f"{source.name}.public.a")]

    def sink(self, target: Database, config: Config, *values: str) -> str:
        send(self.node, target.name, values)
        return self.worker.put(
            target.name, {**target.jdbc("Sink"), "topics": target.name, "table.name.format": "t", **config}
        )

    def while_stopped(self, source: Database, *statements: str) -> None:
        until("an offset is saved", lambda: self.worker.offsets(source.name))
        self.worker.call("PUT", f"/connectors/{source.name}/stop")
        self.becomes(False, source.is_streamed)
        for statement in statements:
            source.sql(statement)
        self.worker.call("PUT", f"/connectors/{source.name}/resume")

    def test_a_fault_of_the_table_is_not_tolerated(self) -> None:
        for table, cause in [
            ("other ()", "auto.create"),
            ("t (v int)", "auto.evolve"),
            ("t (id int, v int NOT NULL)", "not-null"),
        ]:
            name = self.sink(
                self.server.database(f"CREATE TABLE {table}"),
                {"errors.tolerance": "all"},
                struct(id=("int32", 1)),
            )
            self.worker.shows(name, "FAILED", cause)
            self.assertEqual(self.worker.offsets(name), [])

    def test_a_column_changes_no_value_silently(self) -> None:
        target = self.server.database("CREATE TABLE t (n int, at time, r real)")
        decimal = {
            "type": "bytes",
            "name": "org.apache.kafka.connect.data.Decimal",
            "parameters": {"scale": "2"},
        }
        values = [
            struct(n=(decimal, "AfQ=")),
            struct(at=("int32", 120000)),
            struct(r=("double", 123456789.125)),
        ]
        self.worker.shows(
            self.sink(target, {"errors.tolerance": "all"}, *values),
            '"rounded_values":1,"skipped":1',
            "t.r (real)",
        )
        self.assertEqual(target.rows("t"), ["(,,1.2345679e+08)", "(5,,)"])

    def test_json_keeps_its_digits_and_offsets_or_is_refused(self) -> None:
        target = self.server.database("CREATE TABLE t (n numeric, d float8, c numeric(9,2), at timestamp)")
        refused = ['{"n":"007"}', '{"d":9007199254740993}', '{"c":"1e-7"}']
        kept = '{"n":169299987.35345112,"at":"2024-01-01T09:00:00+09:00"}'
        self.worker.shows(
            self.sink(target, {**PLAIN_JSON, "auto.evolve": True, "errors.tolerance": "all"}, *refused, kept),
            '"skipped":3',
        )
        self.becomes(['(169299987.35345112,,,"2024-01-01 00:00:00")'], target.rows, "t")

    def test_json_without_a_schema_becomes_rows(self) -> None:
        target, rows = (
            self.server.database(),
            [{"n": 10, "tags": None}, {"n": 10.5, "tags": {"a": [1, "둘"]}}],
        )
        self.sink(target, {**PLAIN_JSON, "auto.create": True, "auto.evolve": True}, *map(json.dumps, rows))
        self.becomes(2, lambda: len(target.rows("t")))
        self.assertEqual(target.sql("SELECT jsonb_agg(t ORDER BY n) FROM t"), [(rows,)])

    def test_connectors_share_a_publication(self) -> None:
        source = self.server.database(f"{ONE_ROW} CREATE TABLE b (id int)")
        filtered = {"publication.autocreate.mode": "filtered"}
        self.capture(source, {**filtered, "table.include.list": "public.a"})
        self.worker.put(
            "b", {**source.capture(), **filtered, "table.whitelist": "public.b,public.typo", "slot.name": "b"}
        )
        self.worker.shows("b", "public.typo", "REPLICA IDENTITY FULL")
        source.sql("INSERT INTO a VALUES (2)")
        self.becomes([{"id": 1, "v": "x"}, {"id": 2, "v": None}], self.rows, source)
        has(
            self.worker.call("GET", "/metrics").text, 'kafka_connect_source_task_slot_lag_bytes{connector="b"'
        )

    def test_a_snapshot_has_what_the_publication_has(self) -> None:
        source = self.server.database(f"{ONE_ROW} INSERT INTO a VALUES (2, 'secret'); CREATE TABLE b ()")
        source.sql("CREATE PUBLICATION dbz_publication FOR TABLE a (id) WHERE (id > 1)")
        self.worker.shows(self.capture(source, {}), "No change reaches", "public.b")
        self.becomes([{"id": 2}], self.rows, source)

    def test_row_security_fails_a_snapshot(self) -> None:
        source = self.server.database(
            f"{ONE_ROW} CREATE USER reader REPLICATION; GRANT SELECT ON a TO reader"
        )
        source.sql(
            "ALTER TABLE a ENABLE ROW LEVEL SECURITY; CREATE PUBLICATION dbz_publication FOR ALL TABLES"
        )
        self.worker.shows(
            self.worker.put("secured", {**source.capture(), "database.user": "reader"}), "FAILED", "BYPASSRLS"
        )

    def test_a_key_that_the_log_lacks_is_refused(self) -> None:
        source = self.server.database("CREATE TABLE a (id int PRIMARY KEY, v text NOT NULL UNIQUE)")
        source.sql("ALTER TABLE a REPLICA IDENTITY USING INDEX a_v_key")
        has(self.worker.refusal(source.capture()), "ALTER TABLE public.a REPLICA IDENTITY FULL")

    def test_later_constraints_invent_no_value(self) -> None:
        self.capture(source := self.server.database(ONE_ROW), {})
        self.while_stopped(
            source,
            "UPDATE a SET v = NULL; DELETE FROM a",
            "ALTER TABLE a DROP CONSTRAINT a_pkey, ADD PRIMARY KEY (id, v)",
        )
        self.becomes([{"id": 1, "v": "x"}, {"id": 1, "v": None}, None], self.rows, source)
        self.assertEqual(
            json.loads(read(self.node, f"{source.name}.public.a")[-1].key())["payload"], {"id": 1}
        )

    def test_a_slot_ahead_of_the_offset_fails_the_task(self) -> None:
        name = self.capture(source := self.server.database(ONE_ROW), {})
        self.while_stopped(
            source,
            "INSERT INTO a VALUES (2)",
            f"SELECT pg_replication_slot_advance('{name}', pg_current_wal_lsn())",
        )
        self.worker.shows(name, "stays FAILED", "no longer has the changes")

    def test_a_paused_task_lets_go_of_its_stream(self) -> None:
        name = self.capture(source := self.server.database(ONE_ROW), {})
        self.worker.call("PUT", f"/connectors/{name}/pause")
        self.becomes(False, source.is_streamed)
        source.sql("DELETE FROM a")
        self.worker.call("PUT", f"/connectors/{name}/resume")
        self.becomes([{"id": 1, "v": "x"}, None], self.rows, source)

    def test_a_signal_comes_from_a_topic(self) -> None:
        source = self.server.database(f"{ONE_ROW} INSERT INTO a VALUES (2, 'y')")
        data = {
            "data-collections": ["public.a"],
            "additional-conditions": [{"data-collection": "public.a", "filter": "v = 'y'"}],
        }
        send(
            self.node,
            f"{source.name}-signal",
            ["{", json.dumps({"type": "execute-snapshot", "data": data})],
            key=source.name,
        )
        self.worker.shows(
            self.capture(source, {"snapshot.mode": "never", "signal.enabled.channels": "kafka"}),
            "A signal was ignored",
        )
        self.becomes([{"id": 2, "v": "y"}], self.rows, source)

    def test_an_incremental_snapshot_after_a_restart_waits_for_an_invisible_commit(self) -> None:
        source = self.server.database(ONE_ROW)
        send(self.node, f"{source.name}-signal", ['{"type":"log"}'], key=source.name)
        self.capture(source, {"snapshot.mode": "never", "signal.enabled.channels": "kafka"})
        with source.awaiting_standby("UPDATE a SET v = 'y'"):
            source.await_confirmation()
            self.while_stopped(source)
            request = {"type": "execute-snapshot", "data": {"data-collections": ["public.a"]}}
            send(self.node, f"{source.name}-signal", [json.dumps(request)], key=source.name)
            until("it is read", lambda: 'next_signal":2' in str(self.worker.offsets(source.name)))
        self.becomes([{"id": 1, "v": "y"}] * 2, self.rows, source)

    def test_a_restore_that_keeps_the_slot_is_noticed_and_a_restart_is_not(self) -> None:
        name = self.capture(source := self.server.database(ONE_ROW), {})
        source.sql("INSERT INTO a VALUES (2, 'x')")
        source.await_confirmation()
        self.worker.stop()
        self.server.stop()
        self.place.run("cp", "-a", "pg", "backup")
        self.server.start()
        self.worker.start()
        source.sql("CREATE TABLE b (n int); INSERT INTO a VALUES (3, 'undone')")
        source.await_confirmation()
        lacks(self.worker.status(name), "restore")

        self.worker.stop()
        self.server.stop()
        self.place.run("sh", "-c", "rm -r pg && mv backup pg")
        self.server.start()
        source.sql("INSERT INTO a VALUES (4, 'restored')")
        self.server.database("CREATE TABLE longer_log AS SELECT generate_series(1, 50000)")
        self.worker.start()
        self.worker.shows(name, "stays FAILED", "log has changed, as after a restore")
        self.assertEqual(self.rows(source)[-1], {"id": 3, "v": "undone"})
        self.worker.put(name, {**source.capture(), "snapshot.mode": "always"})
        until("the rows are read again", lambda: {"id": 4, "v": "restored"} in self.rows(source))
        self.worker.shows(name, "the restore has removed", "copies may keep rows")

    def test_the_warning_of_lost_deletes_outlasts_a_restart(self) -> None:
        name = self.capture(source := self.server.database(ONE_ROW), {"snapshot.mode": "when_needed"})
        self.while_stopped(source, f"SELECT pg_drop_replication_slot('{name}')", "UPDATE a SET id = 2")
        until("the loss is saved", lambda: "lacks_deletes" in str(self.worker.offsets(name)))
        self.worker.stop().start()
        self.worker.shows(name, "copies may keep rows")

    def test_a_large_value_is_not_read_before_its_commit_is_visible(self) -> None:
        name = self.capture(source := self.server.database(LARGE_ROW), {})
        with source.awaiting_standby("UPDATE a SET id = 2"):
            self.worker.shows(name, "A large value of public.a")
        self.becomes([{"id": 2, "v": "v" * 9000, "w": "w" * 9000}], lambda: self.rows(source)[-1:])

    def test_a_large_value_does_not_block_a_commit_that_awaits_the_connector(self) -> None:
        name = self.capture(source := self.server.database(LARGE_ROW), {})
        source.await_confirmation()
        with source.awaiting_standby("UPDATE a SET id = 2"):
            # Too few standbys keep the commit waiting, whichever other streams there are.
            source.sql("ALTER SYSTEM SET synchronous_standby_names = '99 (*)'")
            source.sql("SELECT pg_reload_conf()")
            self.worker.shows(name, "an incremental snapshot follows")
            source.await_confirmation()
        self.becomes([{"id": 2, "v": "v" * 9000, "w": "w" * 9000}], lambda: self.rows(source)[-1:])

    def test_a_large_value_from_before_its_transaction_is_not_emitted(self) -> None:
        source = self.server.database(LARGE_ROW)
        # A key has no placeholder.
        name = self.capture(source, {"message.key.columns": "public.a:id,v"})
        source.await_confirmation()
        with source.awaiting_standby("UPDATE a SET v = repeat('n', 9000); UPDATE a SET w = 'last'"):
            source.sql("ALTER SYSTEM SET synchronous_standby_names = '99 (*)'")
            source.sql("SELECT pg_reload_conf()")
            self.worker.shows(name, "an incremental snapshot follows")
            source.await_confirmation()
        self.becomes([{"id": 1, "v": "n" * 9000, "w": "last"}], lambda: self.rows(source)[-1:])
        self.assertFalse({"id": 1, "v": "v" * 9000, "w": "last"} in self.rows(source))

    def test_a_large_value_that_may_be_of_a_later_change_is_marked(self) -> None:
        name = self.capture(source := self.server.database(LARGE_ROW), {})
        source.sql("UPDATE a SET id = 2")
        self.becomes(3, lambda: len(self.rows(source)))
        lacks(self.worker.status(name), "later change")
        self.while_stopped(source, "UPDATE a SET id = 3", "UPDATE a SET v = 'later'")
        self.becomes(6, lambda: len(self.rows(source)))
        source.sql("UPDATE a SET id = 4; UPDATE a SET w = 'later'")
        self.becomes(9, lambda: len(self.rows(source)))
        headers = [header for event in read(self.node, f"{name}.public.a") for header in event.headers()]
        self.assertEqual([value for key, value in headers if key == "__ottla.later.values"], [b"v,w", b"w"])
        self.worker.shows(name, "later change", "REPLICA IDENTITY FULL")

    def test_a_migration_among_very_many_tables_is_warned_of(self) -> None:
        tables = "".join(f"CREATE TABLE t{number:060} (n int);" for number in range(800))
        name = self.capture(source := self.server.database(ONE_ROW + tables), {"snapshot.mode": "never"})
        until("a digest is saved", lambda: "has_changes" in str(self.worker.offsets(name)))
        self.while_stopped(source, "INSERT INTO a VALUES (2, 'y')")
        self.becomes([{"id": 2, "v": "y"}], self.rows, source)
        lacks(self.worker.status(name), "too many to tell which")
        self.while_stopped(source, "ALTER TABLE a RENAME v TO w")
        self.worker.shows(name, "too many to tell which")

    def test_a_moved_row_is_copied_though_a_large_value_has_become_null(self) -> None:
        self.capture(source := self.server.database(LARGE_ROW), {})
        source.sql("UPDATE a SET id = 2; UPDATE a SET v = NULL")
        self.copy_all(source, target := self.server.database())
        self.becomes(source.rows("a"), target.rows, "a")

    def test_a_large_value_that_cannot_be_read_fails_the_task(self) -> None:
        name = self.capture(source := self.server.database(LARGE_ROW), {})
        source.sql("UPDATE a SET id = 2; ALTER TABLE a RENAME v TO renamed")
        self.worker.shows(name, "FAILED", "cannot be read from the table")
        lacks(str(self.rows(source)), "unavailable")
        self.worker.put(name, {**source.capture(), "event.converting.failure.handling.mode": "warn"})
        self.worker.shows(name, "Its event lacks it")

    def warnings_of_path(self, database: Database) -> int:
        return self.place.log().count(f"of the database {database.name} ")

    def test_a_filter_runs_in_an_open_schema_unless_that_is_refused(self) -> None:
        self.server.database("CREATE USER guest")
        conditions = [{"data-collection": "public.a", "filter": "c = 'b'"}]
        data = {"data-collections": ["public.a"], "additional-conditions": conditions}
        request = json.dumps({"type": "execute-snapshot", "data": data})
        for trust in ({}, WARY_CAPTURE):
            source = self.server.database("""CREATE EXTENSION citext; GRANT CREATE ON SCHEMA public TO guest;
                CREATE TABLE a (id int PRIMARY KEY, c citext); INSERT INTO a VALUES (1, 'A'), (2, 'B')""")
            send(self.node, f"{source.name}-signal", [request], key=source.name)
            self.capture(source, {**trust, "snapshot.mode": "never", "signal.enabled.channels": "kafka"})
            if trust:
                self.worker.shows(source.name, "REVOKE CREATE ON SCHEMA public FROM guest;")
            else:
                self.becomes([{"id": 2, "c": "B"}], self.rows, source)

    def test_a_heartbeat_runs_in_an_open_schema_unless_that_is_refused(self) -> None:
        source = self.server.database(f"{ONE_ROW} CREATE USER caller; GRANT ALL ON SCHEMA public TO caller")
        beat = {"heartbeat.interval.ms": 200, "heartbeat.action.query": "UPDATE a SET v = lower('Y')"}
        name = self.capture(source, beat)
        self.becomes(["(1,y)"], source.rows, "a")
        self.assertEqual(self.warnings_of_path(source), 1)

        beat |= {"heartbeat.action.query": "UPDATE a SET v = lower('Z')"}
        self.worker.put(name, {**source.capture(), **beat, "database.trust.search.path": True})
        self.becomes(["(1,z)"], source.rows, "a")
        self.assertEqual(self.warnings_of_path(source), 1)
        self.worker.put(name, {**source.capture(), **beat, **WARY_CAPTURE})
        self.worker.shows(name, "FAILED", "REVOKE CREATE ON SCHEMA public FROM caller;")
        initial = {"database.initial.statements": "SELECT lower('Y')"}
        has(self.worker.refusal({**source.capture(), **initial, **WARY_CAPTURE}), "FROM caller;")

    def test_an_open_schema_gets_one_warning_and_none_if_it_is_trusted(self) -> None:
        self.server.database("CREATE USER dashboards")
        query = {"mode": "bulk", "query": "SELECT upper(v) FROM a", "poll.interval.ms": 100}
        for trust, warnings in (({}, 2), ({"connection.trustSearchPath": "true"}, 0)):
            database = self.server.database(f"""{ONE_ROW} CREATE TABLE t (upper text); {TRIGGER}
                GRANT CREATE ON SCHEMA public TO PUBLIC""")
            topic = database.name
            self.sink(database, trust, struct(upper=("string", "X")))
            self.worker.put(
                f"{topic}-in", {**database.jdbc("Source"), **trust, **query, "topic.prefix": topic}
            )
            self.becomes(["(X)"] * 5, lambda copy: copy.rows("t")[:5], database)
            self.assertEqual(self.warnings_of_path(database), warnings)
            lacks(self.worker.status(topic) + self.worker.status(f"{topic}-in"), "warnings")

    def test_the_owner_of_the_tables_is_no_third_user(self) -> None:
        self.server.database("CREATE USER shop; CREATE USER reports; CREATE ROLE unused")
        for schema in (
            "CREATE SCHEMA shop AUTHORIZATION shop; CREATE TABLE other ()",
            "CREATE SCHEMA shop; GRANT ALL ON SCHEMA shop TO shop",
        ):
            source = self.server.database(f"""{schema}; GRANT ALL ON SCHEMA shop TO reports, unused;
                SET ROLE shop; {ONE_ROW} GRANT SELECT ON a TO reports""")
            url = f"jdbc:postgresql://127.0.0.1:{source.port}/{source.name}?user=reports&currentSchema=shop"
            query = {"mode": "bulk", "query": "SELECT upper(v) FROM a", "topic.prefix": source.name}
            name = self.worker.put(
                source.name, {**source.jdbc("Source"), "connection.url": url, **WARY, **query}
            )
            self.becomes(True, lambda topic: bool(texts(self.node, topic)), name)
            self.assertEqual(self.warnings_of_path(source), 0)
        source.sql("CREATE USER intern NOINHERIT IN ROLE unused")
        self.worker.call("POST", f"/connectors/{name}/tasks/0/restart")
        self.worker.shows(name, "FAILED", "user intern", "REVOKE CREATE ON SCHEMA shop FROM unused;")

    def test_a_batch_into_a_plain_table_costs_five_statements(self) -> None:
        target = self.server.database("CREATE TABLE t (n int PRIMARY KEY)")
        target.log_statements()
        start = len(self.place.log())
        values = [json.dumps({"n": number}) for number in range(40)]
        self.sink(target, {**PLAIN_JSON, "consumer.override.max.poll.records": 1}, *values)
        self.becomes(40, lambda: self.place.log()[start:].count(": COMMIT"))
        statements = re.findall("LOG:  (?:statement|execute)", self.place.log()[start:])
        # A task's start takes the others.
        self.assertLessEqual(len(statements), 40 * 5 + 10)

    def test_a_publications_row_filter_runs_no_overload(self) -> None:
        source = self.server.database(f"""CREATE TABLE a (n int[]); INSERT INTO a VALUES (ARRAY[1]), (NULL);
            CREATE PUBLICATION dbz_publication FOR TABLE a WHERE (cardinality(n) = 1);
            CREATE FUNCTION cardinality(int[]) RETURNS int {FAILS}""")
        source.sql("ALTER TABLE a ADD id serial PRIMARY KEY")
        self.capture(source, {"signal.enabled.channels": "kafka"})
        self.becomes([{"n": [1], "id": 1}], self.rows, source)
        request = {"type": "execute-snapshot", "data": {"data-collections": ["public.a"]}}
        send(self.node, f"{source.name}-signal", [json.dumps(request)], key=source.name)
        self.becomes([{"n": [1], "id": 1}] * 2, self.rows, source)

    def test_an_incremental_snapshot_compares_keys_whatever_the_search_path(self) -> None:
        request = json.dumps({"type": "execute-snapshot", "data": {"data-collections": ["public.a"]}})
        config = {"snapshot.mode": "never", "signal.enabled.channels": "kafka"}
        for kind, key in (("hidden.citext", "v, id"), ("varchar", "v")):
            source = self.server.database(f"""{OVERLOADS}
                CREATE SCHEMA hidden; CREATE EXTENSION citext SCHEMA hidden;
                CREATE TABLE a (id int, v {kind}, PRIMARY KEY ({key}));
                INSERT INTO a VALUES (3, 'a'), (2, 'B'), (1, 'c')""")
            send(self.node, f"{source.name}-signal", [request], key=source.name)
            self.capture(source, {**config, "incremental.snapshot.chunk.size": 1})
            rows = [row for (row,) in source.sql("SELECT to_json(a) FROM a ORDER BY v")]
            self.becomes(rows, self.rows, source)

    def test_a_poll_runs_no_overload_and_refuses_a_query_that_could(self) -> None:
        source = self.server.database(f"""{ONE_ROW} {OVERLOADS}
            CREATE DOMAIN counter AS int; ALTER TABLE a ALTER id TYPE counter;
            CREATE FUNCTION greater(counter, counter) RETURNS bool {FAILS};
            CREATE OPERATOR > (FUNCTION = greater, LEFTARG = counter, RIGHTARG = counter);
            CREATE USER tenant; ALTER OPERATOR > (varchar, varchar) OWNER TO tenant""")
        config = {"mode": "incrementing", "incrementing.column.name": "id", "topic.prefix": source.name}
        self.worker.put("overloads", {**source.jdbc("Source"), **config, "poll.interval.ms": 100})
        self.becomes(1, lambda: len(texts(self.node, f"{source.name}a")))
        source.sql("INSERT INTO a VALUES (2)")
        self.becomes(2, lambda: len(texts(self.node, f"{source.name}a")))
        query = "SELECT * FROM a WHERE v::varchar > 'a'"
        self.worker.put("query", {**source.jdbc("Source"), **config, **WARY, "query": query})
        self.worker.shows("query", "FAILED", "user tenant", "owns an overload of >")

    def test_a_sink_runs_no_overload_and_refuses_a_trigger_that_could(self) -> None:
        config = {"insert.mode": "update", "pk.mode": "record_key", "pk.fields": "k", "delete.enabled": True}
        for kind, keys in (("varchar", "abc"), ("citext", "ABC")):
            target = self.server.database(f"""CREATE EXTENSION citext; CREATE DOMAIN word AS {kind};
                CREATE FUNCTION same(word, word) RETURNS bool {FAILS};
                CREATE OPERATOR = (FUNCTION = same, LEFTARG = word, RIGHTARG = word);
                CREATE TABLE t (k word, n int); INSERT INTO t VALUES ('a'), ('b'), ('c')""")
            for key, value in zip(keys, ['{"n":1}', None, None], strict=True):
                send(self.node, target.name, [value], key=key)
            names = {"topics": target.name, "table.name.format": "t"}
            self.worker.put(target.name, {**target.jdbc("Sink"), **PLAIN_JSON, **config, **names})
            self.becomes(["(a,1)"], target.rows, "t")

        target = self.server.database(f"""CREATE TABLE t (v varchar); CREATE USER lodger;
            CREATE FUNCTION lower(varchar) RETURNS text {FAILS};
            ALTER FUNCTION lower(varchar) OWNER TO lodger;
            CREATE FUNCTION fold() RETURNS trigger LANGUAGE plpgsql
                AS $$BEGIN new.v := lower(new.v); RETURN new; END$$;
            CREATE TRIGGER fold BEFORE INSERT ON t FOR EACH ROW EXECUTE FUNCTION fold()""")
        self.worker.shows(
            self.sink(target, PLAIN_JSON | WARY, '{"v":"A"}'),
            "FAILED",
            "user lodger",
            "owns an overload of lower",
        )

    def test_a_partitions_trigger_runs_in_an_open_schema_unless_that_is_refused(self) -> None:
        target = self.server.database("""CREATE USER visitor; GRANT CREATE ON SCHEMA public TO visitor;
            CREATE TABLE t (v text) PARTITION BY LIST (v); CREATE TABLE p PARTITION OF t DEFAULT;
            CREATE FUNCTION pass() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN RETURN new; END$$;
            CREATE TRIGGER pass BEFORE INSERT ON p FOR EACH ROW EXECUTE FUNCTION pass()""")
        send(self.node, target.name, ['{"v":"a"}'])
        config = {**target.jdbc("Sink"), **PLAIN_JSON, "topics": target.name, "table.name.format": "t"}
        self.worker.put(target.name, {**config, **WARY})
        self.worker.shows(target.name, "FAILED", "REVOKE CREATE ON SCHEMA public FROM visitor;")
        self.worker.put(target.name, config)
        self.becomes(["(a)"], target.rows, "p")

        plain = self.server.database("""GRANT CREATE ON SCHEMA public TO visitor;
            CREATE TABLE t (v text PRIMARY KEY, w text REFERENCES t)""")
        self.sink(plain, PLAIN_JSON | WARY, '{"v":"a"}')
        self.becomes(["(a,)"], plain.rows, "t")

    def test_a_poll_accounts_for_every_row(self) -> None:
        source = self.server.database("CREATE TABLE a (m money, n numeric(3), at timestamp NOT NULL)")
        source.sql("INSERT INTO a SELECT 12.5, g, '2024-01-01' FROM generate_series(1, 25) g")
        source.sql("INSERT INTO a VALUES (1, 'NaN', '2024-01-02')")
        config = {
            **source.jdbc("Source"),
            "mode": "timestamp",
            "timestamp.columns.mapping": ".*a:[at]",
            "topic.prefix": "polled-",
            "query.suffix": "LIMIT 10",
        }
        self.worker.put(
            "poll",
            {
                **config,
                "errors.tolerance": "all",
                "errors.deadletterqueue.topic.name": "dead",
                "errors.deadletterqueue.topic.replication.factor": 1,
            },
        )
        self.becomes([12.5] * 25, lambda: [row["m"] for row in self.payloads("polled-a")])
        self.becomes(["NaN"], lambda: [json.loads(text)["n"] for text in texts(self.node, "dead")])
        self.worker.shows(
            self.worker.put("typo", {**config, "table.whitelist": "ordres"}), "FAILED", "ordres"
        )

    def test_older_keys_keep_their_meaning(self) -> None:
        source = self.server.database(ONE_ROW)
        steps = {
            "a.type": "io.debezium.transforms.ByLogicalTableRouter",
            "a.topic.regex": "old.*",
            "a.topic.replacement": "all",
            "b.type": "io.debezium.transforms.ExtractNewRecordState",
            "b.drop.tombstones": False,
            "c.type": "org.apache.kafka.connect.transforms.ReplaceField$Value",
            "c.blacklist": "v",
        }
        config = {
            **source.capture(),
            "database.server.name": "old",
            "transforms": "a,b,c",
            **{f"transforms.{key}": value for key, value in steps.items()},
        }
        del config["topic.prefix"]
        self.worker.put("old", config)
        self.becomes([{"id": 1}], self.payloads, "all")
        source.sql("DELETE FROM a")
        self.becomes([None], lambda: [record.value() for record in read(self.node, "all")[1:]])
        has(read(self.node, "all")[1].key().decode(), '"__dbz__physicalTableIdentifier":"old.public.a"')

    def copy_all(self, source: Database, target: Database) -> str:
        """Starts one sink for all tables of a captured database."""
        route = {
            "transforms": "row,name",
            "transforms.name.type": "org.apache.kafka.connect.transforms.RegexRouter",
            "transforms.name.regex": r".*\.(.*)",
            "transforms.name.replacement": "$1",
        }
        rules = {"auto.create": True, "auto.evolve": True}
        topics = {"topics.regex": rf"{source.name}\..*"}
        return self.worker.put(target.name, {**target.jdbc("Sink"), **COPY, **route, **rules, **topics})

    def test_each_migration_that_changes_rows_is_warned_of(self) -> None:
        migrations = {
            "filled": "ALTER TABLE filled ADD c text DEFAULT 'KR'",
            "renamed": "ALTER TABLE renamed RENAME v TO w",
            "again": "ALTER TABLE again DROP v, ADD v text",
            "converted": "ALTER TABLE converted ALTER v TYPE text USING upper(v)",
            "rekeyed": "ALTER TABLE rekeyed DROP CONSTRAINT rekeyed_pkey, ADD PRIMARY KEY (id, v)",
            "replaced": "DROP TABLE replaced; CREATE TABLE replaced (id int PRIMARY KEY, v text)",
            "dropped": "DROP TABLE dropped",
            "relabelled": "ALTER TYPE mood RENAME VALUE 'ok' TO 'fine'",
            "harmless": "ALTER TABLE harmless ADD c text, ALTER v SET DEFAULT 'd';"
            "ALTER TYPE size ADD VALUE 'l'",
        }
        source = self.server.database("CREATE TYPE mood AS ENUM ('ok'); CREATE TYPE size AS ENUM ('s')")
        for table in [*migrations, "고객", "주문"]:
            kind = {"relabelled": "mood[]", "harmless": "size"}.get(table, "int")
            source.sql(f"CREATE TABLE {table} (id int PRIMARY KEY, v text, e {kind})")
        self.worker.shows(name := self.capture(source, {}), "public.고객 and public.주문 in")
        self.while_stopped(source, *migrations.values())
        for _ in ("after the migrations", "after a restart"):
            self.worker.shows(name, *(f"public.{table} " for table in migrations if table != "harmless"))
            lacks(self.worker.status(name), "harmless")
            self.worker.stop().start()

    def test_a_copy_follows_wider_columns_and_invents_no_value(self) -> None:
        source, target = (
            self.server.database("CREATE EXTENSION hstore"),
            self.server.database("CREATE EXTENSION hstore"),
        )
        shapes = "CREATE TABLE shapes (id int PRIMARY KEY, h hstore, p point, b varbit(16))"
        target.sql(shapes)
        source.sql(f"{shapes}; INSERT INTO shapes VALUES (1, 'a=>1, \"b c\"=>NULL', '(1.5,2)', '101')")
        source.sql(
            "CREATE TABLE a (id int PRIMARY KEY, n int NOT NULL, r real, gone text NOT NULL,"
            " old int DEFAULT 5); INSERT INTO a VALUES (1, 1, 0.5, 'x')"
        )
        self.capture(source, {})
        self.copy_all(source, target)
        self.becomes(source.rows("shapes"), target.rows, "shapes")
        source.sql(
            "ALTER TABLE a ALTER id TYPE bigint, ALTER n DROP NOT NULL, ALTER r TYPE float8,"
            " DROP gone, DROP old, ADD made timestamptz NOT NULL DEFAULT now(), ADD x text,"
            " ADD must int NOT NULL DEFAULT 3; ALTER TABLE a ADD country text NOT NULL DEFAULT 'KR';"
            "ALTER TABLE a ALTER x SET DEFAULT 'new', ALTER must DROP DEFAULT;"
            "INSERT INTO a (id, r, made, must) VALUES (3000000000, 0.123456789012, '2025-01-01Z', 4);"
            "TRUNCATE shapes"
        )
        rows = ["(1,1,0.5,x,5,,,,KR)", '(3000000000,,0.123456789012,,,"2025-01-01 00:00:00+00",new,4,KR)']
        self.becomes(rows, target.rows, "a")
        self.becomes([], target.rows, "shapes")
        source.sql("CREATE TABLE b (id int PRIMARY KEY, at timestamptz, j json)")
        source.sql("INSERT INTO b VALUES (1, now(), '[1,  2]')")
        self.becomes(source.rows("b"), target.rows, "b")
        self.assertEqual(target.sql("SELECT pg_typeof(j)::text FROM b"), [("json",)])
        self.worker.shows(target.name, "a.made was added, and is null in the older rows")

    def test_fields_that_share_a_column_are_warned_of(self) -> None:
        target = self.server.database("CREATE TABLE t (name text)")
        self.worker.shows(
            self.sink(target, PLAIN_JSON, '{"name":"a"}', '{"Name":"b"}'), "differ only in case"
        )

    def test_two_fields_of_a_record_never_share_a_column(self) -> None:
        both = '{"name":"a","Name":"b"}'
        target = self.server.database("CREATE TABLE t (name text)")
        self.sink(target, {**PLAIN_JSON, "auto.evolve": True}, both)
        self.becomes(["(a,b)"], target.rows, "t")
        target = self.server.database("CREATE TABLE t (name text)")
        self.worker.shows(self.sink(target, PLAIN_JSON, both), "FAILED", "would share a column")

    def test_rounding_in_arrays_and_of_whole_numbers_is_warned_of(self) -> None:
        target = self.server.database("CREATE TABLE t (r real[], n numeric(5,-2), d float8)")
        value = '{"r":"{1,123456789.125}","n":149,"d":"9007199254740993"}'
        self.worker.shows(self.sink(target, PLAIN_JSON, value), "t.r (", "t.n (", "t.d (")

    def test_a_poll_counts_cut_microseconds_and_reads_one_bit_as_a_boolean(self) -> None:
        source = self.server.database("CREATE TABLE a (id serial, at timestamp, yes bit(1), no bit(1))")
        source.sql("INSERT INTO a VALUES (1, '1970-01-01 00:00:00.123456', '1', '0')")
        self.worker.put("cut", {**source.jdbc("Source"), "mode": "incrementing", "topic.prefix": "cut-"})
        self.becomes([{"id": 1, "at": 123, "yes": True, "no": False}], self.payloads, "cut-a")
        self.worker.shows("cut", '"rounded_values":1')
        lacks(self.worker.status("cut"), "warnings")
        as_text = {"mode": "incrementing", "topic.prefix": "bits-", "ottla.logical.types": False}
        self.worker.put("bits", {**source.jdbc("Source"), **as_text})
        self.becomes([{"id": 1, "at": 123, "yes": "1", "no": "0"}], self.payloads, "bits-a")
