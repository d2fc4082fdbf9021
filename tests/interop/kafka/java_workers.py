"""Java programs that read `clicks` and write `counts` while they and the nodes are killed."""

import collections
import itertools
import json
import os
import random
import subprocess
import threading
import time
import unittest
from pathlib import Path

import confluent_kafka
import nodes
from kafka_clients import TIMEOUT

# How long nodes and workers are killed.
SECONDS = int(os.environ.get("DLOG_KAFKA_SECONDS", "600"))
KEYS = [f"key-{number}" for number in range(200)]
CLICKS_PER_SECOND = 100
JAVA = ["java", "-Xmx384m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData"]
JAVA += ["-Dorg.slf4j.simpleLogger.defaultLogLevel=warn"]


def compiled(name, libraries, folder):
    """The command that runs a program of this directory."""
    source = Path(__file__).with_name(f"{name}.java")
    subprocess.run(["javac", "-encoding", "UTF-8", "-proc:none", "-cp", libraries, "-d", folder, source], check=True)
    return [*JAVA, "-cp", f"{libraries}:{folder}", name]


class Counting(unittest.TestCase):
    """A worker must write 1, 2, 3, … for each key: one count for each click."""

    partitions = 2

    def setUp(self):
        self.cluster = nodes.Nodes(3)
        self.addCleanup(self.cluster.stop)
        self.dlog("topic", "create", "clicks", "counts", "--partitions", str(self.partitions))
        self.clicks, self.log = collections.Counter(), self.cluster.folder / "workers.log"

    def dlog(self, *arguments, **more):
        return nodes.dlog(self.cluster.servers, *arguments, "--timeout", f"{TIMEOUT}s", **more)

    def records(self, topic):
        return nodes.records(self.cluster.servers, topic)

    def start(self, command):
        with self.log.open("ab") as log:
            worker = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=log, stderr=log)
        for step in worker.wait, worker.kill, worker.stdin.close:
            self.addCleanup(step)
        return worker

    def wait(self, holds, what, workers):
        def done():
            self.assertTrue(all(worker.poll() is None for worker in workers), "a worker has ended")
            return holds()

        try:
            nodes.until(done, what, seconds=5 * TIMEOUT, pause=2)
        except AssertionError as error:
            raise AssertionError(f"{error}\n{self.log.read_text(errors='replace')[-10_000:]}") from None

    def assert_exact(self, workers):
        """Waits until all clicks are counted, stops the workers, and checks the counts."""
        self.wait(lambda: len(self.records("counts")) >= self.clicks.total(), "every click is counted", workers)
        for worker in workers:
            worker.stdin.close()
        self.assertEqual([worker.wait(2 * TIMEOUT) for worker in workers], [0] * len(workers))
        counts = collections.defaultdict(list)
        for record in self.records("counts"):
            counts[record["key"]].append(int(record["value"]))
        self.assertEqual(counts, {key: list(range(1, total + 1)) for key, total in self.clicks.items()})

    def click(self, stop, errors):
        settings = {"bootstrap.servers": self.cluster.servers, "enable.idempotence": True, "log_level": 0}
        producer, draw = confluent_kafka.Producer(settings | {"partitioner": "murmur2_random"}), random.Random(1)
        while not stop.wait(10 / CLICKS_PER_SECOND):
            for key in draw.choices(KEYS, k=10):
                producer.produce("clicks", key, key, on_delivery=lambda error, _: error and errors.append(error))
                self.clicks[key] += 1
            producer.poll(0)
        errors += ["unsent clicks"] * bool(producer.flush(2 * TIMEOUT))

    def stable_end(self):
        return sum(one["last_stable"] for one in json.loads(self.dlog("offsets", "counts", "--output", "json")))

    def count_while_all_die(self, commands, seconds=SECONDS):
        """Runs a worker for each command. Kills nodes and workers in turns, and expects progress after each kill."""
        workers, stop, errors = [self.start(command) for command in commands], threading.Event(), []
        clicking = threading.Thread(target=self.click, args=(stop, errors))
        clicking.start()

        def progress():
            # Markers alone move the end too, but by less.
            goal = self.stable_end() + 2 * CLICKS_PER_SECOND
            self.wait(lambda: self.stable_end() >= goal, "the workers go on", workers)

        try:
            progress()
            deadline = time.monotonic() + seconds
            for turn in itertools.count():
                killed = self.cluster.kill(f"n{turn % 3 + 1}")
                progress()
                self.cluster.start_again(killed)
                number = turn % len(workers)
                workers[number].kill()
                workers[number].wait()
                workers[number] = self.start(commands[number])
                progress()
                if time.monotonic() > deadline:
                    break
        finally:
            stop.set()
            clicking.join()
        self.assertEqual(errors, [])
        self.assert_exact(workers)
        written = len(self.dlog("consume", "counts", "--isolation", "uncommitted").splitlines())
        aborted = written - self.clicks.total()
        print(
            f"{self.clicks.total()} exact counts, {aborted} aborted, {turn + 1} kills each of nodes and workers",
            flush=True,
        )
