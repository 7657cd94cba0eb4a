"""Random migrations among writes and kills: the lake and a second database equal their source."""

import contextlib
import itertools
import random
import signal
from concurrent.futures import ThreadPoolExecutor
from threading import Event

import psycopg
import tables
from capture_harness import TABLES, Captured, columns, quoted, url
from harness import has, lacks
from pipelines import Database, seeds

# It does not compress, so PostgreSQL stores it outside its row.
LARGE_TEXT = "(SELECT string_agg(md5((g + {n})::text), '') FROM generate_series(1, 200) g)"
# By the names that PostgreSQL prints. The first value can be a default.
VALUES = {
    "boolean": tables.TYPES["boolean"],
    "integer": ["{n}", "-1"],
    "bigint": ["{n}", "-9223372036854775807"],
    "real": tables.TYPES["real"],
    "double precision": tables.TYPES["float8"],
    "numeric(8,2)": ["12.50", "'NaN'", "-{n}.01"],
    "numeric(12,4)": ["1.2345"],
    "numeric": ["1.50", "{n} / 7.0", "1e30", "'Infinity'"],
    "money": tables.TYPES["money"],
    "text": [*tables.TYPES["text"], "'__debezium_unavailable_value'", LARGE_TEXT],
    "character varying(5)": ["'키{n}'"],
    "bytea": tables.TYPES["bytea"],
    "uuid": tables.TYPES["uuid"],
    "jsonb": tables.TYPES["jsonb"],
    "date": tables.TYPES["date"],
    "time without time zone": tables.TYPES["time"],
    "timestamp without time zone": [*tables.TYPES["timestamp"], "'294276-01-01'"],
    "timestamp with time zone": ["now()", "clock_timestamp()", "'infinity'"],
    "interval": ["'1 mon 2 days 00:00:03.5'"],
    "bit varying(16)": ["B'0101'", "B''"],
    "point": ["'(1.5,-2)'"],
    "int4range": ["'[1,5)'"],
    "text[]": tables.TYPES["text[]"],
    "integer[]": ["ARRAY[{n}, NULL]", "'{{{{1}},{{2}}}}'", "'{{}}'"],
    "numeric[]": ["ARRAY[1.5]", "ARRAY[1 / 3.0]"],
    "date[]": ["ARRAY[current_date]", "'{{infinity}}'"],
    "mood": ["enum_first(NULL::mood)", "enum_last(NULL::mood)"],
}
RETYPINGS = [
    ("integer", "bigint", "{}"),
    ("integer", "integer", "{} + 1"),
    ("bigint", "text", "{}"),
    ("real", "double precision", "{}"),
    ("numeric(8,2)", "numeric(12,4)", "{}"),
    ("text", "text", "upper({})"),
    ("date", "timestamp", "{}"),
    ("mood", "text", "{}"),
    ("character varying(5)", "text", "{}"),
    ("numeric(8,2)", "numeric(10,2)", "{}"),
]
FAULTS = ["kill worker", "kill lake", "stop worker", "stop lake", "cut", "verify"]
# Statements are drawn without a model of the tables, so some are refused.
REFUSALS = (
    psycopg.DataError,
    psycopg.IntegrityError,
    psycopg.ProgrammingError,
    psycopg.InternalError,
    psycopg.NotSupportedError,
    psycopg.errors.DeadlockDetected,
    # A table has lost its key, and the connector has yet to give it another identity.
    psycopg.errors.ObjectNotInPrerequisiteState,
)


class Application:
    """Draws statements for the tables as they are now. The columns `id` and `k` are never dropped."""

    def __init__(self, source: Database, draw: random.Random) -> None:
        self.source, self.draw, self.numbers = source, draw, itertools.count()

    def value(self, kind: str) -> str:
        return self.draw.choice([*VALUES.get(kind, []), "NULL"]).format(n=self.draw.randrange(100))

    def table(self) -> tuple[str, dict[str, str]]:
        table = quoted(*self.draw.choice(sorted(self.source.sql(TABLES))))
        return table, {quoted(name): kind for name, kind in columns(self.source, table).items()}

    def column(self) -> str:
        return f'"열 {next(self.numbers)}"'

    def create(self, table: str) -> str:
        others = "".join(f", {self.column()} {kind}" for kind in self.draw.sample(sorted(VALUES), 5))
        key = self.draw.choice(["", ", PRIMARY KEY (id)", ", PRIMARY KEY (k, id)", ", UNIQUE (id)"])
        twice = "twice bigint GENERATED ALWAYS AS (k * 2) STORED"
        text = f"CREATE TABLE {table} (id int NOT NULL, k int NOT NULL, {twice}{others}{key})"
        if self.draw.random() < 0.3:
            text += f" PARTITION BY RANGE (id); CREATE TABLE p{next(self.numbers)} PARTITION OF {table} "
            text += "FOR VALUES FROM (MINVALUE) TO (30)"
        return f"{text}; INSERT INTO {table} (id, k) SELECT n, n % 3 FROM generate_series(1, 20) n"

    def write(self) -> str:
        (table, kinds), row = self.table(), self.draw.randrange(40)
        others = [name for name in kinds if name not in ('"id"', '"k"', '"twice"')]
        values = "".join(f", {self.value(kinds[name])}" for name in others)
        insert = f"INSERT INTO {table} (id, k{''.join(f', {it}' for it in others)}) VALUES ({row}, 1{values})"
        changes = [f"{name} = {self.value(kinds[name])} WHERE id % 7 = {row % 7}" for name in others[:9]]
        changes += [f"id = {self.draw.randrange(40)} WHERE id = {row}", f"k = 2 - k WHERE id = {row}"]
        update, delete = (
            f"UPDATE {table} SET {self.draw.choice(changes)}",
            f"DELETE FROM {table} WHERE id = {row}",
        )
        return self.draw.choice(
            [insert, insert, update, update, delete, f"{delete}; {insert}; {insert}; {update}"]
        )

    def migration(self, is_routine: bool) -> str:
        """A routine migration mostly needs no copy, which would hide the faults before it."""
        (table, kinds), draw, number = self.table(), self.draw, next(self.numbers)
        alter, kind, new = f"ALTER TABLE {table}", draw.choice(sorted(VALUES)), self.column()
        old = draw.choice([name for name in kinds if name not in ('"id"', '"k"', '"twice"')] or [new])
        default = VALUES[kind][0].format(n=number % 100)
        retypings = [
            f"{alter} ALTER {name} DROP DEFAULT, ALTER {name} TYPE {to} USING {using.format(name)}"
            for name, own in kinds.items()
            for before, to, using in RETYPINGS
            if own == before
        ]
        of_table = f"'{table}'::regclass"
        keys = self.source.sql(f"SELECT conname FROM pg_constraint WHERE conrelid = {of_table}")
        keyless = "".join(f"{alter} DROP CONSTRAINT {quoted(key)}; " for (key,) in keys)
        parts = self.source.sql(
            f"SELECT inhrelid::regclass::text FROM pg_inherits WHERE inhparent = {of_table}"
        )
        part = draw.choice(sorted(parts) or [("none",)])[0]
        [(label,)] = self.source.sql("SELECT enum_first(NULL::mood)::text")
        other, _ = self.table()
        twin = draw.choice(sorted(kinds))
        routine = [
            *[f"{alter} ADD {new} {own}" for own in (kind, "text", kinds[twin])],
            f"{alter} ADD {new} {kind}; {alter} ALTER {new} SET DEFAULT {default}",
            f"{alter} ALTER {old} DROP NOT NULL",
            f"{alter} DROP {old}",
            f"{alter} DROP {old}; {alter} ADD {old} {kinds.get(old, kind)}",
            f"{alter} RENAME {old} TO {new}",
            f"{alter} RENAME {old} TO swapped; {alter} RENAME {draw.choice([*kinds][3:] or [old])} TO {old}; "
            f"{alter} RENAME swapped TO {new}",
            f"ALTER TYPE mood ADD VALUE 'label {number}'",
            f"REINDEX TABLE CONCURRENTLY {table}",
        ]
        if is_routine:
            return draw.choice(routine + [it for it in retypings if "varying" in it or "(10,2)" in it])
        return draw.choice(
            [
                *draw.sample(routine, 6),
                f"{alter} ADD {new} {kind} NOT NULL DEFAULT {default}",
                f"{alter} ADD {new} {kind} DEFAULT {default}; {alter} ALTER {new} DROP DEFAULT",
                *draw.choices(retypings or ["SELECT"], k=3),
                f"{keyless}UPDATE {table} SET k = 0 WHERE id < 5",
                f"{keyless}{alter} ADD PRIMARY KEY ({draw.choice(['id', 'id, k'])})",
                f"ALTER TYPE mood RENAME VALUE '{label}' TO 'label {number}'",
                f"DROP TABLE {table}; {self.create(table)}",
                f"DROP TABLE {table}; {self.create(f'표{number}')}",
                f"{alter} RENAME TO t{number}",
                f"{alter} RENAME TO swapped; ALTER TABLE {other} RENAME TO {table.split('.')[1]}; "
                f"ALTER TABLE swapped RENAME TO {other.split('.')[1]}",
                f"CREATE TABLE p{number} PARTITION OF {table} DEFAULT",
                f"{alter} DETACH PARTITION {part}; DROP TABLE {part}",
                f"TRUNCATE {draw.choice([table, part])}",
                f"VACUUM FULL {table}",
            ]
        )

    def run(self, statements: str) -> None:
        with contextlib.suppress(*REFUSALS):
            self.source.sql(statements)

    def keep_writing(self, end: Event) -> None:
        while not end.wait(0.05):
            self.run(self.write())


class Migrated(Captured):
    def test_the_copies_equal_the_source(self) -> None:
        for draw in seeds(1):
            source = self.owned_database("CREATE TYPE mood AS ENUM ('ok', 'sad')")
            migrator, writer = Application(source, draw), Application(source, random.Random(draw.random()))
            source.sql(";".join(migrator.create(table) for table in ("a", "고객", "주문")))
            name, target = self.start(source)
            for is_routine in (True, False):
                with ThreadPoolExecutor() as pool:
                    writing = pool.submit(writer.keep_writing, end := Event())
                    try:
                        for fault in draw.sample(FAULTS, 3):
                            self.disturb(fault, name, migrator, is_routine)
                    finally:
                        end.set()
                    writing.result()
                self.assert_equal(name, source, target)
            for table in source.sql(TABLES):
                source.sql(f"DELETE FROM {quoted(*table)} WHERE id = -1")
            self.change_one_cell(name, source, target)
            self.remove(name)
            lacks("\n".join(self.dump(source)), "REPLICA IDENTITY", "PUBLICATION")

    def disturb(self, fault: str, name: str, migrator: Application, is_routine: bool) -> None:
        def migrate() -> None:
            for _ in range(migrator.draw.randint(1, 4)):
                migrator.run(migrator.migration(is_routine))
                migrator.run(migrator.write())

        migrate()
        if fault == "verify":
            for each in (name, f"{name}-to"):
                self.capture(each, "--verify")
            return
        # The fault comes while tables are being copied, or just before or after.
        Event().wait(migrator.draw.random() * 2)
        if fault == "cut":
            sessions = "FROM pg_stat_activity WHERE application_name = 'Ottla Connect'"
            Database(self.server.port, "postgres").sql(f"SELECT pg_terminate_backend(pid) {sessions}")
            return
        part = self.worker if fault.endswith("worker") else self.lake
        part.stop(signal.SIGKILL if fault.startswith("kill") else signal.SIGTERM)
        migrate()
        part.start()
        self.capture(name, url(migrator.source), "--commit-ms", "300")

    def change_one_cell(self, name: str, source: Database, target: Database) -> None:
        for table in (quoted(*names) for names in sorted(source.sql(TABLES))):
            if target.sql(
                f"UPDATE {table} SET twice = -1 WHERE ctid = (SELECT min(ctid) FROM {table}) RETURNING id"
            ):
                has(self.capture(f"{name}-to", "--verify", code=1), "the copy differs in 1 table;")
                return
