"""Writes and reads orders with Confluent's serializers for Python; see clients.rs."""

import base64
import sys
from collections.abc import Callable
from pathlib import Path

from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pool, message_factory, timestamp_pb2

brokers, url, count = sys.argv[1], sys.argv[2], int(sys.argv[3])
registry = SchemaRegistryClient({"url": url})


def order_class() -> Callable[..., object]:
    """The class of the message, from the descriptor that the registry makes of order.proto."""
    descriptor = registry.get_version("protobuf-value", 1, fmt="serialized").schema.schema_str
    pool = descriptor_pool.DescriptorPool()
    pool.AddSerializedFile(timestamp_pb2.DESCRIPTOR.serialized_pb)
    pool.AddSerializedFile(base64.b64decode(descriptor))
    made: Callable[..., object] = message_factory.GetMessageClass(pool.FindMessageTypeByName("shop.Order"))
    return made


def write() -> None:
    message, order = order_class(), {"id": 2, "item": "파이썬"}
    avro, json = (Path(__file__).with_name(name).read_text() for name in ("order.avsc", "order.json"))
    producer = Producer({"bootstrap.servers": brokers})
    for topic, serialize, value in [
        ("avro", AvroSerializer(registry, avro), order),
        ("protobuf", ProtobufSerializer(message, registry), message(**order)),
        ("json-schema", JSONSerializer(json, registry), order),
    ]:
        producer.produce(topic, serialize(value, SerializationContext(topic, MessageField.VALUE)))
    producer.flush()


def read() -> None:
    consumer = Consumer({"bootstrap.servers": brokers, "group.id": "python", "enable.auto.commit": False})
    for topic, deserialize in [
        ("avro", AvroDeserializer(registry)),
        ("protobuf", ProtobufDeserializer(order_class(), schema_registry_client=registry)),
        ("json-schema", JSONDeserializer(None, schema_registry_client=registry)),
    ]:
        consumer.assign([TopicPartition(topic, 0, OFFSET_BEGINNING)])
        for record in consumer.consume(count):
            order = deserialize(record.value(), SerializationContext(topic, MessageField.VALUE))
            print(*((order.id, order.item) if topic == "protobuf" else (order["id"], order["item"])))
    consumer.close()


if count == 0:
    write()
else:
    read()
