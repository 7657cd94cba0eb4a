"""Each documented way to start Ottla: the addresses that it binds, and the files that others can read.

It needs root, and runs under `unshare --mount --net`, where the usual ports are free.
"""

import os
import re
import shutil
import stat
import unittest
from dataclasses import dataclass, field
from pathlib import Path

from harness import DEPLOY, OTTLA, ROOT, Folder, folder, has, lacks, until
from machines import Machine, assemble_image, in_container, new_disk

READY = "Kafka Server started"
SECRET = "a-made-up-secret"
NODE = {2181, 8080, 9092}
SERVICES = {5433, 8081, 8083, 8088, 8181}
HOST = "203.0.113.7"
PRODUCE = f"echo {SECRET} | ottla kafka-console-producer --bootstrap-server localhost:9092 --topic t"
SAMPLES = "ottla install-tools kafka; cd kafka"
ZOOKEEPER = "ottla zookeeper-server-start {} & exec ottla kafka-server-start {}"


@dataclass
class Way:
    """A shell's line, with the ports that other machines reach, and those on loopback."""

    line: str
    open_ports: set[int]
    local_ports: set[int]
    # With variables, the line runs in the image.
    variables: dict[str, str] | None = None
    nodes: int = 1
    login: list[str] = field(default_factory=list)


def with_file(text: str, command: str = "server") -> str:
    return f"printf '%s\\n' {text} > f; exec ottla {command} f"


LOCAL_KAFKA = {"KAFKA_LISTENERS": "PLAINTEXT://localhost:9092"}
WAYS = {
    "up": Way("exec ottla up", set(), NODE | SERVICES),
    "server": Way("exec ottla server", set(), NODE),
    "up with a file": Way(with_file("num.partitions=3", "up"), set(), NODE | SERVICES),
    "server with a file": Way(with_file("num.partitions=3"), set(), NODE),
    "a folder of the user's": Way("mkdir mine; " + with_file("log.dirs=mine"), set(), NODE),
    "an advertised address": Way(
        with_file(f"advertised.listeners=PLAINTEXT://{HOST}:9092", "up"), {9092}, NODE - {9092} | SERVICES
    ),
    "listeners": Way(with_file("listeners=PLAINTEXT://:9092"), {9092}, {8080}),
    "ottla certs": Way(
        "ottla certs certs >> f; exec ottla up f",
        {9092, 9093},
        {8080} | SERVICES,
        login=["--command-config", "certs/admin.properties"],
    ),
    "the samples": Way(
        f"{SAMPLES}; " + ZOOKEEPER.format("config/zookeeper.properties", "config/server.properties"),
        set(),
        NODE,
        nodes=2,
    ),
    "Apache Kafka's samples of old": Way(
        "printf 'dataDir=z\\nclientPort=2181' > zk; printf 'zookeeper.connect=localhost:2181' > f; "
        + ZOOKEEPER.format("zk", "f"),
        set(),
        NODE,
        nodes=2,
    ),
    "the .deb": Way(
        f'sed "s|/var/lib/ottla|$PWD|" {ROOT}/server/packages/deb/server.properties > f; exec ottla up f',
        set(),
        {8080, 9092} | SERVICES,
    ),
    "the image with a variable": Way(
        "ottla entrypoint kafka-server-start.sh", {8080, 9092}, {2181}, {"KAFKA_NUM_PARTITIONS": "3"}
    ),
    "the image on loopback": Way("ottla entrypoint kafka-server-start.sh", set(), {8080, 9092}, LOCAL_KAFKA),
    "the image with a file": Way(with_file("num.partitions=3"), {9092}, {2181, 8080}, {}),
}


def bound_ports(place: Folder) -> tuple[set[int], set[int]]:
    """Returns the ports that other machines can reach, and those on loopback."""
    addresses = [line.split()[3].rsplit(":", 1) for line in place.run("ss", "-Hltn").splitlines()]
    local = {int(port) for host, port in addresses if host.startswith(("127.", "[::1]"))}
    return {int(port) for _, port in addresses} - local, local


def readable_by_others(top: Path, secrets: list[str]) -> list[Path]:
    """Lists the files below `top` that have a secret, and that every user can open."""
    found = []
    for path in top.iterdir():
        mode = path.lstat().st_mode
        if stat.S_ISDIR(mode) and mode & stat.S_IXOTH:
            found += readable_by_others(path, secrets)
        elif stat.S_ISREG(mode) and mode & stat.S_IROTH and not mode & stat.S_IXOTH:
            found += [path for secret in secrets if secret.encode() in path.read_bytes()]
    return found


def ports_in_summary(log: str, who: str) -> set[int]:
    return {int(port) for ports in re.findall(f"access +{who}.*: (.*)", log) for port in ports.split(", ")}


class Starts(unittest.TestCase):
    def setUp(self) -> None:
        self.addCleanup(os.umask, os.umask(0o022))
        with folder() as place:
            place.run("sh", "-c", f"ip link set lo up; ip address replace {HOST} dev lo")

    def check_ports(self, place: Folder, open_ports: set[int], local_ports: set[int]) -> None:
        self.assertEqual(bound_ports(place), (open_ports, local_ports))
        said = tuple(ports_in_summary(place.log(), who) for who in ("other machines", "only this machine"))
        self.assertEqual(said, (open_ports, local_ports))

    def check(self, place: Folder, way: Way) -> None:
        (place.path / "bin").mkdir()
        (place.path / "bin/ottla").symlink_to(OTTLA)
        if way.variables is None:
            variables = [f"PATH={place.path}/bin:/usr/bin:/bin", f"HOME={place.path}"]
            own_processes = ["unshare", "--pid", "--kill-child", "sh", "-c", '"$@"; exit', "sh"]
            place.start(*own_processes, "env", "-i", *variables, "sh", "-c", way.line)
        else:
            assemble_image(place)
            place.start(*in_container(way.variables, way.line))
        until("it is ready", lambda: place.log().count(READY) == way.nodes)
        self.check_ports(place, way.open_ports, way.local_ports)

        place.run("sh", "-c", f'PATH=bin:$PATH; {PRODUCE} "$@"', "sh", *way.login)
        stored = place.run("grep", "-rlF", SECRET, "--include=*.log", "--exclude-dir=proc", ".")
        has(stored, "/t-")
        passwords = [path.read_text().strip() for path in place.path.glob("certs/admin.password")]
        shutil.rmtree(place.path / "bin")
        self.assertEqual(readable_by_others(place.path, [SECRET, *passwords]), [])

    def test_each_way_opens_only_what_it_names(self) -> None:
        for name, way in WAYS.items():
            with self.subTest(name), folder() as place:
                self.check(place, way)
            with folder() as place:
                until("the ports are free", lambda: bound_ports(place) == (set(), set()))

    def test_the_user_data_opens_only_ports_with_logins(self) -> None:
        place = self.enterContext(folder())
        (place.path / "parameters").mkdir()
        script = (DEPLOY / "ec2/user-data.sh").read_text()
        for name, value in {"binary_url": "file:///srv/ottla", "address": HOST, "volume_id": "vol-1"}.items():
            script = script.replace(f"${{{name}}}", value)
        machine = Machine(place, self.enterContext(new_disk(place, "disk")), script, OTTLA)
        self.addCleanup(machine.terminate)
        until("it is ready", lambda: READY in place.log())

        self.check_ports(place, {2181, 8443, 9092}, {8080, 9093} | SERVICES)
        lacks(place.log(), "without a login")
        password = (machine.data / "certs/admin.password").read_text().strip()
        for top in machine.data, machine.root / "etc/ottla", machine.root / "dev":
            self.assertEqual(readable_by_others(top, [password]), [])
        lacks((machine.root / "dev/console").read_text(), password)

    def test_folders_of_an_earlier_release_become_private(self) -> None:
        place = self.enterContext(folder())
        for folders, arguments in [("data", []), ("mine", ["--override", "log.dirs=mine"])]:
            for _ in range(2):
                place.run("sh", "-c", f"[ ! -e {folders} ] || chmod -R a+rX {folders}; : > log")
                process = place.start(OTTLA, "server", *arguments)
                until("it is ready", lambda: READY in place.log())
                place.run("sh", "-c", PRODUCE.replace("ottla", OTTLA))
                process.terminate()
                process.wait()
            self.assertEqual(readable_by_others(place.path, [SECRET]), [])
        modes = [(place.path / it).stat().st_mode & 0o777 for it in ("data", "mine")]
        self.assertEqual(modes, [0o700, 0o755])
