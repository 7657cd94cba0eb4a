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
        until("the server is ready", lambda: requests.get(f"{cls.url}/ready", timeout=PATIENCE_S).ok)

    def ksql(self, text: str) -> str:
        return self.place.run(OTTLA, "ksql", self.url, "--execute", text)

    def sql(self, text: str, code: int = 0) -> str:
        to = ["--bootstrap-server", self.node.broker]
        return self.place.run(OTTLA, "sql", *to, "--output", "json", text, code=code)

    def rows(self, select: str) -> list[list[object]]:
        return [
            list(json.loads(line, parse_float=Decimal).values()) for line in self.sql(select).splitlines()
        ]

    def is_reported(self, error: re.Pattern[str]) -> bool:
        return error.search(self.ksql("SHOW QUERIES EXTENDED;")) is not None

    def test_a_truncate_gives_no_row_and_a_bounded_query_follows_it(self) -> None:
        producer = Producer({"bootstrap.servers": self.node.broker})
        for key, table in ("1", "a"), ("2", "b"), ("-9", "a"), ("3", "a"):
            names = ["__ottla.table.v1", *["__ottla.truncate.v1"] * (key == "-9")]
            producer.produce("both", '{"v":1}', key, headers=dict.fromkeys(names, table), partition=0)
        self.assertEqual(producer.flush(PATIENCE_S), 0)
        self.ksql(
            """CREATE TABLE shared (id STRING PRIMARY KEY, v INT)
            WITH (KAFKA_TOPIC='both', VALUE_FORMAT='JSON');
            CREATE TABLE kept AS SELECT * FROM shared;"""
        )
        self.assertEqual(self.rows("SELECT id FROM shared ORDER BY id"), [["2"], ["3"]])
        self.becomes([["2"], ["3"]], self.rows, "SELECT id FROM kept WHERE id <> '1' ORDER BY id")

    def test_an_inferred_column_widens_in_a_chain_of_queries(self) -> None:
        send(self.node, "prices", ['{"item":"a","price":10}', '{"item":"a","price":9007199254740993}'])
        self.ksql(
            """CREATE STREAM dear AS SELECT item, price FROM prices WHERE price > 0;
            CREATE TABLE totals AS SELECT item, SUM(price) AS total, MIN(price) AS low
            FROM dear GROUP BY item;"""
        )
        totals = "SELECT item, total, low FROM totals ORDER BY item"
        self.becomes([["a", 9007199254741003, 10]], self.rows, totals)

        send(self.node, "prices", ['{"item":"a","price":0.5}', '{"item":"b","price":2.125}'])
        wanted = [["a", Decimal("9007199254741003.5"), Decimal("0.5")], ["b", 2.125, 2.125]]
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
        self.node.tool("topics --create --topic large --config max.message.bytes=4000000")
        (self.place.path / "large.json").write_text(json.dumps({"id": 1, "text": "x" * 3_000_000}) + "\n")
        self.place.run(
            OTTLA, "import", "large.json", "--topic", "large", "--bootstrap-server", self.node.broker
        )
        self.ksql("CREATE TABLE latest AS SELECT id, LATEST_BY_OFFSET(text) AS text FROM large GROUP BY id;")
        self.becomes([[3_000_000]], self.rows, "SELECT LEN(text) FROM latest")

    def test_a_stream_that_is_made_again_has_no_row_twice(self) -> None:
        send(self.node, "visits", ['{"page":1}'])
        create = "CREATE STREAM seen AS SELECT page FROM visits;"
        self.ksql(create)
        self.becomes([[1]], self.rows, "SELECT page FROM seen")
        self.ksql("DROP STREAM seen;")
        has(self.place.run(OTTLA, "ksql", self.url, "--execute", create, code=1), "SEEN has the rows")

        self.ksql(f"SET 'auto.offset.reset'='latest'; {create}")
        send(self.node, "visits", ['{"page":2}'])
        self.becomes([[1], [2]], self.rows, "SELECT page FROM seen ORDER BY page")
        self.ksql(f"DROP STREAM seen DELETE TOPIC; {create}")
        self.becomes([[1], [2]], self.rows, "SELECT page FROM seen ORDER BY page")

    def test_a_limit_fails_a_bounded_query(self) -> None:
        has(self.sql("SELECT COUNT(*) FROM generate_series(1, 50000000)", code=1), "MAX_EVALUATION_BYTES")

    def test_a_killed_file_source_repeats_no_line(self) -> None:
        # The worker's own file never gets the offset.
        worker = Worker(self.node, "offset.flush.interval.ms=3600000").start()
        file, lines = self.place.path / "lines.txt", list[str]()
        file.touch()
        source = {"connector.class": "FileStreamSource", "file": str(file), "topic": "lines"}
        worker.put("lines", {**source, "value.converter": "StringConverter"})
        for round_ in range(3):
            lines += [f"{round_}.{number}" for number in range(100)]
            with file.open("a") as out:
                out.writelines(f"{line}\n" for line in lines[-100:])
            self.becomes(lines, texts, self.node, "lines")
            worker.stop(signal.SIGKILL).start()
        self.assertEqual(texts(self.node, "lines"), lines)
