"""Flink's exactly-once sink, restored from checkpoints while it and the nodes are killed. For `make kafka`."""

import os
import unittest

import java_workers

# The class path of Flink and its connector.
LIBRARIES = os.environ["DLOG_KAFKA_FLINK"]


class Flink(java_workers.Counting):
    def count(self, naming):
        program = java_workers.compiled("FlinkCounts", LIBRARIES, self.cluster.folder)
        # A killed Flink leaves its temporary files behind.
        program.insert(1, f"-Djava.io.tmpdir={self.cluster.folder}")
        command = [*program, self.cluster.servers, self.cluster.folder / "checkpoints", naming]
        self.count_while_all_die([command], java_workers.SECONDS / 2)

    def test_a_new_transactional_id_for_each_checkpoint(self):
        self.count("INCREMENTING")

    def test_a_pool_of_transactional_ids(self):
        self.count("POOLING")


if __name__ == "__main__":
    unittest.main()
