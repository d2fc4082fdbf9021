"""`dlog mirror` with a real Kafka as its source."""

import contextlib
import json
import struct
import tempfile
import unittest
from pathlib import Path

import confluent_kafka
import kafka_clients
import nodes
import real_kafka
from confluent_kafka import TopicPartition
from confluent_kafka.admin import (
    AdminClient,
    NewTopic,
    ScramCredentialInfo,
    ScramMechanism,
    UserScramCredentialUpsertion,
)
from kafka_clients import TIMEOUT

TOPICS = {
    "compacted": {"cleanup.policy": "compact", "segment.ms": "500", "min.cleanable.dirty.ratio": "0"},
    "emptied": {},
    "ledger": {"message.timestamp.type": "LogAppendTime"},
    "trimmed": {"max.message.bytes": "2000000"},
}
BROKER = ("log.cleaner.backoff.ms=200", "log.retention.hours=100")
PASSWORD = 'pa=ss, "wörd"'


def finish(futures):
    for future in futures.values():
        future.result(TIMEOUT)


def consume(servers, topic, group=None, most=None):
    """(offset, key, value, headers, time) of what librdkafka reads up to the end. A group commits it."""
    settings = {"auto.offset.reset": "earliest", "enable.auto.commit": False, "enable.partition.eof": True}
    reader = confluent_kafka.Consumer({"bootstrap.servers": servers, "group.id": group or "unused", **settings})
    reader.subscribe([topic]) if group else reader.assign([TopicPartition(topic, 0)])
    found = []
    while len(found) != most and not (message := reader.poll(TIMEOUT)).error():
        found.append((message.offset(), message.key(), message.value(), message.headers(), message.timestamp()))
    assert len(found) == most or message.error().code() == confluent_kafka.KafkaError._PARTITION_EOF, message.error()
    if group:
        reader.commit(asynchronous=False)
    reader.close()
    return found


def kinds_of_batches(folder):
    """Which of the forms that only Kafka's cleaner writes are in a partition's files."""
    kinds = set()
    for file in folder.glob("*.log"):
        with contextlib.suppress(FileNotFoundError):
            rest = file.read_bytes()
            while len(rest) >= 61:
                length, attributes, last_delta, count = struct.unpack_from(">8xi9xhi30xi", rest)
                kinds |= {"holes"} if 0 < count <= last_delta else set()
                kinds |= {"horizon"} if attributes & 64 else set()
                rest = rest[12 + length :]
    return kinds


class Moving(unittest.TestCase):
    """Three nodes, and the steps of a move to them."""

    replicas = 1
    # The forms of batches that the source's cleaner writes.
    cleaned = frozenset({"holes", "horizon"})

    def setUp(self):
        self.stack = self.enterContext(contextlib.ExitStack())
        self.folder = Path(self.stack.enter_context(tempfile.TemporaryDirectory(prefix="dlog-mirror.")))
        self.cluster = nodes.Nodes(3)
        self.addCleanup(self.cluster.stop)
        self.new, self.written = self.cluster.servers, 0

    def mirror(self, *arguments):
        return json.loads(nodes.dlog(self.new, "mirror", *arguments, "--timeout", "60s", "-o", "json"))

    def send(self, producer, topic, count):
        """Every third key is unique, so that compaction leaves holes."""
        for number in range(self.written, self.written + count):
            key = b"k%d" % (number % 50 if number % 3 else number)
            producer.produce(topic, b"%0100d" % number, key, 0, headers=[("from", b"a test")])
        self.assertEqual(producer.flush(TIMEOUT), 0)
        self.written += count

    def write_round(self, servers, codec):
        settings = {"bootstrap.servers": servers, "compression.type": codec, "batch.num.messages": 100}
        plain = confluent_kafka.Producer({**settings, "enable.idempotence": True})
        for topic in ("compacted", "trimmed"):
            self.send(plain, topic, 2000)
        writers = [confluent_kafka.Producer({**settings, "transactional.id": name}) for name in ("commits", "aborts")]
        for writer in writers:
            writer.init_transactions(2 * TIMEOUT)
            writer.begin_transaction()
        for writer in writers * 3:
            self.send(writer, "ledger", 300)
        writers[0].commit_transaction(TIMEOUT)
        writers[1].abort_transaction(TIMEOUT)

    def fill(self, old):
        admin, producer = AdminClient({"bootstrap.servers": old}), confluent_kafka.Producer({"bootstrap.servers": old})
        finish(
            admin.create_topics([NewTopic(name, 1, self.replicas, config=config) for name, config in TOPICS.items()])
        )
        self.send(producer, "emptied", 77)
        self.write_round(old, "zstd")
        producer.produce("compacted", None, b"k300")

        def is_cleaned():
            self.send(producer, "compacted", 1)
            found = [kinds_of_batches(it) for it in self.folder.glob("kafka*/data/compacted-0")]
            return found == [self.cleaned] * self.replicas

        nodes.until(is_cleaned, "Kafka compacts", pause=1)
        finish(admin.delete_records([TopicPartition("trimmed", 0, 140), TopicPartition("emptied", 0, 77)]))
        # From here on neither side removes a record, so that they can be compared exactly.
        never = {**TOPICS["compacted"], "min.compaction.lag.ms": "86400000"}
        finish(admin.alter_configs([confluent_kafka.admin.ConfigResource("topic", "compacted", never)]))

    def move_in(self, old):
        self.fill(old)
        read = {topic: consume(old, topic, "billing", 500) for topic in ("ledger", "trimmed")}
        command = [nodes.DLOG, "mirror", "run", "--source", old, "--server", self.new, "--rate", "200KiB"]
        for codec in ("none", "gzip", "snappy", "lz4"):
            running = real_kafka.start(self.stack, self.folder / "mirror.log", *command)
            self.write_round(old, codec)
            nodes.until(lambda: "trimmed" in (self.folder / "mirror.log").read_text(), "the topics are created")
            dead = self.cluster.kill_leader("ledger")
            self.write_round(old, codec)
            running.kill()
            self.cluster.start_again(dead)
        refusals = kafka_clients.Confluent(self.new).write("trimmed", [(b"key", b"too early", [], None)])
        self.assertIn("POLICY_VIOLATION", refusals[0])
        read["ledger"] += consume(old, "ledger", "billing", 1000)

        report = self.mirror("promote", "--source", old)
        self.assertEqual(report["groups"], [{"group": "billing", "state": "equal"}])
        for topic in report["topics"]:
            [at] = topic["partitions"]
            self.assertEqual((at["log_start"], at["end"]), (at["source_log_start"], at["source_end"]), topic)
        config = json.loads(nodes.dlog(self.new, "topic", "describe", "trimmed", "-o", "json"))["config"]
        self.assertEqual((config["retention.ms"], config["max.batch.bytes"]), ("360000000", "2000000"))
        self.compare(old)

        self.write_round(self.new, "none")
        for topic, before in read.items():
            self.assertTrue(before + consume(self.new, topic, "billing") == consume(self.new, topic), topic)

    def compare(self, old):
        verified = {topic["name"]: topic["records"] for topic in self.mirror("verify", "--source", old)["topics"]}
        for topic in TOPICS:
            original = consume(old, topic)
            self.assertTrue(consume(self.new, topic) == original, topic)
            self.assertEqual(verified[topic], len(original))
            for client in kafka_clients.PROGRAMS if original else ():
                # The other programs read aborted records, which only the source has.
                commits = client.name.startswith(("java", "franz"))
                settings = ["isolation.level=read_committed"] * commits
                copy = client(self.new).read(topic, "earliest", len(original), *settings)
                if commits or topic != "ledger":
                    self.assertTrue(copy == client(old).read(topic, "earliest", len(original), *settings), client.name)
                # kafka-go shows markers as records, also those of Kafka.
                offsets = [at for at, key, *_ in copy if (client.name, key) != ("kafka-go", b"\0\0\0\1")]
                self.assertTrue(offsets == [at for at, *_ in original[: len(offsets)]], f"{client.name}: {topic}")
                self.assertGreater(len(offsets), len(original) - 20)
            print(f"{topic}: {len(original)} records at the same offsets", flush=True)


class FromKafka(Moving):
    def test_all_clients_read_the_same_offsets_and_a_group_goes_on(self):
        self.move_in(*real_kafka.broker(self.stack, self.folder, *BROKER))

    def test_logins_by_scram_and_by_certificate(self):
        certs, both = self.folder / "certs/n1", self.folder / "both.pem"
        nodes.new_certificates(certs.parent)
        both.write_text((certs / "tls.key").read_text() + (certs / "tls.crt").read_text())
        trust = ["ssl.truststore.type=PEM", f"ssl.truststore.location={certs}/ca.crt"]
        own = ["ssl.keystore.type=PEM", f"ssl.keystore.location={both}"]
        module = "org.apache.kafka.common.security.scram.ScramLoginModule required"
        scram = [f"listener.name.sasl_ssl.scram-sha-{bits}.sasl.jaas.config={module};" for bits in (256, 512)]
        settings = [
            *trust,
            *own,
            *scram,
            "ssl.client.auth=required",
            "sasl.enabled.mechanisms=SCRAM-SHA-256,SCRAM-SHA-512",
        ]
        settings += [
            "listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_SSL:SASL_SSL"
        ]
        plain, ssl, sasl = real_kafka.broker(self.stack, self.folder, *settings, listeners=("SSL", "SASL_SSL"))
        admin, producer = (
            AdminClient({"bootstrap.servers": plain}),
            confluent_kafka.Producer({"bootstrap.servers": plain}),
        )
        for mechanism in (ScramMechanism.SCRAM_SHA_256, ScramMechanism.SCRAM_SHA_512):
            credential = UserScramCredentialUpsertion("mirror", ScramCredentialInfo(mechanism, 4096), PASSWORD.encode())
            finish(admin.alter_user_scram_credentials([credential]))

        def copy(*lines):
            self.send(producer, "orders", 10)
            (self.folder / "source.properties").write_text("\n".join(lines))
            [topic] = self.mirror("run", "--once", "--source-config", self.folder / "source.properties")["topics"]
            self.assertEqual(topic["partitions"][0]["end"], self.written)

        by_ssl = [f"bootstrap.servers={ssl}", "security.protocol=SSL", *trust]
        by_sasl = [f"bootstrap.servers={sasl}", "security.protocol=sasl_ssl", f"ssl.ca.location={certs}/ca.crt"]
        copy(*by_ssl, *own)
        copy(*by_ssl, f"ssl.certificate.location={certs}/tls.crt", f"ssl.key.location={certs}/tls.key")
        copy(
            *by_sasl,
            "sasl.mechanism=SCRAM-SHA-512",
            f"sasl.jaas.config={module} username=mirror password='{PASSWORD}';",
        )
        by_sasl += ["sasl.mechanisms=SCRAM-SHA-256", "sasl.username=mirror"]
        copy(*by_sasl, f"sasl.password={PASSWORD}")
        for lines, says in (
            ([*by_sasl, "sasl.password=wrong"], "refuses the login"),
            (by_ssl, "Certificate"),
            (by_ssl[:1], "security.protocol"),
        ):
            self.assertRaisesRegex(AssertionError, f"ended with 1.*{says}", copy, *lines)


if __name__ == "__main__":
    unittest.main()
