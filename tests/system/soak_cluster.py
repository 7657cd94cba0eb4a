"""The soak's cluster: each node runs all parts, with TLS, logins and tiered storage."""

import contextlib
import os
import re
import signal
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import requests
from confluent_kafka.admin import AdminClient
from harness import OTTLA, PATIENCE_S, Folder, Node, address, first_voters, servers, until
from parts import PARTS

SETTINGS = """
default.replication.factor=3
min.insync.replicas=2
num.partitions=2
offsets.topic.num.partitions=4
transaction.state.log.num.partitions=4
rlmm.config.remote.log.metadata.topic.num.partitions=4
group.initial.rebalance.delay.ms=0
ottla.remote.storage=store
remote.log.manager.task.interval.ms=5000
connect.exactly.once.source.support=enabled
connect.scheduled.rebalance.max.delay.ms=10000
connect.offset.storage.partitions=2
connect.offset.flush.interval.ms=5000
connect.key.converter=AvroConverter
connect.value.converter=AvroConverter
sql.ksql.streams.processing.guarantee=exactly_once_v2
sql.ksql.streams.commit.interval.ms=2000
lake.warehouse=lake
lake.commit.ms=10000
"""
# Records and tombstones outlast the longest outage. Everything else expires within one.
# By its dirty ratio alone, a log that gains keys would gather ever more segments between two cleanings.
AFTER_UPGRADE = """
log.retention.ms=600000
log.cleaner.delete.retention.ms=600000
log.cleaner.max.compaction.lag.ms=120000
log.retention.check.interval.ms=10000
log.roll.ms=60000
log.segment.delete.delay.ms=5000
offsets.retention.minutes=1
offsets.retention.check.interval.ms=5000
producer.id.expiration.ms=60000
transactional.id.expiration.ms=60000
metadata.log.max.snapshot.interval.ms=60000
metadata.log.segment.ms=60000
lake.snapshot.retention.ms=120000
"""


def report(text: str) -> None:
    """Prints a line with the time in UTC, which the nodes' logs use too."""
    print(f"{time.strftime('%T', time.gmtime())} {text}", flush=True)


class FullNode(Node):
    """A node that `ottla up` runs with its parts. Their output is in the file `ID.log`."""

    def __init__(self, place: Folder, number: int) -> None:
        super().__init__(place, number)
        self.urls = {part: f"http://{address()}" for part in PARTS} | {"node": f"http://{self.http}"}
        self.options = list[str]()
        self.is_serving = False

    def start(self) -> "FullNode":
        self.process = self.place.start(self.binary, "up", *self.options, self.file, log=f"{self.id}.log")
        return self

    def ready(self) -> "FullNode":
        reasons = dict[str, str]()

        def is_ready(part: str) -> bool:
            try:
                response = requests.get(f"{self.urls[part]}/ready", timeout=PATIENCE_S)
                reason = "" if response.ok else f"{response.status_code} {response.text.strip()}"
            except OSError as error:
                reason = type(error).__name__
            if reason != reasons.get(part, ""):
                report(f"node {self.id}, /ready of {part}: {reason or 'ok'}")
            reasons[part] = reason
            return not reason

        def are_all_ready() -> bool:
            assert self.process.poll() is None, f"node {self.id} has exited"
            return all(is_ready(part) for part in self.urls)

        until(f"node {self.id} and its parts are ready", are_all_ready)
        report(f"node {self.id} is ready")
        self.is_serving = True
        return self

    def processes(self) -> dict[str, int]:
        """Returns the process ids of the node and its parts, by their commands."""
        found = {"node": self.process.pid}
        for children in Path(f"/proc/{self.process.pid}/task").glob("*/children"):
            with contextlib.suppress(OSError, IndexError):
                for pid in children.read_text().split():
                    found[Path(f"/proc/{pid}/cmdline").read_text().split("\0")[1]] = int(pid)
        return found

    def signal_all(self, how: int) -> None:
        for pid in self.processes().values():
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, how)

    @contextlib.contextmanager
    def outage(self) -> Iterator[None]:
        """Keeps HTTP requests away from the node, and afterwards waits until it is ready."""
        assert self.process.poll() is None, f"node {self.id} has exited by itself"
        self.is_serving = False
        yield
        self.ready()


class Cluster:
    """Begins as three nodes of an earlier release."""

    def __init__(self, place: Folder, released: str) -> None:
        self.place = place
        self.security = place.run(released, "certs", "certs", "--host", "127.0.0.1")
        self.password = (place.path / "certs/admin.password").read_text().strip()
        self.nodes = [FullNode(place, number) for number in (1, 2, 3)]
        self.client = {
            "bootstrap.servers": ",".join(node.broker for node in self.nodes),
            "security.protocol": "SASL_SSL",
            "sasl.mechanism": "PLAIN",
            "sasl.username": "admin",
            "sasl.password": self.password,
            "ssl.ca.location": f"{place.path}/certs/ca.pem",
            "log_level": "0",
        }
        for node in self.nodes:
            node.binary = released
            self.configure(node, servers(*self.nodes))
            node.format("--initial-controllers", first_voters(*self.nodes))
            node.start()
        for node in self.nodes:
            node.ready()

    def configure(self, node: FullNode, *lines: str) -> None:
        security = re.sub(r"//[\d.]*:9092", f"//{node.broker}", self.security)
        security = re.sub(r"//[\d.]*:9093", f"//{node.controller}", security)
        listeners = [f"{part}.listeners={node.urls[part]}" for part in PARTS]
        node.configure(security, SETTINGS, *listeners, f"sql.ottla.sql.postgres.listener={address()}", *lines)

    def upgrade(self, node: FullNode, *lines: str) -> None:
        with node.outage():
            node.stop().binary = OTTLA
            self.configure(node, servers(*self.nodes), *lines)
            node.start()

    def stop_rolling_permanent_topics(self) -> None:
        """These topics keep all records, so a roll each minute would add files and descriptors for ever."""
        for topic in ("__remote_log_metadata", "_ottla-sql-default__commands"):
            self.tool(f"kafka-configs --alter --topic {topic} --add-config segment.ms=604800000")

    def add_node(self) -> None:
        node = FullNode(self.place, len(self.nodes) + 1)
        node.options = ["--join", self.client["bootstrap.servers"]]
        self.configure(node, AFTER_UPGRADE)
        self.nodes.append(node.start())
        node.ready()

    def await_replicas(self) -> None:
        """Fails if a node or a replica has dropped out, which reading from the leaders does not show."""
        for node in self.nodes:
            node.ready()
        admin = AdminClient(self.client)

        def are_in_sync() -> bool:
            topics = admin.list_topics(timeout=PATIENCE_S).topics.values()
            partitions = (partition for topic in topics for partition in topic.partitions.values())
            return all(set(partition.isrs) == set(partition.replicas) for partition in partitions)

        until("all replicas are in sync", are_in_sync)

    def kill(self) -> None:
        for node in self.nodes:
            if node.process.poll() is None:
                node.signal_all(signal.SIGKILL)

    def url(self, part: str) -> str:
        return next(node for node in self.nodes if node.is_serving).urls[part]

    def request(self, part: str, route: str, body: object = None) -> requests.Response:
        method, path = route.split()
        login = ("admin", self.password)
        return requests.request(method, self.url(part) + path, json=body, auth=login, timeout=PATIENCE_S)

    def call(self, part: str, route: str, body: object = None) -> requests.Response:
        """Sends a request that has to succeed."""
        response = self.request(part, route, body)
        if not response.ok:
            raise OSError(f"{route}: {response.status_code} {response.text}")
        return response

    def sql(self, statements: str) -> list[Any]:
        body = {"ksql": statements, "streamsProperties": {"auto.offset.reset": "earliest"}}
        return list(self.call("sql", "POST /ksql", body).json())

    def tool(self, line: str) -> str:
        login = ["--bootstrap-server", self.client["bootstrap.servers"]]
        return self.place.run(OTTLA, *line.split(), *login, "--command-config", "certs/admin.properties")
