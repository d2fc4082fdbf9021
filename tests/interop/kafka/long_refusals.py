"""Counts the requests of clients with their defaults, in each state that makes dlog refuse them for long.

A library's program takes `SERVERS TOPIC ROLE:GROUP[:INSTANCE]…`, and starts one client for each role. Producers write
once a second, and every client pauses for a second after an error that reaches the program. For each line of input, it
prints how many requests each client has sent.
"""

import collections
import itertools
import json
import os
import re
import signal
import subprocess
import sys
import tempfile
import time
import unittest
from pathlib import Path

import confluent_kafka
import kafka_transactions
import nodes
from java_workers import compiled

REQUESTS_PER_SECOND_MAX = 20
# For a client that repeats several kinds of requests, or asks several nodes, each after its own backoff.
SEVERAL_BACKOFFS_MAX = 50
SETTLE_SECONDS, COUNT_SECONDS = 6, 6
PRODUCERS, MEMBERS = ("producer", "transactional"), ("classic", "consumer")
ROLES = (*PRODUCERS, *MEMBERS, "share")


def setUpModule():
    global PROGRAMS
    folder = tempfile.TemporaryDirectory(prefix="dlog-interop.")
    unittest.addModuleCleanup(folder.cleanup)
    PROGRAMS = {
        "java": compiled("CountedClients", f"{os.environ['DLOG_JAVA_CLIENTS']}/*", folder.name),
        "librdkafka": [sys.executable, Path(__file__).with_name("counted_clients.py")],
        "franz-go": [f"{os.environ['DLOG_KAFKA_GO']}/client", "franz-go", "counted"],
    }


class Refusals(unittest.TestCase):
    def setUp(self):
        self.store = Path(self.enterContext(tempfile.TemporaryDirectory(prefix="dlog-interop."))) / "store"
        self.store.mkdir()
        self.cluster = nodes.Nodes(3, lambda _: ("--tier", self.store.as_uri()))
        self.addCleanup(self.cluster.stop)
        self.clients = []

    def dlog(self, line, **more):
        return nodes.dlog(self.cluster.servers, *line.split(), **more)

    def run_beside(self, command, **pipes):
        process = subprocess.Popen(command, stderr=subprocess.DEVNULL, text=True, **pipes)
        self.addCleanup(process.communicate)
        self.addCleanup(process.kill)
        return process

    def start(self, roles, group=None):
        """Without a group, each client has its own."""
        turn = len(self.clients) // len(PROGRAMS)
        for library, program in PROGRAMS.items():
            clients = [f"{role}:{group or f'{library}-{role}-{turn}'}" for role in roles]
            command = [*program, self.cluster.servers, "t", *clients]
            process = self.run_beside(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
            self.clients.append((library, roles, process))
        self.requests()
        time.sleep(SETTLE_SECONDS)

    def requests(self):
        counts = []
        for library, roles, process in self.clients:
            print(file=process.stdin, flush=True)
            counts += zip([library] * len(roles), roles, map(int, process.stdout.readline().split()), strict=True)
        return counts

    def counters(self, names, metric):
        """The sums of these nodes, by the value of the last label."""
        sums = collections.Counter()
        for name in names:
            for label, count in re.findall(rf'^{metric}{{.*"(\w+)"}} (\d+)', self.cluster.metrics(name), re.MULTILINE):
                sums[label] += int(count)
        return sums

    def assert_calm(self, error, running=("n1", "n2", "n3"), allowed=REQUESTS_PER_SECOND_MAX):
        """`error` shows that the state was reached."""
        by_api = self.counters(running, "dlog_kafka_requests_total")
        before, began = self.requests(), time.monotonic()
        time.sleep(COUNT_SECONDS)
        after, seconds = self.requests(), time.monotonic() - began
        most = dict.fromkeys(PROGRAMS, (0, ""))
        for (library, role, first), (_, _, last) in zip(before, after, strict=True):
            most[library] = max(most[library], (round((last - first) / seconds), role))
        by_api = self.counters(running, "dlog_kafka_requests_total") - by_api
        print(f"the most requests a second: {most}; of all clients together: {by_api.most_common(3)}", flush=True)
        self.assertIn(error, self.counters(running, "dlog_kafka_errors_total"))
        self.assertLessEqual(max(most.values())[0], allowed)

    def test_a_topic_is_deleted(self):
        self.dlog("topic create t")
        self.start(ROLES)
        self.dlog("topic delete t --yes")
        self.start(ROLES)
        self.assert_calm("UnknownTopicOrPartition", allowed=SEVERAL_BACKOFFS_MAX)

    def test_a_topic_is_full(self):
        self.dlog("topic create t --config retention.discard=new --config retention.bytes=32KiB")
        with self.assertRaises(AssertionError):
            for _ in range(100):
                self.dlog("produce t", stdin=b"x" * 20_000)
        self.start(PRODUCERS)
        self.assert_calm("PolicyViolation")

    def test_a_group_is_held_by_a_member_that_shares_nothing(self):
        self.dlog("topic create t")
        self.dlog("produce t", stdin=b"x")
        command = [nodes.DLOG, "consume", "t", "-g", "g", "-F", "--server", self.cluster.servers]
        self.run_beside(command, stdout=subprocess.PIPE).stdout.readline()
        self.start((*MEMBERS, "share"), "g")
        self.assert_calm("CoordinatorLoadInProgress")

    def test_a_group_is_a_queue(self):
        self.dlog("topic create t")
        self.dlog("queue create g --topic t")
        self.start(MEMBERS, "g")
        self.assert_calm("GroupIdNotFound")

    def test_an_instance_id_is_in_use(self):
        self.dlog("topic create t")
        settings = {"group.id": "g", "group.instance.id": "one", "group.protocol": "consumer"}
        holder = confluent_kafka.Consumer(settings | {"bootstrap.servers": self.cluster.servers})
        self.addCleanup(holder.close)
        holder.subscribe(["t"])
        nodes.until(lambda: holder.poll(0.1) is None and holder.assignment(), "the first member joins")
        self.start(["consumer"], "g:one")
        self.assert_calm("UnreleasedInstanceId")

    def test_offsets_are_in_an_open_transaction(self):
        self.dlog("topic create t --partitions 3")
        self.dlog("produce t", stdin=b"x")
        for library, role in itertools.product(PROGRAMS, MEMBERS):
            writer = kafka_transactions.Confluent(self.cluster.servers, f"{library}-{role}-0")
            self.addCleanup(writer.close)
            writer.read("t", 3, 1)
            writer.begin()
            writer.stage("t", dict.fromkeys(range(3), 0))
        self.start(MEMBERS)
        self.assert_calm("UnstableOffsetCommit")

    def test_the_store_of_tiering_is_gone(self):
        settings = "remote.storage.enable=true", "segment.bytes=64KiB", "local.retention.bytes=128KiB"
        self.dlog("topic create t --config " + " --config ".join(settings))
        self.dlog("produce t --batch-bytes 8KiB", stdin=(b"x" * 1000 + b"\n") * 800)
        self.dlog("queue create jobs --topic t")
        nodes.until(lambda: json.loads(self.dlog("tier status t -o json"))[0]["local_start"], "records are dropped")
        self.store.rename(self.store.with_name("gone"))
        self.start(MEMBERS)
        self.start(["share"], "jobs")
        self.assert_calm("KafkaStorageError")

    def test_the_disks_are_full(self):
        self.dlog("topic create t")
        self.start(ROLES)
        for name in self.cluster.processes:
            self.cluster.commands[name] += ["--disk-reserve", "1000000GiB"]
            self.cluster.start(self.cluster.kill(name))
        self.start(ROLES)
        self.assert_calm("KafkaStorageError")

    def test_the_only_replica_is_down(self):
        self.dlog("topic create t --replicas 1 ")
        self.start(ROLES)
        killed = self.cluster.kill_leader("t")
        self.start(ROLES)
        self.assert_calm("NotLeaderOrFollower", self.cluster.processes.keys() - {killed})

    def lose_majority(self, how, allowed):
        self.dlog("topic create t")
        self.start(ROLES)
        survivor = self.cluster.leader("t")
        for name in self.cluster.processes.keys() - {survivor}:
            self.addCleanup(self.cluster.kill, name)
            self.cluster.processes[name].send_signal(how)
        self.start(ROLES)
        self.assert_calm("NotLeaderOrFollower", [survivor], allowed)

    def test_a_majority_is_down(self):
        self.lose_majority(signal.SIGKILL, SEVERAL_BACKOFFS_MAX)

    def test_a_majority_hangs(self):
        self.lose_majority(signal.SIGSTOP, REQUESTS_PER_SECOND_MAX)


if __name__ == "__main__":
    unittest.main()
