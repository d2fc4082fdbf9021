"""Karapace runs on dlog. DLOG_KARAPACE names a Python that has it, since no package index does."""

import json
import os
import subprocess
import unittest
import urllib.request

import serializers
from confluent_kafka.schema_registry import Schema, SchemaRegistryClient
from nodes import Nodes, dlog, free_ports, until
from registry import EVOLVED, avro

KARAPACE = os.environ.get("DLOG_KARAPACE")


def is_master(url):
    try:
        with urllib.request.urlopen(f"{url}/master_available", timeout=10) as answer:
            return json.load(answer)["master_available"]
    except OSError:
        return False


@unittest.skipUnless(KARAPACE, "DLOG_KARAPACE is not set")
class Karapace(unittest.TestCase):
    def cluster(self):
        nodes = Nodes(3)
        self.addCleanup(nodes.stop)
        return nodes

    def registry(self, nodes):
        """Starts Karapace as the manual does, and returns its URL."""
        [port] = free_ports(1)
        settings = {"BOOTSTRAP_URI": nodes.servers, "KARAPACE_REGISTRY": "true", "REPLICATION_FACTOR": "3"}
        settings |= {"PORT": str(port), "LOG_LEVEL": "ERROR"}
        environment = os.environ | {f"KARAPACE_{name}": value for name, value in settings.items()}
        process = subprocess.Popen([KARAPACE, "-m", "karapace"], env=environment, cwd=nodes.folder)
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)
        url = f"http://127.0.0.1:{port}"
        until(lambda: is_master(url), "Karapace leads its group")
        return url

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
