"""Two things that librdkafka does when its messages time out, and that end alike on dlog and on a real Kafka."""

import contextlib
import signal
import struct
import tempfile
import time
import unittest
from pathlib import Path

import nodes
import real_kafka
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic
from kafka_clients import TIMEOUT
from real_kafka import ask, text

INIT_PRODUCER_ID, ADD_PARTITIONS, END_TXN = 22, 24, 26
INVALID_TXN_STATE = 48
# The coordinator loads, is missing or has moved, or the last transaction still ends.
RETRIED = (14, 15, 16, 51)


class OnDlog(unittest.TestCase):
    @classmethod
    def start(cls):
        cluster = nodes.Nodes(1)
        cls.addClassCleanup(cluster.stop)
        return cluster.servers, cluster.processes["n1"]

    @classmethod
    def setUpClass(cls):
        cls.address, cls.process = cls.start()
        admin = AdminClient({"bootstrap.servers": cls.address})
        for created in admin.create_topics([NewTopic("plain", 1), NewTopic("t", 1)]).values():
            created.result()

    def answer(self, key, body, error_at):
        """The error code, and the bytes after it."""
        answers = []

        def is_final():
            rest = ask(self.address, key, 1, text("id") + body)[error_at:]
            answers.append((int.from_bytes(rest[:2], "big"), rest[2:]))
            return answers[-1][0] not in RETRIED

        nodes.until(is_final, "the coordinator answers")
        return answers[-1]

    def test_an_abort_is_refused_if_no_partition_was_added_since_a_commit(self):
        """It can't be told from an abort of what was just committed."""
        Producer({"bootstrap.servers": self.address, "transactional.id": "id"}).init_transactions(TIMEOUT)
        _, producer = self.answer(INIT_PRODUCER_ID, struct.pack(">i", 60_000), 4)
        partitions = struct.pack(">i", 1) + text("t") + struct.pack(">ii", 1, 0)
        self.assertEqual(self.answer(ADD_PARTITIONS, producer + partitions, -2)[0], 0)
        ends = [self.answer(END_TXN, producer + bytes([commits]), 4)[0] for commits in (True, True, False)]
        self.assertEqual(ends, [0, 0, INVALID_TXN_STATE])

    def test_the_rest_of_a_batch_that_timed_out_is_stored_again_in_a_new_epoch(self):
        settings = {"bootstrap.servers": self.address, "log_level": 0}
        producer = Producer({**settings, "enable.idempotence": True, "message.timeout.ms": 8000, "linger.ms": 7500})
        failed = []
        producer.produce("plain", "first")
        self.assertEqual(producer.flush(TIMEOUT), 0)
        producer.produce("plain", "old", on_delivery=lambda error, _: failed.append(error))
        time.sleep(6.5)
        self.process.send_signal(signal.SIGSTOP)
        self.addCleanup(self.process.send_signal, signal.SIGCONT)
        producer.produce("plain", "young")
        nodes.until(lambda: producer.flush(0.1) < 2 and failed, "the older message times out", pause=0)
        self.process.send_signal(signal.SIGCONT)
        self.assertEqual(producer.flush(TIMEOUT), 0)

        consumer = self.enterContext(contextlib.closing(Consumer({**settings, "group.id": "g"})))
        consumer.assign([TopicPartition("plain", 0, 0)])
        self.assertEqual([one.value() for one in consumer.consume(4, 10)], [b"first", b"old", b"young", b"young"])


class OnKafka(OnDlog):
    @classmethod
    def start(cls):
        folder = Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        stack, ports, log = cls.enterClassContext(contextlib.ExitStack()), nodes.free_ports(2), folder / "log"
        script = real_kafka.ROOT / "scripts/fetch/kafka-broker.sh"
        process = real_kafka.start(stack, log, script, folder, *map(str, ports))
        real_kafka.wait_for_start(process, log, "Kafka Server started")
        return f"127.0.0.1:{ports[0]}", process
