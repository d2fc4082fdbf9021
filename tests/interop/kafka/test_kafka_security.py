"""Kafka's clients on a closed cluster: logins, rights, ACLs and quotas; and a cluster that is closed under them."""

import os
import subprocess
import threading
import time
import unittest

import confluent_kafka
import kafka
import kafka_clients
import kafka_transactions
from confluent_kafka import admin as acl
from kafka_clients import TIMEOUT
from nodes import DLOG, SecuredNodes, dlog

FULL = bool(os.environ.get("DLOG_KAFKA_LONG"))


def write(settings, topic, values):
    """Sends with an idempotent producer of librdkafka, and returns the errors."""
    records = [(None, value, None, None) for value in values]
    return kafka_clients.Confluent("").write(topic, records, **{"enable.idempotence": True, **settings})


def until(condition):
    deadline = time.monotonic() + TIMEOUT
    while not condition():
        assert time.monotonic() < deadline, "waited in vain"
        time.sleep(0.02)


class Closed(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.nodes = SecuredNodes(3, with_certs=True)
        cls.addClassCleanup(cls.nodes.stop)

    def owner(self, name):
        """A topic, and a user of the same name that may write and read it."""
        self.nodes.admin(f"topic create {name}")
        return self.nodes.user(name, f"--write {name} --read {name}")

    def member(self, settings, group, topic):
        consumer = confluent_kafka.Consumer({**settings, "group.id": group, "auto.offset.reset": "earliest"})
        self.addCleanup(consumer.close)
        consumer.subscribe([topic])
        return consumer

    def test_a_user_has_transactions_under_its_own_name_only(self):
        settings = self.owner("bank")
        producer = kafka_transactions.Confluent(self.nodes.servers, "bank.transfers", **settings)
        self.addCleanup(producer.close)
        producer.begin()
        producer.write("bank", [(0, b"one")])
        producer.commit()
        self.assertEqual(producer.read("bank", 1, 1), [(0, 0, b"one")])
        with self.assertRaisesRegex(confluent_kafka.KafkaException, "TRANSACTIONAL_ID_AUTHORIZATION_FAILED"):
            kafka_transactions.Confluent(self.nodes.servers, "transfers", **settings)

    def test_librdkafka_needs_no_more_than_write_and_read(self):
        settings = self.owner("shop")
        self.assertEqual(write(settings, "shop", [b"one"]), [])
        consumer = self.member(settings, "shop.billing", "shop")
        self.assertEqual(consumer.poll(TIMEOUT).value(), b"one")
        self.assertEqual(consumer.commit(asynchronous=False)[0].offset, 1)
        self.assertEqual(list(consumer.list_topics(timeout=TIMEOUT).topics), ["shop"])
        self.assertIn("TOPIC_AUTHORIZATION_FAILED", write(settings, "payments", [b"two"])[0])
        self.assertEqual(
            self.member(settings, "billing", "shop").poll(TIMEOUT).error().name(), "GROUP_AUTHORIZATION_FAILED"
        )

        errors = []
        stranger = confluent_kafka.Producer(
            {**settings, "sasl.password": settings["sasl.password"][:43], "error_cb": errors.append, "log_level": 0}
        )
        until(lambda: stranger.poll(0) and "not a whole token (43 of 65" in str(errors))

    def test_kafka_python_needs_no_more_than_write_and_read(self):
        settings = self.owner("snake")
        options = {
            "bootstrap_servers": self.nodes.servers.split(","),
            "security_protocol": "SASL_SSL",
            "sasl_mechanism": "PLAIN",
            "sasl_plain_username": "snake",
            "sasl_plain_password": settings["sasl.password"],
            "ssl_cafile": settings["ssl.ca.location"],
        }
        producer = kafka.KafkaProducer(enable_idempotence=True, **options)
        self.addCleanup(producer.close)
        self.assertEqual(producer.send("snake", b"one").get(TIMEOUT).offset, 0)
        consumer = kafka.KafkaConsumer(
            "snake", group_id="snake", auto_offset_reset="earliest", consumer_timeout_ms=TIMEOUT * 1000, **options
        )
        self.addCleanup(consumer.close)
        self.assertEqual(next(consumer).value, b"one")
        consumer.commit()
        self.assertEqual(consumer.committed(kafka.TopicPartition("snake", 0)), 1)

    @unittest.skipUnless(os.environ.get("DLOG_JAVA_CLIENTS"), "CI and make kafka bring Java's clients")
    def test_java_takes_the_settings_that_dlog_prints(self):
        self.owner("java")
        settings = [f"{key}={value}" for key, value in self.nodes.settings("java", "java").items()]
        for offset, java in enumerate(kafka_clients.JAVA_CLIENTS):
            client, value = java(self.nodes.servers), java.name.encode()
            client.run("write", "java", *settings, lines=[b"1\tkey\t" + value + b"\n"])
            self.assertIn(value, client.run("read", "java", str(offset), "1", *settings))

    def test_acls_are_grants_and_grants_are_acls(self):
        client = acl.AdminClient(self.nodes.user("boss", "--role admin"))
        self.nodes.user("app", "--write orders* --role viewer")

        def binding(resource, name, pattern, operation, user="app", host="*", permission="ALLOW"):
            return (resource, name, pattern, f"User:{user}", host, operation, permission)

        def create(*parts):
            (future,) = client.create_acls([acl.AclBinding(*parts)]).values()
            future.result(TIMEOUT)

        def find(*parts):
            return sorted(client.describe_acls(acl.AclBindingFilter(*parts)).result(TIMEOUT))

        writes = acl.AclBinding(*binding("TOPIC", "orders", "PREFIXED", "WRITE"))
        views = acl.AclBinding(*binding("BROKER", "kafka-cluster", "LITERAL", "DESCRIBE"))
        self.assertEqual(find(*binding("ANY", None, "ANY", "ANY")), sorted([writes, views]))
        self.assertEqual(find(*binding("TOPIC", "orders-eu", "MATCH", "ANY")), [writes])
        create(*binding("GROUP", "*", "LITERAL", "READ"))
        create(*binding("TOPIC", "orders", "PREFIXED", "READ"))
        for change, says in [
            ({"permission": "DENY"}, "no DENY"),
            ({"host": "10.0.0.1"}, "every host"),
            ({"user": "no\nbody"}, "no name for a user"),
            ({"operation": "CLUSTER_ACTION"}, "ClusterAction"),
            ({"name": "orders*"}, "PREFIXED"),
        ]:
            with self.assertRaisesRegex(confluent_kafka.KafkaException, says):
                create(
                    *binding(**{"resource": "TOPIC", "name": "t", "pattern": "LITERAL", "operation": "READ", **change})
                )
        (deleted,) = client.delete_acls([acl.AclBindingFilter(*binding("TOPIC", None, "ANY", "WRITE"))]).values()
        self.assertEqual(deleted.result(TIMEOUT), [writes])
        grants = [line[7:] for line in self.nodes.admin("user describe app").splitlines() if line.startswith("grant")]
        self.assertEqual(grants, ["read topic orders*", "read group *", "role viewer"])
        self.assertIn("revoke write topic orders* from app", self.nodes.admin("audit --user boss"))

    def test_a_client_over_its_quota_is_told_and_slowed(self):
        pauses, seconds = [], 30 if FULL else 2
        settings = {**self.owner("greedy"), "throttle_cb": lambda event: pauses.append(event.throttle_time)}
        self.nodes.admin("user quota greedy --produce 256KiB --consume 256KiB")
        # The first second is free.
        values = [bytes(4096)] * 64 * (seconds + 1)

        def produce():
            self.assertEqual(write({**settings, "batch.size": 32768}, "greedy", values), [])

        def consume():
            consumer = self.member({**settings, "max.partition.fetch.bytes": 32768}, "greedy", "greedy")
            self.assertEqual([consumer.poll(TIMEOUT).value() for _ in values], values)

        for run in (produce, consume):
            pauses.clear()
            began = time.monotonic()
            run()
            share = seconds / (time.monotonic() - began)
            print(f"{run.__name__}: {share:.0%} of the quota")
            self.assertTrue(0.9 < share < 1.1 if FULL else share < 1.5, share)
            self.assertTrue(any(pauses))


class Program(threading.Thread):
    """Writes numbers, and reads them back as a group, until it is told to stop."""

    def __init__(self, settings, topic):
        super().__init__(daemon=True)
        self.topic, self.sent, self.read, self.errors, self.stopping = topic, 0, set(), [], False
        settings = {**settings, "log_level": 0, "reconnect.backoff.max.ms": 500}
        self.producer = confluent_kafka.Producer({**settings, "enable.idempotence": True})
        self.consumer = confluent_kafka.Consumer({**settings, "group.id": topic, "auto.offset.reset": "earliest"})
        self.consumer.subscribe([topic])
        self.start()

    def run(self):
        while not self.stopping or len(self.read) < self.sent:
            if not self.stopping:
                self.producer.produce(
                    self.topic, str(self.sent), on_delivery=lambda error, _: error and self.errors.append(error)
                )
                self.sent += 1
            self.producer.poll(0)
            for message in self.consumer.consume(1000, 0.02):
                if message.error():
                    self.errors.append(message.error())
                else:
                    self.read.add(int(message.value()))
        self.producer.flush(TIMEOUT)
        self.consumer.close()

    def goes_on(self):
        wanted = self.sent + 10
        until(lambda: len(self.read) >= wanted)

    def finish(self):
        self.stopping = True
        self.join(TIMEOUT)
        assert not self.errors and self.read == set(range(self.sent)), (self.errors, self.sent, len(self.read))


class Closing(unittest.TestCase):
    def test_no_program_with_a_login_sees_an_error(self):
        nodes = SecuredNodes(3, with_certs=False)
        self.addCleanup(nodes.stop)
        for topic in ("plain", "shop", "native"):
            dlog(nodes.servers, "topic", "create", topic, "--partitions", "3")
        stranger = Program({"bootstrap.servers": nodes.servers}, "plain")
        nodes.with_certs = True
        for name, process in list(nodes.processes.items()):
            stranger.goes_on()
            process.terminate()
            process.wait(TIMEOUT)
            nodes.start_again(name)
        stranger.goes_on()
        stranger.finish()

        shop = Program(nodes.user("shop", "--write shop"), "shop")
        nodes.user("native", "--write native")
        command = [
            DLOG,
            "produce",
            "native",
            "-s",
            nodes.servers,
            "--timeout",
            "60s",
            "--login",
            nodes.folder / "native.login",
        ]
        with subprocess.Popen(command, stdin=subprocess.PIPE, stderr=subprocess.PIPE, bufsize=0) as native:
            native.stdin.write(b"before\n" * 1000)
            nodes.admin("consume native --follow --from earliest --count 1000")
            shop.goes_on()
            plan = nodes.admin("cluster close --dry-run")
            self.assertRegex(plan, "127.0.0.1 .* no login, and no TLS")
            self.assertIn("dlog user grant shop --read shop", plan)
            nodes.admin("user grant shop --read shop")
            nodes.admin("cluster close --yes")
            shop.goes_on()
            shop.finish()
            self.assertIn(b"2000 records acked", native.communicate(b"after\n" * 1000, TIMEOUT)[1])
        with self.assertRaises(confluent_kafka.KafkaException):
            acl.AdminClient({"bootstrap.servers": nodes.servers, "log_level": 0}).list_topics(timeout=1)
