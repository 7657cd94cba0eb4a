"""HTTP at both ends of a pipeline: `POST /topics/NAME`, and `HttpSinkConnector`."""

import base64
import contextlib
import json
import random
import signal
import threading
import time
import unittest
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

import requests
from capture_harness import DistributedWorker
from harness import OTTLA, PATIENCE_S, Folder, Node, address, folder, has, three, until
from parts import OTHER_HOST, Platform
from pipelines import NAMES, Worker, broker, read, send
from sql_servers import SHORT_SESSIONS, SqlServer

LINES = "application/x-ndjson"
DISH = json.dumps({"type": "record", "name": "Dish", "fields": [{"name": "won", "type": "int"}]})


def post(node: Node, target: str, body: str | bytes, kind: str = "", **headers: str) -> requests.Response:
    data = body.encode() if isinstance(body, str) else body
    url = f"http://{node.http}/topics/{target}"
    return requests.post(url, data, headers={"Content-Type": kind, **headers}, timeout=PATIENCE_S)


@dataclass
class Received:
    method: str
    path: str
    headers: dict[str, str]
    body: bytes
    time: float


class Endpoint(ThreadingHTTPServer):
    """A server that responds as `respond` says, and keeps all requests and the accepted ones."""

    def __init__(self, respond: Callable[[Received], tuple[int, dict[str, str]]]) -> None:
        self.all, self.accepted = list[Received](), list[Received]()
        endpoint = self

        class Handler(BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"

            def take(self) -> None:
                body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
                request = Received(self.command, self.path, dict(self.headers), body, time.monotonic())
                endpoint.all.append(request)
                status, headers = respond(request)
                if status == 200:
                    endpoint.accepted.append(request)
                self.send_response(status)
                for name, value in {**headers, "Content-Length": "0"}.items():
                    self.send_header(name, value)
                self.end_headers()

            do_POST = do_PUT = do_DELETE = take

            def log_message(self, *_: object) -> None:
                pass

        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def handle_error(self, *_: object) -> None:
        """A client that has given up closes its connection."""

    def __exit__(self, *_: object) -> None:
        self.shutdown()
        self.server_close()


class Posts(unittest.TestCase):
    place: Folder
    node: Node
    registry: str

    @classmethod
    def setUpClass(cls) -> None:
        cls.place, cls.registry = cls.enterClassContext(folder()), f"http://{address()}"
        cls.node = broker(cls.place, 1, f"ottla.console.registry.url={cls.registry}")
        keys = [f"kafkastore.bootstrap.servers={cls.node.broker}", f"listeners={cls.registry}"]
        cls.place.start(OTTLA, "schema-registry-start", *(f"--override={key}" for key in keys))
        until("the registry is ready", lambda: requests.get(f"{cls.registry}/ready", timeout=9).ok)

    def ottla(self, *words: str) -> str:
        return self.place.run(OTTLA, *words, "-b", self.node.broker)

    def test_a_body_is_stored_byte_for_byte_with_the_named_headers(self) -> None:
        body = b"\xef\xbb\xbf{ \xff\x00\r\n}\n"
        headers = {"X-Event": "push", "Cookie": "a"}
        response = post(self.node, "raw?key=%EA%B9%80&headers=X-Event", body, "application/json", **headers)
        self.assertEqual((response.status_code, response.json()["offsets"][0]["offset"]), (200, 0))
        self.assertEqual(post(self.node, "raw", b"").status_code, 200)
        found = [(it.key(), it.value(), it.headers()) for it in read(self.node, "raw")]
        self.assertEqual(found, [("김".encode(), body, [("X-Event", b"push")]), (None, b"", None)])

    def test_a_refused_request_stores_nothing(self) -> None:
        self.ottla("topic", "create", "small", "max.message.bytes=1000")
        self.ottla("topic", "create", "keyed", "cleanup.policy=compact")
        envelope = "application/vnd.kafka.json.v2+json"
        for target, body, kind, headers, status, words in [
            ("small", '{"a":1}\n\n{"a":', LINES, {}, 400, "line 3"),
            ("small", f'1\n"{"x" * 1000}"', LINES, {}, 413, "line 2"),
            ("small", "x" * (9 << 20), "", {}, 413, "at most"),
            ("small?kye=1", "1", "", {}, 400, "kye"),
            ("small?headers=Authorization", "1", "", {}, 400, "Authorization"),
            ("small/partitions/1", "1", "", {}, 404, "no partition 1"),
            ("small", "1", "", {"Origin": "http://other.example"}, 403, "origin"),
            ("small", "1", "", {"Host": "other.example"}, 421, "ottla.http.host.names"),
            ("small", "1", "", {"Content-Encoding": "gzip"}, 415, "Content-Encoding"),
            ("small", '{"records":[{"key":1,"vaule":1}]}', envelope, {}, 422, "vaule"),
            ("keyed", "1", "", {}, 422, "needs a key"),
            ("__consumer_offsets", "1", "", {}, 400, "no topic"),
        ]:
            # The node closes the connection before it has read all of a body that is too large.
            with contextlib.suppress(requests.ConnectionError):
                response = post(self.node, target, body, kind, **headers)
                self.assertEqual(response.status_code, status, target)
                has(response.text, words)
        self.assertEqual(read(self.node, "small") + read(self.node, "keyed"), [])

    def test_json_lines_get_the_schema_as_soon_as_it_is_registered(self) -> None:
        post(self.node, "menu", '\ufeff{"won": 1}\r\n\r\n', LINES).raise_for_status()
        url = f"{self.registry}/subjects/menu-value/versions"
        prefix = requests.post(url, json={"schema": DISH}, timeout=PATIENCE_S).json()["id"].to_bytes(5)
        post(self.node, "menu", '{"won":2}\n{"won":3}', LINES).raise_for_status()
        has(post(self.node, "menu", '{"won":4}\n{"won":"x"}', LINES).text, "42203", "line 2", "won")
        post(self.node, "menu?raw=true", "5").raise_for_status()
        values = [it.value() for it in read(self.node, "menu")]
        self.assertEqual(values, [b'{"won": 1}', prefix + b"\x04", prefix + b"\x06", b"5"])

    def test_the_requests_of_the_rest_proxy_work(self) -> None:
        def produce(topic: str, kind: str, body: object) -> requests.Response:
            return post(self.node, topic, json.dumps(body), f"application/vnd.kafka.{kind}.v2+json")

        self.ottla("topic", "create", "proxied", "-p", "2")
        records = [{"key": "k", "value": {"b": 1, "a": "x y"}, "partition": 1}, {"key": 7, "partition": 1}]
        response = produce("proxied", "json", {"records": records})
        self.assertEqual(response.headers["Content-Type"], "application/vnd.kafka.v2+json")
        self.assertEqual(
            [(it["partition"], it["offset"]) for it in response.json()["offsets"]], [(1, 0), (1, 1)]
        )
        binary = {"records": [{"value": base64.b64encode(b"\xff").decode()}]}
        produce("proxied/partitions/1", "binary", binary).raise_for_status()
        found = [(it.key(), it.value()) for it in read(self.node, "proxied")]
        self.assertEqual(found, [(b'"k"', b'{"b":1,"a":"x y"}'), (b"7", None), (None, b"\xff")])

        dish = {"records": [{"value": {"won": 1}}]}
        self.assertEqual(produce("dishes", "avro", dish).json()["error_code"], 42202)
        self.assertEqual(produce("dishes", "avro", dish | {"value_schema": "{"}).json()["error_code"], 42205)
        id_ = produce("dishes", "avro", dish | {"value_schema": DISH}).json()["value_schema_id"]
        produce("dishes", "avro", dish | {"value_schema_id": id_}).raise_for_status()
        self.assertEqual([it.value() for it in read(self.node, "dishes")], [id_.to_bytes(5) + b"\x02"] * 2)
        self.assertEqual(produce("dishes", "avro", dish | {"value_schema_id": 9999}).status_code, 422)

        # Avro's JSON has a character for each byte, also where those would be valid base64.
        blob = {"value_schema": '["string", "bytes"]', "records": [{"value": {"bytes": "test"}}]}
        produce("blobs/", "avro", blob).raise_for_status()
        options = ["-b", self.node.broker, "--schema-registry", self.registry]
        post(self.node, "blobs", self.place.run(OTTLA, "tail", "blobs", *options)).raise_for_status()
        self.assertEqual([it.value()[5:] for it in read(self.node, "blobs")], [b"\x02\x08test"] * 2)

    def test_tail_finds_the_record_without_the_schema_and_produce_sends_it_again(self) -> None:
        def ottla(line: str) -> str:
            options = f"-b {self.node.broker} --schema-registry {self.registry}"
            return self.place.run("sh", "-c", line.replace("ottla", OTTLA).replace("OPTIONS", options))

        for topic in ("paid", "mended"):
            url = f"{self.registry}/subjects/{topic}-value/versions"
            requests.post(url, json={"schema": DISH}, timeout=PATIENCE_S).raise_for_status()
        post(self.node, "paid?key=a", '{"won":1}').raise_for_status()
        send(self.node, "paid", ['{"won":2}'], key=b"\xff", headers=[("h", b"1"), ("n", None)], timestamp=5)
        send(self.node, "paid", [None], key=b"gone")

        marked = ["lacks the schema" in line for line in ottla("ottla tail paid -v OPTIONS").splitlines()]
        self.assertEqual(marked, [False, True, False])
        has(ottla("ottla tail paid OPTIONS"), "WARN paid-0 at offset 1 lacks the schema")
        one = json.loads(ottla("ottla tail paid -p 0 --offset 1 -n 1 -o json OPTIONS"))
        self.assertEqual((one["offset"], one["lacks_schema"]), (1, True))
        has(ottla("! ottla tail paid --offset 4 OPTIONS"), "has no offset 4")

        ottla("ottla tail paid -o json OPTIONS | ottla produce mended --input json OPTIONS")
        _, mended, tombstone = read(self.node, "mended")
        self.assertEqual((mended.key(), mended.value()[5:], mended.timestamp()[1]), (b"\xff", b"\x04", 5))
        self.assertEqual(mended.headers(), [("h", b"1"), ("n", None)])
        self.assertEqual((tombstone.key(), tombstone.value()), (b"gone", None))
        has(ottla('! echo \'{"key":"a"}\' | ottla produce mended -i json OPTIONS'), "line 1", "value")


class Clusters(unittest.TestCase):
    def test_a_node_writes_to_the_partitions_that_others_lead(self) -> None:
        nodes = three(self.enterContext(folder()), True, "group.initial.rebalance.delay.ms=0")
        nodes[0].tool("topics --create --topic spread --partitions 6 --replication-factor 3")
        for is_degraded in (False, True):
            if is_degraded:
                nodes[2].stop(signal.SIGKILL)
            for index in range(6):
                post(nodes[0], f"spread/partitions/{index}", str(index)).raise_for_status()
        found = Counter((it.partition(), int(it.value())) for it in read(nodes[0], "spread"))
        self.assertEqual(found, {(index, index): 2 for index in range(6)})

    def test_logins_acls_and_quotas_hold(self) -> None:
        it = Platform(self.enterContext(folder()))
        it.put("pay", "0")
        it.acl("--allow-principal User:team --operation Write --topic pay --topic unmade")
        it.acl(f"--deny-principal User:team --deny-host {OTHER_HOST} --operation All --topic pay")
        for user, topic, source, status in [
            ("nobody", "pay", "", 401),
            ("reader", "pay", "", 403),
            ("team", "pay", OTHER_HOST, 403),
            ("team", "unmade", "", 404),
            ("team", "pay", "", 200),
        ]:
            response = it.call(user, "node", f"POST /topics/{topic}", 1, source)
            self.assertEqual(response.status_code, status, response.text)

        login = ["--bootstrap-server", it.broker, "--command-config", "certs/admin.properties"]
        quota = "--alter --user team --add-config producer_byte_rate=1000"
        it.place.run(OTTLA, "kafka-configs", *login, *quota.split())

        def is_throttled() -> bool:
            response = it.call("team", "node", "POST /topics/pay", "x" * 3000)
            return bool(response.elapsed.total_seconds() > 1)

        until("the user is throttled", is_throttled)


class Sinks(unittest.TestCase):
    node: Node
    worker: Worker

    @classmethod
    def setUpClass(cls) -> None:
        cls.node = broker(cls.enterClassContext(folder()))
        cls.worker = Worker(cls.node).start()

    def sink(self, topic: str, url: str, more: dict[str, object]) -> str:
        self.addCleanup(self.worker.clear)
        config = {"connector.class": "HttpSinkConnector", "topics": topic, "http.api.url": url}
        return self.worker.put(next(NAMES), config | more)

    def connector(self, *words: str) -> str:
        return self.node.place.run(OTTLA, "connector", *words, "--url", self.worker.url)

    def test_a_record_stays_text_and_a_tombstone_deletes_its_key(self) -> None:
        endpoint = self.enterContext(Endpoint(lambda _: (200, {})))
        key, value = "../차?\r\nX: 1", '{"won":12345678901234567890.5,"city":"서울"}'
        send(self.node, "rows", [value, None], key=key)
        more: dict[str, object] = {"request.method": "PUT", "headers": "X-Key: ${key}|X-Fixed: a"}
        self.sink("rows", endpoint.url + "/${topic}/${key}", more)
        until("both have arrived", lambda: len(endpoint.all) == 2)

        put, delete = endpoint.all
        path = "/rows/..%2F%EC%B0%A8%3F%0D%0AX%3A%201"
        self.assertEqual([(it.method, it.path) for it in endpoint.all], [("PUT", path), ("DELETE", path)])
        self.assertEqual(json.loads(put.body, parse_float=str), json.loads(value, parse_float=str))
        self.assertEqual((put.headers["X-Key"], delete.body), ("../%EC%B0%A8?%0D%0AX: 1", b""))
        config = {"connector.class": "HttpSinkConnector", "topics": "rows", "http.api.url": "http://${key}/"}
        has(self.worker.refusal(config), "no record chooses the host")

    def test_only_the_refused_record_of_a_batch_is_a_dead_letter(self) -> None:
        def respond(request: Received) -> tuple[int, dict[str, str]]:
            if len(endpoint.all) == 1:
                return 429, {"Retry-After": "2"}
            return 400 if 13 in json.loads(request.body) else 200, {}

        endpoint = self.enterContext(Endpoint(respond))
        send(self.node, "numbers", map(str, range(30)))
        letters = {"errors.tolerance": "all", "errors.deadletterqueue.topic.name": "refused"}
        self.sink("numbers", endpoint.url, {"batch.max.size": 10, **letters})

        def numbers() -> list[int]:
            return [number for it in endpoint.accepted for number in json.loads(it.body)]

        until("the others have arrived", lambda: numbers() == [it for it in range(30) if it != 13])
        self.assertGreaterEqual(endpoint.all[1].time - endpoint.all[0].time, 1.99)
        until("it is a dead letter", lambda: [it.value() for it in read(self.node, "refused")] == [b"13"])

    def test_a_refused_login_makes_no_dead_letters(self) -> None:
        endpoint = self.enterContext(Endpoint(lambda _: (401 if len(endpoint.all) < 3 else 200, {})))
        send(self.node, "secret", ["1"])
        self.sink("secret", endpoint.url, {"errors.tolerance": "all"})
        until("it has arrived", lambda: [it.body for it in endpoint.accepted] == [b"1"])

    def test_a_sink_is_paused_added_again_and_reset(self) -> None:
        endpoint = self.enterContext(Endpoint(lambda _: (200, {})))
        send(self.node, "steps", ["1"])
        name = self.sink("steps", endpoint.url, {})
        until("it has committed", lambda: self.worker.offsets(name) == [{"kafka_offset": 1}])
        has(self.connector("pause", name) + self.connector("status", name), "Paused", "PAUSED")
        has(self.connector("resume", name), "Resumed", "runs 1 task")

        (self.node.place.path / "sink.json").write_text(json.dumps(self.worker.connectors[name]))
        self.connector("delete", name)
        has(self.connector("add", "sink.json", "--name", name), "goes on at offset 1 of steps-0")
        has(self.connector("reset", name), "Reset", "runs 1 task")
        until("it has sent the record again", lambda: [it.body for it in endpoint.all] == [b"1", b"1"])

    def test_a_file_source_says_that_it_waits_for_its_file(self) -> None:
        self.addCleanup(self.worker.clear)
        path = self.node.place.path / "late.log"
        name = self.worker.put(
            "late", {"connector.class": "FileStreamSource", "file": str(path), "topic": "l"}
        )
        until("it warns", lambda: "late.log does not exist" in self.connector("status", name))
        path.write_text("line\n")
        until("the warning is gone", lambda: "warns" not in self.connector("status", name))


class Whole(unittest.TestCase):
    def test_no_webhook_is_lost_on_its_way_through_a_view_despite_faults(self) -> None:
        faults = random.Random(1)

        def respond(_: Received) -> tuple[int, dict[str, str]]:
            status = faults.choice([200] * 7 + [429, 503, 504])
            if status == 504:
                time.sleep(1)
            return status, {}

        endpoint = self.enterContext(Endpoint(respond))
        node = broker(self.enterContext(folder()), 1, *SHORT_SESSIONS)
        sql, worker = SqlServer(node).start(), DistributedWorker(node, f"http://{address()}").start()
        sql.ksql("""CREATE STREAM hooks (id INT, shop STRING, won INT)
                WITH (KAFKA_TOPIC='hooks', VALUE_FORMAT='JSON', PARTITIONS=2);
            CREATE MATERIALIZED VIEW totals AS
            SELECT shop, SUM(won) AS won FROM (SELECT DISTINCT id, shop, won FROM hooks) GROUP BY shop
            HAVING COUNT(*) % 3 > 0;""")
        config = {"connector.class": "HttpSinkConnector", "topics": "TOTALS", "request.method": "PUT"}
        config |= {"http.api.url": endpoint.url + "/${key}", "http.request.timeout.ms": "500"}
        requests.put(
            f"{worker.url}/connectors/out/config", json=config, timeout=PATIENCE_S
        ).raise_for_status()

        def deliver(hook: str) -> None:
            until("the hook is acknowledged", lambda: post(node, "hooks", hook).ok)

        draws, amounts = random.Random(2), dict[str, list[int]]()
        victims: dict[int, Any] = {60: worker, 120: node, 180: sql, 240: worker}
        for number in range(300):
            if number in victims:
                victims[number].stop(signal.SIGKILL).start()
            shop, won = f"s{draws.randrange(20)}", draws.randrange(1000)
            amounts.setdefault(shop, []).append(won)
            deliver(json.dumps({"id": number, "shop": shop, "won": won}))
            time.sleep(0.02)

        def copy() -> dict[str, int]:
            latest = {it.path[1:]: it.body for it in endpoint.accepted}
            return {shop: json.loads(body)["WON"] for shop, body in latest.items() if body}

        wanted = {shop: sum(won) for shop, won in amounts.items() if len(won) % 3}
        until("the endpoint has the view", lambda: copy() == wanted)
        self.assertLess(len(endpoint.accepted), len(endpoint.all))
