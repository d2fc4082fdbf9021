"""ListGroups, DescribeGroups and DeleteGroups."""

from ..build import commit, committed, describe_groups
from ..members import Member
from ..session import scenario
from ..wire import request


@scenario("DescribeGroups")
def describe(s):
    a, b = Member(s, "a"), Member(s, "b")
    asked = describe_groups(a.group)
    s.check("unknown", asked)
    s.check("unknown, operations", asked.but(IncludeAuthorizedOperations=True))
    s.check("empty name", describe_groups(s.name("missing"), ""), lambda answer: answer["Groups"][0]["ErrorCode"])
    s.must(commit(a.group, s.topic(), {0: 1}))
    s.check("only offsets", asked)
    a.start_join()("a joins")
    s.check("completing", asked)
    s.must(a.sync(a))
    s.check("stable", asked)
    s.check("operations", asked.but(IncludeAuthorizedOperations=True))
    s.check("twice", describe_groups(a.group, a.group))
    b_joins = b.start_second_join()
    s.check("preparing", asked, lambda answer: answer["Groups"][0] | {"Members": sorted_members(answer)})
    s.must(a.leave())
    b_joins("b joins")
    s.must(b.leave())
    s.check("empty", asked)
    s.check("none", describe_groups())


def sorted_members(answer):
    return sorted(answer["Groups"][0]["Members"], key=lambda member: member["MemberAssignment"])


@scenario("ListGroups")
def listing(s):
    s.must(commit(s.name("offsets"), s.topic(), {0: 1}))
    Member(s, "a", "stable").settle()
    Member(s, "b", "workers", kind="connect").start_join()("b joins")
    s.must(Member(s, "c", "left").settle().leave())
    own = s.own("Groups", "GroupId")
    s.check("all", request("ListGroups"), own)
    for states in ["Stable"], ["empty", "COMPLETINGREBALANCE"], [" Stable "], ["nonsense"]:
        s.check(f"states {'+'.join(states)}", request("ListGroups", StatesFilter=states), own)
    for types in ["Classic"], ["consumer"], ["nonsense"]:
        s.check(f"types {types[0]}", request("ListGroups", TypesFilter=types), own)


@scenario("DeleteGroups")
def delete(s):
    t, g, h, a = s.topic(), s.name("unused"), s.name("h"), Member(s, "a").settle()
    for group in g, h:
        s.must(commit(group, t, {0: 1}))
    s.check("usual", request("DeleteGroups", GroupsNames=[g, a.group, s.name("missing")]))
    s.check("offsets", committed(g, t))
    s.check("described", describe_groups(g))
    s.check("twice", request("DeleteGroups", GroupsNames=[h, h]))
    s.check("none", request("DeleteGroups", GroupsNames=[]))
    s.must(a.leave())
    s.check("after the last member", request("DeleteGroups", GroupsNames=[a.group]))
    invited = Member(s, "invited", "new")
    invited.learn(s.ask(invited.join()))
    s.check("with an invited member", request("DeleteGroups", GroupsNames=[invited.group]))
