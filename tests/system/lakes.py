"""The lake loses nothing silently, whatever happens to topics, clusters and catalogs."""

import json
import threading
from datetime import UTC, datetime
from decimal import Decimal
from http.server import BaseHTTPRequestHandler, HTTPServer
from typing import Any, ClassVar

from harness import has, until
from pipelines import broker, send, struct
from pyiceberg.exceptions import CommitFailedException
from pyiceberg.partitioning import PartitionSpec
from pyiceberg.schema import Schema
from pyiceberg.table import CommitTableRequest
from pyiceberg.table.metadata import new_table_metadata
from pyiceberg.table.sorting import UNSORTED_SORT_ORDER
from pyiceberg.table.update import update_table_metadata
from readers import Lake, Readers, Row, column


class Catalog(BaseHTTPRequestHandler):
    """Iceberg's REST, with PyIceberg's rules for commits."""

    tables: ClassVar[dict[str, Any]] = {}

    def do_GET(self) -> None:
        request = json.loads(self.rfile.read(int(self.headers["Content-Length"] or 0)) or "{}")
        try:
            code, body = 200, self.answer(self.path.split("?")[0], request)
        except (KeyError, CommitFailedException) as error:
            code = 404 if isinstance(error, KeyError) else 409
            body = {"error": {"message": str(error), "type": "", "code": code}}
        self.send_response_only(code)
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())

    def do_POST(self) -> None:
        self.do_GET()

    def answer(self, path: str, request: Row) -> Row:
        if "/tables" not in path:
            return {"defaults": {}, "overrides": {}}
        if "schema" in request:
            path += f"/{request['name']}"
            self.tables[path] = new_table_metadata(
                Schema.model_validate(request["schema"]),
                PartitionSpec(),
                UNSORTED_SORT_ORDER,
                request["location"],
            )
        elif request:
            for field in (
                it for update in request["updates"] for it in update.get("spec", {}).get("fields", [])
            ):
                field["field-id"] = field.get("field-id") or self.tables[path].last_partition_id + 1
            commit = CommitTableRequest.model_validate_json(json.dumps(request))
            for requirement in commit.requirements:
                requirement.validate(self.tables[path])
            self.tables[path] = update_table_metadata(self.tables[path], commit.updates)
        return {
            "metadata-location": f"{self.tables[path].location}/json",
            "metadata": json.loads(self.tables[path].model_dump_json()),
        }


class Lakes(Readers):
    def test_what_was_read_of_a_recreated_topic_is_kept(self) -> None:
        send(self.node, "again", ['{"n":1}'])
        self.lake.add("again", "--commit-ms=600000")
        send(self.node, "again", ['{"n":2}'])
        until("it is read", lambda: (it := self.lake.status("again"))["lag"] == it["progress"] == 1)
        self.node.tool("topics --delete --topic again")
        send(self.node, "again", ['{"n":3}'])
        until("it tells", lambda: "replaced" in str(self.lake.status("again")["last_error"]))
        self.assertEqual(sorted(column(self.lake.land("again", '{"n":4}'), "n")), [1, 2, 3, 4])

    def lake_with_catalog(self, node: int, *lines: str) -> Lake:
        server = self.enterContext(HTTPServer(("127.0.0.1", 0), Catalog))
        threading.Thread(target=server.serve_forever, daemon=True).start()
        self.addCleanup(server.shutdown)
        catalog = f"catalog=http://127.0.0.1:{server.server_port}"
        return Lake(broker(self.place, node), catalog, f"warehouse=own-{node}", *lines).start()

    def test_a_snapshot_from_before_a_widening_keeps_its_numbers(self) -> None:
        lake = self.lake_with_catalog(4)
        lake.land("w", '{"n":1,"in":{"n":1}}')
        first = lake.table("w").current_snapshot().snapshot_id
        lake.land("w", '{"n":2.5,"in":{"n":2.5},"later":1}')
        self.assertEqual(lake.table("w").scan(snapshot_id=first).to_arrow()["n"].to_pylist(), [1])

        lake.stop().table("w").manage_snapshots().set_current_snapshot(first).commit()
        rows = lake.start().land("w", '{"n":3,"in":{"n":3}}')
        self.assertEqual([(it["n"], it["in"]["n"]) for it in rows], [(1, 1), (2.5, 2.5), (3, 3)])
        self.assertEqual(column(rows, "later"), [None, 1, None])

    def test_an_owners_rollback_tag_and_partitions_hold(self) -> None:
        lake = self.lake_with_catalog(2, "snapshot.retention.ms=1000")
        lake.land("t", '{"n":1}')
        first = lake.table("t").current_snapshot().snapshot_id
        lake.table("t").manage_snapshots().create_tag(first, "audit").commit()
        lake.land("t", '{"n":2}', "bad")
        lake.stop().table("t").manage_snapshots().set_current_snapshot(first).commit()
        lake.table("t").update_spec().add_identity("n").commit()
        lake.table("t").transaction().set_properties(
            {"history.expire.min-snapshots-to-keep": "2"}
        ).commit_transaction()
        lake.start().land("t", '{"n":3}')
        lake.land("t", '{"n":4}')
        self.assertEqual(column(lake.land("t", '{"n":5}'), "n"), [1, 2, 3, 4, 5])
        self.becomes(3, lambda: len(lake.table("t").snapshots()))
        self.assertEqual(len(lake.table("t").scan(snapshot_id=first).to_arrow()), 1)
        self.assertEqual((len(lake.table("t").spec().fields), lake.status("t")["error_rows"]), (2, 1))

    def test_another_clusters_table_is_adopted_on_request(self) -> None:
        self.lake.land("left", '{"n":1}')
        lake = Lake(broker(self.place, 3)).start()
        send(lake.node, "left", ['{"n":2}'])
        has(lake.add("left", code=1), "--adopt")
        lake.add("left", "--adopt")
        self.assertEqual(sorted(column(lake.rows("left"), "n")), [1, 2])
        numbers = [it.name[:5] for it in self.place.path.glob("data-lake/kafka/left/metadata/*.json")]
        self.assertCountEqual(numbers, set(numbers))

    def test_later_values_get_columns(self) -> None:
        self.lake.land(
            "grows", '{"price":10,"sizes":[1]}', *(f'{{"cart":{{"sku{it}":1}}}}' for it in range(1100))
        )
        row = self.lake.land("grows", '{"price":10.5,"sizes":[1,1.5],"country":"KR","cart":{"new":2}}')[-1]
        names = ["price", "sizes", "country", "cart__map_long", "_rest"]
        self.assertEqual([row[it] for it in names], [10.5, [1, 1.5], "KR", [("new", 2)], None])
        record = self.avro("grows-value", [{"name": "price", "type": "int"}], {"price": 7})
        self.assertEqual(column(self.lake.land("grows", record, '{"price":"free"}')[-2:], "price"), [7, None])
        self.assertEqual(self.lake.status("grows")["rest_rows"], 1)

    def test_inferred_numbers_widen_without_rounding(self) -> None:
        def record(key: int, number: str) -> str:
            return f'{{"id":{key},"n":#,"in":{{"n":#}},"all":[{{"n":#}}],"list":[1,#]}}'.replace("#", number)

        numbers = ["10", "10.1", "9007199254740993", "0.25"]
        for topic, options in {"widens": [], "widens_latest": ["--keep", "latest"]}.items():
            send(self.node, topic, [record(0, "99")], key="0")
            self.lake.add(topic, *options)
            for key, number in enumerate(numbers):
                send(self.node, topic, [record(key, number)], key=str(key))
                self.lake.add(topic, *options)
                rows = self.lake.rows(topic)[0 if options else 1 :]
                found = [[it["n"], it["in"]["n"], it["all"][0]["n"]] for it in rows]
                wanted = [[Decimal(it)] * 3 for it in numbers[: key + 1]]
                self.assertEqual([[Decimal(str(it)) for it in row] for row in found], wanted)
                self.assertEqual([name for name in rows[0] if "__" in name], [])
            self.assertEqual([it["list"] for it in rows], [[1, Decimal(it)] for it in numbers])
            self.assertEqual(self.lake.status(topic)["rest_rows"], 0)

    def test_numbers_that_no_type_holds_together_keep_their_extra_column(self) -> None:
        self.lake.land("apart", '{"n":9007199254740993,"own":1,"own__double":0.5}')
        rows = self.lake.land("apart", '{"n":1e-30}')
        self.assertEqual([column(rows, "n"), column(rows, "n__double")], [[2**53 + 1, None], [None, 1e-30]])
        self.assertEqual([rows[0]["own"], rows[0]["own__double"]], [1, 0.5])

    def test_declared_columns_are_filled_and_partition_a_table(self) -> None:
        send(self.node, "declared", ['{"값":12.5,"at":"1969-12-31T09:00:00+09:00","id":1}'])
        has(self.lake.add("declared", "--partition-by=day(at)", code=1), "There is no column at")
        self.lake.add(
            "declared",
            "--columns=값 decimal(10,2), at timestamptz, id int",
            "--partition-by=day(at), bucket(4, id)",
        )
        [row] = (
            self.lake.table("declared")
            .scan("at = '1969-12-31T00:00:00+00:00' and id = 1")
            .to_arrow()
            .to_pylist()
        )
        self.assertEqual((row["값"], row["at"]), (Decimal("12.50"), datetime(1969, 12, 31, tzinfo=UTC)))
        has(self.lake.add("declared", "--columns=id string", code=1), "keeps it")
        has(self.lake.add("declared", "--keep=latest", code=1), "needs a new table")

    def test_each_of_many_partitions_gets_few_files(self) -> None:
        send(self.node, "cities", (f'{{"n":{n},"city":"c{n % 100}"}}' for n in range(30_000)))
        self.lake.add("cities", "--columns=city string", "--partition-by=city", "--commit-ms=600000")
        table = self.lake.table("cities")
        self.assertLessEqual(len(list(table.scan().plan_files())), 300)
        numbers = table.scan("city = 'c99'").to_arrow()["n"].to_pylist()
        self.assertEqual(sorted(numbers), list(range(99, 30_000, 100)))

    def test_a_key_is_the_same_in_each_version_of_its_schema(self) -> None:
        send(self.node, "keys", ['{"n":0}'])
        self.lake.add("keys", "--keep=latest")
        fields: list[Row] = [
            {"name": "id", "type": "long"},
            {"name": "shop", "type": ["null", "int"], "default": None},
        ]
        for count in (1, 2):
            rows = self.lake.land(
                "keys", struct(n=("int32", count)), key=self.avro("keys-key", fields[:count], {"id": 100_000})
            )
            self.assertEqual(column(rows, "n"), [count])
        key = self.avro("keys-key", fields, {"id": 100_000})
        self.lake.land("keys", '{"n":3}', key=key + b"a window")
        self.assertEqual(column(self.lake.land("keys", None, key=key), "n"), [3])
        self.assertEqual(self.lake.status("keys")["error_rows"], 1)

    def test_current_rows_follow_a_wider_partition_and_a_renamed_column(self) -> None:
        send(self.node, "moves", [struct(x=("int32", 1), a=("string", "large"))], key="k")
        self.lake.add("moves", "--keep=latest", "--columns=x int", "--partition-by=x")
        fields: list[Row] = [{"name": "x", "type": "long"}, {"name": "b", "type": "string", "aliases": ["a"]}]
        lacking = "__debezium_unavailable_value"
        [row] = self.lake.land("moves", self.avro("moves-value", fields, {"x": 2**40, "b": lacking}), key="k")
        self.assertEqual((row["x__long"], row["a"]), (2**40, "large"))
        self.lake.land("moves", struct(unknown=("string", lacking)), key="k")
        self.assertEqual(self.lake.status("moves")["incomplete_rows"], 1)

    def test_a_number_with_more_decimals_is_rounded_into_a_current_row(self) -> None:
        decimal = {"type": "bytes", "name": "org.apache.kafka.connect.data.Decimal"}
        for key, scale in [("a", "2"), ("b", "4")]:
            send(
                self.node, "rates", [struct(n=({**decimal, "parameters": {"scale": scale}}, "MDk="))], key=key
            )
        self.lake.add("rates", "--keep", "latest")
        rows = self.lake.rows("rates")
        self.assertEqual(column(rows, "n"), [Decimal("123.45"), Decimal("1.23")])
        self.assertEqual(column(rows, "n__decimal_38_4"), [None, Decimal("1.2345")])
        has(self.lake.status("rates")["last_error"]["message"], "rounded or null in these columns: n")
