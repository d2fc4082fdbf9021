"""Fetch."""

from uuid import UUID

from ..batches import ZSTD, batch
from ..build import WAIT_MS, delete_records, delete_topics, fetch, produce
from ..session import errors, scenario
from ..wire import request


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


def has_session(answer):
    return answer | {"SessionId": answer["SessionId"] != 0}


class Incremental:
    """Sends the requests of one session, with rising epochs."""

    def __init__(self, s, first):
        self.s, self.epoch = s, 0
        self.id = s.check("first", first.but(SessionEpoch=0), has_session)["SessionId"]

    def check(self, case, asked=None, **fields):
        self.epoch += 1
        asked = (asked or request("Fetch", Topics=[])).but(SessionId=self.id, SessionEpoch=self.epoch, **fields)
        return self.s.check(case, asked, has_session)


def forgotten(topic, *partitions):
    return [{"Topic": topic.name, "TopicId": topic.id, "Partitions": list(partitions)}]


@scenario("Fetch", since=7)
def incremental(s):
    t = s.topic(partitions=3)
    session = Incremental(s, fetch(t, partitions=(0, 1)))
    session.check("nothing new")
    s.must(produce(t, batch(b"a"), partition=1))
    session.check("a record")
    session.check("the same offset again")
    session.check("past the record", fetch(t, 1, partitions=(1,)))
    s.must(delete_records(t, 1, partition=1))
    session.check("a new log start")
    session.check("an added partition", fetch(t, partitions=(2,)))
    s.must(produce(t, batch(b"b"), partition=2))
    session.check("a forgotten partition", ForgottenTopicsData=forgotten(t, 2, 7))
    session.check("beyond the end", fetch(t, 5))
    session.check("still beyond the end")
    session.check("all are forgotten", ForgottenTopicsData=forgotten(t, 0, 1))
    session.check("after its end")


@scenario("Fetch", since=7)
def session_epochs(s):
    t = filled(s)
    session = Incremental(s, fetch(t))
    for case, epoch in {"early": 2, "right": 1, "repeated": 1, "next": 2, "closing": -1, "closed": 3}.items():
        s.check(case, fetch(t).but(SessionId=session.id, SessionEpoch=epoch), has_session)


@scenario("Fetch", since=7)
def session_turns(s):
    t = s.topic(partitions=3)
    session = Incremental(s, fetch(t, partitions=(0, 1, 2)))
    for partition in 0, 1, 2:
        s.must(produce(t, batch(b"a"), partition=partition))
    for turn in range(4):
        session.check(f"turn {turn}", MaxBytes=1)


@scenario("Fetch", since=7)
def session_of_another_connection(s):
    t = filled(s)
    session = Incremental(s, fetch(t))
    s.start(fetch(t).but(SessionId=session.id, SessionEpoch=1))("next", errors)


@scenario("Fetch", since=7)
def sessions(s):
    t = filled(s)
    s.check("new", fetch(t).but(SessionEpoch=0), has_session)
    s.check("unknown", fetch(t).but(SessionId=12345, SessionEpoch=1))
    s.check("closing an unknown one", fetch(t).but(SessionId=12345, SessionEpoch=-1))


@scenario("Fetch")
def zstd(s):
    t = s.topic()
    s.must(produce(t, batch(b"a", Attributes=ZSTD)))
    s.check("batch", fetch(t))
