"""dlog reads what Confluent's serializers and converters for Java write, and they read what it writes.

Both sides' bytes are recorded. With their jars in DLOG_CONFLUENT, Java judges and records them anew.
"""

import base64
import json
import os
import subprocess
import unittest
from decimal import Decimal
from pathlib import Path

from confluent.cases import CASES
from nodes import Nodes, dlog, records
from registry import registration

FOLDER = Path(__file__).parent / "confluent"
RECORDED = FOLDER / "recorded.json"
JARS = os.environ.get("DLOG_CONFLUENT")


def judge(cases, *properties):
    command = ["java", *properties, "-cp", f"{JARS}/*", FOLDER / "Judge.java"]
    return json.loads(subprocess.check_output(command, input=json.dumps(cases, default=str).encode(), timeout=600))


def exact(value):
    """The same with decimals in place of floats."""
    if isinstance(value, dict):
        return {name: exact(inner) for name, inner in value.items()}
    return Decimal(repr(value)) if isinstance(value, float) else value


class Java(unittest.TestCase):
    maxDiff = None

    def setUp(self):
        self.nodes = Nodes(1, lambda _: ["--auto-create-topics"])
        self.addCleanup(self.nodes.stop)

    def dlog(self, line, stdin=b""):
        return dlog(self.nodes.servers, *line.split(), "--timeout", "60s", stdin=stdin)

    def stored(self, topic):
        values = (record["value"] for record in records(self.nodes.servers, topic))
        return [base64.b64encode(it.encode()).decode() if isinstance(it, str) else it["base64"] for it in values]

    def test_each_reads_what_the_other_writes(self):
        java = judge(CASES) if JARS else json.loads(RECORDED.read_text())
        theirs = java["records"]
        self.dlog("produce _schemas --format json", b"".join(registration(**schema) for schema in java["schemas"]))
        lines = "\n".join(json.dumps({"value": {"base64": record["java"]}}) for record in theirs)
        self.dlog("produce java --format json", lines.encode())

        printed = self.dlog("consume java --decode --typed").splitlines()
        for case, record, line in zip(CASES, theirs, printed, strict=True):
            if case["kind"] == "JSON":
                self.assertEqual(line, base64.b64decode(record["java"])[5:])
            else:
                self.assertEqual(json.loads(line, parse_float=Decimal), exact(case["typed"]), case["topic"])

        for topic, flag in ("plain", ""), ("typed", "--typed"):
            self.dlog(f"produce {topic} --format json", self.dlog(f"consume java --decode -f json {flag}"))
        ours = [set(pair) for pair in zip(self.stored("plain"), self.stored("typed"), strict=True)]
        in_avro = [(record, own) for record, own in zip(theirs, ours, strict=True) if "avro_json" in record]
        for record, _ in in_avro:
            number = int.from_bytes(base64.b64decode(record["java"])[1:5], "big")
            self.dlog(f"produce dumped --schema {number} --avro-json", record["avro_json"].encode())
        for (_, own), dumped in zip(in_avro, self.stored("dumped"), strict=True):
            own.add(dumped)

        # Only bytes that differ from Java's own need its verdict.
        others = [sorted(own - {record["java"]}) for record, own in zip(theirs, ours, strict=True)]
        if JARS:
            judge([case | {"ours": own} for case, own in zip(CASES, others, strict=True)])
            java["records"] = [record | {"ours": own} for record, own in zip(theirs, others, strict=True)]
            RECORDED.write_text(json.dumps(java, indent=1) + "\n")
        self.assertEqual(others, [record["ours"] for record in java["records"]])
