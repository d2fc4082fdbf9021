"""Compacted topics. Both servers rebuild batches in their own way, so only the records are compared."""

from ..batches import GZIP, T, batch, decode, record
from ..build import EARLIEST, epoch_end, fetch, list_offsets, produce
from ..session import scenario
from ..wire import until

# Kafka ends a segment when a record is `segment.ms` later than its first one, and compacts only ended segments.
COMPACTED = {"cleanup.policy": "compact", "segment.ms": "1000", "min.cleanable.dirty.ratio": "0"}
LATER = 10_000


def records(s, t, offset=0):
    """All records from an offset on, as a consumer gets them."""
    found = []
    while True:
        partition = s.must(fetch(t, offset))["Responses"][0]["Partitions"][0]
        if offset >= partition["HighWatermark"]:
            return found
        batches = decode(partition["Records"])
        assert batches and all(one["Intact"] for one in batches), f"nothing can be read at {offset}: {partition}"
        found += [one for whole in batches for one in whole["Content"] if one["Offset"] >= offset]
        offset = batches[-1]["BaseOffset"] + batches[-1]["LastOffsetDelta"] + 1


def values(s, t):
    return [one["Value"] for one in records(s, t)]


@scenario("Fetch", since=12, until=12, slow=True)
def survivors(s):
    t = s.topic(configs=COMPACTED)
    old = [record(b"old", key, at) for at, key in enumerate([b"a", b"b", b"c", b"d", b"e"])]
    s.must(produce(t, batch(old[0], record(b"kept", b"x", 1, [(b"h", b"1")]), old[2], record(b"kept", b"y", 3))))
    s.must(produce(t, batch(old[1], old[3], at=10)))
    s.must(produce(t, batch(old[4], record(b"new", b"a", 5), old[4], at=20, Attributes=GZIP)))
    new = [record(b"new", b"b"), record(None, b"c", 1), record(b"", b"d", 2), record(b"new", b"e", 3)]
    s.must(produce(t, batch(*new, record(b"kept", b"", 4), at=30)))
    s.must(produce(t, batch(record(b"last", b"z"), at=LATER)))
    until(lambda: b"old" not in values(s, t), "the compaction")
    for offset in range(16):
        s.note(f"from {offset}", records(s, t, offset))
    s.check("after the end", fetch(t, 16))
    s.check("earliest", list_offsets(t, EARLIEST))
    s.check("latest", list_offsets(t))
    s.check("greatest time", list_offsets(t, -3))
    for at in 0, 2, 4, 11, 24, 26, 31, 35, LATER + 1:
        s.check(f"at {at}", list_offsets(t, T + at))
    s.check("end of the epoch", epoch_end(t, t.epoch))
    s.check("next record", produce(t, batch(record(b"next", b"a"), at=LATER)))


@scenario("Fetch", since=12, until=12, slow=True)
def tombstones(s):
    t, written = s.topic(configs=COMPACTED | {"delete.retention.ms": "0"}), []
    s.must(produce(t, batch(record(b"old", b"a"), record(b"kept", b"b"), record(None, b"a"), record(None, b"c"))))

    def is_gone():
        # Kafka begins another pass only when there are new records.
        if s.cluster.is_kafka or not written:
            written.append(s.must(produce(t, batch(record(b"tick", b"z"), at=LATER * (len(written) + 1)))))
        return None not in values(s, t)

    until(is_gone, "the removal of the tombstones")
    s.note("left", [one for one in records(s, t) if one["RecordKey"] != b"z"])
    s.check("earliest", list_offsets(t, EARLIEST))


@scenario("Produce", since=13)
def no_key(s):
    t = s.topic(configs=COMPACTED)
    s.check(
        "record", produce(t, batch(b"a")), lambda answer: answer["Responses"][0]["PartitionResponses"][0]["ErrorCode"]
    )
