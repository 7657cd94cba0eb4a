"""The short commands, as a user types them."""

# A transcript has the lines that the commands print.
# ruff: noqa: E501

import contextlib
import json
import os
import pty
import re
import socket
import subprocess
import textwrap
import time
import unittest
from collections.abc import Iterator
from unittest import mock

import ottla
from confluent_kafka import Consumer, Producer
from harness import OTTLA, PATIENCE_S, address, folder, has, lacks, until

AUTHORIZER = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
SCRAM = "org.apache.kafka.common.security.scram.ScramLoginModule required"
DISH = {
    "type": "record",
    "name": "Dish",
    "fields": [
        {"name": "item", "type": "string"},
        {"name": "note", "type": ["null", "string"], "default": None},
    ],
}


class Shell(unittest.TestCase):
    def setUp(self) -> None:
        self.place = self.enterContext(folder())
        self.enterContext(mock.patch.dict(os.environ, OTTLA=OTTLA, OTTLA_CONFIG=""))

    def sh(self, line: str) -> str:
        """Returns what a command prints, and its exit code unless that is 0."""
        script = f'ottla() {{ "$OTTLA" "$@"; }}; exec </dev/null 2>&1; {line} || echo "[$?]"'
        return self.place.run("bash", "-c", script)

    def follows(self, transcript: str) -> None:
        """Runs each `$ command`, and compares its output, in which `…` is any text within a line.

        A `$? command` only reads, and is repeated until the brokers have learnt of the last change.
        """
        for piece in re.split(r"^\$", textwrap.dedent(transcript), flags=re.MULTILINE)[1:]:
            line, expected = piece.split("\n", 1)
            pattern = re.compile(re.escape(expected).replace("…", ".*"))
            output = self.sh(line.lstrip("?"))
            if line.startswith("?") and not pattern.fullmatch(output):
                with contextlib.suppress(AssertionError):
                    until(line, lambda: pattern.fullmatch(self.sh(line[1:])))  # noqa: B023
                output = self.sh(line[1:])
            if not pattern.fullmatch(output):
                self.assertEqual(expected, output, line)

    def on_terminal(self, line: str, *answers: tuple[str, str]) -> str:
        """Runs a command on a terminal, and types each answer once its prompt is there."""
        ours, theirs = pty.openpty()
        with open(ours, "r+b", buffering=0) as terminal:
            process = subprocess.Popen([OTTLA, *line.split()], stdin=theirs, stdout=theirs, stderr=theirs)
            os.close(theirs)
            shown = b""
            for prompt, answer in answers:
                while not shown.endswith(prompt.encode()):
                    shown += terminal.read(1)
                terminal.write(f"{answer}\n".encode())
            with contextlib.suppress(OSError):
                while chunk := terminal.read(4096):
                    shown += chunk
        process.wait()
        return shown.decode()


class Brokers(Shell):
    """The commands that need only brokers, here a secured node."""

    def start(self) -> tuple[str, dict[str, object]]:
        """Returns the file of an administrator's properties, and the same for librdkafka."""
        overrides = {"authorizer.class.name": AUTHORIZER, "super.users": "User:admin"}
        cluster = self.enterContext(ottla.start(users={"admin": "secret"}, overrides=overrides))
        login = {"sasl.mechanism": "PLAIN", "sasl.username": "admin", "sasl.password": "secret"}
        return cluster.config, {
            "bootstrap.servers": cluster.bootstrap,
            "security.protocol": "SASL_PLAINTEXT",
            **login,
        }

    def setUp(self) -> None:
        super().setUp()
        os.environ["OTTLA_CONFIG"], self.client = self.start()
        os.environ["BROKER"] = str(self.client["bootstrap.servers"])

    def test_topics(self) -> None:
        self.follows("""
            $ ottla topic list
            There are no topics: `ottla topic create TOPIC` makes one.
            $ ottla topic create a.b axb -p 2 -r 1 retention.ms=60000
            Created the topic a.b with 2 partitions and 1 replica.
            Created the topic axb with 2 partitions and 1 replica.
            $ ottla topic create a.b --if-not-exists
            The topic a.b exists.
            $ ottla topic create c -r 3
            the topic c cannot be created: …replication factor…
            [1]
            $ echo tea | ottla produce a.b -p 1
            Sent 1 record to a.b.
            $ ottla topic list
            TOPIC  PARTITIONS  REPLICAS  RECORDS  SIZE
            a.b             2         1        1  71 B
            axb             2         1        0   0 B
            $ ottla topic set a.b cleanup.policy=compact,delete --unset retention.ms -p 3
            a.b now has cleanup.policy=compact,delete.
            a.b now has the default of retention.ms.
            a.b now has 3 partitions.
            $? ottla topic describe a.b
            PARTITION  LEADER  REPLICAS  IN-SYNC  START  END  SIZE
                    0       1  1         1            0    0   0 B
                    1       1  1         1            0    1  71 B
                    2       1  1         1            0    0   0 B

            SETTING         VALUE
            cleanup.policy  compact,delete
            $ ottla topic delete a.b 'a.*'
            a.*: …invalid topic…
            [1]
            $ ottla topic delete a.b
            Deleted the topic a.b.
            $ ottla topic list --output json
            [{"bytes":0,"partitions":2,"records":0,"replicas":1,"topic":"axb"}]
            $ ottla tail axc
            there is no topic axc: is axb meant?
            [1]
            $ ottla topic craete x
            unrecognized subcommand 'craete' (is create meant?): see ottla topic --help
            [1]
        """)
        has(self.on_terminal("topic delete axb", ("[y/N] ", "")), "Nothing was deleted.")
        has(self.on_terminal("topic delete axb", ("[y/N] ", "y")), "Deleted the topic axb.")

    def test_records(self) -> None:
        self.follows(r"""
            $ printf '\xef\xbb\xbf커피\r\n\033[2J\n\xff\n\nlast' | ottla produce t -k kim -H a=b=c
            Created the topic t.
            Sent 5 records to t.
            $ ottla tail t | tr '\t' '|'
            kim|커피
            kim|\u001b[2J
            kim|0xff
            kim|
            kim|last
            $ ottla tail t -n 1 -v | tr '\t' '|'
            20…Z 0@4 a=b=c|kim|last
            $ ottla tail t -n 3 --output json | head -1
            {"topic":"t","partition":0,"offset":2,"timestamp":…,"key":"kim","value":{"base64":"/w=="},"headers":[{"key":"a","value":"b=c"}]}
            $ ottla tail t -n 4 --raw | od -An -tx1
             1b 5b 32 4a 0a ff 0a 0a 6c 61 73 74 0a
            $ printf 'a:1\nb:\nc\nd:4\n' | ottla produce t --key-separator : --tombstone
            line 3: it lacks the key separator ":"
            t has got 2 records.
            [1]
            $ ottla tail t -n 2 --since 1h | tr '\t' '|'
            a|1
            b|null
            $ ottla tail t --since 2999-01-01T00:00:00Z
            t has no committed records since then.
            $ head -c 2000000 /dev/zero | ottla produce t
            line 1: the record was not stored, though later ones may be: …
            t has got 0 records.
            [1]
            $ seq 50000 | ottla produce many 2>/dev/null && ottla tail many --from-beginning | cmp - <(seq 50000)
            Sent 50000 records to many.
            $ ottla group list
            There are no groups, or none that this user may describe.
        """)
        lacks(self.on_terminal("tail t --raw"), "\x1b")

    def test_tail_shows_the_last_committed_records_of_all_partitions(self) -> None:
        self.sh("ottla topic create t -p 3")
        producer = Producer({**self.client, "transactional.id": "x", "log_level": 0})
        producer.init_transactions(PATIENCE_S)
        now_ms = int(time.time() * 1000)

        def send(values: range) -> None:
            producer.begin_transaction()
            for value in values:
                producer.produce("t", str(value), partition=value % 5 % 2, timestamp=now_ms + value)
            producer.flush(PATIENCE_S)

        send(range(30))
        producer.commit_transaction(PATIENCE_S)
        send(range(100, 400))
        producer.abort_transaction(PATIENCE_S)
        send(range(500, 502))
        until("they are shown", lambda: self.sh("ottla tail t").split() == list(map(str, range(20, 30))))

        self.place.start(OTTLA, "tail", "t", "-n", "1", "-f", log="followed")
        followed = (self.place.path / "followed").read_text
        until("it follows", lambda: followed() == "29\n")
        producer.commit_transaction(PATIENCE_S)
        self.sh("ottla topic set t -p 4; echo new | ottla produce t -p 3")
        until("it has all", lambda: sorted(followed().split()) == ["29", "500", "501", "new"])
        self.sh("ottla topic delete t")
        until("it ends", lambda: "the topic t was deleted" in followed())

    def test_tail_merges_more_than_it_may_hold_by_time(self) -> None:
        self.sh("ottla topic create t -p 100")
        producer, first_ms = Producer({**self.client, "linger.ms": 50}), int(time.time() * 1000) - 10**6
        for value in range(20_000):
            producer.produce("t", f"{value:<9999}", partition=value * 7 % 100, timestamp=first_ms + value)
        producer.flush(PATIENCE_S)
        shown = self.sh("ottla tail t --from-beginning | cut -c-5")
        self.assertEqual(shown.split(), list(map(str, range(20_000))))

    def test_a_group_is_described_beside_many_finished_ones(self) -> None:
        self.sh("ottla topic create t -p 50; seq 5 | ottla produce t -p 0")
        self.sh("for job in $(seq 60) mine; do ottla group reset $job --topic t --to-earliest; done")
        self.assertRegex(self.sh("ottla group describe mine"), r"mine +t +0 .* 0 +5 +5 ")

    def test_groups(self) -> None:
        self.sh("seq 5 | ottla produce t")
        self.follows("""
            $ ottla group reset 결제 --topic t --to-offset 2
            결제 is a new group.
            TOPIC  PARTITION  OLD  NEW  LAG
            t              0    -    2    3
            $ ottla group list
            GROUP  STATUS  LAG  BEHIND  MEMBERS  REASON
            결제   …  3  …  0…
            $ ottla group describe 결제
            결제 is Empty with 0 members.…

            GROUP  TOPIC  PARTITION  STATUS  OFFSET  LOG-END  LAG  BEHIND  CLIENT-ID  REASON
            결제   t              0  …  2        5    3  …
            $ ottla group reset 결제 --shift-by -9 --dry-run
            TOPIC  PARTITION  OLD  NEW  LAG
            t              0    2    0    5
            Nothing was changed.
            $ ottla group reset 결제 --to-latest --output json
            [{"new_offset":5,"old_offset":2,"partition":0,"topic":"t"}]
            $ ottla group reset 결제 --since 1h
            TOPIC  PARTITION  OLD  NEW  LAG
            t              0    5    0    5
            $ ottla group delete '.*'
            there is no group .*
            [1]
        """)
        with contextlib.closing(Consumer({**self.client, "group.id": "결제", "log_level": 0})) as consumer:
            consumer.subscribe(["t"])
            self.assertEqual(consumer.poll(PATIENCE_S).value(), b"1")
            has(self.sh("ottla group reset 결제 --to-earliest"), "has 1 member: stop its consumers first")
            has(self.sh("ottla group delete 결제"), "has members: stop its consumers first")
        self.assertEqual(self.sh("ottla group delete 결제"), "Deleted the group 결제.\n")

    def test_users(self) -> None:
        login = f'sasl.jaas.config={SCRAM} username="kim" password="p, [w]";'
        properties = f"security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-512\n{login}\n"
        (self.place.path / "kim").write_text(properties)
        # The administrator logs in by PLAIN, so this leaves both kinds of broker without SCRAM users.
        self.sh("ottla user delete admin; seq 2 | ottla produce orders")
        self.follows("""
            $ echo other | ottla user add kim
            Added the user kim.
            $ ottla user grant kim --read orders --group billing
            kim may now read topic orders, read group billing.
            $ ottla user grant kim --write logs- --prefix
            kim may now write topic logs-*, create topic logs-*.
            $ ottla user grant kim --read '*'
            invalid value '*' for '--read <TOPIC>': a name is no pattern here: …
            [1]
            $? ottla user list
            USER  LOGIN                        MAY
            kim   SCRAM-SHA-256,SCRAM-SHA-512  write topic logs-*, create topic logs-*, read topic orders, read group billing
        """)
        shown = self.on_terminal("user add kim", ("for kim: ", "p, [w]"), ("Again: ", "p, [w]"))
        self.assertEqual(
            shown.split("\r\n"), ["Password for kim: ", "Again: ", "Changed the password of kim.", ""]
        )
        self.follows("""
            $? ottla tail orders -n 1 --command-config kim
            2
            $ echo 3 | ottla produce orders --command-config kim
            line 1: the record was not stored, though later ones may be: …uthoriz…
            orders has got 0 records.
            [1]
            $ ottla user list --command-config kim
            this login may not manage users: give an administrator's with --command-config
            [1]
            $ ottla user revoke kim --read orders
            Revoked from kim: read topic orders.
            $? ottla tail orders --command-config kim
            orders: …uthoriz…
            [1]
            $ ottla user delete kim
            Deleted the user kim and 3 ACLs.
            $? ottla user list --output json
            []
            $ ottla topic list -b $BROKER
            WARN 127.0.0.1:… ends the connection (…). If it asks for a login or TLS, …
            gave up waiting for 127.0.0.1:…
            [1]
        """)


class Parts(Shell):
    def setUp(self) -> None:
        super().setUp()
        self.cluster = self.enterContext(ottla.start(parts=["registry", "connect"]))
        os.environ |= self.cluster.variables()

    def test_schemas(self) -> None:
        (self.place.path / "dish.avsc").write_text(json.dumps(DISH), encoding="utf-16")
        (self.place.path / "dish.proto").write_text('syntax = "proto3"; message Dish { string item = 1; }')
        self.follows(r"""
            $ ottla schema add menu-value dish.avsc
            Registered version 1 of menu-value, of the type AVRO and with the id 1.
            $ ottla schema add menu-value dish.avsc
            menu-value has this schema already, as version 1 with the id 1.
            $ echo '"int"' | ottla schema add menu-value -
            -: …incompatible…
            [1]
            $ echo '"string"' | ottla schema add menu-key - && ottla schema add p-value dish.proto
            Registered version 1 of menu-key, of the type AVRO and with the id 2.
            Registered version 1 of p-value, of the type PROTOBUF and with the id 3.
            $ echo '{"type": "object", "required": ["item"]}' | ottla schema add j-value -
            Registered version 1 of j-value, of the type JSON and with the id 4.
            $ ottla schema list
            SUBJECT     VERSION  ID  TYPE
            j-value           1   4  JSON
            menu-key          1   2  AVRO
            menu-value        1   1  AVRO
            p-value           1   3  PROTOBUF
            $ ottla schema get menu-key
            "string"
            $ ottla schema get menu
            there is no subject menu: is menu-value meant?
            [1]
            $ printf '{"item":"차","note":"hot"}\n\n{"item":7}\n' | ottla produce menu -k kim
            Created the topic menu.
            line 3: it does not fit the schema of menu-value: …
            menu has got 1 record.
            [1]
            $ ottla tail menu | tr '\t' '|'
            "kim"|{"item":"차","note":"hot"}
            $ ottla kafka-avro-console-consumer --topic menu --from-beginning --max-messages 1 2>/dev/null
            {"item":"차","note":{"string":"hot"}}
            $ for t in p j; do echo '{"item":"tea"}' | ottla produce $t &>/dev/null; ottla tail $t; done
            {"item":"tea"}
            {"item":"tea"}
            $ echo {} | ottla produce j
            line 1: it does not fit the schema of j-value: …
            j has got 0 records.
            [1]
            $ ottla tail p -b $KAFKA_BOOTSTRAP_SERVERS
            WARN p-0 at offset 0 seems to have a schema, and is shown as bytes: name its registry with --schema-registry
            0x0000000003000a03746561
            $ printf 'item,note\nrice,\n' | ottla import - --topic menu --key item | tail -1; ottla tail menu -n 1 | tr '\t' '|'
            Sent 1 record to menu.
            "rice"|{"item":"rice","note":null}
            $ printf '{"item":"soup"}\n{"note":"x"}\n' | ottla import - --topic menu >/dev/null
            …2…: it does not fit the schema of menu-value: …
            Nothing was sent.
            [1]
            $ echo plain | ottla produce p -b $KAFKA_BOOTSTRAP_SERVERS
            the records of p have a schema, and no registry is at hand, so nothing was sent. …
            [1]
            $ ottla schema list -b $KAFKA_BOOTSTRAP_SERVERS
            -b names only the brokers: give the address of the registry with --url URL
            [1]
        """)

    def test_connectors(self) -> None:
        config = {
            "connector.class": "FileStreamSinkConnector",
            "topics": "t",
            "file": f"{self.place.path}/out",
        }
        (self.place.path / "sink.json").write_text(json.dumps({"name": "주문 sink", "config": config}))
        lines = [f"{key}={value}\r\n" for key, value in config.items()]
        (self.place.path / "sink.properties").write_text(
            "".join(lines) + "value.converter=org.apache.kafka.connect.storage.StringConverter"
        )
        self.follows("""
            $ ottla connector add sink.json
            Added the connector 주문 sink…
            $ ottla connector add sink.json
            the connector 주문 sink exists: --replace changes its settings
            [1]
            $ echo 7 | ottla produce t 2>/dev/null
            Sent 1 record to t.
            $? ottla connector list
            NAME       TYPE  STATE   TASKS  CLASS
            주문 sink  sink  FAILED    0/1  FileStreamSinkConnector
        """)
        has(self.sh("ottla connector status '주문 sink'"), "task 0     FAILED", "task 0: ", "schemas.enable")
        self.follows("""
            $ ottla connector add sink.properties --name '주문 sink' --replace | grep -c '^Changed the connector'
            1
            $? cat out
            7
            $ ottla connector restart '주문 sink'
            Restarted the connector 주문 sink…
            $ ottla connector delete '주문 sink'
            Deleted the connector 주문 sink.
            $? ottla connector list --output json
            []
        """)


@contextlib.contextmanager
def silent_port() -> Iterator[str]:
    with socket.create_server(("127.0.0.1", 0)) as server:
        yield f"127.0.0.1:{server.getsockname()[1]}"


class NoCluster(Shell):
    def test_a_command_names_the_address_that_it_waits_for(self) -> None:
        closed, silent = address(), self.enterContext(silent_port())
        (self.place.path / "a.csv").write_text("a\n1\n")
        patient = [
            "kafka-topics --list",
            "kafka-console-consumer --topic t",
            "status",
            "import a.csv --topic t",
        ]
        short = ["topic list", "produce t", "tail t", "group list", "user list"]
        for target, words in (closed, "cannot be reached"), (silent, "does not respond"):
            started = {
                line: self.place.start(OTTLA, *line.split(), "--bootstrap-server", target, log=target + line)
                for line in patient + short
            }
            for line, process in started.items():
                said, warning = (self.place.path / (target + line)).read_text, f"WARN {target} {words}"
                if line in short:
                    self.assertEqual(process.wait(PATIENCE_S), 1)
                    has(said(), warning)
                until(f"{line} warns", lambda: warning in said())  # noqa: B023
                process.kill()
            for command in "schema", "connector":
                has(self.sh(f"ottla {command} list --url http://{target}"), target, "ottla up", "[1]")

    def test_every_command_has_a_help(self) -> None:
        names = re.findall(r"^  (\S+)", self.sh("ottla --help"), flags=re.MULTILINE)
        self.assertEqual(names[:4], ["up", "topic", "produce", "tail"])
        for name in names:
            text = self.place.run(OTTLA, "help", name)
            has(text, f"ottla {name}")
            self.assertEqual(self.place.run(OTTLA, name, "-h"), text)
