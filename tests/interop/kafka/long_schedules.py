"""Ordered and delayed jobs, for Java's and librdkafka's share consumers, while nodes are killed.

The workers are those of long_queues.py, and know nothing of order or time.
"""

import collections
import json
import random
import re
import time
import unittest
import urllib.error
import urllib.request
from pathlib import Path

import confluent_kafka
import long_queues
import nodes
from long_queues import now_ms

JOBS, KEYS = 10_000, 100
DAY_MS = 86_400_000
DELIVER_AT = "dlog.deliver.at"


def due_ms(record):
    return int(record["headers"][0]["value"]) if record["headers"] else 0


class Schedules(long_queues.Workers):
    def producer(self):
        settings = {"enable.idempotence": True, "compression.type": "lz4", "log_level": 0}
        return confluent_kafka.Producer({"bootstrap.servers": self.cluster.servers} | settings)

    def work_through_kills(self):
        """Kills a node after each tenth of the jobs. Returns the records, each with its first delivery."""
        for name in "java", "librdkafka":
            for number in range(2):
                self.start(f"{name}-{number}", long_queues.commands(self.cluster.servers)[name])
        began = time.monotonic()
        for tenth in range(1, 11):
            nodes.until(lambda tenth=tenth: len(self.holds) >= tenth * JOBS // 10, "the workers go on")
            if tenth < 10:
                self.cluster.start_again(self.cluster.kill(f"n{tenth % 3 + 1}"))
        nodes.until(self.is_drained, "all jobs are finished")
        records = nodes.records(self.cluster.servers, "t")
        shares = collections.Counter(hold.worker[:-2] for holds in self.holds.values() for hold in holds)
        print(f"9 kills: {len(records)} jobs in {time.monotonic() - began:.0f} s; deliveries: {dict(shares)}")
        self.assertEqual((len(records), sorted(shares)), (JOBS, ["java", "librdkafka"]))
        return [(one, min(hold.got for hold in self.holds[one["partition"], one["offset"]])) for one in records]

    def test_the_jobs_of_each_key_come_in_order(self):
        self.dlog("topic create t --partitions 16")
        self.dlog("queue create q --topic t --ordered --lock 10s --retry-delay 20ms --deliveries 100")
        producer = self.producer()
        for number in range(JOBS):
            # One in fifty fails once.
            producer.produce("t", "2" if number % 50 == 7 else "1", key=str(random.randrange(KEYS)))
        self.assertEqual(producer.flush(60), 0)
        by_key = collections.defaultdict(list)
        for record, got in self.work_through_kills():
            by_key[record["key"]].append((record["offset"], got))
        for key, jobs in by_key.items():
            times = [got for _, got in sorted(jobs)]
            self.assertEqual(times, sorted(set(times)), f"the jobs of key {key} are out of order")

    def test_no_delayed_job_is_early(self):
        self.dlog("topic create t --partitions 6")
        self.dlog("queue create q --topic t --delay-max 1h --lock 10s --retry-delay 20ms --deliveries 100")
        producer = self.producer()
        for number in range(JOBS):
            headers = {DELIVER_AT: str(now_ms() + random.randrange(90_000))} if number % 10 else None
            producer.produce("t", "1", key=str(random.randrange(KEYS)), headers=headers)
        self.assertEqual(producer.flush(60), 0)
        self.assertEqual([one for one, got in self.work_through_kills() if got < due_ms(one)], [])


class Million(unittest.TestCase):
    def post(self, path, body=None):
        url = f"http://{self.cluster.addresses[self.asked]}/v1/queues/q/{path}"
        request = urllib.request.Request(url, json.dumps(body or {}).encode(), {"Content-Type": "application/json"})
        with urllib.request.urlopen(request, timeout=60) as answer:
            return json.load(answer)

    def dlog(self, line, stdin=b""):
        return nodes.dlog(self.cluster.servers, *line.split(), "--timeout", "60s", stdin=stdin)

    def peak_mib(self):
        statuses = [Path(f"/proc/{process.pid}/status").read_text() for process in self.cluster.processes.values()]
        return max(int(re.search(r"VmHWM:\s*(\d+)", status)[1]) >> 10 for status in statuses)

    def finish(self, value):
        """Writes an undelayed job to each partition, and takes until all have come."""
        for partition in range(6):
            self.dlog(f"produce t -p {partition}", value.encode())
        seen = set()
        while len(seen) < 6:
            try:
                jobs = self.post("take?count=1000&max_wait=5s")["jobs"]
            except urllib.error.HTTPError as error:
                # A take that passes delayed jobs for long asks to be repeated.
                self.assertIn("no jobs that are due", error.read().decode())
                continue
            self.assertLessEqual({job["value"] for job in jobs}, {value})
            seen.update(job["partition"] for job in jobs)
            self.post("accept", {"receipts": [job["receipt"] for job in jobs]})

    def test_so_many_waiting_jobs_fit_on_small_nodes_and_outlast_a_failover_and_a_restore(self):
        self.cluster, self.asked = nodes.Nodes(3, lambda _: ("--memory", "512MiB")), "n1"
        self.addCleanup(self.cluster.stop)
        self.dlog("topic create t --partitions 6")
        self.dlog("queue create q --topic t --delay-max 7d")
        producer = confluent_kafka.Producer({"bootstrap.servers": self.cluster.servers, "enable.idempotence": True})
        for number in range(1_000_000):
            producer.produce("t", "1", headers={DELIVER_AT: str(now_ms() + DAY_MS + random.randrange(5 * DAY_MS))})
            if number % 50_000 == 49_999:
                self.assertEqual(producer.flush(60), 0)
        began = time.monotonic()
        self.finish("behind them")
        print(f"The first takes passed them in {time.monotonic() - began:.0f} s.")
        peaks, pauses = [self.peak_mib()], []
        # One of them is the coordinator.
        for name, self.asked in ("n1", "n2"), ("n2", "n3"), ("n3", "n1"):
            began = time.monotonic()
            self.cluster.kill(name)
            self.finish(f"without {name}")
            pauses.append(round(time.monotonic() - began, 1))
            self.cluster.start_again(name)
            self.dlog("cluster health --wait")
            peaks.append(self.peak_mib())
        found = json.loads(self.dlog("queue describe q -o json"))
        print(f"A node's peak is {max(peaks)} MiB. After the death of each node, jobs came within {pauses} s.")
        self.assertEqual((found["delayed"], found["ready"], found["full"]), (1_000_000, 0, False))
        self.assertLess(max(peaks), 512)

        saved, target = self.cluster.folder / "saved", nodes.Nodes(1, lambda _: ("--memory", "512MiB"))
        self.addCleanup(target.stop)
        self.dlog(f"cluster backup {saved}")
        self.cluster, self.asked = target, "n1"
        self.dlog(f"cluster restore {saved}")
        self.finish("after the restore")
        self.assertEqual(json.loads(self.dlog("queue describe q -o json"))["delayed"], 1_000_000)
        self.assertLess(self.peak_mib(), 512)


if __name__ == "__main__":
    unittest.main()
