"""Quix Streams counts exactly once, while a node and the worker are killed. For `make integrations`."""

import json
import os
import unittest
from pathlib import Path

import java_workers

PYTHON = os.environ["DLOG_KAFKA_QUIX"]


class Quix(java_workers.Counting):
    def test_each_click_is_counted_once(self):
        worker = [PYTHON, Path(__file__).with_name("quix_counts.py"), self.cluster.servers, self.cluster.folder]
        self.count_while_all_die([worker], seconds=0)
        topics = json.loads(self.dlog("topic", "list", "--output", "json"))
        self.assertEqual([topic["replicas"] for topic in topics if "changelog" in topic["name"]], [3])


if __name__ == "__main__":
    unittest.main()
