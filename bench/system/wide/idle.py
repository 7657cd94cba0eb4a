"""What queries, connectors and tables cost while no record comes, with their node."""

import functools
import time
from collections.abc import Callable, Iterator

from confluent_kafka.admin import AdminClient, NewTopic
from harness import OTTLA, PATIENCE_S, folder, produce

from .cluster import Cluster
from .job import Cost, Job, of_servers

SETTLE_S = 12
MEASURE_S = 10


def query(cluster: Cluster, topic: str) -> None:
    cluster.ksql(
        f"""CREATE STREAM {topic} (id INT) WITH (KAFKA_TOPIC='{topic}', VALUE_FORMAT='JSON');
        CREATE STREAM {topic}_out AS SELECT * FROM {topic} WHERE id > 0;"""
    )


def connector(cluster: Cluster, topic: str) -> None:
    config = {"connector.class": "FileStreamSink", "topics": topic, "file": f"{cluster.place.path}/{topic}"}
    cluster.call(
        "connect", f"PUT /connectors/{topic}/config", config | {"value.converter": "StringConverter"}
    )


def table(cluster: Cluster, topic: str) -> None:
    cluster.place.run(OTTLA, "lake", "add", topic, "--url", cluster.urls["lake"], "--no-wait")


def cost(part: str, add: Callable[[Cluster, str], None], size: int) -> Cost:
    with folder() as place:
        cluster, topics = Cluster(place, 0, (part,)), [f"t{at}" for at in range(size)]
        client = {"bootstrap.servers": cluster.broker}
        admin = AdminClient(client)
        for created in admin.create_topics([NewTopic(topic, 1, 1) for topic in topics]).values():
            created.result(PATIENCE_S)
        del admin
        for topic in topics:
            produce(client, topic, ['{"id":1}'])
            add(cluster, topic)
        time.sleep(SETTLE_S)
        spent = of_servers(cluster.pids(), lambda: time.sleep(MEASURE_S))
        cluster.process.terminate()
        cluster.process.wait(PATIENCE_S)
        return spent


def jobs() -> Iterator[Job]:
    share = Job("1 % of a core", "", lambda _: Cost(MEASURE_S / 100))
    for part, add, unit in (
        ("sql", query, "queries"),
        ("connect", connector, "connectors"),
        ("lake", table, "tables"),
    ):
        yield Job(f"{MEASURE_S} idle seconds", part, functools.partial(cost, part, add), share, 2, 10, unit)
