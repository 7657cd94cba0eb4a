"""SQL on one broker: delays, a grouped count and sum beside DuckDB, and Nexmark beside Flink."""

import argparse
import collections
import contextlib
import decimal
import json
import math
import os
import random
import socket
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path

from confluent_kafka import OFFSET_END, Consumer, Producer, TopicPartition
from harness import Folder, Node, address, folder, until, voters

LOOKS_MAX = 20
DELAY_SECONDS = 10
ROUNDS = 3
KEYS = 99
# Each gives the topic `{0}_out` a row with the newest `n` for each record of the topic `{0}`.
OUT = "{0}_out WITH (KAFKA_TOPIC='{0}_out') AS SELECT"
CHAINS = {
    "filters": f"""CREATE STREAM {{0}}_a AS SELECT * FROM {{0}} WHERE n >= 0;
        CREATE STREAM {{0}}_b AS SELECT * FROM {{0}}_a WHERE n >= 0;
        CREATE STREAM {OUT} * FROM {{0}}_b WHERE n >= 0;""",
    "aggregate": f"CREATE TABLE {OUT} k, MAX(n) AS n FROM {{0}} GROUP BY k;",
    "join": f"""CREATE TABLE {{0}}_counts AS SELECT k, COUNT(*) AS c FROM {{0}} GROUP BY k;
        CREATE STREAM {OUT} e.k, n, c FROM {{0}} e LEFT JOIN {{0}}_counts t ON e.k = t.k;""",
}
COUNT = "SELECT city, COUNT(*) AS n FROM {} GROUP BY city ORDER BY city"
DUCKDB = f"""import duckdb
duckdb.execute("SET enable_progress_bar = false")
source = "read_json('/dev/stdin', format='newline_delimited', columns={{city: 'VARCHAR'}})"
for city, n in duckdb.execute("{COUNT}".format(source)).fetchall():
    print(f"{{city}},{{n}}")"""
SUM = "SELECT city, SUM(price) AS total FROM {} GROUP BY city ORDER BY city"
# The first line is the time of the query, without the start of Python.
DUCKDB_ON_A_FILE = f"""import duckdb, sys, time
duckdb.execute("SET enable_progress_bar = false")
started = time.perf_counter()
rows = duckdb.execute("{SUM}".format("read_json(?, format='newline_delimited')"), sys.argv[1:]).fetchall()
print(time.perf_counter() - started)
for city, total in rows:
    print(f"{{city}},{{total}}")"""
SUM_RATIO_MAX = 1.2
COLUMNS = {
    "person": "id BIGINT, name STRING, city STRING, region STRING, dt BIGINT, extra STRING",
    "auction": "id BIGINT, seller BIGINT, category BIGINT, dt BIGINT, extra STRING",
    "bid": "auction BIGINT, bidder BIGINT, price BIGINT, dt BIGINT, extra STRING",
}
Q3 = "ON a.seller = p.id WHERE a.category = 10 AND p.region IN ('OR', 'ID', 'CA')"
Q14 = """SELECT auction, bidder, 0.908 * price AS price,
    CASE WHEN dt / 3600000 % 24 BETWEEN 8 AND 18 THEN 'dayTime' ELSE 'nightTime' END AS daytime, dt, extra,
    {0}(extra) - {0}(REPLACE(extra, 'c', '')) AS cs
    FROM bid WHERE 0.908 * price > 1000000 AND 0.908 * price < 50000000"""
TUMBLE = "FROM TABLE(TUMBLE(TABLE {}, DESCRIPTOR(ts), INTERVAL '10' SECONDS))"


@dataclass
class Query:
    """The same question in both dialects. Ours makes a stream unless it has groups."""

    inputs: list[str]
    result: str
    ours: str
    flink: str = ""


QUERIES = {
    "q0": Query(["bid"], COLUMNS["bid"], "SELECT auction, bidder, price, dt, extra FROM bid"),
    "q1": Query(
        ["bid"],
        COLUMNS["bid"].replace("price BIGINT", "price DECIMAL(23, 3)"),
        "SELECT auction, bidder, 0.908 * price AS price, dt, extra FROM bid",
    ),
    "q2": Query(
        ["bid"], "auction BIGINT, price BIGINT", "SELECT auction, price FROM bid WHERE auction % 123 = 0"
    ),
    "q3": Query(
        ["person", "auction"],
        "name STRING, city STRING, region STRING, id BIGINT",
        f"SELECT a.seller, name, city, region, a.id AS id FROM auction a JOIN people p {Q3}",
        f"SELECT name, city, region, a.id FROM auction a JOIN person p {Q3}",
    ),
    "q8": Query(
        ["person", "auction"],
        "person BIGINT, name STRING, starttime BIGINT",
        """SELECT p.id, AS_VALUE(p.id) AS person, MAX(name) AS name, MAX(p.dt / 10000 * 10000) AS starttime
        FROM person p JOIN auction a WITHIN 10 SECONDS GRACE PERIOD 1 DAY ON p.id = a.seller
        WHERE p.dt / 10000 = a.dt / 10000 GROUP BY p.id""",
        f"""SELECT id, name, dt / 10000 * 10000 FROM (SELECT id, name, dt, window_start, window_end
        {TUMBLE.format("person")}) p JOIN (SELECT seller, window_start, window_end {TUMBLE.format("auction")}
        GROUP BY seller, window_start, window_end) a
        ON id = seller AND p.window_start = a.window_start AND p.window_end = a.window_end""",
    ),
    "q11": Query(
        ["bid"],
        "person BIGINT, bids BIGINT, starttime BIGINT",
        """SELECT bidder, AS_VALUE(bidder) AS person, COUNT(*) AS bids, MIN(dt) AS starttime
        FROM bid WINDOW SESSION (10 SECONDS, GRACE PERIOD 0 SECONDS) GROUP BY bidder EMIT FINAL""",
        """SELECT bidder, COUNT(*), MIN(dt) FROM bid WHERE bidder >= 0
        GROUP BY bidder, SESSION(ts, INTERVAL '10' SECOND)""",
    ),
    "q14": Query(
        ["bid"],
        "auction BIGINT, bidder BIGINT, price DECIMAL(23, 3), daytime STRING, dt BIGINT, extra STRING, "
        "cs INT",
        Q14.format("LEN"),
        Q14.format("CHAR_LENGTH"),
    ),
}


@dataclass
class Cost:
    seconds: float
    cpu_seconds: float
    megabytes: float


def measure(command: list[str]) -> tuple[Cost, str]:
    """GNU time measures, since a child of this process would count its memory too."""
    with tempfile.NamedTemporaryFile("r") as report:
        timed = ["time", "--format=%e %U %S %M", f"--output={report.name}", *command]
        output = subprocess.run(timed, stdout=subprocess.PIPE, text=True, check=True).stdout
        seconds, user, system, kilobytes = map(float, report.read().split())
    return Cost(seconds, user + system, kilobytes / 1024), output


@contextlib.contextmanager
def serving(place: Folder, command: list[str], listener: str) -> Iterator[int]:
    """Gives the id of a process once it listens."""
    process, (host, port) = place.start(*command), listener.split(":")

    def listens() -> bool:
        assert process.poll() is None, place.log()
        with socket.create_connection((host, int(port))):
            return True

    try:
        until(f"{listener} listens", listens)
        yield process.pid
    finally:
        process.terminate()
        process.wait()


def cpu_seconds(pid: int) -> float:
    fields = Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def events(count: int) -> Iterator[tuple[str, str]]:
    """Nexmark's mix of 1 person, 3 auctions and 46 bids, 7 ms apart, so that no gap is exactly 10 s."""
    rng, start = random.Random(0), int(time.time() * 1000) - count * 7 - 100_000
    for n in range(count):
        people, row = n // 50 + 1, {"dt": start + n * 7, "extra": rng.randbytes(30).hex()}
        somebody = rng.randrange(max(0, people - 100), people)
        if n % 50 == 0:
            place = {"city": f"c{rng.randrange(10)}", "region": rng.choice(["OR", "ID", "CA", "WA", "AZ"])}
            yield "person", f"{people - 1}|" + json.dumps({"id": people - 1, "name": f"p{n}", **place, **row})
        elif n % 50 < 4:
            yield "auction", json.dumps({"id": n, "seller": somebody, "category": rng.randint(10, 14), **row})
        else:
            bid = {"auction": rng.randrange(people * 3), "price": int(10 ** rng.uniform(2, 8))}
            yield "bid", json.dumps({"bidder": somebody, **bid, **row})
    # A late bid closes the last sessions.
    yield "bid", json.dumps({"auction": 1, "bidder": -1, "price": 1, "dt": start + count * 7 + 60_000})


def nexmark_lines(count: int) -> dict[str, list[str]]:
    lines: dict[str, list[str]] = collections.defaultdict(list)
    for topic, line in events(count):
        lines[topic].append(line + "\n")
    return lines


@dataclass
class Site:
    binary: str
    place: Folder
    bootstrap: str

    def create(self, topic: str, partitions: int = 1) -> None:
        options = ["--bootstrap-server", self.bootstrap, "--topic", topic, "--partitions", str(partitions)]
        measure([self.binary, "kafka-topics", "--create", *options])

    def fill(self, topic: str, blocks: Iterable[str], *options: str) -> None:
        command = ["kcat", "-P", "-b", self.bootstrap, "-t", topic, *options]
        with subprocess.Popen(command, stdin=subprocess.PIPE, text=True) as kcat:
            assert kcat.stdin
            kcat.stdin.writelines(blocks)
        assert kcat.returncode == 0

    def rows(self, topic: str) -> collections.Counter[int]:
        """The hashes of a topic's values, whatever the case of names and the spelling of numbers."""
        rows: collections.Counter[int] = collections.Counter()
        command = ["kcat", "-Ceq", "-b", self.bootstrap, "-t", topic]
        with subprocess.Popen(command, stdout=subprocess.PIPE) as kcat:
            for line in filter(bytes.strip, kcat.stdout or []):
                row = json.loads(line, parse_float=decimal.Decimal)
                rows[hash(frozenset((name.lower(), value) for name, value in row.items()))] += 1
        return rows

    def grouped_sum(self, topic: str, blocks: Iterable[str]) -> None:
        """Compares the best of some rounds, in which both read the same records from the page cache."""
        file = self.place.path / "orders.json"
        with file.open("w", encoding="utf-8") as written:
            written.writelines(blocks)
        options = ["--bootstrap-server", self.bootstrap, "--output", "csv"]
        ours, theirs = [], []
        for _ in range(ROUNDS):
            cost, rows = measure([self.binary, "sql", *options, SUM.format(topic)])
            ours.append(cost)
            cost, expected = measure([sys.executable, "-c", DUCKDB_ON_A_FILE, str(file)])
            theirs.append(Cost(float(expected.split()[0]), cost.cpu_seconds, cost.megabytes))
            for row, other in zip(rows.splitlines()[1:], expected.splitlines()[1:], strict=True):
                (city, total), (other_city, other_total) = row.split(","), other.split(",")
                assert city == other_city and math.isclose(float(total), float(other_total)), (row, other)
        print(f"grouped sum of {file.stat().st_size / 1e6:.0f} MB       s   CPU-s      MB")
        best = [min(costs, key=lambda cost: cost.seconds) for costs in (ours, theirs)]
        for name, cost in zip(["ours, 4 partitions", "DuckDB, a file"], best, strict=True):
            print(f"{name:<22} {cost.seconds:6.2f} {cost.cpu_seconds:7.2f} {cost.megabytes:7.0f}")
        print(f"time, ours to theirs: {best[0].seconds / best[1].seconds:.2f} (the mark is {SUM_RATIO_MAX})")
        file.unlink()

    def grouped_count_and_sum(self, megabytes: int) -> None:
        rng = random.Random(0)
        order = '{{"id":{},"city":"도시 {}","price":{:.2f},"tags":["a","b"],"note":"{}"}}\n'.format
        block = "".join(
            order(n, rng.randrange(100), rng.random() * 99, rng.randbytes(60).hex()) for n in range(5_000)
        )
        print("grouped count      ours, s      MB | kcat into DuckDB, s      MB | time, ours to theirs")
        for size in (max(1, megabytes // 10), megabytes):
            topic = f"orders_{size}"
            self.create(topic, 4)
            blocks = [block] * max(1, size * 10**6 // len(block.encode()))
            self.fill(topic, blocks)
            options = ["--bootstrap-server", self.bootstrap, "--output", "csv"]
            ours, rows = measure([self.binary, "sql", *options, COUNT.format(topic)])
            pipe = 'kcat -Ceq -b "$0" -t "$1" -X fetch.wait.max.ms=10 | "$2" -c "$3"'
            theirs, expected = measure(["sh", "-c", pipe, self.bootstrap, topic, sys.executable, DUCKDB])
            assert rows.splitlines()[1:] == expected.splitlines(), "the counts differ"
            print(
                f"{size:>10} MB {ours.seconds:12.2f} {ours.megabytes:7.0f} | {theirs.seconds:19.2f}"
                f" {theirs.megabytes:7.0f} | {ours.seconds / theirs.seconds:.2f}"
            )
        self.grouped_sum(topic, blocks)

    def by_flink(self, sink: str, query: Query, prefix: str = "") -> Cost:
        kafka = f"'connector'='kafka', 'properties.bootstrap.servers'='{self.bootstrap}', 'format'='json'"
        source = f"{kafka}, 'scan.startup.mode'='earliest-offset', 'scan.bounded.mode'='latest-offset'"
        times = "ts AS TO_TIMESTAMP_LTZ(dt, 3), WATERMARK FOR ts AS ts - INTERVAL '4' SECOND"
        statements = [
            f"CREATE TABLE {name} ({COLUMNS[name]}, {times}) WITH ({source}, 'topic'='{prefix}{name}')"
            for name in query.inputs
        ]
        statements.append(f"CREATE TABLE sink ({query.result}) WITH ({kafka}, 'topic'='{sink}')")
        statements.append(f"INSERT INTO sink {query.flink or query.ours}")
        self.create(sink)
        class_path = f"{self.place.path}:.tools/flink-2.2.0/*"
        java = ["java", "-Xmx1g", "-Dslf4j.internal.verbosity=ERROR", "-cp", class_path]
        return measure([*java, "FlinkSql", *statements])[0]

    @contextlib.contextmanager
    def server(self, service_id: str, script: str) -> Iterator[int]:
        """Gives the id of a SQL server's process once it has run the script."""
        url = f"http://{(listener := address())}"
        keys = [f"listeners={url}", f"bootstrap.servers={self.bootstrap}", f"ksql.service.id={service_id}"]
        keys.append(f"ksql.streams.state.dir={self.place.path}/state")
        command = [self.binary, "ksql-server-start", *(f"--override={key}" for key in keys)]
        with serving(self.place, command, listener) as pid:
            measure([self.binary, "ksql", url, "--execute", script])
            yield pid

    def by_ours(self, sink: str, query: Query, expected: collections.Counter[int] | None) -> Cost:
        """Ends when the sink has the expected rows, or any if none are known."""
        script = "SET 'auto.offset.reset'='earliest';"
        for name in query.inputs:
            source = f"WITH (KAFKA_TOPIC='{name}', VALUE_FORMAT='JSON', TIMESTAMP='dt');"
            script += f"CREATE STREAM {name} ({COLUMNS[name]}) {source}"
        keyed = COLUMNS["person"].replace("id BIGINT", "id BIGINT PRIMARY KEY")
        script += f"CREATE TABLE people ({keyed}) WITH (KAFKA_TOPIC='person', FORMAT='JSON', TIMESTAMP='dt');"
        kind = "TABLE" if "GROUP BY" in query.ours else "STREAM"
        script += f"CREATE {kind} result WITH (KAFKA_TOPIC='{sink}') AS {query.ours};"
        with self.server(sink, script) as pid:
            for _ in range(LOOKS_MAX):
                # The sink is read when the query has been idle for longer than a commit's interval.
                used = -1.0
                while cpu_seconds(pid) - used > 0.15:
                    used = cpu_seconds(pid)
                    time.sleep(3)
                peak = Path(f"/proc/{pid}/status").read_text().split("VmHWM:")[1].split()[0]
                cost, rows = Cost(0, cpu_seconds(pid), int(peak) / 1024), self.rows(sink)
                if expected is None and rows:
                    return cost
                # The topic of a table has a row again for each of its updates.
                if expected and (rows.keys() == expected.keys() if kind == "TABLE" else rows == expected):
                    return cost
        raise AssertionError(f"{sink}: its {len(rows)} rows differ from the peer's")

    def delays_ms(self, name: str, rate: int) -> list[float]:
        """Sends keyed records to the topic `name`, and returns the time until `name`_out shows each."""
        consumer = Consumer({"bootstrap.servers": self.bootstrap, "group.id": name, "fetch.wait.max.ms": 100})
        consumer.assign([TopicPartition(f"{name}_out", partition, OFFSET_END) for partition in range(3)])
        consumer.poll(1)
        settings = {"partitioner": "murmur2_random", "linger.ms": 0}
        producer = Producer({"bootstrap.servers": self.bootstrap, **settings})
        waiting: dict[bytes, collections.deque[int]] = collections.defaultdict(collections.deque)
        delays: list[float] = []
        sent, began = 0, time.monotonic()
        while len(delays) < rate * DELAY_SECONDS:
            while sent < rate * min(DELAY_SECONDS, time.monotonic() - began):
                key, now = f"k{sent % KEYS}".encode(), time.monotonic_ns()
                producer.produce(name, json.dumps({"n": now}), key)
                waiting[key].append(now)
                sent += 1
            for row in consumer.consume(1_000, 0.001):
                # A row of a table stands for the earlier records of its key too.
                times, newest = waiting[row.key()], json.loads(row.value())["N"]
                while times and times[0] <= newest:
                    delays.append((time.monotonic_ns() - times.popleft()) / 1e6)
            assert time.monotonic() - began < 10 * DELAY_SECONDS, "rows are missing"
        producer.flush()
        consumer.close()
        return delays

    def median_delays_ms(self, name: str) -> list[float]:
        """Returns the median delay of a chain at 1 and at 1,000 records a second."""
        source = f"WITH (KAFKA_TOPIC='{name}_in', VALUE_FORMAT='JSON', PARTITIONS=3)"
        script = f"CREATE STREAM {name}_in (k STRING KEY, n BIGINT) {source};"
        with self.server(name, script + CHAINS[name].format(f"{name}_in")):
            return [statistics.median(self.delays_ms(f"{name}_in", rate)) for rate in (1, 1_000)]

    def fill_nexmark(self, lines: dict[str, list[str]]) -> None:
        for topic in COLUMNS:
            self.create(topic)
            self.fill(topic, lines[topic], *(["-K|"] if topic == "person" else []))

    def nexmark(self, count: int, names: list[str]) -> None:
        lines = nexmark_lines(count)
        self.fill_nexmark(lines)
        measure(["javac", "-d", str(self.place.path), "bench/loads/FlinkSql.java"])
        self.create("one-bid")
        self.fill("one-bid", lines["bid"][:1])
        start = self.by_flink("flink-start", QUERIES["q0"], "one-").cpu_seconds
        print(f"Nexmark, {count} events. Flink's start, {start:.1f} CPU-seconds, is not counted.")
        print("query  records/CPU-s: ours     Flink  ratio | MB: ours  Flink  ratio | rows")
        for name in names:
            query = QUERIES[name]
            theirs, rows = self.by_flink(f"flink-{name}", query), self.rows(f"flink-{name}")
            assert rows, f"{name}: Flink has given no rows"
            ours = self.by_ours(f"ours-{name}", query, rows)
            records = sum(len(lines[topic]) for topic in query.inputs)
            fast, slow = records / ours.cpu_seconds, records / max(theirs.cpu_seconds - start, 0.01)
            print(
                f"{name:<5} {fast:20.0f} {slow:9.0f} {fast / slow:6.1f} | {ours.megabytes:8.0f}"
                f" {theirs.megabytes:6.0f} {ours.megabytes / theirs.megabytes:6.2f} | {len(rows)}, equal",
                flush=True,
            )


@contextlib.contextmanager
def site_of(binary: str) -> Iterator[Site]:
    with folder() as place:
        node = Node(place, 1)
        node.binary = str(Path(binary).absolute())
        node.configure(
            voters(node),
            "process.roles=broker,controller",
            "controller.listener.names=CONTROLLER",
            "offsets.topic.replication.factor=1",
            "transaction.state.log.replication.factor=1",
            "transaction.state.log.min.isr=1",
            "group.streams.initial.rebalance.delay.ms=0",
        ).format()
        yield Site(node.binary, place, node.start().ready().broker)


def delays(sites: list[Site]) -> None:
    print("from a record to its row, p50 in ms, at 1/s and at 1,000/s" + " | before" * (len(sites) - 1))
    for name in CHAINS:
        medians = ["{:9.1f} {:9.1f}".format(*site.median_delays_ms(name)) for site in sites]
        print(f"{name:<10}", " |".join(medians), flush=True)


def nexmark_beside(ours: Site, before: Site, count: int, names: list[str]) -> None:
    """Compares the best of some rounds with that of an earlier build, on a broker of its own."""
    lines = nexmark_lines(count)
    ours.fill_nexmark(lines)
    before.fill_nexmark(lines)
    print(f"Nexmark, {count} events\nquery  records/CPU-s: ours    before  ratio")
    for name in names:
        query, new, old = QUERIES[name], [], []
        for sink in (f"{name}-{number}" for number in range(ROUNDS)):
            old.append(before.by_ours(sink, query, None).cpu_seconds)
            new.append(ours.by_ours(sink, query, before.rows(sink)).cpu_seconds)
        records = sum(len(lines[topic]) for topic in query.inputs)
        rates = f"{records / min(new):20.0f} {records / min(old):9.0f}"
        print(f"{name:<5} {rates} {min(old) / min(new):6.2f}", flush=True)


def main() -> None:
    options = argparse.ArgumentParser(prog="cargo xtask bench --sql", description=__doc__)
    options.add_argument("binary")
    options.add_argument("--before", help="an earlier build, as the peer of the delays and of Nexmark")
    options.add_argument("--no-delays", action="store_true")
    options.add_argument("--megabytes", type=int, default=1_000, help="for the grouped queries; 0 skips them")
    options.add_argument("--events", type=int, default=2_000_000, help="for Nexmark; 0 skips it")
    options.add_argument("--queries", nargs="+", choices=QUERIES, default=list(QUERIES))
    given = options.parse_args()
    os.environ["RUST_LOG"] = "error"
    with contextlib.ExitStack() as stack:
        site = stack.enter_context(site_of(given.binary))
        before = stack.enter_context(site_of(given.before)) if given.before else None
        if not given.no_delays:
            delays([site, before] if before else [site])
        if given.megabytes:
            site.grouped_count_and_sum(given.megabytes)
        if given.events and before:
            nexmark_beside(site, before, given.events, given.queries)
        elif given.events:
            site.nexmark(given.events, given.queries)


main()
