"""ConsumerGroupHeartbeat and ConsumerGroupDescribe, and the other requests in such a group.

Epochs are compared only by their sign, and partitions by their count: assignors may choose.
"""

import struct

from .. import build
from ..members import Member
from ..session import errors, scenario
from ..transactional import Producer, speak_protocol_of
from ..wire import request, until

HEARTBEAT, DESCRIBE = "ConsumerGroupHeartbeat", "ConsumerGroupDescribe"


def count(assignment):
    return assignment and sum(len(topic["Partitions"]) for topic in assignment["TopicPartitions"])


def brief(answer):
    epoch, has_id = min(answer["MemberEpoch"], 1), bool(answer["MemberId"])
    return answer["ErrorCode"] or {"epoch": epoch, "has id": has_id, "partitions": count(answer["Assignment"])}


def without_numbers(answer):
    def member(one):
        return one | {"MemberEpoch": 0} | {key: count(one[key]) for key in ("Assignment", "TargetAssignment")}

    epochs = {"GroupEpoch": 0, "AssignmentEpoch": 0}
    return [group | epochs | {"Members": list(map(member, group["Members"]))} for group in answer["Groups"]]


class Sharer:
    def __init__(self, s, name, **fields):
        self.s, self.id, self.group, self.epoch, self.owned = s, s.name(name), s.name("g"), 0, []
        self.fields = {"RebalanceTimeoutMs": 300_000, "SubscribedTopicNames": [s.name("t")]} | fields

    def short(self, **fields):
        sender = {"GroupId": self.group, "MemberId": self.id, "InstanceId": self.fields.get("InstanceId")}
        return request(HEARTBEAT, **sender, MemberEpoch=self.epoch).but(**fields)

    def full(self, **fields):
        return self.short(**self.fields, TopicPartitions=self.owned).but(**fields)

    def learn(self, answer):
        self.epoch = answer["MemberEpoch"]
        self.owned = (answer["Assignment"] or {"TopicPartitions": self.owned})["TopicPartitions"]
        return count({"TopicPartitions": self.owned})

    def gets(self, partitions):
        """Sends heartbeats until it is told this many partitions. It doesn't report them yet."""
        until(lambda: self.learn(self.s.must(self.short() if self.epoch else self.full())) == partitions, "partitions")
        return self

    def reports(self):
        self.learn(self.s.must(self.short(TopicPartitions=self.owned)))
        return self

    def halves(self, other, each):
        """Lets another member join, and gives it half of the partitions."""
        other.gets(0)
        self.gets(each).reports()
        return other.gets(each).reports()


@scenario(HEARTBEAT)
def moves(s):
    t, a, b = s.topic(partitions=4), Sharer(s, "a"), Sharer(s, "b")
    s.note("interval", s.must(a.gets(4).reports().short())["HeartbeatIntervalMs"])
    s.check("unchanged", a.short(), brief)
    s.check("full", a.full(), brief)
    b.learn(s.check("b joins", b.full(), brief))
    first, everything = a.epoch, a.owned
    s.note("a keeps its epoch", a.gets(2).epoch == first)
    s.check("unreported", a.short(), brief)
    b.learn(s.check("b waits", b.full(), brief))
    s.note("a gets a new epoch", a.reports().epoch > first)
    s.check("lost answer", a.full(MemberEpoch=first), brief)
    s.check("old epoch and partitions", a.full(MemberEpoch=first, TopicPartitions=everything), brief)
    s.check("future epoch", a.full(MemberEpoch=a.epoch + 1), brief)
    s.check("b leaves", b.gets(2).short(MemberEpoch=-1), brief)
    s.check("b has left", b.short(), brief)
    s.check("b leaves again", b.short(MemberEpoch=-1), brief)
    s.check("a joins again", a.gets(4).full(MemberEpoch=0, TopicPartitions=[]), a.learn)
    s.must(build.create_partitions(t, 6))
    a.gets(6).reports()
    s.must(build.delete_topics(t.name))
    a.gets(0)


@scenario(HEARTBEAT)
def refused(s):
    a = Sharer(s, "a")
    cases = [{name: ""} for name in ("GroupId", "InstanceId", "RackId", "ServerAssignor")]
    cases += [{"MemberEpoch": epoch} for epoch in (-3, -2, 5)] + [{"RebalanceTimeoutMs": -1}]
    cases += [{"TopicPartitions": None}, {"SubscribedTopicNames": None}, {"ServerAssignor": "sticky"}]
    for fields in [*cases, {"MemberId": ""}, {"SubscribedTopicNames": []}]:
        s.check(" ".join(f"{name}={value}" for name, value in fields.items()), a.full(**fields), brief)
    s.check("joins with partitions", a.full(TopicPartitions=[{"TopicId": s.topic().id, "Partitions": [0]}]), brief)


@scenario(HEARTBEAT, since=1)
def patterns(s):
    for name in "t", "u1", "u1x":
        s.topic(name)
    a = Sharer(s, "a", SubscribedTopicRegex=s.name(r"u\d"))
    s.check("invalid", a.full(SubscribedTopicRegex="a("), brief)
    a.gets(2).reports()
    for left, fields in (1, {"SubscribedTopicNames": []}), (0, {"SubscribedTopicRegex": ""}):
        a.learn(s.must(a.short(**fields)))
        s.check(f"{left} left", a.gets(left).reports().short(), brief)


@scenario(HEARTBEAT)
def static(s):
    s.topic(partitions=4)
    a, b, c = (Sharer(s, name, InstanceId=instance, ServerAssignor="range") for name, instance in ("a1", "b2", "c1"))
    a.gets(4).halves(b, 2)
    s.check("in use", c.full(), brief)
    s.check("another's instance", a.short(InstanceId="2"), brief)
    s.check("unknown instance", a.short(InstanceId="3"), brief)
    s.check("pauses", a.short(MemberEpoch=-2), brief)
    b.learn(s.check("b gets nothing", b.full(), brief))
    c.learn(s.check("comes back", c.full(), brief))
    s.note("ranges", [sorted(member.owned[0]["Partitions"]) for member in (a, b, c)])
    s.check("the old id", a.short(), brief)
    s.check("removed", request("LeaveGroup", GroupId=a.group, Members=[{"GroupInstanceId": "1"}]))
    b.gets(4)


@scenario("OffsetCommit", since=9)
@scenario("TxnOffsetCommit", since=3)
def commits(s):
    speak_protocol_of(s, "TxnOffsetCommit")
    t, a, b, producer = s.topic(partitions=2), Sharer(s, "a"), Sharer(s, "b"), Producer(s).start()
    first = a.gets(2).epoch
    a.halves(b, 1)
    producer.enter(a.group)
    kept = a.owned[0]["Partitions"][0]
    for case, member, epoch, partition in [
        ("own", a.id, a.epoch, kept),
        ("another's", a.id, a.epoch, 1 - kept),
        ("old epoch, kept", a.id, first, kept),
        ("old epoch, released", a.id, first, 1 - kept),
        ("future epoch", a.id, a.epoch + 1, kept),
        ("unknown member", "nobody", a.epoch, kept),
        ("from outside", "", -1, kept),
    ]:
        commit, stage = build.commit(a.group, t, {partition: 1}), producer.stage(a.group, t, {partition: 1})
        s.check(case, commit.but(MemberId=member, GenerationIdOrMemberEpoch=epoch), errors)
        s.check(f"{case}, staged", stage.but(MemberId=member, GenerationIdOrMemberEpoch=epoch), errors)
    producer.finish()
    asked = {"GroupId": a.group, "MemberId": a.id, "MemberEpoch": first, "Topics": None}
    s.check("read with an old epoch", request("OffsetFetch", Groups=[asked]), errors)
    topics = [{"Name": t.name, "Partitions": [{"PartitionIndex": 0}]}]
    s.check("delete offsets", request("OffsetDelete", GroupId=a.group, Topics=topics))
    s.check("delete the group", request("DeleteGroups", GroupsNames=[a.group]))


@scenario(DESCRIBE)
def describe(s):
    s.topic(partitions=2)
    a, b = Sharer(s, "a", RackId="r", InstanceId="i"), Sharer(s, "b")
    asked, own = request(DESCRIBE, GroupIds=[a.group]), s.own("Groups", "GroupId")
    s.check("unknown", asked)
    s.check("classic", request(DESCRIBE, GroupIds=[Member(s, "c", "classic").settle().group]))
    a.gets(2).reports()
    s.check("stable", asked.but(IncludeAuthorizedOperations=True), without_numbers)
    s.check("listed", request("ListGroups", TypesFilter=["consumer"]), own)
    s.check("as a classic one", build.describe_groups(a.group), errors)
    b.gets(0)
    a.gets(1)
    s.check("reconciling", asked, without_numbers)
    s.check("listed by state", request("ListGroups", StatesFilter=["reconciling"]), own)
    for member in a, b:
        s.must(member.short(MemberEpoch=-1))
    s.check("empty", asked, errors)


@scenario(HEARTBEAT, since=1)
def both_protocols(s):
    s.topic()
    a, classic = Sharer(s, "a").gets(1), Member(s, "c", instance="i")
    s.check("classic newcomer", classic.join(), errors)
    workers = Member(s, "w", "workers", kind="connect").settle()
    s.check("among workers", Sharer(s, "b").full(GroupId=workers.group), errors)
    s.must(workers.leave())
    s.check("after the workers", a.full(GroupId=workers.group, MemberEpoch=0, TopicPartitions=[]), errors)


def encode_assignment(topic, indexes):
    name = struct.pack(">h", len(topic)) + topic.encode()
    return struct.pack(">hi", 0, 1) + name + struct.pack(f">i{len(indexes)}ii", len(indexes), *indexes, -1)


def assigned(answer):
    """The count of partitions in an answer to SyncGroup, which has one topic at most."""
    data = answer["Assignment"]
    if answer["ErrorCode"] or not struct.unpack_from(">i", data, 2)[0]:
        return answer["ErrorCode"] or "nothing"
    return {"partitions": struct.unpack_from(">i", data, 8 + struct.unpack_from(">h", data, 6)[0])[0]}


def joined(answer):
    return {key: answer[key] for key in ("ErrorCode", "ProtocolName", "Members")} | {"led": bool(answer["Leader"])}


def classic_group(s, partitions, **fields):
    """A classic group whose only member has all partitions."""
    t, member = s.topic(partitions=partitions), Member(s, "c", **fields)
    member.start_join()("it joins")
    given = {"MemberId": member.id, "Assignment": encode_assignment(t.name, range(partitions))}
    s.must(member.sync().but(Assignments=[given]))
    return t, member


def group_type(s):
    [group] = [group for group in s.must(request("ListGroups"))["Groups"] if group["GroupId"] == s.name("g")]
    return group["GroupType"]


@scenario(HEARTBEAT, since=1)
def converted(s):
    (t, classic), a = classic_group(s, 4), Sharer(s, "a")
    a.learn(s.check("a joins", a.full(), brief))
    s.note("type", group_type(s))
    until(lambda: s.ask(classic.heartbeat())["ErrorCode"], "a rebalance")
    s.check("is told to join", classic.heartbeat())
    s.check("still commits", classic.commit(t, 1), errors)
    s.check("an old generation", classic.heartbeat().but(GenerationId=classic.generation + 7))
    s.check("another protocol", Member(s, "d", instance="d", protocols=("sticky",)).join(), errors)
    s.check("not the other's id", classic.heartbeat().but(MemberId=a.id))
    classic.learn(s.check("joins again", classic.join(), joined))
    s.check("syncs", classic.sync(), assigned)
    a.gets(2).reports()
    s.check("is settled", classic.heartbeat())
    members = s.must(request(DESCRIBE, GroupIds=[a.group]))["Groups"][0]["Members"]
    s.note("member types", sorted(member["MemberType"] for member in members))
    s.must(a.short(MemberEpoch=-1))
    s.note("type afterwards", group_type(s))
    s.check("rebalances as a classic group", classic.heartbeat())


@scenario(HEARTBEAT, since=1)
def converted_by_a_static_member(s):
    (_, classic), a = classic_group(s, 2, instance="i"), Sharer(s, "a", InstanceId="i")
    a.learn(s.check("takes its place", a.full(), brief))
    s.check("the old process", classic.heartbeat())
    s.must(a.gets(2).reports().short(MemberEpoch=-2))
    back = Member(s, "back", instance="i")
    back.learn(s.check("comes back", back.join(), errors))
    s.check("has its partitions", back.sync(), assigned)
    s.note("type", group_type(s))
