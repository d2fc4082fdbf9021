"""franz-go, and Confluent's serializers and converters for Java, use the registry of the nodes."""

import base64
import json
import shutil
import subprocess
import unittest

from confluent.cases import CASES
from nodes import Nodes, dlog
from other_registries import build_go_client
from test_schemas_java import JARS, RECORDED, judge


class Clients(unittest.TestCase):
    def setUp(self):
        self.nodes = Nodes(3)
        self.addCleanup(self.nodes.stop)
        self.urls = [f"http://{address}" for address in self.nodes.addresses.values()]

    @unittest.skipUnless(shutil.which("go"), "Go is missing")
    def test_franz_go(self):
        subprocess.run([build_go_client(self.nodes.folder), "check", self.urls[0]], check=True, timeout=300)

    @unittest.skipUnless(JARS, "DLOG_CONFLUENT is not set")
    def test_java_writes_what_it_does_with_its_own_registry_and_finds_its_schemas_again(self):
        def data(result):
            return [base64.b64decode(record["java"])[5:] for record in result["records"]]

        # A case adds a column without a default.
        dlog(self.nodes.servers, "schema", "config", "--compatibility", "NONE")
        first = judge(CASES, f"-Dregistry={self.urls[0]}")
        self.assertEqual(data(first), data(json.loads(RECORDED.read_text())))
        # Now a converter has to look its schema up, and nothing can be added.
        dlog(self.nodes.servers, "schema", "config", "--mode", "READONLY")
        self.assertEqual(judge(CASES, f"-Dregistry={self.urls[1]}", "-DlooksUp=true"), first)
