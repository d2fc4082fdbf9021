"""Transactions of unchanged clients on three real nodes: exactly once while nodes die, fencing and the timeout."""

import itertools
import json
import time
import unittest
from concurrent.futures import ThreadPoolExecutor

import confluent_kafka
import kafka
import nodes
from kafka_clients import TIMEOUT
from kafka_transactions import ALL, Confluent, Python, coordinator

PARTITIONS, EACH = 3, 20
ERRORS = confluent_kafka.KafkaException, kafka.errors.KafkaError


def setUpModule():
    global CLUSTER
    CLUSTER = nodes.Nodes(3)
    unittest.addModuleCleanup(CLUSTER.stop)


def dlog(*arguments, **more):
    return nodes.dlog(CLUSTER.servers, *arguments, **more)


def side_by_side(work, items):
    """The clients mostly wait."""
    with ThreadPoolExecutor() as pool:
        return list(pool.map(work, items))


def by_partition(records):
    return {index: [value for partition, _, value in records if partition == index] for index in range(PARTITIONS)}


class Transactions(unittest.TestCase):
    def start(self, kind, *arguments):
        client = kind(CLUSTER.servers, *arguments)
        self.addCleanup(client.close)
        return client

    def committed(self, topic):
        """What dlog's own reader gets, once no transaction holds it back."""
        printed = dlog("consume", topic, "--format", "json", "--read", "linearizable", "--timeout", "60s")
        return [
            (one["partition"], one["offset"], one["value"].encode()) for one in map(json.loads, printed.splitlines())
        ]

    def test_a_topic_is_copied_exactly_once_while_a_coordinator_and_a_leader_die(self):
        # With one coordinator, one kill hits both clients.
        victim = coordinator(CLUSTER, "copy")
        ids = (f"copy-{number}" for number in itertools.count())
        ids = list(itertools.islice((one for one in ids if coordinator(CLUSTER, one) == victim), len(ALL)))
        dlog("topic", "create", "source", *ids, "--partitions", str(PARTITIONS))
        source = [(number % PARTITIONS, None, b"%d" % number) for number in range(2 * EACH)]
        lines = "".join(json.dumps({"partition": index, "value": value.decode()}) + "\n" for index, _, value in source)
        dlog("produce", "source", "--format", "json", "--keep-partitions", stdin=lines.encode())

        def start():
            return side_by_side(lambda pair: self.start(*pair), zip(ALL, ids, strict=True))

        def copy(copiers, end, kill=None):
            """Each copies some records in one transaction. A node dies in the middle of it."""
            later = {}

            def first_half(copier):
                read = copier.read("source", PARTITIONS, EACH)
                records = [(index, value) for index, _, value in read]
                copier.begin()
                copier.write(copier.id, records[: EACH // 2])
                copier.stage("source", {index: offset + 1 for index, offset, _ in read})
                later[copier] = records[EACH // 2 :]

            def second_half(copier):
                # kafka-python loses a request if its coordinator refuses the connection.
                if killed and isinstance(copier, Python):
                    CLUSTER.start_again(killed)
                copier.write(copier.id, later[copier])
                getattr(copier, end)()

            side_by_side(first_half, copiers)
            killed = kill and kill()
            side_by_side(second_half, copiers)

        copy(start(), "commit", lambda: CLUSTER.kill(coordinator(CLUSTER, ids[0])))
        # librdkafka sends no more offsets once their coordinator's node has left the metadata.
        copiers = start()
        copy(copiers, "abort")
        copy(copiers, "commit", lambda: CLUSTER.kill_leader(ids[0]))
        for topic in ids:
            self.assertEqual(by_partition(self.committed(topic)), by_partition(source))
        # Each also reads the other's copy, and must skip the aborted records by itself.
        pairs = zip(copiers, reversed(ids), strict=True)
        for found in side_by_side(lambda pair: pair[0].read(pair[1], PARTITIONS, len(source)), pairs):
            self.assertEqual(by_partition(found), by_partition(source))

    def test_a_new_producer_fences_the_old_one(self):
        def fence(kind):
            topic = f"fenced-{kind.name}"
            dlog("topic", "create", topic)
            old = self.start(kind, topic)
            old.begin()
            old.write(topic, [(0, b"old")])
            new = self.start(kind, topic)
            new.begin()
            new.write(topic, [(0, b"new")])
            with self.assertRaisesRegex(ERRORS, "(?i)fenced"):
                old.commit()
            new.commit()
            self.assertEqual(self.committed(topic), [(0, 2, b"new")])

        side_by_side(fence, ALL)

    def test_a_time_between_the_records_and_their_commit_finds_the_end(self):
        dlog("topic", "create", "late")
        client, hour_ago = self.start(Confluent, "late"), int(time.time() - 3600) * 1000
        settings = {"group.id": "late", "isolation.level": "read_uncommitted"}
        consumer = confluent_kafka.Consumer(client.settings | settings)
        self.addCleanup(consumer.close)

        def offset_at(milliseconds):
            asked = [confluent_kafka.TopicPartition("late", 0, hour_ago + milliseconds)]
            return consumer.offsets_for_times(asked, TIMEOUT)[0].offset

        def write():
            client.begin()
            client.producer.produce("late", b"old", timestamp=hour_ago)
            self.assertEqual(client.producer.flush(TIMEOUT), 0)

        write()
        self.assertEqual(offset_at(1), confluent_kafka.OFFSET_END)
        client.commit()
        nodes.until(lambda: offset_at(1) == 2, "the marker counts")
        write()
        self.assertEqual([offset_at(later) for later in (0, 1, 10**9)], [0, 3, confluent_kafka.OFFSET_END])
        client.commit()

    def test_the_timeout_aborts_a_transaction(self):
        def abandon(kind):
            topic = f"abandoned-{kind.name}"
            dlog("topic", "create", topic)
            client = self.start(kind, topic, 1000)
            client.begin()
            # On a slow machine, the timeout comes before the record.
            with self.assertRaisesRegex(ERRORS, "(?i)fenced|epoch|timed out"):
                client.write(topic, [(0, b"abandoned")])
                dlog("produce", topic, stdin=b"plain\n")
                self.assertEqual([value for *_, value in self.committed(topic)], [b"plain"])
                client.commit()

        side_by_side(abandon, ALL)


if __name__ == "__main__":
    unittest.main()
