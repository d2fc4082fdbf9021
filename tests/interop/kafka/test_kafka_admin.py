"""Kafka's tools manage topics of three real nodes, and agree with each other and with dlog's command line."""

import json
import time
import unittest

import kafka_admins
import nodes
from kafka_clients import TIMEOUT, confluent_kafka, kafka

SETTINGS = {
    "cleanup.policy": "compact,delete",
    "delete.retention.ms": "0",
    "max.message.bytes": "2000000",
    "message.timestamp.type": "LogAppendTime",
    "retention.ms": "3600000",
}
# What tools and topic definitions bring along from Kafka, and how it reads back if that differs.
BROUGHT = {
    "compression.type": "lz4",
    "file.delete.delay.ms": "60000",
    "flush.ms": "1000",
    "index.interval.bytes": "4096",
    "local.retention.ms": "-2",
    "max.compaction.lag.ms": "86400000",
    "max.message.bytes": "50000000",
    "message.timestamp.after.max.ms": "3600000",
    "min.cleanable.dirty.ratio": "0.10",
    "min.insync.replicas": "1",
    "remote.storage.enable": "False",
    "retention.bytes": "0",
    "retention.ms": "0",
    "segment.bytes": "2147483647",
    "segment.ms": "604800000",
}
NORMALISED = {"min.cleanable.dirty.ratio": "0.1", "remote.storage.enable": "false"}
# The numbers of Kafka for where a value comes from.
TOPIC, NODE, DEFAULT = 1, 4, 5


def setUpModule():
    global CLUSTER, ADMINS
    CLUSTER = nodes.Nodes(3)
    ADMINS = [admin(CLUSTER.servers) for admin in kafka_admins.ALL]


def tearDownModule():
    for admin in ADMINS:
        admin.close()
    codes = CLUSTER.stop()
    assert set(codes.values()) == {0}, f"exit codes of the nodes: {codes}"


def in_kafkas_words(settings):
    """What `dlog topic describe` says, with Kafka's names and values."""
    names = {"max.batch.bytes": "max.message.bytes", "timestamp.type": "message.timestamp.type"}
    values = {"create": "CreateTime", "append": "LogAppendTime"}

    def value_of(name, value):
        unlimited = "-1" if name.startswith(("retention.", "local.retention.")) else str(2**63 - 1)
        return unlimited if value == "unlimited" else values.get(value, value)

    # Kafka has no such setting, and its clients don't see it.
    shown = {name: value for name, value in settings.items() if name != "retention.discard"}
    return {names.get(name, name): value_of(name, value) for name, value in shown.items()}


class Topics(unittest.TestCase):
    def eventually(self, find, expected):
        """Each node learns of a change by itself: within moments."""
        deadline = time.monotonic() + TIMEOUT
        while (found := find()) != expected and time.monotonic() < deadline:
            time.sleep(0.05)
        self.assertEqual(found, expected)

    def described(self, name):
        return json.loads(nodes.dlog(CLUSTER.servers, "topic", "describe", name, "--output", "json"))

    def set_for_topic(self, admin, name):
        return {setting: value for setting, (value, source, _) in admin.settings(name).items() if source == TOPIC}

    def test_a_topic_is_described_alike_by_all(self):
        for maker in ADMINS:
            name = f"by-{maker.name}"
            maker.create(name, 3, 2, SETTINGS)
            described = self.described(name)
            numbers = {node: number for number, node in enumerate(CLUSTER.addresses, 1)}
            replicas = [sorted(numbers[node] for node in part["replicas"]) for part in described["partitions"]]
            for reader in ADMINS:
                with self.subTest(maker=maker.name, reader=reader.name):
                    self.eventually(lambda reader=reader, name=name: self.set_for_topic(reader, name), SETTINGS)
                    told = reader.settings(name)
                    values = {setting: value for setting, (value, _, _) in told.items()}
                    self.assertLessEqual(in_kafkas_words(described["config"]).items(), values.items())
                    self.assertEqual({source for _, source, _ in told.values()}, {TOPIC, DEFAULT})
                    self.assertEqual(
                        told["retention.ms"],
                        ("3600000", TOPIC, [("retention.ms", "3600000"), ("log.retention.ms", "-1")]),
                    )
                    self.assertEqual(told["segment.bytes"], ("67108864", DEFAULT, [("log.segment.bytes", "67108864")]))
                    self.assertEqual(told["min.insync.replicas"][:2], ("2", DEFAULT))
                    self.assertEqual([sorted(part) for part in reader.partitions(name)], replicas)
        health = nodes.dlog(CLUSTER.servers, "cluster", "health").decode()
        self.assertNotIn("topic_not_compacted", health)
        for admin in ADMINS:
            admin.delete(f"by-{admin.name}")
        self.assertNotIn("by-", nodes.dlog(CLUSTER.servers, "topic", "list").decode())

    def test_settings_change_one_by_one_or_all_at_once(self):
        for admin in ADMINS:
            name = f"altered-by-{admin.name}"
            admin.create(name, 1, 3, {"retention.ms": "60000", "segment.bytes": "1000000"})
            admin.change(name, [("APPEND", "cleanup.policy", "compact"), ("DELETE", "segment.bytes", None)])
            changed = {"cleanup.policy": "delete,compact", "retention.ms": "60000"}
            for reader in ADMINS:
                with self.subTest(admin=admin.name, reader=reader.name):
                    self.eventually(lambda reader=reader, name=name: self.set_for_topic(reader, name), changed)
            admin.change(name, [("SUBTRACT", "cleanup.policy", "delete"), ("SET", "retention.bytes", "1000000")])
            changed.update({"cleanup.policy": "compact", "retention.bytes": "1000000"})
            self.eventually(lambda admin=admin, name=name: self.set_for_topic(admin, name), changed)
            replaced = {"max.message.bytes": "5000", "min.insync.replicas": "2"}
            admin.replace(name, replaced)
            self.eventually(lambda admin=admin, name=name: self.set_for_topic(admin, name), replaced)
            self.assertEqual(self.described(name)["config"]["max.batch.bytes"], "5000")

    def test_what_comes_along_from_kafka_reads_back(self):
        for admin in ADMINS:
            with self.subTest(admin=admin.name):
                name = f"brought-{admin.name}"
                admin.create(name, 1, 3, BROUGHT)
                self.eventually(lambda admin=admin, name=name: self.set_for_topic(admin, name), BROUGHT | NORMALISED)
                notes = self.described(name)["config_notes"]
                self.assertEqual((notes["max.batch.bytes"], notes["retention.ms"]), ("acts as 16777216", "acts as 1"))
                self.assertRegex(notes["flush.ms"], "^no effect: ")
                self.assertNotIn("segment.ms", notes)
                admin.change(name, [("DELETE", setting, None) for setting in BROUGHT])
                self.eventually(lambda admin=admin, name=name: self.set_for_topic(admin, name), {})

    def test_what_can_not_be_is_refused_with_the_reason(self):
        for admin in ADMINS:
            name = f"refused-by-{admin.name}"
            admin.create(name, 1, 1, {})
            refusals = [
                (lambda: admin.change(name, [("SET", "remote.storage.enable", "true")]), "has no store"),
                (lambda: admin.change(name, [("APPEND", "retention.ms", "5")]), "is not a list"),
                (lambda: admin.change(name, [("SET", "max.message.bytes", "-1")]), "max.message.bytes"),
                (lambda: admin.create("two", 1, 2, {"min.insync.replicas": "1"}), "use 3 replicas"),
                (lambda: admin.change(name, [("SET", "retention.ms", "soon")]), "retention.ms"),
                (lambda: admin.replace(name, {"nonsense": "1"}), "the settings are"),
                (lambda: admin.change("nowhere", [("SET", "retention.ms", "5")]), "no such topic"),
                (lambda: admin.create(name, 1, 1, {}), "exists"),
                (lambda: admin.create("wide", 1, 9, {}), "3 nodes"),
            ]
            for number, (attempt, reason) in enumerate(refusals):
                errors = (confluent_kafka.KafkaException, kafka.errors.KafkaError)
                with self.subTest(admin=admin.name, number=number), self.assertRaisesRegex(errors, reason):
                    attempt()
            self.assertEqual(self.set_for_topic(admin, name), {})

    def test_nodes_are_described(self):
        addresses = dict(enumerate(CLUSTER.addresses.values(), 1))
        for admin in ADMINS:
            with self.subTest(admin=admin.name):
                self.assertEqual(admin.nodes(), addresses)
                for node in addresses:
                    told = {
                        name: value for name, (value, source, _) in admin.node_settings(node).items() if source == NODE
                    }
                    expected = {"broker.id": str(node), "default.replication.factor": "3", "num.partitions": "1"}
                    self.assertLessEqual(expected.items(), told.items())

    def test_sizes_are_told_by_each_node_that_has_a_replica(self):
        nodes.dlog(CLUSTER.servers, "topic", "create", "sized", "--partitions", "2", "--replicas", "2")
        nodes.dlog(CLUSTER.servers, "produce", "sized", "--partition", "1", stdin=b"x" * 5000)
        admin = kafka.KafkaAdminClient(bootstrap_servers=CLUSTER.servers.split(","))

        def copies():
            sizes = []
            for answer in admin.describe_log_dirs():
                [folder] = answer["log_dirs"]
                self.assertGreater(folder["total_bytes"], folder["usable_bytes"])
                topics = [topic for topic in folder["topics"] if topic["name"] == "sized"]
                sizes += [
                    (part["partition_index"], part["partition_size"] > 5000)
                    for topic in topics
                    for part in topic["partitions"]
                ]
            return sorted(sizes)

        self.eventually(copies, [(0, False), (0, False), (1, True), (1, True)])
        admin.close()

    def test_connect_and_streams_find_what_they_need(self):
        for client in kafka_admins.JAVA:
            with self.subTest(client=client.name):
                java = client(CLUSTER.servers)
                java.run("connect")
                java.run("streams")
                for topic in ("connect-configs", "connect-offsets", "connect-status"):
                    java.delete(topic)


if __name__ == "__main__":
    unittest.main()
