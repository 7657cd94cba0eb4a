"""Reads and writes the records of `registry.rs` with Confluent's client: `records.py URL copy|write`."""

import base64
import datetime
import decimal
import functools
import io
import json
import sys
from typing import Any

import fastavro
from confluent_kafka.schema_registry import Schema, SchemaRegistryClient, header_schema_id_serializer
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext, Serializer
from google.protobuf import descriptor_pb2, descriptor_pool, json_format, message_factory
from google.protobuf.message import Message

CLIENT = SchemaRegistryClient({"url": sys.argv[1]})
# A client keeps a schema in the first form that it has seen.
DESCRIPTORS = SchemaRegistryClient({"url": sys.argv[1]})
decimal.getcontext().prec = 64

AVRO = """{"type": "record", "name": "shop.Order", "fields": [
    {"name": "id", "type": "long"},
    {"name": "size", "type": {"type": "enum", "name": "Size", "symbols": ["S", "L"]}},
    {"name": "price", "type": {"type": "fixed", "name": "Price", "size": 4, "logicalType": "decimal",
        "precision": 8, "scale": 2}},
    {"name": "day", "type": {"type": "int", "logicalType": "date"}},
    {"name": "tags", "type": {"type": "map", "values": ["null", "float"]}},
    {"name": "payer", "type": ["null", "int", "string"]}]}"""
PROTOBUF = """syntax = "proto3"; package shop; import "google/protobuf/timestamp.proto";
    message Other {}
    message Order {
        sint64 id = 1; Size size = 2; google.protobuf.Timestamp at = 3; map<int32, string> tags = 4;
        oneof payer { uint32 account = 5; string name = 6; }
        optional string note = 7; repeated fixed32 counts = 8;
        enum Size { S = 0; L = 1; }
    }"""
JSON = """{"title": "Order", "type": "object", "properties": {
    "id": {"type": "integer"}, "note": {"type": ["null", "string"]},
    "size": {"enum": ["S", "L"], "default": "L"},
    "prices": {"type": "array", "items": {"type": "number"}}}}"""


@functools.cache
def message_class(schema_id: int, name: str | None) -> type[Message]:
    """The class of a registered message, or of the first in its file."""
    serialized = DESCRIPTORS.get_schema(schema_id, fmt="serialized").schema_str
    file = descriptor_pb2.FileDescriptorProto.FromString(base64.b64decode(serialized))
    file.name = f"{schema_id}.proto"
    pool = descriptor_pool.DescriptorPool()

    def add(path: str) -> None:
        known = descriptor_pool.Default().FindFileByName(path)
        for dependency in known.dependencies:
            add(dependency.name)
        pool.AddSerializedFile(known.serialized_pb)

    for path in file.dependency:
        add(path)
    added = pool.AddSerializedFile(file.SerializeToString())
    message = added.message_types_by_name[name or file.message_type[0].name]
    kind: type[Message] = message_factory.GetMessageClass(message)
    return kind


def copy(question: dict[str, str]) -> bytes:
    """Reads a record, checks Ottla's JSON of it, and writes it again."""
    record, context = (
        base64.b64decode(question["record"]),
        SerializationContext(question["topic"], MessageField.VALUE),
    )
    schema_id, latest = (
        int.from_bytes(record[1:5], "big"),
        {"auto.register.schemas": False, "use.latest.version": True},
    )
    if question["format"] == "PROTOBUF":
        kind = message_class(schema_id, None)
        message = ProtobufDeserializer(kind)(record, context)
        assert json_format.Parse(question["json"], kind()) == message, question
        return record[:6] + bytes(message.SerializeToString())
    text = CLIENT.get_schema(schema_id).schema_str
    if question["format"] == "JSON":
        value = JSONDeserializer(text, schema_registry_client=CLIENT)(record, context)
        assert json.loads(question["json"]) == value, question
        return bytes(JSONSerializer(text, CLIENT, conf=latest)(value, context))
    value = AvroDeserializer(CLIENT)(record, context)
    written = bytes(AvroSerializer(CLIENT, text, conf=latest)(value, context))
    assert written == record, question
    schema, datum = fastavro.parse_schema(json.loads(text)), io.BytesIO()
    fastavro.schemaless_writer(
        datum, schema, next(iter(fastavro.json_reader(io.StringIO(question["json"]), schema)))
    )
    assert datum.getvalue() == record[5:], question
    return written


def write(conf: dict[str, Any]) -> None:
    """Prints a record of each format, with the value that Connect is to see in it."""

    def show(topic: str, serializer: Serializer, value: object, expected: object) -> None:
        headers: dict[str, bytes] = {}
        record = serializer(value, SerializationContext(topic, MessageField.VALUE, headers))
        texts = {name: base64.b64encode(value).decode() for name, value in headers.items()}
        print(
            json.dumps({"record": base64.b64encode(record).decode(), "headers": texts, "expected": expected})
        )

    order = {"id": -(2**62), "size": "L", "tags": {"가": 0.5, "b": None}}
    given = order | {"price": decimal.Decimal("-1.25"), "day": datetime.date(1970, 1, 3), "payer": "kim"}
    expected = order | {"price": -1.25, "day": 2, "payer": {"int": None, "string": "kim"}}
    show("AVRO", AvroSerializer(CLIENT, AVRO, conf=conf), given, expected)

    kind = message_class(CLIENT.register_schema("PROTOBUF-value", Schema(PROTOBUF, "PROTOBUF")), "Order")
    message = kind(
        id=-3, size="L", at={"seconds": 1, "nanos": 5_000_000}, tags={7: "가"}, account=2**32 - 1, counts=[1]
    )
    payer = {"account": 2**32 - 1, "name": None}
    expected = {
        "payer_0": payer,
        "id": -3,
        "size": "L",
        "at": 1005,
        "tags": [[7, "가"]],
        "note": None,
        "counts": [1],
    }
    latest = conf | {"auto.register.schemas": False, "use.latest.version": True}
    show("PROTOBUF", ProtobufSerializer(kind, CLIENT, latest), message, expected)

    given = {"id": 2**53 + 1, "note": None, "prices": [1.5]}
    show("JSON", JSONSerializer(JSON, CLIENT, conf=conf), given, given | {"size": "L"})


if sys.argv[2] == "copy":
    for line in sys.stdin:
        print(json.dumps(base64.b64encode(copy(json.loads(line))).decode()))
else:
    write({})
    write({"schema.id.serializer": header_schema_id_serializer})
