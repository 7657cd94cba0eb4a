"""The changes of `ottla capture` to its source, and their removal."""

import psycopg
from capture_harness import Captured, url
from harness import OTTLA, address, has, lacks, until
from pipelines import Database

TABLES = """CREATE TABLE t (id int PRIMARY KEY, v text); INSERT INTO t VALUES (1, 'a'), (2, 'b');
    CREATE TABLE log (line text); INSERT INTO log VALUES ('a');"""


def full_tables(database: Database) -> list[str]:
    return [
        name for (name,) in database.sql("SELECT relname FROM pg_class WHERE relreplident = 'f' ORDER BY 1")
    ]


class Source(Captured):
    def warnings(self, name: str) -> list[str]:
        [task] = self.worker.call("GET", f"/connectors/capture-{name}/status").json()["tasks"]
        return list(task.get("warnings", []))

    def test_an_owner_adds_only_what_is_needed_and_the_last_removal_undoes_it(self) -> None:
        source = self.owned_database(TABLES)
        before = self.dump(source)
        plan = self.capture(source.name, url(source), "--dry-run")
        has(plan, 'ALTER TABLE "public"."log" REPLICA IDENTITY FULL;', "loses its key", "Nothing was changed")
        lacks(plan, '"t" REPLICA IDENTITY')
        self.assertEqual(self.dump(source), before)

        name, target = self.start(source)
        self.assertEqual((full_tables(source), source.sql("TABLE pg_event_trigger")), (["log"], []))
        self.assertEqual(self.warnings(name), [])
        has(self.capture(name, "--remove"), "public.log stays FULL")
        source.sql("UPDATE log SET line = 'b'")
        self.capture(f"{name}-to", "--verify")
        self.assertEqual(target.rows("log"), ["(b)"])
        has(self.capture(f"{name}-to", "--remove"), "REPLICA IDENTITY DEFAULT")
        self.assertEqual(self.dump(source), before)

    def test_the_connector_mends_a_table_that_loses_its_key(self) -> None:
        source = self.owned_database(TABLES)
        name, target = self.start(source)
        source.sql("ALTER TABLE t DROP CONSTRAINT t_pkey; ALTER TABLE log ADD PRIMARY KEY (line)")
        source.sql("CREATE PUBLICATION other FOR TABLE log (line)")
        until("both can be updated", lambda: full_tables(source) == ["t"])
        source.sql("UPDATE t SET id = 1; UPDATE log SET line = 'b'")
        self.assert_equal(name, source, target)
        self.remove(name)
        self.assertEqual(full_tables(source), [])

    def test_the_guard_goes_with_the_last_capture_that_uses_it(self) -> None:
        source = self.server.database(f"""{TABLES} ALTER TABLE log REPLICA IDENTITY NOTHING;
            CREATE TABLE own (n int); ALTER TABLE own REPLICA IDENTITY FULL;
            CREATE TABLE "it's" (n int NOT NULL UNIQUE);
            ALTER TABLE "it's" REPLICA IDENTITY USING INDEX "it's_n_key"
        """)
        before = self.dump(source)
        name, _ = self.start(source, "--guard")
        self.assertEqual(full_tables(source), ["it's", "log", "own", "t"])
        has(self.capture(name, "--remove"), "The event triggers stay")
        source.sql("ALTER TABLE t RENAME TO renamed")
        self.capture(f"{name}-to", "--remove")
        source.sql("ALTER TABLE renamed RENAME TO t")
        self.assertEqual(self.dump(source), before)

    def test_a_removal_needs_no_node_and_the_capture_does_not_return(self) -> None:
        source = self.owned_database(TABLES)
        before = self.dump(source)
        self.capture(source.name, url(source))
        source.await_confirmation()
        command = (
            OTTLA,
            "capture",
            url(source),
            "--name",
            source.name,
            "--url",
            f"http://{address()}",
            "--remove",
        )
        has(self.place.run(*command, code=1), "a node is reading it")

        self.worker.stop()
        until(
            "the slot is free",
            lambda: (
                not source.sql(
                    f"SELECT FROM pg_replication_slots WHERE active AND database = '{source.name}'"
                )
            ),
        )
        has(self.place.run(*command), "its slot is dropped", "The node was not told")
        self.worker.start()
        status = f"/connectors/capture-{source.name}/status"
        until("the connector fails", lambda: "publication are gone" in self.worker.call("GET", status).text)
        self.assertEqual(self.dump(source), before)

        has(self.capture(source.name, url(source)), f"{source.name}.t: 2 rows")
        self.capture(source.name, "--remove")
        self.assertEqual(self.dump(source), before)

    def test_a_removal_waits_for_a_reader_of_a_table_that_it_alters(self) -> None:
        source = self.owned_database(TABLES)
        self.capture(source.name, url(source))
        with psycopg.connect(url(source)) as reader:
            reader.execute("TABLE log")
            removal = self.place.start(
                OTTLA, "capture", "--url", f"http://{self.node.http}", "--name", source.name, "--remove"
            )
            until("it has asked for the lock", lambda: "due to lock timeout" in self.place.log())
            source.sql("UPDATE log SET line = 'b'")
        self.assertEqual((removal.wait(), full_tables(source)), (0, []))

    def test_a_hosted_services_own_schemas_are_left_out(self) -> None:
        source = self.owned_database(TABLES)
        Database(source.port, source.name).sql('CREATE SCHEMA auth; CREATE TABLE auth."user, s" (id int)')
        has(self.capture(source.name, url(source)), "Left out", "auth.*", "The lake has 2 tables")
        Database(source.port, source.name).sql("CREATE SCHEMA storage; CREATE TABLE storage.objects (id int)")
        has(self.capture(source.name, "--verify"), "The copy equals the source.")
        self.assertEqual(self.warnings(source.name), [])
        has(self.capture(source.name, url(source), "--tables", ".*", code=1), 'ADD TABLE ONLY "auth"')
        has(self.capture(source.name, url(source), "--tables", "t", code=1), "matches no table")
        self.capture(source.name, "--remove")

    def test_an_administrators_publication_is_used_as_it_is(self) -> None:
        source = self.server.database(f"""{TABLES} ALTER TABLE log REPLICA IDENTITY FULL;
            CREATE SCHEMA s; CREATE TABLE s.a (id int PRIMARY KEY); CREATE TABLE "not, mine" (n int);
            CREATE TABLE p (id int PRIMARY KEY) PARTITION BY RANGE (id);
            CREATE TABLE p1 PARTITION OF p DEFAULT;
            CREATE PUBLICATION chosen FOR TABLE t, log, p, TABLES IN SCHEMA s;
            CREATE USER analyst REPLICATION IN ROLE pg_read_all_data""")
        source.sql(f"CREATE PUBLICATION ottla_{source.name} FOR ALL TABLES")
        has(self.capture(source.name, url(source), "--exclude", ".*mine"), "The lake has 4 tables")
        said = self.capture("chosen", url(source, "analyst"), "--publication", "chosen")
        has(said, "Left out", "public.not, mine", "The lake has 4 tables")

        source.sql("INSERT INTO p VALUES (1); INSERT INTO s.a VALUES (1); UPDATE t SET v = 'z'")
        source.sql("CREATE TABLE mine (n int PRIMARY KEY); CREATE TABLE later (n int PRIMARY KEY)")
        source.sql("ALTER PUBLICATION chosen ADD TABLE later; INSERT INTO later VALUES (1)")
        has(self.capture("chosen", "--verify"), "public.later: 1 row", "equals the source")
        before = self.dump(source)
        for name in (source.name, "chosen"):
            has(self.capture(name, "--verify"), "public.p: 1 row", "s.a: 1 row", "equals the source")
            self.assertEqual(self.warnings(name), [])
            has(self.capture(name, "--remove"), "is an administrator's, and stays", "log stays FULL")
        self.assertEqual(self.dump(source), before)

    def test_a_removal_in_a_restored_copy_spares_the_original(self) -> None:
        source = self.owned_database(TABLES)
        before = self.dump(source)
        self.capture(source.name, url(source))
        copy = self.server.database("\n".join(self.dump(source)))
        has(self.capture(source.name, url(copy), "--remove"), "DROP PUBLICATION", "goes on")
        self.assertEqual(self.dump(copy), before)
        has(self.capture(source.name, "--verify"), "The copy equals the source.")
        self.capture(source.name, "--remove")

    def test_the_statements_that_are_printed_are_enough(self) -> None:
        def run_printed(said: str) -> None:
            source.sql("\n".join(line for line in said.splitlines() if line.endswith(";")))

        source = self.server.database(f"{TABLES} CREATE USER reader")
        said = self.capture(source.name, url(source, "reader"), code=1)
        has(said, 'ALTER ROLE "reader" REPLICATION;', 'ALTER TABLE "public"."log" REPLICA IDENTITY FULL;')
        self.assertEqual(source.sql("TABLE pg_publication"), [])
        run_printed(said)
        has(self.capture(source.name, url(source, "reader")), f"{source.name}.t: 2 rows")
        source.sql("CREATE TABLE later (n int); GRANT SELECT ON later TO reader")
        has(self.capture(source.name, "--verify", code=1), "public.later is left out", "ADD TABLE")
        run_printed(self.capture(source.name, "--remove"))
        self.assertEqual((source.sql("TABLE pg_publication"), full_tables(source)), ([], []))
