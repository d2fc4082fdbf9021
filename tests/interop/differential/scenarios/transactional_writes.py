"""Records and offsets in transactions, and what readers get of them."""

from ..batches import T, batch
from ..build import LATEST, commit, committed, delete_offsets, delete_records, fetch, list_offsets, produce
from ..members import Member
from ..session import errors, scenario
from ..transactional import Producer, speak_protocol_of, without_records
from ..wire import request

GREATEST_TIME = -3


@scenario("Produce", since=3)
def batches(s):
    speak_protocol_of(s, "Produce")
    t, u, x = s.topic(), s.topic("u"), Producer(s).start().start()
    s.check("not added", x.produce(u), errors)
    s.must(x.add(t))
    s.check("first, old epoch", x.produce(t, ProducerEpoch=0), errors)
    s.check("first, future epoch", x.produce(t, ProducerEpoch=2), errors)
    s.check("first, other producer id", x.produce(t, ProducerId=x.id + 10**6), errors)
    s.check("first, unknown id", x.produce(t).but(TransactionalId=s.name("y")), errors)
    s.check("first, empty id", x.produce(t).but(TransactionalId=""), errors)
    s.check("first, no id", x.produce(t).but(TransactionalId=None), errors)
    s.check("first", x.produce(t))
    s.check("repeated", x.produce(t))
    s.check("gap", x.produce(t, BaseSequence=5), errors)
    s.check("only the leader's ack", x.produce(t, BaseSequence=1).but(Acks=1))
    s.check("old epoch", x.produce(t, ProducerEpoch=0, BaseSequence=2), errors)
    s.check("not transactional", x.produce(t, Attributes=0, BaseSequence=2).but(TransactionalId=None), errors)
    s.check("an id, but no producer", produce(t, batch(b"a")).but(TransactionalId=x.transactional_id), errors)
    late = x.produce(t, BaseSequence=2)
    x.finish()
    s.check("after the end", late, errors)
    s.check("end", list_offsets(t))


@scenario("Produce", since=3)
def first_sequence(s):
    speak_protocol_of(s, "Produce")
    t, x = s.topic(), Producer(s).start()
    s.must(x.add(t))
    s.check("not 0", x.produce(t, BaseSequence=3), errors)
    x.finish(False)


def interleaved(s):
    """x aborts 0 and 4, y aborts 1, 2 is plain, x commits 6, y's 8 is open, and 9 is plain."""
    t, x, y = s.topic(), Producer(s).start(), Producer(s, "y").start()
    x.write(t, b"0", at=10)
    y.write(t, b"1", at=20)
    s.must(produce(t, batch(b"2", at=30)))
    y.finish(False)
    x.write(t, b"4", at=40)
    x.finish(False)
    x.write(t, b"6", at=50)
    x.finish()
    y.write(t, b"8", at=60)
    s.must(produce(t, batch(b"9", at=70)))
    return t, y


def with_sorted_aborts(answer):
    """Kafka sorts them by their ends."""
    aborts = answer["Responses"][0]["Partitions"][0]["AbortedTransactions"]
    (aborts or []).sort(key=lambda abort: abort["FirstOffset"])
    return answer


@scenario("Fetch")
def reading(s):
    t, y = interleaved(s)
    s.check("uncommitted", fetch(t))
    for offset in 0, 2, 4, 6, 8, 9, 10, 11:
        s.check(f"from {offset}", fetch(t, offset).but(IsolationLevel=1), with_sorted_aborts)
    s.check("one batch", fetch(t, PartitionMaxBytes=1).but(IsolationLevel=1), with_sorted_aborts)
    s.check("in vain", fetch(t, 8).but(IsolationLevel=1, MinBytes=1, MaxWaitMs=20))
    finish = s.start(fetch(t, 8).but(IsolationLevel=1, MinBytes=1, MaxWaitMs=60_000))
    y.finish(False)
    finish("for the end of a transaction", without_records)
    s.must(delete_records(t, 4))
    s.check("after a trim", fetch(t, 4).but(IsolationLevel=1), with_sorted_aborts)


@scenario("EndTxn")
def markers(s):
    speak_protocol_of(s, "EndTxn")
    t, x = s.topic(partitions=2), Producer(s).start()
    for commits in True, False:
        x.write(t)
        x.finish(commits)
    s.check("both results", fetch(t).but(IsolationLevel=1))
    s.must(x.add(t, partitions=(1,)))
    x.finish()
    s.check("nothing written", list_offsets(t, partitions=(1,)))


@scenario("ListOffsets", since=2)
def offsets(s):
    t, x, y = s.topic(), Producer(s).start(), Producer(s, "y").start()
    x.write(t, at=10)
    s.must(produce(t, batch(b"a", at=20)))
    y.write(t, at=30)
    s.must(produce(t, batch(b"a", at=40)))
    x.finish(False)
    times = {
        "latest": LATEST,
        "aborted": T + 10,
        "plain": T + 20,
        "open": T + 30,
        "behind it": T + 40,
        "marker": T + 50,
    }
    times |= {"greatest time": GREATEST_TIME} if s.versions["ListOffsets"] >= 7 else {}
    for level in 0, 1:
        for case, time in times.items():
            s.check(f"{case}, level {level}", list_offsets(t, time).but(IsolationLevel=level))
    s.check("trim into an open transaction", delete_records(t, 3))
    y.finish()


@scenario("TxnOffsetCommit")
def staged(s):
    speak_protocol_of(s, "TxnOffsetCommit")
    t, g, x = s.topic(partitions=3), s.name("g"), Producer(s).start().start()
    s.check("not added", x.stage(s.name("h"), t, {0: 1}))
    s.must(x.add_group(g))
    stage = x.stage(g, t, {0: 5, 1: 6}, CommittedMetadata="é", CommittedLeaderEpoch=10**6)
    s.check("old epoch", stage.but(ProducerEpoch=0))
    s.check("future epoch", stage.but(ProducerEpoch=2))
    s.check("other producer id", stage.but(ProducerId=x.id + 10**6))
    s.check("unknown id", stage.but(TransactionalId=s.name("y")))
    s.check("usual", stage)
    s.check("unknown partitions", x.stage(g, t, {1: 7, 3: 7, -1: 7}))
    s.check("unknown topic", x.stage(g, s.missing(), {0: 7}))
    s.check("metadata too long", x.stage(g, t, {0: 8}, CommittedMetadata="m" * 4097))
    s.check("nothing", stage.but(Topics=[]))
    s.check("open", committed(g, t, (0, 1, 2)))
    x.finish()
    s.check("committed", committed(g, t, (0, 1, 2)).but(RequireStable=True))
    s.check("after the end", stage)
    x.enter(g)
    s.must(x.stage(g, t, {0: 9, 2: 9}))
    x.finish(False)
    s.check("aborted", committed(g, t, (0, 1, 2)).but(RequireStable=True))


@scenario("TxnOffsetCommit", since=3)
def staged_by_members(s):
    speak_protocol_of(s, "TxnOffsetCommit")
    t, x, a, b = s.topic(), Producer(s).start(), Member(s, "a", instance="i"), Member(s, "b")

    def check(case, offset, **fields):
        stage = x.stage(a.group, t, {0: offset}).but(**a.sender(), GenerationIdOrMemberEpoch=a.generation)
        s.check(case, stage.but(**fields), errors)

    x.enter(a.group)
    check("unknown group", 1, MemberId="nobody", GenerationIdOrMemberEpoch=1, GroupInstanceId=None)
    a.start_join()("a joins")
    check("before the assignment", 2)
    s.must(a.sync(a))
    check("usual", 3)
    check("from outside", 4, MemberId="", GenerationIdOrMemberEpoch=-1, GroupInstanceId=None)
    check("unknown member", 5, MemberId="nobody", GroupInstanceId=None)
    check("replaced instance", 6, MemberId="nobody")
    check("old generation", 7, GenerationIdOrMemberEpoch=0)
    check("no generation", 8, GenerationIdOrMemberEpoch=-1)
    b_joins = b.start_second_join()
    check("in a rebalance", 9)
    s.must(a.leave())
    b_joins("b joins")
    x.finish()
    s.check("read", committed(a.group, t))


@scenario("OffsetFetch", since=7)
def stable(s):
    t, g, x = s.topic(partitions=3), s.name("g"), Producer(s).start()
    s.must(commit(g, t, {0: 1, 1: 1}))
    s.must(x.stage(g, t, {0: 2, 2: 2}))
    for is_required in False, True:
        s.check(f"named, {is_required}", committed(g, t, (0, 1, 2)).but(RequireStable=is_required))
        s.check(f"all, {is_required}", committed(g).but(RequireStable=is_required))
    s.check("an untouched partition", committed(g, t, (1,)).but(RequireStable=True))
    s.must(commit(g, t, {0: 3}))
    s.check("after a plain commit", committed(g, t).but(RequireStable=True))
    x.finish()
    s.check("the later write wins", committed(g).but(RequireStable=True))
    s.must(x.stage(g, t, {0: 4}))
    s.check("delete the offset", delete_offsets(g, t))
    x.finish()
    s.check("deleted", committed(g, t))
    s.must(x.stage(g, t, {0: 5}))
    s.check("delete the group", request("DeleteGroups", GroupsNames=[g]))
    x.finish()
