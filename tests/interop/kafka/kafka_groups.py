"""Members of consumer groups, by other people's libraries: each reads in a thread of its own until it is stopped."""

import asyncio
import threading

import aiokafka
import confluent_kafka
import kafka
from confluent_kafka.admin import AdminClient
from kafka_clients import TIMEOUT


class Member:
    """Reads topics in a group and commits as it goes. `read` has (topic, partition, offset, value) in order."""

    def __init__(self, servers, group, topics, **options):
        self.servers, self.group, self.topics, self.options = servers, group, topics, options
        self.read, self.errors, self.stopping = [], [], threading.Event()
        self.thread = threading.Thread(target=self.run)
        self.thread.start()

    def run(self):
        try:
            self.consume()
        except Exception as error:  # The test that has started it says so.
            self.errors.append(repr(error))

    def stop(self):
        self.stopping.set()
        self.thread.join(2 * TIMEOUT)
        return self.read


class Confluent(Member):
    name = "confluent-kafka"

    def consume(self):
        settings = {"bootstrap.servers": self.servers, "group.id": self.group, "auto.offset.reset": "earliest"}
        consumer = confluent_kafka.Consumer({**settings, "auto.commit.interval.ms": 200, **self.options})
        consumer.subscribe(self.topics)
        while not self.stopping.is_set():
            message = consumer.poll(0.1)
            if message is None:
                continue
            if message.error():
                self.errors.append(str(message.error()))
                continue
            self.read.append((message.topic(), message.partition(), message.offset(), message.value()))
        consumer.close()


class Python(Member):
    name = "kafka-python"

    def subscribe(self, consumer):
        consumer.subscribe(self.topics)

    def consume(self):
        consumer = kafka.KafkaConsumer(
            bootstrap_servers=self.servers.split(","),
            group_id=self.group,
            auto_offset_reset="earliest",
            auto_commit_interval_ms=200,
            **self.options,
        )
        self.subscribe(consumer)
        while not self.stopping.is_set():
            for records in consumer.poll(timeout_ms=100).values():
                self.read += [(record.topic, record.partition, record.offset, record.value) for record in records]
        consumer.close()


class Aio(Member):
    name = "aiokafka"

    def consume(self):
        asyncio.run(self.consuming())

    async def consuming(self):
        consumer = aiokafka.AIOKafkaConsumer(
            *self.topics,
            bootstrap_servers=self.servers,
            group_id=self.group,
            auto_offset_reset="earliest",
            auto_commit_interval_ms=200,
            **self.options,
        )
        await consumer.start()
        while not self.stopping.is_set():
            for records in (await consumer.getmany(timeout_ms=100)).values():
                self.read += [(record.topic, record.partition, record.offset, record.value) for record in records]
        await consumer.stop()


ALL = (Confluent, Python, Aio)


def coordinator(servers, group):
    """The number of the node that coordinates a group."""
    admin = AdminClient({"bootstrap.servers": servers})
    [future] = admin.describe_consumer_groups([group], request_timeout=TIMEOUT).values()
    return future.result(TIMEOUT).coordinator.id
