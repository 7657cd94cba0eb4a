"""A job, and the ways to measure what it costs."""

import functools
import os
import re
import subprocess
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

import duckdb
from harness import Folder


@dataclass
class Cost:
    cpu: float
    megabytes: int = 0


@dataclass
class Job:
    """`size` is the usual one. A job that is the baseline of others is still run once."""

    name: str
    interface: str
    cost: Callable[[int], Cost]
    baseline: "Job | None" = None
    mark: float = 0
    size: int = 50_000
    unit: str = "rows"

    def __post_init__(self) -> None:
        self.cost = functools.cache(self.cost)


def of_command(place: Folder, *command: str, source: str = os.devnull) -> Cost:
    """Runs a command on the file `source`. Its output is then in the file `out`."""
    # A child of Python would begin with Python's peak of memory.
    timed = ["/usr/bin/time", "-o", "peak", "-f", "%M", *command]
    with (
        (place.path / source).open() as given,
        (place.path / "out").open("w") as out,
        (place.path / "errors").open("w") as errors,
    ):
        process = subprocess.Popen(timed, cwd=place.path, stdin=given, stdout=out, stderr=errors)
        _, process.returncode, usage = os.wait4(process.pid, 0)
    assert process.returncode == 0, (command, (place.path / "errors").read_text()[-2000:])
    return Cost(usage.ru_utime + usage.ru_stime, int((place.path / "peak").read_text()) >> 10)


def of_servers(pids: list[int], work: Callable[[], object]) -> Cost:
    """Returns what these processes spend during `work`."""

    def cpu() -> float:
        return sum(time.clock_gettime(~pid << 3 | 2) for pid in pids)

    for pid in pids:
        Path(f"/proc/{pid}/clear_refs").write_text("5")
    before = cpu()
    work()
    spent = cpu() - before
    statuses = "".join(Path(f"/proc/{pid}/status").read_text() for pid in pids)
    return Cost(spent, sum(map(int, re.findall(r"VmHWM:\s*(\d+)", statuses))) >> 10)


def of_duckdb(statement: str) -> Cost:
    """DuckDB runs in this process, so its start does not count."""
    with duckdb.connect() as database:
        database.execute("SET enable_progress_bar = false")
        before = time.process_time()
        database.execute(statement)
        return Cost(time.process_time() - before)


def lines(file: Path) -> int:
    with file.open("rb") as opened:
        return sum(block.count(b"\n") for block in iter(lambda: opened.read(1 << 20), b""))
