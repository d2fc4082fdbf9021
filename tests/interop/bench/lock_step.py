"""A Kafka producer and a consumer that send the same bytes in every run, one request each at a time."""

import random
import socket
import struct
from dataclasses import dataclass

from kafka.record.default_records import DefaultRecordBatchBuilder
from kafka_requests import answer

# The newest versions without compact lengths.
PRODUCE, FETCH, INIT_PRODUCER_ID = (0, 8), (1, 11), (22, 1)
WAIT_MS = 20_000


@dataclass(frozen=True)
class Load:
    """A request has one batch for each partition. Requests begin `pace` seconds apart."""

    name: str
    partitions: int
    records: int
    record_bytes: int
    pace: float
    rounds: int


class RefusedError(Exception):
    """A node has answered with an error, or a round took too long."""


def text(value: str) -> bytes:
    return struct.pack(">h", len(value)) + value.encode()


def frame(kind: tuple[int, int], body: bytes) -> bytes:
    request = struct.pack(">hhi", *kind, 1) + text("counts") + body
    return struct.pack(">i", len(request)) + request


def connect(address: str) -> socket.socket:
    host, port = address.split(":")
    connection = socket.create_connection((host, int(port)), 3 * WAIT_MS / 1000)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return connection


class LockStep:
    """Writes and reads a new topic whose partitions are all led by the node at `address`."""

    def __init__(self, address: str, topic: str, load: Load, rounds: int) -> None:
        self.load, self.producer, self.consumer = load, connect(address), connect(address)
        self.topic = struct.pack(">i", 1) + text(topic) + struct.pack(">i", load.partitions)
        self.producer.sendall(frame(INIT_PRODUCER_ID, struct.pack(">hi", -1, WAIT_MS)))
        error, producer_id = struct.unpack_from(">hq", answer(self.producer), 8)
        if error:
            raise RefusedError(f"InitProducerId: error {error}")
        self.batches = [self.batch(producer_id, number) for number in range(rounds)]
        self.done = self.session = 0

    def close(self) -> None:
        self.producer.close()
        self.consumer.close()

    def batch(self, producer_id: int, number: int) -> bytes:
        builder = DefaultRecordBatchBuilder(2, 0, False, producer_id, 0, number * self.load.records, 1 << 20)
        chance = random.Random(number)
        for offset in range(self.load.records):
            builder.append(offset, None, None, chance.randbytes(self.load.record_bytes), [])
        return bytes(builder.build())

    def fetch(self, bytes_min: int) -> bytes:
        offset, partitions = self.done * self.load.records, range(self.load.partitions)
        header = struct.pack(">iiiibii", -1, WAIT_MS, bytes_min, 50 << 20, 0, self.session, self.done)
        each = b"".join(struct.pack(">iiqqi", index, -1, offset, -1, 1 << 20) for index in partitions)
        return frame(FETCH, header + self.topic + each + struct.pack(">i", 0) + text(""))

    def produce(self, batch: bytes) -> bytes:
        each = b"".join(struct.pack(">ii", index, len(batch)) + batch for index in range(self.load.partitions))
        return frame(PRODUCE, struct.pack(">hhi", -1, -1, WAIT_MS) + self.topic + each)

    def round(self) -> None:
        """The consumer waits for exactly the batches that the producer sends next."""
        batch, count = self.batches[self.done], self.load.partitions
        self.consumer.sendall(self.fetch(count * len(batch)))
        self.producer.sendall(self.produce(batch))
        acknowledged = answer(self.producer)[4 + len(self.topic) : -4]
        base_offset = self.done * self.load.records
        expected = (struct.pack(">ihqqqih", index, 0, base_offset, -1, 0, 0, -1) for index in range(count))
        if acknowledged != b"".join(expected):
            raise RefusedError("a batch was not appended")
        fetched = answer(self.consumer)
        # The node stamps the offset and the epoch, which come before the checksum.
        if fetched.count(batch[17:]) != count:
            raise RefusedError("a batch was not read")
        self.session = struct.unpack_from(">i", fetched, 10)[0]
        self.done += 1
