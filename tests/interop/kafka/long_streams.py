"""Kafka Streams restores a store from a compacted changelog, and counts exactly once. For `make kafka`."""

import os
import random
import unittest

import java_workers
import nodes
from java_workers import KEYS

# The class path of Kafka Streams.
LIBRARIES = os.environ["DLOG_KAFKA_STREAMS"]
CHANGELOG = "counter-totals-changelog"


class Streams(java_workers.Counting):
    def setUp(self):
        super().setUp()
        self.program = java_workers.compiled("StreamsCounts", LIBRARIES, self.cluster.folder)

    def command(self, state, guarantee):
        return [*self.program, self.cluster.servers, self.cluster.folder / state, guarantee]

    def count(self, keys, state, guarantee="at_least_once"):
        """Runs the application on these clicks with an empty state directory, and checks its counts."""
        self.dlog("produce", "clicks", "--key-separator", ":", stdin="".join(f"{key}:click\n" for key in keys).encode())
        self.clicks.update(keys)
        self.assert_exact([self.start(self.command(state, guarantee))])

    def test_counts_are_exact_after_a_restore(self):
        self.count(KEYS + random.Random(1).choices(KEYS, k=3000), "first-state")
        before = len(self.records(CHANGELOG))
        self.assertEqual(before, self.clicks.total())
        self.dlog("topic", "compact", CHANGELOG, "--wait")
        nodes.until(lambda: len(self.records(CHANGELOG)) == len(KEYS), "one record of each key is left")

        self.cluster.replace("n3", "n4")
        # The restore reads what the new node has got from the others.
        for partition in range(self.partitions):
            self.cluster.when_safe("partition", "transfer", f"{CHANGELOG}/{partition}", "--to", "n4", "--wait")
        self.count(KEYS, "second-state")
        print(f"the changelog shrank from {before} records to {len(KEYS)}, and all counts are exact", flush=True)

    def test_exactly_once_while_nodes_and_workers_are_killed(self):
        self.count_while_all_die([self.command(state, "exactly_once_v2") for state in ("first", "second")])
        # A store that is restored after compaction has no aborted count either.
        self.dlog("topic", "compact", CHANGELOG, "--wait")
        self.count(KEYS, "third", "exactly_once_v2")


if __name__ == "__main__":
    unittest.main()
