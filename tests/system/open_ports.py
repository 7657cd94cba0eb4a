"""A client that reaches a secured node only at Kafka's port and at the node's HTTPS port."""

import json
import re
import sys
import unittest

import requests
from harness import OTTLA, PATIENCE_S, Folder, address, folder, has, lacks, until
from parts import Platform

REGISTRY_CLIENT = """
import sys
from confluent_kafka.schema_registry import Schema, SchemaRegistryClient
url, login = sys.argv[1:]
registry = SchemaRegistryClient({"url": url, "basic.auth.user.info": login, "ssl.ca.location": "ca.pem"})
made = registry.register_schema("gone", Schema('"string"', "AVRO"))
assert registry.get_latest_version("gone").schema_id == made
assert registry.delete_subject("gone") == [1] and "gone" not in registry.get_subjects()
"""


def use_all_services(place: Folder, files: str, *launcher: str) -> None:
    """Works as the manual says, with `client.properties` and `ca.pem` in `place`.

    `launcher` gives a command the client's network, and connectors may write into the folder `files`.
    """
    lines = (place.path / "client.properties").read_text().splitlines()
    keys = dict(it.split("=", 1) for it in lines)
    login, connect = keys["basic.auth.user.info"], keys["ottla.connect.url"]

    def run(*command: str) -> str:
        return str(place.run(*launcher, "env", f"HOME={place.path}", *command))

    def ottla(*arguments: str) -> str:
        return run("OTTLA_CONFIG=client.properties", OTTLA, *arguments)

    def curl(method: str, url: str) -> str:
        return run("curl", "-sS", "--fail-with-body", "--cacert", "ca.pem", "-u", login, "-X", method, url)

    dish = {"type": "record", "name": "Dish", "fields": [{"name": "item", "type": "string"}]}
    (place.path / "dish.avsc").write_text(json.dumps(dish))
    ottla("schema", "add", "menu-value", "dish.avsc")
    run("sh", "-c", f"""echo '{{"item":"커피"}}' | {OTTLA} produce menu --command-config client.properties""")
    has(ottla("tail", "menu"), '{"item":"커피"}')
    has(ottla("topic", "list"), "menu")
    has(ottla("sql", "SELECT item FROM menu"), "커피")
    has(ottla("ksql", "--execute", "SHOW TOPICS;"), "menu")
    has(ottla("user", "list") + ottla("status"), "ottla-lake-1", "balanced")
    run(sys.executable, "-c", REGISTRY_CLIENT, keys["schema.registry.url"], login)

    sink = ["name=copy", "connector.class=FileStreamSinkConnector", "topics=menu", f"file={files}/menu"]
    sink += [f"{side}.converter=StringConverter" for side in ("key", "value")]
    (place.path / "copy.properties").write_text("\n".join(sink))
    ottla("connector", "add", "copy.properties")
    curl("POST", f"{connect}/connectors/copy/restart")
    curl("PUT", f"{connect}/connectors/copy/pause")
    until("the connector is paused", lambda: "PAUSED" in ottla("connector", "status", "copy"))
    curl("DELETE", f"{connect}/connectors/copy")
    lacks(ottla("connector", "list"), "copy")

    printed = run(OTTLA, "lake", "add", "menu", "--command-config", "client.properties")
    [line] = re.findall(r"PyIceberg:\n  (.*)", printed)
    has(line, f'uri="{keys["ottla.console.url"]}/iceberg"')
    has(run(sys.executable, "-c", line.replace("USER:PASSWORD", login)), "커피")


class OpenPorts(unittest.TestCase):
    def start(self, *lines: str) -> Platform:
        place, front = self.enterContext(folder()), address()
        self.front = f"https://localhost:{front.split(':')[1]}"
        platform = Platform(place, f"ottla.https.listeners={front}", *lines)
        self.authority = str(place.path / "ca.pem")
        place.run("cp", "certs/ca.pem", self.authority)
        return platform

    def get(self, path: str, login: tuple[str, str] | None = None) -> requests.Response:
        return requests.get(self.front + path, auth=login, verify=self.authority, timeout=PATIENCE_S)

    def test_commands_clients_and_engines_need_no_port_of_a_service(self) -> None:
        platform = self.start()
        place, api = platform.place, f"{self.front}/console/api"
        lines = [f"bootstrap.servers={platform.broker}", f"basic.auth.user.info=admin:{platform.password}"]
        lines += [f"ottla.console.url={self.front}", f"schema.registry.url={api}/registry"]
        lines += [f"ottla.{it}.url={api}/{it}" for it in ("connect", "sql", "lake")]
        login = (place.path / "certs/admin.properties").read_text()
        (place.path / "client.properties").write_text(login + "\n".join(lines))
        use_all_services(place, str(place.path))

        table = "/iceberg/v1/namespaces/kafka/tables/menu"
        loaded = self.get(f"/console/api/lake{table}", ("admin", platform.password)).json()
        self.assertEqual(loaded["config"]["s3.endpoint"], self.front)
        self.assertTrue(loaded["config"]["s3.session-token"])
        for path, user, status in [
            (table, None, 401),
            (table, ("admin", "wrong"), 401),
            (table, ("reader", platform.password), 403),
            (loaded["metadata-location"].removeprefix("s3:/"), None, 403),
            ("/console/api/lake/tables", None, 401),
            ("/iceberg/..%2Ftables", None, 400),
        ]:
            self.assertEqual(self.get(path, user).status_code, status, path)

    def test_a_lake_without_logins_is_not_passed_through(self) -> None:
        place, lake = self.enterContext(folder()), address()
        broker = address()
        own = [f"listeners=PLAINTEXT://{broker},CONTROLLER://{address()}", f"lake.listeners=http://{lake}"]
        own += [f"ottla.http.listeners={address()}", "ottla.zookeeper.listeners="]
        overrides = [word for it in own for word in ("--override", it)]
        place.start(OTTLA, "up", "--without", "registry,connect,sql", *overrides)
        until("the lake is ready", lambda: requests.get(f"http://{lake}/ready", timeout=PATIENCE_S).ok)

        platform = self.start(f"ottla.console.lake.url=http://{lake}")
        namespaces = "/console/api/lake/iceberg/v1/namespaces"
        self.assertEqual(self.get("/iceberg/v1/namespaces").status_code, 401)
        self.assertEqual(self.get(namespaces, ("reader", platform.password)).status_code, 403)
        self.assertEqual(self.get(namespaces, ("admin", platform.password)).status_code, 200)
