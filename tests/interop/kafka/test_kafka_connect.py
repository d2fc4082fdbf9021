"""Kafka Connect with two workers, one of which dies: a file goes through a topic into another. For `make kafka`."""

import json
import os
import subprocess
import tempfile
import time
import unittest
import urllib.request
from pathlib import Path

import nodes
from kafka_clients import TIMEOUT

# The class path of Connect.
LIBRARIES = os.environ.get("DLOG_KAFKA_CONNECT")
SETTINGS = """
bootstrap.servers={servers}
group.id=workers
key.converter=org.apache.kafka.connect.storage.StringConverter
value.converter=org.apache.kafka.connect.storage.StringConverter
offset.storage.topic=connect-offsets
config.storage.topic=connect-configs
status.storage.topic=connect-status
offset.flush.interval.ms=1000
scheduled.rebalance.max.delay.ms=3000
listeners=http://127.0.0.1:{port}
plugin.discovery=service_load
"""


@unittest.skipUnless(LIBRARIES, "only make kafka brings Kafka Connect")
class Connect(unittest.TestCase):
    def setUp(self):
        self.cluster = nodes.Nodes(3)
        self.addCleanup(self.cluster.stop)
        folder = tempfile.TemporaryDirectory(prefix="dlog-connect.")
        self.addCleanup(folder.cleanup)
        self.folder = Path(folder.name)

    def start_worker(self, port):
        settings = self.folder / f"{port}.properties"
        settings.write_text(SETTINGS.format(servers=self.cluster.servers, port=port))
        main = "org.apache.kafka.connect.cli.ConnectDistributed"
        command = ["java", "-Xmx384m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", LIBRARIES, main, settings]
        with open(self.folder / f"{port}.log", "wb") as log:
            worker = subprocess.Popen(command, stdout=log, stderr=log)
        self.addCleanup(worker.wait)
        self.addCleanup(worker.kill)
        return worker

    def ask(self, port, path, body=None):
        """What a worker answers; `None` while it doesn't."""
        data = body and json.dumps(body).encode()
        request = urllib.request.Request(f"http://127.0.0.1:{port}{path}", data, {"Content-Type": "application/json"})
        try:
            with urllib.request.urlopen(request, timeout=TIMEOUT) as answer:
                return json.load(answer)
        except OSError:
            return None

    def until(self, holds, what):
        deadline = time.monotonic() + 5 * TIMEOUT
        while not holds():
            self.assertLess(time.monotonic(), deadline, what)
            time.sleep(0.5)

    def test_a_file_passes_through_though_a_worker_dies(self):
        nodes.dlog(self.cluster.servers, "topic", "create", "lines", "--partitions", "4")
        source, sink = self.folder / "source.txt", self.folder / "sink.txt"
        source.write_text("".join(f"{number}\n" for number in range(500)))
        ports = nodes.free_ports(2)
        workers = [self.start_worker(port) for port in ports]
        self.until(lambda: all(self.ask(port, "/connectors") == [] for port in ports), "both workers answer")
        file = "org.apache.kafka.connect.file.FileStream"
        for name, settings in {
            "source": {"connector.class": f"{file}SourceConnector", "file": str(source), "topic": "lines"},
            "sink": {"connector.class": f"{file}SinkConnector", "file": str(sink), "topics": "lines", "tasks.max": "2"},
        }.items():
            # Workers that are just sharing their tasks out refuse it.
            made = {"name": name, "config": settings}
            known = lambda name=name: name in (self.ask(ports[0], "/connectors") or [])  # noqa: E731
            self.until(lambda made=made, known=known: known() or self.ask(ports[0], "/connectors", made), name)
        read = lambda: set(sink.read_text().splitlines()) if sink.exists() else set()  # noqa: E731
        self.until(lambda: len(read()) == 500, "all lines have passed")
        workers[1].kill()
        with source.open("a") as file:
            file.writelines(f"{number}\n" for number in range(500, 1000))
        self.until(lambda: read() == {str(number) for number in range(1000)}, "the other worker goes on")


if __name__ == "__main__":
    unittest.main()
