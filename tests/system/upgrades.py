"""Clusters and parts of the last release, whose binary `OTTLA_RELEASED` names, get this one."""

import json
import os
import re
import threading
import time
import unittest
from typing import Any

import requests
from confluent_kafka import Consumer, Producer, TopicPartition
from copies import mirror
from harness import (
    OTTLA,
    PATIENCE_S,
    Node,
    address,
    folder,
    has,
    lacks,
    three,
    until,
    voters,
)
from pipelines import (
    COPY,
    TEXT,
    Bucket,
    Pipelines,
    Postgres,
    broker,
    send,
    struct,
    texts,
)
from readers import Readers, column

QUERIES = """
CREATE STREAM hits (page STRING, t BIGINT) WITH (KAFKA_TOPIC='hits', VALUE_FORMAT='JSON', TIMESTAMP='t');
CREATE STREAM ads (page STRING, t BIGINT) WITH (KAFKA_TOPIC='ads', VALUE_FORMAT='JSON', TIMESTAMP='t');
CREATE TABLE pages (id STRING PRIMARY KEY, city STRING) WITH (KAFKA_TOPIC='pages', VALUE_FORMAT='JSON');
INSERT INTO pages (ROWTIME, id, city) VALUES (1, 'a', 'Bonn');
CREATE TABLE hourly AS SELECT page, COUNT(*) AS n FROM hits
    WINDOW TUMBLING (SIZE 1 HOUR, RETENTION 2 DAYS, GRACE PERIOD 0 HOURS) GROUP BY page;
CREATE TABLE cities AS SELECT city, COUNT(*) AS n FROM hits JOIN pages ON page = id GROUP BY city;
CREATE STREAM pairs AS SELECT hits.page, 1 AS n FROM hits
    JOIN ads WITHIN 1 SECOND GRACE PERIOD 5 MINUTES ON hits.page = ads.page;
"""
# The table `sizes` takes rows back, so an upgraded server runs its query with transactions.
CHAIN = """
CREATE STREAM sales (shop INT) WITH (KAFKA_TOPIC='sales', VALUE_FORMAT='JSON', PARTITIONS=4);
CREATE STREAM sold AS SELECT shop, 1 AS n FROM sales;
CREATE TABLE shops AS SELECT shop, SUM(n) AS n FROM sold GROUP BY shop;
CREATE TABLE sizes AS SELECT n % 3 AS size_class, SUM(n) AS n FROM shops GROUP BY n % 3;
CREATE TABLE daily AS SELECT shop, COUNT(*) AS n FROM sold WINDOW TUMBLING (SIZE 1 DAY) GROUP BY shop;
"""


class Upgrades(unittest.TestCase):
    def test_a_static_quorum_loses_nothing(self) -> None:
        self.upgrade(True)

    def test_a_dynamic_quorum_loses_nothing(self) -> None:
        self.upgrade(False)

    def upgrade(self, is_static: bool) -> None:
        nodes = three(
            self.enterContext(folder()), is_static, binary=os.environ["OTTLA_RELEASED"]
        )
        nodes[0].tool(
            "topics --create --topic t --partitions 6 --replication-factor 3 --config min.insync.replicas=2"
        )
        client = {
            "bootstrap.servers": ",".join(node.broker for node in nodes),
            "log_level": 0,
        }
        producer, is_done, outcomes = (
            Producer({**client, "enable.idempotence": True}),
            threading.Event(),
            list[Any](),
        )

        def load() -> None:
            number = 0
            while not is_done.wait(0.0002):
                producer.produce(
                    "t",
                    str(number),
                    str(number),
                    on_delivery=lambda error, _: outcomes.append(error),
                )
                producer.poll(0)
                number += 1

        def let_more_pass() -> None:
            wanted = len(outcomes) + 3000
            until("more records are acknowledged", lambda: len(outcomes) > wanted)

        loader = threading.Thread(target=load, daemon=True)
        loader.start()
        for node in nodes:
            let_more_pass()
            node.stop().binary = OTTLA
            if is_static:
                has(node.configure(voters(node)).refusal(), "voters [1, 2, 3]")
                node.configure(voters(*nodes))
            let_more_pass()
            node.start().ready()
        let_more_pass()
        is_done.set()
        loader.join()
        self.assertEqual((producer.flush(PATIENCE_S), set(outcomes)), (0, {None}))

        consumer = Consumer({**client, "group.id": "g", "enable.auto.commit": False})
        partitions = [TopicPartition("t", index, 0) for index in range(6)]
        consumer.assign(partitions)
        stored = sum(
            consumer.get_watermark_offsets(partition)[1] for partition in partitions
        )
        read = sorted(
            int(record.value()) for record in consumer.consume(stored, PATIENCE_S)
        )
        self.assertTrue(
            read == list(range(len(outcomes))),
            f"{len(read)} of {len(outcomes)} records",
        )
        print(f"{len(read)} records, each once")


class Parts(Pipelines):
    def test_connectors_go_on(self) -> None:
        server, bucket, other = (
            Postgres(self.place),
            Bucket(self.place),
            broker(self.place, 2),
        )
        self.addCleanup(server.stop)
        source, target = (
            server.database("CREATE TABLE a (id int PRIMARY KEY)"),
            server.database(),
        )
        self.worker.connectors = {
            "capture": source.capture(),
            "copy": {
                **target.jdbc("Sink"),
                **COPY,
                "topics": f"{source.name}.public.a",
                "table.name.format": "a",
                "auto.create": True,
            },
            "file": {
                **TEXT,
                "connector.class": "FileStreamSource",
                "file": "lines",
                "topic": "lines",
            },
            "objects": bucket.sink("lines"),
            "mirror": mirror("Source", other, self.node, "t"),
        }
        for binary, wanted in [
            (os.environ["OTTLA_RELEASED"], ["1"]),
            (OTTLA, ["1", "2"]),
        ]:
            self.worker.stop().command[0] = binary
            source.sql(f"INSERT INTO a VALUES ({wanted[-1]})")
            (self.place.path / "lines").write_text("\n".join([*wanted, ""]))
            send(other, "t", wanted[-1:])
            # A new group replays the objects of the release.
            self.worker.connectors["objects"] = {
                **bucket.sink("lines"),
                "consumer.override.group.id": wanted[-1],
            }
            self.worker.start()
            self.becomes(source.rows("a"), target.rows, "a")
            self.assertEqual(
                len(texts(self.node, f"{source.name}.public.a")), len(wanted)
            )
            self.becomes(wanted, bucket.lines, "lines")
            self.becomes(wanted, texts, self.node, "old.t")

    def test_polls_go_on_from_their_offsets(self) -> None:
        server = Postgres(self.enterContext(folder()))
        self.addCleanup(server.stop)
        source = server.database(
            "CREATE TABLE a (id serial, at timestamptz NOT NULL DEFAULT now())"
        )
        target = server.database()
        modes = {
            "number": "incrementing",
            "time": "timestamp",
            "both": "timestamp+incrementing",
        }
        columns = {
            "incrementing.column.name": "id",
            "timestamp.column.name": "at",
            "poll.interval.ms": 100,
        }
        polled = {**source.jdbc("Source"), **columns}
        self.worker.connectors = {
            **{
                f"{name}a": {**polled, "mode": mode, "topic.prefix": name}
                for name, mode in modes.items()
            },
            "query": {
                **polled,
                "mode": "incrementing",
                "query": "SELECT * FROM a",
                "topic.prefix": "query",
            },
        }
        topics = list(self.worker.connectors)
        self.worker.connectors["rows"] = {
            **target.jdbc("Sink"),
            "topics": ",".join(topics),
            "auto.create": True,
        }
        for binary, count in [(os.environ["OTTLA_RELEASED"], 3), (OTTLA, 6)]:
            self.worker.stop().command[0] = binary
            source.sql("INSERT INTO a SELECT FROM generate_series(1, 3)")
            self.worker.start()
            for topic in topics:
                self.becomes(count, lambda table: len(target.rows(table)), topic)
                ids = target.sql(f"SELECT id FROM {topic} ORDER BY id")
                self.assertEqual(ids, [(number + 1,) for number in range(count)])
        lacks(self.worker.call("GET", "/connectors?expand=status").text, "warnings")


class Tables(Readers):
    def test_tables_go_on_with_their_columns(self) -> None:
        field = {
            "name": "made",
            "type": {"type": "long", "logicalType": "timestamp-micros"},
        }
        records: dict[str, str | bytes] = {
            "avro": self.avro("avro-value", [field], {"made": 7}),
            "envelope": struct(
                day=({"type": "int32", "name": "io.debezium.time.Date"}, 20455)
            ),
            "raw": "text",
        }
        columns = list[object]()
        for binary in (os.environ["OTTLA_RELEASED"], OTTLA):
            self.lake.stop().binary = binary
            self.lake.start()
            for topic, record in records.items():
                rows = [
                    it | {"_kafka": None}
                    for it in self.lake.land(topic, record, key='{"id":1}')
                ]
                self.assertEqual(rows, rows[:1] * (len(columns) + 1))
            columns.append([self.lake.status(topic)["columns"] for topic in records])
        self.assertEqual(columns[0], columns[1])
        # A release without logical types has made a column of numbers, so times need a second one.
        has_types = "--logical-types" in self.place.run(
            os.environ["OTTLA_RELEASED"], "lake", "--help"
        )
        self.lake.add("avro", "--logical-types=true")
        last = self.lake.land("avro", records["avro"])[2]
        self.assertEqual("made__timestamptz" in last, not has_types)
        self.assertEqual(
            last["made" if has_types else "made__timestamptz"].microsecond, 7
        )

    def test_tables_of_all_records_and_of_current_rows_go_on(self) -> None:
        if "latest" not in self.place.run(
            os.environ["OTTLA_RELEASED"], "lake", "--help"
        ):
            self.skipTest("the release has no tables of current rows")
        steps: list[tuple[str, dict[str, int | None]]] = [
            (os.environ["OTTLA_RELEASED"], {"a": 1, "b": 2, "c": 3, "d": 4}),
            (os.environ["OTTLA_RELEASED"], {"a": 5, "b": None}),
            (OTTLA, {"a": 6, "c": None, "e": 7}),
        ]
        for binary, changes in steps:
            self.lake.stop().binary = binary
            self.lake.start()
            for keep in ("all", "latest"):
                for key, number in changes.items():
                    send(
                        self.node,
                        keep,
                        [json.dumps({"n": number}) if number else None],
                        key=key,
                    )
                self.lake.add(keep, "--keep", keep)
        self.assertEqual(
            column(self.lake.rows("all"), "n"), [1, 2, 3, 4, 5, None, 6, None, 7]
        )
        self.assertEqual(column(self.lake.rows("latest"), "n"), [4, 6, 7])
        self.assertFalse(self.lake.status("latest")["may_differ"])


class SqlServer:
    def __init__(self, node: Node, service: str) -> None:
        self.place = node.place
        self.url = f"http://{address()}"
        keys = [
            f"bootstrap.servers={node.broker}",
            f"listeners={self.url}",
            f"ksql.service.id={service}",
        ]
        keys.append(f"ksql.streams.state.dir=state-{self.url.rpartition(':')[2]}")
        self.options = [word for key in keys for word in ("--override", key)]

    def start(self, binary: str) -> "SqlServer":
        self.process = self.place.start(binary, "ksql-server-start", *self.options)
        until(
            "the server is ready",
            lambda: requests.get(f"{self.url}/info", timeout=PATIENCE_S).ok,
        )
        return self

    def stop(self) -> "SqlServer":
        self.process.terminate()
        self.process.wait(PATIENCE_S)
        return self

    def post(self, path: str, text: str) -> list[Any]:
        body: dict[str, Any] = {
            "ksql": text,
            "streamsProperties": {"auto.offset.reset": "earliest"},
        }
        response = requests.post(self.url + path, json=body, timeout=PATIENCE_S)
        if not response.ok:
            raise OSError(response.text)
        return list(response.json())

    def totals(self, *sources: str) -> list[int]:
        return [
            self.post("/query", f"SELECT SUM(n) FROM {it};")[1]["row"]["columns"][0]
            for it in sources
        ]


class Queries(Pipelines):
    def test_persistent_queries_go_on_from_their_state_and_get_watermarks(self) -> None:
        server = SqlServer(self.node, "single")
        start = (int(time.time()) // 3600 - 20) * 3_600_000
        for topic in ("hits", "ads", "pages"):
            self.node.tool(f"topics --create --topic {topic} --partitions 3")
        kept, total = list[object](), 0
        # The backlog goes on in the release's window, and spans many further ones.
        for binary, minutes in [
            (os.environ["OTTLA_RELEASED"], range(3)),
            (OTTLA, range(3, 900)),
        ]:
            for topic, partition in [
                (topic, index) for topic in ("hits", "ads") for index in range(3)
            ]:
                rows = [
                    json.dumps({"page": "a", "t": start + it * 60_000})
                    for it in minutes[partition::3]
                ]
                send(self.node, topic, rows, partition=partition)
            server.start(binary)
            if not kept:
                server.post("/ksql", QUERIES)
            total += len(minutes)
            self.becomes([total] * 3, server.totals, "hourly", "cities", "pairs")
            queries = server.post("/ksql", "SHOW QUERIES EXTENDED;")[0][
                "queryDescriptions"
            ]
            # Each query gains a topic for its offsets.
            topics = [
                name
                for name in self.node.tool("topics --list").split()
                if not name.endswith("-offsets")
            ]
            # What is stored is found by these names. A step without state may come and go.
            names = [
                re.findall(r"\((?:stores|topics?): (?!\[\])[^)]+\)", it["topology"])
                for it in queries
            ]
            self.assertTrue(all(names), queries)
            kept.append((names, topics))
            server.stop()
        self.assertEqual(kept[0], kept[1])

    def test_servers_are_upgraded_one_by_one(self) -> None:
        servers = [
            SqlServer(self.node, "rolling").start(os.environ["OTTLA_RELEASED"])
            for _ in range(2)
        ]
        servers[0].post("/ksql", CHAIN)
        total = 0

        def has_two_owners(group: str) -> bool:
            return (
                self.node.tool(
                    f"streams-groups --describe --members --group {group}"
                ).count("ACTIVE")
                > 1
            )

        for upgraded in (None, *servers):
            if upgraded:
                upgraded.stop().start(OTTLA)
            # The first records arrive while the tasks move, and the others when both servers have some.
            for _ in range(2):
                send(
                    self.node,
                    "sales",
                    [json.dumps({"shop": number % 23}) for number in range(200)],
                )
                total += 200
                for server in servers:
                    self.becomes(
                        [total] * 4, server.totals, "sold", "shops", "sizes", "daily"
                    )
                groups = [
                    name
                    for name in self.node.tool("streams-groups --list").split()
                    if "rolling" in name
                ]
                self.becomes(
                    [True] * 4, lambda names: list(map(has_two_owners, names)), groups
                )
