"""Kafka's broker settings are the cluster's defaults for new topics."""

import json
import unittest

import nodes
from confluent_kafka import KafkaException
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, NewTopic

KEYS = ["retention.ms", "max.message.bytes"]
# Kafka's numbers for the sources of a value.
TOPIC, BROKERS = 1, 3


def only(futures):
    [future] = futures.values()
    return future.result(60)


class Defaults(unittest.TestCase):
    def test_a_brokers_settings_go_into_new_topics(self):
        cluster = nodes.Nodes(1)
        self.addCleanup(cluster.stop)
        admin = AdminClient({"bootstrap.servers": cluster.servers})

        def change(operation, name, value):
            entry = ConfigEntry(name, value, incremental_operation=AlterConfigOpType[operation])
            only(admin.incremental_alter_configs([ConfigResource("broker", "1", incremental_configs=[entry])]))

        def values(kind, name, *keys):
            found = only(admin.describe_configs([ConfigResource(kind, name)]))
            return [found[key].value for key in keys]

        only(admin.create_topics([NewTopic("old")]))
        change("SET", "log.retention.ms", "10800000")
        change("SET", "message.max.bytes", "3000000")
        change("SET", "num.partitions", "4")
        change("APPEND", "log.cleanup.policy", "compact")
        for name, value in [("log.retention.ms", "3h"), ("num.io.threads", "9"), ("default.replication.factor", "3")]:
            self.assertRaises(KafkaException, change, "SET", name, value)
        self.assertEqual(values("broker", "1", "log.retention.ms", "log.retention.hours"), ["10800000", "3"])
        only(admin.create_topics([NewTopic("new")]))
        change("DELETE", "log.retention.ms", None)
        change("DELETE", "log.cleanup.policy", None)

        self.assertEqual(values("topic", "old", "retention.ms", "cleanup.policy"), ["-1", "delete"])
        self.assertEqual(values("topic", "new", "retention.ms", "cleanup.policy"), ["10800000", "delete,compact"])
        self.assertEqual(len(admin.list_topics("new", 60).topics["new"].partitions), 4)
        left = json.loads(nodes.dlog(cluster.servers, "cluster", "defaults", "-o", "json"))["config"]
        self.assertEqual(left, {"max.batch.bytes": "3000000", "partitions": "4"})

    def test_inherited_values_outlast_declarative_tools_and_copies(self):
        source, restored, mirrored = clusters = [nodes.Nodes(1) for _ in range(3)]
        for cluster in clusters:
            self.addCleanup(cluster.stop)
        defaults = ["--config", "retention.ms=3d", "--config", "max.message.bytes=5000000"]
        nodes.dlog(source.servers, "cluster", "defaults", *defaults)
        own = ["--config", "max.message.bytes=3000000", "--config", "protected=true"]
        nodes.dlog(source.servers, "topic", "create", "t", *own)
        nodes.dlog(source.servers, "cluster", "backup", source.folder / "backup")
        nodes.dlog(restored.servers, "cluster", "restore", source.folder / "backup")
        nodes.dlog(mirrored.servers, "mirror", "run", "--once", "--source", source.servers)
        nodes.dlog(mirrored.servers, "mirror", "promote", "--yes", "--source", source.servers)

        for cluster in clusters:
            admin = AdminClient({"bootstrap.servers": cluster.servers})

            def found(admin=admin):
                all_settings = only(admin.describe_configs([ConfigResource("topic", "t")]))
                return [(all_settings[key].value, all_settings[key].source) for key in KEYS]

            self.assertEqual(found(), [("259200000", BROKERS), ("3000000", TOPIC)])
            only(admin.alter_configs([ConfigResource("topic", "t", {"segment.ms": "3600000"})]))
            self.assertEqual(found(), [("259200000", BROKERS), ("5000000", BROKERS)])
            described = json.loads(nodes.dlog(cluster.servers, "topic", "describe", "t", "-o", "json"))
            self.assertEqual(described["config"]["protected"], "true")
