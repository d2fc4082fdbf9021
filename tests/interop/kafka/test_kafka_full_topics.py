"""Kafka's producers meet a topic with retention.discard=new, and go on when it has room again."""

import json
import unittest

import confluent_kafka
import kafka_clients
import kafka_transactions
import nodes
from confluent_kafka.admin import AdminClient, ConfigResource
from kafka_clients import TIMEOUT

POLICY_VIOLATION = 44
# Twice as many records as fit, in batches of two.
COUNT, BATCH_BYTES = 64, 2500
SETTINGS = ("--config", "retention.discard=new", "--config", "retention.bytes=32KiB")


def setUpModule():
    global CLUSTER
    CLUSTER = nodes.Nodes(1)
    unittest.addModuleCleanup(CLUSTER.stop)


def dlog(*arguments):
    return nodes.dlog(CLUSTER.servers, *arguments)


def value(number):
    return b"%01000d" % number


def numbers(topic):
    return [int(record["value"]) for record in nodes.records(CLUSTER.servers, topic)]


def described(topic):
    return json.loads(dlog("topic", "describe", topic, "--output", "json"))


def empty(topic):
    dlog("topic", "trim", topic, "--to", "latest", "--yes")


class FullTopics(unittest.TestCase):
    def test_librdkafka_reports_the_refusal_and_goes_on_after_a_trim(self):
        dlog("topic", "create", "plain", *SETTINGS)
        own = {"enable.idempotence": True, "batch.size": BATCH_BYTES, "retry.backoff.ms": 10, "log_level": 0}
        producer = confluent_kafka.Producer({"bootstrap.servers": CLUSTER.servers, **own})
        for first in (0, COUNT, 2 * COUNT):
            results = []
            for number in range(first, first + COUNT):
                producer.produce("plain", value(number), on_delivery=lambda *result, to=results: to.append(result))
            self.assertEqual(producer.flush(TIMEOUT), 0)
            acked = [int(message.value()) for error, message in results if not error]
            self.assertEqual({error.code() for error, _ in results if error}, {POLICY_VIOLATION})
            self.assertGreater(len(acked), COUNT // 3)
            self.assertEqual([numbers("plain"), acked], [list(range(first, first + len(acked)))] * 2)
            empty("plain")

    def test_a_refused_transaction_is_aborted_and_its_producer_goes_on(self):
        dlog("topic", "create", "whole", *SETTINGS)
        writer = kafka_transactions.Confluent(CLUSTER.servers, "writer", **{"batch.size": BATCH_BYTES})
        self.addCleanup(writer.close)
        writer.begin()
        with self.assertRaises(confluent_kafka.KafkaException) as raised:
            for number in range(COUNT):
                writer.write("whole", [(0, value(number))])
            writer.commit()
        self.assertFalse(raised.exception.args[0].fatal())
        writer.abort()

        def has_room():
            empty("whole")
            return described("whole")["partitions"][0].get("held_bytes") == 0

        nodes.until(has_room, "the abort's marker lets the trim pass")
        # librdkafka keeps the gap in its sequence, and takes a new epoch only when it is told of it.
        writer.begin()
        writer.write("whole", [(0, value(6))])
        with self.assertRaisesRegex(confluent_kafka.KafkaException, "OUT_OF_ORDER") as raised:
            writer.commit()
        self.assertTrue(raised.exception.args[0].txn_requires_abort())
        writer.abort()
        writer.begin()
        writer.write("whole", [(0, value(7))])
        writer.commit()
        nodes.until(lambda: numbers("whole") == [7], "the transaction is visible")

    def test_config_calls_neither_show_nor_reset_the_setting(self):
        dlog("topic", "create", "kept", *SETTINGS)
        admin = AdminClient({"bootstrap.servers": CLUSTER.servers})

        def replace_all(config):
            (answer,) = admin.alter_configs([ConfigResource("topic", "kept", config)]).values()
            return answer.result(TIMEOUT)

        (shown,) = admin.describe_configs([ConfigResource("topic", "kept")]).values()
        self.assertNotIn("retention.discard", shown.result(TIMEOUT))
        replace_all({"retention.bytes": "65536"})
        for config in ({"retention.ms": "1000"}, {"retention.bytes": "65536", "retention.discard": "old"}):
            with self.assertRaisesRegex(confluent_kafka.KafkaException, "INVALID_CONFIG.*retention.discard"):
                replace_all(config)
        config = described("kept")["config"]
        self.assertEqual((config["retention.discard"], config["retention.bytes"]), ("new", "65536"))

    def check_java(self, client):
        """One producer sends more than fits, and then sends again after each trim."""
        topic = client.name
        dlog("topic", "create", topic, *SETTINGS)
        kept = []

        def lines():
            for first in (0, COUNT, 2 * COUNT):
                yield b"".join(b"0\tk\t%s\n" % value(number) for number in range(first, first + COUNT))
                nodes.until(lambda: described(topic)["partitions"][0].get("held_bytes", 0) >= 32 << 10, "it is full")
                found = numbers(topic)
                kept.extend(found)
                dlog("topic", "trim", topic, "--to", str(len(kept)), "--yes")

        errors = client(CLUSTER.servers).run("write", topic, f"batch.size={BATCH_BYTES}", lines=lines()).splitlines()
        kept.extend(numbers(topic))
        self.assertTrue(errors and all(b"PolicyViolationException" in error for error in errors), errors)
        self.assertEqual((kept, len(kept) + len(errors)), (sorted(set(kept)), 3 * COUNT))


for java in kafka_clients.JAVA_CLIENTS:
    setattr(FullTopics, f"test_{java.name}_goes_on_after_a_trim", lambda self, java=java: self.check_java(java))

if __name__ == "__main__":
    unittest.main()
