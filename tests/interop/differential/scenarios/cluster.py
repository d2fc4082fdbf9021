"""ApiVersions, Metadata, DescribeCluster, DescribeTopicPartitions and DescribeLogDirs."""

import struct

from ..batches import batch
from ..build import metadata, produce
from ..session import scenario
from ..wire import CLOSED, request, until


@scenario("ApiVersions")
def versions(s):
    def by_name(answer):
        names = s.cluster.schemas.names
        ranges = {names[api["ApiKey"]]: f"{api['MinVersion']}-{api['MaxVersion']}" for api in answer["ApiKeys"]}
        return answer | {"ApiKeys": ranges, "FinalizedFeaturesEpoch": answer.get("FinalizedFeaturesEpoch", -1) >= 0}

    s.check("all", request("ApiVersions", ClientSoftwareName="test", ClientSoftwareVersion="1.0"), by_name)
    invalid = request("ApiVersions", ClientSoftwareName="a b", ClientSoftwareVersion="")
    s.check("invalid software name", invalid, lambda answer: answer["ErrorCode"])


@scenario("ApiVersions", until=0)
def malformed(s):
    def header(key, version):
        return struct.pack(">hhih", key, version, 1, -1)

    cases = {
        "future ApiVersions": header(18, 99) + b"\0\1\1\0",
        "future Metadata": header(3, 99) + b"\0\0\0\0\0",
        "unknown request": header(999, 0),
        "cut header": header(3, 1)[:5],
        "cut body": header(3, 1) + b"\0\0\0\5",
        "no client id": header(12, 0) + b"\0\1g\0\0\0\0\0\1m",
        "bytes after the body": header(12, 0) + b"\0\1g\0\0\0\0\0\1m" + b"more",
    }
    for case, data in cases.items():
        connection = s.connect()
        assert s.send(metadata(), connection)() != CLOSED
        connection.write(data)
        answer = connection.read()
        s.note(case, answer if answer == CLOSED else answer.hex())


@scenario("Metadata")
def topics(s):
    t, own = s.topic(partitions=2), s.own("Topics", "Name")
    s.check("one", metadata(t.name))
    s.check("all", metadata().but(Topics=None if s.versions["Metadata"] else []), own)
    s.check("none", metadata(), own)
    s.check("twice", metadata(t.name, t.name))
    s.check("unknown", metadata(s.name("missing"), t.name))
    s.check("unknown, to be created", metadata(s.name("missing")).but(AllowAutoTopicCreation=True))
    s.check("invalid names", metadata("a b", "", ".", "..", "x" * 250))
    operations = {"IncludeClusterAuthorizedOperations": True, "IncludeTopicAuthorizedOperations": True}
    s.check("operations", metadata(t.name, s.name("missing")).but(**operations))
    s.check("offsets topic", metadata("__consumer_offsets"), lambda answer: answer["Topics"][0]["ErrorCode"])


@scenario("Metadata", since=12)
def topic_ids(s):
    t, other, missing = s.topic(), s.topic("other"), s.missing()
    s.check("null name", metadata().but(Topics=[{"TopicId": t.id, "Name": None}]))
    s.check("empty name", metadata().but(Topics=[{"TopicId": t.id, "Name": ""}]))
    s.check("name of another", metadata().but(Topics=[{"TopicId": t.id, "Name": other.name}]))
    s.check("unknown", metadata().but(Topics=[{"TopicId": missing.id, "Name": None}]))


@scenario("Metadata", setup="auto-create")
def first_use(s):
    def created(answer):
        # Kafka answers before the topic exists, and dlog after; clients ask again either way.
        return [topic["ErrorCode"] in (0, 3, 5) for topic in answer["Topics"]]

    if s.versions["Metadata"] >= 4:
        s.check("not wanted", metadata(s.name("unwanted")))
    s.check("wanted", metadata(s.name("t")).but(AllowAutoTopicCreation=True), created)
    s.check("invalid name", metadata("a b").but(AllowAutoTopicCreation=True))
    s.existing(s.name("t"))
    s.check("afterwards", metadata(s.name("t"), s.name("unwanted") if s.versions["Metadata"] >= 4 else s.name("t")))


@scenario("DescribeCluster")
def brokers(s):
    s.check("plain", request("DescribeCluster"))
    s.check("operations", request("DescribeCluster", IncludeClusterAuthorizedOperations=True))
    s.check("fenced too", request("DescribeCluster", IncludeFencedBrokers=True))
    s.check("controllers", request("DescribeCluster", EndpointType=2))
    s.check("unknown endpoints", request("DescribeCluster", EndpointType=9))


@scenario("DescribeTopicPartitions")
def pages(s):
    b, a = s.topic("b", 3).name, s.topic("a", 2).name

    def describe(*names, limit=2000, cursor=None):
        cursor = cursor and {"TopicName": cursor[0], "PartitionIndex": cursor[1]}
        topics = [{"Name": name} for name in names]
        return request("DescribeTopicPartitions", Topics=topics, ResponsePartitionLimit=limit, Cursor=cursor)

    answer = s.check("two", describe(b, a))
    s.note("order", [topic["Name"] for topic in answer["Topics"]])
    s.check("all", describe(), s.own("Topics", "Name"))
    s.check("twice", describe(a, a))
    s.check("unknown", describe(s.name("missing"), "a b", a))
    for limit in 0, 1, 2, 3, 5:
        s.check(f"limit {limit}", describe(a, b, limit=limit))
    s.check("cursor", describe(a, b, limit=2, cursor=(a, 1)))
    s.check("cursor in the last topic", describe(a, b, cursor=(b, 1)))
    s.check("cursor after the partitions", describe(a, b, cursor=(a, 9)))
    s.check("cursor in another topic", describe(a, cursor=(b, 0)))
    s.check("negative cursor", describe(a, cursor=(a, -1)))


@scenario("DescribeLogDirs")
def log_dirs(s):
    t = s.topic(partitions=2)

    def describe(name, *partitions):
        return request("DescribeLogDirs", Topics=[{"Topic": name, "Partitions": partitions}])

    def has_bytes():
        partitions = s.must(describe(t.name, 0, 1))["Results"][0]["Topics"][0]["Partitions"]
        return all(partition["PartitionSize"] for partition in partitions)

    for partition in 0, 1:
        s.must(produce(t, batch(b"a"), partition))
    until(has_bytes, "the records in their files")
    s.check("one partition", describe(t.name, 1))
    s.check("unknown partition", describe(t.name, 0, 5))
    s.check("no partitions", describe(t.name))
    s.check("unknown topic", describe(s.name("missing"), 0))
    s.check("no topics", request("DescribeLogDirs", Topics=[]))
    own = s.own("Topics", "Name")
    s.check("all", request("DescribeLogDirs", Topics=None), lambda answer: list(map(own, answer["Results"])))
