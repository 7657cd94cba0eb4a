"""Stand-ins for a container and for a machine on EC2. They need root."""

import contextlib
import re
import shutil
import socket
from collections.abc import Iterator

import requests
from harness import DEPLOY, OTTLA, PATIENCE_S, Folder, until

# The AWS CLI, for the Parameter Store. The parameter's name is the last argument.
AWS = (
    'case "$*" in *-client) f=parameters/client;; *) f=parameters/authority;; esac; '
    "case $2 in put-*) cat > $f;; *) cat $f;; esac"
)


def assemble_image(place: Folder) -> None:
    """Lays out the image's files in the folder `root`."""
    root = place.path / "root"
    # Only the binary of `dist` is static.
    (root / "lib").mkdir(parents=True)
    for library in re.findall(r"/(\S+)", place.run("sh", "-c", 'ldd "$0" || true', OTTLA)):
        (root / library).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(f"/{library}", root / library)
        # The image has no cache of the loader, so a compiler's own library is found only here.
        shutil.copy(f"/{library}", root / "lib")
    place.run(f"{DEPLOY}/image/assemble.sh", "root", OTTLA, "/bin/bash-static", "/bin/busybox")
    # Docker adds these.
    (root / "etc/hosts").write_text(f"127.0.0.1 localhost {socket.gethostname()}\n")
    place.run("cp", "-a", "/dev/null", "/dev/urandom", "root/dev")


def in_container(variables: dict[str, str], line: str) -> list[str]:
    """Returns the command that runs a shell's line in that folder, behind the image's entry point."""
    isolated = [
        "unshare",
        "--pid",
        "--kill-child",
        "--mount-proc=root/proc",
        "sh",
        "-c",
        '"$@"; exit',
        "sh",
    ]
    environment = [
        "/bin/env",
        "-i",
        "PATH=/opt/kafka/bin:/usr/bin:/bin",
        *map("=".join, variables.items()),
    ]
    command = ["ottla", "entrypoint", "sh", "-c", f"cd /opt/kafka; {line}"]
    return [*isolated, "chroot", "--userspec=1000:1000", "root", *environment, *command]


@contextlib.contextmanager
def new_disk(place: Folder, name: str) -> Iterator[str]:
    device = place.run("sh", "-c", f"truncate -s 2G {name} && losetup --find --show {name}").strip()
    try:
        yield device
    finally:
        place.run("losetup", "--detach", device)


class Machine:
    """This system's files under a scratch layer, with the disk and a user data's commands."""

    def __init__(self, place: Folder, device: str, script: str, binary: str, *network: str) -> None:
        self.place, base = place, place.path / f"machine-{len(place.processes)}"
        self.root, self.data = base / "root", base / "root/var/lib/ottla"
        disk = "".join(re.findall(r"volume='vol-(\w+)'", script))
        place.run(
            "bash",
            "-ec",
            f"""
            mkdir {base}; mount -t tmpfs none {base}; cd {base}; mkdir root upper work
            mount -t overlay none -o lowerdir=/,upperdir=upper,workdir=work root; cd root
            mount -t proc none proc; mount -t tmpfs none dev; mkdir -p dev/disk/by-id etc/systemd/system
            cp -a /dev/null /dev/urandom dev; cp -a {device} dev/nvme1n1; cp {binary} srv/ottla
            ln -s /dev/nvme1n1 dev/disk/by-id/nvme-Amazon_Elastic_Block_Store_vol{disk}
            printf '#!/bin/sh\\necho "$@" >> /systemctl\\n' > usr/local/sbin/systemctl
            mkdir parameters; mount --bind {place.path}/parameters parameters
            echo '{AWS}' > usr/local/sbin/aws
            chmod +x usr/local/sbin/*
            ln -s /bin/true usr/local/sbin/apt-get""",
        )
        place.run(
            "chroot",
            str(self.root),
            "env",
            "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin",
            "bash",
            "-c",
            script,
        )
        self.processes = []
        for name in (self.root / "systemctl").read_text().replace("enable --now", "").split():
            unit = dict(
                re.findall(r"(\w+)=(.*)", (self.root / f"etc/systemd/system/{name}.service").read_text())
            )
            user = f"--userspec={unit['User']}"
            command = ["chroot", user, str(self.root), *unit["ExecStart"].split()]
            self.processes.append(place.start(*network, *command))
        until("the node is ready", lambda: requests.get("http://127.0.0.1:8080/ready", timeout=PATIENCE_S).ok)

    def terminate(self) -> None:
        for process in reversed(self.processes):
            process.terminate()
            process.wait(PATIENCE_S)
        self.place.run("umount", "--recursive", str(self.root.parent))
