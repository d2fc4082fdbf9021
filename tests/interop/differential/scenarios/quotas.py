"""DescribeClientQuotas and AlterClientQuotas."""

from ..build import quota
from ..session import scenario
from ..wire import request

APIS = "DescribeClientQuotas", "AlterClientQuotas"
EXACT, DEFAULT, ANY = range(3)


def alter(*entries):
    return request("AlterClientQuotas", Entries=list(entries))


def describe(*components):
    components = [{"EntityType": kind, "MatchType": how, "Match": name} for kind, how, name in components]
    return request("DescribeClientQuotas", Components=components)


def by_entity(answer):
    entries = answer["Entries"] and {
        " ".join(f"{part['EntityType']}={part['EntityName']}" for part in entry["Entity"]): entry
        for entry in answer["Entries"]
    }
    return answer | {"Entries": entries}


@scenario(*APIS, setup="secure")
def usual(s):
    both = quota("bob", producer_byte_rate=1e6, consumer_byte_rate=2e6)
    s.check("only validated", alter(both).but(ValidateOnly=True))
    s.check("none", describe(), by_entity)
    s.check("set", alter(both, quota(None, producer_byte_rate=5e6)), by_entity)
    filters = {
        "all": [],
        "one user": [("user", EXACT, "bob")],
        "user without quotas": [("user", EXACT, "alice")],
        "default": [("user", DEFAULT, None)],
        "any user": [("user", ANY, None)],
        "client ids": [("client-id", ANY, None)],
        "user and client id": [("user", EXACT, "bob"), ("client-id", ANY, None)],
        "addresses": [("ip", ANY, None)],
        "user and address": [("user", ANY, None), ("ip", ANY, None)],
        "unknown type": [("planet", ANY, None)],
        "type twice": [("user", ANY, None)] * 2,
        "exact without a name": [("user", EXACT, None)],
        "default with a name": [("user", DEFAULT, "bob")],
        "unknown match": [("user", 9, None)],
    }
    for case, components in filters.items():
        s.check(case, describe(*components), by_entity)
    s.check("strictly nothing", describe().but(Strict=True), by_entity)
    s.check("remove one", alter(quota("bob", producer_byte_rate=None)))
    s.check("one is left", describe(("user", EXACT, "bob")).but(Strict=True), by_entity)
    s.must(alter(quota("bob", consumer_byte_rate=None), quota(None, producer_byte_rate=None)))
    s.check("none is left", describe(), by_entity)


@scenario("AlterClientQuotas", setup="secure")
def refused(s):
    usual = quota("bob", producer_byte_rate=1e6)
    cases = {
        "unknown user": [quota("nobody", producer_byte_rate=1e6)],
        "client id": [quota("app", "client-id", producer_byte_rate=1e6)],
        "request percentage": [quota("bob", request_percentage=50)],
        "unknown type": [quota("x", "planet", producer_byte_rate=1e6)],
        "unknown key": [quota("bob", no_such=1)],
        "zero": [quota("bob", producer_byte_rate=0)],
        "negative": [quota("bob", producer_byte_rate=-1)],
        "fraction": [quota("bob", producer_byte_rate=1000.5)],
        "no entity": [usual | {"Entity": []}],
        "key twice": [usual | {"Ops": usual["Ops"] * 2}],
    }
    for case, entries in cases.items():
        s.check(case, alter(*entries).but(ValidateOnly=True), lambda answer: answer["Entries"][0]["ErrorCode"])


@scenario(*APIS)
def without_authentication(s):
    s.check("describe", describe())
    s.check("alter", alter(quota(None, producer_byte_rate=1e6)).but(ValidateOnly=True))
