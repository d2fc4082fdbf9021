"""A day of `dlog queue work` in ten minutes: deployments, a minute of failures, and a node that is killed."""

import collections
import json
import random
import subprocess
import time
import unittest

import nodes

SECONDS = 480
DEPLOY_EVERY = 30
FAILING = range(150, 210)
NODE_DOWN = range(360, 400)
# A job is its number and its seconds.
SCRIPT = "read n seconds; [ ! -e failing ] || exit 1; echo $n >>begun; sleep $seconds; echo $n >>done"


class Day(unittest.TestCase):
    def setUp(self):
        self.nodes = nodes.Nodes(3)
        self.addCleanup(self.nodes.stop)
        self.workers = []

    def dlog(self, line, stdin=b""):
        return nodes.dlog(self.nodes.servers, *line.split(), "--timeout", "60s", stdin=stdin)

    def deploy(self):
        """Replaces both workers."""
        for old in self.workers[-2:]:
            old.terminate()
        work = [nodes.DLOG, "queue", "work", "q", "--follow", "--jobs", "100", "--server", self.nodes.servers]
        for _ in range(2):
            worker = subprocess.Popen(
                [*work, "--", "sh", "-c", SCRIPT], cwd=self.nodes.folder, stderr=subprocess.DEVNULL
            )
            self.addCleanup(worker.wait)
            self.addCleanup(worker.kill)
            self.workers.append(worker)

    def counted(self, name):
        return collections.Counter(map(int, (self.nodes.folder / name).read_text().split()))

    def repeated(self):
        return [job for job, count in self.counted("begun").items() if count > 1]

    def jobs(self, *states):
        described = json.loads(self.dlog("queue describe q -o json"))
        return sum(described[state] for state in states)

    def test_every_job_succeeds_and_no_deployment_repeats_one(self):
        self.dlog("topic create jobs --partitions 3")
        self.dlog("queue create q --topic jobs")
        failing, lengths, began = self.nodes.folder / "failing", random.Random(1), time.monotonic()
        for second in range(SECONDS):
            time.sleep(max(0, began + second - time.monotonic()))
            if second % DEPLOY_EVERY == 0:
                self.deploy()
            if second == FAILING.start:
                failing.touch()
            elif second == FAILING.stop:
                failing.unlink()
            elif second == NODE_DOWN.start:
                self.assertEqual(self.repeated(), [])
                killed = self.nodes.kill_leader("jobs")
            elif second == NODE_DOWN.stop:
                self.nodes.start(killed)
            jobs = [b"%d %d\n" % (3 * second + each, lengths.randint(0, 40)) for each in range(3)]
            self.dlog("produce jobs", b"".join(jobs))

        dead = self.jobs("dead")
        self.assertGreater(dead, 0)
        self.dlog("queue retry q --dead")
        nodes.until(lambda: self.jobs("ready", "locked", "delayed", "dead") == 0, "all jobs are finished", pause=1)
        self.assertEqual(sorted(self.counted("done")), list(range(3 * SECONDS)))
        self.assertEqual({worker.wait(60) for worker in self.workers[:-2]}, {130})
        print(f"{3 * SECONDS} jobs, {dead} retried, {len(self.repeated())} repeated after the kill")


if __name__ == "__main__":
    unittest.main()
