"""Fetch."""

from uuid import UUID

from ..batches import ZSTD, batch
from ..build import WAIT_MS, delete_records, delete_topics, fetch, produce
from ..session import scenario


def filled(s, partitions=1):
    """A topic with three batches of two records and 279 bytes in each partition."""
    t = s.topic(partitions=partitions)
    for partition in range(partitions):
        for letter in b"a", b"b", b"c":
            s.must(produce(t, batch(letter * 100, letter * 100), partition))
    return t


@scenario("Fetch")
def offsets(s):
    t = filled(s)
    for case, offset in {"start": 0, "inside a batch": 3, "end": 6, "after the end": 7, "negative": -1}.items():
        s.check(case, fetch(t, offset))
    s.check("committed only", fetch(t).but(IsolationLevel=1))
    s.check("committed only, at the end", fetch(t, 6).but(IsolationLevel=1))
    s.check("committed only, after the end", fetch(t, 7).but(IsolationLevel=1))
    s.check("from a rack", fetch(t).but(RackId="east"))
    s.check("as a debugging tool", fetch(t).but(ReplicaId=-2, ReplicaState={"ReplicaId": -2}))
    s.check("with a directory", fetch(t, ReplicaDirectoryId=UUID(int=5)))
    s.must(delete_records(t, 3))
    s.check("before the start", fetch(t, 2))
    s.check("start inside a batch", fetch(t, 3))


@scenario("Fetch")
def limits(s):
    t = filled(s, 2)
    for limit in 0, 1, 279, 557, 558:
        s.check(f"{limit} for each partition", fetch(t, partitions=(1, 0), PartitionMaxBytes=limit))
    for limit in 0, 1, 558, 837, 1115, 1116:
        s.check(f"{limit} in all", fetch(t, partitions=(1, 0)).but(MaxBytes=limit))


@scenario("Fetch")
def wrong_place(s):
    t = filled(s)
    s.check("unknown topic", fetch(s.missing()).but(MinBytes=1, MaxWaitMs=WAIT_MS * 5))
    s.check("invalid name", fetch(s.missing("a b")))
    s.check("unknown partitions", fetch(t, partitions=(0, 1, -1)))
    s.check("partition twice", fetch(t, partitions=(0, 0)))
    s.check("no partitions", fetch(t, partitions=()))
    s.check("no topics", fetch(t).but(Topics=[], MinBytes=1, MaxWaitMs=WAIT_MS * 5))
    s.check("as a broker", fetch(t).but(ReplicaId=7, ReplicaState={"ReplicaId": 7}))
    s.must(delete_topics(t.name))
    s.check("deleted topic", fetch(t))


@scenario("Fetch")
def waiting(s):
    t = s.topic()
    s.check("in vain", fetch(t).but(MinBytes=1, MaxWaitMs=20))
    finish = s.start(fetch(t).but(MinBytes=1, MaxWaitMs=WAIT_MS))
    s.must(produce(t, batch(b"a")))
    finish("for a record")
    s.check("for more than comes", fetch(t).but(MinBytes=1000, MaxWaitMs=20))
    finish = s.start(fetch(t).but(MinBytes=1000, MaxWaitMs=WAIT_MS))
    s.must(produce(t, batch(b"a" * 1000)))
    finish("for enough bytes")


@scenario("Fetch", since=9)
def epochs(s):
    t = filled(s)
    s.check("current leader", fetch(t, CurrentLeaderEpoch=t.epoch))
    s.check("future leader", fetch(t, CurrentLeaderEpoch=t.epoch + 1))
    s.check("same log", fetch(t, 4, LastFetchedEpoch=t.epoch))
    s.check("longer log", fetch(t, 9, LastFetchedEpoch=t.epoch))
    s.check("log of a future leader", fetch(t, 4, LastFetchedEpoch=t.epoch + 1))


@scenario("Fetch", since=7)
def sessions(s):
    t = filled(s)
    s.check("new", fetch(t).but(SessionEpoch=0), lambda answer: answer | {"SessionId": answer["SessionId"] != 0})
    s.check("unknown", fetch(t).but(SessionId=12345, SessionEpoch=1))
    s.check("closing an unknown one", fetch(t).but(SessionId=12345, SessionEpoch=-1))


@scenario("Fetch")
def zstd(s):
    t = s.topic()
    s.must(produce(t, batch(b"a", Attributes=ZSTD)))
    s.check("batch", fetch(t))
