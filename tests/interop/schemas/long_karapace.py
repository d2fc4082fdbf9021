"""Karapace runs on dlog, and the registry of the nodes takes over from it and hands back."""

import contextlib
import json
import unittest

import serializers
from confluent_kafka.schema_registry import Schema, SchemaRegistryClient
from confluent_kafka.schema_registry.error import SchemaRegistryError
from nodes import Nodes, dlog, until
from other_registries import KARAPACE, is_master, karapace
from registry import EVOLVED, avro


@unittest.skipUnless(KARAPACE, "DLOG_KARAPACE is not set")
class Karapace(unittest.TestCase):
    def cluster(self):
        nodes = Nodes(3)
        self.addCleanup(nodes.stop)
        return nodes

    def registry(self, nodes):
        stack = contextlib.ExitStack()
        self.addCleanup(stack.close)
        return stack.enter_context(karapace(nodes))

    def output(self, nodes, topics, source):
        """All that the commands print by this source of schemas."""

        def run(*arguments):
            return dlog(nodes.servers, *arguments, "--schema-registry", source).decode()

        subjects = run("schema", "list").split()
        # Karapace's answers spell a schema otherwise than its topic does.
        versions = [json.loads(run("schema", "show", subject, "-o", "json")) | {"schema": None} for subject in subjects]
        return versions, {topic: run("consume", topic, "--decode", "-f", "json") for topic in topics}

    def test_its_topic_and_its_url_give_the_same_also_after_a_mirror_and_a_restore(self):
        first = self.cluster()
        url = self.registry(first)
        forms = serializers.formats(url, first.folder)
        # Karapace turns the map of a descriptor into a list of its entries.
        entries = '[{"key":9,"value":"x"}]'
        protobuf = forms["protobuf"]
        del protobuf.order.notes[-1]
        protobuf.printed = protobuf.printed.replace('{"-1":"","9":"x"}', entries).replace('"notes":{}', '"notes":[]')
        # It has no references in JSON Schema.
        client = SchemaRegistryClient({"url": url})
        forms["json"].serializer = serializers.JSONSerializer(
            '{"title": "Order"}', client, conf=serializers.BY_TOPIC, json_encode=json.dumps
        )
        topics = [*forms, "deleted"]
        dlog(first.servers, "topic", "create", *topics)
        for name, form in forms.items():
            serializers.write(first.servers, name, form)
            flags = "--schema", f"{name}-value", *form.message
            dlog(first.servers, "produce", name, *flags, stdin=form.printed.encode())
            self.assertEqual(dlog(first.servers, "consume", name, "--decode").decode(), f"{form.printed}\n" * 2)
            for message in serializers.read(first.servers, name, 2):
                self.assertEqual(form.deserializer(message.value(), serializers.context(name)), form.order)
        first.start_again(first.kill_leader("_schemas"))
        until(lambda: is_master(url), "Karapace leads its group again")
        client.register_schema("deleted-value", Schema(avro("Old", n="int"), "AVRO"))
        dlog(first.servers, "produce", "deleted", "--schema", "deleted-value", stdin=b'{"n":1}')
        client.delete_subject("deleted-value")
        wanted = self.output(first, topics, url)
        self.assertEqual(self.output(first, topics, "topic:_schemas"), wanted)

        def mirror(servers):
            dlog(servers, "mirror", "run", "--source", first.servers, "--once", "--no-groups")
            dlog(servers, "mirror", "promote", "--source", first.servers, "--no-groups")

        def restore(servers):
            dlog(first.servers, "cluster", "backup", first.folder / "saved")
            dlog(servers, "cluster", "restore", first.folder / "saved")

        for copy in mirror, restore:
            with self.subTest(copy.__name__):
                other = self.cluster()
                copy(other.servers)
                self.assertEqual(self.output(other, topics, "topic:_schemas"), wanted)
                self.assertEqual(self.output(other, topics, self.registry(other)), wanted)

    def test_it_takes_over_what_schema_add_has_written(self):
        nodes = self.cluster()

        def add(subject, text, *flags):
            return json.loads(
                dlog(nodes.servers, "schema", "add", subject, "-", "-o", "json", *flags, stdin=text.encode())
            )

        whole = 'syntax = "proto3"; import "o.proto"; message Whole { O o = 1; }'
        schemas = [(kind, text) for kind, versions in EVOLVED.items() for text in versions]
        schemas += [("again", EVOLVED["AVRO"][0]), ("json", '{"type": "object"}')]
        schemas += [("whole", whole, "--reference", "o.proto=PROTOBUF@1")]
        added = [add(*schema) for schema in schemas]
        self.assertEqual([one["id"] for one in added], [1, 2, 3, 4, 1, 5, 6])
        by_url = "--schema-registry", self.registry(nodes)
        self.assertEqual([add(*schema, *by_url) for schema in schemas], [one | {"added": False} for one in added])
        newest = add("next", avro("Next"), *by_url)
        self.assertEqual((newest["id"], newest["version"]), (7, 1))
        self.assertRaisesRegex(AssertionError, "refuses it", add, "AVRO", avro("O", other="int"), *by_url)
        self.assertRaisesRegex(AssertionError, "ended with 11", add, "late", avro("Late"))

    def test_the_nodes_serve_its_schemas_adopt_them_and_hand_them_back(self):
        nodes = self.cluster()
        at_node = f"http://{nodes.addresses['n1']}"
        own = SchemaRegistryClient({"url": at_node})
        first, second, third, fourth = (Schema(avro(name, n="int"), "AVRO") for name in "ABCD")
        with karapace(nodes) as url:
            forms = serializers.formats(url, nodes.folder)
            written = forms["avro"].serializer(forms["avro"].order, serializers.context("avro"))
            number = SchemaRegistryClient({"url": url}).register_schema("first", first)
            self.assertEqual(own.register_schema("first", first), number)
            self.assertRaisesRegex(SchemaRegistryError, "schema adopt", own.register_schema, "second", second)
            self.assertRaisesRegex(AssertionError, "still runs", dlog, nodes.servers, "schema", "adopt")
        nodes.when_safe("schema", "adopt")
        forms = serializers.formats(at_node, nodes.folder, **{"auto.register.schemas": False})
        self.assertEqual(forms["avro"].serializer(forms["avro"].order, serializers.context("avro")), written)
        kept, highest = own.register_schema("second", second), own.register_schema("third", third)
        own.set_compatibility("second", "FULL")
        own.delete_subject("third")
        own.delete_subject("third", permanent=True)
        dlog(nodes.servers, "topic", "compact", "_schemas", "--wait", "--timeout", "60s")

        back = SchemaRegistryClient({"url": self.registry(nodes)})
        self.assertEqual(sorted(back.get_subjects()), own.get_subjects())
        self.assertEqual((back.register_schema("second", second), back.get_compatibility("second")), (kept, "FULL"))
        self.assertGreater(back.register_schema("fourth", fourth), highest)
