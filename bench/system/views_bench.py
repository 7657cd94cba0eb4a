"""What a change costs a materialized view: with ten times the rows, and on TPC-H beside Flink."""

import argparse
import json
import math
import random
import re
import subprocess
import time
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Any

import duckdb
import pyarrow
from confluent_kafka import Producer
from harness import ROOT, Folder, Node, folder
from measuring import cpu_seconds
from pipelines import broker, read
from sql_servers import Rows, SqlServer
from tpch_tables import KEYS, Change, Tables, plain

# Each view reads `orders` with its customer's city.
JOIN = "FROM orders o JOIN customers c ON o.customer = c.id"
VIEWS = {
    "join": f"SELECT o.id, c.city, o.won {JOIN}",
    "max": f"SELECT c.city, MAX(o.won) AS top {JOIN} GROUP BY 1",
    "top-10": f"SELECT o.id, c.city, o.won {JOIN} ORDER BY o.won DESC, o.id LIMIT 10",
}
# The queries of TPC-H, with the key of each result.
QUERIES = {
    1: ["l_returnflag", "l_linestatus"],
    3: ["l_orderkey"],
    5: ["n_name"],
    10: ["c_custkey"],
    12: ["l_shipmode"],
}
# After the first rows and as many rounds to warm up, so many rounds are measured.
ROUNDS = 3
IDLE_CPU_SHARE = 0.08
PATIENCE_S = 900


@dataclass
class Round:
    changes: list[Change]
    wanted: Rows


@dataclass
class Engine:
    """A process that keeps one query's result up to date."""

    node: Node
    process: subprocess.Popen[bytes]
    key: Callable[[Change], object]
    result: Callable[[], Rows]

    def cost(self, round_: Round) -> float:
        """Returns the CPU-seconds from a round's first change until the result is right."""
        producer = Producer({"bootstrap.servers": self.node.broker, "queue.buffering.max.messages": 0})
        records = [
            (it.table, it.value and json.dumps(it.value), json.dumps(self.key(it), separators=(",", ":")))
            for it in round_.changes
        ]
        spent, used, deadline = 0.0, cpu_seconds(self.process), time.monotonic() + PATIENCE_S
        for record in records:
            producer.produce(*record)
        assert producer.flush(PATIENCE_S) == 0
        while True:
            time.sleep(1)
            step = cpu_seconds(self.process) - used
            if step > IDLE_CPU_SHARE:
                spent += step
            elif are_equal(self.result(), round_.wanted):
                return spent
            used = cpu_seconds(self.process)
            assert self.process.poll() is None and time.monotonic() < deadline, self.node.place.log()

    def changes_per_cpu_second(self, rounds: list[Round]) -> float:
        costs = [self.cost(round_) for round_ in rounds]
        return sum(len(it.changes) for it in rounds[-ROUNDS:]) / sum(costs[-ROUNDS:])


def are_equal(found: Rows, wanted: Rows) -> bool:
    """Each engine has its own digits for an average. No key is one."""

    def cells(rows: Rows) -> list[Any]:
        return [it for row in sorted(tuple(map(plain, row)) for row in rows) for it in row]

    def is_equal(one: object, other: object) -> bool:
        if isinstance(one, float | int) and isinstance(other, float):
            return math.isclose(one, other, rel_tol=1e-9, abs_tol=1e-6)
        return one == other

    ours, theirs = cells(found), cells(wanted)
    return len(ours) == len(theirs) and all(map(is_equal, ours, theirs))


def view(place: Folder, declarations: Iterable[str], query: str) -> Engine:
    node = broker(place, 1, "group.streams.initial.rebalance.delay.ms=0")
    server = SqlServer(node).start()
    server.ksql(";".join([*declarations, f"CREATE MATERIALIZED VIEW answer AS {query}"]))
    return Engine(node, server.process, Change.bare_key, lambda: server.sql("SELECT * FROM answer"))


def flink(place: Folder, tables: Tables, number: int, inputs: list[str]) -> Engine:
    """Flink has its default settings: its state is on the heap, and is not saved."""
    node = broker(place)

    def table(name: str, columns: list[tuple[str, str]], key: list[str]) -> str:
        node.tool(f"topics --create --topic {name}")
        typed = ", ".join(f"{column.upper()} {kind.replace('HUGEINT', 'BIGINT')}" for column, kind in columns)
        fields = "ALL" if name == "answer" else "EXCEPT_KEY"
        return f"""CREATE TABLE {name.upper()} ({typed}, PRIMARY KEY ({", ".join(key).upper()}) NOT ENFORCED)
            WITH ('connector'='upsert-kafka', 'properties.bootstrap.servers'='{node.broker}',
            'topic'='{name}', 'key.format'='json',
            'value.format'='json', 'value.fields-include'='{fields}')"""

    def result() -> Rows:
        latest = {record.key(): record.value() for record in read(node, "answer")}
        return [tuple(json.loads(value).values()) for value in latest.values() if value]

    query = tables.queries[number]
    statements = [table(name, tables.columns(name), KEYS[name]) for name in inputs]
    statements.append(table("answer", tables.columns(query), QUERIES[number]))
    # Flink sorts no stream without a limit, and tells names apart by their case.
    query = query if "LIMIT" in query else query.rsplit("ORDER BY", 1)[0]
    statements.append(
        "INSERT INTO ANSWER " + re.sub(r"'[^']*'|(\w+)", lambda it: (it[1] or "").upper() or it[0], query)
    )
    place.run("javac", "-d", str(place.path), str(ROOT / "bench/loads/FlinkSql.java"))
    java = [
        "java",
        "-Xmx6g",
        "-Dslf4j.internal.verbosity=ERROR",
        "-cp",
        f"{place.path}:{ROOT}/.tools/flink-2.2.0/*",
    ]
    return Engine(node, place.start(*java, "FlinkSql", *statements), lambda it: it.key, result)


def beside_flink(scale: str, numbers: list[int]) -> None:
    print(f"TPC-H at scale {scale}\nquery  changes/CPU-s: ours     Flink  ratio")
    with folder() as place:
        tables = Tables(place, scale)
    history = []
    for round_ in range(1 + 2 * ROUNDS):
        changes = list(tables.changes(round_))
        history.append((changes, {it: tables.database.sql(tables.queries[it]).fetchall() for it in numbers}))

    for number in numbers:
        query = tables.queries[number]
        inputs = [table for table in KEYS if re.search(rf"\b{table}\b", query)]
        rounds = [
            Round([it for it in changes if it.table in inputs], rows[number]) for changes, rows in history
        ]
        with folder() as place:
            declarations = [tables.declaration(table, partitions=1) for table in inputs]
            ours = view(place, declarations, query).changes_per_cpu_second(rounds)
        with folder() as place:
            theirs = flink(place, tables, number, inputs).changes_per_cpu_second(rounds)
        print(f"q{number:<4} {ours:20.0f} {theirs:9.0f} {ours / theirs:6.2f}", flush=True)


def shop(query: str, orders: int, changes: int) -> list[Round]:
    """Returns the first rows of a shop, and rounds in which random orders get another amount."""
    rng, database = random.Random(0), duckdb.connect()
    database.sql(
        f"CREATE TABLE customers AS SELECT id, 'c' || id % 20 AS city FROM range({orders // 10}) t(id)"
    )
    first = [
        Change("customers", {"ID": id_}, {"CITY": city})
        for id_, city in database.sql("FROM customers").fetchall()
    ]
    latest: dict[int, dict[str, int]] = {}
    rounds: list[Round] = []
    for ids in [range(orders), *(rng.sample(range(orders), changes) for _ in range(1 + ROUNDS))]:
        for id_ in ids:
            latest[id_] = {"ID": id_, "CUSTOMER": id_ * 7919 % (orders // 10), "WON": rng.randrange(10**9)}
        database.register("orders", pyarrow.Table.from_pylist(list(latest.values())))
        changed = [Change("orders", {"ID": id_}, latest[id_]) for id_ in ids]
        rounds.append(Round(changed if rounds else first + changed, database.sql(query).fetchall()))
    return rounds


def growth(orders: int, names: list[str]) -> None:
    declarations = [
        f"CREATE TABLE {name} (id BIGINT PRIMARY KEY, {columns}) "
        f"WITH (KAFKA_TOPIC='{name}', FORMAT='JSON', PARTITIONS=1)"
        for name, columns in [("customers", "city STRING"), ("orders", "customer BIGINT, won BIGINT")]
    ]
    print(f"view    µs of CPU per change, among {orders} and {10 * orders} orders   ratio")
    for name in names:
        costs = []
        for size in (orders, 10 * orders):
            with folder() as place:
                rounds = shop(VIEWS[name], size, orders // 2)
                costs.append(1e6 / view(place, declarations, VIEWS[name]).changes_per_cpu_second(rounds))
        print(f"{name:<7} {costs[0]:30.1f} {costs[1]:10.1f} {costs[1] / costs[0]:16.2f}", flush=True)


def main() -> None:
    options = argparse.ArgumentParser(prog="cargo xtask bench --views", description=__doc__)
    options.add_argument("--orders", type=int, default=100_000, help="the smaller number of rows")
    options.add_argument("--views", nargs="*", choices=VIEWS, default=list(VIEWS))
    options.add_argument("--scale", default="0.05", help="TPC-H's scale factor")
    options.add_argument("--queries", nargs="*", type=int, choices=QUERIES, default=list(QUERIES))
    given = options.parse_args()
    if given.views:
        growth(given.orders, given.views)
    if given.queries:
        beside_flink(given.scale, given.queries)


main()
