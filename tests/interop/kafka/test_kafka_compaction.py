"""Every client reads a compacted topic, whose offsets have gaps."""

import sys
import unittest
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import kafka_clients
import nodes

sys.path.insert(0, str(Path(__file__).resolve().parents[3] / "docs" / "examples" / "python"))

import client as example  # noqa: E402  (its folder is known only now)

TOPIC = "compacted"
WRITTEN, TAIL = 1000, 5
# These keep a key of their own. The gaps lie at the start, within a batch, and across several batches.
UNIQUE = (30, 31, 32, 34, 500, 501, 940)
# Where readers start: at the start, within a gap of one offset and a long one, and in the gap before the last survivor.
STARTS = (0, 33, 250, 990)


def record(offset):
    key = f"unique-{offset}" if offset in UNIQUE else "replaced"
    return key.encode(), b"value %d" % offset, [("kind", b"test")], None


def survivors(start):
    """The records from an offset on. The tail is written after the pass, so it keeps its repeated keys."""
    offsets = (*UNIQUE, *range(WRITTEN - 1, WRITTEN + TAIL))
    return [(offset, *record(offset)[:3]) for offset in offsets if offset >= start]


def setUpModule():
    global CLUSTER
    CLUSTER = nodes.Nodes(1)
    unittest.addModuleCleanup(CLUSTER.stop)
    # The minimum ratio keeps a second pass away from the tail.
    settings = ("--config", "cleanup.policy=compact", "--config", "min.cleanable.dirty.ratio=1")
    nodes.dlog(CLUSTER.servers, "topic", "create", TOPIC, *settings)
    writer = kafka_clients.Confluent(CLUSTER.servers)
    assert writer.write(TOPIC, map(record, range(WRITTEN)), "lz4", **{"batch.num.messages": 100}) == []
    nodes.dlog(CLUSTER.servers, "topic", "compact", TOPIC, "--wait")
    assert writer.write(TOPIC, map(record, range(WRITTEN, WRITTEN + TAIL))) == []


class Gaps(unittest.TestCase):
    def test_each_client_reads_from_any_offset_to_the_end(self):
        def read(reader, start):
            return reader(CLUSTER.servers).read(TOPIC, start or "earliest", len(survivors(start)))

        # The clients mostly wait.
        with ThreadPoolExecutor(4) as pool:
            reads = {(one.name, start): pool.submit(read, one, start) for one in kafka_clients.ALL for start in STARTS}
        for (name, start), found in reads.items():
            with self.subTest(reader=name, start=start):
                self.assertEqual(found.result(), survivors(start))

    def test_the_example_for_grpc_reads_from_any_offset_to_the_end(self):
        client = example.Client(CLUSTER.servers)
        self.addCleanup(client.close)
        for start in STARTS:
            with self.subTest(start=start):
                found = [(one.offset, one.key, one.value, one.headers) for one in client.consume(TOPIC, 0, start)]
                self.assertEqual(found, survivors(start))


if __name__ == "__main__":
    unittest.main()
