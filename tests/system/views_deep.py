"""TPC-H's queries as views on two servers. After each round of changes they equal DuckDB's answers."""

import json
import signal
import unittest
from decimal import Decimal

from confluent_kafka import Producer
from harness import PATIENCE_S, folder
from pipelines import broker
from sql_servers import SHORT_SESSIONS, Rows, SqlServer, becomes
from tpch_tables import KEYS, Tables

SCALE = "0.005"
ROUNDS = 3


def rounded(rows: Rows) -> Rows:
    """DuckDB divides in floating point."""
    return [
        tuple(f"{float(it):.9g}" if isinstance(it, Decimal | float | int) else it for it in row)
        for row in rows
    ]


class Tpch(unittest.TestCase):
    def test_each_query_equals_duckdb_after_each_round_of_changes(self) -> None:
        place = self.enterContext(folder())
        tables = Tables(place, SCALE)
        node = broker(place, 1, *SHORT_SESSIONS)
        servers = [SqlServer(node).start() for _ in range(2)]
        producer = Producer({"bootstrap.servers": node.broker, "partitioner": "murmur2_random"})
        for table in KEYS:
            servers[0].ksql(tables.declaration(table, partitions=2))

        for round_ in range(ROUNDS + 1):
            for change in tables.changes(round_):
                key = json.dumps(change.bare_key(), separators=(",", ":"))
                producer.produce(change.table, change.value and json.dumps(change.value), key)
            self.assertEqual(producer.flush(PATIENCE_S), 0)
            if round_ == 0:
                for number, query in tables.queries.items():
                    servers[number % 2].sql(f"CREATE MATERIALIZED VIEW q{number} AS {query}")
            if round_ == ROUNDS:
                servers[1].stop(signal.SIGKILL).start()

            for number, query in tables.queries.items():
                with self.subTest(round=round_, query=number):
                    becomes(
                        lambda number=number: rounded(servers[0].sql(f"SELECT * FROM q{number}")),  # type: ignore[misc]
                        rounded(tables.database.sql(query).fetchall()),
                    )
