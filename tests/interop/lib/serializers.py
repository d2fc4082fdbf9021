"""One order in Avro, Protobuf and JSON Schema, with Confluent's serializers for each."""

import datetime
import decimal
import importlib
import json
import subprocess
import sys
import uuid
from dataclasses import dataclass

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.schema_registry import Schema, SchemaReference, SchemaRegistryClient
from confluent_kafka.schema_registry import topic_subject_name_strategy as by_topic
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import json_format
from registry import avro, logical

BY_TOPIC = {"subject.name.strategy": by_topic}
BIG = 2**63 - 1
AT = datetime.datetime(2013, 1, 1, 10, 15, 0, 250000, datetime.UTC)
PROTO = """syntax = "proto3"; package shop;
import "address.proto"; import "google/protobuf/struct.proto"; import "google/protobuf/timestamp.proto";
message First { int32 unused = 1; }
message Shop {
  map<string, int32> stock = 1;
  message Order {
    enum State { OPEN = 0; PAID = 1; }
    int64 id = 1; uint64 count = 2; string item = 3; bytes code = 4; float weight = 5; State state = 6;
    google.protobuf.Timestamp at = 7; Address to = 8; map<int32, string> notes = 9; repeated sint32 steps = 10;
    Order next = 11; oneof paid { bool cash = 12; string card = 13; } google.protobuf.Struct more = 14;
  }
}"""


@dataclass
class Format:
    """`order` is what the serializers take and give, and `printed` its JSON."""

    serializer: object
    deserializer: object
    order: object
    printed: str
    message: tuple = ()


def compile_protos(folder, **texts):
    """The module of the last of these files."""
    for name, text in texts.items():
        (folder / f"{name}.proto").write_text(text)
    command = [sys.executable, "-m", "grpc_tools.protoc", "-I.", "--python_out=.", *(f"{n}.proto" for n in texts)]
    subprocess.run(command, cwd=folder, check=True)
    sys.path.insert(0, str(folder))
    return importlib.import_module(f"{list(texts)[-1]}_pb2")


def referring(client, kind, text, name, referred):
    client.register_schema(name, Schema(referred, kind))
    return Schema(text, kind, [SchemaReference(name, name, 1)])


def of_avro(client, conf):
    text = avro(
        "shop.Order",
        id="long",
        item="string",
        code="bytes",
        weight="float",
        total=logical("bytes", "decimal", precision=30, scale=2),
        at=logical("long", "timestamp-micros"),
        day=logical("int", "date"),
        token=logical("string", "uuid"),
        state={"type": "enum", "name": "State", "symbols": ["OPEN", "PAID"]},
        to=["null", "shop.Address"],
        notes={"type": "map", "values": ["null", "long", "string"]},
        steps={"type": "array", "items": "double"},
    )
    schema = referring(client, "AVRO", text, "shop.Address", avro("shop.Address", zip="int", near=["null", "Address"]))
    order = {
        "id": BIG,
        "item": "té\n",
        "code": b"\xff\0",
        "weight": 0.5,
        "total": decimal.Decimal("-1" + "0" * 22 + ".50"),
    }
    order |= {"at": AT, "day": AT.date(), "token": uuid.UUID(int=7), "state": "PAID"}
    order |= {"to": {"zip": 1, "near": {"zip": 2, "near": None}}, "notes": {"b": 1, "a": "x", "c": None}}
    order |= {"steps": [0.1, float("inf")]}
    printed = (
        f'{{"id":{BIG},"item":"té\\n","code":"/wA=","weight":0.5,"total":-1{"0" * 22}.50,'
        f'"at":"2013-01-01T10:15:00.250Z","day":"2013-01-01","token":"{uuid.UUID(int=7)}","state":"PAID",'
        '"to":{"zip":1,"near":{"zip":2,"near":null}},"notes":{"a":{"string":"x"},"b":{"long":1},"c":null},'
        '"steps":[0.1,"Infinity"]}'
    )
    return Format(AvroSerializer(client, schema, conf=conf), AvroDeserializer(client, conf=BY_TOPIC), order, printed)


def of_protobuf(client, conf, folder):
    address = 'syntax = "proto3"; package shop; message Address { int32 zip = 1; }'
    message = compile_protos(folder, address=address, shop=PROTO).Shop.Order
    printed = (
        f'{{"id":{-BIG},"count":{2**64 - 1},"item":"té\\n","code":"/wA=","weight":0.1,"state":"PAID",'
        '"at":"2013-01-01T10:15:00.250Z","to":{"zip":0},"notes":{"-1":"","9":"x"},"steps":[-1,0],'
        '"next":{"id":0,"count":0,"item":"","code":"","weight":0.0,"state":"OPEN","notes":{},"steps":[]},'
        '"cash":false,"more":{"a":[null,1.5]}}'
    )
    order = json_format.Parse(printed, message())
    pair = ProtobufSerializer(message, client, conf), ProtobufDeserializer(message, BY_TOPIC, client)
    return Format(*pair, order, printed, ("--message", "shop.Shop.Order"))


def of_json(client, conf):
    text = json.dumps({"title": "Order", "type": "object", "properties": {"to": {"$ref": "address.json"}}})
    schema = referring(client, "JSON", text, "address.json", '{"type": "object", "required": ["zip"]}')
    order = {"id": BIG, "to": {"zip": 1}}
    serializer = JSONSerializer(schema, client, conf=conf, json_encode=json.dumps)
    deserializer = JSONDeserializer(None, schema_registry_client=client, conf=BY_TOPIC)
    return Format(serializer, deserializer, order, json.dumps(order))


def formats(url, folder, login=(), **conf):
    client, conf = SchemaRegistryClient({"url": url, **dict(login)}), BY_TOPIC | conf
    return {"avro": of_avro(client, conf), "protobuf": of_protobuf(client, conf, folder), "json": of_json(client, conf)}


def context(topic, headers=None):
    return SerializationContext(topic, MessageField.VALUE, headers)


def write(servers, topic, form):
    """Writes the order, and returns its bytes."""
    producer, headers = Producer({"bootstrap.servers": servers}), []
    value = form.serializer(form.order, context(topic, headers))
    producer.produce(topic, value, headers=headers)
    assert producer.flush(60) == 0
    return value


def read(servers, topic, count):
    """The first messages of partition 0."""
    consumer = Consumer({"bootstrap.servers": servers, "group.id": "none", "enable.auto.commit": False})
    consumer.assign([TopicPartition(topic, 0, 0)])
    messages = consumer.consume(count, 60)
    consumer.close()
    assert len(messages) == count
    return messages
