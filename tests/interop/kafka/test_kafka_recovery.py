"""Kafka's clients run through a forced recovery, and can't delete from a protected topic."""

import subprocess
import tempfile
import unittest

import kafka_clients
import nodes
from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource
from test_kafka_groups_long import Members, java


class Recovery(unittest.TestCase):
    def test_running_clients_go_on_or_fail_plainly(self):
        cluster = nodes.SecuredNodes(3, with_certs=True)
        self.addCleanup(cluster.stop)
        cluster.admin("topic create t")
        settings = cluster.user("shop", "--read t --write t --group g") | {
            "bootstrap.servers": cluster.servers,
            "reconnect.backoff.max.ms": 300,
            "log_level": 0,
        }
        plain, idempotent = (Producer(settings | {"enable.idempotence": it}) for it in (False, True))
        consumer = Consumer(settings | {"group.id": "g", "auto.offset.reset": "earliest", "session.timeout.ms": 6000})
        self.addCleanup(consumer.close)
        consumer.subscribe(["t"])
        seen = {}

        def has_read(value):
            if (message := consumer.poll(0.2)) is not None and not message.error():
                self.assertEqual(seen.setdefault(message.offset(), message.value()), message.value())
            return value in seen.values()

        def send(producer, value):
            errors = []
            producer.produce("t", value, on_delivery=lambda error, _: errors.append(error))
            self.assertEqual(producer.flush(90), 0)
            if errors[0]:
                raise KafkaException(errors[0])
            nodes.until(lambda: has_read(value), f"{value} is read", pause=0)

        send(plain, b"first")
        send(idempotent, b"kept")
        cluster.admin("consume t --node n1 --follow --count 2")
        cluster.kill("n1")
        send(idempotent, b"lost")
        for name in ("n2", "n3"):
            del cluster.processes[cluster.kill(name)], cluster.addresses[name], cluster.commands[name]
        command = [nodes.DLOG, "recover", "--data-dir", cluster.folder / "n1", "--accept-loss", "--yes"]
        subprocess.run(command, check=True, capture_output=True)
        cluster.start_again("n1")

        send(plain, b"after")
        self.assertEqual(seen, {0: b"first", 1: b"kept", 2: b"lost", 2_000_000_000: b"after"})
        with self.assertRaisesRegex((KafkaException, SystemError), "SEQUENCE|_FATAL|exception set"):
            send(idempotent, b"refused")

    @unittest.skipUnless(kafka_clients.JAVA_CLIENTS, "CI and make kafka bring Java's clients")
    def test_javas_running_consumer_goes_on_after_records_that_are_lost(self):
        cluster = nodes.Nodes(3)
        self.addCleanup(cluster.stop)
        members = Members(self.enterContext(tempfile.TemporaryDirectory(prefix="dlog-java-recovery.")))
        self.addCleanup(members.kill_all)
        nodes.dlog(cluster.servers, "topic", "create", "t")
        settings = (f"bootstrap.servers={cluster.servers}", "session.timeout.ms=6000", "heartbeat.interval.ms=500")
        members.start("java", java(kafka_clients.JAVA_CLIENTS[-1].libraries, "t", "g", *settings))

        def read():
            return [int(words[3]) for words in members.said("read")]

        def write(offset):
            nodes.dlog(cluster.servers, "produce", "t", "--timeout", "60s", stdin=b"value\n")
            nodes.until(lambda: offset in read(), f"offset {offset} is read")

        write(0)
        nodes.dlog(cluster.servers, "consume", "t", "--node", "n1", "--follow", "--count", "1")
        cluster.kill("n1")
        write(1)
        for name in ("n2", "n3"):
            del cluster.processes[cluster.kill(name)], cluster.addresses[name], cluster.commands[name]
        command = [nodes.DLOG, "recover", "--data-dir", cluster.folder / "n1", "--accept-loss", "--yes"]
        subprocess.run(command, check=True, capture_output=True)
        cluster.start_again("n1")
        write(2_000_000_000)
        self.assertEqual((set(read()), list(members.said("ended"))), ({0, 1, 2_000_000_000}, []))

    def test_a_protected_topic_refuses_kafkas_admin(self):
        cluster = nodes.Nodes(1)
        self.addCleanup(cluster.stop)
        nodes.dlog(cluster.servers, "topic", "create", "t", "--config", "protected=true")
        nodes.dlog(cluster.servers, "produce", "t", stdin=b"kept\n")
        admin = AdminClient({"bootstrap.servers": cluster.servers})
        # This replaces all settings, and a tool that knows only Kafka's would leave ours out.
        for future in admin.alter_configs([ConfigResource("topic", "t", {"segment.ms": "3600000"})]).values():
            future.result(60)
        shorter = [ConfigEntry("retention.ms", "30", incremental_operation=AlterConfigOpType.SET)]
        for futures in (
            admin.delete_topics(["t"]),
            admin.delete_records([TopicPartition("t", 0, 1)]),
            admin.incremental_alter_configs([ConfigResource("topic", "t", incremental_configs=shorter)]),
        ):
            [future] = futures.values()
            self.assertIn(future.exception(60).args[0].code(), (KafkaError.POLICY_VIOLATION, KafkaError.INVALID_CONFIG))
        self.assertEqual(nodes.dlog(cluster.servers, "consume", "t"), b"kept\n")
