"""What each request answers to a user who lacks a permission, or has just the one that it needs."""

from .. import acls, build
from ..acls import PREFIXED, acl, create_acls, delete_acls, matching
from ..batches import batch
from ..members import Member
from ..servers import ADMIN
from ..session import errors, scenario
from ..transactional import Producer, describe_producers, describe_transactions, find_coordinator
from ..wire import request

OPERATIONS = ["READ", "WRITE", "CREATE", "DELETE", "ALTER", "DESCRIBE", "DESCRIBE_CONFIGS", "ALTER_CONFIGS", "ALL"]


def become(s, *granted):
    """Goes on as a user who has only these ACLs."""
    s.user = ADMIN
    s.must(delete_acls(matching()))
    if granted:
        s.must(create_acls(*granted))
    s.user = "alice"


def about_a_topic(s, t):
    return [
        build.metadata(t.name).but(IncludeTopicAuthorizedOperations=True),
        request("DescribeTopicPartitions", Topics=[{"Name": t.name}]),
        build.fetch(t),
        build.list_offsets(t),
        build.epoch_end(t, -1),
        describe_producers(t),
        build.produce(t, batch(b"a")),
        build.delete_records(t, 0),
        build.describe_configs(t.name, ["cleanup.policy"]),
        build.alter_configs(t.name, []),
        build.change_configs(t.name),
        build.create_partitions(t, 2).but(ValidateOnly=True),
        build.create_topics(build.new_topic(t.name)),
        build.delete_topics(t.name),
    ]


def about_a_group(s, t):
    member = Member(s, "a")
    member.id, member.protocol = s.name("nobody"), "range"
    return [
        build.find_coordinator(member.group),
        member.join(),
        member.sync(),
        member.heartbeat(),
        member.leave(),
        build.commit(member.group, t, {0: 1}),
        build.committed(member.group, t),
        build.describe_groups(member.group).but(IncludeAuthorizedOperations=True),
        build.delete_offsets(member.group, t),
        request("DeleteGroups", GroupsNames=[member.group]),
    ]


def about_the_cluster(s, t):
    return [
        build.init_producer(),
        request("DescribeLogDirs", Topics=[]),
        build.describe_configs("1", ["no.such"], build.BROKER),
        request("DescribeAcls", **matching(user="nobody")),
        create_acls(acl(t.name, user="bob")),
        delete_acls(matching(user="bob")),
        request("ListPartitionReassignments", Topics=[]),
        build.reassign(t, None),
        build.elect(t),
        request("DescribeQuorum", Topics=[{"TopicName": "__cluster_metadata", "Partitions": [{}]}]),
        request("DescribeClientQuotas"),
        request("AlterClientQuotas", Entries=[build.quota("bob", producer_byte_rate=None)]),
    ]


@scenario("Metadata", "Fetch", "Produce", "OffsetFetch", "FindCoordinator", "DeleteTopics", until=13, setup="secure")
def nothing_granted(s):
    t = s.topic()
    s.must(build.commit(s.name("g"), t, {0: 1}))
    become(s)
    for asked in about_a_topic(s, t) + about_a_group(s, t):
        s.check(asked.api, asked)
    for asked in about_the_cluster(s, t):
        s.check(f"{asked.api}, cluster", asked)
    for asked in about_a_topic(s, s.missing()):
        s.check(f"{asked.api}, unknown topic", asked, errors)
    s.check("all topics", build.metadata().but(Topics=None if s.versions["Metadata"] else []))
    s.check("all groups", request("ListGroups"))
    s.check("cluster", request("DescribeCluster", IncludeClusterAuthorizedOperations=True))


@scenario("Metadata", since=13, setup="secure")
def by_id(s):
    t = s.topic()
    for case, granted in {"nothing": [], "describe": [acl(t.name, acls.DESCRIBE)]}.items():
        become(s, *granted)
        s.check(f"{case}, Metadata", build.metadata().but(Topics=[{"TopicId": t.id, "Name": None}]))
        s.check(f"{case}, DeleteTopics", build.delete_topics().but(Topics=[{"TopicId": t.id}]))


@scenario("Metadata", since=13, setup="secure")
def topic_operations(s):
    for name in OPERATIONS:
        s.user = ADMIN
        t = s.topic(name)
        become(s, acl(t.name, getattr(acls, name)))
        asked = about_a_topic(s, t)
        s.check(f"{name}, operations", asked[0], lambda answer: answer["Topics"][0]["TopicAuthorizedOperations"])
        for one in asked:
            s.check(f"{name}, {one.api}", one, errors)


@scenario("DescribeGroups", since=6, setup="secure")
def group_operations(s):
    t = s.topic()
    for name in "READ", "DESCRIBE", "DELETE", "ALL":
        s.user = ADMIN
        s.must(build.commit(s.name("g"), t, {0: 1}))
        become(s, acl(t.name), acl(s.prefix, getattr(acls, name), build.GROUP, PREFIXED))
        s.check(f"{name}, listed", request("ListGroups"))
        s.check(f"{name}, operations", build.describe_groups(s.name("g")).but(IncludeAuthorizedOperations=True))
        for one in about_a_group(s, t):
            s.check(f"{name}, {one.api}", one, errors)


@scenario("DescribeCluster", since=2, setup="secure")
def cluster_operations(s):
    t = s.topic()
    s.must(build.commit(s.name("g"), t, {0: 1}))
    for name in "DESCRIBE", "DESCRIBE_CONFIGS", "ALTER", "ALTER_CONFIGS", "CREATE", "ALL":
        become(s, acl("kafka-cluster", getattr(acls, name), build.CLUSTER))
        described = request("DescribeCluster", IncludeClusterAuthorizedOperations=True)
        s.check(f"{name}, operations", described, lambda answer: answer["ClusterAuthorizedOperations"])
        s.check(f"{name}, groups", request("ListGroups"), lambda answer: s.name("g") in str(answer))
        creation = build.create_topics(build.new_topic(s.name("new"))).but(validateOnly=True)
        for one in [*about_the_cluster(s, t), creation, build.metadata(t.name), build.fetch(t)]:
            s.check(f"{name}, {one.api}", one, errors)


@scenario("OffsetCommit", "OffsetFetch", setup="secure")
def one_of_two_topics(s):
    t, secret, g = s.topic(), s.topic("secret"), s.name("g")
    s.must(build.commit(g, secret, {0: 1}))
    become(s, acl(t.name), acl(g, acls.ALL, build.GROUP))
    topics = [build.commit(g, one, {0: 2}).fields["Topics"][0] for one in (t, secret)]
    s.check("commit", build.commit(g, t, {}).but(Topics=topics))
    topics = [{"Name": one.name, "PartitionIndexes": [0]} for one in (t, secret)]
    s.check("read", build.committed(g).but(Topics=topics, Groups=[{"GroupId": g, "Topics": topics}]))
    if s.versions["OffsetFetch"] >= 2:
        s.check("read all", build.committed(g))
    s.check("delete", build.delete_offsets(g, t, secret))
    s.check("left", build.committed(g, t))


@scenario("EndTxn", since=5, setup="secure")
def transactions(s):
    t, g = s.topic(), s.name("g")
    needed = {"topic": acl(t.name, acls.ALL), "group": acl(g, acls.READ, build.GROUP)}
    needed["id"] = acl(s.prefix, acls.WRITE, build.TRANSACTIONAL_ID, PREFIXED)
    cases = {f"no {missing}": [one for name, one in needed.items() if name != missing] for missing in needed}
    cases["describe"] = [*cases["no id"], needed["id"] | {"Operation": acls.DESCRIBE}]
    cases["read the topic"] = [*cases["no topic"], acl(t.name)]
    for case, granted in (cases | {"all": needed.values()}).items():
        s.user = ADMIN
        x = Producer(s, case).start()
        x.write(t)
        become(s, *granted)
        s.check(f"{case}, listed", request("ListTransactions", ProducerIdFilters=[x.id]))
        s.check(f"{case}, described", describe_transactions(x.transactional_id))
        steps = find_coordinator(x.transactional_id), x.add(t, s.missing()), x.add(t), x.produce(t), x.add_group(g)
        for asked in *steps, x.stage(g, t, {0: 1}), x.end(), Producer(s, f"{case} too").init():
            # Kafka answers for several topics in the order of a hash map.
            s.check(f"{case}, {len(s.answers)} {asked.api}", asked, lambda got: " ".join(sorted(errors(got).split())))
