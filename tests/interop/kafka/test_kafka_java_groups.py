"""Groups of Java's own members: what they hear while others come, go and are restarted."""

import json
import subprocess
import tempfile
import time
import unittest
from pathlib import Path

import confluent_kafka
import kafka_clients
import nodes
from kafka_clients import TIMEOUT
from test_kafka_groups_long import PARTITIONS, TOPIC, Members, java

COOPERATIVE = "partition.assignment.strategy=org.apache.kafka.clients.consumer.CooperativeStickyAssignor"


def setUpModule():
    global CLUSTER
    CLUSTER = nodes.Nodes(3)
    unittest.addModuleCleanup(CLUSTER.stop)
    nodes.dlog(CLUSTER.servers, "topic", "create", TOPIC, "--partitions", str(PARTITIONS))
    producer = confluent_kafka.Producer({"bootstrap.servers": CLUSTER.servers})
    for number in range(100 * PARTITIONS):
        producer.produce(TOPIC, str(number).encode(), partition=number % PARTITIONS)
    assert producer.flush(TIMEOUT) == 0


def committed(group):
    groups = json.loads(nodes.dlog(CLUSTER.servers, "group", "list", "-o", "json"))
    if group not in [known["group"] for known in groups]:
        return []
    described = json.loads(nodes.dlog(CLUSTER.servers, "group", "describe", group, "-o", "json"))
    return [position["committed"] for position in described["positions"]]


@unittest.skipUnless(kafka_clients.JAVA_CLIENTS, "CI and make kafka bring Java's clients")
class JavaGroups(unittest.TestCase):
    def setUp(self):
        folder = tempfile.TemporaryDirectory(prefix="dlog-java-groups.")
        self.addCleanup(folder.cleanup)
        self.members = Members(folder.name)
        self.addCleanup(self.members.kill_all)

    def start(self, client, version, group, *settings):
        common = (f"bootstrap.servers={CLUSTER.servers}", f"client.id={client}", "heartbeat.interval.ms=500")
        self.members.start(client, java(version.libraries, TOPIC, group, *common, *settings))

    def told(self, client):
        """What a member was told of its partitions, in order."""
        words = [words for words in self.members.said("assigned", "revoked", "lost", "ended") if words[2] == client]
        return [(kind, *partitions) for kind, _, _, *partitions in words]

    def has(self, client):
        """The partitions that a member has."""
        mine = set()
        for kind, *partitions in self.told(client):
            numbers = set(partitions[0].split(",")) if partitions else set()
            mine = mine | numbers if kind == "assigned" else mine - numbers
        return mine

    def until(self, holds, what):
        deadline = time.monotonic() + 2 * TIMEOUT
        while not holds():
            said = list(self.members.said("assigned", "revoked", "lost", "ended"))
            self.assertLess(time.monotonic(), deadline, f"{what}: {said}")
            time.sleep(0.05)

    def test_a_member_keeps_what_it_need_not_give_away(self):
        for version in kafka_clients.JAVA_CLIENTS:
            with self.subTest(version=version.name):
                group, first, second = (f"{name}-{version.name}" for name in ("cooperative", "first", "second"))
                self.start(first, version, group, COOPERATIVE)
                self.until(lambda first=first: len(self.has(first)) == PARTITIONS, "one has all")
                self.start(second, version, group, COOPERATIVE)
                self.until(lambda second=second: len(self.has(second)) == PARTITIONS // 2, "two have the same")
                self.assertEqual(len(self.has(first)), PARTITIONS // 2)
                [revoked] = [partitions for kind, *partitions in self.told(first) if kind == "revoked"]
                self.assertEqual(set(revoked[0].split(",")), self.has(second), "only these were taken away")
                self.members.kill_all()

    def test_an_assignor_of_the_program_gets_its_bytes_back(self):
        for version in kafka_clients.JAVA_CLIENTS:
            with self.subTest(version=version.name):
                program = str(Path(__file__).parent / "JavaOwnAssignor.java")
                command = ["java", "-cp", f"{version.libraries}/*", program, CLUSTER.servers, TOPIC]
                done = subprocess.run([*command, f"own-{version.name}"], capture_output=True, text=True, timeout=120)
                self.assertEqual(done.returncode, 0, done.stderr)
                # The leader checks both members' bytes, and each member those of its assignment.
                self.assertGreaterEqual(int(done.stdout.split()[-1]), 4)

    def test_a_static_member_is_restarted_and_nobody_notices(self):
        for version in kafka_clients.JAVA_CLIENTS:
            with self.subTest(version=version.name):
                group, stays, restarts = (f"{name}-{version.name}" for name in ("static", "stays", "restarts"))
                for client in (stays, restarts):
                    self.start(client, version, group, f"group.instance.id={client}", "session.timeout.ms=45000")
                half = PARTITIONS // 2
                self.until(lambda ids=(stays, restarts): all(len(self.has(id)) == half for id in ids), "both read")
                before = self.told(stays), self.has(restarts), len(self.told(restarts))
                self.members.kill(restarts)
                self.members.start(restarts, self.members.commands[restarts])
                self.until(lambda id=restarts, count=before[2]: len(self.told(id)) > count, "it reads again")
                self.assertEqual(self.told(restarts)[-1], ("assigned", ",".join(sorted(before[1]))))
                self.assertEqual(self.told(stays), before[0], "the other one has heard nothing")
                self.members.kill_all()

    def test_a_committed_offset_outlives_its_records_and_their_leader(self):
        def dlog(*arguments, stdin=b""):
            return nodes.dlog(CLUSTER.servers, *arguments, stdin=stdin)

        for version in kafka_clients.JAVA_CLIENTS:
            with self.subTest(version=version.name):
                name = f"quiet-{version.name}"

                def read_until(end, reset, name=name, version=version):
                    settings = (f"bootstrap.servers={CLUSTER.servers}", f"auto.offset.reset={reset}")
                    # A static member takes its own place at once after a kill.
                    self.members.start(name, java(version.libraries, name, name, *settings, "group.instance.id=one"))
                    self.until(lambda: committed(name) == [end], f"the group has committed {end}")
                    self.members.kill(name)
                    return [int(words[3]) for words in self.members.said("read") if words[1] == name]

                dlog("topic", "create", name)
                dlog("produce", name, stdin=b"old\n" * 10)
                read_until(10, "earliest")
                dlog("topic", "trim", name, "--to", "latest", "--yes")
                follower = min(CLUSTER.addresses.keys() - {CLUSTER.leader(name)})
                dlog("partition", "transfer", f"{name}/0", "--to", follower, "--wait")
                dlog("produce", name, stdin=b"new\n" * 5)
                # With Java's default, a reset would skip the five.
                self.assertEqual(read_until(15, "latest"), list(range(15)))


if __name__ == "__main__":
    unittest.main()
