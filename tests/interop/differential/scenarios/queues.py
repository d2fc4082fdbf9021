"""Share groups: members, sessions, acknowledgements, and the requests of their tools."""

import base64
import uuid

from .. import batches, build
from ..members import Member
from ..session import errors, scenario
from ..wire import request, until

HEARTBEAT, FETCH, ACKNOWLEDGE = "ShareGroupHeartbeat", "ShareFetch", "ShareAcknowledge"
GAP, ACCEPT, RELEASE, REJECT, RENEW = range(5)
GROUP = 32


def assigned(answer):
    partitions = answer["Assignment"] and sum(len(one["Partitions"]) for one in answer["Assignment"]["TopicPartitions"])
    return answer["ErrorCode"] or {"epoch": min(answer["MemberEpoch"], 1), "partitions": partitions}


def parts(answer):
    return [part for topic in answer["Responses"] for part in topic["Partitions"]]


def jobs(answer):
    """A view of a ShareFetch: its errors, and each job's offset and delivery."""
    codes = [
        answer["ErrorCode"],
        *(part[key] for part in parts(answer) for key in ("ErrorCode", "AcknowledgeErrorCode")),
    ]
    runs = [run for part in parts(answer) for run in part["AcquiredRecords"]]
    found = [f"{at}/{run['DeliveryCount']}" for run in runs for at in range(run["FirstOffset"], run["LastOffset"] + 1)]
    return " ".join([*(f"error {code}" for code in codes if code), *found]) or "nothing"


class Worker:
    def __init__(self, s, t):
        self.s, self.t, self.group, self.epoch, self.session = s, t, s.name("q"), 0, 0
        self.id = base64.urlsafe_b64encode(uuid.uuid4().bytes).decode().rstrip("=")
        s.normal.alias(self.id, "worker")

    def beat(self, **fields):
        names = None if self.epoch else [self.t.name]
        sender = {"GroupId": self.group, "MemberId": self.id, "MemberEpoch": self.epoch}
        return request(HEARTBEAT, **sender, SubscribedTopicNames=names).but(**fields)

    def join(self):
        def has_partitions():
            answer = self.s.must(self.beat())
            self.epoch = answer["MemberEpoch"]
            return assigned(answer)["partitions"]

        until(has_partitions, "partitions")
        return self

    def asks(self, api, acks, **fields):
        """`acks` have the first and the last offset, and then types. It takes the next epoch."""
        acks = [{"FirstOffset": first, "LastOffset": last, "AcknowledgeTypes": types} for first, last, *types in acks]
        topics = [{"TopicId": self.t.id, "Partitions": [{"PartitionIndex": 0, "AcknowledgementBatches": acks}]}]
        sender = {"GroupId": self.group, "MemberId": self.id, "ShareSessionEpoch": self.session}
        self.session += "ShareSessionEpoch" not in fields
        return request(api, **sender, Topics=topics).but(**fields)

    def fetch(self, *acks, **fields):
        limits = {"MaxWaitMs": 300, "MinBytes": 1, "MaxBytes": 1 << 20, "MaxRecords": 100, "BatchSize": 100}
        return self.asks(FETCH, acks, **limits | fields)

    def acknowledge(self, *acks, **fields):
        return self.asks(ACKNOWLEDGE, acks, **fields)

    def takes(self, case, **fields):
        """Kafka's first fetches find nothing, while it loads the partition's state."""
        found = until(lambda: jobs(self.s.must(self.fetch(**fields))).replace("nothing", ""), "jobs")
        self.s.note(case, found)
        return self


def with_jobs(s, count):
    t = s.topic()
    s.must(build.produce(t, batches.batch(*[b"job"] * count)))
    s.must(build.change_configs(s.name("q"), (0, "share.auto.offset.reset", "earliest"), kind=GROUP))
    return Worker(s, t).join()


def starts(s, t=None):
    topics = t and [{"TopicName": t.name, "Partitions": [0]}]
    return request("DescribeShareGroupOffsets", Groups=[{"GroupId": s.name("q"), "Topics": topics}])


@scenario(HEARTBEAT)
def members(s):
    a = Worker(s, s.topic(partitions=2))
    cases = [{"GroupId": ""}, {"MemberId": ""}, {"RackId": ""}, {"MemberEpoch": -2}, {"MemberEpoch": 5}]
    for fields in [*cases, {"SubscribedTopicNames": None}, {"SubscribedTopicNames": []}]:
        s.check(" ".join(f"{name}={value}" for name, value in fields.items()), a.beat(**fields), assigned)
    s.check("a classic group", a.beat(GroupId=Member(s, "c", "classic").settle().group), assigned)
    s.note("interval", s.check("unchanged", a.join().beat(), assigned)["HeartbeatIntervalMs"])
    s.check("a classic member", Member(s, "d", "q", instance="i").join(), errors)
    s.check("future epoch", a.beat(MemberEpoch=a.epoch + 9), assigned)
    s.check("unknown member", Worker(s, a.t).beat(MemberEpoch=1), assigned)
    s.check("leaves", a.beat(MemberEpoch=-1), assigned)
    s.check("has left", a.beat(), assigned)


@scenario(FETCH)
def settings_belong_to_the_name(s):
    key = "share.auto.offset.reset"

    def value(answer):
        return [(one["Value"], one["ConfigSource"]) for one in answer["Results"][0]["Configs"]]

    a = with_jobs(s, 2).takes("first")
    s.must(a.acknowledge((0, 1, ACCEPT), ShareSessionEpoch=-1))
    s.must(a.beat(MemberEpoch=-1))
    s.check("delete", request("DeleteGroups", GroupsNames=[a.group]), errors)
    s.check("they stay", build.describe_configs(a.group, [key], kind=GROUP), value)
    t = s.topic("u")
    s.must(build.produce(t, batches.batch(b"old")))
    Worker(s, t).join().takes("a new group has them")
    s.check("of an unused name", build.change_configs(s.name("c"), (0, key, "earliest"), kind=GROUP), errors)
    group = Member(s, "m", "c").settle().group
    s.check("of a consumer group", build.change_configs(group, (0, key, "latest"), kind=GROUP), errors)


@scenario("ShareGroupDescribe")
def describe(s):
    def without_epochs(answer):
        members = [one | {"MemberEpoch": 0} for group in answer["Groups"] for one in group["Members"]]
        return [group | {"GroupEpoch": 0, "AssignmentEpoch": 0, "Members": members} for group in answer["Groups"]]

    asked = request("ShareGroupDescribe", GroupIds=[s.name("q")], IncludeAuthorizedOperations=True)
    s.check("unknown", asked, errors)
    a = Worker(s, s.topic()).join()
    s.check("stable", asked, without_epochs)
    s.check("listed", request("ListGroups", TypesFilter=["share"]), s.own("Groups", "GroupId"))
    s.check("delete with a member", request("DeleteGroups", GroupsNames=[a.group]), errors)
    s.must(a.beat(MemberEpoch=-1))
    s.check("empty", asked, without_epochs)
    s.check("delete", request("DeleteGroups", GroupsNames=[a.group]), errors)


@scenario(FETCH, ACKNOWLEDGE)
def verdicts(s):
    a = with_jobs(s, 6).takes("first")
    s.check("all are locked", a.fetch())
    s.check("each its own", a.acknowledge((0, 3, ACCEPT, RELEASE, REJECT, GAP)))
    s.check("the released one", a.fetch(), jobs)
    s.check("with a fetch", a.fetch((1, 1, ACCEPT), (4, 5, RELEASE)), jobs)
    s.check("released twice", a.acknowledge((1, 1, RELEASE)), errors)
    s.check("accepted twice", a.acknowledge((1, 1, ACCEPT)), errors)
    s.check("beyond the end", a.acknowledge((9, 9, ACCEPT)), errors)
    s.check("closes", a.acknowledge((4, 4, ACCEPT), ShareSessionEpoch=-1), errors)
    b = Worker(s, a.t).join().takes("what it has left")
    for delivery in 4, 5:
        s.must(b.acknowledge((5, 5, RELEASE)))
        b.takes(f"delivery {delivery}")
    s.check("the last delivery", b.fetch((5, 5, RELEASE)), jobs)


@scenario(FETCH, ACKNOWLEDGE)
def bad_acknowledgements(s):
    a = with_jobs(s, 4).takes("first")
    for case, acks in {
        "backwards": [(1, 0, ACCEPT)],
        "unordered": [(2, 2, ACCEPT), (0, 0, ACCEPT)],
        "overlapping": [(0, 1, ACCEPT), (1, 2, ACCEPT)],
        "no type": [(0, 0)],
        "too few types": [(0, 2, ACCEPT, ACCEPT)],
        "unknown type": [(0, 0, 9)],
        "unannounced renewal": [(0, 0, RENEW)],
    }.items():
        s.check(case, a.acknowledge(*acks), errors)
        s.check(f"{case}, in a fetch", a.fetch(*acks, MaxWaitMs=0), jobs)
    b = Worker(s, a.t).join()
    s.check("another opens", b.fetch(), jobs)
    s.check("another's job", b.acknowledge((3, 3, ACCEPT)), errors)
    s.check("nothing has changed", a.acknowledge((0, 3, RELEASE)), errors)


@scenario(FETCH, ACKNOWLEDGE)
def sessions(s):
    a = with_jobs(s, 1)
    s.check("none", a.fetch(ShareSessionEpoch=1), jobs)
    s.check("none to close", a.fetch(ShareSessionEpoch=-1), jobs)
    s.check("opened by an acknowledgement", a.acknowledge(ShareSessionEpoch=0), errors)
    s.check("opened with one", a.fetch((0, 0, ACCEPT), ShareSessionEpoch=0), jobs)
    a.takes("first")
    s.check("wrong epoch", a.fetch(ShareSessionEpoch=a.session + 1), jobs)
    s.check("no group", a.fetch(GroupId=None, ShareSessionEpoch=0), jobs)
    missing = [{"TopicId": s.missing().id, "Partitions": [{"PartitionIndex": 0}]}]
    s.check("unknown topic", a.fetch(Topics=missing), jobs)
    s.check("closes", a.fetch(ShareSessionEpoch=-1, Topics=[]), errors)
    s.check("closed", a.acknowledge((0, 0, ACCEPT)), errors)


@scenario(FETCH, ACKNOWLEDGE, since=2)
def renewals(s):
    a = with_jobs(s, 5).takes("exactly two", MaxRecords=2, BatchSize=2, ShareAcquireMode=1)
    s.check("alone", a.acknowledge((0, 1, RENEW), IsRenewAck=True))
    nothing = dict.fromkeys(("MaxWaitMs", "MinBytes", "MaxBytes", "MaxRecords"), 0)
    s.check("in a fetch", a.fetch((0, 1, ACCEPT, RENEW), IsRenewAck=True, **nothing), jobs)
    s.check("of an accepted job", a.acknowledge((0, 0, RENEW), IsRenewAck=True), errors)
    s.check("one of a batch", a.fetch(MaxRecords=1, BatchSize=1), jobs)


@scenario("DescribeShareGroupOffsets", "AlterShareGroupOffsets", "DeleteShareGroupOffsets")
def offsets(s):
    def alter(topic, start):
        topics = [{"TopicName": topic.name, "Partitions": [{"PartitionIndex": 0, "StartOffset": start}]}]
        return request("AlterShareGroupOffsets", GroupId=s.name("q"), Topics=topics)

    def delete(topic):
        return request("DeleteShareGroupOffsets", GroupId=s.name("q"), Topics=[{"TopicName": topic.name}])

    def start(answer):
        rows = [row for topic in answer["Groups"][0]["Topics"] for row in topic["Partitions"]]
        return [f"{row['StartOffset']}, lag {row.get('Lag')}, error {row['ErrorCode']}" for row in rows]

    s.check("of no group", starts(s))
    s.check("delete of no group", delete(s.missing()), errors)
    a = with_jobs(s, 5).takes("first")
    s.check("alter with a member", alter(a.t, 1), errors)
    s.check("delete with a member", delete(a.t), errors)
    s.must(a.acknowledge((0, 4, ACCEPT), ShareSessionEpoch=-1))
    s.must(a.beat(MemberEpoch=-1))
    s.check("alter", alter(a.t, 3))
    s.check("altered", starts(s, a.t), start)
    s.check("all", starts(s), start)
    s.check("alter an unknown topic", alter(s.missing(), 0), errors)
    s.check("delete an unknown topic", delete(s.missing()), errors)
    s.check("delete", delete(a.t))
    s.check("deleted", starts(s, a.t), start)
