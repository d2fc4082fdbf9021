"""Consumer groups of unchanged programs against three real nodes, one of which dies."""

import itertools
import os
import time
import unittest

import confluent_kafka
import kafka
import kafka_clients
import kafka_groups
import nodes
from kafka_clients import TIMEOUT

PARTITIONS = 6
# How often a program is stopped and started.
RESTARTS = 50 if os.environ.get("DLOG_KAFKA_LONG") else 6


def setUpModule():
    global CLUSTER
    CLUSTER = nodes.Nodes(3)


def tearDownModule():
    codes = CLUSTER.stop()
    assert set(codes.values()) <= {0, -9}, f"exit codes of the nodes: {codes}"


def until(holds, what):
    deadline = time.monotonic() + 2 * TIMEOUT
    while not holds():
        if time.monotonic() > deadline:
            raise AssertionError(f"not in time: {what}")
        time.sleep(0.05)


def listed_nodes():
    """The names of the nodes that any of those that run tells Kafka's clients of."""
    running = [CLUSTER.addresses[name] for name, process in CLUSTER.processes.items() if process.poll() is None]
    answers = [kafka_groups.AdminClient({"bootstrap.servers": one}).list_topics(timeout=TIMEOUT) for one in running]
    return {f"n{number}" for answer in answers for number in answer.brokers}


class Groups(unittest.TestCase):
    def produce(self, topic, numbers):
        producer = confluent_kafka.Producer({"bootstrap.servers": CLUSTER.servers, "linger.ms": 5})
        for number in numbers:
            producer.produce(topic, str(number).encode(), partition=number % PARTITIONS)
        self.assertEqual(producer.flush(TIMEOUT), 0)

    def kill_coordinator(self, group):
        name = f"n{kafka_groups.coordinator(CLUSTER.servers, group)}"
        CLUSTER.processes[name].kill()
        CLUSTER.processes[name].wait()
        return name

    def test_members_come_and_go_and_a_coordinator_dies(self):
        topic = "shared"
        nodes.dlog(CLUSTER.servers, "topic", "create", topic, "--partitions", str(PARTITIONS))
        members = [kind(CLUSTER.servers, "mixed", [topic]) for kind in kafka_groups.ALL]
        done = 0

        def more(count):
            nonlocal done
            self.produce(topic, range(done, done + count))
            done += count
            wanted = {str(number).encode() for number in range(done)}
            read = lambda: {value for member in members for *_, value in list(member.read)}  # noqa: E731
            until(lambda: read() >= wanted, f"{done} records are read")

        more(600)
        # One leaves, one comes.
        members[1].stop()
        more(600)
        members.append(kafka_groups.Confluent(CLUSTER.servers, "mixed", [topic]))
        more(600)
        dead = self.kill_coordinator("mixed")
        more(600)
        CLUSTER.start_again(dead)
        more(600)
        for member in members:
            member.stop()
            self.assertEqual(member.errors, [], member.name)
        # A member reads each partition in order, and goes back only to what wasn't committed.
        total = sum(len(member.read) for member in members)
        self.assertLess(total, 2 * done, "most records were read once")

    def test_positions_are_found_again_by_every_library(self):
        topic, group = "kept", "keeper"
        nodes.dlog(CLUSTER.servers, "topic", "create", topic, "--partitions", str(PARTITIONS))
        self.produce(topic, range(60))
        settings = {"bootstrap.servers": CLUSTER.servers, "group.id": group, "enable.auto.commit": False}
        writer = confluent_kafka.Consumer(settings)
        place = confluent_kafka.TopicPartition(topic, 1, 7, metadata="mine")
        writer.commit(offsets=[place], asynchronous=False)
        dead = self.kill_coordinator(group)
        [found] = writer.committed([confluent_kafka.TopicPartition(topic, 1)], TIMEOUT)
        self.assertEqual((found.offset, found.metadata), (7, "mine"))
        # kafka-python asks any broker that it is told of, and gives up after two that are down.
        until(lambda: dead not in listed_nodes(), "the dead node isn't listed")
        reader = kafka.KafkaConsumer(bootstrap_servers=CLUSTER.servers.split(","), group_id=group)
        self.assertEqual(reader.committed(kafka.TopicPartition(topic, 1)), 7)
        self.assertIsNone(reader.committed(kafka.TopicPartition(topic, 2)))
        reader.close()
        writer.close()
        CLUSTER.start_again(dead)

    def test_groups_are_listed_while_a_node_is_down(self):
        topic, group = "listed", "listed-group"
        nodes.dlog(CLUSTER.servers, "topic", "create", topic)
        writer = confluent_kafka.Consumer({"bootstrap.servers": CLUSTER.servers, "group.id": group})
        writer.commit(offsets=[confluent_kafka.TopicPartition(topic, 0, 0)], asynchronous=False)
        writer.close()
        dead = self.kill_coordinator(group)
        until(lambda: dead not in listed_nodes(), "the dead node isn't listed")
        # This call goes to every broker, and fails if one doesn't answer.
        admin = kafka.KafkaAdminClient(bootstrap_servers=CLUSTER.servers.split(","))
        until(lambda: group in str(admin.list_groups()), "another node has the group")
        admin.close()
        CLUSTER.start_again(dead)
        until(lambda: dead in listed_nodes(), "the node is listed again")

    def test_a_program_that_is_stopped_and_started_misses_nothing(self):
        topic = "restarted"
        nodes.dlog(CLUSTER.servers, "topic", "create", topic, "--partitions", str(PARTITIONS))
        seen, done = set(), 0
        for kind in itertools.islice(itertools.cycle(kafka_groups.ALL), RESTARTS):
            self.produce(topic, range(done, done + 120))
            done += 120
            member = kind(CLUSTER.servers, "restarts", [topic])
            until(lambda member=member: len(member.read) >= 120, f"{kind.name} reads what is new")
            seen |= {value for *_, value in member.stop()}
            self.assertEqual((member.errors, len(member.read)), ([], 120), "nothing twice after a clean stop")
        self.assertEqual(seen, {str(number).encode() for number in range(done)})

    def test_groups_are_listed_described_and_deleted(self):
        topic, group = "described", "described-group"
        nodes.dlog(CLUSTER.servers, "topic", "create", topic, "--partitions", str(PARTITIONS))
        self.produce(topic, range(60))
        member = kafka_groups.Confluent(CLUSTER.servers, group, [topic])
        until(lambda: len(member.read) >= 60, "all is read")
        admin = kafka.KafkaAdminClient(bootstrap_servers=CLUSTER.servers.split(","))
        self.assertIn(group, str(admin.list_groups()))
        confluent = kafka_groups.AdminClient({"bootstrap.servers": CLUSTER.servers})
        [future] = confluent.describe_consumer_groups([group]).values()
        described = future.result(TIMEOUT)
        self.assertEqual((described.state.name, len(described.members)), ("STABLE", 1))
        self.assertEqual(len(described.members[0].assignment.topic_partitions), PARTITIONS)
        [future] = confluent.delete_consumer_groups([group]).values()
        with self.assertRaises(kafka_clients.confluent_kafka.KafkaException):
            future.result(TIMEOUT)
        member.stop()
        [future] = confluent.delete_consumer_groups([group]).values()
        self.assertIsNone(future.result(TIMEOUT))
        self.assertNotIn(group, str(admin.list_groups()))
        admin.close()

    def test_a_group_passes_between_dlog_consume_and_kafkas_tools(self):
        topic, group = "passed", "passed-group"
        nodes.dlog(CLUSTER.servers, "topic", "create", topic, "--partitions", "1")
        nodes.dlog(CLUSTER.servers, "produce", topic, stdin=b"a\nb\n")
        self.assertEqual(nodes.dlog(CLUSTER.servers, "consume", topic, "--group", group), b"a\nb\n")
        admin = kafka_groups.AdminClient({"bootstrap.servers": CLUSTER.servers})

        def described():
            return admin.describe_consumer_groups([group])[group].result(TIMEOUT)

        until(lambda: described().state.name == "EMPTY", "the reader has left")
        self.assertTrue(described().is_simple_consumer_group, "Java's tools hide other protocol types")

        # Some clients reset a partition by committing -1.
        consumer = kafka.KafkaConsumer(bootstrap_servers=CLUSTER.servers.split(","), group_id=group)
        consumer.commit({kafka.TopicPartition(topic, 0): kafka.OffsetAndMetadata(-1, "", -1)})
        consumer.close(autocommit=False)
        self.assertEqual(nodes.dlog(CLUSTER.servers, "consume", topic, "--group", group, "--from", "-1"), b"b\n")


if __name__ == "__main__":
    unittest.main()
