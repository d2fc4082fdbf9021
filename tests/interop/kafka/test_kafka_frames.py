"""Whatever option of a codec a producer uses, every client reads what was acknowledged."""

import random
import struct
import unittest

import kafka_clients
import kafka_requests
import nodes
from kafka.record.default_records import DefaultRecordBatchBuilder
from kafka.record.util import calc_crc32c
from kafka_frames import FRAMES

PRODUCE, HEADER_BYTES, CHECKED_FROM = 0, 61, 21


def batch(values, codec, compress):
    builder = DefaultRecordBatchBuilder(2, 0, False, -1, -1, -1, 1 << 30)
    for offset, value in enumerate(values):
        builder.append(offset, None, b"key", value, [])
    plain = bytes(builder.build())
    checked = struct.pack(">h", codec) + plain[CHECKED_FROM + 2 : HEADER_BYTES] + compress(plain[HEADER_BYTES:])
    return struct.pack(">qiibI", 0, len(checked) + 9, -1, 2, calc_crc32c(checked)) + checked


def produce(address, topic, records):
    """Returns the error code."""
    fields = {"TransactionalId": b"", "Acks": -1, "TimeoutMs": 60_000, "Name": topic, "Index": 0, "Records": records}
    request = kafka_requests.encode(PRODUCE, 7, lambda name, kind: 1 if kind == "list" else fields[name])
    with kafka_requests.send(address, request) as connection:
        return struct.unpack_from(">h", kafka_requests.answer(connection), 18 + len(topic))[0]


class Frames(unittest.TestCase):
    def test_each_client_reads_each_option_of_each_codec(self):
        node, noise = nodes.Nodes(1), random.Random(1)
        self.addCleanup(node.stop)
        for name, options in zip(("gzip", "snappy", "lz4", "zstd"), FRAMES.items(), strict=True):
            nodes.dlog(node.servers, "topic", "create", name)
            (codec, frames), sent = options, []
            for option, compress in frames.items():
                # The larger batch has several blocks in each codec.
                for count in (3, 300):
                    values = [f"{option} {noise.randbytes(100).hex() * 2}".encode() for _ in range(count)]
                    self.assertEqual(produce(node.servers, name.encode(), batch(values, codec, compress)), 0, option)
                    sent += values
            for client in [it for it in kafka_clients.ALL if name in it.codecs]:
                with self.subTest(client=client.name, codec=name):
                    read = [value for _, _, value, _ in client(node.servers).read(name, "earliest", len(sent))]
                    self.assertEqual(len(read), len(sent))
                    self.assertTrue(read == sent)


if __name__ == "__main__":
    unittest.main()
