"""librdkafka's share consumer, alone and beside `dlog queue`, on a closed cluster."""

import json
import time
import unittest
import urllib.request

import confluent_kafka
import nodes
from confluent_kafka import AcknowledgeType


class Queues(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.nodes = nodes.SecuredNodes(3, with_certs=True)
        cls.addClassCleanup(cls.nodes.stop)
        cls.nodes.admin("topic create app.jobs app.failed app.late --partitions 1")
        cls.settings = cls.nodes.user("app", "--read app.* --write app.*")

    def worker(self, queue, topic, login=None):
        settings = {"group.id": queue, "share.acknowledgement.mode": "explicit", "max.poll.records": 4}
        consumer = confluent_kafka.ShareConsumer((login or self.settings) | settings)
        self.addCleanup(consumer.close)
        consumer.subscribe([topic])
        return consumer

    def poll(self, worker):
        jobs = []
        nodes.until(lambda: jobs.extend(worker.poll(0.2)) or jobs, "the worker gets jobs", pause=0)
        return jobs

    def take(self, flags):
        return [json.loads(line) for line in self.nodes.admin(f"queue take app.mixed {flags}").splitlines()]

    def test_both_kinds_of_workers_share_a_partition(self):
        self.nodes.admin("produce app.jobs --compression lz4", b"0\n1\n2\n3\n4\n5\n")
        self.nodes.admin("queue create app.mixed --topic app.jobs --dead-letter app.failed --lock 1h --retry-delay 0s")
        own, worker = self.take("-n 2"), self.worker("app.mixed", "app.jobs")
        jobs = self.poll(worker)
        self.assertEqual([(job.value(), job.delivery_count()) for job in jobs], [(b"%d" % n, 1) for n in range(2, 6)])
        for job, verdict in zip(jobs, ("ACCEPT", "RELEASE", "REJECT", "ACCEPT"), strict=True):
            worker.acknowledge(job, AcknowledgeType[verdict])
        self.assertEqual(list(worker.commit_sync().values()), [None])
        self.assertEqual([(job["value"], job["delivery"]) for job in self.take("-n 9")], [("3", 2)])
        self.nodes.admin(f"queue release app.mixed {own[0]['receipt']}")
        self.assertEqual([(job.value(), job.delivery_count()) for job in self.poll(worker)], [(b"0", 2)])
        self.assertEqual(self.nodes.admin("consume app.failed --follow -n 1"), "4\n")
        worker.close()
        self.assertEqual([(job["value"], job["delivery"]) for job in self.take("--max-wait 20s")], [("0", 3)])

    def test_a_consumer_makes_a_queue_that_begins_at_the_end(self):
        self.nodes.admin("produce app.late", b"old\n")
        worker = self.worker("app.new", "app.late")

        def has_topic():
            worker.poll(0.2)
            return "app.new" in self.nodes.admin("queue list") and "app.late" in self.nodes.admin(
                "queue describe app.new"
            )

        nodes.until(has_topic, "the queue has the topic")
        self.nodes.admin("produce app.late", b"new\n")
        self.assertEqual([job.value() for job in self.poll(worker)], [b"new"])

    def fetches(self):
        lines = []
        for command in self.nodes.commands.values():
            ops = command[command.index("--ops-listen") + 1]
            with urllib.request.urlopen(f"http://{ops}/metrics", timeout=60) as page:
                lines += [line for line in page if line.startswith(b'dlog_kafka_requests_total{api="ShareFetch"}')]
        return sum(float(line.split()[1]) for line in lines)

    def test_a_fetch_over_the_quota_waits_for_it(self):
        login = self.nodes.user("slow", "--read slow.* --group slow.*")
        self.nodes.admin("user quota slow --consume 10KiB")
        self.nodes.admin("topic create slow.jobs --partitions 1")
        self.nodes.admin("queue create slow.queue --topic slow.jobs")
        self.nodes.admin("produce slow.jobs", b"x" * 60_000)
        worker, before = self.worker("slow.queue", "slow.jobs", login), self.fetches()
        worker.acknowledge(self.poll(worker)[0], AcknowledgeType.ACCEPT)
        first, began = self.fetches(), time.monotonic()
        self.nodes.admin("produce slow.jobs", b"next")
        worker.acknowledge(self.poll(worker)[0], AcknowledgeType.ACCEPT)
        self.assertGreater(first, before)
        self.assertLess(self.fetches() - first, 5, f"in {time.monotonic() - began:.1f} s")


if __name__ == "__main__":
    unittest.main()
