"""Measures `dlog mirror run` beside MirrorMaker 2: `make bench SUITE=mirror`.

Both copy records of 1 KiB in six partitions from one Kafka broker to one new node.
"""

import argparse
import contextlib
import json
import os
import re
import statistics
import tempfile
import time
from pathlib import Path

import confluent_kafka
import real_kafka
from confluent_kafka.admin import AdminClient, NewTopic
from kafka_clients import TIMEOUT
from measure_transactions import FAST_JAVA
from nodes import DLOG, Nodes, dlog, until

TOPIC, PARTITIONS, RECORD_BYTES = "bulk", 6, 1024
OWN_TOPICS = (
    "config.storage",
    "offset.storage",
    "status.storage",
    "checkpoints.topic",
    "offset-syncs.topic",
    "heartbeats.topic",
)
# One replica, and for speed large batches and Kafka's default for the translation of offsets.
TUNED = [f"{topic}.replication.factor=1" for topic in OWN_TOPICS]
TUNED += ["replication.factor=1", "offset.lag.max=100", "tasks.max=2", "dlog.producer.batch.size=524288"]


def fill(servers, count):
    admin = AdminClient({"bootstrap.servers": servers})
    admin.create_topics([NewTopic(TOPIC, PARTITIONS, 1)])[TOPIC].result(TIMEOUT)
    producer = confluent_kafka.Producer({"bootstrap.servers": servers, "enable.idempotence": True, "batch.size": 65536})
    value = os.urandom(RECORD_BYTES)
    for number in range(count):
        producer.produce(TOPIC, value, partition=number % PARTITIONS)
        if number % 50_000 == 0:
            producer.flush(TIMEOUT)
    assert producer.flush(TIMEOUT) == 0
    return producer


def ends(servers):
    partitions = json.loads(dlog(servers, "partition", "list", "-o", "json"))
    return [one["high_watermark"] for one in partitions if one["topic"] == TOPIC]


def cpu_seconds(process):
    fields = Path(f"/proc/{process.pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def bulk(process, servers, count):
    """Counts from the first copied records on, so a slow start costs nothing."""
    until(lambda: sum(ends(servers)) > 0, "the first records", 300, 0.1)
    first, began, cpu = sum(ends(servers)), time.monotonic(), cpu_seconds(process)
    until(lambda: sum(ends(servers)) >= count, "all records", 600, 0.1)
    gigabytes, seconds = (count - first) * RECORD_BYTES / 1e9, time.monotonic() - began
    peak = int(re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{process.pid}/status").read_text())[1]) >> 10
    cpu = cpu_seconds(process) - cpu
    return f"{gigabytes * 1000 / seconds:.0f} MB/s, {cpu / gigabytes:.2f} s of CPU per GB, {peak} MiB"


def delay(producer, servers, count):
    """From the producer's call at the source to a consumer of the copy, at 10,000 records a second."""
    reader = confluent_kafka.Consumer({"bootstrap.servers": servers, "group.id": "unused"})
    reader.assign([confluent_kafka.TopicPartition(TOPIC, number, end) for number, end in enumerate(ends(servers))])
    reader.poll(2)
    began, sent, delays = time.monotonic(), 0, []
    while len(delays) < count:
        assert time.monotonic() - began < 2 * TIMEOUT, "the records arrive"
        while sent < min(count, (time.monotonic() - began) * 10_000):
            producer.produce(TOPIC, bytes(RECORD_BYTES), partition=sent % PARTITIONS)
            sent += 1
        producer.poll(0)
        delays += [time.time() * 1000 - message.timestamp()[1] for message in reader.consume(10_000, 0.002)]
    reader.close()
    percentiles = statistics.quantiles(delays, n=100)
    return f"delay p50 {percentiles[49]:.0f} ms, p99 {percentiles[98]:.0f} ms"


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--records", type=int, default=2_000_000)
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="dlog-mirror.") as name, contextlib.ExitStack() as outer:
        folder, count, paced = Path(name), options.records, 100_000
        [old] = real_kafka.broker(outer, folder, env=FAST_JAVA)
        producer = fill(old, count)
        for copier in ("dlog mirror", "MirrorMaker") * options.rounds:
            os.sync()
            with contextlib.ExitStack() as stack:
                node = Nodes(1)
                stack.callback(node.stop)
                if copier == "MirrorMaker":
                    process = real_kafka.mirror_maker(stack, folder, old, node.servers, *TUNED, env=FAST_JAVA)
                else:
                    command = (DLOG, "mirror", "run", "--source", old, "--server", node.servers)
                    process = real_kafka.start(stack, folder / "mirror.log", *command)
                print(
                    f"{copier}: {bulk(process, node.servers, count)}, {delay(producer, node.servers, paced)}",
                    flush=True,
                )
            count += paced


if __name__ == "__main__":
    main()
