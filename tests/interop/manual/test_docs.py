"""The commands and programs of docs/grpc.md, kafka.md and operating/mirror-maker.md do what they say."""

import os
import re
import shutil
import subprocess
import sys
import unittest
from pathlib import Path

import nodes

ROOT = Path(__file__).resolve().parents[3]
DOCS = ROOT / "docs"


def blocks(page, kind):
    return re.findall(rf"^```{kind}\n(.*?)^```$", (DOCS / page).read_text(encoding="utf-8"), re.MULTILINE | re.DOTALL)


def whole(program):
    """Whether a program in Python isn't a part of a longer one."""
    return program.startswith("from ")


class Docs(unittest.TestCase):
    def test_every_command_prints_what_stands_there(self):
        commands, printed = blocks("grpc.md", "sh interop"), blocks("grpc.md", "text")
        self.assertEqual((len(commands), len(printed)), (2, 1))
        cluster = nodes.Nodes(1)
        try:
            environment = {name: value for name, value in os.environ.items() if name != "PYTHONPATH"}
            environment.update(DLOG_SERVER=cluster.servers, PYTHONIOENCODING="utf-8")
            script = "set -euo pipefail\n" + "".join(commands)
            ran = subprocess.run(
                ["bash", "-c", script], cwd=ROOT, env=environment, capture_output=True, timeout=300, check=False
            )
        finally:
            cluster.stop()
        self.assertEqual(ran.returncode, 0, ran.stderr.decode(errors="replace"))
        self.assertEqual(ran.stdout.decode(), printed[0])

    def run_script(self, script, servers):
        commands = 'set -euo pipefail; dlog() { "$DLOG_BIN" "$@"; }; python3() { "$PYTHON" "$@"; }; '
        environment = {**os.environ, "DLOG_SERVER": servers, "PYTHON": sys.executable}
        ran = subprocess.run(
            ["bash", "-c", commands + script], cwd=ROOT, env=environment, capture_output=True, timeout=300, check=False
        )
        self.assertEqual(ran.returncode, 0, ran.stderr.decode(errors="replace"))
        return ran.stdout.decode()

    def test_the_programs_for_kafka_print_what_the_page_says(self):
        cluster = nodes.Nodes(1)
        self.addCleanup(cluster.stop)
        nodes.dlog(cluster.servers, "topic", "create", "greetings")
        script = "".join(blocks("kafka.md", "sh interop"))
        programs = filter(whole, blocks("kafka.md", "python"))
        script += "".join(f"python3 - <<'END'\n{program}END\n" for program in programs)
        printed = self.run_script(script.replace("127.0.0.1:7411", cluster.servers), cluster.servers)
        self.assertEqual([printed], blocks("kafka.md", "text"))

    @unittest.skipUnless(shutil.which("kcat"), "kcat isn't installed")
    def test_a_pipe_copies_a_topic_as_the_page_says(self):
        # What the page calls old-kafka is a node as well.
        old, new = nodes.Nodes(1), nodes.Nodes(1)
        self.addCleanup(old.stop)
        self.addCleanup(new.stop)
        nodes.dlog(old.servers, "topic", "create", "orders", "--partitions", "6")
        lines = "".join(f"{number % 9}:{number}\n" for number in range(60)).encode()
        nodes.dlog(old.servers, "produce", "orders", "--key-separator", ":", "--header", "from=old", stdin=lines)
        [script] = blocks("operating/mirror-maker.md", "sh interop")
        self.run_script(script.replace("old-kafka:9092", old.servers), new.servers)
        before, after = (nodes.dlog(each.servers, "consume", "orders", "-f", "json") for each in (old, new))
        self.assertEqual(sorted(before.splitlines()), sorted(after.splitlines()))

    def test_the_page_for_migrating_shows_the_tested_properties(self):
        tested = (DOCS / "examples/kafka/mirror-maker.properties").read_text(encoding="utf-8")
        self.assertEqual(blocks("operating/mirror-maker.md", "properties"), [tested])

    def test_what_the_page_for_kafka_shows_stands_in_programs_that_run(self):
        def bare(text):
            return "\n".join(line.strip() for line in text.splitlines())

        programs = "\n".join(bare(file.read_text(encoding="utf-8")) for file in (DOCS / "examples/kafka").iterdir())
        for shown in blocks("kafka.md", "python"):
            self.assertTrue(whole(shown) or bare(shown) in programs, shown)


if __name__ == "__main__":
    unittest.main()
