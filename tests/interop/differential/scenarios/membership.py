"""FindCoordinator, JoinGroup, SyncGroup, Heartbeat and LeaveGroup."""

from ..build import describe_groups, find_coordinator
from ..members import Member, described
from ..session import scenario
from ..wire import request, until

MEMBERSHIP = "JoinGroup", "SyncGroup", "Heartbeat", "LeaveGroup"


@scenario("FindCoordinator")
def coordinators(s):
    s.check("one", find_coordinator(s.name("g")))
    s.check("several", find_coordinator(s.name("g"), s.name("h"), s.name("g")))
    s.check("empty name", find_coordinator(""))
    s.check("none", find_coordinator())
    s.check("unknown type", find_coordinator(s.name("g")).but(KeyType=9))


@scenario(*MEMBERSHIP)
def rebalance(s):
    a, b = Member(s, "a", protocols=("sticky", "range")), Member(s, "b")
    a.start_join()("a joins")
    s.check("heartbeat before the assignment", a.heartbeat())
    s.check("a syncs", a.sync(a))
    s.check("a syncs again", a.sync())
    s.check("heartbeat", a.heartbeat())
    b_joins = b.start_second_join()
    s.check("heartbeat in the rebalance", a.heartbeat())
    s.check("sync in the rebalance", a.sync(a))
    a.start_join()("a joins again")
    b_joins("b joins")
    b_syncs = s.start(b.sync())
    s.check("a assigns", a.sync(a, b))
    b_syncs("b syncs")
    b.start_join()("b joins unchanged")
    s.check("no rebalance", a.heartbeat())
    s.check("a leaves", a.leave())
    s.check("a leaves again", a.leave())
    s.check("b hears of it", b.heartbeat())
    b.start_join()("b leads")
    s.check("b assigns nothing", b.sync())
    b.start_join()("the leader joins unchanged")
    s.check("b leaves", b.leave())
    Member(s, "c").start_join()("c joins the empty group")


@scenario("JoinGroup")
def refused_joins(s):
    new = Member(s, "new", "unused")
    s.check("empty group name", new.join().but(GroupId=""))
    for case, session in {"negative": -1, "short": 999, "long": 1_800_001}.items():
        s.check(f"{case} session", new.join().but(SessionTimeoutMs=session))
    s.check("unknown member of an unknown group", new.join().but(MemberId=s.name("nobody")))
    s.check("no protocols", new.join().but(Protocols=[]))
    s.check("no protocol type", new.join().but(ProtocolType=""))
    s.check("no group is left", describe_groups(new.group))
    s.check(
        "session of 3 s", Member(s, "brief", "brief").join().but(SessionTimeoutMs=3000), lambda a: a["ErrorCode"] == 26
    )
    a, b = Member(s, "a").settle(), Member(s, "b")
    s.check("unknown member", b.join().but(MemberId=s.name("nobody")))
    s.check("another protocol type", b.join().but(ProtocolType="connect"))
    s.check("another protocol", Member(s, "c", protocols=("sticky",)).join())
    s.check("the only member changes its type", a.join().but(ProtocolType="connect"), lambda a: a["ErrorCode"])


@scenario("JoinGroup", "LeaveGroup", since=4)
def invitations(s):
    a = Member(s, "a")
    a.learn(s.check("id required", a.join()))
    # Kafka answers the join before its new group is committed, and describes only committed ones.
    until(lambda: described(s, a.group)["GroupState"] != "Dead", "the group")
    s.check("invited", describe_groups(a.group))
    s.check("heartbeat", a.heartbeat())
    s.check("leaves", a.leave())
    s.check("joins after leaving", a.join())


@scenario("SyncGroup", "Heartbeat", "LeaveGroup")
def strangers(s):
    a = Member(s, "a").settle()
    for name, asked in {"sync": a.sync(), "heartbeat": a.heartbeat()}.items():
        s.check(f"{name}, empty group name", asked.but(GroupId=""))
        s.check(f"{name}, unknown group", asked.but(GroupId=s.name("missing")))
        s.check(f"{name}, unknown member", asked.but(MemberId=s.name("nobody")))
        s.check(f"{name}, no member", asked.but(MemberId=""))
        s.check(f"{name}, old generation", asked.but(GenerationId=0))
        s.check(f"{name}, future generation", asked.but(GenerationId=9))
        s.check(f"{name}, unknown instance", asked.but(GroupInstanceId="nowhere"))
    s.check("sync, another type", a.sync().but(ProtocolType="connect", ProtocolName="range"))
    s.check("sync, another protocol", a.sync().but(ProtocolType="consumer", ProtocolName="sticky"))
    if s.versions["SyncGroup"] >= 5:
        s.check("sync, no protocol", a.sync().but(ProtocolType=None, ProtocolName=None))
    s.check("leave, empty group name", a.leave().but(GroupId=""))
    s.check("leave, unknown group", a.leave().but(GroupId=s.name("missing")))
    if s.versions["LeaveGroup"] >= 3:
        s.check("leave, nobody", a.leave().but(Members=[]))
        s.check("leave, unknown instance", a.leave().but(Members=[{"MemberId": a.id, "GroupInstanceId": "nowhere"}]))
    several = [{"MemberId": s.name("nobody")}, {"MemberId": a.id, "Reason": "done"}]
    s.check("leave, unknown member", a.leave().but(MemberId=s.name("nobody"), Members=several))


@scenario("JoinGroup", since=5)
def static_members(s):
    a, restarted = Member(s, "a", instance="one").settle(), Member(s, "restarted", instance="one")
    restarted.start_join()("restart")
    s.check("keeps its assignment", restarted.sync())
    for name, asked in {"join": a.join(), "sync": a.sync(), "heartbeat": a.heartbeat(), "leave": a.leave()}.items():
        s.check(f"fenced {name}", asked)
    s.check("unknown instance with an id", restarted.join().but(GroupInstanceId="two"))
    s.check("described", describe_groups(a.group))
    s.check("removed by instance", request("LeaveGroup", GroupId=a.group, Members=[{"GroupInstanceId": "one"}]))
    s.check("gone", restarted.heartbeat())


@scenario("JoinGroup", since=9)
def static_member_with_other_topics(s):
    Member(s, "a", instance="one").settle()
    Member(s, "restarted", instance="one", topics=("t", "u")).start_join()("restart")


@scenario("JoinGroup", since=9, slow=True)
def timeouts(s):
    a, b = Member(s, "a").settle(RebalanceTimeoutMs=3000), Member(s, "b")
    b.start_join(RebalanceTimeoutMs=3000, SessionTimeoutMs=6000)("a is too late")
    s.must(b.sync(b))
    s.check("a is out", a.heartbeat())
    until(lambda: described(s, b.group)["GroupState"] == "Empty", "the end of the session")
    s.check("b is out", b.heartbeat())
