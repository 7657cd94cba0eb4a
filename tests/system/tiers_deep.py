"""Tiered storage under long faults, and beside Apache Kafka."""

import concurrent.futures
import contextlib
import os
import random
import signal
import time
import unittest
from unittest import mock

import manual
from confluent_kafka import KafkaException
from harness import CLUSTER, OTTLA, ROOT, Node, folder, lacks, three, until, voters
from stores import ALONE, LOCAL_PLUGIN, QUICK, Bucket, Topic, start_kafka


class Tiers(unittest.TestCase):
    def setUp(self) -> None:
        self.place = self.enterContext(folder())

    def test_the_recoveries_of_the_manual_work_with_a_bucket(self) -> None:
        login = {"AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": "word"}
        login["AWS_ENDPOINT_URL"] = f"http://127.0.0.1:{Bucket(self.place).port}"
        with mock.patch.dict(os.environ, login, STORE="s3://box/a", OTTLA_BIN=OTTLA):
            manual.play(ROOT / "docs/recovery.md")

    def test_kills_moves_and_outages_lose_nothing(self) -> None:
        bucket, dice = Bucket(self.place), random.Random(os.environ.get("OTTLA_TEST_SEED"))
        own = ["min.insync.replicas=2", "rsm.config.storage.s3.api.call.attempt.timeout=4000"]
        nodes = three(self.place, True, *QUICK, *bucket.settings, *own)
        topic, faults = Topic(nodes, "1:2:3,2:3:1,3:1:2"), list[str]()
        end = time.monotonic() + int(os.environ.get("OTTLA_TEST_SECONDS", "300"))

        def write() -> None:
            while time.monotonic() < end:
                with contextlib.suppress(KafkaException):
                    topic.write(300)
                time.sleep(0.5)

        with concurrent.futures.ThreadPoolExecutor() as pool:
            writer = pool.submit(write)
            while time.monotonic() < end:
                bucket.fault, node = dice.choice(["", "", "closes", "hangs"]), dice.choice(nodes)
                faults += [bucket.fault or "no outage", dice.choice(["kill", "stop", "move"])]
                time.sleep(dice.uniform(1, 5))
                if faults[-1] == "move":
                    bucket.fault = ""
                    topic.move(*dice.sample([1, 2, 3], 2))
                    topic.move(*dice.sample([1, 2, 3], 3))
                else:
                    node.stop(signal.SIGKILL if faults[-1] == "kill" else signal.SIGTERM)
                    time.sleep(dice.uniform(0, 4))
                    node.start().ready()
                    bucket.fault = ""
                until(
                    "all are in sync",
                    lambda: not nodes[0].tool("topics --describe --under-replicated-partitions"),
                )
            writer.result()
        topic.write(10)
        topic.wait_until_tiered()
        for order in [(1, 2, 3), (2, 3, 1), (3, 1, 2)]:
            topic.move(*order)
            topic.check()
        print(
            f"{len(topic.committed)} of {next(topic.numbers)} records were committed;",
            {it: faults.count(it) for it in faults},
        )
        lacks(self.place.log(), "cannot be read")
        bucket.deliver_lost_uploads()
        topic.tool("topics --delete")
        bucket.wait_until_empty()

    def test_each_broker_reads_and_deletes_what_the_other_has_tiered(self) -> None:
        node = Node(self.place, 1)
        node.configure(voters(node), *QUICK, *ALONE, *LOCAL_PLUGIN).format()
        topic = Topic([node.start().ready()], "1,1,1", "segment.bytes=5000000")
        for start in (start_kafka, lambda it: it.start().ready(), start_kafka, lambda it: it.start().ready()):
            topic.write(2_000, 20_000)
            topic.wait_until_tiered()
            start(node.stop())
            until("the metadata is read", lambda: topic.offset("latest-tiered") > 0)
            topic.check()
            self.assertEqual(topic.offset(1), 0)
        topic.tool("topics --delete")
        kept = [f"ottla-owner-{CLUSTER}"]
        until("the store is empty", lambda: [it.name for it in self.place.path.glob("store/*/*")] == kept)

    def test_each_broker_follows_the_other_from_the_store(self) -> None:
        ottla, kafka = nodes = [Node(self.place, 1), Node(self.place, 2)]
        common = [voters(ottla), *QUICK, *ALONE, *LOCAL_PLUGIN]
        ottla.configure(*common).format()
        kafka.configure(*common, "process.roles=broker", f"listeners=PLAINTEXT://{kafka.broker}").format()
        ottla.start().ready()
        start_kafka(kafka)
        topic = Topic(nodes, "1")
        for leader in (2, 1):
            topic.write(800)
            topic.wait_until_tiered()
            topic.move(leader)
            topic.check()
