"""The coordinator of transactions, and the requests that list and describe them."""

from ..batches import batch
from ..build import delete_topics, fetch, init_producer, produce
from ..session import errors, scenario
from ..transactional import (
    Producer,
    describe_producers,
    describe_transactions,
    find_coordinator,
    speak_protocol_of,
    without_records,
)
from ..wire import request, until

HOUR_MS = 3_600_000


def described(s, case, producer):
    s.check(case, describe_transactions(producer.transactional_id))


@scenario("FindCoordinator", since=1)
def coordinator(s):
    s.check("usual", find_coordinator(s.name("x")))
    s.check("several", find_coordinator(s.name("x"), s.name("y")))
    s.check("empty id", find_coordinator(""))


@scenario("InitProducerId")
def init(s):
    x = Producer(s)
    s.check("new", x.init(), x.learn)
    described(s, "described", x)
    s.check("again", x.init().but(TransactionTimeoutMs=1234), x.learn)
    described(s, "described again", x)
    for case, timeout in {"no": 0, "negative": -1, "an hour's": HOUR_MS, "a day's": 24 * HOUR_MS}.items():
        s.check(f"{case} timeout", Producer(s, case, timeout).init(), errors)
    s.check("long id", Producer(s, "x" * 2000).init(), errors)


@scenario("InitProducerId", since=3)
def init_with_epoch(s):
    x = Producer(s).start().start()
    raise_epoch = x.init().but(**x.sender())
    s.check("current", raise_epoch, x.learn)
    s.check("repeated", raise_epoch)
    s.check("older", raise_epoch.but(ProducerEpoch=0))
    s.check("future", raise_epoch.but(ProducerEpoch=9))
    s.check("other producer id", x.init().but(**x.sender(ProducerId=x.id + 10**6)))
    s.check("id without epoch", x.init().but(ProducerId=x.id))
    s.check("unknown id", Producer(s, "y").init().but(ProducerId=x.id, ProducerEpoch=3))
    replaced = x.init().but(**x.sender())
    x.start()
    s.check("replaced by a new producer", replaced)


@scenario("EndTxn")
def fencing(s):
    speak_protocol_of(s, "EndTxn")
    t, old, new = s.topic(), Producer(s).start(), Producer(s)
    old.write(t)
    new.start()
    s.note("the epoch has risen", new.epoch > old.epoch)
    s.note("state", new.state())
    s.check("write", old.produce(t), errors)
    s.check("add", old.add(t), errors)
    s.check("add a group", old.add_group(s.name("g")))
    s.check("offsets", old.stage(s.name("g"), t, {0: 1}), errors)
    s.check("commit", old.end())
    s.check("abort", old.end(False))
    s.check("raise the epoch", old.init().but(**old.sender()))
    new.write(t, b"b")
    new.finish()
    s.check("read", fetch(t).but(IsolationLevel=1), without_records)


@scenario("EndTxn")
def timeout(s):
    speak_protocol_of(s, "EndTxn")
    t, x = s.topic(), Producer(s, timeout_ms=1).start()
    # This opens a transaction in either protocol, and needs no second request in time.
    s.must(x.add(t))
    x.wait_for_markers()
    described(s, "described", x)
    s.check("write", x.produce(t), errors)
    s.check("add", x.add(t), errors)
    s.check("commit", x.end())
    s.check("abort", x.end(False))
    s.check("raise the epoch", x.init().but(**x.sender()))


@scenario("AddPartitionsToTxn")
def add_partitions(s):
    speak_protocol_of(s, "AddPartitionsToTxn")
    t, u, x = s.topic(partitions=3), s.topic("u"), Producer(s).start().start()
    s.check("unknown topic", x.add(t, s.missing()))
    s.check("unknown partitions", x.add(t, partitions=(0, 3, -1)))
    s.check("old epoch", x.add(t, ProducerEpoch=0))
    s.check("future epoch", x.add(t, ProducerEpoch=2))
    s.check("other producer id", x.add(t, ProducerId=x.id + 10**6))
    s.check("unknown id", x.add(t, TransactionalId=s.name("y")))
    s.check("empty id", x.add(t, TransactionalId=""))
    described(s, "nothing is open", x)
    s.check("usual", x.add(t, u))
    s.check("again, and one more", x.add(t, partitions=(0, 2)))
    s.check("twice", x.add(t, partitions=(1, 1)))
    s.check("nothing", x.add())
    s.check("open", describe_transactions(x.transactional_id), with_sorted_partitions)
    s.must(delete_topics(u.name))
    x.finish()
    described(s, "ended without a deleted topic", x)


def with_sorted_partitions(answer):
    for topic in answer["TransactionStates"][0]["Topics"]:
        topic["Partitions"].sort()
    return answer


@scenario("AddOffsetsToTxn")
def add_offsets(s):
    speak_protocol_of(s, "AddOffsetsToTxn")
    x = Producer(s).start().start()
    add = x.add_group(s.name("g"))
    s.check("old epoch", add.but(ProducerEpoch=0))
    s.check("future epoch", add.but(ProducerEpoch=2))
    s.check("other producer id", add.but(ProducerId=x.id + 10**6))
    s.check("unknown id", add.but(TransactionalId=s.name("y")))
    s.check("empty id", add.but(TransactionalId=""))
    s.check("usual", add)
    s.check("again", add)
    s.check("empty group", add.but(GroupId=""))
    described(s, "open", x)
    x.finish()


@scenario("EndTxn")
def end(s):
    speak_protocol_of(s, "EndTxn")
    t = s.topic()
    for result, commits in {"commit": True, "abort": False}.items():
        x = Producer(s, result).start().start()
        x.write(t)
        end = x.end(commits)
        s.check(f"{result}, old epoch", end.but(ProducerEpoch=0))
        s.check(f"{result}, future epoch", end.but(ProducerEpoch=5))
        s.check(f"{result}, other producer id", end.but(ProducerId=x.id + 10**6))
        s.check(f"{result}, unknown id", end.but(TransactionalId=s.name("y")))
        s.check(f"{result}, empty id", end.but(TransactionalId=""))
        s.check(result, end, x.learn)
        x.wait_for_markers()
        described(s, f"{result}, described", x)
        s.check(f"{result}, repeated", end)
        s.check(f"{result}, then the opposite", end.but(Committed=not commits))
        x.write(t)
        if x.is_new:
            s.check(f"{result}, repeated in the next transaction", end)
        x.finish()


@scenario("EndTxn")
def end_nothing(s):
    speak_protocol_of(s, "EndTxn")
    t = s.topic()
    for before, committed in {"at first": None, "after a commit": True, "after an abort": False}.items():
        for result, commits in {"commit": True, "abort": False}.items():
            x = Producer(s, f"{result} {before}").start()
            if committed is not None:
                x.write(t)
                x.finish(committed)
            s.check(x.name, x.end(commits))


@scenario("EndTxn", since=5)
def recovery(s):
    """Flink commits in the old protocol from a new connection, and may have done so before."""
    t, x = s.topic(), Producer(s).start()
    x.write(t)
    for case in "commit", "repeated":
        s.note(case, s.connect().send(x.end(), 4)())
        x.wait_for_markers()
    x.write(s.topic("u"))
    commit = x.end()
    x.finish()
    s.note("repeated in the other protocol", s.connect().send(commit, 4)())


@scenario("EndTxn", until=4)
def late_request(s):
    speak_protocol_of(s, "EndTxn")
    t, x = s.topic(), Producer(s).start()
    x.write(t)
    late, first = x.end(), s.connections.pop((s.node, s.user))
    x.finish()
    x.write(t)
    s.note("on an older connection", s.send(late, first)())


@scenario("DescribeTransactions")
def describe(s):
    x, y = Producer(s).start(), Producer(s, "y").start()
    x.write(s.topic())
    s.check("two", describe_transactions(x.transactional_id, y.transactional_id))
    s.check("twice", describe_transactions(*[x.transactional_id] * 2))
    s.check("unknown id", describe_transactions(s.name("z")))
    s.check("empty id", describe_transactions(""))
    s.check("none", describe_transactions())
    x.finish()


@scenario("ListTransactions")
def listing(s):
    t = s.topic()
    _, opened, committed, aborted = [Producer(s, name).start() for name in ("empty", "open", "committed", "aborted")]
    for producer in opened, committed, aborted:
        producer.write(t)
    committed.finish()
    aborted.finish(False)
    own = s.own("TransactionStates", "TransactionalId")
    cases = {
        "all": {},
        "by state": {"StateFilters": ["Ongoing", "CompleteAbort", "PrepareEpochFence", "Dead"]},
        "unknown state": {"StateFilters": ["ongoing"]},
        "one of two states is unknown": {"StateFilters": ["Empty", "Nonsense"]},
        "by producer id": {"ProducerIdFilters": [opened.id, aborted.id]},
        "by both": {"StateFilters": ["Ongoing"], "ProducerIdFilters": [opened.id, aborted.id]},
        "open for an hour": {"StateFilters": ["Ongoing"], "DurationFilter": HOUR_MS},
        "any for an hour": {"DurationFilter": HOUR_MS},
    }
    for case, filters in cases.items():
        s.check(case, request("ListTransactions", **filters), own)
    for_a_moment = request("ListTransactions", StateFilters=["Ongoing"], DurationFilter=1)
    until(lambda: own(s.ask(for_a_moment))["TransactionStates"], "an open transaction ages")
    opened.finish()


@scenario("DescribeProducers")
def producers(s):
    def by_id(answer):
        found = answer["Topics"][0]["Partitions"][0]["ActiveProducers"]
        return {s.normal.of(one["ProducerId"], "ProducerId"): one for one in found}

    t, x, y = s.topic(partitions=2), Producer(s).start(), Producer(s, "y").start()
    s.check("none", describe_producers(t, (0, 1)))
    s.check("unknown partitions", describe_producers(t, (2, -1)))
    s.check("unknown topic", describe_producers(s.missing()))
    s.check("invalid name", describe_producers(s.missing("a b")))
    idempotent = s.must(init_producer())["ProducerId"]
    s.must(produce(t, batch(b"a", b"b", ProducerId=idempotent, ProducerEpoch=0, BaseSequence=0)))
    for producer in x, y, x:
        producer.write(t)
    s.check("open", describe_producers(t), by_id)
    x.finish()
    y.finish(False)
    s.check("ended", describe_producers(t), by_id)


@scenario("EndTxn", since=5, setup="three")
def wrong_node(s):
    t, x = s.topic(), Producer(s)
    s.node = s.must(find_coordinator(x.transactional_id))["Coordinators"][0]["NodeId"]
    x.start()
    s.node = s.node % 3 + 1
    for asked in x.init(), x.add(t), x.add_group("g"), x.end(), describe_transactions(x.transactional_id):
        s.check(asked.api, asked)
    s.check("listed", request("ListTransactions"), s.own("TransactionStates", "TransactionalId"))
    s.node = s.describe(t.name)["Partitions"][0]["LeaderId"] % 3 + 1
    s.check("DescribeProducers", describe_producers(t))
