"""kafka-python's own tests of consumers and groups, as its sources bring them. For `make kafka`."""

import os
import shutil
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

import kafka
import nodes
from kafka_clients import TIMEOUT

# What their fixtures take a running broker for. The archive lacks it.
SERVICE = """
class ExternalService:
    def __init__(self, host, port):
        self.host, self.port = host, port

    def stop(self):
        pass


SpawnedService = None
"""
VERSION = "3.9.0"
LEFT_OUT = {
    "test_kafka_version_infer": "dlog answers all that Kafka 4.1 does, so 4.1 is what they find",
}


@unittest.skipUnless(os.environ.get("DLOG_KAFKA_LONG"), "only make kafka has the time")
class KafkaPythonsOwnTests(unittest.TestCase):
    def setUp(self):
        folder = tempfile.TemporaryDirectory(prefix="dlog-kafka-python.")
        self.addCleanup(folder.cleanup)
        self.folder = Path(folder.name)
        archive = f"kafka-python=={kafka.__version__}"
        self.pip("download", "--no-deps", "--no-binary", ":all:", "--dest", folder.name, archive)
        self.pip("install", "--target", self.folder / "tools", "pytest==9.2.0", "pytest-timeout==2.4.0")
        [archive] = self.folder.glob("*.tar.gz")
        shutil.unpack_archive(archive, self.folder)
        self.sources = archive.with_name(archive.name.removesuffix(".tar.gz"))
        (self.sources / "test" / "__init__.py").touch()
        (self.sources / "test" / "service.py").write_text(SERVICE)
        (self.sources / "servers" / VERSION / "kafka-bin").mkdir(parents=True)

    def pip(self, *arguments):
        subprocess.run([sys.executable, "-m", "pip", "--quiet", *arguments], check=True, timeout=10 * TIMEOUT)

    def test_they_pass(self):
        cluster = nodes.Nodes(3)
        self.addCleanup(cluster.stop)
        environment = {
            **os.environ,
            "KAFKA_URI": f"kafka://{cluster.addresses['n1']}",
            "KAFKA_VERSION": VERSION,
            "PYTHONPATH": str(self.folder / "tools"),
        }
        command = [sys.executable, "-m", "pytest", "--quiet", "--tb=short", "--show-capture=no", "--disable-warnings"]
        tests = ["test/integration/test_consumer_integration.py", "test/integration/test_admin_integration.py"]
        # Of those about topics and settings, test_kafka_admin.py has its own.
        chosen = " and ".join(["(test_consumer_integration or group)", *(f"not {name}" for name in LEFT_OUT)])
        ran = subprocess.run(
            [*command, *tests, "-k", chosen],
            cwd=self.sources,
            env=environment,
            capture_output=True,
            timeout=1800,
            check=False,
        )
        said = ran.stdout.decode(errors="replace")
        self.assertEqual(ran.returncode, 0, said)
        [summary] = [line for line in said.splitlines() if " passed" in line]
        print(f"kafka-python's own tests: {summary}", flush=True)


if __name__ == "__main__":
    unittest.main()
