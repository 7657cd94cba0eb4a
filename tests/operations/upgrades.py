"""Clusters of the last release, whose binary `OTTLA_RELEASED` names, get this one node by node."""

import os
import threading
import unittest
from typing import Any

from confluent_kafka import Consumer, Producer, TopicPartition
from harness import OTTLA, PATIENCE_S, folder, has, three, until, voters


class Upgrades(unittest.TestCase):
    def test_a_static_quorum_loses_nothing(self) -> None:
        self.upgrade(True)

    def test_a_dynamic_quorum_loses_nothing(self) -> None:
        self.upgrade(False)

    def upgrade(self, is_static: bool) -> None:
        nodes = three(self.enterContext(folder()), is_static, binary=os.environ["OTTLA_RELEASED"])
        nodes[0].tool(
            "topics --create --topic t --partitions 6 --replication-factor 3 --config min.insync.replicas=2"
        )
        client = {"bootstrap.servers": ",".join(node.broker for node in nodes), "log_level": 0}
        producer, is_done, outcomes = (
            Producer({**client, "enable.idempotence": True}),
            threading.Event(),
            list[Any](),
        )

        def load() -> None:
            number = 0
            while not is_done.wait(0.0002):
                producer.produce(
                    "t", str(number), str(number), on_delivery=lambda error, _: outcomes.append(error)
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
        stored = sum(consumer.get_watermark_offsets(partition)[1] for partition in partitions)
        read = sorted(int(record.value()) for record in consumer.consume(stored, PATIENCE_S))
        self.assertTrue(read == list(range(len(outcomes))), f"{len(read)} of {len(outcomes)} records")
        print(f"{len(read)} records, each once")
