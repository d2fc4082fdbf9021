"""Requests of any kind and version as bytes, by the descriptions that come with kafka-python."""

import json
import re
import socket
import struct
from importlib import resources

from kafka_clients import TIMEOUT

BYTES = {"bool": 1, "int8": 1, "int16": 2, "int32": 4, "int64": 8}


def descriptions():
    for file in (resources.files("kafka.protocol.schemas") / "resources").iterdir():
        if file.name.endswith("Request.json"):
            yield json.loads(re.sub(r"(?m)^\s*//.*", "", file.read_text()))


def fields(versions="0+", **kinds):
    return [{"name": name, "type": kind, "versions": versions} for name, kind in kinds.items()]


def each(name, *inner):
    return {**fields(**{name: "[]Each"})[0], "fields": inner}


# kafka-python doesn't describe the requests of the new group protocol and of queues.
HEARTBEAT = [
    *fields(GroupId="string", MemberId="string", MemberEpoch="int32", InstanceId="string", RackId="string"),
    *fields(RebalanceTimeoutMs="int32", SubscribedTopicNames="[]string"),
    *fields("1+", SubscribedTopicRegex="string"),
    *fields(ServerAssignor="string"),
    each("Topics", *fields(TopicId="uuid", Partitions="[]int32")),
]
OWN = {68: HEARTBEAT, 69: fields(GroupIds="[]string", IncludeAuthorizedOperations="bool")}
SESSION = fields(GroupId="string", MemberId="string", ShareSessionEpoch="int32")
ACKS = each("AcknowledgementBatches", *fields(FirstOffset="int64", LastOffset="int64", AcknowledgeTypes="[]int8"))
ACKED = each("Topics", *fields(TopicId="uuid"), each("Partitions", *fields(PartitionIndex="int32"), ACKS))
STARTS = each("Partitions", *fields(PartitionIndex="int32", StartOffset="int64"))
OWN |= {
    76: fields(GroupId="string", MemberId="string", MemberEpoch="int32", RackId="string", Topics="[]string"),
    77: OWN[69],
    78: [
        *SESSION,
        *fields(MaxWaitMs="int32", MinBytes="int32", MaxBytes="int32", MaxRecords="int32", BatchSize="int32"),
        *fields("2+", ShareAcquireMode="int8", IsRenewAck="bool"),
        ACKED,
        each("ForgottenTopicsData", *fields(TopicId="uuid", Partitions="[]int32")),
    ],
    79: [*SESSION, *fields("2+", IsRenewAck="bool"), ACKED],
    90: [each("Groups", *fields(GroupId="string"), each("Topics", *fields(TopicName="string", Partitions="[]int32")))],
    91: [*fields(GroupId="string"), each("Topics", *fields(TopicName="string"), STARTS)],
    92: [*fields(GroupId="string"), each("Topics", *fields(TopicName="string"))],
}
REQUESTS = {key: {"type": "request", "flexibleVersions": "0+", "fields": own} for key, own in OWN.items()}
REQUESTS |= {request["apiKey"]: request for request in descriptions()}


def within(version, versions):
    if versions == "none":
        return False
    ends = [int(end) for end in versions.replace("+", "-32767").split("-")]
    return ends[0] <= version <= ends[-1]


def varint(number):
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def encode(key, version, choose):
    """A request without its length. `choose(name, type)` gives each value, and each list's length."""
    flexible = within(version, REQUESTS[key]["flexibleVersions"])
    no_tags = b"\0" * flexible

    def length(count, size):
        return varint(count + 1) if flexible else count.to_bytes(size, "big", signed=True)

    def value(field, kind):
        if kind.startswith("[]"):
            count = choose(field["name"], "list")
            return length(count, 4) + b"".join(value(field, kind[2:]) for _ in range(count))
        if "fields" in field:
            present = [one for one in field["fields"] if within(version, one["versions"]) and "tag" not in one]
            not_null = b"\1" * (kind == field["type"] and "nullableVersions" in field)
            return not_null + b"".join(value(one, one["type"]) for one in present) + no_tags
        chosen = choose(field["name"], kind)
        if kind in BYTES:
            return chosen.to_bytes(BYTES[kind], "big", signed=True)
        return chosen if kind == "uuid" else length(len(chosen), 2 if kind == "string" else 4) + chosen

    return struct.pack(">hhih", key, version, 1, 0) + no_tags + value(REQUESTS[key], "request")


def send(address, request, length=None):
    """A new connection on which this request was sent."""
    host, port = address.split(":")
    connection = socket.create_connection((host, int(port)), TIMEOUT)
    connection.sendall(struct.pack(">I", length or len(request)) + request)
    return connection


def answer(connection):
    """The next answer; no bytes if the node has closed the connection."""
    with connection.makefile("rb") as stream:
        try:
            return stream.read(int.from_bytes(stream.read(4), "big"))
        except ConnectionResetError:
            return b""


def announced(address):
    """Each (key, version) that a node announces."""
    with send(address, encode(18, 0, None)) as connection:
        ranges = struct.iter_unpack(">hhh", answer(connection)[10:])
    return [(key, version) for key, first, last in ranges for version in range(first, last + 1)]
