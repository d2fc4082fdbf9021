"""`dlog mirror` with a real Kafka that is far away, wide, throttled or guarded, or has one bad item."""

import contextlib
import json
import os
import queue
import shlex
import subprocess
import tempfile
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import confluent_kafka
import kafka_clients
import nodes
import real_kafka
from confluent_kafka.admin import AclBinding, AdminClient, NewTopic
from kafka_clients import TIMEOUT
from long_mirror import consume, finish
from relay import Relay

PROTOCOLS = "listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,FAR:PLAINTEXT,SSL:SSL"
AUTHORIZER = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"


class Sources(unittest.TestCase):
    def setUp(self):
        self.stack = self.enterContext(contextlib.ExitStack())
        self.folder = Path(self.stack.enter_context(tempfile.TemporaryDirectory(prefix="dlog-mirror.")))
        self.relay = Relay(self.stack)

    def start(self, *settings, flags=()):
        """Kafka answers at `self.old` and behind the relay, which is the mirror's source."""
        self.old, self.relay.target = real_kafka.broker(
            self.stack, self.folder, PROTOCOLS, *settings, listeners=("FAR",), advertised={"FAR": self.relay.port}
        )
        self.cluster = nodes.Nodes(1, flags=lambda _: flags)
        self.addCleanup(self.cluster.stop)
        self.new = self.cluster.servers
        quiet = {"bootstrap.servers": self.old, "log_level": 0}
        self.admin = AdminClient(quiet)
        self.producer = confluent_kafka.Producer({**quiet, "message.max.bytes": 20_000_000})

    def create(self, name, partitions=1, config=None):
        finish(self.admin.create_topics([NewTopic(name, partitions, 1, config=config or {})]))

    def write(self, topic, partition, *sizes):
        for size in sizes:
            self.producer.produce(topic, os.urandom(size), partition=partition)

    def flush(self):
        self.assertEqual(self.producer.flush(TIMEOUT), 0)

    def command(self, *arguments):
        return [nodes.DLOG, "mirror", *arguments, "--source", self.relay.address, "--server", self.new]

    def mirror(self, *arguments, code=0):
        """Its report, with what it `said`, its `seconds` and its peak memory in `mebibytes`."""
        began = time.monotonic()
        with tempfile.TemporaryFile() as out, tempfile.TemporaryFile() as errors:
            process = subprocess.Popen(self.command(*arguments, "-o", "json"), stdout=out, stderr=errors)
            self.stack.callback(process.kill)
            _, status, usage = os.wait4(process.pid, 0)
            process.returncode = os.waitstatus_to_exitcode(status)
            out.seek(0)
            errors.seek(0)
            said = errors.read().decode()
            self.assertEqual(process.returncode, code, said)
            measured = {"said": said, "seconds": time.monotonic() - began, "mebibytes": usage.ru_maxrss / 1024}
            return {**json.loads(out.read()), **measured}

    def ends(self, topic):
        return [it["high_watermark"] for it in json.loads(nodes.dlog(self.new, "offsets", topic, "-o", "json"))]

    def test_200_partitions_and_200_groups_at_80_ms(self):
        self.start()
        self.create("wide", 200)
        for partition in range(200):
            self.write("wide", partition, *[10_000] * 100)
            self.flush()
            real_kafka.commit(self.old, f"group{partition}", "wide", partition, 50)
        self.relay.round_trip = 0.08
        for arguments in (("run", "--once"), ("status",), ("verify",), ("promote",)):
            before = self.relay.connections
            report = self.mirror(*arguments)
            connections = self.relay.connections - before
            print(f"{arguments}: {report['seconds']:.1f} s, {report['mebibytes']:.0f} MiB, {connections} connections")
            self.assertEqual(report["verdict"], "complete")
            self.assertLess(report["mebibytes"], 256)
            self.assertLess(connections, 6)
        self.assertEqual([group["state"] for group in report["groups"]], ["equal"] * 200)

    def test_a_large_batch_passes_a_busy_topic(self):
        self.start()
        self.create("busy", 8)
        self.create("large", config={"max.message.bytes": "2000000"})
        self.write("large", 0, 1)
        self.flush()
        self.relay.round_trip = 0.1
        log = self.folder / "mirror.log"
        real_kafka.start(self.stack, log, *self.command("run"))
        nodes.until(lambda: "large" in log.read_text() and self.ends("large") == [1], "the copy has begun")

        def stays_busy():
            for number in range(50):
                self.write("busy", 1 + number % 7, 1)
                time.sleep(0.01)
            return self.ends("large") == [3]

        stays_busy()
        self.write("large", 0, 1_200_000, 1)
        nodes.until(stays_busy, "the large batch is copied", seconds=20, pause=0)

    def test_a_quota_and_a_thin_link_only_slow_it_down(self):
        self.start()
        self.create("t", 6)
        for partition in range(6):
            self.write("t", partition, *[100_000] * 15)
        self.flush()
        self.relay.rate = 600_000
        self.mirror("run", "--once", "--timeout", "5s")
        self.assertEqual(self.ends("t"), [15] * 6)
        self.relay.rate = None
        real_kafka.set_quota(self.old, "client-id", "dlog-mirror", consumer_byte_rate=300_000)
        report = self.mirror("verify", "--timeout", "3s")
        self.assertEqual(report["topics"][0]["records"], 90)
        self.assertIn("quota", report["said"])

    def test_one_bad_item_stops_no_other(self):
        self.start()
        self.create("huge", 2, {"max.message.bytes": "20000000"})
        self.create("__debezium-heartbeat.shop")
        for partition, sizes in enumerate(([1, 17_000_000, 1], [1, 1, 1])):
            self.write("huge", partition, *sizes)
        self.flush()
        for group in ("billing", ""):
            real_kafka.commit(self.old, group, "huge", 1, 2)
        codes = {finding["code"] for finding in self.mirror("check", code=10)["findings"]}
        self.assertEqual(codes, {"record_size", "topics_passed_over", "group_failed"})
        self.mirror("check", "--topic", "__*", "--exclude", "huge", "--exclude-group", "")

        report = self.mirror("run", "--once", code=10)
        self.assertEqual((self.ends("huge"), report["groups"][1]), ([1, 3], {"group": "billing", "state": "equal"}))
        self.assertIn("--exclude-group ''", self.mirror("promote", code=11)["said"])
        report = self.mirror("promote", "--accept-loss", "--exclude-group", "", "--exclude", "__*")
        self.assertEqual([(it["code"], it["from"], it["to"]) for it in report["findings"]], [("skipped", 1, 2)])
        self.assertEqual([offset for offset, *_ in consume(self.new, "huge")], [0, 2])
        differences = self.mirror("verify", code=5)["topics"][0]["differences"]
        self.assertEqual(differences, [{"partition": 0, "offset": 1, "why": "missing"}])

    def test_check_translates_acls_and_quotas_and_no_hidden_group_is_left_behind(self):
        self.start(AUTHORIZER, "allow.everyone.if.no.acl.found=true")
        self.create("t")
        self.write("t", 0, 1)
        self.flush()
        real_kafka.commit(self.old, "billing", "t", 0, 1)
        acls = [
            ("TOPIC", "orders", "PREFIXED", "User:Order Service", "*", "READ", "ALLOW"),
            ("TOPIC", "pay", "PREFIXED", "User:CN=shop", "*", "WRITE", "ALLOW"),
            ("TOPIC", "payroll", "LITERAL", "User:CN=shop", "*", "WRITE", "DENY"),
            ("GROUP", "billing", "LITERAL", "User:Order Service", "*", "READ", "ALLOW"),
        ]
        finish(self.admin.create_acls([AclBinding(*acl) for acl in acls]))
        real_kafka.set_quota(self.old, "user", "Order Service", producer_byte_rate=1_000_000)
        nodes.until(
            lambda: len(self.mirror("check", code=10)["commands"]) == 3, "the broker has the ACLs and the quota"
        )
        report = self.mirror("check", code=10)
        wanted = {"acl_deny", "acl_restricted", "acl_default", "group_failed", "topics_hidden"}
        self.assertEqual({it["code"] for it in report["findings"]}, wanted)
        wanted = ["user", "create", "Order Service", "--no-token", "--group", "billing", "--read", "orders*"]
        self.assertEqual(shlex.split(report["commands"][0])[1:], wanted)
        self.assertEqual(report["commands"][1], "dlog user quota 'Order Service' --produce 1000000")
        self.assertIn("retention.ms=604800000", report["commands"][2])
        self.mirror("run", "--once", code=10)
        for flags in ((), ("--group", "billing")):
            self.assertIn("group billing is not copied", self.mirror("promote", *flags, code=11)["said"])

    def test_no_topic_that_an_acl_hides_is_left_behind(self):
        self.start(AUTHORIZER, "allow.everyone.if.no.acl.found=true", "super.users=User:root")
        for topic in ("clicks", "payments", "hr.salaries"):
            self.create(topic)
        guards = [("TOPIC", "payments", "LITERAL"), ("TOPIC", "hr.", "PREFIXED")]
        finish(self.admin.create_acls([AclBinding(*guard, "User:pay", "*", "ALL", "ALLOW") for guard in guards]))
        nodes.until(lambda: "hr.*, payments" in str(self.mirror("check", code=10)), "the broker has the ACLs")
        codes = {it["code"]: it["severity"] for it in self.mirror("check", code=10)["findings"]}
        self.assertEqual(codes, {"topics_hidden": "obstacle", "acl_default": "obstacle", "super_users": "warning"})
        self.mirror("run", "--once")
        self.assertIn("--exclude", self.mirror("promote", code=11)["said"])
        others = "--exclude", "payments", "--exclude", "hr.*"
        self.mirror("promote", *others)
        self.mirror("status", "--promoted", code=10)
        self.mirror("status", "--promoted", *others)

        # Now the login can't read the ACLs either.
        closed = AclBinding("BROKER", "kafka-cluster", "LITERAL", "User:ANONYMOUS", "*", "DESCRIBE", "DENY")
        brokers = AclBinding("BROKER", "kafka-cluster", "LITERAL", "User:ANONYMOUS", "*", "ALL", "ALLOW")
        finish(self.admin.create_acls([brokers, closed]))
        nodes.until(lambda: "access_unknown" in str(self.mirror("check", code=10)), "the broker has the ACLs")
        findings = self.mirror("status", "--promoted", *others, code=10)["findings"]
        self.assertEqual({it["code"] for it in findings}, {"topics_hidden", "groups_hidden"})
        self.mirror("status", "--promoted", "--topic", "clicks", "--no-groups", *others)

    def work(self, group, topic, count, then=lambda: None):
        """Joins a share group, calls `then`, accepts so many jobs, and leaves."""
        worker = confluent_kafka.ShareConsumer({"bootstrap.servers": self.old, "group.id": group})
        worker.subscribe([topic])
        jobs = []
        began = time.monotonic()
        # No request shows when the broker has found the partitions' ends.
        while time.monotonic() < began + 12:
            jobs.extend(worker.poll(0.2))
        then()
        nodes.until(lambda: jobs.extend(worker.poll(0.2)) or len(jobs) >= count, f"{group} gets its jobs", pause=0)
        worker.commit_sync()
        worker.close()
        self.assertEqual(len(jobs), count)

    def test_share_groups_go_on_where_they_stopped(self):
        self.start("group.share.record.lock.duration.ms=60000", "group.share.delivery.count.limit=10")
        for topic in ("joined", "drained", "waiting"):
            self.create(topic, 3)
        for partition in range(3):
            self.write("joined", partition, *[1] * 20)
            self.write("drained", partition, *[100] * 3000)
        self.flush()
        for group in ("drained", "waiting"):
            real_kafka.set_for_group(self.old, group, "share.auto.offset.reset", "earliest")
        with ThreadPoolExecutor(3) as pool:
            works = [
                pool.submit(self.work, "joined", "joined", 2, lambda: (self.write("joined", 0, 1, 1), self.flush())),
                pool.submit(self.work, "drained", "drained", 9000),
                pool.submit(self.work, "waiting", "waiting", 0),
            ]
            [work.result() for work in works]
        self.write("waiting", 1, *[1] * 5)
        self.flush()
        self.mirror("run", "--once")
        findings = self.mirror("promote")["findings"]
        self.assertEqual([(it["code"], it["group"]) for it in findings], [("queue_unstarted", "joined")])
        self.mirror("status", "--promoted")
        for group, ready in ("joined", 0), ("drained", 0), ("waiting", 5):
            found = json.loads(nodes.dlog(self.new, "queue", "describe", group, "-o", "json"))
            copied = found["topics"], found["ready"], found["settings"]["lock_ms"], found["settings"]["deliveries"]
            self.assertEqual(copied, ([group], ready, 60000, 10))

    def test_a_certificate_of_version_1_is_named(self):
        def openssl(line):
            subprocess.run(["openssl", *line.split()], cwd=self.folder, check=True, capture_output=True)

        openssl("req -x509 -newkey rsa:2048 -noenc -subj /CN=ca -keyout ca.key -out ca.crt")
        openssl("req -newkey rsa:2048 -noenc -subj /CN=127.0.0.1 -keyout own.key -out own.csr")
        openssl("x509 -req -in own.csr -CA ca.crt -CAkey ca.key -out own.crt")
        shown = subprocess.check_output(["openssl", "x509", "-text", "-in", self.folder / "own.crt"], text=True)
        if "Version: 1" not in shown:
            self.skipTest("this OpenSSL makes no certificates of version 1")
        both = self.folder / "both.pem"
        both.write_text((self.folder / "own.key").read_text() + (self.folder / "own.crt").read_text())
        own = "ssl.keystore.type=PEM", f"ssl.keystore.location={both}"
        _, ssl = real_kafka.broker(self.stack, self.folder, PROTOCOLS, *own, listeners=("SSL",))
        file = self.folder / "source.properties"
        file.write_text(f"bootstrap.servers={ssl}\nsecurity.protocol=SSL\nssl.ca.location={self.folder}/ca.crt")
        with self.assertRaisesRegex(AssertionError, "version 1.*MirrorMaker"):
            nodes.dlog(ssl, "mirror", "check", "--source-config", file)

    def test_producers_that_are_pointed_at_dlog_get_no_false_ack(self):
        self.start(flags=("--advertise", self.relay.address))
        chosen = [it for it in kafka_clients.PROGRAMS if it.name.startswith(("java", "franz"))]
        clients = {client.name: client for client in (kafka_clients.Confluent, *chosen)}
        feeds = {name: queue.Queue() for name in clients}
        pool = self.stack.enter_context(ThreadPoolExecutor(len(clients)))
        writes = {}
        for name, client in clients.items():
            self.create(name)
            self.stack.callback(feeds[name].put, None)
            options = {"enable.idempotence": True} if client is kafka_clients.Confluent else {}
            writes[name] = pool.submit(client(self.relay.address).write, name, iter(feeds[name].get, None), **options)

        def send(name, number):
            feeds[name].put((b"old", b"%d" % number, [], int(time.time() * 1000)))

        for name in clients:
            for number in range(3):
                send(name, number)
                nodes.until(lambda: len(consume(self.old, name)) > number, f"{name} writes")  # noqa: B023
        # The node advertises the relay, so dlog's own commands reach it only once that has changed sides.
        self.relay.point_at(self.new)
        for command in (("run", "--once"), ("promote",)):
            nodes.dlog(self.new, "mirror", *command, "--source", self.old)
        for name in clients:
            other = confluent_kafka.Producer({"bootstrap.servers": self.new, "enable.idempotence": True})
            for number in range(9):
                other.produce(name, b"%d" % number, b"new")
                self.assertEqual(other.flush(TIMEOUT), 0)
                if number == 5:
                    for later in range(3, 9):
                        send(name, later)
                        time.sleep(0.5)
            feeds[name].put(None)
        for name, write in writes.items():
            errors = write.result(10 * TIMEOUT)
            keys = [key for _, key, *_ in consume(self.new, name)]
            print(f"{name}: {keys.count(b'old')} of 9 stored, {len(errors)} errors: {set(errors)}", flush=True)
            self.assertEqual(keys.count(b"new"), 9)
            self.assertGreaterEqual(keys.count(b"old") + len(errors), 9)


if __name__ == "__main__":
    unittest.main()
