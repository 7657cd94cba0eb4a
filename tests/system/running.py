"""With default settings, a running query equals the bounded one, and a source repeats nothing."""

import json
import re
import signal
import subprocess
from decimal import Decimal
from functools import partial

import requests
from confluent_kafka import Producer
from harness import OTTLA, PATIENCE_S, address, has, until
from pipelines import Pipelines, Worker, send, texts


class Queries(Pipelines):
    url: str
    server: "subprocess.Popen[bytes]"

    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        cls.url = f"http://{address()}"
        cls.start()

    @classmethod
    def start(cls) -> None:
        cls.server = cls.place.start(
            OTTLA,
            "ksql-server-start",
            f"--override=listeners={cls.url}",
            f"--override=bootstrap.servers={cls.node.broker}",
        )
        until(
            "the server is ready",
            lambda: requests.get(f"{cls.url}/ready", timeout=PATIENCE_S).ok,
        )

    def ksql(self, text: str) -> str:
        return self.place.run(OTTLA, "ksql", self.url, "--execute", text)

    def sql(self, text: str, code: int = 0) -> str:
        to = ["--bootstrap-server", self.node.broker]
        return self.place.run(OTTLA, "sql", *to, "--output", "json", text, code=code)

    def rows(self, select: str) -> list[list[object]]:
        return [
            list(json.loads(line, parse_float=Decimal).values())
            for line in self.sql(select).splitlines()
        ]

    def is_reported(self, error: re.Pattern[str]) -> bool:
        return error.search(self.ksql("SHOW QUERIES EXTENDED;")) is not None

    def write_changes(self, topic: str, *changes: tuple[str, str | None]) -> None:
        """Writes each table's row of a key as the connector would, or its TRUNCATE without a key."""
        producer = Producer({"bootstrap.servers": self.node.broker})
        for table, key in changes:
            names = ["__ottla.table.v1", *["__ottla.truncate.v1"] * (key is None)]
            for partition in range(2) if key is None else [int(key) % 2]:
                headers = dict.fromkeys(names, table)
                producer.produce(
                    topic, '{"v":1}', key or "-9", headers=headers, partition=partition
                )
        self.assertEqual(producer.flush(PATIENCE_S), 0)

    def test_a_truncate_takes_its_tables_rows_from_every_result(self) -> None:
        self.node.tool("topics --create --topic both --partitions 2")
        self.write_changes("both", ("a", "1"), ("b", "2"), ("a", "4"))
        self.ksql(
            """CREATE TABLE shared (id STRING PRIMARY KEY, v INT)
            WITH (KAFKA_TOPIC='both', VALUE_FORMAT='JSON');
            CREATE STREAM asks (id STRING) WITH (KAFKA_TOPIC='asks', VALUE_FORMAT='JSON', PARTITIONS=3);
            CREATE TABLE kept AS SELECT * FROM shared;
            CREATE TABLE counted AS SELECT v, COUNT(*) AS n FROM shared GROUP BY v;
            CREATE STREAM met AS SELECT asks.id AS id, v FROM asks LEFT JOIN shared ON asks.id = shared.id;"""
        )
        self.becomes([[3]], self.rows, "SELECT n FROM counted")

        self.write_changes("both", ("a", None), ("a", "3"))
        for table in ("shared", "kept"):
            self.becomes(
                [["2"], ["3"]], self.rows, f"SELECT id FROM {table} ORDER BY id"
            )
        self.becomes([[2]], self.rows, "SELECT n FROM counted")
        send(self.node, "asks", [f'{{"id":"{key}"}}' for key in range(1, 5)])
        wanted = [["1", None], ["2", 1], ["3", 1], ["4", None]]
        self.becomes(wanted, self.rows, "SELECT id, v FROM met ORDER BY id")

    def test_a_truncate_that_could_not_be_foreseen_stops_its_query_until_it_is_made_again(
        self,
    ) -> None:
        create = "CREATE TABLE later AS SELECT * FROM routed;"
        self.ksql(
            f"""CREATE TABLE routed (id STRING PRIMARY KEY, v INT)
            WITH (KAFKA_TOPIC='routed', VALUE_FORMAT='JSON', PARTITIONS=2); {create}"""
        )
        self.write_changes("routed", ("a", "1"), ("a", None), ("a", "2"))
        until(
            "the query names its cure",
            partial(self.is_reported, re.compile("truncated.*DELETE TOPIC")),
        )
        self.ksql(f"DROP TABLE later DELETE TOPIC; {create}")
        self.becomes([["2"]], self.rows, "SELECT id FROM later")

    def test_a_field_that_was_only_null_takes_the_type_of_its_first_value(self) -> None:
        send(self.node, "blanks", ['{"k":"a","p":null,"t":null,"all":[],"more":{}}'])
        self.ksql(
            """CREATE STREAM filled AS SELECT * FROM blanks;
            CREATE TABLE highest AS SELECT k, MAX(p) AS p, MAX(t) AS t FROM filled GROUP BY k;
            CREATE TABLE shouted AS SELECT k, MAX(UCASE(p)) AS p FROM blanks GROUP BY k;"""
        )
        self.becomes([["a", None, None]], self.rows, "SELECT * FROM highest")
        records = [
            '{"k":"a","p":9,"t":"x","all":[2],"more":{"n":1}}',
            '{"k":"a","p":10,"t":10}',
        ]
        send(self.node, "blanks", records)
        self.becomes([["a", 10, "x"]], self.rows, "SELECT * FROM highest")
        self.becomes(
            [[[2], {"N": 1}]], self.rows, "SELECT `ALL`, more FROM filled WHERE p = 9"
        )
        self.becomes([["9"]], self.rows, "SELECT p FROM shouted")

    def test_a_double_becomes_a_decimal_before_it_would_round(self) -> None:
        send(self.node, "reals", ['{"k":"a","p":1.5}'])
        self.ksql(
            """CREATE STREAM exact AS SELECT * FROM reals;
            CREATE TABLE added AS SELECT k, SUM(p) AS total, MIN(p) AS low FROM exact GROUP BY k;"""
        )
        self.becomes([[1.5, 1.5]], self.rows, "SELECT total, low FROM added")
        send(
            self.node, "reals", ['{"k":"a","p":9007199254740993}', '{"k":"a","p":2.25}']
        )
        wanted = [[Decimal("9007199254740996.75"), 1.5]]
        self.becomes(wanted, self.rows, "SELECT total, low FROM added")
        self.becomes(
            self.rows("SELECT p FROM reals ORDER BY p"),
            self.rows,
            "SELECT p FROM exact ORDER BY p",
        )

    def test_a_query_reads_fields_that_come_later(self) -> None:
        send(self.node, "grows", ['{"k":"a","inside":{"x":1}}'])
        self.ksql(
            """CREATE STREAM copied AS SELECT * FROM grows;
            CREATE STREAM again AS SELECT *, 1 AS one FROM copied;
            CREATE TABLE newest AS SELECT k, LATEST_BY_OFFSET(inside) AS inside FROM grows GROUP BY k;"""
        )
        self.becomes([[{"X": 1}]], self.rows, "SELECT inside FROM newest")
        send(self.node, "grows", ['{"k":"b","inside":{"x":2,"y":"new"},"coupon":7}'])
        self.becomes(
            [[{"X": 1, "Y": None}], [{"X": 2, "Y": "new"}]],
            self.rows,
            "SELECT inside FROM newest ORDER BY k",
        )
        self.becomes(
            [[None, None, 1], [7, "new", 1]],
            self.rows,
            "SELECT coupon, inside->y, one FROM again ORDER BY k",
        )
        self.ksql(
            "CREATE OR REPLACE STREAM copied AS SELECT * FROM grows WHERE coupon > 0;"
        )

    def test_columns_are_inferred_from_the_whole_backlog(self) -> None:
        usual = ['{"k":"a","p":7,"zip":12345}'] * 1_500
        send(
            self.node,
            "deep",
            [*usual, '{"k":"a","p":10.5,"zip":"01234","rare":3}', *usual],
        )
        halves = (
            "SELECT k, SUM(p / 2) AS halves, SUM(rare) AS rare FROM deep GROUP BY k"
        )
        self.ksql(
            f"CREATE TABLE halved AS {halves}; CREATE STREAM zips AS SELECT zip FROM deep;"
        )
        self.becomes([["a", Decimal("10505.25"), 3]], self.rows, "SELECT * FROM halved")
        self.becomes(
            [["01234"], ["12345"]],
            self.rows,
            "SELECT DISTINCT zip FROM zips ORDER BY zip",
        )

    def test_a_code_among_numbers_is_not_taken_for_one(self) -> None:
        send(self.node, "codes", ['{"id":1,"zip":12345}'])
        self.ksql("CREATE STREAM coded AS SELECT id, zip FROM codes;")
        send(self.node, "codes", ['{"id":2,"zip":"01234"}', '{"id":3,"zip":"54321"}'])
        self.becomes(
            [[12345], [None], [54321]], self.rows, "SELECT zip FROM coded ORDER BY id"
        )

    def test_a_fraction_stops_a_query_that_has_divided_integers(self) -> None:
        send(self.node, "whole", ['{"k":"a","p":7,"q":1}'])
        self.ksql(
            "CREATE TABLE parts AS SELECT k, SUM(p / 2) AS p, SUM(q) AS q FROM whole GROUP BY k;"
        )
        send(self.node, "whole", ['{"k":"a","p":4,"q":0.5}'])
        self.becomes([[5, 1.5]], self.rows, "SELECT p, q FROM parts")
        send(self.node, "whole", ['{"k":"a","p":10.5}'])
        refusal = re.compile(r"CTAS_PARTS_\d+ cannot follow.*as integers")
        until("the query names its cure", partial(self.is_reported, refusal))

    def test_an_inferred_column_widens_in_a_chain_of_queries(self) -> None:
        send(
            self.node,
            "prices",
            ['{"item":"a","price":10}', '{"item":"a","price":9007199254740993}'],
        )
        self.ksql(
            """CREATE STREAM dear AS SELECT item, price FROM prices WHERE price > 0;
            CREATE TABLE totals AS SELECT item, SUM(price) AS total, MIN(price) AS low
            FROM dear GROUP BY item;"""
        )
        totals = "SELECT item, total, low FROM totals ORDER BY item"
        self.becomes([["a", 9007199254741003, 10]], self.rows, totals)

        send(
            self.node,
            "prices",
            ['{"item":"a","price":0.5}', '{"item":"b","price":2.125}'],
        )
        wanted = [
            ["a", Decimal("9007199254741003.5"), Decimal("0.5")],
            ["b", 2.125, 2.125],
        ]
        self.becomes(wanted, self.rows, totals)

        self.server.terminate()
        self.server.wait(PATIENCE_S)
        self.start()
        send(self.node, "prices", ['{"item":"b","price":1}'])
        self.becomes([wanted[0], ["b", 3.125, 1]], self.rows, totals)

    def test_a_wider_key_stops_its_query(self) -> None:
        send(self.node, "sizes", ['{"size":1}'])
        self.ksql(
            """CREATE TABLE by_size AS SELECT size, COUNT(*) AS n FROM sizes GROUP BY size;
            CREATE TABLE by_text AS SELECT CAST(size AS STRING) AS t, COUNT(*) AS n FROM sizes GROUP BY 1;"""
        )
        self.becomes([[1, 1]], self.rows, "SELECT size, n FROM by_size")
        self.becomes([["1", 1]], self.rows, "SELECT t, n FROM by_text")
        send(self.node, "sizes", ['{"size":1.5}'])
        for name in ("BY_SIZE", "BY_TEXT"):
            refusal = re.compile(rf"CTAS_{name}_\d+ cannot follow.*CREATE STREAM")
            until("the query names its cure", partial(self.is_reported, refusal))

    def test_a_result_takes_what_its_source_allows(self) -> None:
        self.node.tool(
            "topics --create --topic large --config max.message.bytes=4000000"
        )
        (self.place.path / "large.json").write_text(
            json.dumps({"id": 1, "text": "x" * 3_000_000}) + "\n"
        )
        self.place.run(
            OTTLA,
            "import",
            "large.json",
            "--topic",
            "large",
            "--bootstrap-server",
            self.node.broker,
        )
        self.ksql(
            "CREATE TABLE latest AS SELECT id, LATEST_BY_OFFSET(text) AS text FROM large GROUP BY id;"
        )
        self.becomes([[3_000_000]], self.rows, "SELECT LEN(text) FROM latest")

    def test_a_stream_that_is_made_again_has_no_row_twice(self) -> None:
        send(self.node, "visits", ['{"page":1}'])
        create = "CREATE STREAM seen AS SELECT page FROM visits;"
        self.ksql(create)
        self.becomes([[1]], self.rows, "SELECT page FROM seen")
        self.ksql("DROP STREAM seen;")
        has(
            self.place.run(OTTLA, "ksql", self.url, "--execute", create, code=1),
            "SEEN has the rows",
        )

        self.ksql(f"SET 'auto.offset.reset'='latest'; {create}")
        send(self.node, "visits", ['{"page":2}'])
        self.becomes([[1], [2]], self.rows, "SELECT page FROM seen ORDER BY page")
        self.ksql(f"DROP STREAM seen DELETE TOPIC; {create}")
        self.becomes([[1], [2]], self.rows, "SELECT page FROM seen ORDER BY page")

    def test_a_limit_fails_a_bounded_query(self) -> None:
        has(
            self.sql("SELECT COUNT(*) FROM generate_series(1, 50000000)", code=1),
            "MAX_EVALUATION_BYTES",
        )

    def test_a_killed_file_source_repeats_no_line(self) -> None:
        # The worker's own file never gets the offset.
        worker = Worker(self.node, "offset.flush.interval.ms=3600000").start()
        file, lines = self.place.path / "lines.txt", list[str]()
        file.touch()
        source = {
            "connector.class": "FileStreamSource",
            "file": str(file),
            "topic": "lines",
        }
        worker.put("lines", {**source, "value.converter": "StringConverter"})
        for round_ in range(3):
            lines += [f"{round_}.{number}" for number in range(100)]
            with file.open("a") as out:
                out.writelines(f"{line}\n" for line in lines[-100:])
            self.becomes(lines, texts, self.node, "lines")
            worker.stop(signal.SIGKILL).start()
        self.assertEqual(texts(self.node, "lines"), lines)
