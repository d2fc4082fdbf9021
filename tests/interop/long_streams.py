"""A Kafka Streams application restores its store from a compacted changelog on a new node. For `make kafka`."""

import collections
import os
import random
import subprocess
import unittest
from pathlib import Path

import nodes
from kafka_clients import TIMEOUT

# The class path of Kafka Streams.
LIBRARIES = os.environ["DLOG_KAFKA_STREAMS"]
CHANGELOG = "counter-totals-changelog"
PARTITIONS = 2
KEYS = [f"key-{number}" for number in range(200)]


class Streams(unittest.TestCase):
    def setUp(self):
        self.cluster = nodes.Nodes(3)
        self.addCleanup(self.cluster.stop)
        for topic in ("clicks", "counts"):
            self.dlog("topic", "create", topic, "--partitions", str(PARTITIONS))
        self.clicks = collections.Counter()

    def dlog(self, *arguments, **more):
        return nodes.dlog(self.cluster.servers, *arguments, "--timeout", f"{TIMEOUT}s", **more)

    def records(self, topic):
        return nodes.records(self.cluster.servers, topic)

    def count(self, keys, state):
        """Runs the application on these clicks with an empty state directory, and checks its counts."""
        self.dlog("produce", "clicks", "--key-separator", ":", stdin="".join(f"{key}:click\n" for key in keys).encode())
        self.clicks.update(keys)
        small = ("-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1")
        quiet = "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn"
        source = Path(__file__).with_name("StreamsCounts.java")
        command = ["java", *small, quiet, "-cp", LIBRARIES, source, self.cluster.servers, self.cluster.folder / state]
        with subprocess.Popen(command, stdin=subprocess.PIPE) as application:
            try:
                done = lambda: len(self.records("counts")) >= self.clicks.total()  # noqa: E731
                nodes.until(done, "every click is counted", seconds=5 * TIMEOUT, pause=5)
                application.stdin.close()
                self.assertEqual(application.wait(2 * TIMEOUT), 0)
            finally:
                application.kill()
        counts = collections.defaultdict(list)
        for record in self.records("counts"):
            counts[record["key"]].append(int(record["value"]))
        self.assertEqual(counts, {key: list(range(1, total + 1)) for key, total in self.clicks.items()})

    def test_counts_are_exact_after_a_restore(self):
        self.count(KEYS + random.Random(1).choices(KEYS, k=3000), "first-state")
        before = len(self.records(CHANGELOG))
        self.assertEqual(before, self.clicks.total())
        self.dlog("topic", "compact", CHANGELOG, "--wait")
        nodes.until(lambda: len(self.records(CHANGELOG)) == len(KEYS), "one record of each key is left")

        self.cluster.replace("n3", "n4")
        # The restore reads what the new node has got from the others.
        for partition in range(PARTITIONS):
            self.cluster.when_safe("partition", "transfer", f"{CHANGELOG}/{partition}", "--to", "n4", "--wait")
        self.count(KEYS, "second-state")
        print(f"the changelog shrank from {before} records to {len(KEYS)}, and all counts are exact", flush=True)


if __name__ == "__main__":
    unittest.main()
