"""A node with Connect and the lake, PostgreSQL, and the comparison of a database with its copies."""

import json
import signal
import unittest
from pathlib import Path
from typing import Any

import pyarrow.parquet
import requests
from harness import OTTLA, PATIENCE_S, Folder, Node, address, folder, until
from pipelines import NAMES, Database, Postgres, broker, program, texts
from psycopg.sql import Identifier, Literal
from pyiceberg.catalog import load_catalog
from readers import ENGINES, Lake, Row

TABLES = """SELECT nspname, relname FROM pg_class JOIN pg_namespace n ON n.oid = relnamespace
    WHERE relkind IN ('r', 'p') AND NOT relispartition AND nspname !~ '^(pg_|information_schema|_ottla)'"""


def quoted(*names: str) -> str:
    return str(Identifier(*names).as_string())


def columns(database: Database, table: str) -> dict[str, str]:
    """The types, by name."""
    return dict(
        database.sql(
            "SELECT attname, format_type(atttypid, atttypmod) FROM pg_attribute WHERE attnum > 0 AND NOT "
            f"attisdropped AND attrelid = to_regclass({Literal(table).as_string()}) ORDER BY attnum"
        )
    )


def url(database: Database, user: str | None = None) -> str:
    return f"postgres://{user or database.user}@127.0.0.1:{database.port}/{database.name}"


def as_input(value: object) -> object:
    """A value of the lake as PostgreSQL reads it from JSON."""
    if isinstance(value, list):
        return [as_input(element) for element in value]
    if isinstance(value, bytes):
        return f"\\x{value.hex()}"
    return None if value is None else str(value)


class DistributedWorker:
    def __init__(self, node: Node, listener: str) -> None:
        self.place, self.url, self.binary = node.place, listener, OTTLA
        lines = [f"bootstrap.servers={node.broker}", f"listeners={listener}", "offset.flush.interval.ms=200"]
        lines += ["session.timeout.ms=2000", "heartbeat.interval.ms=300", "consumer.session.timeout.ms=2000"]
        self.options = [f"--override={line}" for line in [*lines, "scheduled.rebalance.max.delay.ms=0"]]

    def start(self) -> "DistributedWorker":
        self.process = self.place.start(self.binary, "connect-distributed", *self.options)
        until("the worker is ready", lambda: self.call("GET", "/connectors").ok)
        return self

    def stop(self, how: int = signal.SIGTERM) -> "DistributedWorker":
        self.process.send_signal(how)
        self.process.wait(PATIENCE_S)
        return self

    def call(self, method: str, path: str) -> requests.Response:
        return requests.request(method, self.url + path, timeout=PATIENCE_S)


class Captured(unittest.TestCase):
    """The tests of a class share the servers."""

    place: Folder
    node: Node
    worker: DistributedWorker
    lake: Lake
    server: Postgres
    worker_options: tuple[str, ...] = ()
    broker_settings: tuple[str, ...] = ()
    # The binary of the worker, the lake and the command.
    binary = OTTLA

    @classmethod
    def setUpClass(cls) -> None:
        cls.place = cls.enterClassContext(folder())
        connect, lake = f"http://{address()}", f"http://{address()}"
        cls.node = broker(
            cls.place,
            1,
            f"ottla.console.connect.url={connect}",
            f"ottla.console.lake.url={lake}",
            *cls.broker_settings,
        )
        cls.server = Postgres(cls.place)
        cls.addClassCleanup(cls.server.stop)
        cls.worker = DistributedWorker(cls.node, connect)
        cls.worker.options += cls.worker_options
        cls.worker.binary = cls.binary
        cls.worker.start()
        cls.lake = Lake(cls.node, f"listeners={lake}")
        cls.lake.url, cls.lake.binary = lake, cls.binary
        cls.lake.start()

    def capture(self, name: str, *options: str, code: int = 0) -> str:
        return self.place.run(
            self.binary, "capture", "--url", f"http://{self.node.http}", "--name", name, *options, code=code
        )

    def start(self, source: Database, *options: str) -> tuple[str, Database]:
        """Captures a database into the lake, and as `NAME-to` into a second one."""
        name, target = source.name, self.server.database()
        self.capture(name, url(source), "--commit-ms", "300", *options)
        self.capture(f"{name}-to", url(source), "--to", url(target), *options)
        return name, target

    def remove(self, name: str) -> None:
        for each in (name, f"{name}-to"):
            self.capture(each, "--remove")

    def owned_database(self, statements: str) -> Database:
        """A database as its owner, who is no superuser."""
        made = self.server.database()
        made.sql(f"CREATE USER {made.name} REPLICATION; ALTER DATABASE {made.name} OWNER TO {made.name}")
        owned = Database(made.port, made.name, user=made.name)
        owned.sql(statements)
        return owned

    def dump(self, database: Database) -> list[str]:
        """The schema, without the random key that `pg_dump` puts around it."""
        lines = self.place.run(program("pg_dump"), "--schema-only", url(database, "postgres")).splitlines()
        self.assertIn("-- PostgreSQL database dump complete", lines)
        return [line for line in lines if "restrict " not in line]

    def copies_of(self, name: str, table: str = "t") -> int:
        """Counts the copies of a table that have begun."""
        return "".join(texts(self.node, f"capture.{name}.public.{table}")).count('"mark":"begin"')

    def catalog(self) -> Any:  # noqa: ANN401
        return load_catalog("lake", uri=f"{self.lake.url}/iceberg")

    def lake_rows(self, name: str, table: str) -> tuple[list[str], list[Row]]:
        """The columns and rows, by DuckDB in a deep run."""
        if ENGINES:
            script, file = Path(__file__).with_name("engines.py"), next(NAMES)
            python = f"{ENGINES}/lake-readers/bin/python"
            self.place.run(python, str(script), "duckdb", self.lake.url, quoted(name, table), file)
            found = pyarrow.parquet.read_table(self.place.path / file)
        else:
            found = self.catalog().load_table((name, table)).scan().to_arrow()
        return [it for it in found.column_names if not it.startswith(("_kafka", "_rest"))], found.to_pylist()

    def assert_equal(self, name: str, source: Database, target: Database) -> None:
        """Asks `--verify`, and then compares both copies without it. The source has to be quiet."""
        for each in (name, f"{name}-to"):
            self.assertIn("The copy equals the source.", self.capture(each, "--verify"))
        tables = sorted(source.sql(TABLES))
        self.assertEqual(sorted(target.sql(TABLES)), tables)
        for schema, own in tables:
            kinds = columns(source, table := quoted(schema, own))
            self.assertEqual(list(columns(target, table)), list(kinds), table)
            whole = f'SELECT whole::text FROM {table} whole ORDER BY whole::text COLLATE "C"'
            self.assertEqual(target.sql(whole), source.sql(whole), table)

            names, rows = self.lake_rows(name, own if schema == "public" else f"{schema}__{own}")
            self.assertEqual(names, list(kinds), table)
            exact = [{**row, **json.loads(row["_rest"] or "{}", parse_float=str)} for row in rows]
            given = [
                {
                    column: json.loads(row[column] or "null") if kind == "jsonb" else as_input(row[column])
                    for column, kind in kinds.items()
                }
                for row in exact
            ]
            own_rows = f"SELECT to_jsonb(whole) FROM {table} whole"
            text = Literal(json.dumps(given)).as_string()
            lake_rows = f"SELECT to_jsonb(whole) FROM jsonb_populate_recordset(NULL::{table}, {text}) whole"
            differing = source.sql(
                f"({own_rows} EXCEPT ALL {lake_rows}) UNION ALL ({lake_rows} EXCEPT ALL {own_rows})"
            )
            self.assertEqual(str(differing)[:2000], "[]", table)
