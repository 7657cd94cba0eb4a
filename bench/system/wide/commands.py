"""The jobs of the commands."""

import functools
import socket
import struct
from collections.abc import Callable, Iterator

from confluent_kafka.admin import (
    AclBinding,
    AclOperation,
    AclPermissionType,
    AdminClient,
    ResourcePatternType,
    ResourceType,
)
from harness import OTTLA, PATIENCE_S, folder, until
from pipelines import broker

from .cluster import FORMATS, Cluster
from .job import Cost, Job, of_command, of_duckdb

SUM = "SELECT city, SUM(amount) AS total FROM {0} GROUP BY city"
FRAME = "SELECT MAX(a) AS a FROM (SELECT {1}(amount) OVER (ORDER BY id {2} PRECEDING) AS a FROM {0}) AS t"
QUERIES = {
    "a moving average": FRAME.format("{0}", "AVG", "ROWS 600"),
    "a moving maximum by a range": FRAME.format("{0}", "MAX", "RANGE 3600"),
    "a join by a range": "SELECT COUNT(*) AS n FROM {0} a JOIN {0} b ON b.id BETWEEN a.id AND a.id + 2",
    "a million groups": "SELECT id, COUNT(*), SUM(amount) FROM {0} GROUP BY id ORDER BY 3 DESC, 1 LIMIT 3",
    "`SELECT *` as CSV": "SELECT * FROM {0}",
}
UNMARKED_QUERIES = {
    "a join by a key": "SELECT SUM(b.amount) AS n FROM {0} a JOIN {0} b ON a.amount = b.id",
    "a sort": "SELECT id, buyer FROM {0} ORDER BY buyer, id",
    "`COUNT(DISTINCT …)`": "SELECT region, COUNT(DISTINCT buyer) AS n FROM {0} GROUP BY region",
}
# The partitions of which each commit of another group has offsets.
COMMITTED_PARTITIONS = 200


def jobs(cluster: Cluster) -> Iterator[Job]:
    yield from writing(cluster)
    yield from reading(cluster)
    yield from querying(cluster)
    yield from listing(cluster)


def in_formats(name: str, interface: str, cost: Callable[[str, int], Cost], plain: Job) -> Iterator[Job]:
    """Gives a job for each format with a schema, beside the one for JSON."""
    for form in FORMATS[1:]:
        yield Job(f"{name}, {form}", interface, functools.partial(cost, form), plain, size=plain.size)


def kcat(cluster: Cluster, *arguments: str) -> Cost:
    return of_command(cluster.place, "kcat", "-q", "-b", cluster.broker, *arguments)


def writing(cluster: Cluster) -> Iterator[Job]:
    def produce(form: str, size: int) -> Cost:
        return cluster.loads[cluster.topic(size, form)]

    def imported(form: str, *options: str) -> Callable[[int], Cost]:
        def cost(size: int) -> Cost:
            file = str(cluster.file(size, form))
            return cluster.with_schemas("import", file, "--topic", cluster.name(), *options)

        return cost

    peer = Job("kcat", "", lambda size: kcat(cluster, "-Plt", cluster.name(), str(cluster.file(size))))
    yield (plain := Job("`produce`", "command", functools.partial(produce, "JSON"), peer))
    yield from in_formats("`produce`", "command", produce, plain)
    yield Job("`import` of CSV", "command", imported("csv"), plain, 3)
    yield Job("`import` of CSV as Avro", "command", imported("csv", "--format", "avro"), plain)
    yield Job("`import` of JSON", "command", imported("json"), plain)


def reading(cluster: Cluster) -> Iterator[Job]:
    def tail(form: str, size: int, partitions: int = 3) -> Cost:
        cost = cluster.with_schemas("tail", cluster.topic(size, form, partitions), "--from-beginning")
        assert cluster.printed() == size
        return cost

    peer = Job("kcat", "", lambda size: kcat(cluster, "-Cet", cluster.topic(size)))
    yield (plain := Job("`tail`", "command", functools.partial(tail, "JSON"), peer))
    yield from in_formats("`tail`", "command", tail, plain)
    few = Job("30 partitions", "", lambda size: tail("JSON", size, 30))
    yield Job("`tail` of 300 partitions", "command", lambda size: tail("JSON", size, 300), few, 1.5)


def duckdb(cluster: Cluster, query: str, file: str = "duckdb.csv") -> Job:
    def cost(size: int) -> Cost:
        source = f"read_json('{cluster.file(size)}')"
        return of_duckdb(f"COPY ({query.format(source)}) TO '{cluster.place.path / file}'")

    return Job("DuckDB", "", cost)


def querying(cluster: Cluster) -> Iterator[Job]:
    def ask(query: str, form: str, size: int) -> Cost:
        return cluster.with_schemas("sql", query.format(cluster.topic(size, form)), "--output", "csv")

    def checked(query: str, peer: Job, size: int) -> Cost:
        peer.cost(size)
        cost = ask(query, "JSON", size)
        ours, theirs = (
            f"SELECT * FROM read_csv('{cluster.place.path / it}')" for it in ("out", "duckdb.csv")
        )
        differs = f"({ours} EXCEPT ALL {theirs}) UNION ALL ({theirs} EXCEPT ALL {ours})"
        of_duckdb(f"SELECT error('the results differ: ' || t::VARCHAR) FROM ({differs}) AS t")
        return cost

    plain = Job("a grouped sum", "`ottla sql`", functools.partial(ask, SUM, "JSON"), duckdb(cluster, SUM))
    yield plain
    for job in in_formats("a grouped sum", "`ottla sql`", functools.partial(ask, SUM), plain):
        job.mark = 0 if job.name.endswith("Schema") else 1
        yield job
    for name, query in (QUERIES | UNMARKED_QUERIES).items():
        peer = duckdb(cluster, query)
        cost = functools.partial(checked, query, peer)
        yield Job(name, "`ottla sql`", cost, peer, 1.5 * (name in QUERIES), 100_000)


def commit(address: str, groups: list[str], partitions: int) -> None:
    """Commits for the topic `wide`. A client for each group would take minutes."""

    def text(value: str) -> bytes:
        return struct.pack(">h", len(value)) + value.encode()

    host, port = address.split(":")
    with socket.create_connection((host, int(port)), PATIENCE_S) as link, link.makefile("rb") as replies:

        def ask(key: int, version: int, body: bytes) -> bytes:
            body = struct.pack(">hhi", key, version, 1) + text("bench") + body
            link.sendall(struct.pack(">i", len(body)) + body)
            return replies.read(int.from_bytes(replies.read(4)))

        def is_committed(group: str) -> bool:
            head = text(group) + struct.pack(">ihqi", -1, 0, -1, 1) + text("wide")
            return ask(8, 2, head + struct.pack(">i", partitions) + offsets).endswith(b"\0\0")

        offsets = b"".join(struct.pack(">iqh", index, 0, 0) for index in range(partitions))
        until("there is a coordinator", lambda: ask(10, 0, text("any"))[4:6] == b"\0\0")
        for group in groups:
            until("it is committed", functools.partial(is_committed, group))


def listing(cluster: Cluster) -> Iterator[Job]:
    def least(run: Callable[[], Cost]) -> Cost:
        return min((run() for _ in range(5)), key=lambda cost: cost.cpu)

    def pair(
        name: str, peer: str, costs: Callable[[int], list[Cost]], mark: int, size: int, unit: str
    ) -> Job:
        both = functools.cache(costs)
        theirs = Job(f"`{peer}`", "", lambda size: both(size)[1])
        return Job(f"`{name}`", "command", lambda size: both(size)[0], theirs, mark, size, unit)

    def on_node(fill: Callable[[str, int], None], *lines: str) -> Callable[[int], list[Cost]]:
        """Each size gets a node of its own, on which the commands in `lines` are run."""

        def costs(size: int) -> list[Cost]:
            with folder() as place:
                authorizer = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"
                node = broker(
                    place, 1, authorizer, "super.users=User:ANONYMOUS", "offsets.topic.num.partitions=50"
                )
                node.tool(f"topics --create --topic wide --partitions {COMMITTED_PARTITIONS}")
                fill(node.broker, size)
                commands = ([OTTLA, *line.split(), "--bootstrap-server", node.broker] for line in lines)
                return [least(functools.partial(of_command, place, *command)) for command in commands]

        return costs

    def commits(address: str, size: int) -> None:
        commit(address, ["mine"], 3)
        commit(
            address, [f"other{at % 500}" for at in range(size // COMMITTED_PARTITIONS)], COMMITTED_PARTITIONS
        )

    def groups(address: str, size: int) -> None:
        commit(address, [f"group{cluster.seed + at}" for at in range(size)], 3)

    def permissions(address: str, size: int) -> None:
        def permission(at: int) -> AclBinding:
            # One user has half of them.
            user = f"User:u{at % 2 and at}"
            topic = (ResourceType.TOPIC, f"t{cluster.seed + at}", ResourcePatternType.LITERAL)
            return AclBinding(*topic, user, "*", AclOperation.READ, AclPermissionType.ALLOW)

        admin = AdminClient({"bootstrap.servers": address})
        for created in admin.create_acls([permission(at) for at in range(size)]).values():
            created.result(PATIENCE_S)

    tool = "kafka-consumer-groups"
    costs = on_node(commits, "group describe mine", f"{tool} --describe --group mine")
    yield pair("group describe", tool, costs, 3, 100_000, "commits")
    yield pair("lag", tool, on_node(groups, "lag", f"{tool} --describe --all-groups"), 0, 200, "groups")
    yield pair(
        "user list", "kafka-acls", on_node(permissions, "user list", "kafka-acls --list"), 3, 700, "ACLs"
    )
