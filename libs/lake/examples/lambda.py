"""Lambda: a batch over the table, plus the records that the table does not have yet.

    pip install "pyiceberg[pyarrow]" confluent-kafka
    python lambda.py

Counts the topic `orders` by `city`, after `ottla lake add orders`.
"""

import argparse
import csv
import json
import sys
from collections import Counter

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, TopicPartition
from pyiceberg.catalog import load_catalog

TOPIC = "orders"
COLUMN = "city"


def batch_layer(catalog: str) -> tuple[Counter[str], list[int]]:
    """The counts of the table's snapshot, and the next offset of each partition after it."""
    table = load_catalog("lake", uri=catalog).load_table(f"kafka.{TOPIC}")
    snapshot = table.current_snapshot()
    counts: Counter[str] = Counter()
    if snapshot is None:
        return counts, []
    if COLUMN in table.schema().column_names:
        scan = table.scan(snapshot_id=snapshot.snapshot_id, selected_fields=(COLUMN,))
        for batch in scan.to_arrow_batch_reader():
            for group in batch[COLUMN].drop_null().value_counts().to_pylist():
                counts[group["values"]] += group["counts"]
    return counts, [int(offset) for offset in snapshot.summary["ottla.offsets"].split(",")]


def speed_layer(servers: str, offsets: list[int]) -> Counter[str]:
    """The counts of the committed records from these offsets to the topic's end."""
    consumer = Consumer({
        "bootstrap.servers": servers,
        "group.id": "lambda-example",
        "isolation.level": "read_committed",
        "enable.auto.commit": False,
        "enable.partition.eof": True,
        "auto.offset.reset": "error",
    })
    unread = set(consumer.list_topics(TOPIC, timeout=30).topics[TOPIC].partitions)
    starts = dict(enumerate(offsets))
    consumer.assign([TopicPartition(TOPIC, index, starts.get(index, OFFSET_BEGINNING)) for index in unread])
    counts: Counter[str] = Counter()
    while unread:
        record = consumer.poll(1)
        if record is None or record.partition() not in unread:
            continue
        if record.error() is None:
            counts.update(cities(record.value()))
        elif record.error().code() == KafkaError._PARTITION_EOF:
            unread.remove(record.partition())
        else:
            raise KafkaException(record.error())
    consumer.close()
    return counts


def cities(value: bytes | None) -> list[str]:
    """The rule of the batch layer a second time, which is the price of Lambda."""
    try:
        city = json.loads(value or b"{}")[COLUMN]
    except (ValueError, KeyError, TypeError):
        return []
    return [city] if isinstance(city, str) else []


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--bootstrap-server", default="localhost:9092")
    parser.add_argument("--catalog", default="http://localhost:8181/iceberg")
    arguments = parser.parse_args()
    batch, offsets = batch_layer(arguments.catalog)
    speed = speed_layer(arguments.bootstrap_server, offsets)
    print(f"{batch.total()} from the table, {speed.total()} from the topic's tail", file=sys.stderr)
    csv.writer(sys.stdout, lineterminator="\n").writerows([("CITY", "N"), *sorted((batch + speed).items())])


if __name__ == "__main__":
    main()
