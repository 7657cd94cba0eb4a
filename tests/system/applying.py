"""`ottla export` and `ottla apply`, on secured nodes."""

import json
import unittest
from pathlib import Path

import psycopg
import requests
from capture_harness import url
from harness import OTTLA, Folder, address, folder, has, lacks, until
from parts import PARTS, Platform
from pipelines import Database, Postgres

SHOP = {
    "acls.csv": "principal,permission,operation,resource_type,resource_name,pattern_type,host\n"
    "User:team,Allow,Write,Topic,orders,Literal,*\n",
    "quotas.csv": "user,client-id,ip,key,value\nteam,<default>,,producer_byte_rate,1048576\n",
    "topics/orders.properties": "partitions=2\nretention.ms=86400000\n",
    "schemas/money.avsc": '{"type": "record", "name": "Money", "fields": [{"name": "won", "type": "int"}]}',
    "schemas/menu-value.avsc": '{"type": "record", "name": "D", "fields": [{"name": "p", "type": "Money"}]}',
    "schemas/menu-value.properties": "compatibility=FULL\nreference.Money=money\n",
    "sql/a.sql": "-- It reads a stream of a later file.\n"
    "CREATE MATERIALIZED VIEW revenue AS SELECT item, SUM(won) AS won FROM orders GROUP BY 1;\n",
    "sql/b.sql": """CREATE TYPE place AS STRUCT<city STRING, tags ARRAY<DECIMAL(4, 1)>>;
CREATE STREAM orders (item STRING, won INT, sent place) WITH (KAFKA_TOPIC='orders', VALUE_FORMAT='JSON');
CREATE STREAM large AS SELECT item, won FROM orders WHERE won > 100;
INSERT INTO large SELECT item, won FROM orders WHERE item = '차';
""",
    "lake/REVENUE.properties": "keep=latest\n",
    "connectors/hook.json": """{
  "connector.class": "HttpSinkConnector", "topics": "nothing", "http.api.url": "http://127.0.0.1:1/${key}",
  "auth.type": "BASIC", "connection.password": "${HOOK_CONNECTION_PASSWORD}"
}""",
}


def write(root: Path, files: dict[str, str]) -> None:
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)


def texts(root: Path) -> dict[str, str]:
    return {str(it.relative_to(root)): it.read_text() for it in root.rglob("*") if it.is_file()}


class Cluster(Platform):
    """An empty secured node, and an administrator's commands on it."""

    def __init__(self, place: Folder) -> None:
        self.postgres = address()
        super().__init__(place, f"sql.ottla.sql.postgres.listener={self.postgres}")
        keys = ["schema.registry.url", "ottla.connect.url", "ottla.sql.url", "ottla.lake.url"]
        lines = [f"{key}=http://{self.urls[part]}" for key, part in zip(keys, PARTS, strict=True)]
        lines += [f"ottla.console.url=http://{self.urls['node']}", f"bootstrap.servers={self.broker}"]
        with (place.path / "certs/admin.properties").open("a") as file:
            file.write("\n" + "\n".join(lines))
        self.environment = {"OTTLA_CONFIG": "certs/admin.properties", "HOOK_CONNECTION_PASSWORD": "tiger77"}

    def ottla(self, *words: str | Path, code: int = 0) -> str:
        variables = [f"{name}={value}" for name, value in self.environment.items()]
        return self.place.run("env", *variables, OTTLA, *map(str, words), code=code)

    def export(self, name: str) -> Path:
        self.ottla("export", name)
        return self.place.path / name

    def rows(self, query: str) -> list[str]:
        return self.ottla("ksql", "--output", "csv", "--execute", query).split()[1:]


class Applying(unittest.TestCase):
    def cluster(self) -> Cluster:
        return Cluster(self.enterContext(folder()))

    def copy(self, exported: Path, second: Cluster) -> None:
        """Applies an export, after which the cluster matches it and exports the same files."""
        has(second.ottla("apply", exported), "The plan:")
        lacks(second.ottla("apply", exported, "--dry-run"), "The plan:")
        self.assertEqual(texts(second.export("again")), texts(exported))

    def test_a_folder_is_applied_changed_and_copied(self) -> None:
        first = self.cluster()
        shop = first.place.path / "shop"
        write(shop, SHOP)
        has(first.ottla("apply", shop, "--dry-run", code=2), "Create the view REVENUE")
        self.assertEqual(texts(first.export("empty")), {})
        first.ottla("apply", shop)
        lacks(first.ottla("apply", shop), "The plan:")
        first.put("orders", '{"item":"tea","won":5}', '{"item":"tea","won":500}')
        until("the view has them", lambda: first.rows("SELECT * FROM revenue;") == ["tea,505"])

        write(shop, {"sql/a.sql": SHOP["sql/a.sql"].replace("GROUP BY", "WHERE won > 9 GROUP BY")})
        write(shop, {"topics/orders.properties": "partitions=2\nretention.ms=3600000\n"})
        first.environment["HOOK_CONNECTION_PASSWORD"] = "lion88"
        refusal = first.ottla("apply", shop, code=1)
        has(refusal, "Rebuild the view REVENUE", "hook: connection.password", "--yes", "Nothing was changed")
        lacks(refusal, "lion88", "tiger77")
        first.ottla("apply", shop, "--yes")
        until("the view is rebuilt", lambda: first.rows("SELECT * FROM revenue;") == ["tea,500"])
        first.ottla("apply", shop, "--dry-run")

        exported = first.export("exported")
        names = {*SHOP, "sql/types.sql", "sql/orders.sql", "sql/large.sql", "sql/revenue.sql"}
        names ^= {"sql/a.sql", "sql/b.sql", "connectors/hook.json", "connectors/hook.properties"}
        # LARGE still has the retention that its source had when it was made.
        self.assertEqual(set(texts(exported)), names | {"topics/LARGE.properties"})
        has(texts(exported)["connectors/hook.properties"], "password=${HOOK_CONNECTION_PASSWORD}")
        first.ottla("apply", exported, "--dry-run")
        self.copy(exported, self.cluster())

    def test_a_result_keeps_its_retention_and_follows_its_sources(self) -> None:
        first = self.cluster()
        shop = first.place.path / "shop"
        script = """
            CREATE STREAM pay (item STRING, won INT)
                WITH (KAFKA_TOPIC='pay', VALUE_FORMAT='JSON', RETENTION_MS=2592000000);
            CREATE STREAM big WITH (RETENTION_MS=864000000) AS SELECT * FROM pay;
            CREATE STREAM north AS SELECT item FROM pay;
            CREATE TABLE hourly AS SELECT item, COUNT(*) FROM pay WINDOW TUMBLING (SIZE 1 HOUR) GROUP BY item;
            CREATE MATERIALIZED VIEW paid AS SELECT item, SUM(won) AS won FROM pay GROUP BY 1;
            CREATE MATERIALIZED VIEW star AS SELECT * FROM paid;"""
        topics = {"topics/pay.properties": "partitions=1", "topics/product-changelog.properties": ""}
        write(shop, {"sql/a.sql": script} | topics)
        first.ottla("apply", shop)
        first.ottla("apply", shop, "--dry-run")
        first.put("pay", '{"item":"tea","won":5}')

        write(shop, {"sql/a.sql": script.replace("864000000", "3600000")})
        has(first.ottla("apply", shop, code=1), "BIG: retention.ms from 864000000 to 3600000. This may lose")
        write(shop, {"sql/a.sql": script.replace("'pay'", "'product-changelog'")})
        has(first.ottla("apply", shop, code=1), "has the topic pay", "Nothing was changed")
        write(shop, {"sql/a.sql": script.replace("AS won", "AS won, COUNT(*) AS n")})
        first.ottla("apply", shop)
        until("the star has the column", lambda: first.rows("SELECT * FROM star;") == ["tea,5,1"])
        first.ottla("apply", shop, "--dry-run")

        for topic in ("NORTH", "BIG"):
            first.ottla("topic", "set", topic, "retention.ms=-1")
        exported = first.export("exported")
        files = texts(exported)
        self.assertEqual({it for it in files if "topics/" in it}, {*topics, "topics/NORTH.properties"})
        has(files["topics/NORTH.properties"], "retention.ms=-1")
        has(files["sql/big.sql"], "RETENTION_MS=-1")
        first.ottla("apply", exported, "--dry-run")
        self.copy(exported, self.cluster())

    def test_a_schema_keeps_its_contract_and_a_sink_its_keys(self) -> None:
        first = self.cluster()
        rule = {"name": "short", "kind": "CONDITION", "mode": "WRITE", "type": "CEL", "expr": "true"}
        record = '{"type": "record", "name": "%s", "fields": [{"name": "id", "type": "int"}]}'
        files = {
            "schemas/z.avsc": record % "Z",
            "schemas/z.properties": f"ruleSet={json.dumps({'domainRules': [rule]})}\n"
            'metadata={"properties": {"owner": "kim"}}',
            "schemas/a.avsc": record % "A",
            "schemas/lines-value.avsc": '["Z", "A"]',
            "schemas/lines-value.properties": "reference.Z=z\nreference.A=a\n",
            "connectors/lines.properties": "connector.class=FileStreamSource\nfile=lines.txt\ntopic=lines",
            "connectors/hook.properties": "connector.class=HttpSinkConnector\ntopics=nothing\n"
            "http.api.url=http://127.0.0.1:1/hooks/kQzXbWcV1234TfSgRhPi\nheaders=x-functions-key: tulip42",
        }
        write(first.place.path / "shop", files)
        first.ottla("apply", "shop")
        first.ottla("apply", "shop", "--dry-run")

        exported = first.export("exported")
        self.assertEqual(set(texts(exported)), set(files))
        has(texts(exported)["schemas/z.properties"], "domainRules", "kim")
        has(texts(exported)["schemas/lines-value.properties"], files["schemas/lines-value.properties"])
        lacks(texts(exported)["connectors/hook.properties"], "kQzX", "tulip42")
        second = self.cluster()
        second.environment |= {"HOOK_HEADERS": "tulip43", "HOOK_HTTP_API_URL": "kQzXbWcV1234TfSgRhPj"}
        self.copy(exported, second)

    def test_a_fault_is_named_before_anything_changes(self) -> None:
        cluster = self.cluster()
        for number, (name, text, words) in enumerate([
            ("topics/late.properties", "partitions=1\nretention.ms=soon", "late.properties:2: retention.ms"),
            ("topics/late.properties", "#\nreplication.factor=3", "late.properties:2: replication.factor"),
            ("topic/late.properties", "", "is topics meant?"),
            ("topics/late.yaml", "", "ends in .properties"),
            ("sql/z.sql", "\n\nCREATE STREAM z AS\nSELECT * FORM orders;", "z.sql:4:"),
            ("sql/z.sql", "\nCREATE STREAM z AS SELECT * FROM order_s;", "z.sql:2: there is no stream"),
            ("sql/z.sql", "DROP STREAM orders;", "z.sql:1: a pipeline says what exists"),
            ("schemas/z.proto", 'syntax = "proto3";\nmessage {', "z.proto:2:"),
            ("connectors/z.properties", "connector.class=FileStreamSink\nfile=${UNSET}", "z.properties:2:"),
            (
                "connectors/z.json",
                '{"connector.class": "SlowSink",\n"topics": "a",\n"work.ms": "x"}',
                "z.json:3:",
            ),
            ("connectors/z.properties", "http.api.url=http://h/${PATH}", "the shell's own variable"),
            ("sql/b.sql", SHOP["sql/b.sql"].replace("'JSON'", "'JSON', RETENTION_MS=5"), "Keep one"),
            ("lake/orders.properties", "\nkeep=some", "orders.properties:2: keep"),
            ("lake/odrers.properties", "", "there is no topic odrers"),
            ("acls.csv", SHOP["acls.csv"] + "\nUser:a,Allow,Reed,Topic,t,,", "acls.csv:4: operation"),
            ("quotas.csv", "user,key,value\na,speed,1", "quotas.csv:2: key"),
        ]):  # fmt: skip
            write(cluster.place.path / str(number), SHOP | {name: text})
            has(cluster.ottla("apply", str(number), code=1), words, "Nothing was changed")
        self.assertEqual(texts(cluster.export("empty")), {})

    def test_the_demo_is_a_folder(self) -> None:
        first = self.cluster()
        first.ottla("demo")
        exported = first.export("demo")
        self.assertEqual({name.split("/")[0] for name in texts(exported)}, {"connectors", "sql", "lake"})
        self.copy(exported, self.cluster())

    def test_a_captured_database_reaches_the_lake_through_a_view(self) -> None:
        def shop(cluster: Cluster, won: int) -> Postgres:
            server = Postgres(cluster.place)
            self.addCleanup(server.stop)
            with psycopg.connect(f"postgres://postgres@127.0.0.1:{server.port}/postgres") as session:
                session.execute(f"""CREATE TABLE sales (id int PRIMARY KEY, sold timestamptz, won int);
                    INSERT INTO sales VALUES (1, '2026-03-01 20:00Z', {won})""")
            return server

        first, second = self.cluster(), self.cluster()
        source, other = shop(first, 5), shop(second, 7)
        first.ottla("capture", url(Database(source.port, "postgres")), "--name", "shop")
        settings = "SET 'ottla.sql.view.dialect'='postgres'; SET 'ottla.sql.view.time.zone'='Asia/Seoul';"
        select = "SELECT sold::date AS d, SUM(won) AS won FROM shop.sales GROUP BY 1"
        first.ottla("ksql", "--execute", f"{settings} CREATE MATERIALIZED VIEW daily AS {select};")
        first.ottla("lake", "add", "DAILY", "--keep", "latest")

        exported = first.export("shop")
        names = (
            "captures/shop.properties connectors/capture-shop.properties lake/DAILY.properties sql/daily.sql"
        )
        self.assertEqual(sorted(texts(exported)), names.split())
        write(
            exported, {name: text.replace(source.port, other.port) for name, text in texts(exported).items()}
        )
        self.copy(exported, second)
        until("the view has the row", lambda: second.rows("SELECT * FROM daily;") == ["2026-03-02,7"])
        for topic in ("DAILY", "capture.shop.public.sales"):
            second.until("admin", "lake", f"/tables/{topic}", '"rows":1')

    def test_a_node_and_a_test_cluster_start_with_a_folder(self) -> None:
        place = self.enterContext(folder())
        write(place.path / "shop", {name: SHOP[name] for name in SHOP if name.startswith(("sql", "topics"))})
        listed = place.run(OTTLA, "test", "--apply", "shop", "--", OTTLA, "topic", "list", "-o", "json")
        topics = json.loads(listed.splitlines()[0])
        self.assertEqual([it["topic"] for it in topics], ["LARGE", "REVENUE", "orders"])

        broker, http = address(), address()
        keys = [
            f"listeners=PLAINTEXT://{broker}",
            f"ottla.http.listeners={http}",
            "ottla.zookeeper.listeners=",
        ]
        keys += [f"sql.listeners=http://{address()}", f"sql.ottla.sql.postgres.listener={address()}"]
        up = [OTTLA, "up", "--without", "registry,connect,lake", *(f"--override={key}" for key in keys)]
        has(place.run(*up, "--apply", "missing", code=1), "missing: cannot be read")
        place.start(*up, "--apply", "shop")
        until("the node is ready", lambda: requests.get(f"http://{http}/ready", timeout=9).ok)
        has(place.run(OTTLA, "topic", "list", "-b", broker), "REVENUE")
