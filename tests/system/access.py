"""What a caller, a client of the brokers or a reader can make Ottla do, and what input can."""

import json
import os
import pty
import re
import shlex
import subprocess
import tempfile
import time
import unittest

import requests
from confluent_kafka import Consumer, TopicPartition
from harness import OTTLA, PATIENCE_S, Folder, address, folder, has, lacks, produce, until
from parts import Platform

STRINGS = "org.apache.kafka.connect.storage.StringConverter"
SOURCE = {"connector.class": "FileStreamSource", "value.converter": STRINGS}
NOBODY = ["setpriv", "--reuid=65534", "--regid=65534", "--clear-groups"]
# That user has to reach the test's folder, which TMPDIR may keep from her.
tempfile.tempdir = "/tmp"


class Up:
    """`ottla up` without logins, with Connect and SQL."""

    def __init__(self, place: Folder) -> None:
        self.place, self.broker = place, address()
        self.urls = {name: f"http://{address()}" for name in ("node", "connect", "sql")}
        lines = [f"{part}.listeners={self.urls[part]}" for part in ("connect", "sql")]
        lines += [f"listeners=PLAINTEXT://{self.broker}", f"ottla.http.listeners={self.urls['node'][7:]}"]
        lines += [f"connect.ottla.connect.state.dir={place.path}/state", "sql.ottla.sql.postgres.listener="]
        (place.path / "file").write_text("\n".join(lines))
        self.start()

    def start(self) -> None:
        self.process = self.place.start(OTTLA, "up", "file", "--without", "registry,lake")
        until("it is ready", lambda: requests.get(f"{self.urls['node']}/ready", timeout=PATIENCE_S).ok)

    def stop(self) -> None:
        self.process.terminate()
        self.process.wait(PATIENCE_S)

    def ottla(self, *arguments: str, code: int = 0) -> str:
        return str(self.place.run(OTTLA, *arguments, "-b", self.broker, code=code))

    def status(self, name: str) -> str:
        url = f"{self.urls['connect']}/connectors/{name}/status"
        return str(requests.get(url, timeout=PATIENCE_S).text)

    def until_refused(self, name: str) -> None:
        until(f"{name} is refused", lambda: "nobody on this worker" in self.status(name))

    def put(self, name: str, config: dict[str, str]) -> None:
        url = f"{self.urls['connect']}/connectors/{name}/config"
        requests.put(url, json=config, timeout=PATIENCE_S).raise_for_status()

    def plant(self, name: str, config: dict[str, str]) -> None:
        """Writes a connector into the config topic, as any client of the brokers can."""
        record = json.dumps({"properties": {"name": name, **config}})
        (self.place.path / "planted").write_text(f"connector-{name}|{record}\n")
        line = f"{OTTLA} produce connect-configs --key-separator '|' -b {self.broker} < planted"
        self.place.run("sh", "-c", line)


class ConnectorsFiles(unittest.TestCase):
    def setUp(self) -> None:
        self.place = self.enterContext(folder())
        self.place.path.chmod(0o755)
        for name, mode in ("private", 0o600), ("public", 0o644):
            (self.place.path / name).write_text(f"a {name} line\n")
            (self.place.path / name).chmod(mode)
        self.it = Up(self.place)

    def source(self, file: str) -> dict[str, str]:
        return {**SOURCE, "file": f"{self.place.path}/{file}", "topic": file}

    def test_a_planted_connector_gets_no_file_also_after_a_restart(self) -> None:
        it = self.it
        it.put("named", self.source("public"))
        it.plant("reader", self.source("private"))
        writer = {"connector.class": "FileStreamSink", "file": f"{self.place.path}/public", "topics": "t"}
        it.plant("writer", writer)
        for restarts in False, True:
            if restarts:
                it.stop()
                it.start()
            for name in "reader", "writer":
                it.until_refused(name)
            until("the named file is read", lambda: it.status("named").count("RUNNING") == 2)
        lacks(it.ottla("topic", "list"), "private")

    def test_stored_connectors_keep_their_files_at_the_upgrade(self) -> None:
        it = self.it
        it.ottla("topic", "create", "private")
        it.put("old", self.source("private"))
        it.stop()
        # An earlier release has written no list.
        self.place.run("rm", "-r", "state")
        it.start()
        with (self.place.path / "private").open("a") as file:
            file.write("a later line\n")
        until("it reads on", lambda: "a later line" in it.ottla("tail", "private"))

    @unittest.skipUnless(os.geteuid() == 0, "only root can call as another user")
    def test_another_local_user_names_only_what_she_can_open(self) -> None:
        it = self.it

        def call(method: str, url: str, body: object) -> str:
            options = ["-sS", "-X", method, "-H", "Content-Type: application/json", "-d", json.dumps(body)]
            return str(self.place.run(*NOBODY, "curl", *options, url))

        private = self.source("private")
        settings = ", ".join(f"'{key}'='{value}'" for key, value in private.items())
        statement = {"ksql": f"CREATE SOURCE CONNECTOR x WITH ({settings});"}
        for refusal in [
            call("PUT", f"{it.urls['connect']}/connectors/x/config", private),
            call("PUT", f"{it.urls['node']}/console/api/connect/connectors/x/config", private),
            call("POST", f"{it.urls['sql']}/ksql", statement),
            call("POST", f"{it.urls['node']}/console/api/sql/ksql", statement),
        ]:
            has(refusal, "you cannot read it yourself")

        self.place.run("mkdir", "--mode=777", "hers")
        for name, file in ("x", "public"), ("later", "hers/later"):
            config = {**self.source(file), "topic": name}
            call("PUT", f"{it.urls['connect']}/connectors/{name}/config", config)
        until("her file is read", lambda: it.status("x").count("RUNNING") == 2)
        until("the task waits", lambda: "The task waits for it" in self.place.log())
        self.place.run(*NOBODY, "ln", "-s", "../private", "hers/later")
        until("the open file is refused", lambda: "author cannot open" in self.place.log())
        it.until_refused("later")
        lacks(it.ottla("topic", "list"), "later")

    def test_a_grant_ends_with_its_connector_and_a_patch_gives_none(self) -> None:
        it, url = self.it, f"{self.it.urls['connect']}/connectors"
        it.put("first", self.source("private"))
        requests.delete(f"{url}/first", timeout=PATIENCE_S).raise_for_status()
        invalid = {**self.source("private"), "tasks.max": "none"}
        self.assertEqual(requests.put(f"{url}/b/config", json=invalid, timeout=PATIENCE_S).status_code, 400)

        it.plant("planted", self.source("private"))
        it.until_refused("planted")
        patched = requests.patch(f"{url}/planted/config", json={"batch.size": "7"}, timeout=PATIENCE_S)
        [granted] = (self.place.path / "state").glob("*.json")
        self.assertEqual((patched.status_code, json.loads(granted.read_text())["grants"]), (200, []))

    def test_a_pattern_takes_no_password_and_another_port_is_another_site(self) -> None:
        it = self.it
        produce({"bootstrap.servers": it.broker}, "configs", ["coffee"])
        sink = {"connector.class": "FileStreamSink", "file": "all", "topics.regex": ".*configs"}
        it.put("all", {**sink, "key.converter": STRINGS, "value.converter": STRINGS, "a.password": "tiger77"})
        until("the sink has written", lambda: "coffee" in (self.place.path / "all").read_text())
        lacks(it.ottla("group", "describe", "connect-all"), "connect-configs")

        origin = {"Origin": "http://127.0.0.1:3000"}
        for url in it.urls["connect"], it.urls["sql"]:
            self.assertEqual(requests.get(f"{url}/", headers=origin, timeout=PATIENCE_S).status_code, 403)


class Input(unittest.TestCase):
    it: Up

    @classmethod
    def setUpClass(cls) -> None:
        cls.it = Up(cls.enterClassContext(folder()))

    def on_terminal(self, *arguments: str) -> str:
        reader, writer = pty.openpty()
        subprocess.run([OTTLA, *arguments], stdout=writer, stderr=writer, check=True, timeout=PATIENCE_S)
        shown = os.read(reader, 65536).decode()
        os.close(reader)
        os.close(writer)
        return shown

    def test_an_endless_line_is_refused(self) -> None:
        it = self.it
        long = "(echo first; head -c 50000000 /dev/zero | tr '\\0' x; echo; echo last)"

        def send(command: str, code: int, source: str = long) -> str:
            return it.place.run("sh", "-c", f"{source} | {OTTLA} {command} -b {it.broker}", code=code)

        has(send("produce endless", 1, "(echo first; cat /dev/zero)"), "line 2: it has more", "got 1 record")
        has(send("import - --topic imported", 1), "line 2", "32 MiB")
        tool = f"{OTTLA} kafka-console-producer --bootstrap-server {it.broker} --topic console"
        has(it.place.run("sh", "-c", f"{long} | {tool}"), "line 2", "RecordTooLargeException")
        self.assertEqual(it.ottla("tail", "console", "--raw").split(), ["first", "last"])

    def test_a_name_stays_text_on_a_terminal_and_in_the_log(self) -> None:
        it, name = self.it, "a\nforged\x1b[2J"
        produce({"bootstrap.servers": it.broker}, "t", ["x"])
        consumer = Consumer({"bootstrap.servers": it.broker, "group.id": name})
        consumer.commit(offsets=[TopicPartition("t", 0, 1)], asynchronous=False)
        consumer.close()

        server = ["--bootstrap-server", it.broker]
        for command in [
            ["kafka-consumer-groups", *server, "--list"],
            ["kafka-consumer-groups", *server, "--describe", "--group", name],
            ["kafka-groups", *server, "--list"],
            ["group", "describe", name, *server],
        ]:
            shown = self.on_terminal(*command)
            has(shown, r"a\nforged\u001b[2J")
            lacks(shown, "\x1b", "\nforged")
        has(it.place.run(OTTLA, "kafka-consumer-groups", *server, "--list"), name)

        it.plant("b", {**SOURCE, "connector.class": name})
        until("the log names the class", lambda: r"a\nforged" in it.place.log())
        lacks(it.place.log(), "\nforged")


class Logins(unittest.TestCase):
    it: Platform

    @classmethod
    def setUpClass(cls) -> None:
        cls.it = it = Platform(cls.enterClassContext(folder()))
        addresses = f"bootstrap.servers={it.broker}\nottla.console.url=http://{it.urls['node']}\n"
        addresses += "".join(f"ottla.{part}.url=http://{it.urls[part]}\n" for part in ("sql", "lake"))
        login = (it.place.path / "certs/admin.properties").read_text()
        for user in "admin", "reader":
            (it.place.path / user).write_text(addresses + login.replace('"admin"', f'"{user}"'))

    def ottla(self, user: str, *arguments: str, code: int = 0) -> str:
        return str(self.it.place.run("env", f"OTTLA_CONFIG={user}", OTTLA, *arguments, code=code))

    def grant_as_printed(self, refusal: str) -> None:
        [command] = re.findall(r"grants it by: ottla (.*)", refusal)
        self.ottla("admin", *shlex.split(command))
        time.sleep(1)

    def test_one_file_logs_every_command_in(self) -> None:
        it = self.it
        for command in ["ksql", "--execute", "SHOW TABLES;"], ["lake", "list"], ["demo", "--remove"]:
            self.ottla("admin", *command)
            it.place.run(OTTLA, *command, "-b", it.broker, "--command-config", "admin")
        for command in ["sql", "SHOW TABLES"], ["status"], ["lag"], ["topic", "list"]:
            it.place.run(OTTLA, *command, "-b", it.broker, "--command-config", "certs/admin.properties")

        lake = f"{OTTLA} lake list --url http://{it.urls['lake']} --user admin"
        it.place.run("sh", "-c", f"{lake} < certs/admin.password")
        lacks((it.place.path / "file").read_text(), f'admin="{it.password}"')

    def test_a_reader_changes_nothing_until_the_printed_grant(self) -> None:
        self.it.put("menu", '{"item":"tea"}')
        self.ottla("admin", "user", "grant", "reader", "--read", "menu")
        stream = "CREATE STREAM dishes (item STRING) WITH (KAFKA_TOPIC='menu', FORMAT='JSON');"
        has(self.ottla("reader", "ksql", "--execute", "SELECT item FROM menu;"), "tea")
        has(self.ottla("reader", "ksql", "--execute", stream, code=1), "grant reader --write menu")
        self.grant_as_printed(self.ottla("reader", "lake", "add", "menu", code=1))

        self.ottla("reader", "ksql", "--execute", stream + "DROP STREAM dishes;")
        copy = "CREATE STREAM teas AS SELECT * FROM menu;"
        has(self.ottla("reader", "ksql", "--execute", copy, code=1), "--read TEAS --write TEAS")
        self.ottla("reader", "lake", "add", "menu")
        self.ottla("reader", "lake", "remove", "menu", "--purge")
        self.ottla("admin", "lake", "add", "menu")
        has(self.ottla("reader", "lake", "remove", "menu", "--purge", code=1), "grant reader --delete menu")
