"""Records the batches that five clients send with each codec, in the order that src/recorded.rs reads.

Its arguments are the folder of Java's client and the program with those in Go.
"""

import gzip
import itertools
import struct
import subprocess
import sys
from pathlib import Path

import kafka_requests
import nodes
import zstandard
from confluent_kafka import Producer

DATA = Path(__file__).parents[2] / "data"
CLIENTS = ["java", "librdkafka", "franz-go", "sarama", "kafka-go"]
CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]
COUNTS = [1, 100, 5000]
# With one time for all, equal encoders write equal bytes, and the file stays small.
TIME = 1_700_000_000_000
BYTES_MAX = 4_000_000
RECORD_COUNT_AT = 57


def write(client, topic, flights, settings):
    if client == "librdkafka":
        producer = Producer(settings)
        producer.list_topics(topic, timeout=60)
        for flight in flights:
            producer.produce(topic, flight, key=b"", partition=0, timestamp=TIME)
        assert producer.flush(60) == 0
        return
    java, go = sys.argv[1:]
    program = ["java", "-cp", f"{java}:{java}/*", "JavaClient"] if client == "java" else [go, client]
    words = [f"{name}={value}" for name, value in settings.items()]
    lines = b"".join(b"%d\t\t%s\n" % (TIME, flight) for flight in flights)
    subprocess.run([*program, "write", topic, *words], input=lines, timeout=120, check=True)


def stored_batch(address, topic):
    values = {"ReplicaId": -1, "MaxBytes": BYTES_MAX, "PartitionMaxBytes": BYTES_MAX, "Topic": topic.encode()}
    values |= {"Topics": 1, "Partitions": 1, "SessionEpoch": -1, "CurrentLeaderEpoch": -1}
    # Version 10 of Fetch is the first with zstd. Its answer has 62 bytes and the name before the records.
    request = kafka_requests.encode(1, 10, lambda name, kind: values.get(name, 0))
    with kafka_requests.send(address, request) as connection:
        return kafka_requests.answer(connection)[62 + len(topic) :]


def record(address):
    flights = gzip.decompress((DATA / "flights-20k.jsonl.gz").read_bytes()).splitlines()
    for codec, count, client in itertools.product(CODECS, COUNTS, CLIENTS):
        topic = f"{codec}-{count}-{client}"
        nodes.dlog(address, "topic", "create", topic, "--partitions", "1", "--config", f"max.batch.bytes={BYTES_MAX}")
        settings = {"bootstrap.servers": address, "acks": "all", "compression.type": codec, "linger.ms": 60_000}
        settings |= {"batch.size": BYTES_MAX, "batch.num.messages": count, "enable.metrics.push": "false"}
        write(client, topic, flights[:count], settings)
        batch = stored_batch(address, topic)
        assert struct.unpack_from(">i", batch, RECORD_COUNT_AT) == (count,), f"{topic} has several batches"
        yield batch


def main():
    cluster = nodes.Nodes(1)
    try:
        batches = b"".join(record(cluster.servers))
    finally:
        cluster.stop()
    (DATA / "client-batches.zst").write_bytes(zstandard.compress(batches, 19))


if __name__ == "__main__":
    main()
