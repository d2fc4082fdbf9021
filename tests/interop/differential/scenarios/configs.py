"""DescribeConfigs, AlterConfigs and IncrementalAlterConfigs, and every topic setting."""

from ..build import (
    APPEND,
    BROKER,
    DELETE,
    SET,
    SUBTRACT,
    TOPIC,
    alter_configs,
    change_configs,
    create_topics,
    describe_configs,
    new_topic,
)
from ..session import scenario

GROUP = 32
LONG, INT = str(2**63 - 1), str(2**31 - 1)
NUMBERS = ["-2", "-1", "0", "1", " 7 ", "+8", "1.5", "", "1h"]
LONGS, INTS = [*NUMBERS, "604800000", LONG, str(2**63)], [*NUMBERS, "10485760", INT, str(2**31)]
BOOLEANS = ["true", "False", "yes", ""]
REPLICAS = ["", "*", "0:1,1:1", "0", "a:b"]
# Kafka decides which of these values are good.
VALUES = {
    "cleanup.policy": ["delete", "compact", "compact,delete", "delete, compact", "delete,delete", "", "Delete", "x"],
    "compression.gzip.level": ["-2", "-1", "0", "1", "9", "10"],
    "compression.lz4.level": ["0", "1", "17", "18"],
    "compression.type": ["producer", "uncompressed", "gzip", "snappy", "lz4", "zstd", "none", "GZIP"],
    "compression.zstd.level": ["-131073", "-131072", "0", "22", "23"],
    "delete.retention.ms": LONGS,
    "errors.deadletterqueue.group.enable": BOOLEANS,
    "file.delete.delay.ms": LONGS,
    "flush.messages": LONGS,
    "flush.ms": LONGS,
    "follower.replication.throttled.replicas": REPLICAS,
    "index.interval.bytes": INTS,
    "leader.replication.throttled.replicas": REPLICAS,
    "local.retention.bytes": ["-3", *LONGS],
    "local.retention.ms": ["-3", *LONGS],
    "max.compaction.lag.ms": LONGS,
    "max.decompressed.message.bytes": [*INTS, "2147483639", "2147483640"],
    "max.message.bytes": INTS,
    "message.timestamp.after.max.ms": LONGS,
    "message.timestamp.before.max.ms": LONGS,
    "message.timestamp.type": ["CreateTime", "LogAppendTime", "createtime", "append"],
    "min.cleanable.dirty.ratio": ["-0.1", "0", "0.50", ".1", "1e-2", "1", "1.1", "half"],
    "min.compaction.lag.ms": LONGS,
    "min.insync.replicas": ["0", "1", "2", "3", "x"],
    "preallocate": BOOLEANS,
    "remote.copy.lag.bytes": LONGS,
    "remote.copy.lag.ms": LONGS,
    "remote.log.copy.disable": BOOLEANS,
    "remote.log.delete.on.disable": BOOLEANS,
    "remote.storage.enable": BOOLEANS,
    "retention.bytes": LONGS,
    "retention.ms": LONGS,
    "segment.bytes": [*INTS, "1048575", "1048576"],
    "segment.index.bytes": [*INTS, "3", "4"],
    "segment.jitter.ms": LONGS,
    "segment.ms": LONGS,
    "unclean.leader.election.enable": BOOLEANS,
}


def own(s, topic):
    """The settings that a topic has of its own."""
    configs = s.must(describe_configs(topic.name))["Results"][0]["Configs"]
    return {config["Name"]: config["Value"] for config in configs if config["ConfigSource"] == 1}


@scenario("DescribeConfigs", since=4)
def defaults(s):
    answer = s.check("topic", describe_configs(s.topic().name))
    s.note("without values to try", sorted({one["Name"] for one in answer["Results"][0]["Configs"]} - VALUES.keys()))


@scenario("DescribeConfigs", since=4)
def of_groups(s):
    """Fails if Kafka has a setting that dlog lacks. `defaults` does the same for topics."""
    group = s.name("g")
    configs = s.must(describe_configs(group, None, GROUP))["Results"][0]["Configs"]

    def written_back(config):
        change = change_configs(group, (SET, config["Name"], config["Value"] or ""), kind=GROUP)
        return s.ask(change.but(ValidateOnly=True))["Responses"][0]["ErrorCode"]

    s.note("written back", {config["Name"]: written_back(config) for config in configs})
    copies = "errors.deadletterqueue.copy.record.enable"
    s.check("dead letters", change_configs(group, (SET, copies, "true"), kind=GROUP))
    s.check("read back", describe_configs(group, [copies], GROUP), values_and_sources)


@scenario("CreateTopics", since=7)
def values(s):
    def outcome(topic, key):
        configs = {config["Name"]: config["Value"] for config in topic["Configs"] or [] if config["ConfigSource"] == 1}
        return f"error {topic['ErrorCode']}" if topic["ErrorCode"] else f"set to {configs.get(key)}"

    for key, tried in VALUES.items():
        topics = [new_topic(s.name(f"t{number}"), configs={key: value}) for number, value in enumerate(tried)]
        answer = s.ask(create_topics(*topics).but(validateOnly=True))
        results = {topic["Name"]: topic for topic in answer["Topics"]}
        s.note(key, {f"'{v}'": outcome(results[t["Name"]], key) for v, t in zip(tried, topics, strict=True)})


@scenario("IncrementalAlterConfigs", since=1, slow=True)
def stored_values(s):
    t = s.topic()
    for key, tried in VALUES.items():
        results = {}
        for value in tried:
            error = s.ask(change_configs(t.name, (SET, key, value)))["Responses"][0]["ErrorCode"]
            results[f"'{value}'"] = f"error {error}" if error else own(s, t).get(key, "not its own")
        s.note(key, results)
        s.must(change_configs(t.name, (DELETE, key, None)))
    s.note("all deleted", own(s, t))


@scenario("CreateTopics", since=7)
def combinations(s):
    cases = {
        "lags crossed": {"min.compaction.lag.ms": "9000", "max.compaction.lag.ms": "5000"},
        "more local than in all": {"retention.ms": "5000", "local.retention.ms": "9000"},
        "dropped in Kafka 4": {"message.format.version": "3.0"},
        "downconversion": {"message.downconversion.enable": "true"},
        "time difference": {"message.timestamp.difference.max.ms": "1000"},
        "name of dlog": {"max.batch.bytes": "2000"},
    }
    for case, configs in cases.items():
        creation = create_topics(new_topic(s.name("t"), configs=configs)).but(validateOnly=True)
        s.check(case, creation, lambda answer: answer["Topics"][0]["ErrorCode"])


@scenario("DescribeConfigs")
def describe(s):
    t, keys = s.topic(configs={"retention.ms": "86400000"}), ["retention.ms", "cleanup.policy"]
    s.check("some", describe_configs(t.name, [*keys, "no.such"]))
    s.check("synonyms", describe_configs(t.name, keys).but(IncludeSynonyms=True, IncludeDocumentation=True))
    s.check("empty list", describe_configs(t.name, []), lambda answer: len(answer["Results"][0]["Configs"]) > 9)
    s.check("unknown topic", describe_configs(s.name("missing")))
    s.check("invalid name", describe_configs("a b"))
    twice = describe_configs(t.name, keys[:1])
    s.check("twice", twice.but(Resources=twice.fields["Resources"] * 2))
    s.check("broker", describe_configs("1", ["num.partitions", "auto.create.topics.enable"], BROKER), values_only)
    s.check("all brokers", describe_configs("", ["num.partitions"], BROKER))
    s.check("unknown broker", describe_configs("9", None, BROKER))
    s.check("broker by name", describe_configs("one", None, BROKER))
    for case, kind in {"loggers": 8, "client metrics": 16, "group": 32, "unknown type": 99}.items():
        s.check(case, describe_configs("1", ["no.such"], kind))


@scenario("DescribeConfigs", since=4, setup="secure")
def inherited(s):
    """The requests of Terraform's provider and of Strimzi's topic operator, where brokers have defaults."""
    defaults = {"log.retention.ms": "259200000", "message.max.bytes": "5000000"}
    keys, declared = ["retention.ms", "max.message.bytes"], {"segment.ms": "3600000"}
    s.must(change_configs("", *((SET, key, value) for key, value in defaults.items()), kind=BROKER))
    t = s.topic(configs=declared | {"max.message.bytes": "3000000"})

    def check(case):
        s.check(case, describe_configs(t.name, keys), values_and_sources)

    check("created")
    s.must(alter_configs(t.name, list(declared.items())))
    check("applied by Terraform")
    s.must(change_configs(t.name, (SET, "retention.ms", defaults["log.retention.ms"])))
    check("set to the same value")
    s.must(change_configs(t.name, *((DELETE, key, None) for key in own(s, t) if key not in declared)))
    check("reconciled by Strimzi")
    s.note("its own", own(s, t))

    # The defaults change while the topic has its own values.
    resets = {
        "AlterConfigs": alter_configs(t.name, list(declared.items())),
        "IncrementalAlterConfigs": change_configs(t.name, *((DELETE, key, None) for key in keys)),
    }
    for step, (name, reset) in enumerate([*resets.items(), *resets.items()]):
        s.must(change_configs(t.name, (SET, "retention.ms", "7776000000"), (SET, "max.message.bytes", "3000000")))
        if step < len(resets):
            case = f"{name} after a new default"
            changes = [(SET, key, str(int(value) * (step + 2))) for key, value in defaults.items()]
        else:
            case = f"{name} without a default"
            changes = [(SET, "log.retention.ms", "2592000000"), (DELETE, "message.max.bytes", None)]
        s.must(change_configs("", *changes, kind=BROKER))
        s.check(f"before {case}", describe_configs(t.name, keys).but(IncludeSynonyms=True), defaults_of_the_cluster)
        s.must(reset)
        check(case)
    s.must(change_configs("", *((DELETE, key, None) for key in defaults), kind=BROKER))


def values_and_sources(answer):
    return {config["Name"]: [config["Value"], config["ConfigSource"]] for config in answer["Results"][0]["Configs"]}


def defaults_of_the_cluster(answer):
    return {
        config["Name"]: [
            [synonym["Name"], synonym["Value"]] for synonym in config["Synonyms"] if synonym["Source"] == 3
        ]
        for config in answer["Results"][0]["Configs"]
    }


def values_only(answer):
    return {config["Name"]: config["Value"] for config in answer["Results"][0]["Configs"]}


@scenario("AlterConfigs")
def replace(s):
    t = s.topic(configs={"retention.ms": "86400000", "retention.bytes": "1000000000"})
    cases = {
        "only validated": alter_configs(t.name, [("retention.ms", "5000")]).but(ValidateOnly=True),
        "usual": alter_configs(t.name, [("retention.ms", "7000000"), ("segment.bytes", "2000000")]),
        "bad value": alter_configs(t.name, [("retention.bytes", "5000000"), ("retention.ms", "soon")]),
        "unknown setting": alter_configs(t.name, [("no.such", "1")]),
        "setting twice": alter_configs(t.name, [("retention.ms", "5000"), ("retention.ms", "6000")]),
        "null value": alter_configs(t.name, [("retention.ms", None)]),
        "nothing": alter_configs(t.name, []),
    }
    for case, change in cases.items():
        s.check(case, change)
        s.note(f"after {case}", own(s, t))
    wrong_resources(s, lambda name, key, value, kind=TOPIC: alter_configs(name, [(key, value)], kind))


@scenario("IncrementalAlterConfigs")
def change(s):
    t = s.topic(configs={"retention.ms": "86400000"})
    cases = {
        "set": [(SET, "retention.bytes", "1000000000")],
        "delete": [(DELETE, "retention.ms", None)],
        "delete again": [(DELETE, "retention.ms", None)],
        "append": [(APPEND, "cleanup.policy", "compact")],
        "append again": [(APPEND, "cleanup.policy", "compact")],
        "subtract": [(SUBTRACT, "cleanup.policy", "delete")],
        "subtract again": [(SUBTRACT, "cleanup.policy", "delete")],
        "back to the default": [(DELETE, "cleanup.policy", None)],
        "append to a number": [(APPEND, "retention.ms", "1")],
        "bad value": [(SET, "segment.bytes", "5000000"), (SET, "retention.ms", "soon")],
        "unknown setting": [(SET, "no.such", "1")],
        "delete an unknown setting": [(DELETE, "no.such", None)],
        "null value": [(SET, "retention.ms", None)],
        "unknown operation": [(9, "retention.ms", "5000")],
        "nothing": [],
        "setting twice": [(SET, "retention.ms", "5000"), (SET, "retention.ms", "6000")],
    }
    s.check("only validated", change_configs(t.name, (SET, "retention.ms", "5000")).but(ValidateOnly=True))
    for case, changes in cases.items():
        s.check(case, change_configs(t.name, *changes))
        s.note(f"after {case}", own(s, t))
    # Kafka never answers the same in AlterConfigs.
    twice = change_configs(t.name, (SET, "retention.ms", "5000"))
    s.check("topic twice", twice.but(Resources=twice.fields["Resources"] * 2))
    wrong_resources(s, lambda name, key, value, kind=TOPIC: change_configs(name, (SET, key, value), kind=kind))


def wrong_resources(s, setting):
    s.check("unknown topic", setting(s.name("missing"), "retention.ms", "5000"))
    s.check("invalid name", setting("a b", "retention.ms", "5000"))
    s.check("broker", setting("1", "log.retention.ms", "5000", BROKER).but(ValidateOnly=True))
    s.check("unknown broker", setting("9", "log.retention.ms", "5000", BROKER).but(ValidateOnly=True))
    s.check("unknown type", setting("1", "retention.ms", "5000", 99))
