"""Java 4, librdkafka, franz-go and `dlog consume --share` in one group, while members and nodes die."""

import collections
import contextlib
import itertools
import json
import os
import signal
import subprocess
import sys
import threading
import time
import unittest

import confluent_kafka
import nodes
from java_workers import JAVA, SECONDS
from relay import Relay

PARTITIONS = 12
LIBRDKAFKA = """
import confluent_kafka, sys
settings = {"group.id": "g", "auto.offset.reset": "earliest", "enable.auto.offset.store": False, "log_level": 0}
consumer = confluent_kafka.Consumer(settings | dict(word.split("=") for word in sys.argv[1:]))
consumer.subscribe(["t"])
while True:
    if not (message := consumer.poll()).error():
        print(message.partition(), message.offset(), flush=True)
        consumer.store_offsets(message)
"""
# Lines get their time when they arrive here, which can be this many seconds late.
SKEW = 0.5


def commands(servers):
    settings, java = [f"bootstrap.servers={servers}", "group.protocol=consumer"], os.environ["DLOG_JAVA_CLIENTS"]
    return {
        "java": [*JAVA, "-cp", f"{java}:{java}/*", "JavaMembers", "t", "g", *settings],
        "librdkafka": [sys.executable, "-c", LIBRDKAFKA, *settings],
        "franz-go": [f"{os.environ['DLOG_KAFKA_GO']}/client", "franz-go", "member", "t", "g", *settings],
        "dlog": [nodes.DLOG, "consume", "t", "-g", "g", "--share", "-F", "-f", r"%p %o\n", "--server", servers],
    }


class Slow(unittest.TestCase):
    def test_members_keep_committing_while_answers_take_two_seconds(self):
        stack = self.enterContext(contextlib.ExitStack())
        relay = Relay(stack)
        cluster = nodes.Nodes(1, lambda _: ("--advertise", relay.address))
        stack.callback(cluster.stop)
        relay.point_at(cluster.servers)
        nodes.dlog(cluster.servers, "topic", "create", "t")
        groups = ["java", "librdkafka", "franz-go"]
        relay.round_trip = 2
        for name in groups:
            command = [name if word == "g" else word for word in commands(relay.address)[name]]
            command += [f"group.id={name}"] if name == "librdkafka" else []
            process = stack.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL))
            stack.callback(process.kill)

        def lags():
            listed = json.loads(nodes.dlog(cluster.servers, "group", "list", "-o", "json", "--timeout", "60s"))
            return {group["group"]: group["lag"] for group in listed}

        producer = confluent_kafka.Producer({"bootstrap.servers": relay.address, "log_level": 0})
        for _ in range(4):
            producer.produce("t", b"x")
            self.assertEqual(producer.flush(60), 0)
            began = time.monotonic()
            nodes.until(lambda: lags() == dict.fromkeys(groups, 0), "all have committed", 120)
            print(f"all have committed after {time.monotonic() - began:.0f} s", flush=True)


class Shared(unittest.TestCase):
    def setUp(self):
        self.cluster = nodes.Nodes(3)
        self.addCleanup(self.cluster.stop)
        nodes.dlog(self.cluster.servers, "topic", "create", "t", "--partitions", str(PARTITIONS))
        settings = {"bootstrap.servers": self.cluster.servers, "enable.idempotence": True, "log_level": 0}
        self.producer, self.end = confluent_kafka.Producer(settings), 0
        # `runs` has [first time, last time, member, last offset] for each partition's unbroken reads.
        self.members, self.handled, self.runs = {}, [], collections.defaultdict(list)

    def join(self, name):
        process = subprocess.Popen(commands(self.cluster.servers)[name], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        for step in process.wait, process.kill, process.stdin.close:
            self.addCleanup(step)
        self.members[name] = process
        threading.Thread(target=self.listen, args=(process.stdout, name)).start()

    def listen(self, lines, name):
        runs = {}
        with lines:
            for line in lines:
                words, now = line.removeprefix(b"read g ").split(), time.monotonic()
                if words[0].isdigit() and line.endswith(b"\n"):
                    partition, offset = map(int, words[:2])
                    self.handled.append((partition, offset))
                    run = runs.get(partition)
                    if not run or run[3] + 1 != offset or now > run[1] + 5:
                        run = runs[partition] = [now, now, name, offset]
                        self.runs[partition].append(run)
                    run[1], run[3] = now, offset

    def settle(self):
        """Writes until the group is stable with the members that run, and has handled a later record everywhere."""

        def writing(holds):
            for partition in list(range(PARTITIONS)) * 5:
                self.producer.produce("t", b"x", partition=partition)
            self.producer.poll(0)
            self.end += 5
            self.assertEqual([name for name, process in self.members.items() if process.poll() is not None], [])
            return holds()

        def is_stable():
            listed = json.loads(nodes.dlog(self.cluster.servers, "group", "list", "-o", "json", "--timeout", "60s"))
            return [(group["state"], group["members"]) for group in listed] == [("stable", len(self.members))]

        nodes.until(lambda: writing(is_stable), "the group is stable")
        last = {(partition, self.end + 25) for partition in range(PARTITIONS)}
        nodes.until(lambda: writing(lambda: last.issubset(self.handled[:])), "all partitions are read")

    def repeats(self):
        nodes.until(lambda: len(set(self.handled)) == PARTITIONS * self.end, "every record is handled")
        for partition, runs in self.runs.items():
            for one, later in itertools.combinations(sorted(runs), 2):
                self.assertLess(one[1], later[0] + SKEW, f"partition {partition} has had two owners: {one}, {later}")
        return len(self.handled) - PARTITIONS * self.end

    def test_every_record_is_handled_by_one_owner(self):
        deadline, names = time.monotonic() + SECONDS, list(commands(""))
        for name in names:
            self.join(name)
            self.settle()
        for _ in range(3):
            self.members.pop("franz-go").stdin.close()
            self.members.pop("dlog").send_signal(signal.SIGINT)
            self.settle()
            self.join("franz-go")
            self.join("dlog")
            self.settle()
        self.assertEqual(self.repeats(), 0, "nothing has died yet")
        print(f"without deaths: {len(self.handled)} records, each once", flush=True)
        for turn, name in enumerate(itertools.cycle(names), 1):
            killed = self.cluster.kill(f"n{turn % 3 + 1}")
            self.members[name].kill()
            self.join(name)
            self.settle()
            self.cluster.start_again(killed)
            self.settle()
            print(f"{turn} kills of both: {PARTITIONS * self.end} records, {self.repeats()} repeats", flush=True)
            if time.monotonic() > deadline:
                break


if __name__ == "__main__":
    unittest.main()
