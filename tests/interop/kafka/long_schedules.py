"""Ordered and delayed jobs, for Java's and librdkafka's share consumers, while nodes are killed.

The workers are those of long_queues.py, and know nothing of order or time.
"""

import collections
import json
import random
import subprocess
import time
import unittest
import urllib.request

import confluent_kafka
import long_queues
import nodes
from long_queues import now_ms

JOBS, KEYS = 10_000, 100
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

    def post(self, path, body=None):
        url = f"http://{self.cluster.addresses['n1']}/v1/queues/q/{path}"
        request = urllib.request.Request(url, json.dumps(body or {}).encode(), {"Content-Type": "application/json"})
        with urllib.request.urlopen(request, timeout=60) as answer:
            return json.load(answer)

    def warnings(self):
        self.assertEqual(self.post("take")["jobs"], [])
        command = [nodes.DLOG, "cluster", "health", "-o", "json", "--server", self.cluster.servers]
        health = json.loads(subprocess.run(command, capture_output=True, check=False).stdout)
        return [reason["code"] for reason in health["reasons"] if reason["code"].startswith("queue_")]

    def test_at_the_limit_of_waiting_jobs_none_is_lost(self):
        self.dlog("topic create t --partitions 6")
        self.dlog("queue create q --topic t --delay-max 1h")
        producer, first_ms = self.producer(), now_ms() + 100_000
        for code in "queue_half_full", "queue_full":
            for _ in range(100_000):
                producer.produce("t", "1", headers={DELIVER_AT: str(first_ms + random.randrange(10_000))})
            self.assertEqual(producer.flush(60), 0)
            nodes.until(lambda code=code: self.warnings() == [code], f"health has {code}")
        print(f"It is full with {json.loads(self.dlog('queue describe q -o json'))['delayed']} waiting jobs.")
        seen = set()
        while len(seen) < 200_000:
            self.assertLess(now_ms(), first_ms + 300_000, f"only {len(seen)} jobs have come")
            jobs = self.post("take?count=1000&max_wait=5s")["jobs"]
            self.assertEqual([job for job in jobs if now_ms() < due_ms(job) or job["delivery"] > 1], [])
            self.post("accept", {"receipts": [job["receipt"] for job in jobs]})
            seen.update((job["partition"], job["offset"]) for job in jobs)
        self.assertTrue(self.is_drained())


if __name__ == "__main__":
    unittest.main()
