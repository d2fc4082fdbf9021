"""DescribeUserScramCredentials and AlterUserScramCredentials."""

from ..session import scenario
from ..wire import request

APIS = "DescribeUserScramCredentials", "AlterUserScramCredentials"


def new(name="carol", mechanism=1, **other):
    return {
        "Name": name,
        "Mechanism": mechanism,
        "Iterations": 4096,
        "Salt": b"salt",
        "SaltedPassword": bytes(32 * mechanism),
        **other,
    }


def alter(*upsertions, delete=()):
    deletions = [{"Name": name, "Mechanism": mechanism} for name, mechanism in delete]
    return request("AlterUserScramCredentials", Upsertions=list(upsertions), Deletions=deletions)


def describe(*names):
    return request("DescribeUserScramCredentials", Users=[{"Name": name} for name in names])


def by_user(answer):
    for result in answer["Results"]:
        result.get("CredentialInfos", []).sort(key=lambda info: info["Mechanism"])
    return answer | {"Results": {result["User"]: result for result in answer["Results"]}}


@scenario(*APIS, setup="secure")
def usual(s):
    cases = {
        "none": describe(),
        "set": alter(new(), new("bob", 2, Iterations=16384)),
        "add a mechanism": alter(new(mechanism=2)),
        "all": describe().but(Users=None),
        "some": describe("bob", "alice", "unknown"),
        "named twice": describe("bob", "bob", "carol"),
        "few iterations": alter(new(Iterations=4095), new("bob")),
        "many iterations": alter(new(Iterations=16385)),
        "no name": alter(new("")),
        "unknown mechanism": alter(new(mechanism=3)),
        "twice": alter(new(), new()),
        "set and delete": alter(new(), delete=[("carol", 1)]),
        "both mechanisms": alter(new(), new(mechanism=2)),
        "no salt": alter(new(Salt=b"")),
        "short hash": alter(new(SaltedPassword=b"x")),
        "delete": alter(delete=[("carol", 1), ("bob", 1), ("alice", 1)]),
        "delete the rest": alter(delete=[("carol", 2), ("bob", 2)]),
        "none is left": describe(),
    }
    for case, asked in cases.items():
        s.check(case, asked, by_user)
    s.user = "alice"
    s.check("may not describe", describe("alice"), by_user)
    s.check("may not alter", alter(new("alice")), by_user)
