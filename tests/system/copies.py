"""Objects, mirrors and topics of lines have every record of their source."""

import datetime
import decimal
import io
import itertools
import json
import random
import shutil
import signal
from collections.abc import Callable

import pyarrow.parquet
from confluent_kafka import Consumer, Producer, TopicPartition
from harness import PATIENCE_S, Node, has, lacks, until
from pipelines import NAMES, TEXT, Bucket, Pipelines, Worker, broker, read, seeds, send, struct, texts

FORMATS = "io.confluent.connect.s3.format."
NUMBERS = map(str, itertools.count())


def mirror(kind: str, source: Node, target: Node, topics: str) -> dict[str, object]:
    repeated = "refresh.topics refresh.groups emit.checkpoints sync.group.offsets sync.topic.configs"
    return {
        "connector.class": f"Mirror{kind}Connector",
        "topics": topics,
        "source.cluster.alias": "old",
        "source.cluster.bootstrap.servers": source.broker,
        "target.cluster.bootstrap.servers": target.broker,
        "key.converter": "ByteArrayConverter",
        "value.converter": "ByteArrayConverter",
        "sync.group.offsets.enabled": True,
        **{f"{name}.interval.seconds": 1 for name in repeated.split()},
    }


class Copies(Pipelines):
    bucket: Bucket

    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        cls.bucket = Bucket(cls.place)

    def disturb(
        self, draw: random.Random, node: Node, topics: list[str], find: Callable[[str], list[str]], name: str
    ) -> None:
        """Each partition gets records in pairs, and a new topic gets more than the old one had."""
        sent = list[str]()
        for count, step in enumerate(
            ["", *draw.sample(["kill", "grow", "recreate", "stop, recreate"], 4)], 1
        ):
            topic = draw.choice(topics)
            if "recreate" in step:
                self.becomes(sorted(sent), find, name)
            if step in ("kill", "stop, recreate"):
                self.worker.stop(signal.SIGKILL if step == "kill" else signal.SIGTERM)
            if "recreate" in step:
                node.tool(f"topics --delete --topic {topic}")
            if step == "grow":
                node.tool(f"topics --alter --topic {topic} --partitions 2")
            for each in topics:
                node.tool(f"topics --create --if-not-exists --topic {each}")
                send(
                    node,
                    each,
                    values := list(itertools.islice(NUMBERS, 2**count)),
                    partition=int(step == "grow" and each == topic),
                )
                sent += values
            if self.worker.process.poll() is not None:
                self.worker.start()
        self.becomes(sorted(sent), find, name)
        self.worker.clear()

    def test_objects_have_each_record_once(self) -> None:
        route = {
            "transforms": "r",
            "transforms.r.type": "org.apache.kafka.connect.transforms.RegexRouter",
            "transforms.r.regex": ".*",
            "transforms.r.replacement": "all",
        }
        for draw, name in zip(seeds(1), NAMES, strict=False):
            self.worker.put(
                name, {**self.bucket.sink(name), **route, "topics": f"{name}a,{name}b", "flush.size": 2}
            )
            self.disturb(draw, self.node, [name + "a", name + "b"], self.bucket.lines, name)

    def test_a_mirror_has_each_record(self) -> None:
        source = broker(self.place, 2)
        for draw, name in zip(seeds(1), NAMES, strict=False):
            self.worker.put(name, mirror("Source", source, self.node, name))
            self.disturb(
                draw, source, [name], lambda topic: sorted(set(texts(self.node, topic))), f"old.{name}"
            )

    def test_a_log_is_followed_through_rotations(self) -> None:
        for draw, name in zip(seeds(2), NAMES, strict=False):
            log, lines = self.place.path / f"{name}.log", list[str]()
            self.worker.put(
                name, {**TEXT, "connector.class": "FileStreamSource", "file": log.name, "topic": name}
            )
            for age, step in enumerate(["", *draw.choices(["rename", "copy", "kill"], k=12)]):
                if step == "rename":
                    log.rename(f"{log}.{99 - age}")
                elif step == "copy":
                    shutil.copy(log, f"{log}.{99 - age}")
                    log.write_text("")
                elif step == "kill":
                    self.worker.stop(signal.SIGKILL)
                lines += (more := [f"줄 {next(NUMBERS)}" for _ in range(draw.randint(1, 99))])
                with log.open("a") as file:
                    file.write("\n".join([*more, ""]))
                if age == 0:
                    self.becomes([{"position": log.stat().st_size}], self.worker.offsets, name)
                if age % 3 == 0:
                    if self.worker.process.poll() is not None:
                        self.worker.start()
                    self.becomes(lines, lambda topic: list(dict.fromkeys(texts(self.node, topic))), name)
            self.worker.clear()

    def test_a_log_is_followed_past_one_that_was_compressed(self) -> None:
        (log := self.place.path / "app.log").write_text("one\n")
        self.worker.put(
            "app", {**TEXT, "connector.class": "FileStreamSource", "file": log.name, "topic": "app"}
        )
        self.becomes(["one"], texts, self.node, "app")
        self.worker.process.send_signal(signal.SIGSTOP)
        for line in ("two\n", "three\n"):
            log.replace(f"{log}.1")
            log.write_text(line)
        self.worker.process.send_signal(signal.SIGCONT)
        self.becomes(["one", "two", "three"], texts, self.node, "app")

    def test_an_object_has_no_default_for_a_null(self) -> None:
        send(self.node, "nulls", [struct(h=({"type": "string", "optional": True, "default": "x"}, None))])
        self.worker.put("nulls", {**self.bucket.sink("nulls"), "value.converter.schemas.enable": True})
        self.becomes(['{"h":null}'], self.bucket.lines, "nulls")

    def test_a_file_is_not_garbled(self) -> None:
        (file := self.place.path / "korean").write_bytes("one\n둘\n".encode("cp949"))
        config = {**TEXT, "connector.class": "FileStreamSource", "file": "korean", "topic": "korean"}
        self.worker.shows(self.worker.put("korean", config), "FAILED", "byte 4", "ottla.encoding")
        self.worker.put("korean", {**config, "ottla.encoding": "CP949"})
        until("the line is read", lambda: texts(self.node, "korean") == ["one", "둘"])
        file.write_text("three\nfour\n")
        self.worker.shows("korean", "was truncated")
        self.becomes(["one", "둘", "three", "four"], texts, self.node, "korean")

    def test_the_syncs_of_a_rehearsal_move_no_group(self) -> None:
        send(self.node, "moved", map(str, range(1000)))
        self.node.tool("consumer-groups --group g --topic moved --reset-offsets --to-offset 700 --execute")
        (self.place.path / "cut").write_text(
            json.dumps({"partitions": [{"topic": "moved", "partition": 0, "offset": 600}]})
        )
        for number, wanted in [(3, 700), (4, 100)]:
            worker = Worker(target := broker(self.place, number)).start()
            for kind in ("Checkpoint", "Source"):
                worker.put(kind, mirror(kind, self.node, target, "moved"))
            group = Consumer({"bootstrap.servers": target.broker, "group.id": "g", "log_level": 0})
            self.becomes(
                wanted, lambda it: it.committed([TopicPartition("old.moved", 0)], PATIENCE_S)[0].offset, group
            )
            group.close()
            worker.stop()
            self.node.tool("delete-records --offset-json-file cut")

    def test_a_mirror_leaves_aborted_records_behind(self) -> None:
        producer = Producer({"bootstrap.servers": self.node.broker, "transactional.id": "t", "log_level": 0})
        producer.init_transactions(PATIENCE_S)
        for text, end in [("aborted", producer.abort_transaction), ("paid", producer.commit_transaction)]:
            producer.begin_transaction()
            producer.produce("pay", text)
            producer.flush()
            end(PATIENCE_S)
        self.worker.put("pay", mirror("Source", self.node, self.node, "pay"))
        self.becomes(["paid"], texts, self.node, "old.pay")

    def test_a_mirror_moves_a_group_of_an_empty_topic_and_warns_of_other_defaults(self) -> None:
        source = broker(self.place, 5)
        source.tool("configs --entity-type brokers --entity-default --alter --add-config log.retention.ms=-1")
        source.tool("topics --create --topic quiet")
        source.tool("consumer-groups --group q --topic quiet --reset-offsets --to-latest --execute")
        for kind in ("Source", "Checkpoint"):
            self.worker.put(kind, mirror(kind, source, self.node, "quiet"))
        self.worker.shows("Source", "retention.ms=604800000 instead of -1")
        group = Consumer({"bootstrap.servers": self.node.broker, "group.id": "q", "log_level": 0})
        self.becomes(0, lambda: group.committed([TopicPartition("old.quiet", 0)], PATIENCE_S)[0].offset)
        group.close()

    def test_a_source_obeys_its_producers_settings_and_keeps_its_offsets_by_key(self) -> None:
        producer = {
            "partitioner.class": "org.apache.kafka.clients.producer.RoundRobinPartitioner",
            "buffer.memory": 1000,
            "compression.type": "zstd",
            "compression.zstd.level": 1,
        }
        for support in ("disabled", "enabled"):
            topic, offsets = next(NAMES), next(NAMES)
            self.node.tool(f"topics --create --topic {topic} --partitions 3")
            worker = Worker(
                self.node,
                *(f"producer.{key}={value}" for key, value in producer.items()),
                f"group.id={topic}",
                f"exactly.once.source.support={support}",
                "offset.storage.partitions=3",
                "consumer.fetch.max.bytes=0",
            )
            worker.command[1] = "connect-distributed"
            source = {"connector.class": "FileStreamSource", "file": topic, "topic": topic}
            worker.start().put(topic, {**TEXT, **source, "offsets.storage.topic": offsets})
            for count in (1, 2, 3):
                (self.place.path / topic).write_text("line\n" * 300 * count)
                self.becomes([{"position": 1500 * count}], Worker.offsets, worker, topic)
            worker.stop()
            partitions = [record.partition() for record in read(self.node, topic)]
            self.assertEqual(sorted(partitions), [0] * 300 + [1] * 300 + [2] * 300)
            self.assertEqual(len({record.partition() for record in read(self.node, offsets)}), 1)

    def test_a_class_path_of_other_programs_is_reported_only_for_a_missing_class(self) -> None:
        (self.place.path / "other.jar").touch()
        worker = Worker(self.node)
        worker.command = ["env", "CLASSPATH=other.jar", "JAVA_HOME=/nowhere", *worker.command]
        worker.start()
        lacks(self.place.log(), "other.jar")
        missing = worker.call("PUT", "/connectors/jar/config", {"connector.class": "com.example.Sink"})
        has(missing.text, "other.jar in CLASSPATH needs Java")
        worker.stop()

    def test_a_backup_has_keys_headers_and_tombstones(self) -> None:
        logical = "org.apache.kafka.connect.data."
        price = ({"type": "bytes", "name": logical + "Decimal", "parameters": {"scale": "2"}}, "BOI=")
        days = (
            {
                "type": "map",
                "keys": {"type": "string"},
                "values": {"type": "array", "items": {"type": "int32", "name": logical + "Date"}},
                "optional": True,
            },
            {"a": [1]},
        )
        send(
            self.node,
            "backup",
            [struct(price=price, days=days), None, struct(price=price)],
            key="k",
            headers=[("h", "007"), ("b", b"\xff")],
        )
        stored = {
            "store.kafka.keys": True,
            "store.kafka.headers": True,
            "behavior.on.null.values": "write",
            "headers.format.class": FORMATS + "json.JsonFormat",
        }
        self.worker.put(
            "backup",
            {
                **self.bucket.sink("backup"),
                **stored,
                "value.converter.schemas.enable": True,
                "format.class": FORMATS + "parquet.ParquetFormat",
                "flush.size": 3,
                "schema.compatibility": "BACKWARD",
            },
        )
        first, tombstone = "partition=0/backup+0+0000000000.", "tombstone/backup+0+0000000001."
        names = [name + ending for name in (first, tombstone) for ending in ("headers.json", "keys.avro")]
        self.becomes(
            sorted([*names, first + "snappy.parquet"]), lambda: sorted(self.bucket.objects("backup"))
        )
        objects = self.bucket.objects("backup")
        rows = pyarrow.parquet.ParquetFile(io.BytesIO(objects[first + "snappy.parquet"])).read().to_pydict()
        self.assertEqual(
            rows,
            {"price": [decimal.Decimal("12.50")] * 2, "days": [[("a", [datetime.date(1970, 1, 2)])], None]},
        )
        self.assertEqual(
            [it["value"] or it["bytes"] for it in json.loads(objects[tombstone + "headers.json"])],
            ["007", "/w=="],
        )

    def test_folders_follow_jodas_patterns(self) -> None:
        send(self.node, "joda", [json.dumps({"at": f"2024-12-30T0{hour}:30:00+0900"}) for hour in "8989"])
        folders = {
            "partitioner.class": "io.confluent.connect.storage.partitioner.TimeBasedPartitioner",
            "partition.duration.ms": 3_600_000,
            "path.format": "xxxx/'w'ww/HH",
            "timezone": "UTC",
            "timestamp.extractor": "RecordField",
            "timestamp.field": "at",
        }
        self.worker.put(
            "joda",
            {
                **self.bucket.sink("joda"),
                **folders,
                "flush.size": 4,
                "rotate.interval.ms": 10**9,
                "rotate.file.on.partition.change": False,
            },
        )
        self.becomes(
            ["2024/w52/23", "2025/w01/00"], lambda: [name[:11] for name in self.bucket.objects("joda")]
        )
