"""Confluent's serializers for Python use the registry of the nodes."""

import json
import unittest
import unittest.mock

import serializers
from confluent_kafka.schema_registry import Schema, SchemaRegistryClient, confluent, header_schema_id_serializer
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.error import SchemaRegistryError
from confluent_kafka.schema_registry.protobuf import ProtobufSerializer
from nodes import Nodes, SecuredNodes, dlog
from registry import avro

TAGGED = """syntax = "proto3"; package tagged; import "confluent/meta.proto"; import "inner.proto";
option java_package = "com.example";
message Person {
  string name = 1 [(confluent.field_meta).tags = "PII"]; map<string, Inner> by_name = 2; optional float height = 3;
}"""
# The part of Confluent's file that the one above needs.
META = """syntax = "proto3"; package confluent; import "google/protobuf/descriptor.proto";
message Meta { repeated string tags = 3; } extend google.protobuf.FieldOptions { Meta field_meta = 1088; }"""


class WithLogins(unittest.TestCase):
    def test_each_format_is_registered_at_one_node_and_read_at_another(self):
        nodes = SecuredNodes(3, True)
        self.addCleanup(nodes.stop)
        nodes.admin("cluster close --yes")
        nodes.admin("schema adopt")
        nodes.user("writer", "--read _schemas --write _schemas")
        nodes.user("reader", "--read _schemas")
        first, second, _ = (f"https://{address}" for address in nodes.addresses.values())

        def login(user, url):
            token = nodes.settings(user, "grpc")["authorization"].split()[1]
            trust = str(nodes.folder / "certs/ca.crt")
            return url, nodes.folder, {"ssl.ca.location": trust, "basic.auth.user.info": f"{user}:{token}"}

        with self.assertRaises(SchemaRegistryError) as refused:
            serializers.formats(*login("reader", first))
        self.assertEqual((refused.exception.http_status_code, refused.exception.error_code), (403, 40301))
        written = {}
        for name, form in serializers.formats(*login("writer", first)).items():
            written[name] = form.serializer(form.order, serializers.context(name))
        for name, form in serializers.formats(*login("reader", second), **{"auto.register.schemas": False}).items():
            with self.subTest(name):
                self.assertEqual(form.deserializer(written[name], serializers.context(name)), form.order)
                self.assertEqual(form.serializer(form.order, serializers.context(name))[:5], written[name][:5])


class WithCommands(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.nodes = Nodes(1, lambda _: ["--auto-create-topics"])
        cls.addClassCleanup(cls.nodes.stop)
        cls.url = f"http://{cls.nodes.servers}"

    def dlog(self, *arguments, stdin=b""):
        return dlog(self.nodes.servers, *arguments, stdin=stdin).decode()

    def test_commands_decode_what_serializers_write_with_an_id_or_a_guid(self):
        in_header = {"schema.id.serializer": header_schema_id_serializer}
        for conf in {}, in_header:
            for name, form in serializers.formats(self.url, self.nodes.folder, **conf).items():
                serializers.write(self.nodes.servers, name, form)
                for source in "topic:_schemas", self.url:
                    printed = self.dlog("consume", name, "--decode", "--schema-registry", source)
                    self.assertEqual(printed.splitlines(), [form.printed] * (1 + len(conf)))

    def test_a_serializer_with_its_defaults_needs_only_the_url(self):
        client, context = SchemaRegistryClient({"url": self.url}), serializers.context("plain")
        value = AvroSerializer(client, avro("Plain", n="long"))({"n": 7}, context)
        self.assertEqual(AvroDeserializer(SchemaRegistryClient({"url": self.url}))(value, context), {"n": 7})
        with self.assertRaisesRegex(SchemaRegistryError, "version 1 of subject plain-value: /n") as refused:
            client.register_schema("plain-value", Schema(avro("Plain", n="int"), "AVRO"))
        self.assertEqual(refused.exception.http_status_code, 409)

    def test_the_descriptor_of_protoc_finds_the_file_that_a_command_has_added(self):
        folder = self.nodes.folder / "tagged"
        (folder / "confluent").mkdir(parents=True)
        (folder / "confluent/meta.proto").write_text(META)
        inner = 'syntax = "proto3"; package tagged; message Inner { int32 n = 1; }'

        with unittest.mock.patch.dict(
            "sys.modules", {"confluent": confluent, "confluent.meta_pb2": confluent.meta_pb2}
        ):
            person = serializers.compile_protos(folder, inner=inner, tagged=TAGGED).Person
        added = self.dlog(
            "schema", "add", "people-value", folder / "tagged.proto", "--proto-path", folder, "-o", "json"
        )
        client = SchemaRegistryClient({"url": self.url})
        for uses_latest in False, True:
            conf = {"auto.register.schemas": False, "use.latest.version": uses_latest}
            value = ProtobufSerializer(person, client, conf)(person(name="a"), serializers.context("people"))
            self.assertEqual(int.from_bytes(value[1:5], "big"), json.loads(added)["id"])
