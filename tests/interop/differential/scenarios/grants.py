"""CreateAcls, DescribeAcls and DeleteAcls."""

from .. import acls
from ..acls import ALL, ANY, DENY, LITERAL, MATCH, PREFIXED, READ, WRITE, acl, create_acls, delete_acls, matching
from ..build import CLUSTER, GROUP
from ..session import scenario
from ..wire import request

APIS = "CreateAcls", "DescribeAcls", "DeleteAcls"


def line(resource, entry):
    fields = [resource[key] for key in ("ResourceType", "PatternType", "ResourceName")]
    return " ".join(map(str, fields + [entry[key] for key in ("Principal", "Host", "Operation", "PermissionType")]))


def described(answer):
    """Neither the order nor the grouping by resource means anything."""
    lines = sorted(line(resource, entry) for resource in answer["Resources"] for entry in resource["Acls"])
    return answer | {"Resources": lines}


def deleted(answer):
    results = answer["FilterResults"]
    return [result | {"MatchingAcls": sorted(line(one, one) for one in result["MatchingAcls"])} for result in results]


@scenario(*APIS, setup="secure")
def usual(s):
    t = s.name("t")
    s.must(delete_acls(matching()))
    given = [acl(t), acl(t, WRITE), acl(t, ALL, pattern=PREFIXED), acl("*", acls.DESCRIBE), acl(t, kind=GROUP)]
    given += [acl("kafka-cluster", 12, CLUSTER), acl(t, WRITE, kind=5), acl(t, user="*"), acl(t)]
    s.check("create", create_acls(*given))
    s.check("create again", create_acls(acl(t)))
    s.check("create nothing", create_acls())
    filters = {
        "of a user": matching(),
        "of every user": matching(t, user=None),
        "literal": matching(t, LITERAL),
        "prefixed": matching(t, PREFIXED),
        "matching": matching(t + "x", MATCH),
        "matching exactly": matching(t, MATCH),
        "groups": matching(ResourceTypeFilter=GROUP),
        "reading": matching(Operation=READ),
        "denied": matching(PermissionType=DENY),
        "of a host": matching(HostFilter="127.0.0.1"),
        "unknown user": matching(user="nobody"),
        "unknown type": matching(ResourceTypeFilter=0),
    }
    for case, fields in filters.items():
        s.check(f"describe {case}", request("DescribeAcls", **fields), described)
    s.check("delete some", delete_acls(matching(Operation=WRITE), matching(user="nobody")), deleted)
    s.check("delete by overlapping filters", delete_acls(matching(t, user=None), matching()), deleted)
    s.check("delete by an unknown type", delete_acls(matching(ResourceTypeFilter=0)), deleted)
    s.check("none is left", request("DescribeAcls", **matching()), described)


@scenario("CreateAcls", setup="secure")
def refused(s):
    t = s.name("t")
    cases = {
        "deny": acl(t, PermissionType=DENY),
        "one host": acl(t, Host="127.0.0.1"),
        "unknown user": acl(t, user="nobody"),
        "cluster action": acl("kafka-cluster", acls.CLUSTER_ACTION, CLUSTER),
        "delegation token": acl(t, acls.DESCRIBE, kind=6),
        "operation of another resource": acl(t, WRITE, GROUP),
        "star in a name": acl(t + "*"),
        "principal without a type": acl(t, Principal="alice"),
        "empty name": acl(""),
        "another cluster": acl("other", acls.DESCRIBE, CLUSTER),
        "any resource": acl(t, kind=ANY),
        "any operation": acl(t, ANY),
        "matching pattern": acl(t, pattern=MATCH),
        "unknown operation": acl(t, 0),
    }
    for case, one in cases.items():
        s.check(case, create_acls(one), lambda answer: answer["Results"][0]["ErrorCode"])
    s.must(delete_acls(matching()))


@scenario(*APIS)
def without_authentication(s):
    s.check("create", create_acls(acl(s.name("t"))))
    s.check("describe", request("DescribeAcls", **matching()))
    s.check("delete", delete_acls(matching()))
