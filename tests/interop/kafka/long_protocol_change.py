"""Groups change their `group.protocol` and back by rolling restarts, on dlog and on Kafka 4.4.

All groups roll side by side, each in one process. The delays are printed, and depend on where the heartbeats fall.
"""

import collections
import contextlib
import itertools
import os
import subprocess
import sys
import tempfile
import threading
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import confluent_kafka
import nodes
import real_kafka
from confluent_kafka.admin import AdminClient, NewTopic
from java_workers import JAVA

PARTITIONS, MEMBERS = 6, 3
# Each line that it reads starts or restarts a member, as for JavaRoll.java.
LIBRDKAFKA = """
import confluent_kafka, os, sys, threading
def read(place, settings, stops):
    consumer = confluent_kafka.Consumer(settings | {"auto.offset.reset": "earliest", "log_level": 0})
    consumer.subscribe(["t"])
    while not stops.is_set():
        if (message := consumer.poll(0.1)) is not None and not message.error():
            os.write(1, f"{place} {message.partition()} {message.offset()}\\n".encode())
    consumer.close()
members = {}
for line in sys.stdin:
    place, *settings = line.split()
    if place in members:
        members[place][1].set()
        members[place][0].join()
    stops = threading.Event()
    thread = threading.Thread(target=read, args=(place, dict(it.split("=") for it in settings), stops))
    members[place] = thread, stops
    thread.start()
"""


class Load:
    """Writes two records a second to each partition, and notes when."""

    def __init__(self, stack, servers):
        admin = AdminClient({"bootstrap.servers": servers})
        admin.create_topics([NewTopic("t", PARTITIONS)])["t"].result(60)
        self.written, self.stops = {}, threading.Event()
        self.producer = confluent_kafka.Producer({"bootstrap.servers": servers, "enable.idempotence": True})
        self.thread = threading.Thread(target=self.write)
        self.thread.start()
        stack.callback(self.stop)

    def write(self):
        def note(error, message):
            assert not error, error
            self.written[message.partition(), message.offset()] = time.monotonic()

        while not self.stops.wait(0.5):
            for partition in range(PARTITIONS):
                self.producer.produce("t", b"x", partition=partition, on_delivery=note)
            self.producer.flush(120)

    def stop(self):
        self.stops.set()
        self.thread.join()


class Group:
    def __init__(self, stack, servers, library, is_static):
        self.name, self.servers, self.is_static = (
            f"{library}-{'static' if is_static else 'dynamic'}",
            servers,
            is_static,
        )
        java = os.environ["DLOG_JAVA_CLIENTS"]
        command = (
            [*JAVA, "-cp", f"{java}:{java}/*", "JavaRoll"] if library == "java" else [sys.executable, "-c", LIBRDKAFKA]
        )
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        for step in self.process.wait, self.process.kill:
            stack.callback(step)
        # For each record its reads, and for each partition its last reader and time.
        self.reads, self.readers = collections.defaultdict(list), {}
        threading.Thread(target=self.listen, daemon=True).start()

    def listen(self):
        for line in self.process.stdout:
            place, partition, offset = map(int, line.split())
            self.reads[partition, offset].append(time.monotonic())
            self.readers[partition] = place, time.monotonic()

    def start(self, place, protocol):
        settings = [f"bootstrap.servers={self.servers}", f"group.id={self.name}", f"group.protocol={protocol}"]
        settings += [f"group.instance.id={place}"] * self.is_static
        print(place, *settings, file=self.process.stdin, flush=True)

    def settle(self):
        """Waits until each member reads two partitions."""
        since = time.monotonic() + 2

        def is_even():
            counts = collections.Counter(place for place, at in list(self.readers.values()) if at > since)
            return counts == dict.fromkeys(range(MEMBERS), PARTITIONS // MEMBERS)

        nodes.until(is_even, f"{self.name} is balanced", 180)

    def roll(self, between):
        """Returns when the first restart began."""
        for place in range(MEMBERS):
            self.start(place, "classic")
        self.settle()
        began = time.monotonic()
        for protocol, place in itertools.product(["consumer", "classic"], range(MEMBERS)):
            self.start(place, protocol)
            between(self)
            self.settle()
        return began


class Rolls(unittest.TestCase):
    def roll(self, stack, servers, between=lambda group: None):
        """Returns for each group its records' longest delay, and how many were read twice."""
        load = Load(stack, servers)
        groups = [Group(stack, servers, *kind) for kind in itertools.product(["java", "librdkafka"], [True, False])]
        with ThreadPoolExecutor(len(groups)) as pool:
            starts = list(pool.map(lambda group: group.roll(between), groups))
        load.stop()
        results = {}
        for group, began in zip(groups, starts, strict=True):
            nodes.until(lambda: load.written.keys() <= set(group.reads), f"{group.name} has read everything")
            delay = max(group.reads[record][0] - at for record, at in load.written.items() if at > began)
            results[group.name] = round(delay, 1), sum(len(times) - 1 for times in group.reads.values())
        return results

    def test_nothing_is_lost_or_doubled(self):
        with contextlib.ExitStack() as stack:
            [servers] = real_kafka.broker(stack, Path(stack.enter_context(tempfile.TemporaryDirectory())))
            of_kafka = self.roll(stack, servers)
        with contextlib.ExitStack() as stack:
            cluster = nodes.Nodes(3)
            stack.callback(cluster.stop)
            of_dlog = self.roll(stack, cluster.servers)
        print(f"the longest delay in seconds, and the repeats\n  Kafka: {of_kafka}\n  dlog:  {of_dlog}", flush=True)
        self.assertEqual({name: repeats for name, (_, repeats) in of_dlog.items()}, dict.fromkeys(of_dlog, 0))

    def test_nothing_is_lost_while_coordinators_are_killed(self):
        stack, turns = self.enterContext(contextlib.ExitStack()), itertools.count()
        cluster = nodes.Nodes(3)
        stack.callback(cluster.stop)

        def kill(group):
            if group.name == "java-dynamic":
                cluster.start_again(cluster.kill(f"n{next(turns) % 3 + 1}"))

        print(f"with six kills: {self.roll(stack, cluster.servers, kill)}", flush=True)


if __name__ == "__main__":
    unittest.main()
