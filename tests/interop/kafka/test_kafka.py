"""Unchanged programs of Kafka's users against three real nodes."""

import itertools
import threading
import time
import unittest

import kafka_clients
import nodes

# Whole seconds: some clients round times.
BEGAN = 1_700_000_000_000


def setUpModule():
    global CLUSTER
    CLUSTER = nodes.Nodes(3)


def tearDownModule():
    codes = CLUSTER.stop()
    assert set(codes.values()) <= {0, -9}, f"exit codes of the nodes: {codes}"


def records(name, count):
    """Records with keys, headers and times, a second apart."""
    headers = [("client", name.encode()), ("empty", b"")]
    return [(f"k{n % 7}".encode(), f"{name} {n}".encode(), headers, BEGAN + 1000 * n) for n in range(count)]


def expected(sent, first=0):
    return [(first + n, key, value, headers) for n, (key, value, headers, _) in enumerate(sent)]


class EveryClient(unittest.TestCase):
    def topic(self, name, *settings):
        nodes.dlog(CLUSTER.servers, "topic", "create", name, *settings)
        return name

    def test_what_each_writes_each_reads(self):
        for writer in kafka_clients.ALL:
            topic = self.topic(f"from-{writer.name}")
            written = []
            for codec, acks in itertools.product(writer.codecs, getattr(writer, "acks", ("0", "1", "all"))):
                with self.subTest(writer=writer.name, codec=codec, acks=acks):
                    sent = records(f"{writer.name} {codec} {acks}", 50)
                    self.assertEqual(writer(CLUSTER.servers).write(topic, sent, codec, acks), [])
                    written += sent
                    if acks == "0":
                        # The next producer's connection could overtake this one's last requests.
                        stored = lambda: nodes.dlog(CLUSTER.servers, "consume", topic).count(b"\n")  # noqa: E731
                        nodes.until(lambda: stored() >= len(written), "all records arrive", pause=0.02)
            for reader in kafka_clients.ALL:
                with self.subTest(writer=writer.name, reader=reader.name):
                    found = reader(CLUSTER.servers).read(topic, "earliest", len(written))
                    self.assertEqual(found, expected(written))
            lines = nodes.dlog(CLUSTER.servers, "consume", topic).splitlines()
            self.assertEqual(lines, [value for _, value, _, _ in written])

    def test_each_finds_its_place(self):
        topic = self.topic("places")
        sent = records("places", 1000)
        self.assertEqual(kafka_clients.Python(CLUSTER.servers).write(topic, sent, batch_size=500), [])
        for reader in kafka_clients.ALL:
            client = reader(CLUSTER.servers)
            for start, first in (("latest", 990), (333, 333), ((BEGAN + 500_500,), 501)):
                with self.subTest(reader=reader.name, start=start):
                    self.assertEqual(client.read(topic, start, 10), expected(sent[first : first + 10], first))

    @unittest.skipUnless(kafka_clients.Kcat in kafka_clients.ALL, "kcat isn't installed")
    def test_what_kcat_prints_as_json_comes_back_as_it_was(self):
        source, copy, every_byte = self.topic("printed"), self.topic("read-back"), bytes(range(256))
        sent = [(every_byte, every_byte, [("a", every_byte), ("a", None)], BEGAN), (None, None, [], BEGAN)]
        sent += [(b"", b"", [], BEGAN), *records("été", 2)]
        self.assertEqual(kafka_clients.Confluent(CLUSTER.servers).write(source, sent), [])
        printed = kafka_clients.Kcat(CLUSTER.servers).run("-C", "-J", "-e", "-q", "-t", source)
        nodes.dlog(CLUSTER.servers, "produce", copy, "--format", "json", "--keep-partitions", stdin=printed)
        before, after = (nodes.dlog(CLUSTER.servers, "consume", topic, "-f", "json") for topic in (source, copy))
        self.assertEqual(after.replace(copy.encode(), source.encode()), before)

    def test_keys_meet_the_same_partition(self):
        keys = [f"key-{n}".encode() for n in range(200)]
        lines = b"".join(key + b"\t" + key + b"\n" for key in keys)
        for name, partitioner, options in (
            ("crc32", "crc32", {}),
            ("murmur2", "murmur2", {"partitioner": "murmur2_random"}),
        ):
            topic = self.topic(name, "--partitions", "7")
            arguments = ["produce", topic, "--key-separator", "\t", "--partitioner", partitioner]
            nodes.dlog(CLUSTER.servers, *arguments, stdin=lines)
            producer = kafka_clients.confluent_kafka.Producer({"bootstrap.servers": CLUSTER.servers, **options})
            for key in keys:
                producer.produce(topic, key, key)
            self.assertEqual(producer.flush(kafka_clients.TIMEOUT), 0)
            for partition in range(7):
                found = nodes.dlog(CLUSTER.servers, "consume", topic, "--partition", str(partition)).splitlines()
                self.assertEqual(found[: len(found) // 2], found[len(found) // 2 :], f"partition {partition} by {name}")

    def test_leadership_goes_to_and_fro_under_open_connections(self):
        topic = self.topic("to-and-fro", "--replicas", "3")
        sent, moved = records("to and fro", 3000), threading.Event()

        def slowly():
            for number, record in enumerate(sent):
                if number % 10 == 0:
                    time.sleep(0.01)
                yield record
            # The last ones are sent to the last leader.
            moved.wait(kafka_clients.TIMEOUT)
            yield from records("after", 10)

        errors = []
        client = kafka_clients.Confluent(CLUSTER.servers)
        options = {"enable.idempotence": True}
        writing = threading.Thread(target=lambda: errors.extend(client.write(topic, slowly(), **options)))
        writing.start()
        for _ in range(3):
            for node in CLUSTER.addresses:
                nodes.dlog(CLUSTER.servers, "partition", "transfer", f"{topic}/0", "--to", node, "--wait")
                time.sleep(0.2)
        moved.set()
        writing.join(2 * kafka_clients.TIMEOUT)
        self.assertEqual(errors, [])
        lines = nodes.dlog(CLUSTER.servers, "consume", topic).splitlines()
        self.assertEqual(lines, [value for _, value, _, _ in sent + records("after", 10)])

    def test_a_leader_dies_under_an_idempotent_producer(self):
        for writer, options in (
            (kafka_clients.Confluent, {"enable.idempotence": True}),
            (kafka_clients.Python, {"enable_idempotence": True}),
        ):
            with self.subTest(writer=writer.name):
                topic = self.topic(f"idempotent-{writer.name}", "--replicas", "3")
                sent = records(writer.name, 20_000)
                half = threading.Event()

                def slowly(sent=sent, half=half):
                    for number, record in enumerate(sent):
                        if number % 100 == 0:
                            time.sleep(0.01)
                        if number == len(sent) // 4:
                            half.set()
                        yield record

                errors = []
                client = writer(CLUSTER.servers)
                writing = threading.Thread(
                    target=lambda client=client, topic=topic, options=options, slowly=slowly: errors.extend(
                        client.write(topic, slowly(), **options)
                    )
                )
                writing.start()
                half.wait(kafka_clients.TIMEOUT)
                killed = CLUSTER.kill_leader(topic)
                writing.join(5 * kafka_clients.TIMEOUT)
                CLUSTER.start_again(killed)
                self.assertEqual(errors, [])
                lines = nodes.dlog(CLUSTER.servers, "consume", topic).splitlines()
                self.assertEqual(lines, [value for _, value, _, _ in sent])


if __name__ == "__main__":
    unittest.main()
