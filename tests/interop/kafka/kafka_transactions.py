"""Transactional producers of other people's libraries, behind one interface."""

import struct
import threading
import time
from concurrent.futures import Future

import confluent_kafka
import kafka
import kafka_requests
from kafka_clients import TIMEOUT

FIND_COORDINATOR = 10


def coordinator(cluster, transactional_id):
    """The name of the node that coordinates an id."""
    values = {"Key": transactional_id.encode(), "KeyType": 1}
    request = kafka_requests.encode(FIND_COORDINATOR, 1, lambda name, _: values[name])
    address = next(cluster.addresses[name] for name, process in cluster.processes.items() if process.poll() is None)
    deadline = time.monotonic() + TIMEOUT
    while time.monotonic() < deadline:
        with kafka_requests.send(address, request) as connection:
            error, _, node = struct.unpack_from(">hhi", kafka_requests.answer(connection), 8)
        if not error:
            return f"n{node}"
    raise TimeoutError(f"{transactional_id} has no coordinator")


def with_timeout(call, *arguments):
    """For the calls that have no timeout of their own, or ignore it."""
    future = Future()

    def run():
        try:
            future.set_result(call(*arguments))
        except Exception as error:
            future.set_exception(error)

    threading.Thread(target=run, daemon=True).start()
    return future.result(2 * TIMEOUT)


class Confluent:
    """Copies records in transactions. Its group has the name of its transactional id."""

    name = "confluent-kafka"

    def __init__(self, servers, transactional_id, timeout_ms=10 * TIMEOUT * 1000, **settings):
        self.id, self.consumer = transactional_id, None
        quick = {"reconnect.backoff.ms": 10, "reconnect.backoff.max.ms": 100, "log_level": 0}
        self.settings = {"bootstrap.servers": servers, **quick, **settings}
        own = {"transactional.id": transactional_id, "transaction.timeout.ms": timeout_ms, "retry.backoff.ms": 20}
        self.producer = confluent_kafka.Producer(self.settings | own)
        self.producer.init_transactions(TIMEOUT)

    def read(self, topic, partitions, count):
        """Returns (partition, offset, value) of the next records after the committed offsets."""
        own = {"group.id": self.id, "enable.auto.commit": False, "auto.offset.reset": "earliest"}
        found, deadline = [], time.monotonic() + TIMEOUT
        must_start = True
        while len(found) < count and time.monotonic() < deadline:
            if must_start:
                if self.consumer:
                    self.consumer.close()
                self.consumer, found = confluent_kafka.Consumer(self.settings | own | {"fetch.wait.max.ms": 10}), []
                self.consumer.assign([confluent_kafka.TopicPartition(topic, index) for index in range(partitions)])
            found += self.consumer.consume(count - len(found), 0.1)
            # It gives up on the committed offsets if their coordinator moves meanwhile.
            if must_start := any(message.error() for message in found):
                found = []
        return [(message.partition(), message.offset(), message.value()) for message in found]

    def begin(self):
        self.producer.begin_transaction()

    def write(self, topic, records):
        """Writes (partition, value), and waits for the results."""
        for partition, value in records:
            self.producer.produce(topic, value, partition=partition)
        assert self.producer.flush(TIMEOUT) == 0

    def stage(self, topic, offsets):
        positions = [confluent_kafka.TopicPartition(topic, index, offset) for index, offset in offsets.items()]
        with_timeout(self.producer.send_offsets_to_transaction, positions, self.consumer.consumer_group_metadata())

    def commit(self):
        self.producer.commit_transaction(TIMEOUT)

    def abort(self):
        self.producer.abort_transaction(TIMEOUT)

    def close(self):
        if self.consumer:
            self.consumer.close()
        self.producer = self.consumer = None


class Python:
    """Like `Confluent`."""

    name = "kafka-python"

    def __init__(self, servers, transactional_id, timeout_ms=10 * TIMEOUT * 1000):
        self.id, self.consumer = transactional_id, None
        self.settings = {
            "bootstrap_servers": servers.split(","),
            "retry_backoff_ms": 20,
            "reconnect_backoff_max_ms": 100,
        }
        own = {"transactional_id": transactional_id, "transaction_timeout_ms": timeout_ms}
        self.producer = kafka.KafkaProducer(**self.settings, **own)
        with_timeout(self.producer.init_transactions)

    def read(self, topic, partitions, count):
        if self.consumer:
            self.consumer.close()
        own = {"group_id": self.id, "enable_auto_commit": False, "auto_offset_reset": "earliest"}
        self.consumer = kafka.KafkaConsumer(**self.settings, **own, isolation_level="read_committed")
        self.consumer.assign([kafka.TopicPartition(topic, index) for index in range(partitions)])
        found, deadline = [], time.monotonic() + TIMEOUT
        while len(found) < count and time.monotonic() < deadline:
            for records in self.consumer.poll(100, count - len(found)).values():
                found += [(record.partition, record.offset, record.value) for record in records]
        return found

    def begin(self):
        self.producer.begin_transaction()

    def write(self, topic, records):
        for future in [self.producer.send(topic, value, partition=partition) for partition, value in records]:
            future.get(TIMEOUT)

    def stage(self, topic, offsets):
        positions = {
            kafka.TopicPartition(topic, index): kafka.OffsetAndMetadata(offset, "", -1)
            for index, offset in offsets.items()
        }
        with_timeout(self.producer.send_offsets_to_transaction, positions, self.id)

    def commit(self):
        with_timeout(self.producer.commit_transaction)

    def abort(self):
        with_timeout(self.producer.abort_transaction)

    def close(self):
        if self.consumer:
            self.consumer.close()
        self.producer.close(0)


ALL = Confluent, Python
