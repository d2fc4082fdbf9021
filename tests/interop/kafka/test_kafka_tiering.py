"""A Kafka consumer reads records that are only in the store, over an election and an outage of the store."""

import json
import struct
import tempfile
import unittest
from pathlib import Path

import confluent_kafka
import kafka_requests
import kafka_transactions
import nodes

FETCH, LIST_OFFSETS = 1, 2
EARLIEST, GREATEST_TIME, EARLIEST_LOCAL, LATEST_TIERED = -2, -3, -4, -5
KAFKA_STORAGE_ERROR = 56
SETTINGS = ("remote.storage.enable=true", "segment.bytes=64KiB", "local.retention.bytes=128KiB")
# So many records fill about twelve segments. The greatest time is that of an old record.
COUNT, FIRST_TIME, LATE = 800, 1_700_000_000_000, 150


def value(offset):
    return b"%1000d" % offset


def time_of(offset):
    return FIRST_TIME + (10 * COUNT if offset == LATE else offset)


def dlog(*arguments, **more):
    return nodes.dlog(CLUSTER.servers, *arguments, **more)


def status(topic):
    return json.loads(dlog("tier", "status", topic, "--output", "json"))[0]


def produce(topic, offsets):
    lines = "".join(json.dumps({"value": value(at).decode(), "timestamp": time_of(at)}) + "\n" for at in offsets)
    dlog("produce", topic, "--format", "json", "--batch-bytes", "8KiB", stdin=lines.encode())


def move_leader(topic):
    other = min(CLUSTER.addresses.keys() - {CLUSTER.leader(topic)})
    CLUSTER.when_safe("partition", "transfer", f"{topic}/0", "--to", other, "--wait")


def setUpModule():
    global CLUSTER, STORE
    folder = tempfile.TemporaryDirectory(prefix="dlog-interop.")
    unittest.addModuleCleanup(folder.cleanup)
    STORE = Path(folder.name) / "store"
    STORE.mkdir()
    CLUSTER = nodes.Nodes(3, lambda _: ("--tier", STORE.as_uri()))
    unittest.addModuleCleanup(CLUSTER.stop)
    # Nodes cache what was read, so the outage has a topic of its own.
    topics = ("records", "outage", "transactions")
    dlog("topic", "create", *topics, *(word for setting in SETTINGS for word in ("--config", setting)))
    produce("outage", range(COUNT))
    # No disk keeps anything of the first leader epoch.
    produce("records", range(COUNT // 4))
    move_leader("records")
    produce("records", range(COUNT // 4, COUNT))
    writer = kafka_transactions.Confluent(CLUSTER.servers, "writer", **{"batch.size": 8192})
    for number, end in enumerate((writer.abort, writer.commit, writer.abort, writer.commit)):
        writer.begin()
        writer.write("transactions", [(0, value(number))] * (COUNT // 4))
        end()
    writer.close()
    nodes.until(lambda: all(status(topic)["local_start"] > COUNT // 2 for topic in topics), "old records are dropped")


def ask(topic, key, version, **given):
    """Sends a request about partition 0 to its leader. Returns the answer from that partition's error code on."""
    values = {"ReplicaId": -1, "CurrentLeaderEpoch": -1, "Topics": 1, "Partitions": 1, **given}
    request = kafka_requests.encode(
        key, version, lambda name, kind: topic.encode() if kind == "string" else values.get(name, 0)
    )
    with kafka_requests.send(CLUSTER.addresses[CLUSTER.leader(topic)], request) as connection:
        after_name = kafka_requests.answer(connection).partition(topic.encode())[2]
    is_flexible = kafka_requests.within(version, kafka_requests.REQUESTS[key]["flexibleVersions"])
    return after_name[5 if is_flexible else 8 :]


def listed(topic, time):
    error, _, offset = struct.unpack_from(">hqq", ask(topic, LIST_OFFSETS, 9, Timestamp=time))
    assert error == 0, f"ListOffsets at {time} gives error {error}"
    return offset


class Tiering(unittest.TestCase):
    def consumer(self, topic):
        """It fetches little ahead, and reports an error where it would reset its position."""
        little = {"queued.min.messages": 1, "max.partition.fetch.bytes": 32768, "fetch.queue.backoff.ms": 1}
        quick = {"fetch.wait.max.ms": 10, "fetch.error.backoff.ms": 50, "reconnect.backoff.max.ms": 100, "log_level": 0}
        own = {"group.id": "unused", "enable.auto.commit": False, "auto.offset.reset": "error"}
        consumer = confluent_kafka.Consumer({"bootstrap.servers": CLUSTER.servers, **little, **quick, **own})
        self.addCleanup(consumer.close)
        consumer.assign([confluent_kafka.TopicPartition(topic, 0, 0)])
        return consumer

    def read(self, consumer, count):
        found = []
        for _ in range(count):
            message = consumer.poll(kafka_requests.TIMEOUT)
            self.assertIsNone(message.error())
            found.append((message.offset(), message.value()))
        return found

    def test_a_consumer_keeps_its_position_in_old_records_over_an_election(self):
        consumer = self.consumer("records")
        found = self.read(consumer, 10)
        move_leader("records")
        found += self.read(consumer, COUNT - 10)
        self.assertEqual(found, [(offset, value(offset)) for offset in range(COUNT)])

    def test_aborted_records_stay_hidden(self):
        found = self.read(self.consumer("transactions"), COUNT // 2)
        self.assertEqual([one for _, one in found], [value(1)] * (COUNT // 4) + [value(3)] * (COUNT // 4))

    def test_list_offsets_covers_the_store(self):
        for time, offset in ((EARLIEST, 0), (time_of(77), 77), (time_of(COUNT - 1), LATE), (GREATEST_TIME, LATE)):
            self.assertEqual(listed("records", time), offset, time)
        self.assertEqual(listed("records", time_of(LATE) + 1), -1)

        def agrees():
            now = status("records")
            wanted = [now["local_start"], now["tiered_end"] - 1]
            return [listed("records", time) for time in (EARLIEST_LOCAL, LATEST_TIERED)] == wanted

        nodes.until(agrees, "ListOffsets agrees with `tier status`")

    def test_without_the_store_a_consumer_waits_and_is_not_reset(self):
        def fetch_error():
            answer = ask("outage", FETCH, 4, MaxWaitMs=1000, MinBytes=1, MaxBytes=1 << 20, PartitionMaxBytes=1 << 20)
            return struct.unpack_from(">h", answer)[0]

        away = STORE.rename(STORE.with_name("away"))
        try:
            consumer = self.consumer("outage")
            self.assertIsNone(consumer.poll(1))
            self.assertEqual(fetch_error(), KAFKA_STORAGE_ERROR)
        finally:
            away.rename(STORE)
        self.assertEqual(self.read(consumer, COUNT), [(offset, value(offset)) for offset in range(COUNT)])


if __name__ == "__main__":
    unittest.main()
