"""Real processes on loopback, each test with its own folder. `OTTLA_BIN` names the binary."""

import contextlib
import itertools
import os
import signal
import socket
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from pathlib import Path

import requests
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, PartitionMetadata

ROOT = Path(__file__).absolute().parents[2]
OTTLA = str(Path(os.environ.get("OTTLA_BIN", ROOT / "target/debug/ottla")).absolute())
DEPLOY = ROOT / "server/deploy"
CLUSTER = "Vt6ZAsSRQzKTlHsmVVl1bw"
# Only a hang takes this long.
PATIENCE_S = int(os.environ.get("OTTLA_TEST_PATIENCE", "180"))
# Below the ports that the system gives to clients, and apart from those of the suites in Rust.
PORTS = itertools.count(3000 + os.getpid() % 16 * 300)


def address() -> str:
    while True:
        with socket.socket() as probe, contextlib.suppress(OSError):
            probe.bind(("127.0.0.1", next(PORTS)))
            return f"127.0.0.1:{probe.getsockname()[1]}"


def until(what: str, is_so: Callable[[], object]) -> None:
    end = time.monotonic() + PATIENCE_S
    while time.monotonic() < end:
        with contextlib.suppress(OSError, LookupError):
            if is_so():
                return
        time.sleep(0.1)
    raise AssertionError(f"it did not happen that {what}")


def has(text: str, *words: str) -> None:
    assert all(it in text for it in words), f"not all of {words} are in:\n{text[-3000:]}"


def lacks(text: str, *words: str) -> None:
    assert not any(it in text for it in words), f"one of {words} is in:\n{text[-3000:]}"


def produce(client: Mapping[str, object], topic: str, values: Iterable[str | bytes]) -> None:
    producer, errors = Producer({**client, "log_level": 0}), set[object]()
    for value in values:
        producer.produce(topic, value, on_delivery=lambda error, _: errors.add(error))
    assert producer.flush(PATIENCE_S) == 0 and errors == {None}, errors


class Folder:
    """The working directory of some processes, whose output is in its file `log`."""

    def __init__(self, path: str) -> None:
        self.path = Path(path)
        self.processes: list[subprocess.Popen[bytes]] = []

    def start(self, *command: str, log: str = "log") -> "subprocess.Popen[bytes]":
        with (self.path / log).open("a") as file:
            self.processes.append(subprocess.Popen(command, cwd=self.path, stdout=file, stderr=file))
        return self.processes[-1]

    def run(self, *command: str, code: int = 0) -> str:
        done = subprocess.run(
            command, cwd=self.path, capture_output=True, text=True, timeout=2 * PATIENCE_S, check=False
        )
        assert done.returncode == code, f"{command}"[:200] + (done.stdout + done.stderr)[-3000:]
        return done.stdout + done.stderr

    def log(self) -> str:
        return (self.path / "log").read_text()


@contextlib.contextmanager
def folder() -> Iterator[Folder]:
    with tempfile.TemporaryDirectory(prefix="ottla-test-", ignore_cleanup_errors=True) as path:
        made = Folder(path)
        try:
            yield made
        finally:
            for process in made.processes:
                process.kill()
                process.wait()
            if os.environ.get("OTTLA_TEST_KEEP") and made.processes:
                print(made.log())


class Node:
    """A broker and controller."""

    def __init__(self, place: Folder, number: int) -> None:
        self.place, self.id, self.file, self.binary = place, number, f"{number}.properties", OTTLA
        self.broker, self.controller, self.http = address(), address(), address()

    def configure(self, *lines: str) -> "Node":
        own = [f"node.id={self.id}", f"log.dirs=data-{self.id}", f"ottla.http.listeners={self.http}"]
        own += [
            f"listeners=PLAINTEXT://{self.broker},CONTROLLER://{self.controller}",
            "ottla.log.reserve.bytes=0",
        ]
        (self.place.path / self.file).write_text("\n".join([*own, *lines]))
        return self

    def format(self, *options: str, code: int = 0) -> str:
        return self.place.run(
            self.binary, "format", "--cluster-id", CLUSTER, "--config", self.file, *options, code=code
        )

    def start(self) -> "Node":
        self.process = self.place.start(self.binary, "server", self.file)
        return self

    def refusal(self) -> str:
        return self.place.run(self.binary, "server", self.file, code=1)

    def get(self, path: str) -> requests.Response:
        return requests.get(f"http://{self.http}{path}", timeout=PATIENCE_S)

    def ready(self) -> "Node":
        until(f"node {self.id} is ready", lambda: self.process.poll() is not None or self.get("/ready").ok)
        assert self.process.poll() is None, self.place.log()
        return self

    def stop(self, how: int = signal.SIGTERM) -> "Node":
        self.process.send_signal(how)
        self.process.wait(PATIENCE_S)
        return self

    def tool(self, line: str) -> str:
        name, *options = line.split()
        return self.place.run(OTTLA, f"kafka-{name}", "--bootstrap-server", self.broker, *options)

    def status(self) -> str:
        return self.place.run(OTTLA, "status", "--bootstrap-server", self.broker)

    def partitions(self, topic: str) -> dict[int, PartitionMetadata]:
        admin = AdminClient({"bootstrap.servers": self.broker, "log_level": 0})
        return dict(admin.list_topics(timeout=PATIENCE_S).topics[topic].partitions)


def voters(*nodes: Node) -> str:
    return "controller.quorum.voters=" + ",".join(f"{it.id}@{it.controller}" for it in nodes)


def servers(*nodes: Node) -> str:
    return "controller.quorum.bootstrap.servers=" + ",".join(it.controller for it in nodes)


def first_voters(*nodes: Node) -> str:
    return ",".join(f"{node.id}@{node.controller}:ZGlyZWN0b3J5LW9mLW5v{node.id}A" for node in nodes)


def start(*nodes: Node) -> None:
    """Starts nodes that need each other to get ready."""
    for node in [node.start() for node in nodes]:
        node.ready()


def three(place: Folder, is_static: bool, *lines: str, binary: str = OTTLA) -> list[Node]:
    nodes = [Node(place, number) for number in (1, 2, 3)]
    for node in nodes:
        node.binary = binary
        node.configure(voters(*nodes) if is_static else servers(*nodes), *lines)
        node.format(*([] if is_static else ["--initial-controllers", first_voters(*nodes)]))
        node.start()
    return [node.ready() for node in nodes]
