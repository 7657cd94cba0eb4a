"""The types that `ottla import` finds reach SQL and the lake."""

import io
import json
from datetime import UTC, date, datetime
from decimal import Decimal

import fastavro
import requests
from harness import OTTLA, PATIENCE_S, has
from pipelines import read
from readers import Readers, column

MARCH = """id,Order Date,seen,paid at,price,zip,메모,done
1,25.03.2026,2026-03-25 14:05,2026-03-25T14:05:00.123+09:00,10.00,007,,true
2,26.03.2026,2026-03-26,2026-03-26T00:00:00Z,-,A1,,false
"""
APRIL = """id,Order Date,seen,paid at,price,zip,메모,done
3,2026-04-01,,,"1,234,567.5",12.50,7,
"""


class Imports(Readers):
    def load(self, topic: str, text: str, *options: str, code: int = 0) -> str:
        (self.place.path / topic).write_text(text)
        cluster = ["--bootstrap-server", self.node.broker, "--schema-registry", self.registry]
        return self.place.run(OTTLA, "import", topic, "--topic", topic, *cluster, *options, code=code)

    def schema(self, topic: str) -> requests.Response:
        return requests.get(f"{self.registry}/subjects/{topic}-value/versions/latest", timeout=PATIENCE_S)

    def test_whole_amounts_with_decimals_stay_fractional(self) -> None:
        self.load("refunds", "id,amount,seats\n1,0.00,1\n2,25.00,2\n")
        shares = self.sql("SELECT amount / seats AS share FROM refunds WHERE id = 2")
        self.assertEqual(shares, [{"share": Decimal("12.5")}])
        self.lake.add("refunds")
        self.load("refunds", "id,amount,seats\n3,12.50,1\n")
        self.becomes([0, 25, 12.5], lambda: column(self.lake.rows("refunds"), "amount"))

    def test_avro_keeps_dates_timestamps_and_decimals(self) -> None:
        has(self.load("orders", MARCH, "--format=avro", "--key=id"), "price decimal(18,2)", "Registered")
        self.load("orders", APRIL, "--key=id")
        expected = {
            "id": [1, 2, 3],
            "Order_Date": [date(2026, 3, 25), date(2026, 3, 26), date(2026, 4, 1)],
            "seen": [datetime.fromisoformat("2026-03-25T14:05"), datetime.fromisoformat("2026-03-26"), None],
            "paid_at": [datetime(2026, 3, 25, 5, 5, 0, 123000, UTC), datetime(2026, 3, 26, tzinfo=UTC), None],
            "price": [Decimal("10.00"), None, Decimal("1234567.50")],
            "zip": ["007", "A1", "12.50"],
            "메모": [None, None, "7"],
            "done": [True, False, None],
        }
        self.lake.add("orders")
        schema = json.loads(self.schema("orders").json()["schema"])
        values = [io.BytesIO(record.value()[5:]) for record in read(self.node, "orders")]
        for rows in self.lake.rows("orders"), [fastavro.schemaless_reader(value, schema) for value in values]:
            self.assertEqual({name: column(rows, name) for name in expected}, expected)

        described = self.ask("DESCRIBE orders", "csv").stdout.upper()
        has(described, "ORDER_DATE,DATE", "SEEN,TIMESTAMP", "PAID_AT,TIMESTAMP", "DECIMAL(18, 2)")
        totals = self.sql("SELECT SUM(price) AS total FROM orders WHERE order_date >= DATE '2026-03-25'")
        self.assertEqual(totals, [{"total": Decimal("1234577.50")}])

    def test_a_json_array_gets_a_schema_too(self) -> None:
        objects = [
            {"day": "2026-03-25", "at": "2026-03-25 14:05:00.123456789Z", "n": 1.25, "tags": ["a"], "x": 1},
            {"day": None, "n": 2, "x": "one"},
        ]
        self.load("array", json.dumps(objects, indent=2), "--format=avro")
        self.lake.add("array")
        rows = self.lake.rows("array")
        self.assertEqual(column(rows, "day"), [date(2026, 3, 25), None])
        self.assertEqual(column(rows, "n"), [Decimal("1.25"), Decimal(2)])
        self.assertEqual(column(rows, "tags"), ['["a"]', None])
        self.assertEqual(column(rows, "x"), ["1", "one"])

    def test_a_refusal_leaves_neither_schema_nor_record(self) -> None:
        self.load("plain", "n\n1\n")
        has(self.load("plain", "n\n2\n", "--format=avro", code=1), "has records and no schema")
        self.assertEqual(self.schema("plain").status_code, 404)
        lonely = ["import", "plain", "--topic=lonely", "--format=avro", "-b", self.node.broker]
        has(self.place.run(OTTLA, *lonely, code=1), "needs a registry")

        self.load("cents", "n\n1.25\n", "--format=avro")
        refusal = self.load("cents", '[{"n": 2}, {"n": 0.125}]', "--format=avro", code=1)
        has(refusal, "object 2", "decimal(18, 2)", "Nothing was sent")
        self.assertEqual([len(read(self.node, topic)) for topic in ("plain", "cents")], [1, 1])
