"""The jobs of the Rust libraries, and of the console's search in Chromium."""

import functools
import os
import subprocess
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import urlencode

from harness import ROOT

from .cluster import Cluster
from .commands import in_formats, kcat
from .job import Cost, Job, of_command, of_servers

LOADS = Path(os.environ.get("OTTLA_LOADS", ROOT / "target/release"))
# About the size of an order.
RECORD_BYTES = 150


def jobs(cluster: Cluster) -> Iterator[Job]:
    def client(mode: str, topic: str, size: int) -> Cost:
        numbers = map(str, (3, size, RECORD_BYTES))
        return of_command(cluster.place, str(LOADS / "load-client"), mode, cluster.broker, topic, *numbers)

    def count(size: int) -> Cost:
        name = f"keys{size}"
        cluster.ottla("produce", name, "--raw", "--key-separator", ",", source=str(cluster.file(size, "csv")))
        command = [str(LOADS / "load-streams"), name, name, cluster.broker, name, str(size)]
        with subprocess.Popen(command, cwd=cluster.place.path, stdout=subprocess.PIPE) as process:
            # It prints a line after each half of the records.
            cost = of_servers(
                [process.pid], lambda: [process.stdout and process.stdout.readline() for _ in "12"]
            )
            process.kill()
        return cost

    def search(place: str, text: str, form: str, size: int) -> Cost:
        parameters = urlencode({"lang": "en", "name": cluster.topic(size, form), "in": place, "q": text})
        url = f"{cluster.urls['node']}/console/topic?{parameters}"
        cost = of_command(cluster.place, "node", str(ROOT / "bench/page/search.mjs"), url, str(size))
        return Cost(float((cluster.place.path / "out").read_text()), cost.megabytes)

    peer = Job("kcat", "", lambda size: kcat(cluster, "-Plt", cluster.name(), str(cluster.file(size))))
    yield Job("producing", "`ottla-kafka`", lambda size: client("produce", cluster.name(), size), peer)
    peer = Job("kcat", "", lambda size: kcat(cluster, "-Cet", cluster.topic(size), "-f", ""))
    yield Job("consuming", "`ottla-kafka`", lambda size: client("consume", cluster.topic(size), size), peer)
    yield Job("a count of each key", "`ottla-streams`", count)

    def query(size: int) -> Cost:
        return cluster.with_schemas("sql", f"SELECT * FROM {cluster.topic(size)} WHERE amount < 0")

    peer, field = Job("`ottla sql`", "", query), functools.partial(search, "field", "amount<0")
    text = functools.partial(search, "value", "nowhere", "JSON")
    yield Job("a search for text", "console", text, peer, size=10_000)
    yield (
        plain := Job("a search by a field", "console", functools.partial(field, "JSON"), peer, size=10_000)
    )
    yield from in_formats("a search by a field", "console", field, plain)
