"""A broker, a worker of Connect, and the systems that its connectors talk to."""

import contextlib
import itertools
import json
import os
import random
import shutil
import signal
import subprocess
import sys
import time
import unittest
from collections.abc import Callable, Iterable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import boto3
import psycopg
import requests
from confluent_kafka import Consumer, Producer, TopicPartition
from harness import OTTLA, PATIENCE_S, ROOT, Folder, Node, address, folder, until

Config = Mapping[str, object]
TEXT = {"key.converter": "StringConverter", "value.converter": "StringConverter"}
PLAIN_JSON = {**TEXT, "value.converter": "JsonConverter", "value.converter.schemas.enable": False}
COPY = {
    "transforms": "row",
    "transforms.row.type": "io.debezium.transforms.ExtractNewRecordState",
    "insert.mode": "upsert",
    "pk.mode": "record_key",
    "delete.enabled": True,
}
NAMES = (f"n{number}" for number in itertools.count())
os.environ["AWS_EC2_METADATA_DISABLED"] = "true"


def seeds(count: int) -> Iterator[random.Random]:
    """The first `count`, or in a deep run as many as `OTTLA_TEST_SECONDS` allows."""
    end = time.monotonic() + int(os.environ.get("OTTLA_TEST_SECONDS", "0"))
    for done, seed in enumerate(itertools.count(int(os.environ.get("OTTLA_TEST_SEED", "0")))):
        if done >= count and time.monotonic() > end:
            return
        print(f"seed {seed}", end=" ", flush=True)
        yield random.Random(seed)


def program(name: str) -> str:
    """Debian keeps servers outside of a user's PATH."""
    folders = [
        os.environ["PATH"],
        "/usr/sbin",
        *map(str, sorted(Path("/usr/lib/postgresql").glob("*/bin"), reverse=True)),
    ]
    found = shutil.which(name, path=":".join(folders)) or name
    # Debian's wrapper of PostgreSQL's clients goes by the name of its link.
    return found if os.path.realpath(found).endswith("pg_wrapper") else os.path.realpath(found)


def struct(**fields: tuple[str | Config, object]) -> str:
    schema = [
        {"field": name, **({"type": kind} if isinstance(kind, str) else kind)}
        for name, (kind, _) in fields.items()
    ]
    return json.dumps(
        {
            "schema": {"type": "struct", "fields": schema},
            "payload": {name: value for name, (_, value) in fields.items()},
        }
    )


def broker(place: Folder, number: int = 1, *lines: str) -> Node:
    return (
        Node(place, number)
        .configure(
            "group.initial.rebalance.delay.ms=0",
            "group.min.session.timeout.ms=1000",
            "offsets.topic.replication.factor=1",
            "offsets.topic.num.partitions=1",
            "transaction.state.log.replication.factor=1",
            "transaction.state.log.num.partitions=1",
            "transaction.state.log.min.isr=1",
            *lines,
        )
        .start()
        .ready()
    )


def send(node: Node, topic: str, values: Iterable[str | bytes | None], **options: object) -> None:
    producer, errors = Producer({"bootstrap.servers": node.broker, "log_level": 0}), set[object]()
    for value in values:
        producer.produce(topic, value, on_delivery=lambda error, _: errors.add(error), **options)
    assert producer.flush(PATIENCE_S) == 0 and errors == {None}, errors


def read(node: Node, topic: str) -> list[Any]:
    return read_with({"bootstrap.servers": node.broker}, topic)


def read_with(client: Config, topic: str) -> list[Any]:
    consumer = Consumer(
        {
            **client,
            "group.id": "-",
            "enable.auto.commit": False,
            "enable.partition.eof": True,
            "fetch.wait.max.ms": 10,
            "log_level": 0,
        }
    )
    left, records = set(consumer.list_topics(topic, PATIENCE_S).topics[topic].partitions), []
    consumer.assign([TopicPartition(topic, index, -2) for index in left])
    while left:
        if (record := consumer.poll(PATIENCE_S)).error():
            left.discard(record.partition())
        else:
            records.append(record)
    consumer.close()
    return records


def texts(node: Node, topic: str) -> list[str]:
    return [record.value().decode() for record in read(node, topic) if record.value()]


class Worker:
    """A standalone worker, which is given its connectors again after a restart."""

    def __init__(self, node: Node, *lines: str, is_static: bool = True) -> None:
        self.place, self.url, self.file = node.place, f"http://{address()}", next(NAMES)
        self.command, self.connectors = [OTTLA, "connect-standalone"], dict[str, Config]()
        own = [
            f"bootstrap.servers={node.broker}",
            f"listeners={self.url}",
            f"offset.storage.file.filename={self.file}.offsets",
            "offset.flush.interval.ms=300",
            "consumer.metadata.max.age.ms=500",
        ]
        # A static member need not wait for the session of a killed one.
        if is_static:
            own.append("consumer.group.instance.id=one")
        (self.place.path / self.file).write_text("\n".join([*own, *lines]))

    def start(self) -> "Worker":
        self.process = self.place.start(*self.command, self.file)
        until(
            "the worker is ready", lambda: self.process.poll() is not None or self.call("GET", "/health").ok
        )
        assert self.process.poll() is None, self.place.log()[-3000:]
        for name, config in self.connectors.items():
            self.put(name, config)
        return self

    def stop(self, how: int = signal.SIGTERM) -> "Worker":
        self.process.send_signal(how)
        self.process.wait(PATIENCE_S)
        return self

    def call(self, method: str, path: str, body: object = None) -> requests.Response:
        return requests.request(method, self.url + path, json=body, timeout=PATIENCE_S)

    def put(self, name: str, config: Config) -> str:
        response = self.call("PUT", f"/connectors/{name}/config", config)
        assert response.ok, response.text
        self.connectors[name] = config
        return name

    def refusal(self, config: Config) -> str:
        response = self.call("PUT", "/connectors/refused/config", config)
        assert response.status_code == 400, response.text
        return str(response.text)

    def clear(self) -> None:
        while self.connectors:
            self.call("DELETE", f"/connectors/{self.connectors.popitem()[0]}")

    def status(self, name: str) -> str:
        return str(self.call("GET", f"/connectors/{name}/status").text)

    def shows(self, name: str, *words: str) -> None:
        try:
            until(f"the status has {words}", lambda: all(word in self.status(name) for word in words))
        except AssertionError as error:
            error.add_note(self.status(name))
            raise

    def offsets(self, name: str) -> list[Any]:
        return [it["offset"] for it in self.call("GET", f"/connectors/{name}/offsets").json()["offsets"]]


class Postgres:
    def __init__(self, place: Folder, *locales: str) -> None:
        self.place, self.port = place, address().split(":")[1]
        self.user = (
            ["setpriv", "--reuid=postgres", "--regid=postgres", "--clear-groups"] if os.geteuid() == 0 else []
        )
        place.path.chmod(0o777)
        for locale in locales:
            place.run("localedef", "-i", locale, "-f", "UTF-8", f"./{locale}.UTF-8")
        place.run(*self.user, program("initdb"), "-N", "-Atrust", "-Upostgres", "-EUTF8", "--no-locale", "pg")
        self.start()

    def start(self) -> None:
        place = self.place
        options = [
            "-Dpg",
            f"-p{self.port}",
            "-h127.0.0.1",
            "-k",
            "",
            "-F",
            "--wal_level=logical",
            "--max_replication_slots=999",
            "--max_prepared_transactions=2",
        ]
        earlier = len(place.log()) if place.processes else 0
        self.process = place.start(*self.user, "env", f"LOCPATH={place.path}", program("postgres"), *options)
        until("PostgreSQL is ready", lambda: "is ready to accept" in place.log()[earlier:])

    def stop(self) -> None:
        """A killed server would leave its shared memory behind."""
        self.process.send_signal(signal.SIGQUIT)
        self.process.wait()

    def database(self, statements: str = "") -> "Database":
        Database(self.port, "postgres").sql(f"CREATE DATABASE {(name := next(NAMES))}")
        made = Database(self.port, name)
        made.sql(statements)
        return made

    def pooler(self) -> str:
        """The port of a PgBouncer that lends two sessions, a transaction at a time."""
        port = address().split(":")[1]
        lines = [
            "[databases]",
            f"* = host=127.0.0.1 port={self.port} user=postgres",
            "[pgbouncer]",
            "listen_addr=127.0.0.1",
            f"listen_port={port}",
            "unix_socket_dir=",
            "auth_type=any",
            "pool_mode=transaction",
            "default_pool_size=2",
            "server_idle_timeout=10",
        ]
        (self.place.path / "pooler.ini").write_text("\n".join(lines))
        self.place.start(*self.user, program("pgbouncer"), "pooler.ini")
        until("PgBouncer is ready", lambda: "process up" in self.place.log())
        return port


class Database:
    def __init__(self, port: str, name: str, user: str = "postgres") -> None:
        self.port, self.name, self.user = port, name, user

    def sql(self, statements: str) -> list[Any]:
        with psycopg.connect(
            f"host=127.0.0.1 port={self.port} user={self.user} dbname={self.name} options=--timezone=UTC",
            autocommit=True,
        ) as session:
            cursor = session.execute(statements)
            return [] if cursor.description is None else list(cursor)

    @contextlib.contextmanager
    def awaiting_standby(self, statements: str) -> Iterator[None]:
        """Commits a transaction that is in the log, but stays invisible until the block ends."""
        waiting = "FROM pg_stat_activity WHERE wait_event = 'SyncRep'"
        self.sql("ALTER SYSTEM SET synchronous_commit = local")
        self.sql("ALTER SYSTEM SET synchronous_standby_names = absent")
        self.sql("SELECT pg_reload_conf()")
        until("the settings are loaded", lambda: self.sql("SHOW synchronous_commit") == [("local",)])
        # The checkpointer tells the sessions that a standby is required.
        self.sql("CHECKPOINT")
        with ThreadPoolExecutor() as pool:
            commit = pool.submit(self.sql, f"SET synchronous_commit = on; {statements}")
            try:
                until("the commit waits", lambda: self.sql(f"SELECT pid {waiting}"))
                yield
            finally:
                self.sql("ALTER SYSTEM RESET ALL")
                self.sql("SELECT pg_reload_conf()")
            commit.result()

    def log_statements(self) -> None:
        """Makes the server log each statement of this database's later sessions."""
        self.sql(f"ALTER DATABASE {self.name} SET log_statement = 'all'")

    def await_confirmation(self) -> None:
        """Waits until the database's slots have passed all commits so far."""
        [(end,)] = self.sql("SELECT pg_current_wal_flush_lsn()")
        behind = f"database = '{self.name}' AND confirmed_flush_lsn < '{end}'"
        until("the slots pass", lambda: not self.sql(f"SELECT 1 FROM pg_replication_slots WHERE {behind}"))

    def rows(self, table: str) -> list[str]:
        exists = self.sql(f"SELECT to_regclass('{table}')")[0][0]
        return sorted(row for (row,) in self.sql(f"SELECT whole::text FROM {table} whole")) if exists else []

    def capture(self) -> dict[str, object]:
        server = {"hostname": "127.0.0.1", "port": self.port, "user": "postgres", "dbname": self.name}
        return {
            "connector.class": "PostgresConnector",
            "topic.prefix": self.name,
            "slot.name": self.name,
            **{f"database.{key}": value for key, value in server.items()},
        }

    def is_streamed(self) -> bool:
        streams = "SELECT slot_name FROM pg_stat_replication JOIN pg_replication_slots ON pid = active_pid"
        return (self.name,) in self.sql(f"{streams} WHERE state = 'streaming'")

    def jdbc(self, kind: str) -> dict[str, object]:
        return {
            "connector.class": f"Jdbc{kind}Connector",
            "connection.url": f"jdbc:postgresql://127.0.0.1:{self.port}/{self.name}?user=postgres",
        }


class MariaDb:
    """Its clocks are those of New York, where an hour occurs twice."""

    client_program = "mariadb"

    def __init__(self, place: Folder) -> None:
        self.place, self.port = place, address().split(":")[1]
        common = [
            "--no-defaults",
            f"--datadir={place.path}/mysql-{self.port}",
            *(["--user=root"] if os.geteuid() == 0 else []),
        ]
        options = [
            f"--port={self.port}",
            "--bind-address=127.0.0.1",
            "--socket=socket",
            "--character-set-server=utf8mb4",
            "--log-bin",
            "--binlog-format=ROW",
            "--innodb-flush-log-at-trx-commit=0",
        ]
        place.start("env", "TZ=EST5EDT,M3.2.0,M11.1.0", *self.install(common), *options)
        until("the server is ready", lambda: f"port: {self.port}" in place.log())
        self.sql("CREATE DATABASE shop")

    def install(self, options: list[str]) -> list[str]:
        """Makes the server's files, and returns the command that starts it."""
        self.place.run("mariadb-install-db", *options, "--auth-root-authentication-method=normal")
        return [program("mariadbd"), *options]

    def client(self) -> list[str]:
        login = ["-h127.0.0.1", f"-P{self.port}", "-uroot"]
        return [self.client_program, "--no-defaults", "--default-character-set=utf8mb4", "-NB", *login]

    def sql(self, statements: str) -> list[str]:
        return subprocess.check_output([*self.client(), "-e", statements], text=True).splitlines()

    def jdbc(self, kind: str) -> dict[str, object]:
        return {
            "connector.class": f"Jdbc{kind}Connector",
            "connection.url": f"jdbc:mysql://127.0.0.1:{self.port}/shop?user=root",
        }


class MySql(MariaDb):
    """Oracle's, which the phase `mysql` installs."""

    programs = ROOT / ".tools/mysql/env/bin"
    client_program = str(programs / "mysql")

    def install(self, options: list[str]) -> list[str]:
        server = [str(self.programs / "mysqld"), *options]
        server += ["--innodb-redo-log-capacity=8M", "--innodb-flush-method=nosync", "--sync-binlog=0"]
        self.place.run(*server, "--initialize-insecure")
        return [*server, "--mysqlx=OFF", "--performance-schema=OFF"]


class Bucket:
    def __init__(self, place: Folder) -> None:
        self.url = f"http://{address()}"
        place.start(sys.executable, "-m", "moto.server", "-H127.0.0.1", "-p", self.url.split(":")[2])
        until("the store is ready", lambda: requests.get(self.url, timeout=PATIENCE_S).ok)
        self.client = boto3.client(
            "s3", "us-east-1", endpoint_url=self.url, aws_access_key_id="id", aws_secret_access_key="word"
        )
        self.client.create_bucket(Bucket="box")

    def sink(self, name: str) -> dict[str, object]:
        return {
            **PLAIN_JSON,
            "connector.class": "S3SinkConnector",
            "store.url": self.url,
            "s3.bucket.name": "box",
            "aws.access.key.id": "id",
            "aws.secret.access.key": "word",
            "format.class": "io.confluent.connect.s3.format.json.JsonFormat",
            "topics": name,
            "topics.dir": name,
            "flush.size": 1,
        }

    def objects(self, name: str) -> dict[str, bytes]:
        keys = [
            it["Key"]
            for it in self.client.list_objects_v2(Bucket="box", Prefix=f"{name}/").get("Contents", [])
        ]
        return {
            key.split("/", 2)[2]: self.client.get_object(Bucket="box", Key=key)["Body"].read() for key in keys
        }

    def lines(self, name: str) -> list[str]:
        return sorted(b"".join(self.objects(name).values()).decode().split())


class Pipelines(unittest.TestCase):
    """The tests of a class share a broker and a worker."""

    place: Folder
    node: Node
    worker: Worker

    @classmethod
    def setUpClass(cls) -> None:
        cls.place = cls.enterClassContext(folder())
        cls.node = broker(cls.place)
        cls.worker = Worker(cls.node).start()

    def tearDown(self) -> None:
        self.worker.clear()

    def becomes(self, wanted: object, find: Callable[..., object], *arguments: object) -> None:
        """Waits for a result, unless a task fails for good."""

        def statuses() -> str:
            return str(self.worker.call("GET", "/connectors?expand=status").text)

        found: object = None

        def has_ended() -> bool:
            nonlocal found
            found = find(*arguments)
            return found == wanted or "stays FAILED" in statuses()

        with contextlib.suppress(AssertionError):
            until("", has_ended)
        if found != wanted:
            same = max(len(os.path.commonprefix([str(found), str(wanted)])) - 100, 0)
            self.fail(f"\nfound  {str(found)[same:]:.400}\nwanted {str(wanted)[same:]:.400}\n{statuses()}")

    def capture(self, source: Database, config: Config) -> str:
        self.worker.put(source.name, {**source.capture(), **config})
        self.becomes(True, source.is_streamed)
        return source.name
