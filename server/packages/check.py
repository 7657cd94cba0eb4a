"""Tries the binary that `cargo xtask dist` has packed: check.py BINARY [EMULATOR]

All other tests run an unoptimised binary that is linked with the system's C library.
"""

import contextlib
import os
import shutil
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

# Only a hang takes this long.
PATIENCE_S = 120
# No such module exists in the test, so a binary that obeys this line finds no host.
NSSWITCH = "hosts: myhostname [UNAVAIL=return] files\n"
HOST = "packed.test"
BINARY, EMULATOR = Path(sys.argv[1]).absolute(), sys.argv[2:]
OTTLA = [*EMULATOR, str(BINARY)]


def run(*command: str, text: str = "") -> str:
    done = subprocess.run(
        command, input=text, capture_output=True, encoding="utf-8", timeout=PATIENCE_S, check=False
    )
    if done.returncode != 0:
        sys.exit(f"{' '.join(command)} ended with {done.returncode}:\n{done.stdout}{done.stderr}")
    return done.stdout


def expect(text: str, words: str) -> None:
    if words not in text:
        sys.exit(f"`{words}` is missing in:\n{text}")


def free_ports(count: int) -> list[int]:
    with contextlib.ExitStack() as probes:
        bound = [probes.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(count)]
        return [it.getsockname()[1] for it in bound]


@contextlib.contextmanager
def server(port: int, command: str, settings: list[str]) -> Iterator[None]:
    Path(f"{command}.properties").write_text("\n".join(settings), encoding="utf-8")
    log = Path(f"{command}.log")
    with log.open("w") as output:
        process = subprocess.Popen([*OTTLA, command, f"{command}.properties"], stdout=output, stderr=output)
    try:
        end = time.monotonic() + PATIENCE_S
        while not is_ready(port):
            if process.poll() is not None or time.monotonic() > end:
                sys.exit(f"ottla {command} did not start:\n{log.read_text(encoding='utf-8')}")
            time.sleep(0.1)
        yield
    finally:
        process.kill()
        process.wait()


def is_ready(port: int) -> bool:
    with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", port), PATIENCE_S) as link:
        link.sendall(b"GET /ready HTTP/1.0\r\nHost: localhost\r\n\r\n")
        return b" 200 " in link.recv(64)
    return False


def in_foreign_root() -> list[str] | None:
    """Returns a command that runs the binary with other files in /etc, if this machine allows it."""
    Path("root/etc").mkdir(parents=True)
    Path("root/etc/nsswitch.conf").write_text(NSSWITCH)
    Path("root/etc/hosts").write_text(f"127.0.0.1 {HOST}\n")
    if EMULATOR:
        return [*EMULATOR, "-L", str(Path("root").absolute()), str(BINARY)]

    shutil.copy(BINARY, "root/ottla")
    chroot = shutil.which("chroot", path=f"{os.defpath}:/usr/sbin") or "chroot"
    as_root = [] if os.geteuid() == 0 else ["unshare", "--map-root-user"]
    if subprocess.run([*as_root, chroot, "/", "true"], capture_output=True, check=False).returncode != 0:
        return None
    return [*as_root, chroot, "root", "/ottla"]


def check_lookup(port: int) -> None:
    with BINARY.open("rb") as file:
        head = file.read(4096)
    if not head.startswith(b"\x7fELF") or b"/ld-" in head:
        print("not tried: a name lookup, which a binary that is not static leaves to the host")
    elif command := in_foreign_root():
        expect(run(*command, "topic", "list", "-b", f"{HOST}:{port}"), "cafe")
        print("ok: a name lookup under a foreign nsswitch.conf")
    else:
        print("not tried: a name lookup, which needs root or user namespaces")


def check() -> None:
    secure, plain, controller, http, lake = free_ports(5)
    listeners = (
        f"SASL_SSL://127.0.0.1:{secure},PLAINTEXT://127.0.0.1:{plain},CONTROLLER://127.0.0.1:{controller}"
    )
    security = run(*OTTLA, "certs", "certs", "--host", "127.0.0.1")
    node = [
        security,
        "listener.security.protocol.map=SASL_SSL:SASL_SSL,PLAINTEXT:PLAINTEXT,CONTROLLER:SSL",
        "allow.everyone.if.no.acl.found=true",
        f"listeners={listeners}",
        f"advertised.listeners={listeners}",
        f"controller.quorum.bootstrap.servers=127.0.0.1:{controller}",
        f"ottla.http.listeners=127.0.0.1:{http}",
        "ottla.zookeeper.listeners=",
        "process.roles=broker,controller",
        "node.id=1",
        "log.dirs=data",
        "offsets.topic.replication.factor=1",
        "transaction.state.log.replication.factor=1",
        "transaction.state.log.min.isr=1",
    ]
    login = ["--bootstrap-server", f"127.0.0.1:{secure}", "--command-config", "certs/admin.properties"]

    with server(http, "server", node):
        run(*OTTLA, "produce", "cafe", *login, text='{"item":"커피","cups":2}\n')
        print("ok: a record over TLS")
        check_lookup(plain)

        expect(run(*OTTLA, "sql", *login, "--output", "csv", "SELECT item, cups FROM cafe"), "커피,2")
        print("ok: that record in SQL")

        url = f"http://127.0.0.1:{lake}"
        with server(lake, "lake", [f"bootstrap.servers=127.0.0.1:{plain}", f"listeners={url}"]):
            expect(run(*OTTLA, "lake", "add", "cafe", "--url", url), "has 1 row")
        print("ok: that record in the lake")


if __name__ == "__main__":
    os.environ.pop("OTTLA_CONFIG", None)
    with tempfile.TemporaryDirectory(prefix="ottla-check-") as folder:
        os.chdir(folder)
        check()
