"""ListOffsets, OffsetForLeaderEpoch and DeleteRecords."""

from ..batches import GZIP, T, batch, record
from ..build import EARLIEST, LATEST, delete_records, epoch_end, list_offsets, produce
from ..session import scenario

SPECIAL = {"latest": -1, "earliest": -2, "greatest time": -3, "earliest local": -4, "latest tiered": -5, "minus 9": -9}


def filled(s):
    t = s.topic()
    s.must(produce(t, batch(record(at=10), record(at=30), record(at=20))))
    s.must(produce(t, batch(record(at=50), record(at=70), record(at=70), Attributes=GZIP)))
    s.must(produce(t, batch(record(at=60))))
    return t


@scenario("ListOffsets")
def by_time(s):
    empty = s.topic("empty")
    for case, timestamp in (SPECIAL | {"time": T}).items():
        s.check(f"empty, {case}", list_offsets(empty, timestamp))
    t = filled(s)
    for case, timestamp in (SPECIAL | {"time 0": 0}).items():
        s.check(case, list_offsets(t, timestamp))
    for at in 10, 11, 20, 31, 60, 70, 71:
        s.check(f"at {at}", list_offsets(t, T + at))
    s.check("committed only", list_offsets(t).but(IsolationLevel=1))
    s.check("as a debugging tool", list_offsets(t).but(ReplicaId=-2))
    for start in 2, 7:
        s.must(delete_records(t, start))
        for case, timestamp in {"earliest": EARLIEST, "latest": LATEST, "time": T, "greatest time": -3}.items():
            s.check(f"trimmed to {start}, {case}", list_offsets(t, timestamp))


@scenario("ListOffsets")
def wrong_place(s):
    t = s.topic()
    s.check("unknown topic", list_offsets(s.missing()))
    s.check("invalid name", list_offsets(s.missing("a b")))
    s.check("unknown partitions", list_offsets(t, partitions=(0, 1, -1)))
    s.check("partition twice", list_offsets(t, partitions=(0, 0)))
    s.check("current leader", list_offsets(t, CurrentLeaderEpoch=t.epoch))
    s.check("future leader", list_offsets(t, CurrentLeaderEpoch=t.epoch + 1))
    s.check("no topics", list_offsets(t).but(Topics=[]))


@scenario("OffsetForLeaderEpoch")
def epochs(s):
    empty = s.topic("empty")
    s.check("empty", epoch_end(empty, empty.epoch))
    t = filled(s)
    s.check("current", epoch_end(t, t.epoch, CurrentLeaderEpoch=t.epoch))
    s.check("future", epoch_end(t, t.epoch + 1))
    s.check("none", epoch_end(t, -1))
    s.check("future leader", epoch_end(t, t.epoch, CurrentLeaderEpoch=t.epoch + 1))
    s.check("unknown topic", epoch_end(s.missing(), 0))
    s.check("invalid name", epoch_end(s.missing("a b"), 0))
    s.check("unknown partition", epoch_end(t, t.epoch, 1))
    s.must(delete_records(t, LATEST))
    s.check("all trimmed", epoch_end(t, t.epoch))


@scenario("DeleteRecords")
def trimming(s):
    t = filled(s)
    cases = {"nothing": 0, "some": 2, "fewer": 1, "after the end": 8, "negative": -2, "all": -1, "all again": 7}
    for case, offset in cases.items():
        s.check(case, delete_records(t, offset))
        s.check(
            f"start after {case}",
            list_offsets(t, EARLIEST),
            lambda answer: answer["Topics"][0]["Partitions"][0]["Offset"],
        )
    s.check("unknown topic", delete_records(s.missing(), 0))
    s.check("unknown topic, negative", delete_records(s.missing(), -2))
    s.check("unknown partition", delete_records(t, 0, 1))
    s.check("compacted topic", delete_records(s.topic("compacted", configs={"cleanup.policy": "compact"}), 0))
