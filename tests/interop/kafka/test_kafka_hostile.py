"""A real node gets damaged and greedy requests: it lives, stays small, and serves others."""

import collections
import os
import random
import re
import select
import unittest
from pathlib import Path

import kafka_clients
import nodes
from kafka_requests import BYTES, announced, answer, encode, send

SEED = int(os.environ.get("DLOG_FUZZ_SEED", "1"))
ROUNDS = 100 if os.environ.get("DLOG_KAFKA_LONG") else 3
MIB = 1 << 20
PRODUCE, FETCH, METADATA = 0, 1, 3
BATCH = (Path(__file__).parents[1] / "golden" / "headers.none.batch").read_bytes()


def edge(draw, name, kind):
    """A value that is ordinary, or at the edge of its type."""
    if kind == "list":
        return draw.choice([0, 1, 1, 1, 1, 2, 3])
    if name == "ReplicaId":
        return -1
    if kind in BYTES:
        top = 1 << 8 * BYTES[kind] - 1
        return draw.choice([0, 0, 0, 1, 1, 2, -1, -1, -2, 10_000 % top * ("Timeout" in name), top - 1, -top])
    if kind == "string":
        return draw.choice([b"target"] * 6 + [b"", b"__coordinator", b"retention.ms", "é".encode() * 300])
    return BATCH if kind == "records" else draw.randbytes(16)


def forms(draw, request):
    """The request whole, cut, grown and garbled."""
    at = draw.randrange(8, len(request))
    head, tail, noise = request[:at], request[at:], draw.randbytes(draw.randint(1, 4))
    return request, head, head + noise + tail, head + noise + tail[len(noise) :]


class Hostile(unittest.TestCase):
    def setUp(self):
        self.cluster = nodes.Nodes(1)
        self.addCleanup(self.cluster.stop)
        self.address = self.cluster.servers
        nodes.dlog(self.address, "topic", "create", "target", "bystander", "--partitions", "1")

    def peak(self):
        status = Path(f"/proc/{self.cluster.processes['n1'].pid}/status").read_text()
        return int(re.search(r"VmHWM:\s*(\d+)", status)[1]) << 10

    def assert_serves(self):
        # In the build that ships, a panic ends the process.
        self.assertEqual(re.findall(r".*panicked.*\n.*", self.cluster.log("n1").read_text(errors="replace")), [])
        client, value = kafka_clients.Confluent(self.address), os.urandom(8)
        self.assertEqual(client.write("bystander", [(b"key", value, [], None)]), [])
        self.assertEqual(client.read("bystander", "latest", 1)[0][2], value)

    def test_every_version_of_every_request_whole_cut_grown_and_garbled(self):
        draw, versions, before = random.Random(SEED), announced(self.address), self.peak()
        held, answered, sent = collections.deque(), set(), 0

        def close_oldest():
            kind, connection = held.popleft()
            with connection:
                # Some requests rightly wait for long, or get no answer.
                if select.select([connection], [], [], 0.02)[0] and answer(connection):
                    answered.add(kind)

        for _ in range(ROUNDS):
            nodes.dlog(self.address, "topic", "create", "target", "--partitions", "1", "--if-not-exists")
            for key, version in versions:
                for request in forms(draw, encode(key, version, lambda name, kind: edge(draw, name, kind))):
                    held.append(((key, version), send(self.address, request)))
                    sent += 1
                    if len(held) > 100:
                        close_oldest()
        self.assert_serves()
        while held:
            close_oldest()
        grown = (self.peak() - before) // MIB
        print(f"{sent} requests, {len(answered)} of {len(versions)} versions answered, {grown} MiB more", flush=True)
        self.assertGreater(len(answered), len(versions) // 2, "the requests get past the guard")
        self.assertLess(grown, 256)

    def test_a_request_that_is_too_long_is_refused_at_once(self):
        for key, most in ((PRODUCE, 100 * MIB), (METADATA, 4 * MIB)):
            with send(self.address, encode(18, 0, None)) as connection:
                self.assertTrue(answer(connection))
                connection.sendall((most + 1).to_bytes(4, "big") + key.to_bytes(2, "big"))
                self.assertEqual(answer(connection), b"")
        self.assert_serves()
        self.assertEqual(self.cluster.log("n1").read_text().count("but the limit is"), 2)

    def greedy(self, min_bytes):
        """A connection that has asked for all of the topic."""
        wishes = {"ReplicaId": -1, "MaxWaitMs": 300_000, "MinBytes": min_bytes, "Topics": 1, "Partitions": 1}
        wishes |= {"Topic": b"target", "MaxBytes": 1 << 30, "PartitionMaxBytes": 1 << 30}
        return self.enterContext(send(self.address, encode(FETCH, 4, lambda name, _: wishes.get(name, 0))))

    def fill(self):
        """Writes more than the node keeps in memory, where all answers would share the bytes."""
        nodes.dlog(self.address, "produce", "target", stdin=(b"x" * 100_000 + b"\n") * 1000)

    @unittest.skipUnless(os.environ.get("DLOG_KAFKA_LONG"), "only make kafka has the time")
    def test_a_fetch_of_a_thousand_partitions_keeps_its_bound(self):
        nodes.dlog(self.address, "topic", "create", "wide", "--partitions", "1000", "--timeout", "60s")
        lines = "".join(f'{{"partition":{number},"value":"{"x" * 100_000}"}}\n' for number in range(1000))
        nodes.dlog(self.address, "produce", "wide", "--format", "json", "--keep-partitions", stdin=lines.encode())
        wishes = {"ReplicaId": -1, "Topics": 1, "Topic": b"wide", "Partitions": 1000}
        wishes |= {"MaxBytes": 1 << 30, "PartitionMaxBytes": 1 << 30}
        numbers, before = iter(range(1000)), self.peak()
        request = encode(FETCH, 4, lambda name, _: next(numbers) if name == "Partition" else wishes.get(name, 0))
        size = len(answer(self.enterContext(send(self.address, request)))) // MIB
        grown = (self.peak() - before) // MIB
        print(f"1,000 partitions with 95 MiB: an answer of {size} MiB, {grown} MiB more", flush=True)
        self.assertIn(size, range(7, 17))
        self.assertLess(grown, 64)
        self.assert_serves()

    def test_readers_that_read_nothing_hold_little(self):
        self.fill()
        before = self.peak()
        for _ in range(200):
            self.greedy(1 << 30)
        # This one comes after all the others. Its answer may be shorter, but it has records.
        self.assertIn(len(answer(self.greedy(1))), range(100_000, 17 * MIB))
        self.assertLess((self.peak() - before) // MIB, 256, "all answers together have 1,600 MiB")
        self.assert_serves()

    @unittest.skipUnless(os.environ.get("DLOG_KAFKA_LONG"), "only make kafka has the time")
    def test_clients_that_stall_are_closed_and_hold_little(self):
        self.fill()
        before = self.peak()
        deaf = [self.greedy(1) for _ in range(200)]
        with send(self.address, METADATA.to_bytes(2, "big"), length=100) as half:
            self.assertEqual(answer(half), b"")
        self.assertLess((self.peak() - before) // MIB, 768, "all answers together have 1,600 MiB")
        for connection in deaf:
            connection.close()
        self.assert_serves()


if __name__ == "__main__":
    unittest.main()
