"""TPC-H's queries as views on two servers. After each round of changes they equal DuckDB's answers."""

import json
import signal
import unittest
from datetime import date
from decimal import Decimal
from pathlib import Path
from typing import Any

import duckdb
from confluent_kafka import Producer
from harness import PATIENCE_S, folder
from pipelines import broker
from readers import ENGINES
from sql_servers import SHORT_SESSIONS, Rows, SqlServer, becomes

SCALE = "0.005"
ROUNDS = 3
KEYS = {
    "region": ["r_regionkey"],
    "nation": ["n_nationkey"],
    "supplier": ["s_suppkey"],
    "customer": ["c_custkey"],
    "part": ["p_partkey"],
    "partsupp": ["ps_partkey", "ps_suppkey"],
    "orders": ["o_orderkey"],
    "lineitem": ["l_orderkey", "l_linenumber"],
}
# Each changes a tenth of its table's rows, and another tenth in the next round.
CHANGES = {
    "supplier": "s_nationkey = (s_nationkey + 7) % 25, s_acctbal = s_acctbal + 100",
    "customer": "c_nationkey = (c_nationkey + 3) % 25, c_mktsegment = 'BUILDING'",
    "part": "p_size = 15, p_brand = 'Brand#23', p_container = 'MED BOX', p_name = 'forest ' || p_name",
    "partsupp": "ps_supplycost = ps_supplycost + 1.5",
    "orders": "o_orderdate = o_orderdate + 200, o_orderstatus = 'F'",
    "lineitem": "l_quantity = l_quantity + 20, l_shipdate = l_shipdate - 90, l_discount = 0.06",
}


def plain(value: object) -> object:
    """Spells a value as SQL's JSON does."""
    if isinstance(value, date):
        return (value - date(1970, 1, 1)).days
    return float(value) if isinstance(value, Decimal) else value


def rounded(rows: Rows) -> Rows:
    """DuckDB divides in floating point."""
    return [
        tuple(f"{float(it):.9g}" if isinstance(it, Decimal | float | int) else it for it in row)
        for row in rows
    ]


class Tpch(unittest.TestCase):
    def test_each_query_equals_duckdb_after_each_round_of_changes(self) -> None:
        place = self.enterContext(folder())
        script = Path(__file__).with_name("tpch.py")
        place.run(f"{ENGINES}/lake-readers/bin/python", str(script), SCALE, str(place.path))
        node = broker(place, 1, *SHORT_SESSIONS)
        servers = [SqlServer(node).start() for _ in range(2)]
        self.producer = Producer({"bootstrap.servers": node.broker, "partitioner": "murmur2_random"})
        self.database = duckdb.connect()
        for table, key in KEYS.items():
            # At this scale the generator repeats keys of `partsupp`.
            rows = f"SELECT DISTINCT ON ({', '.join(key)}) * FROM '{place.path}/{table}.parquet'"
            self.database.sql(f"CREATE TABLE {table} AS {rows}")
            kinds = self.database.sql(f"SELECT column_name, column_type FROM (DESCRIBE {table})").fetchall()
            columns = ", ".join(f"{name} {kind}{' PRIMARY KEY' * (name in key)}" for name, kind in kinds)
            options = f"KAFKA_TOPIC='{table}', FORMAT='JSON', PARTITIONS=2"
            servers[0].ksql(f"CREATE TABLE {table} ({columns}) WITH ({options})")
            self.send(table, "true")

        queries = {number: (place.path / f"{number}.sql").read_text() for number in range(1, 23)}
        for number, query in queries.items():
            servers[number % 2].sql(f"CREATE MATERIALIZED VIEW q{number} AS {query}")

        for round_ in range(ROUNDS + 1):
            if round_ > 0:
                self.change(round_)
            if round_ == ROUNDS:
                servers[1].stop(signal.SIGKILL).start()
            for number, query in queries.items():
                with self.subTest(round=round_, query=number):
                    becomes(
                        lambda number=number: rounded(servers[0].sql(f"SELECT * FROM q{number}")),  # type: ignore[misc]
                        rounded(self.database.sql(query).fetchall()),
                    )

    def change(self, round_: int) -> None:
        for table, change in CHANGES.items():
            share = f"hash({', '.join(KEYS[table])}, {round_})"
            self.database.sql(f"UPDATE {table} SET {change} WHERE {share} % 10 = 0")
            self.send(table, f"{share} % 10 = 0")
            self.send(table, f"{share} % 50 = 1", is_deletion=True)
            self.database.sql(f"DELETE FROM {table} WHERE {share} % 50 = 1")

    def send(self, table: str, condition: str, is_deletion: bool = False) -> None:
        rows: list[dict[str, Any]] = (
            self.database.sql(f"FROM {table} WHERE {condition}").to_arrow_table().to_pylist()
        )
        for row in rows:
            key = {name.upper(): row.pop(name) for name in KEYS[table]}
            value = json.dumps({name.upper(): plain(value) for name, value in row.items()})
            whole = key if len(key) > 1 else next(iter(key.values()))
            self.producer.produce(
                table, None if is_deletion else value, json.dumps(whole, separators=(",", ":"))
            )
        self.assertEqual(self.producer.flush(PATIENCE_S), 0)
