"""OffsetCommit, OffsetFetch and OffsetDelete."""

from ..build import commit, committed, delete_offsets, delete_topics, describe_groups
from ..members import Member
from ..session import scenario


@scenario("OffsetCommit", "OffsetFetch")
def from_outside(s):
    t, g = s.topic(partitions=3), s.name("g")
    s.check("unknown group", committed(g, t))
    s.check("usual", commit(g, t, {0: 5, 1: 2**62}, CommittedMetadata="é", CommittedLeaderEpoch=10**6))
    s.check("read", committed(g, t, (0, 1, 2)))
    s.check("lower, without metadata", commit(g, t, {0: 1}, CommittedMetadata=None).but(RetentionTimeMs=86_400_000))
    s.check("negative", commit(g, t, {1: -1, 2: -7}, CommittedMetadata="reset"))
    s.check("read again", committed(g, t, (0, 1, 2)).but(RequireStable=True))
    s.check("longest metadata", commit(g, t, {0: 2}, CommittedMetadata="m" * 4096))
    s.check("metadata too long", commit(g, t, {0: 3}, CommittedMetadata="m" * 4097))
    s.check("unknown partitions", commit(g, t, {1: 4, 3: 4, -1: 4}))
    s.check("unknown topic", commit(g, s.missing(), {0: 4}))
    s.check("read unknown partitions", committed(g, t, (0, 3, -1)))
    s.check("read a partition twice", committed(g, t, (1, 1)))
    s.check("read an unknown topic", committed(g, s.missing()))
    s.check("read no partitions", committed(g, t, ()))
    if s.versions["OffsetFetch"] >= 2:
        s.check("read all", committed(g))
        s.check("read all of an unknown group", committed(s.name("missing")))
    s.must(delete_topics(t.name))
    s.check("read a deleted topic", committed(g, t))


@scenario("OffsetCommit", "OffsetFetch")
def odd_groups(s):
    t, g = s.topic(), s.name("g")
    s.check("generation of an unknown group", commit(g, t, {0: 1}).but(GenerationIdOrMemberEpoch=1, MemberId="m"))
    s.check("only an unknown topic", commit(g, s.missing(), {0: 1}))
    s.check("nothing", commit(g, t, {}).but(Topics=[]))
    s.check("no group is left", describe_groups(g))
    s.check("empty name", commit("", t, {0: 1}))
    s.check("read the empty name", committed("", t))
    s.check("long name", commit(s.name("g" * 2000), t, {0: 1}))


@scenario("OffsetFetch", since=8)
def several_groups(s):
    t, g, h = s.topic(), s.name("g"), s.name("h")
    s.must(commit(g, t, {0: 1}))
    s.must(commit(h, t, {0: 2}))
    s.check("two", committed(g).but(Groups=[{"GroupId": name, "Topics": None} for name in (g, h)]))
    s.check("twice", committed(g).but(Groups=[{"GroupId": g, "Topics": None}] * 2))
    s.check("as a member", committed(g).but(Groups=[{"GroupId": g, "MemberId": "m", "MemberEpoch": 3, "Topics": None}]))


@scenario("OffsetCommit")
def from_members(s):
    t, a, b = s.topic(), Member(s, "a"), Member(s, "b")
    a.start_join()("a joins")
    s.check("before the assignment", a.commit(t, 1))
    s.must(a.sync(a))
    s.check("usual", a.commit(t, 2))
    s.check("from outside", commit(a.group, t, {0: 3}))
    s.check("from outside, unknown topic", commit(a.group, s.missing(), {0: 3}))
    s.check("unknown member", a.commit(t, 4).but(MemberId="nobody"))
    s.check("old generation", a.commit(t, 5).but(GenerationIdOrMemberEpoch=0))
    s.check("no generation", a.commit(t, 6).but(GenerationIdOrMemberEpoch=-1))
    s.check("unknown instance", a.commit(t, 7).but(GroupInstanceId="nowhere"))
    b_joins = b.start_second_join()
    s.check("in a rebalance", a.commit(t, 8))
    s.must(a.leave())
    b_joins("b joins")
    s.must(b.leave())
    s.check("after leaving", b.commit(t, 9))
    s.check("read", committed(a.group, t))


@scenario("OffsetDelete")
def delete(s):
    t, u, g = s.topic(), s.topic("u"), s.name("g")
    s.check("unknown group", delete_offsets(g, t))
    s.check("empty name", delete_offsets("", t))
    for topic in t, u:
        s.must(commit(g, topic, {0: 1}))
    s.check("usual", delete_offsets(g, t))
    s.check("again", delete_offsets(g, t))
    s.check("unknown topic", delete_offsets(g, s.missing()))
    s.check("unknown partition", delete_offsets(g, u, partition=1))
    s.check("left", committed(g))
    s.must(Member(s, "a").settle().commit(t, 2))
    s.check("one topic is being read", delete_offsets(g, t, u))
    s.check("left to the member", committed(g))
    worker = Member(s, "worker", "workers", kind="connect").settle()
    s.check("not consumers", delete_offsets(worker.group, u))
