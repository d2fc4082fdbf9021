"""A move from a real Kafka to dlog with MirrorMaker 2, as docs/operating/mirror-maker.md describes it."""

import contextlib
import json
import tempfile
import unittest
from pathlib import Path

import confluent_kafka
import nodes
import real_kafka
from confluent_kafka import TopicPartition
from confluent_kafka.admin import AdminClient, ConfigResource, NewTopic
from kafka_clients import TIMEOUT

TOPICS = {
    "orders": (3, {"retention.ms": "86400000", "max.message.bytes": "2000000", "segment.ms": "3600000"}),
    "customers": (1, {"cleanup.policy": "compact", "compression.type": "zstd"}),
}
# Kafka has deleted this many records of each partition, so that offsets differ between the two systems.
DELETED = 40


def consumer(servers, group):
    settings = {"group.id": group, "auto.offset.reset": "earliest", "enable.auto.commit": False}
    return confluent_kafka.Consumer({"bootstrap.servers": servers, "enable.partition.eof": True, **settings})


def consume(servers, group, topic, commit=True):
    """What a member of the group reads up to the end: (key, value, headers, time) in a list for each partition."""
    reader, ended = consumer(servers, group), set()
    found = {partition: [] for partition in range(TOPICS[topic][0])}
    reader.subscribe([topic])
    while len(ended) < len(found):
        message = reader.poll(TIMEOUT)
        assert message is not None, f"{group} reaches the end of {topic}"
        if error := message.error():
            assert error.code() == confluent_kafka.KafkaError._PARTITION_EOF, error
            ended.add(message.partition())
        else:
            found[message.partition()].append((message.key(), message.value(), message.headers(), message.timestamp()))
    if commit:
        reader.commit(asynchronous=False)
    reader.close()
    return found


def settings_of(servers, topic):
    admin = AdminClient({"bootstrap.servers": servers})
    [future] = admin.describe_configs([ConfigResource("topic", topic)]).values()
    return {name: entry.value for name, entry in future.result(TIMEOUT).items()}


class MirrorMaker(unittest.TestCase):
    def setUp(self):
        self.stack = self.enterContext(contextlib.ExitStack())
        self.folder = Path(self.stack.enter_context(tempfile.TemporaryDirectory(prefix="dlog-mirror.")))
        [self.old] = real_kafka.broker(self.stack, self.folder)
        self.cluster = nodes.Nodes(3)
        self.addCleanup(self.cluster.stop)
        self.new = self.cluster.servers
        self.written = {topic: 0 for topic in TOPICS}

    def until(self, holds, what):
        try:
            nodes.until(holds, what, seconds=5 * TIMEOUT, pause=3)
        except AssertionError as error:
            logs = "\n".join(log.read_text(errors="replace")[-5000:] for log in self.folder.glob("*.log"))
            raise AssertionError(f"{error}\n{logs}") from None

    def write(self, servers, topic, count):
        """`count` records to each partition."""
        producer = confluent_kafka.Producer({"bootstrap.servers": servers, "enable.idempotence": True})
        for number in range(self.written[topic], self.written[topic] + count):
            for partition in range(TOPICS[topic][0]):
                producer.produce(topic, b"%d" % number, b"k%d" % number, partition, headers=[("from", b"a test")])
        self.assertEqual(producer.flush(TIMEOUT), 0)
        self.written[topic] += count

    def fill_kafka(self):
        admin = AdminClient({"bootstrap.servers": self.old})
        topics = [NewTopic(name, partitions, 1, config=config) for name, (partitions, config) in TOPICS.items()]
        for future in admin.create_topics(topics).values():
            future.result(TIMEOUT)
        aborting = confluent_kafka.Producer({"bootstrap.servers": self.old, "transactional.id": "aborting"})
        aborting.init_transactions(2 * TIMEOUT)
        aborting.begin_transaction()
        aborting.produce("customers", b"must not be copied", b"aborted")
        aborting.flush(TIMEOUT)
        aborting.abort_transaction(TIMEOUT)
        for topic in TOPICS:
            self.write(self.old, topic, 300)
        for future in admin.delete_records([TopicPartition("orders", number, DELETED) for number in range(3)]).values():
            future.result(TIMEOUT)

    def committed(self, group):
        """The offsets of `orders` in dlog, as the manual's command shows them; 0 while there is none."""
        offsets, as_json = [0] * TOPICS["orders"][0], ("--output", "json", "--timeout", f"{TIMEOUT}s")
        if any(one["group"] == group for one in json.loads(nodes.dlog(self.new, "group", "list", *as_json))):
            for position in json.loads(nodes.dlog(self.new, "group", "describe", group, *as_json))["positions"]:
                offsets[position["partition"]] = position["committed"]
        return offsets

    def test_topics_settings_and_committed_offsets_move(self):
        self.fill_kafka()
        # `billing` has read everything when it moves, and `audit` is 700 records behind in each partition.
        read = {group: consume(self.old, group, "orders") for group in ("billing", "audit")}
        mirror_maker = real_kafka.mirror_maker(self.stack, self.folder, self.old, self.new)
        self.until(lambda: min(self.committed("billing")) > 0, "the first offsets are translated")
        self.write(self.old, "orders", 700)
        later = consume(self.old, "billing", "orders")
        end = self.written["orders"] - DELETED
        self.until(lambda: self.committed("billing") == [end] * 3, "the offsets of billing are translated")
        self.until(lambda: min(self.committed("audit")) > 0, "the offsets of audit are translated")
        for topic, (_, config) in TOPICS.items():
            copy = lambda: consume(self.new, "compare", topic, commit=False)  # noqa: E731
            original = consume(self.old, "compare", topic, commit=False)
            self.until(lambda: copy() == original, f"{topic} is copied")
            before, after = settings_of(self.old, topic), settings_of(self.new, topic)
            for name in (*config, "retention.ms"):
                self.assertEqual(after[name], before[name], f"{name} of {topic}")
        mirror_maker.terminate()
        mirror_maker.wait(2 * TIMEOUT)
        in_kafka = AdminClient({"bootstrap.servers": self.old}).list_topics(timeout=TIMEOUT).topics
        self.assertEqual({topic for topic in in_kafka if not topic.startswith("__")}, set(TOPICS))
        in_dlog = AdminClient({"bootstrap.servers": self.new}).list_topics(timeout=TIMEOUT).topics
        copies = {topic for topic in in_dlog if not topic.endswith((".internal", "__coordinator"))}
        self.assertEqual(copies, {*TOPICS, "heartbeats"})

        self.write(self.new, "orders", 100)
        everything = consume(self.new, "compare", "orders", commit=False)
        moved = {group: consume(self.new, group, "orders") for group in read}
        for partition, records in everything.items():
            self.assertEqual([int(value) for _, value, _, _ in records], list(range(DELETED, 1100)))
            self.assertEqual(read["billing"][partition] + later[partition] + moved["billing"][partition], records)
            before, after = read["audit"][partition], moved["audit"][partition]
            repeated = len(before) + len(after) - len(records)
            self.assertGreaterEqual(repeated, 0, "audit skips nothing")
            self.assertEqual(before + after[repeated:], records)
            print(f"partition {partition}: billing read no record again, and audit {repeated}", flush=True)

    def test_the_way_back_into_empty_topics(self):
        self.fill_kafka()
        for command in (("run", "--once"), ("promote",)):
            nodes.dlog(self.new, "mirror", *command, "--source", self.old)
        before = consume(self.new, "billing", "orders")
        self.write(self.new, "orders", 20)
        admin = AdminClient({"bootstrap.servers": self.old})
        for future in admin.delete_topics(list(TOPICS)).values():
            future.result(TIMEOUT)
        own = ("config.storage.", "offset.storage.", "status.storage.", "checkpoints.topic.", "offset-syncs.topic.", "")
        single = [f"{prefix}replication.factor = 1" for prefix in own]
        real_kafka.mirror_maker(self.stack, self.folder, self.new, self.old, *single)
        self.until(lambda: set(TOPICS) <= set(admin.list_topics(timeout=TIMEOUT).topics), "the topics are back")
        for topic in TOPICS:
            original = consume(self.new, "compare", topic, commit=False)
            self.until(lambda: consume(self.old, "compare", topic, commit=False) == original, f"{topic} is copied once")
        everything = consume(self.new, "compare", "orders", commit=False)
        for partition, after in consume(self.old, "billing", "orders", commit=False).items():
            self.assertGreaterEqual(len(before[partition]) + len(after), len(everything[partition]), "none is skipped")


if __name__ == "__main__":
    unittest.main()
