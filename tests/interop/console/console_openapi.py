"""openapi.json and third-party tools: one validates every response against it, another generates a client."""

import base64
import os
import subprocess
import sys
import unittest

from nodes import Nodes, dlog


class OpenApi(unittest.TestCase):
    def setUp(self):
        self.nodes = Nodes(1)
        self.addCleanup(self.nodes.stop)
        self.base = f"http://{self.nodes.servers}"
        self.description = f"{self.base}/v1/openapi.json"

    def tool(self, *command):
        ran = subprocess.run(command, cwd=self.nodes.folder, capture_output=True, text=True, timeout=600, check=False)
        self.assertEqual(ran.returncode, 0, ran.stdout + ran.stderr)
        return ran.stdout

    def test_schemathesis_finds_every_answer_as_described(self):
        # The description's examples exist, so that there are more answers than 404.
        dlog(self.nodes.servers, "topic", "create", "greetings")
        dlog(self.nodes.servers, "produce", "greetings", stdin=b"hello\n")
        dlog(self.nodes.servers, "consume", "greetings", "--group", "billing")
        dlog(self.nodes.servers, "queue", "create", "thumbnails", "--topic", "greetings")
        # A timeout of 1 ms is rightly answered with 503, and topics of 10,000 partitions take long.
        (self.nodes.folder / "schemathesis.toml").write_text('[parameters]\ntimeout = "30s"\ndry_run = "true"\n')
        checks = "not_a_server_error,status_code_conformance,content_type_conformance,response_headers_conformance"
        checks += ",response_schema_conformance,unsupported_method"
        phases, examples = ("examples,fuzzing", "5")
        if os.environ.get("DLOG_TEST_FULL"):
            phases, examples = ("examples,coverage,fuzzing", "15")
        options = ["--checks", checks, "--phases", phases, "--max-examples", examples, "--seed", "1"]
        said = self.tool(
            "schemathesis", "run", self.description, "--url", self.base, "--suppress-health-check", "all", *options
        )
        print(*(f"Schemathesis: {line.strip()}" for line in said.splitlines() if " generated, " in line))

    def test_a_generated_client_writes_and_reads_a_thousand_records(self):
        self.tool("openapi-python-client", "generate", "--url", self.description, "--meta", "none", "--fail-on-warning")
        sys.path.append(str(self.nodes.folder))
        from dlog_client import Client
        from dlog_client.api.default import create_topic, read_records, write_records
        from dlog_client.models import Binary, NewRecord, NewTopic

        def value(number):
            return f"text {number} ü" if number % 2 else Binary(base64.b64encode(b"\xff\0%d" % number).decode())

        with Client(self.base) as client:
            self.assertTrue(create_topic.sync(client=client, body=NewTopic("made", partitions=3)).created)
            records = [NewRecord(key=str(number), value=value(number)) for number in range(1000)]
            results = write_records.sync("made", client=client, body=records).results
            read, start = [], "earliest"
            while (page := read_records.sync("made", client=client, from_=start)).records:
                read += [(one.partition, one.offset, one.key, one.value) for one in page.records]
                start = page.next_
        sent = [(at.partition, at.offset, one.key, one.value) for at, one in zip(results, records, strict=True)]
        self.assertEqual(sorted(read), sorted(sent))
