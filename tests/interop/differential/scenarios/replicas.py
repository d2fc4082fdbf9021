"""What only several nodes show: requests to the wrong node, changes of leader, and moves."""

from ..batches import batch
from ..build import (
    EARLIEST,
    commit,
    committed,
    create_topics,
    delete_offsets,
    delete_records,
    describe_groups,
    elect,
    epoch_end,
    fetch,
    find_coordinator,
    list_offsets,
    metadata,
    new_topic,
    produce,
    reassign,
)
from ..members import Member
from ..session import is_ok, scenario
from ..wire import request, until


def partition(s, t):
    return s.describe(t.name)["Partitions"][0]


def wait_for(s, t, replicas):
    """Waits until every node says that these replicas are in sync, and that the first one leads."""

    def is_there():
        found = [partition(s, t) for s.node in s.cluster.ports]
        return all((one["LeaderId"], sorted(one["IsrNodes"])) == (replicas[0], sorted(replicas)) for one in found)

    until(is_there, f"the replicas {replicas}")
    s.node = replicas[0]
    until(lambda: is_ok(s.ask(list_offsets(t))), "the leader")
    return s.existing(t.name)


def placed(s, replicas, name="t"):
    s.must(create_topics(new_topic(s.name(name), -1, -1, assignments={0: replicas})))
    return wait_for(s, s.existing(s.name(name)), replicas)


def unordered(answer):
    """Any node may be the controller, and the replicas in sync have no order."""
    for one in answer["Topics"][0]["Partitions"]:
        one["IsrNodes"].sort()
    return answer | {"ControllerId": "any"}


@scenario("Produce", "Fetch", since=9, until=16, setup="three")
def wrong_node(s):
    for case, replicas in {"follower": [2, 3, 1], "no replica": [2]}.items():
        t = placed(s, replicas, case.replace(" ", "-"))
        s.check(f"{case}, Metadata", metadata(t.name), unordered)
        s.node = 1
        for asked in produce(t, batch(b"a")), fetch(t), list_offsets(t), epoch_end(t, t.epoch), delete_records(t, 0):
            s.check(f"{case}, {asked.api}", asked)
        s.check(f"{case}, debugging tool", fetch(t).but(ReplicaId=-2, ReplicaState={"ReplicaId": -2}))


@scenario("OffsetFetch", "LeaveGroup", setup="three")
def wrong_coordinator(s):
    t, a = s.topic(), Member(s, "a")
    a.protocol = "range"
    s.node = s.must(find_coordinator(a.group))["Coordinators"][0]["NodeId"] % 3 + 1
    requests = [a.join(), a.sync(), a.heartbeat(), a.leave(), commit(a.group, t, {0: 1}), committed(a.group, t)]
    requests += [describe_groups(a.group), delete_offsets(a.group, t), request("DeleteGroups", GroupsNames=[a.group])]
    for asked in requests:
        s.check(asked.api, asked)


@scenario("Fetch", since=12, setup="three")
def new_leader(s):
    old = placed(s, [1, 2, 3])
    s.must(produce(old, batch(b"a", b"b")))
    s.check("reordered", reassign(old, [2, 3, 1]))
    s.ask(elect(old))
    new = wait_for(s, old, [2, 3, 1])
    s.normal.epochs = {old.epoch: "old", new.epoch: "new"}
    s.check("Metadata", metadata(new.name), unordered)
    s.must(produce(new, batch(b"c")))
    s.check("records", fetch(new, CurrentLeaderEpoch=new.epoch))
    s.check("fenced Fetch", fetch(new, CurrentLeaderEpoch=old.epoch))
    s.check("fenced ListOffsets", list_offsets(new, CurrentLeaderEpoch=old.epoch))
    s.check("fenced OffsetForLeaderEpoch", epoch_end(new, old.epoch, CurrentLeaderEpoch=old.epoch))
    s.check("end of the old epoch", epoch_end(new, old.epoch))
    s.check("end of the new epoch", epoch_end(new, new.epoch))
    s.check("earliest", list_offsets(new, EARLIEST))
    s.check("latest", list_offsets(new))
    s.check("diverged", fetch(new, 3, LastFetchedEpoch=old.epoch))
    s.check("not diverged", fetch(new, 2, LastFetchedEpoch=old.epoch))
    s.must(delete_records(new, 3))
    s.check("end of a trimmed epoch", epoch_end(new, old.epoch))


@scenario("AlterPartitionReassignments", setup="three")
def move(s):
    t = placed(s, [1])
    s.must(produce(t, batch(b"a")))
    s.check("to another node", reassign(t, [3]))
    until(lambda: partition(s, t)["ReplicaNodes"] == [3], "the move")
    wait_for(s, t, [3])
    until(
        lambda: (
            not s.must(request("ListPartitionReassignments", Topics=[{"Name": t.name, "PartitionIndexes": [0]}]))[
                "Topics"
            ]
        ),
        "the end of the move",
    )
    s.check("records", fetch(t), lambda answer: answer["Responses"][0]["Partitions"][0]["HighWatermark"])
    s.check("same number required", reassign(t, [3, 1, 2]).but(AllowReplicationFactorChange=False))
    s.check("more replicas", reassign(t, [3, 1, 2]))


@scenario("CreateTopics", since=7, setup="three")
def replication(s):
    def outcome(answer):
        return {field: answer["Topics"][0][field] for field in ("ErrorCode", "ReplicationFactor")}

    for replicas, in_sync in (
        (-1, None),
        (2, None),
        (2, "1"),
        (2, "2"),
        (3, "1"),
        (3, "2"),
        (3, "3"),
        (1, "2"),
        (4, None),
    ):
        topic = new_topic(s.name("t"), 1, replicas, in_sync and {"min.insync.replicas": in_sync})
        s.check(f"{replicas} replicas, {in_sync} in sync", create_topics(topic).but(validateOnly=True), outcome)
    uneven = new_topic(s.name("t"), -1, -1, assignments={0: [1], 1: [1, 2, 3]})
    s.check("uneven assignment", create_topics(uneven), outcome)
