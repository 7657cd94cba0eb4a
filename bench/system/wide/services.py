"""The jobs of the services. Their CPU and memory are those of the service's process."""

import functools
import json
import time
from collections.abc import Callable, Iterator

import psycopg
from harness import OTTLA, until

from .cluster import COLUMNS, Cluster
from .commands import duckdb, in_formats
from .job import Cost, Job, lines, of_servers

SCAN = "SELECT id, city, amount, buyer FROM {0}"
VALUE_FORMATS = {"JSON": "JSON", "Avro": "AVRO", "Protobuf": "PROTOBUF", "JSON Schema": "JSON_SR"}
CONVERTERS = {
    "JSON": "org.apache.kafka.connect.json.JsonConverter",
    "Avro": "io.confluent.connect.avro.AvroConverter",
    "Protobuf": "io.confluent.connect.protobuf.ProtobufConverter",
    "JSON Schema": "io.confluent.connect.json.JsonSchemaConverter",
}
# A running query is asked for its result this seldom, since the question costs CPU too.
PAUSE_S = 0.4


def jobs(cluster: Cluster) -> Iterator[Job]:
    yield from registry(cluster)
    yield from connect(cluster)
    yield from sql(cluster)
    yield from lake(cluster)


def registry(cluster: Cluster) -> Iterator[Job]:
    def register(size: int) -> None:
        for name in (cluster.name() for _ in range(size)):
            schema = {"type": "record", "name": name, "fields": [{"name": "id", "type": "long"}]}
            cluster.call("registry", f"POST /subjects/{name}/versions", {"schema": json.dumps(schema)})

    def cost(size: int) -> Cost:
        return of_servers(cluster.pids("registry"), lambda: register(size))

    yield Job("registering", "REST", cost, size=200, unit="schemas")


def connect(cluster: Cluster) -> Iterator[Job]:
    def sink(form: str, size: int) -> Cost:
        name = cluster.name()
        file = cluster.place.path / name
        config = {"connector.class": "FileStreamSink", "topics": cluster.topic(size, form), "file": str(file)}
        config |= {"value.converter": CONVERTERS[form], "value.converter.schemas.enable": "false"}
        config |= {"value.converter.schema.registry.url": cluster.urls["registry"]}

        def work() -> None:
            cluster.call("connect", f"PUT /connectors/{name}/config", config)
            until("the file is whole", lambda: time.sleep(PAUSE_S) or lines(file) == size)  # type: ignore[func-returns-value]

        cost = of_servers(cluster.pids("connect"), work)
        cluster.call("connect", f"DELETE /connectors/{name}")
        file.unlink()
        return cost

    plain = Job("a file sink", "REST", functools.partial(sink, "JSON"), duckdb(cluster, "FROM {0}"))
    yield plain
    yield from in_formats("a file sink", "REST", sink, plain)


def sql(cluster: Cluster) -> Iterator[Job]:
    def served(work: Callable[[], object]) -> Cost:
        return of_servers(cluster.pids("sql"), work)

    @functools.cache
    def stream(size: int, form: str = "JSON") -> str:
        name = cluster.topic(size, form)
        options = f"KAFKA_TOPIC='{name}', VALUE_FORMAT='{VALUE_FORMATS[form]}'"
        cluster.ksql(f"CREATE STREAM {name} ({COLUMNS}) WITH ({options});")
        return name

    def by_rest(query: str) -> list[bytes]:
        return bytes(cluster.call("sql", "POST /query-stream", {"sql": f"{query};"}).content).splitlines()[1:]

    def by_postgres(queries: list[str]) -> int:
        with psycopg.connect(f"postgres://ottla@{cluster.postgres}/ottla", autocommit=True) as session:
            return sum(session.execute(query).rowcount for query in queries)

    def start(aggregate: str, form: str, size: int) -> str:
        name, source = cluster.name(), stream(size, form)
        select = f"SELECT region, COUNT(*) AS n, {aggregate} AS x FROM {source} GROUP BY region"
        cluster.ksql(f"CREATE TABLE {name} AS {select};")

        def counted() -> int:
            time.sleep(PAUSE_S)
            response = cluster.session.post(f"{cluster.urls['sql']}/query-stream", json={"sql": query})
            return (
                sum(json.loads(line)[0] for line in response.content.splitlines()[1:]) if response.ok else 0
            )

        query = f"SELECT n FROM {name};"
        until("all rows are counted", lambda: counted() == size)
        return name

    def running(aggregate: str, form: str, size: int) -> Cost:
        stream(size, form)
        cost = served(lambda: start(aggregate, form, size))
        cluster.ksql("TERMINATE ALL;")
        return cost

    def scan(count: Callable[[str], int], size: int) -> Cost:
        query, counts = SCAN.format(stream(size)), list[int]()
        cost = served(lambda: counts.append(count(query)))
        assert counts == [size]
        return cost

    def lookups(count: Callable[[list[str]], int], size: int) -> Cost:
        table, counts = start("SUM(amount)", "JSON", 10_000), list[int]()
        queries = [f"SELECT n FROM {table} WHERE region = 'r{at % 5}'" for at in range(size)]
        cost = served(lambda: counts.append(count(queries)))
        cluster.ksql("TERMINATE ALL;")
        assert counts == [size]
        return cost

    peer = duckdb(cluster, SCAN)
    yield Job("a scan", "REST", functools.partial(scan, lambda query: len(by_rest(query))), peer)
    yield Job("a scan", "PostgreSQL", functools.partial(scan, lambda query: by_postgres([query])), peer)
    each_by_rest = functools.partial(lookups, lambda queries: sum(len(by_rest(it)) for it in queries))
    yield Job("pull queries", "REST", each_by_rest, size=200, unit="queries")
    yield Job("pull queries", "PostgreSQL", functools.partial(lookups, by_postgres), size=200, unit="queries")

    count = functools.partial(running, "COUNT(buyer)")
    yield (plain := Job("a running `COUNT`", "REST", functools.partial(count, "JSON"), size=20_000))
    yield from in_formats("a running `COUNT`", "REST", count, plain)
    for call in ("COUNT_DISTINCT(buyer)", "HISTOGRAM(city)", "COLLECT_LIST(buyer)", "COLLECT_SET(buyer)"):
        cost = functools.partial(running, call, "JSON")
        yield Job(f"a running `{call.split('(')[0]}`", "REST", cost, plain, 2, plain.size)


def lake(cluster: Cluster) -> Iterator[Job]:
    def table(form: str, size: int, *options: str, files_max: int = 3) -> Cost:
        # A table has the name of its topic.
        name, url = cluster.name(), ("--url", cluster.urls["lake"])
        cluster.fill(name, size, form)
        cost = of_servers(
            cluster.pids("lake"), lambda: cluster.place.run(OTTLA, "lake", "add", name, *url, *options)
        )
        files = list(cluster.place.path.glob(f"data-lake/**/{name}*/**/*.parquet"))
        assert 0 < len(files) <= files_max, len(files)
        cluster.place.run(OTTLA, "lake", "remove", name, "--purge", *url)
        cluster.ottla("topic", "delete", name, "--yes")
        return cost

    def partitioned(column: str, values: int, size: int) -> Cost:
        options = ("--columns", f"{column} string", "--partition-by", column)
        return table("JSON", size, *options, files_max=3 * values)

    peer = duckdb(cluster, "FROM {0}", "duckdb.parquet")
    yield (plain := Job("a lake table", "command", functools.partial(table, "JSON"), peer))
    yield from in_formats("a lake table", "command", table, plain)
    few = Job("5 partitions", "", functools.partial(partitioned, "region", 5))
    yield Job(
        "a lake table of 100 partitions", "command", functools.partial(partitioned, "city", 100), few, 2
    )
