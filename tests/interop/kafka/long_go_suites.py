"""The integration tests of franz-go and sarama that franz-go.txt and sarama.txt list. For `make kafka`."""

import json
import os
import subprocess
import unittest
import urllib.request
from pathlib import Path

import kafka_transactions
import nodes

HERE = Path(__file__).parent
# What scripts/fetch/kafka-go.sh --suites has built. The tests' logs go there too.
FOLDER = Path(os.environ["DLOG_KAFKA_GO"])
# sarama's tests expect five brokers behind Toxiproxy, at these addresses.
SARAMA_BROKERS = {f"n{number}": f"127.0.0.1:{29090 + number}" for number in range(1, 6)}


def listed(suite):
    lines = (HERE / f"{suite}.txt").read_text().splitlines()
    return [name for line in lines if not line.startswith("#") for name in line.split()]


class Suites(unittest.TestCase):
    def run_suite(self, suite, variables):
        names = listed(suite)
        pattern = "|".join("/".join(f"^{part}$" for part in name.split("/")) for name in names)
        log = FOLDER / f"{suite}.log"
        with log.open("wb") as out:
            command = [FOLDER / suite, "-test.v", "-test.timeout=30m", f"-test.run={pattern}"]
            ran = subprocess.run(command, env={**os.environ, **variables}, stdout=out, stderr=out, check=False)
        # The exit code is also 0 if a test skips itself, or no longer exists.
        printed = log.read_text(errors="replace")
        not_passed = [name for name in names if f"--- PASS: {name} " not in printed]
        self.assertEqual((not_passed, ran.returncode), ([], 0), f"see {log}")
        print(f"{len(names)} of {suite}'s own tests pass", flush=True)

    def test_franz_go(self):
        cluster = nodes.Nodes(3)
        self.addCleanup(cluster.stop)
        # Its tests give up if the first coordinators take long to start.
        kafka_transactions.coordinator(cluster, "any")
        nodes.dlog(cluster.servers, "cluster", "health", "--wait", "--timeout", "100s")
        bounds = {"KGO_TEST_RECORDS": "20000", "KGO_TEST_MAX_TOPIC_PARTS": "7"}
        self.run_suite("franz-go", {"KGO_SEEDS": cluster.servers, **bounds})

    def test_sarama(self):
        [port] = nodes.free_ports(1)
        with (FOLDER / "toxiproxy.log").open("wb") as log:
            command = [FOLDER / "toxiproxy", "-host", "127.0.0.1", "-port", str(port)]
            toxiproxy = subprocess.Popen(command, stdout=log, stderr=log)
        self.addCleanup(toxiproxy.wait)
        self.addCleanup(toxiproxy.kill)
        cluster = nodes.Nodes(5, flags=lambda name: ["--advertise", SARAMA_BROKERS[name]])
        self.addCleanup(cluster.stop)
        nodes.until(lambda: not nodes.is_free(port), "Toxiproxy listens")
        proxies = [
            {"name": f"kafka{name[1:]}", "listen": address, "upstream": cluster.addresses[name]}
            for name, address in SARAMA_BROKERS.items()
        ]
        address = f"http://127.0.0.1:{port}"
        urllib.request.urlopen(f"{address}/populate", json.dumps(proxies).encode(), timeout=60).close()
        self.run_suite("sarama", {"TOXIPROXY_ADDR": address, "KAFKA_VERSION": "4.3.0"})


if __name__ == "__main__":
    unittest.main()
