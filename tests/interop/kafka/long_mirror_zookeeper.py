"""`dlog mirror` from three brokers of older versions of Kafka, which also die and lose records."""

import json
import subprocess

import confluent_kafka
import nodes
import real_kafka
from confluent_kafka.admin import AdminClient, NewTopic
from kafka_clients import TIMEOUT, Confluent
from long_mirror import BROKER, Moving, consume, finish


class OfEachVersion:
    replicas = 3

    def setUp(self):
        super().setUp()
        self.kafka = real_kafka.WithZooKeeper(self.stack, self.folder, self.version, *BROKER)
        self.old = self.kafka.servers
        self.admin = AdminClient({"bootstrap.servers": self.old, "log_level": 0})

    def metadata(self):
        return self.admin.list_topics(timeout=TIMEOUT)

    def create(self, topic, replicas, config):
        finish(self.admin.create_topics([NewTopic(topic, len(replicas), replica_assignment=replicas, config=config)]))

    def write(self, topic, count):
        self.send(confluent_kafka.Producer({"bootstrap.servers": self.old, "log_level": 0}), topic, count)

    def kill(self, number):
        self.kafka.processes[number].kill()
        nodes.until(lambda: number not in self.metadata().brokers, "Kafka notices the death")

    def start_mirror(self):
        self.log = self.folder / "mirror.log"
        real_kafka.start(self.stack, self.log, nodes.DLOG, "mirror", "run", "--source", self.old, "--server", self.new)

    def wait_for_copy(self, topic):
        original = consume(self.old, topic)
        nodes.until(lambda: topic in self.log.read_text(), f"{topic} is created")
        nodes.until(lambda: consume(self.new, topic) == original, f"{topic} is copied")
        return original

    def states(self, *verb):
        command = [nodes.DLOG, "mirror", *verb, "--source", self.old, "--server", self.new, "-o", "json"]
        ran = subprocess.run(command, capture_output=True, timeout=2 * TIMEOUT, check=False)
        self.assertEqual(ran.returncode, 10, ran.stderr)
        return {topic["name"]: topic["state"] for topic in json.loads(ran.stdout)["topics"]}

    def test_a_move(self):
        self.move_in(self.old)

    def test_only_an_unclean_election_stops_a_topic(self):
        self.create("safe", [[1, 2, 0]], {})
        self.create("lossy", [[2, 1]], {"unclean.leader.election.enable": "true"})
        self.start_mirror()
        for dying in (1, 2):
            for topic in ("safe", "lossy"):
                self.write(topic, 100)
            kept = self.wait_for_copy("lossy")
            self.kill(dying)
        # Broker 1 lacks the second hundred, and gives their offsets to other records.
        self.kafka.start(1)
        for topic in ("safe", "lossy"):
            self.write(topic, 300)
        nodes.until(lambda: "(diverged)" in self.log.read_text(), "the mirror stops the topic")
        self.assertEqual(len(self.wait_for_copy("safe")), 500)
        self.assertEqual(self.states("status"), {"safe": "mirroring", "lossy": "diverged"})
        self.assertEqual((len(kept), consume(self.new, "lossy")), (200, kept))

    def test_a_recreated_topic_leaves_its_copy_alone(self):
        def shape():
            topic = json.loads(nodes.dlog(self.new, "topic", "describe", "orders", "-o", "json"))
            return topic["config"]["retention.ms"], len(topic["partitions"])

        self.create("orders", [[0]], {})
        self.write("orders", 100)
        self.start_mirror()
        kept, before = self.wait_for_copy("orders"), shape()
        finish(self.admin.delete_topics(["orders"]))
        nodes.until(lambda: "(source_deleted)" in self.log.read_text(), "the mirror stops the topic")
        self.create("orders", [[0], [1]], {"retention.ms": "1000"})
        nodes.until(lambda: f"({self.recreated})" in self.log.read_text(), "the mirror finds the new topic")
        self.assertEqual(self.states("run", "--once"), {"orders": self.recreated})
        self.assertEqual((shape(), len(consume(self.new, "orders"))), (before, len(kept)))


class Kafka21(OfEachVersion, Moving):
    version, cleaned, recreated = "2.1.1", frozenset({"holes"}), "diverged"

    def test_an_old_format_stops_its_topic(self):
        self.create("ancient", [[0]], {"message.format.version": "0.10.2"})
        self.create("recent", [[0]], {})
        for topic in ("ancient", "recent"):
            self.assertEqual(Confluent(self.old).write(topic, [(b"key", b"value", [], None)], acks=1), [])
        self.assertEqual(self.states("run", "--once"), {"ancient": "failed", "recent": "mirroring"})


class Kafka28(OfEachVersion, Moving):
    version, cleaned, recreated = "2.8.2", frozenset({"holes"}), "source_recreated"


class Kafka39(OfEachVersion, Moving):
    version, recreated = "3.9.1", "source_recreated"
