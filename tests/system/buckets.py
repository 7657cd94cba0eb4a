"""Tiered storage, the S3 sink and the lake, with a bucket that is as strict as Amazon's."""

import base64
import hashlib
import http.client
import json
import os
import re
import threading
import unittest
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from unittest import mock

import requests
from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from harness import OTTLA, PATIENCE_S, Node, address, folder, has, lacks, produce, until, voters
from stores import ALONE, QUICK, Bucket, Topic

SEOUL = "ap-northeast-2"
NAME = "my.box"


class Gate(ThreadingHTTPServer):
    """Checks each request as S3 does, which Moto does not, and passes the good ones on to Moto."""

    def __init__(self, moto: int) -> None:
        super().__init__(("127.0.0.1", 0), Request)
        self.moto, self.url = moto, f"http://127.0.0.1:{self.server_port}"
        self.names_region_in, self.is_locked = "header", True
        self.refusals: list[str] = []
        threading.Thread(target=self.serve_forever, daemon=True).start()


class Request(BaseHTTPRequestHandler):
    server: Gate

    def do_GET(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"] or 0))
        checksum = self.headers["x-amz-checksum-sha256"]
        digest = base64.b64encode(hashlib.sha256(body).digest()).decode()
        if f"/{SEOUL}/s3/" not in self.headers.get("Authorization", ""):
            self.refuse_region()
        elif not self.is_signed(body):
            self.refuse(403, "SignatureDoesNotMatch")
        elif self.server.is_locked and self.command == "PUT" and checksum != digest:
            self.refuse(400, "InvalidRequest")
        elif not self.server.is_locked and any("checksum" in it.lower() for it in self.headers):
            self.refuse(501, "NotImplemented")
        else:
            moto = http.client.HTTPConnection("127.0.0.1", self.server.moto)
            moto.request(self.command, self.path, body, dict(self.headers))
            response = moto.getresponse()
            self.reply(response.status, response.read(), dict(response.headers))
            moto.close()

    def do_HEAD(self) -> None:
        self.do_GET()

    def do_PUT(self) -> None:
        self.do_GET()

    def do_POST(self) -> None:
        self.do_GET()

    def do_DELETE(self) -> None:
        self.do_GET()

    def is_signed(self, body: bytes) -> bool:
        authorization = self.headers["Authorization"]
        [(names, signature)] = re.findall(r"SignedHeaders=(\S+), Signature=(\w+)", authorization)
        signed = {name: self.headers[name] for name in names.split(";")}
        request = AWSRequest(self.command, self.server.url + self.path, signed)
        request.context["timestamp"] = self.headers["x-amz-date"]
        signer = S3SigV4Auth(Credentials("id", "word"), "s3", SEOUL)
        text = signer.string_to_sign(request, signer.canonical_request(request))
        return (
            signer.signature(text, request) == signature
            and signed["x-amz-content-sha256"] == hashlib.sha256(body).hexdigest()
            and all(it.lower() in signed for it in self.headers if it.lower().startswith("x-amz-"))
        )

    def refuse_region(self) -> None:
        is_head_bucket = (self.command, self.path) == ("HEAD", f"/{NAME}")
        if self.server.names_region_in == "header" or is_head_bucket:
            self.refuse(301, "PermanentRedirect", {"x-amz-bucket-region": SEOUL})
        elif self.server.names_region_in == "body":
            self.refuse(400, "AuthorizationHeaderMalformed", detail=f"<Region>{SEOUL}</Region>")
        else:
            self.refuse(400, "IllegalLocationConstraintException")

    def refuse(self, status: int, code: str, headers: dict[str, str] | None = None, detail: str = "") -> None:
        self.server.refusals.append(code)
        self.reply(status, f"<Error><Code>{code}</Code>{detail}</Error>".encode(), headers or {})

    def reply(self, status: int, body: bytes, headers: dict[str, str]) -> None:
        self.send_response_only(status)
        for name, value in {"Content-Length": str(len(body)), **headers}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(b"" if self.command == "HEAD" else body)


class Buckets(unittest.TestCase):
    def setUp(self) -> None:
        self.place = self.enterContext(folder())
        self.moto = Bucket(self.place)
        self.moto.client.create_bucket(Bucket=NAME, ObjectLockEnabledForBucket=True)
        self.gate = self.enterContext(Gate(self.moto.port))
        self.addCleanup(self.gate.shutdown)
        self.by_variables = {"AWS_ENDPOINT_URL": self.gate.url}
        self.by_variables |= {"AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": "word"}

    def test_the_usual_variables_reach_a_locked_bucket_in_another_region(self) -> None:
        rule = {"DefaultRetention": {"Mode": "GOVERNANCE", "Days": 1}}
        lock = {"ObjectLockEnabled": "Enabled", "Rule": rule}
        self.moto.client.put_object_lock_configuration(Bucket=NAME, ObjectLockConfiguration=lock)
        self.write_everything(self.by_variables)
        self.assertEqual(set(self.gate.refusals), {"PermanentRedirect"})

    def test_a_store_without_checksums_names_its_region_in_the_body(self) -> None:
        self.gate.names_region_in, self.gate.is_locked = "body", False
        self.write_everything(self.by_variables)

    def test_a_region_that_no_refusal_names_is_asked_for(self) -> None:
        self.gate.names_region_in = "nothing"
        self.write_everything(self.by_variables | {"AWS_REGION": "eu-west-1"})

    def test_a_profile_has_the_region_the_endpoint_and_the_key(self) -> None:
        (self.place.path / ".aws").mkdir()
        (self.place.path / ".aws/config").write_text(
            f"[profile work]\nregion = {SEOUL}\nendpoint_url = {self.gate.url}\n"
        )
        (self.place.path / ".aws/credentials").write_text(
            "[work]\naws_access_key_id = id\naws_secret_access_key = word\n"
        )
        self.write_everything({"AWS_PROFILE": "work"})
        self.assertEqual(self.gate.refusals, [])

    def write_everything(self, variables: dict[str, str]) -> None:
        """No setting names more than the bucket. Each of the three writes an object in several parts."""
        node, lake, connect = Node(self.place, 1), f"http://{address()}", f"http://{address()}"
        own = [f"ottla.remote.storage=s3://{NAME}/tiered", f"lake.warehouse=s3://{NAME}/lake"]
        own += [f"lake.listeners={lake}", f"connect.listeners={connect}", "ottla.zookeeper.listeners="]
        node.configure(voters(node), *QUICK, *ALONE, *own).format()
        others = {name: value for name, value in os.environ.items() if not name.startswith("AWS_")}
        others |= {"HOME": str(self.place.path), "AWS_EC2_METADATA_DISABLED": "true"}
        with mock.patch.dict(os.environ, others | variables, clear=True):
            node.process = self.place.start(OTTLA, "up", node.file, "--without", "registry,sql")

        topic = Topic([node.ready()], "1", "segment.bytes=9000000", "remote.copy.lag.ms=0")
        values = [os.urandom(100_000) for _ in range(100)]
        produce(topic.client, "t", values)

        sink = {
            "connector.class": "io.confluent.connect.s3.S3SinkConnector",
            "format.class": "io.confluent.connect.s3.format.bytearray.ByteArrayFormat",
            "key.converter": "ByteArrayConverter",
            "value.converter": "ByteArrayConverter",
        }
        sink |= {"topics": "t", "s3.bucket.name": NAME, "flush.size": "100", "s3.part.size": str(5 << 20)}
        (self.place.path / "sink.json").write_text(json.dumps({"name": "sink", "config": sink}))
        self.place.run(OTTLA, "connector", "add", "sink.json", "--url", connect)
        has(self.place.run(OTTLA, "lake", "add", "t", "--url", lake), "has 100 rows")
        topic.wait_until_tiered()

        def keys() -> list[str]:
            return [it["Key"] for it in self.moto.client.list_objects_v2(Bucket=NAME)["Contents"]]

        name = "topics/t/partition=0/t+0+0000000000.bin"
        until("the sink has written", lambda: name in keys())
        written = self.moto.client.get_object(Bucket=NAME, Key=name)["Body"].read()
        self.assertTrue(written == b"".join(it + b"\n" for it in values))
        has("\n".join(keys()), "lake/kafka/t/data/", "tiered/t-")

        table = requests.get(f"{lake}/iceberg/v1/namespaces/kafka/tables/t", timeout=PATIENCE_S).json()
        place = [table["config"][f"s3.{it}"] for it in ("endpoint", "region", "path-style-access")]
        self.assertEqual(place, [self.gate.url, SEOUL, "true"])
        lacks(self.place.log(), " WARN ", " ERROR ")
