"""Java, franz-go, librdkafka and HTTP workers in one queue, while each node is killed in turn.

A job's value is the number of the delivery that accepts it. Earlier ones release it, and 0 rejects.
A worker prints `held PARTITION OFFSET DELIVERY FROM_MS UNTIL_MS` before it sends its verdict, and
the same with `settled` once that is confirmed.
"""

import collections
import contextlib
import http.client
import itertools
import json
import os
import random
import subprocess
import sys
import threading
import time
import unittest
import urllib.request
from pathlib import Path
from typing import NamedTuple

import confluent_kafka
import nodes
from confluent_kafka import AcknowledgeType
from java_workers import JAVA, SECONDS

LOCK_MS = 10_000
REJECTED = 0


class Hold(NamedTuple):
    delivery: int
    got: int
    ends: int
    worker: str


def now_ms():
    return int(time.time() * 1000)


def verdict(value, delivery):
    return "reject" if int(value) == REJECTED else "accept" if delivery >= int(value) else "release"


def say(word, places):
    print("".join(f"{word} {' '.join(map(str, place))}\n" for place in places), end="", flush=True)


def librdkafka_worker(servers):
    settings = {"group.id": "q", "share.acknowledgement.mode": "explicit", "max.poll.records": 5, "log_level": 0}
    consumer = confluent_kafka.ShareConsumer({"bootstrap.servers": servers} | settings)
    consumer.subscribe(["t"])
    while True:
        jobs, got = list(consumer.poll(0.2)), now_ms()
        time.sleep(0.02)
        places = [(job.partition(), job.offset(), job.delivery_count(), got, now_ms()) for job in jobs]
        say("held", places)
        for job in jobs:
            consumer.acknowledge(job, AcknowledgeType[verdict(job.value(), job.delivery_count()).upper()])
        if jobs and (results := consumer.commit_sync(10)) and not any(results.values()):
            say("settled", places)


def http_worker(servers):
    def post(path, **body):
        url = f"http://{random.choice(servers.split(','))}/v1/queues/q/{path}"
        request = urllib.request.Request(url, json.dumps(body).encode(), {"Content-Type": "application/json"})
        with urllib.request.urlopen(request, timeout=60) as answer:
            return json.load(answer)

    while True:
        with contextlib.suppress(OSError, http.client.HTTPException):
            jobs, got = post("take?count=5&max_wait=1s")["jobs"], now_ms()
            time.sleep(0.02)
            for job in jobs:
                place = job["partition"], job["offset"], job["delivery"], got, now_ms()
                say("held", [place])
                [result] = post(verdict(job["value"], job["delivery"]), receipts=[job["receipt"]])["results"]
                say("settled", [place] * (result["result"] == "ok"))


def commands(servers, renew_ms=0):
    java, source = os.environ["DLOG_JAVA_CLIENTS"], Path(__file__).with_name("ShareWorker.java")
    go = f"{os.environ['DLOG_KAFKA_GO']}/client"
    return {
        "java": [*JAVA, "-cp", f"{java}/*", source, "t", "q", servers, str(renew_ms)],
        "franz-go": [go, "franz-go", "worker", "t", "q", f"bootstrap.servers={servers}"],
        **{
            name: [sys.executable, "-c", f"import long_queues; long_queues.{name}_worker('{servers}')"]
            for name in ("librdkafka", "http")
        },
    }


class Workers(unittest.TestCase):
    def setUp(self):
        self.cluster = nodes.Nodes(3)
        self.addCleanup(self.cluster.stop)
        self.workers, self.holds, self.settled = {}, collections.defaultdict(list), set()

    def dlog(self, line, stdin=b""):
        return nodes.dlog(self.cluster.servers, *line.split(), "--timeout", "60s", stdin=stdin)

    def start(self, name, command):
        process = subprocess.Popen(command, stdout=subprocess.PIPE, text=True, cwd=Path(__file__).parent)
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)
        self.workers[name] = process
        threading.Thread(target=self.listen, args=(process.stdout, name)).start()

    def listen(self, lines, name):
        with lines:
            for word, *numbers in map(str.split, lines):
                job, hold = tuple(map(int, numbers[:2])), Hold(*map(int, numbers[2:]), name)
                if word == "held":
                    self.holds[job].append(hold)
                else:
                    self.settled.add((job, hold))

    def is_drained(self):
        found = json.loads(self.dlog("queue describe q -o json"))
        return not any(found[state] for state in ("ready", "locked", "delayed", "dying", "lost"))


class Queue(Workers):
    def setUp(self):
        super().setUp()
        self.dlog("topic create t failed --partitions 6")
        self.dlog(f"queue create q --topic t --dead-letter failed --lock {LOCK_MS}ms --retry-delay 50ms")

    def all_work(self, producer):
        """Writes jobs until each worker has settled some more."""
        since = now_ms()

        def have_worked():
            for value in random.choices("1209", (80, 14, 3, 3), k=30):
                producer.produce("t", value, partition=random.randrange(6))
            producer.poll(0)
            self.assertEqual([name for name, process in self.workers.items() if process.poll() is not None], [])
            counts = collections.Counter(hold.worker for _, hold in self.settled.copy() if hold.got > since)
            return all(counts[name] >= 100 for name in self.workers)

        nodes.until(have_worked, "every worker settles jobs")

    def check(self, record, dead):
        job = record["partition"], record["offset"]
        holds = sorted(self.holds[job])
        verdicts = [verdict(record["value"], hold.delivery) for hold in holds]
        self.assertTrue("accept" in verdicts or job in dead, f"{job} is lost: {holds}")
        # No lock can have begun before its record was written.
        valid_until = record["timestamp"] + LOCK_MS
        for said, (hold, later) in zip(verdicts, itertools.pairwise(holds), strict=False):
            self.assertLess(hold.delivery, later.delivery, f"{job} has one delivery twice: {holds}")
            self.assertGreaterEqual(later.got, min(hold.ends, valid_until), f"{job} has two valid locks: {holds}")
            self.assertFalse(said != "release" and (job, hold) in self.settled and hold.ends < later.got, holds)

    def test_every_job_is_accepted_or_a_dead_letter(self):
        settings = {"bootstrap.servers": self.cluster.servers, "enable.idempotence": True, "log_level": 0}
        producer, deadline = confluent_kafka.Producer(settings), time.monotonic() + SECONDS
        for name, command in commands(self.cluster.servers).items():
            self.start(name, command)
        self.all_work(producer)
        for kills in itertools.count(1):
            killed = self.cluster.kill(f"n{kills % 3 + 1}")
            self.all_work(producer)
            self.cluster.start_again(killed)
            self.all_work(producer)
            if kills >= 3 and time.monotonic() > deadline:
                break
        self.assertEqual(producer.flush(60), 0)
        nodes.until(self.is_drained, "all jobs are finished")
        letters = [dict(map(dict.values, one["headers"])) for one in nodes.records(self.cluster.servers, "failed")]
        dead = {(int(one["__dlq.errors.partition"]), int(one["__dlq.errors.offset"])) for one in letters}
        records = nodes.records(self.cluster.servers, "t")
        for record in records:
            self.check(record, dead)
        shares = collections.Counter(hold.worker for holds in self.holds.values() for hold in holds)
        print(f"{kills} kills: {len(records)} jobs, {len(dead)} dead, {len(letters)} letters; {dict(shares)}")

    def test_java_renews_beyond_three_locks(self):
        self.dlog("queue alter q --lock 2s")
        self.dlog("produce t", b"1\n")
        self.start("java", commands(self.cluster.servers, renew_ms=7_000)["java"])
        nodes.until(lambda: json.loads(self.dlog("queue describe q -o json"))["locked"], "Java has the job")
        nodes.until(lambda: self.dlog("queue take q") or self.settled, "Java accepts it")
        self.assertEqual([hold.delivery for _, hold in self.settled], [1])
        self.assertTrue(self.is_drained())


if __name__ == "__main__":
    unittest.main()
