"""`ottla up`, and orders that are drawn from a seed, in each format."""

import json
from pathlib import Path
from typing import Any

import requests
from harness import OTTLA, PATIENCE_S, Folder, address, until

from .job import Cost, lines, of_command, of_duckdb

PARTS = ("registry", "connect", "sql", "lake")
FORMATS = ("JSON", "Avro", "Protobuf", "JSON Schema")
ORDERS = """SELECT i AS id, 'c' || hash(i, {0}, 1) % 100 AS city, 'r' || hash(i, {0}, 1) % 5 AS region,
    (hash(i, {0}, 2) % 1000)::BIGINT AS amount, 'buyer' || hash(i, {0}, 3) % {1} AS buyer,
    hash(i, {0}, 4) % 9000 / 100 AS weight, md5((i + {0})::VARCHAR) || ' by post' AS note
    FROM range({1}) AS t(i)"""
FIELDS = {"id": 0, "city": 1, "region": 1, "amount": 0, "buyer": 1, "weight": 2, "note": 1}
COLUMNS = ", ".join(f"{name} {('BIGINT', 'STRING', 'DOUBLE')[kind]}" for name, kind in FIELDS.items())


def schema(form: str) -> dict[str, str]:
    """Returns the body that registers the orders' schema."""
    if form == "Avro":
        fields = [{"name": name, "type": ("long", "string", "double")[kind]} for name, kind in FIELDS.items()]
        return {"schema": json.dumps({"type": "record", "name": "Order", "fields": fields})}
    if form == "Protobuf":
        numbered = enumerate(FIELDS.items(), 1)
        body = " ".join(
            f"{('int64', 'string', 'double')[kind]} {name} = {at};" for at, (name, kind) in numbered
        )
        return {"schemaType": "PROTOBUF", "schema": f'syntax = "proto3"; message Order {{ {body} }}'}
    properties = {name: {"type": ("integer", "string", "number")[kind]} for name, kind in FIELDS.items()}
    return {"schemaType": "JSON", "schema": json.dumps({"type": "object", "properties": properties})}


class Cluster:
    def __init__(self, place: Folder, seed: int, parts: tuple[str, ...] = PARTS, *settings: str) -> None:
        self.place, self.seed, self.broker, self.postgres = place, seed, address(), address()
        self.urls = {name: f"http://{address()}" for name in (*parts, "node")}
        self.session, self.loads, self.count = requests.Session(), dict[str, Cost](), 0
        keys = [f"listeners=PLAINTEXT://{self.broker},CONTROLLER://{address()}", *settings]
        keys += [f"ottla.http.listeners={self.urls['node'][7:]}", f"ottla.zookeeper.listeners={address()}"]
        keys += [f"{part}.listeners={self.urls[part]}" for part in parts]
        keys += [f"sql.ottla.sql.postgres.listener={self.postgres}"] * ("sql" in parts)
        keys += [f"connect.ottla.connect.file.roots={place.path}"] * ("connect" in parts)
        without = [f"--without={part}" for part in PARTS if part not in parts]
        self.process = place.start(OTTLA, "up", *without, *(f"--override={key}" for key in keys))
        for url in self.urls.values():
            until(f"{url} is ready", lambda url=url: requests.get(f"{url}/ready", timeout=PATIENCE_S).ok)  # type: ignore[misc]

    def pids(self, part: str = "") -> list[int]:
        """Returns the process of a part, or else all of them and the node."""
        children = self.place.run("pgrep", "-P", str(self.process.pid), "-f", rf"^\S+ \S*{part}").split()
        return [*map(int, children), *([] if part else [self.process.pid])]

    def name(self) -> str:
        self.count += 1
        return f"n{self.count}"

    def ottla(self, *arguments: str, source: str = "/dev/null") -> Cost:
        return of_command(self.place, OTTLA, *arguments, "--bootstrap-server", self.broker, source=source)

    def with_schemas(self, *arguments: str, source: str = "/dev/null") -> Cost:
        return self.ottla(*arguments, "--schema-registry", self.urls["registry"], source=source)

    def printed(self) -> int:
        """Returns the number of lines that the last command has printed."""
        return lines(self.place.path / "out")

    def call(self, part: str, route: str, body: object = None) -> requests.Response:
        method, path = route.split()
        response = self.session.request(method, self.urls[part] + path, json=body, timeout=PATIENCE_S)
        assert response.ok, response.text
        return response

    def ksql(self, statements: str) -> list[Any]:
        body = {"ksql": statements, "streamsProperties": {"auto.offset.reset": "earliest"}}
        return list(self.call("sql", "POST /ksql", body).json())

    def file(self, size: int, form: str = "json") -> Path:
        """Returns a file of orders, as `json` or `csv`."""
        path = self.place.path / f"orders{size}.{form}"
        if not path.exists():
            of_duckdb(f"COPY ({ORDERS.format(self.seed, size)}) TO '{path}'")
        return path

    def topic(self, size: int, form: str = "JSON", partitions: int = 3) -> str:
        """Returns a topic of orders. What it has cost to write is in `loads`."""
        name = f"{form.lower().replace(' ', '_')}_{size}_{partitions}"
        if name not in self.loads:
            self.loads[name] = self.fill(name, size, form, partitions)
        return name

    def fill(self, topic: str, size: int, form: str = "JSON", partitions: int = 3) -> Cost:
        self.ottla("topic", "create", topic, "-p", str(partitions))
        if form != "JSON":
            self.call("registry", f"POST /subjects/{topic}-value/versions", schema(form))
        return self.with_schemas("produce", topic, source=str(self.file(size)))
