"""`ottla test`: its faults, its ends, and the command line under it."""

import contextlib
import json
import os
import signal
import socket
import subprocess
import sys
import unittest
from collections.abc import Iterator
from pathlib import Path
from unittest import mock

import ottla
import requests
from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition
from harness import OTTLA, PATIENCE_S, Node, address, folder, has, lacks, produce, until
from kafka import KafkaConsumer, KafkaProducer
from kafka.errors import TopicAuthorizationFailedError


def client(cluster: ottla.Cluster, **more: object) -> dict[str, object]:
    named = {key.replace("_", "."): value for key, value in more.items()}
    return {"bootstrap.servers": cluster.bootstrap, "log_level": 0, **named}


@contextlib.contextmanager
def member(cluster: ottla.Cluster, **more: object) -> Iterator[Consumer]:
    settings = client(
        cluster, group_id="a/그룹", auto_offset_reset="earliest", enable_auto_commit=False, **more
    )
    with contextlib.closing(Consumer(settings)) as consumer:
        consumer.subscribe(["t"])
        yield consumer


def end_offset(cluster: ottla.Cluster, topic: str = "t") -> int:
    with contextlib.closing(Consumer(client(cluster, group_id="ends"))) as consumer:
        return int(consumer.get_watermark_offsets(TopicPartition(topic, 0), PATIENCE_S)[1])


def use_at_once(cluster: ottla.Cluster) -> None:
    producer = Producer(client(cluster, transactional_id="x"))
    producer.list_topics("t", PATIENCE_S)
    producer.init_transactions(PATIENCE_S)
    producer.begin_transaction()
    producer.produce("t", cluster.control)
    producer.commit_transaction(PATIENCE_S)
    with member(cluster) as consumer:
        assert consumer.poll(PATIENCE_S).value().decode() == cluster.control
        consumer.commit(asynchronous=False)


class Faults(unittest.TestCase):
    def setUp(self) -> None:
        self.cluster = self.enterContext(ottla.start(topics=["t", "other"]))

    def test_an_error_writes_nothing_and_spares_other_topics_and_clients(self) -> None:
        rule = self.cluster.fail("Produce", "TOPIC_AUTHORIZATION_FAILED", topic="t", client_id="a", count=9)
        produce(client(self.cluster), "t", ["spared"])
        settings = {"client_id": "a", "linger_ms": 5000, "enable_idempotence": False}
        with contextlib.closing(
            KafkaProducer(bootstrap_servers=self.cluster.bootstrap, **settings)
        ) as producer:
            failed, spared = producer.send("t", b"1"), producer.send("other", b"2")
            producer.flush()
        self.assertRaises(TopicAuthorizationFailedError, failed.get)
        self.assertEqual((spared.get().offset, end_offset(self.cluster), rule.remove()), (0, 1, 1))

    def test_a_lost_response_duplicates_only_without_idempotence(self) -> None:
        for is_idempotent, end in (True, 1), (False, 3):
            rule = self.cluster.lose_response("Produce")
            produce(client(self.cluster, enable_idempotence=is_idempotent), "t", ["a"])
            self.assertEqual((end_offset(self.cluster), rule.hits()), (end, 1))

    def test_a_delayed_request_is_carried_out(self) -> None:
        rule = self.cluster.delay("Produce", 3_600_000, topic="t")
        producer = Producer(client(self.cluster))
        producer.produce("t", "a")
        until("it is written", lambda: end_offset(self.cluster) == 1)
        self.assertEqual((producer.flush(0.2), rule.remove()), (1, 1))
        self.cluster.delay(None, 10)
        produce(client(self.cluster, acks=0), "t", ["b"])
        until("acks=0 passes", lambda: end_offset(self.cluster) == 2)

    def test_consumers_get_every_record_after_errors(self) -> None:
        produce(client(self.cluster), "t", ["a"])
        rules = [
            self.cluster.fail("Fetch", "NOT_LEADER_OR_FOLLOWER", topic="t", count=2),
            self.cluster.fail("Metadata", "LEADER_NOT_AVAILABLE", topic="t"),
            self.cluster.fail("ListOffsets", "NOT_LEADER_OR_FOLLOWER", topic="t"),
            self.cluster.fail("FindCoordinator", "COORDINATOR_NOT_AVAILABLE"),
            self.cluster.fail("join_group", "NotCoordinator"),
        ]
        settings = {
            "group_id": "g",
            "auto_offset_reset": "earliest",
            "consumer_timeout_ms": PATIENCE_S * 1000,
        }
        consumer = KafkaConsumer("t", bootstrap_servers=self.cluster.bootstrap, **settings)
        self.addCleanup(consumer.close)
        self.assertEqual(next(consumer).value, b"a")
        rules.append(self.cluster.fail("Fetch", "KAFKA_STORAGE_ERROR"))
        produce(client(self.cluster), "t", ["b"])
        self.assertEqual(next(consumer).value, b"b")
        self.assertEqual([rule.hits() for rule in rules], [2, 1, 1, 1, 1, 1])

    def test_a_topic_is_known_by_its_id(self) -> None:
        self.cluster.fail("Fetch", "TOPIC_AUTHORIZATION_FAILED", topic="t")
        with member(self.cluster) as consumer:
            self.assertEqual(consumer.poll(PATIENCE_S).error().code(), KafkaError.TOPIC_AUTHORIZATION_FAILED)

    def test_an_evicted_member_cannot_commit(self) -> None:
        produce(client(self.cluster), "t", ["a"])
        for protocol in "classic", "consumer":
            with member(self.cluster, group_protocol=protocol, client_id="c") as consumer:
                consumer.poll(PATIENCE_S)
                self.assertRaisesRegex(ottla.Error, "no such", self.cluster.evict, "a/그룹", client_id="d")
                self.assertEqual(len(self.cluster.evict("a/그룹", client_id="c")), 1)
                self.assertRaises(KafkaException, consumer.commit, asynchronous=False)

    def test_other_sites_and_wrong_names_are_refused(self) -> None:
        for header in {"Origin": "http://example.com"}, {"Origin": "null"}, {"Host": "example.com"}:
            response = requests.post(f"{self.cluster.control}/nodes/1/kill", headers=header)
            self.assertEqual(response.status_code, 403)
        self.assertRaisesRegex(ottla.Error, "choices: Produce, Fetch", self.cluster.lose_response, "Prodce")
        self.assertRaisesRegex(ottla.Error, "no topic", self.cluster.lose_response, "Heartbeat", topic="t")
        self.assertRaisesRegex(ottla.Error, "1 to 1", self.cluster.kill_node, 0)
        use_at_once(self.cluster)

    def test_nodes_return_on_their_ports_with_their_records(self) -> None:
        cluster = self.enterContext(ottla.start(nodes=3, topics="t"))
        before = cluster.nodes()
        use_at_once(cluster)
        for node, fault in enumerate([cluster.kill_node, cluster.stop_node, cluster.pause_node], 1):
            fault(node)
            self.assertNotEqual(cluster.nodes(), before)
            quick = client(cluster, enable_idempotence=True, socket_connection_setup_timeout_ms=1000)
            produce(quick, "t", ["a"])
            cluster.start_node(node)
        for node in 1, 2, 3:
            cluster.kill_node(node)
        self.assertRaises(ConnectionRefusedError, socket.create_connection, before[0]["address"].split(":"))
        for node in 1, 2, 3:
            cluster.start_node(node)
        produce(client(cluster, enable_idempotence=True), "t", ["a"])
        self.assertEqual((cluster.nodes(), end_offset(cluster)), (before, 6))


class InFolder(unittest.TestCase):
    def setUp(self) -> None:
        self.place = self.enterContext(folder())
        self.temporary = self.place.path / "임시 폴더"
        self.temporary.mkdir()
        self.enterContext(mock.patch.dict(os.environ, TMPDIR=str(self.temporary)))

    def processes(self) -> list[int]:
        found = []
        for path in Path("/proc").glob("[0-9]*/environ"):
            with contextlib.suppress(OSError):
                found += [int(path.parent.name)] if bytes(self.temporary) in path.read_bytes() else []
        return found

    def leftovers(self) -> list[object]:
        return [*self.processes(), *self.temporary.iterdir()]


class Ends(InFolder):
    def start(self, *command: str) -> subprocess.Popen[bytes]:
        """Returns once a node of the cluster is paused."""
        process = subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, start_new_session=True
        )
        self.enterContext(process)
        self.addCleanup(process.kill)
        assert process.stdout
        line = process.stdout.readline().decode().strip()
        control = json.loads(line)["control"] if line.startswith("{") else line
        requests.post(f"{control}/nodes/1/pause").raise_for_status()
        return process

    def test_no_signal_leaves_anything(self) -> None:
        for command in [], ["--", "sh", "-c", "sleep 999 & echo $OTTLA_CONTROL_URL; wait"]:
            for number in signal.SIGINT, signal.SIGTERM, signal.SIGKILL:
                os.killpg(self.start(OTTLA, "test", "--with=registry", *command).pid, number)
                until(f"{number!r} ends {command}", lambda: not self.leftovers())

    def test_a_command_behind_a_wrapper_has_time_to_end(self) -> None:
        inner = "trap 'sleep 1; echo ended; exit' TERM; echo $OTTLA_CONTROL_URL; sleep 999 & wait"
        process = self.start(OTTLA, "test", "--", "sh", "-c", 'sh -c "$0"; true', inner)
        process.terminate()
        self.assertEqual(process.communicate()[0], b"ended\n")

    def test_it_ends_with_its_input_and_with_its_parent(self) -> None:
        process = self.start(OTTLA, "test")
        self.assertEqual((process.communicate()[0], process.returncode, self.leftovers()), (b"", 0, []))
        self.start("sh", "-c", '"$0" test & wait', OTTLA).kill()
        until("it is gone", lambda: not self.leftovers())

    def test_the_next_run_removes_only_an_abandoned_directory(self) -> None:
        has(self.place.run(OTTLA, "test", "--keep", "--", "sh", "-c", "exit 7", code=7), "are kept in")
        kept = self.leftovers()
        self.start(OTTLA, "test")
        self.place.run(OTTLA, "test", "--", "no-such-program", code=127)
        # Children first, since the end of a parent would wake them.
        processes = sorted(self.processes(), key=lambda pid: os.getsid(pid) == pid)
        for number in signal.SIGSTOP, signal.SIGKILL:
            for pid in processes:
                os.kill(pid, number)
        until("two directories are left", lambda: len(self.leftovers()) == 2)
        until(
            "one is removed",
            lambda: not self.place.run(OTTLA, "test", "--", "true") and self.leftovers() == kept,
        )

    def test_bad_input_is_refused(self) -> None:
        for line, words in {
            "--with mail": "registry, connect, sql, lake",
            "--rule api=Produce,error=OOPS": "NOT_ENOUGH_REPLICAS",
            "--rule api=Produce,cuont=1": "`count`",
            "--topic t:0": "PARTITIONS",
            "--nodes 2 --port 65535": "leaves no ports",
            "--user app": "NAME:PASSWORD",
            "--override num.partitons=1": "num.partitions",
            "--override log.dirs=data": "sets this key itself",
            "--with registry --override registry.schema.compatibility.level=no": "cannot start",
        }.items():
            has(self.place.run(OTTLA, "test", *line.split(), "--", "true", code=1), words)
            self.assertEqual(self.leftovers(), [])


SUITE = """
import os, pytest, requests

def test_a_fault_is_in_the_cluster_of_the_variables(ottla_cluster):
    assert os.environ["KAFKA_BOOTSTRAP_SERVERS"] == ottla_cluster.bootstrap
    assert os.environ.get("SURROUNDING", ottla_cluster.control) == ottla_cluster.control
    ottla_cluster.fail("Produce", "NOT_ENOUGH_REPLICAS")
    ottla_cluster.kill_node(1)

@pytest.mark.ottla(nodes=2)
def test_a_marker_gets_its_own_cluster(ottla_cluster):
    assert os.environ["KAFKA_BOOTSTRAP_SERVERS"] == ottla_cluster.bootstrap
    assert len(ottla_cluster.nodes()) == 2 and "SCHEMA_REGISTRY_URL" not in os.environ

def test_only_the_suites_own_rule_is_left(ottla_cluster):
    rules = requests.get(ottla_cluster.control + "/rules").json()
    assert len(rules) == int("SURROUNDING" in os.environ)
    assert ottla_cluster.nodes()[0]["state"] == "running"
"""


class Suites(InFolder):
    def test_the_fixture_is_the_cluster_that_the_variables_name(self) -> None:
        (self.place.path / "test_suite.py").write_text(SUITE)
        os.environ |= {"PYTHONPATH": str(Path(ottla.__file__).parents[1]), "OTTLA_BIN": OTTLA}
        pytest = [sys.executable, "-B", "-m", "pytest", "-p", "ottla.pytest_plugin"]
        has(self.place.run(*pytest), "3 passed")
        around = [OTTLA, "test", "--with=registry", "--rule=api=DeleteAcls,lose_response", "--"]
        named = ["sh", "-c", 'SURROUNDING=$OTTLA_CONTROL_URL "$@"', "sh"]
        has(self.place.run(*around, *named, *pytest), "3 passed")

    def test_a_chosen_port_serves_again_at_once_unless_it_is_taken(self) -> None:
        ports = [int(address().split(":")[1]) for _ in range(2)]
        for _ in range(2):
            with ottla.start(nodes=2, port=ports[0], topics="t") as cluster:
                self.assertEqual(cluster.bootstrap, f"127.0.0.1:{ports[0]},127.0.0.1:{ports[0] + 1}")
                use_at_once(cluster)
                # The cluster closes this connection, which then lingers on its port.
                self.enterContext(socket.create_connection(("127.0.0.1", ports[0])))
                taken = self.place.run(OTTLA, "test", f"--port={ports[0]}", "--", "true", code=1)
                has(taken, f"{ports[0]} cannot be used")


class CommandLine(InFolder):
    def ottla(self, line: str, code: int = 0) -> str:
        done = subprocess.run([OTTLA, *line.split()], capture_output=True, text=True, timeout=PATIENCE_S)
        self.assertEqual(done.returncode, code, done)
        lacks(done.stderr, "without effect", "ottla.lake.url is")
        return done.stderr if code else done.stdout

    def rows(self, line: str) -> list[dict[str, object]]:
        parsed = json.loads(self.ottla(f"{line} --output json"))
        return parsed if isinstance(parsed, list) else [parsed]

    def test_tools_take_the_address_and_the_login_and_print_json(self) -> None:
        authorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
        overrides = {"authorizer.class.name": authorizer, "super.users": "User:a@b"}
        parts, password = ["registry", "connect", "sql", "lake"], 'p:"\\ =w'
        cluster = ottla.start(parts=parts, topics="t", users={"a@b": password}, overrides=overrides)
        os.environ["OTTLA_CONFIG"] = self.enterContext(cluster).config
        for url in cluster.registry, cluster.connect, cluster.sql, cluster.lake:
            requests.get(f"{url}/ready").raise_for_status()
        login = {"sasl_mechanism": "SCRAM-SHA-512", "sasl_username": "a@b", "sasl_password": password}
        producer = Producer(client(cluster, security_protocol="SASL_PLAINTEXT", **login))
        producer.produce("t", '{"n":\n"커피"}', b"\xff", headers=[("h", None)])
        producer.flush(PATIENCE_S)

        [record] = self.rows("kafka-console-consumer --topic t --group g --from-beginning --max-messages 1")
        expected = [{"base64": "/w=="}, '{"n":\n"커피"}', [{"key": "h", "value": None}], 0]
        self.assertEqual([record[name] for name in ("key", "value", "headers", "offset")], expected)
        self.assertIn({"topic": "t", "partitions": 1}, self.rows("kafka-topics --list"))
        self.assertEqual(self.rows("kafka-topics --list --topic none") + self.rows("kafka-acls --list"), [])
        for tool in "kafka-groups", "kafka-consumer-groups":
            self.assertIn("g", [row["group"] for row in self.rows(f"{tool} --list")])
        self.ottla("kafka-acls --add --allow-principal User:b --topic t --o Read")
        self.assertEqual(self.rows("kafka-acls --list")[0]["operation"], "READ")
        self.assertEqual(self.rows("status --wait")[0]["state"], "balanced")
        self.assertEqual(self.rows("lake add t")[0]["rows"], 1)
        self.assertIn("tables", self.rows("lake list")[0])
        has(self.ottla("kafka-topics --describe --output json", 1), "only with --list")
        has(self.place.run(OTTLA, "sql", "SELECT n FROM t"), "커피")
        self.place.run(OTTLA, "ksql", "-e", "SHOW TOPICS;")
        for line in "cluster cluster-id", "features describe", "transactions list", "broker-api-versions":
            self.ottla(f"kafka-{line}")
        self.ottla("kafka-log-dirs --describe --broker-list 1")
        self.ottla("lag")
        self.ottla("demo --remove")
        avro = """echo 7 | "$0" kafka-avro-console-producer --topic a --property 'value.schema="int"'"""
        self.place.run("sh", "-c", avro, OTTLA)
        has(self.ottla("kafka-avro-console-consumer --topic a --from-beginning --max-messages 1"), "7")

        other = self.enterContext(ottla.start(topics="elsewhere"))
        has(self.ottla(f"kafka-topics --list --boot={other.bootstrap}"), "elsewhere")
        has(self.place.run(OTTLA, "kafka-topics", "--list", "--command-conf", other.config), "elsewhere")
        removal = [OTTLA, "lake", "remove", "t", "--purge", "--command-config", other.config]
        has(self.place.run(*removal, code=1), "has no ottla.lake.url")
        has(self.ottla(f"sql --schema-registry {other.control}", 1), "is not for that registry")
        os.environ["OTTLA_CONFIG"] = other.config
        has(self.ottla("lake list", 1), "has no ottla.lake.url")
        os.environ["OTTLA_CONFIG"] = "missing"
        has(self.ottla("status", 1), "OTTLA_CONFIG=missing")

    def test_each_shell_completes_an_option(self) -> None:
        source = f"source <({OTTLA} completions $0);"
        bash = "COMP_WORDS=(ottla test --no); COMP_CWORD=2; _ottla; echo $COMPREPLY"
        zsh = "compadd() { echo $@ }; words=(ottla lake a); CURRENT=3; _ottla"
        fish = (
            f"{OTTLA} completions fish | source; function ottla; end; complete -C 'ottla kafka-topics --li'"
        )
        self.assertEqual(self.place.run("bash", "-c", source + bash), "--nodes\n")
        has(self.place.run("zsh", "-fc", "compdef() {};" + source + zsh), " add ", " --purge ")
        has(self.place.run("fish", "-c", fish), "--list")
        script = self.place.run(OTTLA, "completions", "bash")
        has(script, " grant list revoke'", " add-controller ", "--release-version", "--print-data-log")


class Up(InFolder):
    def test_ready_waits_for_a_busy_port_and_names_a_chosen_one(self) -> None:
        busy = address()
        lines = [f"registry.listeners=http://{busy}", "connect.listeners=http://127.0.0.1:0"]
        node = Node(self.place, 1).configure(*lines)
        with socket.create_server(("127.0.0.1", int(busy.split(":")[1]))):
            node.process = self.place.start(OTTLA, "up", node.file, "--without=sql,lake")
            until("the port is named", lambda: "is taken" in self.place.log())
            until("it waits", lambda: "services" in node.get("/ready").text)
        until("it is ready", lambda: "Kafka Server started" in self.place.log())
        for name in "registry", "connect":
            url = self.place.log().split(f"\n  {name} ")[1].split()[0]
            requests.get(f"{url}/ready").raise_for_status()
        node.get("/console/api/connect/connectors").raise_for_status()
        node.stop()

    def test_the_summary_names_the_manual(self) -> None:
        (self.place.path / "docs").mkdir()
        (self.place.path / "docs/index.html").write_text("the manual")
        with mock.patch.dict(os.environ, OTTLA_PAGE=str(self.place.path)):
            Node(self.place, 1).configure().start()
        until("it is ready", lambda: "Kafka Server started" in self.place.log())
        url = self.place.log().split("\n  manual ")[1].split()[0]
        has(url, "/docs/")
        requests.get(url).raise_for_status()

    def test_nodes_on_port_0_form_a_cluster(self) -> None:
        zero = "listeners=PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0"
        _, second = Node(self.place, 1).configure(zero).start(), Node(self.place, 2).configure(zero)
        until("it is ready", lambda: "Kafka Server started" in self.place.log())
        first = self.place.log().split("\n  kafka ")[1].split("PLAINTEXT://")[1].split()[0]
        second.process = self.place.start(OTTLA, "server", second.file, "--join", first)
        second.ready()
