"""Spark streams one topic to another while each node dies in turn, and reads from a time. For `make integrations`."""

import os
import subprocess
import time
import unittest

import java_workers
import nodes
from kafka_transactions import Confluent

LIBRARIES = os.environ["DLOG_KAFKA_SPARK"]
OPENED = ("java.nio", "java.lang.invoke", "java.util", "sun.nio.ch", "sun.util.calendar")


class Spark(java_workers.Counting):
    def job(self, *arguments):
        *java, name = java_workers.compiled("SparkJobs", LIBRARIES, self.cluster.folder)
        options = [f"--add-opens=java.base/{package}=ALL-UNNAMED" for package in OPENED]
        options += ["-Xmx1g", f"-Djava.io.tmpdir={self.cluster.folder}"]
        return [*java, *options, name, self.cluster.servers, *arguments]

    def test_a_stream_copies_every_record(self):
        self.dlog("topic", "create", "copies", "--partitions", "2")
        job, written = self.start(self.job("copy", self.cluster.folder / "checkpoints")), []

        def write():
            values = [str(len(written) + number) for number in range(100)]
            self.dlog("produce", "clicks", stdin="\n".join(values).encode())
            written.extend(values)

        def wait_for_copies():
            self.wait(lambda: {it["value"] for it in self.records("copies")} == set(written), "all is copied", [job])

        write()
        wait_for_copies()
        for name in self.cluster.addresses:
            write()
            self.cluster.kill(name)
            write()
            wait_for_copies()
            self.cluster.start_again(name)
        job.communicate(b"stop", nodes.READY_WITHIN)
        self.assertEqual(job.returncode, 0)

    def test_a_time_after_all_records_of_one_partition(self):
        writer, hour_ago = Confluent(self.cluster.servers, "writer"), int(time.time() - 3600) * 1000
        writer.begin()
        writer.producer.produce("clicks", b"old", partition=1, timestamp=hour_ago)
        for second in range(200):
            writer.producer.produce("clicks", str(second), partition=0, timestamp=hour_ago + 1000 * second)
        writer.commit()
        nodes.until(lambda: len(self.records("clicks")) == 201, "the transaction is committed")
        ran = subprocess.run(self.job("since", str(hour_ago + 150_000)), capture_output=True, text=True, timeout=300)
        self.assertEqual(ran.stdout.split(), [str(second) for second in range(150, 200)], ran.stderr[-3000:])


if __name__ == "__main__":
    unittest.main()
