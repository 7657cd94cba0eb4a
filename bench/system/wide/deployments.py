"""The jobs of `ottla apply`, and of records that come over HTTP."""

import functools
import http.client
from collections.abc import Callable, Iterator

from confluent_kafka import Producer
from harness import OTTLA, PATIENCE_S, Node, folder
from pipelines import broker

from .job import Cost, Job, of_command, of_servers

ORDER = b'{"id": 1, "city": "Seoul", "amount": 3000}'


@functools.cache
def plans(size: int) -> list[Cost]:
    """Returns what a plan without steps and `topic list` cost, each with the node's share."""
    with folder() as place:
        node = broker(place)
        (place.path / "shop/topics").mkdir(parents=True)
        for at in range(size):
            (place.path / f"shop/topics/t{at}.properties").write_text("partitions=1\nretention.ms=86400000\n")
        place.run(OTTLA, "apply", "shop", "-b", node.broker)

        def cost(line: str) -> Cost:
            own = list[Cost]()
            command = [OTTLA, *line.split(), "-b", node.broker]
            of_node = of_servers([node.process.pid], lambda: own.append(of_command(place, *command)))
            return Cost(own[0].cpu + of_node.cpu, own[0].megabytes)

        lines = ("apply shop --dry-run", "topic list")
        return [min((cost(line) for _ in range(5)), key=lambda it: it.cpu) for line in lines]


def poster(node: Node) -> Callable[[], None]:
    connection = http.client.HTTPConnection(node.http, timeout=PATIENCE_S)

    def send() -> None:
        connection.request("POST", "/topics/hooks", ORDER)
        response = connection.getresponse()
        assert response.status == 200 and response.read()

    return send


def producer(node: Node) -> Callable[[], None]:
    settings = {"linger.ms": 0, "enable.idempotence": True, "log_level": 0}
    client = Producer({"bootstrap.servers": node.broker, **settings})

    def send() -> None:
        client.produce("hooks", ORDER)
        assert client.flush(PATIENCE_S) == 0

    return send


def one_by_one(sender: Callable[[Node], Callable[[], None]], size: int) -> Cost:
    with folder() as place:
        send = sender(node := broker(place))
        send()
        return of_servers([node.process.pid], lambda: [send() for _ in range(size)])


def jobs() -> Iterator[Job]:
    listing = Job("`topic list`", "", lambda size: plans(size)[1])
    yield Job("`apply --dry-run`", "command", lambda size: plans(size)[0], listing, 3, 100, "topics")
    requests = Job("single Produce requests", "", functools.partial(one_by_one, producer))
    yield Job("single records", "`POST /topics`", functools.partial(one_by_one, poster), requests, 3, 500)
