"""Kafka's clients write to a key-value table, and follow it."""

import json
import unittest

import confluent_kafka
import kafka
import nodes
from confluent_kafka.admin import AdminClient, NewPartitions
from kafka_clients import TIMEOUT

POLICY_VIOLATION, INVALID_RECORD = 44, 87
KEYS = [f"key-{number}" for number in range(20)]


def setUpModule():
    global CLUSTER
    CLUSTER = nodes.Nodes(1)
    unittest.addModuleCleanup(CLUSTER.stop)


def dlog(line):
    return nodes.dlog(CLUSTER.servers, *line.split()).decode()


def listed(table):
    return dict(line.split("\t") for line in dlog(f"kv list {table} --values").splitlines())


def producer(**settings):
    settings = {name.replace("_", "."): value for name, value in settings.items()}
    return confluent_kafka.Producer({"bootstrap.servers": CLUSTER.servers, "log_level": 0, **settings})


def send(writer, table, keys, value, **where):
    """Returns the codes of the errors."""
    errors = []
    for key in keys:
        writer.produce(table, value, key, on_delivery=lambda error, _: errors.append(error), **where)
    assert writer.flush(TIMEOUT) == 0
    return [error.code() for error in errors if error]


class Tables(unittest.TestCase):
    def test_kafka_python_writes_and_follows(self):
        dlog("kv create murmur --partitions 3")
        writer = kafka.KafkaProducer(bootstrap_servers=CLUSTER.servers, compression_type="gzip")
        self.addCleanup(writer.close)
        sent = [writer.send("murmur", b"first", key.encode()).get(TIMEOUT) for key in KEYS]
        writer.send("murmur", None, KEYS[0].encode()).get(TIMEOUT)
        self.assertEqual(listed("murmur"), dict.fromkeys(KEYS[1:], "first"))
        revision = int(dlog(f"kv put murmur {KEYS[1]} second --if-revision {sent[1].offset}"))
        reader = kafka.KafkaConsumer(bootstrap_servers=CLUSTER.servers, consumer_timeout_ms=TIMEOUT * 1000)
        self.addCleanup(reader.close)
        reader.assign([sent[1].topic_partition])
        reader.seek(sent[1].topic_partition, revision)
        self.assertEqual(next(reader).value, b"second")

    def test_only_committed_transactions_change_a_table(self):
        dlog("kv create crc --partitions 3 --config kv.partitioner=crc32")
        writer = producer(transactional_id="tables")
        writer.init_transactions(TIMEOUT)
        for value, end in ("committed", writer.commit_transaction), ("aborted", writer.abort_transaction):
            writer.begin_transaction()
            self.assertEqual(send(writer, "crc", KEYS, value), [])
            self.assertNotIn(value, dlog("kv list crc --values --read committed"))
            end(TIMEOUT)
            self.assertEqual(listed("crc"), dict.fromkeys(KEYS, "committed"))

    def test_a_bad_key_writes_nothing(self):
        dlog("kv create strict --partitions 2")
        own = json.loads(dlog("kv put strict a kept -o json"))["partition"]
        for key, partition in ("a", 1 - own), (None, own), ("", own), ("x" * 4097, 0), ("x" * 4097, 1):
            self.assertEqual(send(producer(), "strict", [key], "bad", partition=partition), [INVALID_RECORD])
        self.assertEqual(dlog("consume strict"), "kept\n")

    def test_a_table_neither_grows_nor_is_trimmed(self):
        dlog("kv create fixed")
        dlog("kv put fixed a 1")
        admin = AdminClient({"bootstrap.servers": CLUSTER.servers})
        with self.assertRaises(confluent_kafka.KafkaException) as grown:
            admin.create_partitions([NewPartitions("fixed", 2)])["fixed"].result(TIMEOUT)
        with self.assertRaises(confluent_kafka.KafkaException) as trimmed:
            next(iter(admin.delete_records([confluent_kafka.TopicPartition("fixed", 0, 1)]).values())).result(TIMEOUT)
        self.assertEqual([one.exception.args[0].code() for one in (grown, trimmed)], [POLICY_VIOLATION] * 2)
        self.assertEqual(listed("fixed"), {"a": "1"})
