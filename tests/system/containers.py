"""What Testcontainers' Kafka modules do to start a container, in the image's root under chroot.

It needs root, and a network of its own for the fixed ports. Docker and the modules do not run.
"""

import unittest

from harness import CLUSTER, folder, has, lacks, produce, until
from machines import assemble_image, in_container

SCRIPTS = "/etc/confluent/docker"
RUNNING, STARTED = "Transitioning from RECOVERY to RUNNING", "[KafkaServer id=1] started"
COMMON = {
    "KAFKA_LISTENERS": "PLAINTEXT://0.0.0.0:9093,BROKER://0.0.0.0:9092",
    "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": "BROKER:PLAINTEXT,PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT",
    "KAFKA_INTER_BROKER_LISTENER_NAME": "BROKER",
    "KAFKA_BROKER_ID": "1",
    "KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR": "1",
    "KAFKA_OFFSETS_TOPIC_NUM_PARTITIONS": "1",
    "KAFKA_LOG_FLUSH_INTERVAL_MESSAGES": str(2**63 - 1),
    "KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS": "0",
    "KAFKA_CONFLUENT_SUPPORT_METRICS_ENABLE": "false",
}
WITH_ZOOKEEPER = {**COMMON, "KAFKA_ZOOKEEPER_CONNECT": "localhost:2181"}
KRAFT = {
    **COMMON,
    "KAFKA_LISTENERS": COMMON["KAFKA_LISTENERS"] + ",CONTROLLER://0.0.0.0:9094",
    "CLUSTER_ID": CLUSTER,
    "KAFKA_NODE_ID": "1",
    "KAFKA_PROCESS_ROLES": "broker,controller",
    "KAFKA_CONTROLLER_LISTENER_NAMES": "CONTROLLER",
    "KAFKA_CONTROLLER_QUORUM_VOTERS": "1@localhost:9094",
}
ZOOKEEPER = """printf '%s\\n' clientPort=2181 dataDir=/var/lib/zookeeper/data > zk
echo dataLogDir=/var/lib/zookeeper/log >> zk
zookeeper-server-start zk & sleep 1"""
NO_CHECKS = f"echo > {SCRIPTS}/ensure"
LAUNCH = f". {SCRIPTS}/bash-config; {SCRIPTS}/configure; {SCRIPTS}/launch"


def formatting(options: str) -> str:
    line = f"kafka-storage format --ignore-formatted -c /etc/kafka/kafka.properties {options}"
    return f"sed -i /KAFKA_ZOOKEEPER_CONNECT/d {SCRIPTS}/configure; echo '{line}' >> {SCRIPTS}/configure"


class Containers(unittest.TestCase):
    def setUp(self) -> None:
        self.place = self.enterContext(folder())
        self.root = self.place.path / "root"
        self.place.run("ip", "link", "set", "lo", "up")
        assemble_image(self.place)

    def check(self, variables: dict[str, str], starter: str, awaited: str, *steps: str) -> None:
        shell, script = starter.split()
        waiting = f"until [ -f {script} ]; do sleep 0.1; done; {shell} -e {script}"
        process = self.place.start(*in_container(variables, waiting))
        advertised = (
            "export KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:9093,BROKER://$(hostname -i):9092"
        )
        (self.root / "new").write_text("\n".join([advertised, *steps]))
        (self.root / "new").rename(self.root / script[1:])
        until("it has started", lambda: awaited in self.place.log() or process.poll() is not None)
        has(self.place.log(), awaited)
        lacks(self.place.log(), "not found", "denied")
        produce({"bootstrap.servers": "localhost:9093"}, "t", ["coffee"])
        has(self.tool("console-consumer --topic t --from-beginning --max-messages 1"), "coffee")
        self.place.run(*in_container({}, "wget -q -O /dev/null http://127.0.0.1:8080/ready"))

    def tool(self, line: str) -> str:
        return self.place.run(*in_container({}, f"kafka-{line} --bootstrap-server localhost:9092"))

    def test_java(self) -> None:
        self.check(KRAFT, "bash /tmp/start.sh", RUNNING, "/etc/kafka/docker/run")

    def test_node_and_javas_confluent_container(self) -> None:
        self.check(KRAFT, "bash /tmp/start.sh", RUNNING, f"{SCRIPTS}/run")

    def test_node_and_java_with_zookeeper(self) -> None:
        self.check(WITH_ZOOKEEPER, "bash /tmp/start.sh", STARTED, NO_CHECKS, ZOOKEEPER, f"{SCRIPTS}/run")

    def test_node_with_a_user(self) -> None:
        user = formatting(f'-t {CLUSTER} --add-scram "SCRAM-SHA-512=[name=app,password=secret]"')
        self.check(KRAFT, "bash /tmp/start.sh", RUNNING, user, f"{SCRIPTS}/run")
        has(self.tool("configs --describe --user app"), "SCRAM-SHA-512")

    def test_go(self) -> None:
        steps = formatting('-t "$(kafka-storage random-uuid)"'), NO_CHECKS, LAUNCH
        self.check(KRAFT, "bash /usr/sbin/start.sh", RUNNING, *steps)

    def test_python(self) -> None:
        self.check(KRAFT, "sh /start.sh", "Kafka Server started", formatting(f"-t {CLUSTER}"), LAUNCH)

    def test_python_with_zookeeper(self) -> None:
        self.check(WITH_ZOOKEEPER, "sh /start.sh", STARTED, ZOOKEEPER, LAUNCH)
