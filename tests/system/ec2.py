"""The files for EC2: OpenTofu against moto, and the user data in a scratch root on a loop device.

It runs as root under `unshare --mount --net`, so that it can reach nothing but its own loopback.
`OTTLA_TOFU` names conda-forge's environment with OpenTofu and its AWS provider, `OTTLA_RELEASED` the binary
of the oldest release, and `OTTLA_RELEASE` its commit. The test itself stands in for systemd.
"""

import json
import os
import re
import socket
import sys
import unittest
from pathlib import Path

import boto3
import requests
from harness import DEPLOY, OTTLA, PATIENCE_S, folder, has, lacks, until
from kazoo.client import KazooClient
from machines import AWS, Machine, new_disk
from open_ports import use_all_services

TOFU = Path(os.environ["OTTLA_TOFU"])
MOCK = "http://127.0.0.1:5000"
PROVIDER = f"""
provider "aws" {{
  region                  = "us-east-1"
  access_key              = "mock"
  secret_key              = "mock"
  skip_metadata_api_check = true
  endpoints {{
    ec2 = "{MOCK}"
    iam = "{MOCK}"
    ssm = "{MOCK}"
    sts = "{MOCK}"
  }}
}}
"""
# The mock has no parameters of Debian's, and no sizes of images.
OVERRIDE = """
data "aws_ssm_parameter" "debian" { name = "/debian" }
resource "aws_instance" "ottla" {
  root_block_device { volume_size = 8 }
}
terraform {
  required_providers {
    aws = { source = "registry.terraform.io/hashicorp/aws" }
  }
}
"""
CLIENT = "203.0.113.7"
os.environ["AWS_EC2_METADATA_DISABLED"] = "true"
assert [name for _, name in socket.if_nameindex() if name.startswith(("eth", "en", "wl"))] == [], (
    "use unshare --net"
)


class Ec2(unittest.TestCase):
    def setUp(self) -> None:
        self.place = place = self.enterContext(folder())
        self.addCleanup(place.run, "sh", "-c", "umount --lazy --quiet machine-* || true")
        place.run("ip", "link", "set", "lo", "up")
        place.start(sys.executable, "-m", "moto.server", "-H", "127.0.0.1", "-p", "5000")
        until("the mock responds", lambda: requests.get(f"{MOCK}/moto-api/", timeout=PATIENCE_S).ok)
        session = boto3.Session("mock", "mock", region_name="us-east-1")
        self.ec2, self.ssm = (session.client(name, endpoint_url=MOCK) for name in ("ec2", "ssm"))
        self.images = iter(self.ec2.describe_images()["Images"])
        self.publish_image()
        (place.path / "provider.tf").write_text(PROVIDER)
        (place.path / "mock_override.tf").write_text(OVERRIDE)
        (place.path / "terraform.tfvars").write_text(
            f'binary_url = "file:///srv/ottla"\nclients = ["{CLIENT}/32"]\n'
        )
        # The parameter's first value, as in main.tf.
        (place.path / "parameters").mkdir()
        (place.path / "parameters/authority").write_text("none")
        self.device = self.enterContext(new_disk(place, "disk"))

    def test_a_new_deployment_keeps_its_disk(self) -> None:
        self.use(None)
        machine = self.boot(OTTLA)
        self.write_record(machine)
        machine.terminate()
        self.publish_image()
        for change, is_replaced in [
            ("-refresh=true", False),
            ("-var=instance_type=t3.large", False),
            ("-var=availability_zone=us-east-1c", False),
            ("-var=binary_url=file:///srv/./ottla", True),
        ]:
            self.assertEqual(
                self.deleted(change) & {"aws_instance", "aws_ebs_volume"},
                {"aws_instance"} if is_replaced else set(),
            )
        has(self.tofu("plan", "-destroy", code=1), "prevent_destroy")
        self.use_everything(self.boot(OTTLA, "-replace=aws_instance.ottla"))

    def test_everything_works_through_the_open_ports(self) -> None:
        self.use(None)
        machine = self.boot(OTTLA, f'-var=console_clients=["{CLIENT}/32"]')
        client = self.network(CLIENT)
        self.apply_security_group()
        self.save(machine, "client_properties", "client.properties")
        self.save(machine, "ca_certificate", "ca.pem")
        self.place.run(*client, "curl", "--max-time", "1", f"https://{self.host}:2181", code=28)
        use_all_services(self.place, "/var/lib/ottla/files", *client)

        # The machine reaches itself at its public address.
        own = ["--command-config", f"{machine.data}/client.properties"]
        has(self.place.run(OTTLA, "tail", "menu", *own), "커피")

    def test_the_oldest_release_is_upgraded_with_its_state_and_its_disk(self) -> None:
        self.use(os.environ["OTTLA_RELEASE"])
        machine = self.boot(os.environ["OTTLA_RELEASED"])
        self.write_record(machine)
        self.place.run(OTTLA, "zookeeper-shell", "localhost:2181", "create", "/kept", "yes")
        machine.terminate()
        self.use(None)
        self.publish_image()
        deleted = self.deleted("-var=instance_type=t3.large", "-var=availability_zone=us-east-1c")
        self.assertEqual(deleted, {"aws_instance", "aws_volume_attachment", "aws_eip_association"})
        self.assertIn("kept", self.use_everything(self.boot(OTTLA)))

    def test_a_second_node_joins_and_takes_over(self) -> None:
        self.use(None)
        run, machine = self.place.run, self.boot(OTTLA)
        self.write_record(machine)
        machine.terminate()
        further = 'resource "aws_instance" "further" {\nroot_block_device { volume_size = 8 }\n}'
        (self.place.path / "further_override.tf").write_text(further)
        machine = self.boot(OTTLA, "-var=nodes=2")
        self.assertEqual(self.deleted("-var=nodes=3"), set())
        host = self.values["aws_eip.further"]["public_ip"]
        network = self.network(host)
        disk = self.enterContext(new_disk(self.place, "2"))
        Machine(self.place, disk, self.values["aws_instance.further"]["user_data"], OTTLA, *network)
        login = [f"--bootstrap-server={host}:9092", f"--command-config={machine.data}/client.properties"]
        has(run(OTTLA, "status", "--wait", *login), f"{host}:9092")
        has(run(OTTLA, "remove", "1", *login), "is removed")
        read = ["--topic=t", "--from-beginning", "--max-messages=1"]
        has(run(OTTLA, "kafka-console-consumer", *login, *read), "before")

    def test_three_new_machines_give_new_topics_three_replicas(self) -> None:
        self.use(None)
        further = 'resource "aws_instance" "further" {\nroot_block_device { volume_size = 8 }\n}'
        (self.place.path / "further_override.tf").write_text(further)
        machine = self.boot(OTTLA, "-var=nodes=3")
        settings = (machine.root / "etc/ottla/server.properties").read_text()
        has(settings, "default.replication.factor=3\n", "min.insync.replicas=2\n")
        has(self.values["aws_instance.further"]["user_data"], "replicas='3'")
        self.assertEqual(self.deleted("-var=nodes=4"), set())

    def network(self, host: str) -> list[str]:
        """Links another machine to the first. Returns the words that run a command on it."""
        pid = self.place.start("unshare", "--net", "sleep", "infinity").pid
        until("it has a network", lambda: Path(f"/proc/{pid}/comm").read_text() == "sleep\n")
        run, there, link = self.place.run, ["nsenter", "--net", f"--target={pid}"], f"v{pid}"
        run(*f"ip link add {link} up type veth peer v2 netns {pid}".split())
        # Loopback still has the addresses of earlier tests' machines.
        run(*f"ip route add {host} dev {link} src {self.host}".split())
        run(*there, "sh", "-ec", f"ip l set lo up; ip l set v2 up; ip a add {host} peer {self.host} dev v2")
        return there

    def apply_security_group(self) -> None:
        """Drops each new connection to the public address that no rule of the group allows."""
        rules = [
            f"ip saddr {block} tcp dport {rule['to_port']} accept"
            for rule in self.values["aws_security_group.ottla"]["ingress"]
            for block in rule["cidr_blocks"]
        ]
        rules.append(f"ip daddr {self.host} tcp flags == syn drop")
        chain = "\n".join(["type filter hook input priority 0;", *rules])
        self.place.run("nft", f"table ip ec2 {{\nchain ingress {{\n{chain}\n}}\n}}")
        self.addCleanup(self.place.run, "nft", "delete table ip ec2")

    def save(self, machine: Machine, output: str, file: str) -> None:
        """Runs the command in one of Terraform's outputs, which reads the Parameter Store."""
        self.place.run("sh", "-c", f"aws() {{ {AWS}; }}; {self.outputs[output]} > {file}")
        password = (machine.data / "certs/admin.password").read_text().strip()
        lacks((machine.root / "dev/console").read_text(), password)

    def publish_image(self) -> None:
        self.ssm.put_parameter(
            Name="/debian", Value=next(self.images)["ImageId"], Type="String", Overwrite=True
        )

    def tofu(self, command: str, *options: str, code: int = 0) -> str:
        return str(self.place.run(str(TOFU / "bin/tofu"), command, "-no-color", *options, code=code))

    def use(self, commit: str | None) -> None:
        history = os.environ.get("OTTLA_HISTORY", str(DEPLOY))
        for name in ("main.tf", "user-data.sh"):
            show = (
                ["git", "-C", history, "show", f"{commit}:server/deploy/ec2/{name}"]
                if commit
                else ["cat", f"{DEPLOY}/ec2/{name}"]
            )
            (self.place.path / name).write_text(self.place.run(*show))
        self.tofu("init", f"-plugin-dir={TOFU}/plugins")

    def deleted(self, *options: str) -> set[str]:
        self.tofu("plan", "-out=plan", *options)
        changes = json.loads(self.tofu("show", "-json", "plan").splitlines()[0])["resource_changes"]
        return {it["type"] for it in changes if "delete" in it["change"]["actions"]}

    def boot(self, binary: str, *options: str) -> Machine:
        self.tofu("apply", "-auto-approve", *options)
        # The mock's public addresses are those of loopback.
        text = (self.place.path / "terraform.tfstate").read_text()
        state = json.loads(re.sub(r"(?<![\d.])127\.(?!0\.0\.)", "10.", text))
        self.outputs = {name: it["value"] for name, it in state["outputs"].items()}
        made = [(f"{it['type']}.{it['name']}", one) for it in state["resources"] for one in it["instances"]]
        self.values = values = {name: one["attributes"] for name, one in made}
        self.host = values["aws_eip.ottla"]["public_ip"]
        rules = values["aws_security_group.ottla"]["ingress"]
        opened = {rule["to_port"] for rule in rules if f"{CLIENT}/32" in rule["cidr_blocks"]}
        self.assertEqual(opened, {9092, 8443} if "console_clients" in str(options) else {9092})
        self.assertEqual(9093 in {rule["to_port"] for rule in rules}, "aws_eip.further" in values)
        self.place.run("ip", "address", "replace", self.host, "dev", "lo")
        return Machine(self.place, self.device, values["aws_instance.ottla"]["user_data"], binary)

    def write_record(self, machine: Machine) -> None:
        login = f"--bootstrap-server {self.host}:9092 --producer.config /var/lib/ottla/certs/admin.properties"
        self.place.run(
            "chroot",
            str(machine.root),
            "sh",
            "-c",
            f"echo before | ottla kafka-console-producer {login} --topic t",
        )

    def use_everything(self, machine: Machine) -> list[str]:
        """Gives the znodes below the root."""
        run, authority = self.place.run, str(machine.data / "certs/ca.pem")
        self.save(machine, "client_properties", "client")
        lacks((self.place.path / "client").read_text(), ":8443")
        run(
            "chroot",
            "--userspec=kafka",
            str(machine.root),
            "sh",
            "-c",
            self.outputs["renew_certificate"].split("-u kafka")[1],
        )
        login = ["--bootstrap-server", self.outputs["bootstrap_servers"], "--command-config", "client"]
        has(
            run(OTTLA, "kafka-console-consumer", *login, "--topic=t", "--from-beginning", "--max-messages=1"),
            "before",
        )
        [password] = re.findall('password="(.*)"', (self.place.path / "client").read_text())

        def call(path: str, body: object = None) -> requests.Response:
            url, method = f"{self.outputs['console']}api/{path}", "POST" if body else "GET"
            return requests.request(
                method, url, json=body, auth=("admin", password), verify=authority, timeout=PATIENCE_S
            )

        until(
            "the parts are ready",
            lambda: all(call(f"{it}/ready").ok for it in ("registry", "connect", "sql", "lake")),
        )
        has(call("registry/subjects/s/versions", {"schema": '"int"'}).text, '"id":1')
        has(call("sql/query-stream", {"sql": "SELECT * FROM t;"}).text, "before")
        sink = {"connector.class": "FileStreamSink", "topics": "t", "file": "/var/lib/ottla/files/t"}
        sink["value.converter"] = "org.apache.kafka.connect.storage.StringConverter"
        call("connect/connectors", {"name": "c", "config": sink}).raise_for_status()
        until("the sink has written", lambda: "before" in (machine.data / "files/t").read_text())
        call("lake/tables", {"topic": "t"}).raise_for_status()
        until("the table has its row", lambda: call("lake/tables/t").json()["rows"] == 1)

        (self.place.path / "tls").write_text(
            f"zookeeper.ssl.client.enable=true\nzookeeper.ssl.truststore.location={authority}"
        )
        create = [
            "--zookeeper",
            f"{self.host}:2181",
            "--zk-tls-config-file",
            "tls",
            "--create",
            "--topic",
            "planted",
        ]
        has(run(OTTLA, "kafka-topics", *create, "--partitions=1", "--replication-factor=1", code=1), "login")
        zookeeper = KazooClient(
            f"{self.host}:2181", use_ssl=True, ca=authority, auth_data=[("digest", f"admin:{password}")]
        )
        zookeeper.start(PATIENCE_S)
        znodes = list(zookeeper.get_children("/"))
        zookeeper.stop()
        machine.terminate()
        return znodes
