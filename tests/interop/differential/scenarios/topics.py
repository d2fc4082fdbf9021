"""CreateTopics, CreatePartitions and DeleteTopics."""

from ..batches import batch
from ..build import create_partitions, create_topics, delete_topics, list_offsets, metadata, new_topic, produce
from ..session import scenario


def own_configs(answer):
    """Leaves out the defaults, which `configs.defaults` compares."""
    for topic in answer["Topics"]:
        if topic.get("Configs"):
            topic["Configs"] = [config for config in topic["Configs"] if config["ConfigSource"] == 1] or "defaults"
    return answer


@scenario("CreateTopics")
def create(s):
    def check(case, *topics):
        s.check(case, create_topics(*topics), own_configs)

    check("usual", new_topic(s.name("t"), 2, configs={"retention.ms": "86400000"}))
    s.existing(s.name("t"))
    s.check("created", metadata(s.name("t")))
    check("exists", new_topic(s.name("t")))
    check("defaults", new_topic(s.name("defaults"), -1, -1))
    check("twice", new_topic(s.name("twice")), new_topic(s.name("twice")), new_topic(s.name("once")))
    check("none")
    check("invalid names", *map(new_topic, ["", ".", "..", "a b", "é", "x" * 250]))
    check("longest name", new_topic(s.name("x" * 249)[:249]))
    check("dot", new_topic(s.name("a.b")))
    check("underscore in its place", new_topic(s.name("a_b")))
    for count in 0, -2:
        check(f"{count} partitions", new_topic(s.name("bad"), count))
    for count in 0, -2, 3:
        check(f"{count} replicas", new_topic(s.name("bad"), 1, count))
    check("unknown setting", new_topic(s.name("bad"), configs={"no.such": "1"}))
    check("bad value", new_topic(s.name("bad"), configs={"retention.ms": "soon"}))
    check("null value", new_topic(s.name("null"), configs={"retention.ms": None}))
    check("a million partitions", new_topic(s.name("bad"), 1_000_000))


@scenario("CreateTopics", since=1)
def validate(s):
    t = s.topic()
    topics = new_topic(s.name("new"), 3, configs={"retention.ms": "5000"}), new_topic(t.name), new_topic("a b")
    s.check("only", create_topics(*topics).but(validateOnly=True), own_configs)
    s.check("not created", metadata(s.name("new")))


@scenario("CreateTopics")
def assignments(s):
    cases = {
        "usual": {0: [1], 1: [1]},
        "unknown broker": {0: [9]},
        "broker twice": {0: [1, 1]},
        "no broker": {0: []},
        "gap": {0: [1], 2: [1]},
        "not from 0": {1: [1]},
    }
    for number, (case, given) in enumerate(cases.items()):
        s.check(case, create_topics(new_topic(s.name(f"t{number}"), -1, -1, assignments=given)), own_configs)
    s.check("and partitions", create_topics(new_topic(s.name("bad"), 1, -1, assignments={0: [1]})), own_configs)
    s.check("and replicas", create_topics(new_topic(s.name("bad"), -1, 1, assignments={0: [1]})), own_configs)


@scenario("CreatePartitions")
def grow(s):
    t = s.topic(partitions=2)
    s.check("only validated", create_partitions(t, 9).but(ValidateOnly=True))
    s.check("usual", create_partitions(t, 3))
    s.existing(t.name)
    s.check("grown", metadata(t.name))
    for count in 3, 2, 0, -1:
        s.check(f"to {count}", create_partitions(t, count))
    s.check("unknown topic", create_partitions(s.missing(), 2))
    s.check("invalid name", create_partitions(s.missing("a b"), 2))
    twice = create_partitions(t, 4)
    s.check("twice", twice.but(Topics=twice.fields["Topics"] * 2))
    s.check("too few assignments", create_partitions(t, 7, [[1]]))
    u = s.topic("u")
    s.check("unknown broker", create_partitions(u, 2, [[9]]))
    s.check("too many replicas", create_partitions(u, 2, [[1, 1]]))
    s.check("assigned", create_partitions(u, 2, [[1]]))


@scenario("DeleteTopics")
def delete(s):
    t, u = s.topic(), s.topic("u")
    s.must(produce(t, batch(b"a")))
    s.check("usual", delete_topics(t.name, s.name("missing")))
    s.check("deleted", metadata(t.name))
    s.check("again", delete_topics(t.name))
    s.check("invalid names", delete_topics("a b", ""))
    s.check("none", delete_topics())
    s.check("twice", delete_topics(u.name, u.name))
    s.check("created again", list_offsets(s.topic()))


@scenario("DeleteTopics", since=6)
def delete_by_id(s):
    t, u, v = s.topic(), s.topic("u"), s.topic("v")

    def check(case, *topics):
        s.check(case, delete_topics().but(Topics=list(topics)))

    check("usual", {"TopicId": t.id})
    check("again", {"TopicId": t.id})
    check("unknown", {"TopicId": s.missing().id})
    check("neither", {})
    check("name and id", {"Name": u.name, "TopicId": u.id})
    check("twice", {"TopicId": u.id}, {"TopicId": u.id})
    check("once by each", {"TopicId": v.id}, {"Name": v.name})
