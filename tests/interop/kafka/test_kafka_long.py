"""Leaders die again and again under producers of every library, while their requests wait for slow disks."""

import itertools
import logging
import os
import queue
import subprocess
import tempfile
import threading
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import confluent_kafka
import kafka_clients
import nodes
from kafka_clients import TIMEOUT

# For how long, and about how often a node is killed, in seconds.
SECONDS = int(os.environ.get("DLOG_KAFKA_SECONDS", "300"))
EVERY = 10
# It delays each fdatasync by 2 ms.
SLOW_SYNC = Path(__file__).resolve().parents[2] / "bench/src/cluster/slow_sync.c"
BATCH_BYTES, IN_FLIGHT, VALUE_BYTES = 16384, 5, 1000
# Records come in bursts, which fill all requests in flight at a bounded rate: one a second, and a long one at a death.
BURST, LONG_BURST = 100, 500
SETTINGS = {"batch.size": BATCH_BYTES, "max.in.flight.requests.per.connection": IN_FLIGHT}
# aiokafka, sarama, kafka-go and KafkaJS keep only one request of a partition in flight.
WRITERS = (
    (kafka_clients.Confluent, {"enable.idempotence": True, **SETTINGS}),
    (kafka_clients.Python, {"enable_idempotence": True, **{n.replace(".", "_"): v for n, v in SETTINGS.items()}}),
    (kafka_clients.Aio, {"enable_idempotence": True, "max_batch_size": BATCH_BYTES}),
    *((program, SETTINGS) for program in kafka_clients.PROGRAMS),
)


class Writer(threading.Thread):
    """Writes records with ascending numbers to a topic of the library's name, as many as `bursts` asks for."""

    def __init__(self, client, options):
        super().__init__(name=client.name, daemon=True)
        self.client, self.options = client, options
        self.bursts, self.asked, self.errors = queue.Queue(), 0, ["it did not finish"]

    def burst(self, count):
        self.bursts.put(range(self.asked, self.asked + count))
        self.asked += count

    def run(self):
        numbers = itertools.chain.from_iterable(iter(self.bursts.get, None))
        records = ((b"%d" % number, b"v" * VALUE_BYTES, [], None) for number in numbers)
        self.errors = self.client.write(self.name, records, **self.options)


def messages(servers, topic, offset):
    """The records of a topic from an offset, with None each time that its end is reached."""
    settings = {"bootstrap.servers": servers, "group.id": "unused", "enable.auto.commit": False}
    consumer = confluent_kafka.Consumer({**settings, "enable.partition.eof": True})
    consumer.assign([confluent_kafka.TopicPartition(topic, 0, offset)])
    try:
        while (message := consumer.poll(2 * TIMEOUT)) is not None:
            error = message.error()
            assert not error or error.code() == confluent_kafka.KafkaError._PARTITION_EOF, error
            yield None if error else message
        raise AssertionError(f"no more records arrive in {topic}")
    finally:
        consumer.close()


@unittest.skipUnless(os.environ.get("DLOG_KAFKA_LONG"), "only make kafka has the time")
class LeadersDie(unittest.TestCase):
    def setUp(self):
        # The libraries in Python log every failed connection.
        logging.disable(logging.ERROR)
        folder = tempfile.TemporaryDirectory(prefix="dlog-slow-sync.")
        self.addCleanup(folder.cleanup)
        library = f"{folder.name}/slow_sync.so"
        subprocess.run(["cc", "-shared", "-fPIC", "-o", library, SLOW_SYNC], check=True)
        self.cluster = nodes.Nodes(3, environment={"LD_PRELOAD": library})
        self.addCleanup(self.cluster.stop)
        self.writers = [Writer(client(self.cluster.servers), options) for client, options in WRITERS]
        # The first numbers of the long bursts.
        self.long_bursts = []

    def kill_in_a_burst(self, node, watched):
        """Lets the node lead all topics, and kills it when it has committed the beginning of one writer's burst."""
        with ThreadPoolExecutor(len(self.writers)) as pool:
            transfer = ("partition", "transfer", "--to", node, "--wait")
            list(pool.map(lambda writer: self.cluster.when_safe(*transfer, f"{writer.name}/0"), self.writers))
        # Every writer finds this leader first.
        for writer in self.writers:
            writer.burst(1)
        first = watched.asked
        arriving = filter(None, messages(self.cluster.servers, watched.name, max(first - 1 - BURST, 0)))
        next(message for message in arriving if int(message.key()) >= first - 1)
        for writer in self.writers:
            writer.burst(LONG_BURST)
        self.long_bursts.append(first)
        next(message for message in arriving if int(message.key()) >= first)
        self.cluster.processes[node].kill()
        self.cluster.processes[node].wait()

    def write_for(self, seconds):
        for _ in range(seconds):
            for writer in self.writers:
                writer.burst(BURST)
            time.sleep(1)

    def test_nothing_is_lost_twice_or_out_of_order(self):
        for writer in self.writers:
            nodes.dlog(self.cluster.servers, "topic", "create", writer.name)
            writer.start()
        deadline = time.monotonic() + SECONDS
        try:
            for node, watched in zip(itertools.cycle(self.cluster.addresses), itertools.cycle(self.writers)):
                self.write_for(EVERY // 2)
                if time.monotonic() > deadline:
                    break
                self.kill_in_a_burst(node, watched)
                self.write_for(EVERY // 5)
                self.cluster.start_again(node)
        finally:
            for writer in self.writers:
                writer.bursts.put(None)
            # Also after a failure: without the cluster, some of their processes would retry forever.
            for writer in self.writers:
                writer.join(5 * TIMEOUT)
        for writer in self.writers:
            with self.subTest(writer=writer.name):
                self.check(writer)

    def check(self, writer):
        self.assertEqual(writer.errors[:3], [])
        stored = itertools.takewhile(lambda found: found is not None, messages(self.cluster.servers, writer.name, 0))
        found = [(int(message.key()), message.leader_epoch()) for message in stored]
        numbers = [number for number, _ in found]
        repeated = len(numbers) - len(set(numbers))
        epochs = dict(found)
        cut = sum(epochs.get(first) != epochs.get(first + LONG_BURST - 1) for first in self.long_bursts)
        print(
            f"{writer.name}: {writer.asked} records, {repeated} repeated;",
            f"{cut} of {len(self.long_bursts)} leaders died within its burst",
            flush=True,
        )
        if not getattr(writer.client, "idempotent", True):
            # Kafka then guarantees each record at least once, and with one request in flight the order of first copies.
            numbers = list(dict.fromkeys(numbers))
        wrong = [(place, number) for place, number in enumerate(numbers) if place != number]
        self.assertEqual(
            (len(numbers), wrong[:3]), (writer.asked, []), "count, and the first (place, number) to differ"
        )


if __name__ == "__main__":
    unittest.main()
