"""KafkaJS repeats no request of a transaction, so no coordinator may refuse one that is on time."""

import json
import os
import subprocess
import unittest
from pathlib import Path

import nodes


class Transactions(unittest.TestCase):
    def setUp(self):
        self.cluster = nodes.Nodes(3)
        self.addCleanup(self.cluster.stop)
        self.dlog("topic", "create", "t", "--partitions", "3")
        command = ["node", Path(__file__).with_name("kafkajs_transactions.js"), self.cluster.servers]
        environment = {**os.environ, "NODE_PATH": os.environ["DLOG_KAFKA_NODE"]}
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
        self.program = subprocess.Popen(command, env=environment, **pipes)
        self.addCleanup(self.program.communicate)
        self.addCleanup(self.program.kill)

    def dlog(self, *arguments):
        command = [nodes.DLOG, *arguments, "--server", self.cluster.servers, "--timeout", "60s"]
        return subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True).stdout

    def step(self, line):
        print(line, file=self.program.stdin, flush=True)
        self.assertEqual(self.program.stdout.readline().strip(), "ok", line)

    def test_it_commits_with_offsets_on_a_new_cluster_and_across_drains(self):
        self.step("send 0")
        self.step("commit 0")
        # Each node in turn, so that both coordinators move while a transaction is open.
        for number, node in enumerate(self.cluster.addresses, 1):
            self.step(f"send {number}")
            self.dlog("node", "drain", node, "--wait")
            self.step(f"commit {number}")
            self.dlog("node", "undrain", node, "--wait")
        self.assertEqual(sorted(self.dlog("consume", "t").split()), sorted("0123" * 3))
        group = json.loads(self.dlog("group", "describe", "g", "-o", "json"))
        self.assertEqual([position["committed"] for position in group["positions"]], [3])
