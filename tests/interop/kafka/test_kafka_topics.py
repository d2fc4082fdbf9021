"""Topics that come, change and go under living clients of Kafka."""

import asyncio
import json
import logging
import os
import tempfile
import threading
import time
import unittest

import aiokafka
import confluent_kafka
import kafka
import kafka_admins
import kafka_clients
import kafka_groups
import nodes
from confluent_kafka.admin import NewPartitions, NewTopic
from test_kafka_groups_long import Members, java

LONG = bool(os.environ.get("DLOG_KAFKA_LONG"))
# How often a topic is made anew under each client.
TIMES = 20 if LONG else 5


def setUpModule():
    global CLUSTER
    CLUSTER = nodes.Nodes(3)
    # It says ten times a second that a topic is gone.
    logging.getLogger("aiokafka").setLevel(logging.CRITICAL)


def tearDownModule():
    codes = CLUSTER.stop()
    assert set(codes.values()) <= {0}, f"exit codes of the nodes: {codes}"


class ConfluentWriter:
    def __init__(self, **options):
        self.producer = confluent_kafka.Producer({"bootstrap.servers": CLUSTER.servers, **options})

    def send(self, topic, value):
        """Sends one record to partition 0; the error, if there is one."""
        told = []
        self.producer.produce(topic, value, partition=0, on_delivery=lambda error, _: told.append(error))
        self.producer.flush(kafka_clients.TIMEOUT)
        return told[0] if told else "not settled"

    def close(self):
        pass


class PythonWriter:
    def __init__(self, **options):
        self.producer = kafka.KafkaProducer(bootstrap_servers=CLUSTER.servers.split(","), **options)

    def send(self, topic, value):
        try:
            self.producer.send(topic, value, partition=0).get(kafka_clients.TIMEOUT)
        except kafka.errors.KafkaError as error:
            return error
        return None

    def close(self):
        self.producer.close()


class AioWriter:
    def __init__(self):
        self.loop = asyncio.new_event_loop()
        threading.Thread(target=self.loop.run_forever, daemon=True).start()
        self.producer = self.run(self.begin())

    def run(self, work):
        return asyncio.run_coroutine_threadsafe(work, self.loop).result(2 * kafka_clients.TIMEOUT)

    async def begin(self):
        producer = aiokafka.AIOKafkaProducer(bootstrap_servers=CLUSTER.servers, enable_idempotence=True)
        await producer.start()
        return producer

    def send(self, topic, value):
        try:
            self.run(self.producer.send_and_wait(topic, value, partition=0))
        except aiokafka.errors.KafkaError as error:
            return error
        return None

    def close(self):
        self.run(self.producer.stop())
        self.loop.call_soon_threadsafe(self.loop.stop)


class JavaWriter:
    """Kafka's own producer, in a process that lives on."""

    def __init__(self, client):
        self.process = client(CLUSTER.servers).start("write", client.name)

    def send(self, topic, value):
        """Returns once the record is there: the client tells errors at its end."""
        self.process.stdin.write(b"0\tkey\t" + value + b"\n")
        self.process.stdin.flush()
        while value not in nodes.dlog(CLUSTER.servers, "consume", topic).splitlines():
            time.sleep(0.1)

    def close(self):
        errors, _ = self.process.communicate(timeout=kafka_clients.TIMEOUT)
        assert not errors, errors


class Reader(threading.Thread):
    """Reads partition 0 of a topic until it is stopped. `values` has what came."""

    def __init__(self, topic):
        super().__init__(daemon=True)
        self.topic, self.values, self.stopping = topic, [], threading.Event()
        self.start()

    def stop(self):
        self.stopping.set()
        self.join(kafka_clients.TIMEOUT)


class ConfluentReader(Reader):
    def run(self):
        settings = {"bootstrap.servers": CLUSTER.servers, "group.id": "unused", "auto.offset.reset": "earliest"}
        consumer = confluent_kafka.Consumer({**settings, "enable.auto.commit": False})
        place = confluent_kafka.TopicPartition(self.topic, 0, confluent_kafka.OFFSET_BEGINNING)
        consumer.assign([place])
        while not self.stopping.is_set():
            message = consumer.poll(0.2)
            # It is told that the topic is gone, and goes on.
            if message and not message.error():
                self.values.append(message.value())
        consumer.close()


class PythonReader(Reader):
    def run(self):
        consumer = kafka.KafkaConsumer(bootstrap_servers=CLUSTER.servers.split(","), auto_offset_reset="earliest")
        consumer.assign([kafka.TopicPartition(self.topic, 0)])
        while not self.stopping.is_set():
            for records in consumer.poll(timeout_ms=200).values():
                self.values += [record.value for record in records]
        consumer.close()


class AioReader(Reader):
    def run(self):
        asyncio.run(self.reading())

    async def reading(self):
        consumer = aiokafka.AIOKafkaConsumer(bootstrap_servers=CLUSTER.servers, auto_offset_reset="earliest")
        await consumer.start()
        consumer.assign([aiokafka.TopicPartition(self.topic, 0)])
        while not self.stopping.is_set():
            for records in (await consumer.getmany(timeout_ms=200)).values():
                self.values += [record.value for record in records]
        await consumer.stop()


def java_reader(client):
    class JavaReader(Reader):
        def run(self):
            arguments = ("read", self.topic, "earliest", "1000000", "auto.offset.reset=earliest")
            with client(CLUSTER.servers).start(*arguments) as process:
                threading.Thread(target=lambda: (self.stopping.wait(), process.kill())).start()
                for line in process.stdout:
                    self.values.append(line.rstrip(b"\n").split(b"\t")[2])

    return type(client.name, (JavaReader,), {})


class AssignedPython(kafka_groups.Python):
    """Commits without being a member. kafka-python 3.0 can leave a rebalance unfinished if its topic comes back
    meanwhile, and then commits nothing, with Kafka as well."""

    def subscribe(self, consumer):
        consumer.assign([kafka.TopicPartition(topic, 0) for topic in self.topics])


class MadeAnew(unittest.TestCase):
    def send(self, writer, topic, value):
        """Sends until it works: the client may be told once more that the topic is gone."""
        deadline = time.monotonic() + kafka_clients.TIMEOUT
        while error := writer.send(topic, value):
            self.assertLess(time.monotonic(), deadline, error)

    def leader(self, topic):
        described = json.loads(nodes.dlog(CLUSTER.servers, "topic", "describe", topic, "--output", "json"))
        return described["partitions"][0]["leader"], described["partitions"][0]["term"]

    def test_living_producers_go_on(self):
        writers = {
            "confluent": ConfluentWriter(),
            "confluent-idempotent": ConfluentWriter(**{"enable.idempotence": True}),
            "python": PythonWriter(enable_idempotence=False),
            "python-idempotent": PythonWriter(enable_idempotence=True),
            "aiokafka": AioWriter(),
            **{client.name: JavaWriter(client) for client in kafka_clients.JAVA_CLIENTS},
        }
        for topic, writer in writers.items():
            terms = []
            for turn in range(TIMES):
                with self.subTest(writer=topic, turn=turn):
                    nodes.dlog(CLUSTER.servers, "topic", "create", topic)
                    self.send(writer, topic, b"first")
                    # The client gets to know a later term than new topics begin with.
                    leader, term = self.leader(topic)
                    terms.append(term)
                    other = next(node for node in CLUSTER.addresses if node != leader)
                    nodes.dlog(CLUSTER.servers, "partition", "transfer", f"{topic}/0", "--to", other, "--wait")
                    self.send(writer, topic, b"second")
                    self.assertEqual(nodes.dlog(CLUSTER.servers, "consume", topic), b"first\nsecond\n")
                    terms.append(self.leader(topic)[1])
                    nodes.dlog(CLUSTER.servers, "topic", "delete", topic, "--yes")
            self.assertEqual(terms, sorted(set(terms)), "the terms rise")
            writer.close()

    def test_living_consumers_go_on(self):
        topic, writer = "read-anew", ConfluentWriter()
        nodes.dlog(CLUSTER.servers, "topic", "create", topic)
        kinds = (ConfluentReader, PythonReader, AioReader, *map(java_reader, kafka_clients.JAVA_CLIENTS))
        readers = [reader(topic) for reader in kinds]
        for turn in range(TIMES):
            if turn > 0:
                nodes.dlog(CLUSTER.servers, "topic", "create", topic)
            value = f"turn {turn}".encode()
            waiting, deadline = readers, time.monotonic() + kafka_clients.TIMEOUT
            while waiting and time.monotonic() < deadline:
                self.send(writer, topic, value)
                time.sleep(0.1)
                waiting = [reader for reader in waiting if value not in reader.values]
            self.assertEqual([type(reader).__name__ for reader in waiting], [], f"they stand still in turn {turn}")
            nodes.dlog(CLUSTER.servers, "topic", "delete", topic, "--yes")
        for reader in readers:
            reader.stop()

    def test_automatic_commits_go_on_and_leave_the_old_offsets_behind(self):
        topic, folder = "committed-anew", tempfile.TemporaryDirectory(prefix="dlog-anew.")
        self.addCleanup(folder.cleanup)
        nodes.dlog(CLUSTER.servers, "topic", "create", topic)
        nodes.dlog(CLUSTER.servers, "produce", topic, stdin=b"old\n" * 100)
        kinds = (kafka_groups.Confluent, AssignedPython)
        members = [kind(CLUSTER.servers, f"anew-{kind.name}", [topic]) for kind in kinds]
        for member in members:
            self.addCleanup(member.stop)
        groups, programs = [member.group for member in members], Members(folder.name)
        self.addCleanup(programs.kill_all)
        for client in kafka_clients.JAVA_CLIENTS:
            groups.append(f"anew-{client.name}")
            automatic = ("enable.auto.commit=true", "auto.commit.interval.ms=200")
            settings = (f"bootstrap.servers={CLUSTER.servers}", *automatic)
            programs.start(client.name, java(client.libraries, topic, groups[-1], *settings))

        def committed(group):
            listed = json.loads(nodes.dlog(CLUSTER.servers, "group", "list", "-o", "json"))
            if group not in [known["group"] for known in listed]:
                return 0
            described = json.loads(nodes.dlog(CLUSTER.servers, "group", "describe", group, "-o", "json"))
            return sum(position["committed"] or 0 for position in described["positions"])

        def until_committed(offset, most):
            deadline = time.monotonic() + 2 * kafka_clients.TIMEOUT
            while set((found := {group: committed(group) for group in groups}).values()) != {offset}:
                self.assertLessEqual(max(found.values()), most, found)
                self.assertLess(time.monotonic(), deadline, found)
                time.sleep(0.1)

        until_committed(100, most=100)
        nodes.dlog(CLUSTER.servers, "topic", "delete", topic, "--yes")
        nodes.dlog(CLUSTER.servers, "topic", "create", topic)
        nodes.dlog(CLUSTER.servers, "produce", topic, stdin=b"new\n" * 3)
        until_committed(3, most=3)


class Partitions(unittest.TestCase):
    def offsets(self, topic):
        found = json.loads(nodes.dlog(CLUSTER.servers, "offsets", topic, "--output", "json"))
        return [(partition["log_start"], partition["high_watermark"]) for partition in found]

    def test_added_ones_take_records_and_old_records_go(self):
        for admin in [made(CLUSTER.servers) for made in kafka_admins.ALL]:
            with self.subTest(admin=admin.name):
                topic = f"grows-{admin.name}"
                admin.create(topic, 2, 3, {})
                admin.add_partitions(topic, 4, dry_run=True)
                self.assertEqual(len(self.offsets(topic)), 2)
                admin.add_partitions(topic, 4)
                self.assertEqual(len(self.offsets(topic)), 4)
                for refused in (4, 3):
                    with self.assertRaises((confluent_kafka.KafkaException, kafka.errors.KafkaError)):
                        admin.add_partitions(topic, refused)
                nodes.dlog(CLUSTER.servers, "produce", topic, "--partition", "3", stdin=b"a\nb\nc\nd\n")
                self.assertEqual(admin.delete_records(topic, 3, 3), 3)
                self.assertEqual(nodes.dlog(CLUSTER.servers, "consume", topic), b"d\n")
                with self.assertRaises((confluent_kafka.KafkaException, kafka.errors.KafkaError)):
                    admin.delete_records(topic, 3, 5)
                self.assertEqual(admin.delete_records(topic, 3, -1), 4)
                self.assertEqual(self.offsets(topic)[3], (4, 4))
            admin.close()

    def test_they_stand_where_the_client_assigns_them(self):
        admin = kafka_admins.Confluent(CLUSTER.servers)
        admin.finish(admin.client.create_topics([NewTopic("assigned", 2, replica_assignment=[[3, 1], [3, 2]])]))
        admin.finish(admin.client.create_partitions([NewPartitions("assigned", 3, replica_assignment=[[2, 1]])]))
        listed = json.loads(nodes.dlog(CLUSTER.servers, "partition", "list", "assigned", "--output", "json"))
        self.assertEqual([partition["replicas"] for partition in listed], [["n3", "n1"], ["n3", "n2"], ["n2", "n1"]])


class ManyTopics(unittest.TestCase):
    def seconds(self, admin, names, partitions):
        """How long it takes to create these topics, to add as many partitions again, and to delete them."""
        doubled = 2 * partitions
        steps = {
            "create": (admin.client.create_topics, [NewTopic(name, partitions, 3) for name in names], partitions),
            "extend": (admin.client.create_partitions, [NewPartitions(name, doubled) for name in names], doubled),
            "delete": (admin.client.delete_topics, names, None),
        }
        seconds = {}
        for step, (request, topics, expected) in steps.items():
            began = time.monotonic()
            admin.finish(request(topics))
            seconds[step] = time.monotonic() - began
            deadline = began + kafka_clients.TIMEOUT
            while (found := self.partition_counts(names)) != {expected} and time.monotonic() < deadline:
                time.sleep(0.1)
            self.assertEqual(found, {expected}, step)
        return seconds

    def partition_counts(self, names):
        listed = json.loads(nodes.dlog(CLUSTER.servers, "topic", "list", "--output", "json"))
        counts = {topic["name"]: topic["partitions"] for topic in listed}
        return {counts.get(name) for name in names}

    def test_one_request_handles_them_together(self):
        admin, count = kafka_admins.Confluent(CLUSTER.servers), 600 if LONG else 10
        many = self.seconds(admin, [f"many-{number}" for number in range(count)], 1)
        if LONG:
            one = self.seconds(admin, ["wide"], count)
            for step, seconds in many.items():
                print(f"{step}: {count} topics {seconds:.2f} s, one topic of as many partitions {one[step]:.2f} s")
            self.assertLessEqual(many["create"] / one["create"], 5)


class FirstUse(unittest.TestCase):
    def test_a_topic_is_created_only_with_the_flag_and_the_log_says_so(self):
        node = nodes.Nodes(1)
        self.addCleanup(node.stop)
        producer = confluent_kafka.Producer({"bootstrap.servers": node.servers, "client.id": "connector-7"})
        for _ in range(3):
            self.assertIsNotNone(producer.list_topics("new", kafka_clients.TIMEOUT).topics["new"].error)
        [line] = [line for line in node.log("n1").read_text().splitlines() if "--auto-create-topics" in line]
        self.assertIn("connector-7", line)

        node.processes["n1"].terminate()
        node.processes["n1"].wait()
        node.environment["DLOG_AUTO_CREATE_TOPICS"] = "yes"
        node.start_again("n1")
        producer = confluent_kafka.Producer({"bootstrap.servers": node.servers})
        producer.produce("new", b"first")
        self.assertEqual(producer.flush(kafka_clients.TIMEOUT), 0)
        self.assertEqual(nodes.dlog(node.servers, "consume", "new"), b"first\n")


if __name__ == "__main__":
    unittest.main()
