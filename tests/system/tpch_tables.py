"""TPC-H's tables in DuckDB, with their queries and rounds of changes."""

from collections.abc import Iterator
from dataclasses import dataclass
from datetime import date
from decimal import Decimal
from pathlib import Path
from typing import Any

import duckdb
from harness import Folder
from readers import ENGINES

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


@dataclass
class Change:
    table: str
    key: dict[str, Any]
    # The other columns, or None for a deletion.
    value: dict[str, Any] | None

    def bare_key(self) -> object:
        """SQL's JSON has no object around a key of one column."""
        return self.key if len(self.key) > 1 else next(iter(self.key.values()))


def plain(value: object) -> object:
    """Spells a value for JSON."""
    if isinstance(value, date):
        return value.isoformat()
    return float(value) if isinstance(value, Decimal) else value


class Tables:
    def __init__(self, place: Folder, scale: str) -> None:
        script = Path(__file__).with_name("tpch.py")
        place.run(f"{ENGINES}/lake-readers/bin/python", str(script), scale, str(place.path))
        self.queries = {number: (place.path / f"{number}.sql").read_text() for number in range(1, 23)}
        self.database = duckdb.connect()
        for table, key in KEYS.items():
            # At a small scale the generator repeats keys of `partsupp`.
            rows = f"SELECT DISTINCT ON ({', '.join(key)}) * FROM '{place.path}/{table}.parquet'"
            self.database.sql(f"CREATE TABLE {table} AS {rows}")

    def columns(self, relation: str) -> list[tuple[str, str]]:
        """Returns the names and types of a table's or a query's columns."""
        return [(name, kind) for name, kind, *_ in self.database.sql(f"DESCRIBE {relation}").fetchall()]

    def declaration(self, table: str, partitions: int) -> str:
        key = KEYS[table]
        columns = ", ".join(
            f"{name} {kind}{' PRIMARY KEY' * (name in key)}" for name, kind in self.columns(table)
        )
        options = f"KAFKA_TOPIC='{table}', FORMAT='JSON', PARTITIONS={partitions}"
        return f"CREATE TABLE {table} ({columns}) WITH ({options})"

    def changes(self, round_: int) -> Iterator[Change]:
        """Makes the changes of a round, and gives them. Round 0 inserts the first rows."""
        if round_ == 0:
            for table in KEYS:
                yield from self.rows(table, "true")
            return
        for table, change in CHANGES.items():
            share = f"hash({', '.join(KEYS[table])}, {round_})"
            self.database.sql(f"UPDATE {table} SET {change} WHERE {share} % 10 = 0")
            yield from self.rows(table, f"{share} % 10 = 0")
            yield from (Change(table, row.key, None) for row in self.rows(table, f"{share} % 50 = 1"))
            self.database.sql(f"DELETE FROM {table} WHERE {share} % 50 = 1")

    def rows(self, table: str, condition: str) -> Iterator[Change]:
        for row in self.database.sql(f"FROM {table} WHERE {condition}").to_arrow_table().to_pylist():
            key = {name.upper(): row.pop(name) for name in KEYS[table]}
            yield Change(table, key, {name.upper(): plain(value) for name, value in row.items()})
