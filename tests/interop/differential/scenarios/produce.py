"""Produce and InitProducerId."""

import struct
import zlib

from ..batches import APPEND_TIME, CONTROL, GZIP, TRANSACTIONAL, ZSTD, batch, record
from ..build import delete_records, delete_topics, fetch, init_producer, list_offsets, produce
from ..session import scenario
from ..wire import request


@scenario("Produce", until=2)
def announced_but_refused(s):
    s.check("old version", produce(s.missing(), batch(b"a")))


@scenario("Produce", since=3)
def usual(s):
    t = s.topic(partitions=2)
    rich = record(b"v", b"k", 5, [(b"h", b"1"), (b"h", None), (b"", b"")])
    s.check("first", produce(t, batch(b"a", rich, record(None, b"k"), record(b"", b""))))
    s.check("gzip", produce(t, batch(b"b", b"c", Attributes=GZIP)))
    s.check("no greatest time", produce(t, batch(record(at=9), record(at=3), MaxTimestamp=-1)))
    s.check("no time", produce(t, batch(b"d", BaseTimestamp=-1, MaxTimestamp=-1)))
    both = [{"Index": index, "Records": batch(b"e")} for index in (1, 0, 2)]
    data = [{"Name": t.name, "TopicId": t.id, "PartitionData": both}]
    s.check("several partitions", produce(t, None).but(TopicData=data))
    s.check("stored", fetch(t, partitions=(0, 1)))
    s.must(delete_records(t, 2))
    s.check("after a trim", produce(t, batch(b"f")))
    s.check("no topics", produce(t, None).but(TopicData=[]))


@scenario("Produce", since=3)
def acks(s):
    t = s.topic()
    s.check("leader", produce(t, batch(b"a")).but(Acks=1))
    s.check("leader, no timeout", produce(t, batch(b"b")).but(Acks=1, TimeoutMs=0))
    s.check("two", produce(t, batch(b"c")).but(Acks=2))
    s.check("minus two", produce(t, batch(b"c")).but(Acks=-2))
    connection = s.connect()
    s.send(produce(t, batch(b"d")).but(Acks=0), connection)
    s.note("after none", s.send(produce(t, batch(b"e")), connection)())
    s.note("none, refused", s.send(produce(s.missing(), batch(b"f")).but(Acks=0), connection)())


@scenario("Produce", since=3)
def wrong_place(s):
    t = s.topic()
    s.check("unknown topic", produce(s.missing(), batch(b"a")))
    s.check("invalid name", produce(s.missing("a b"), batch(b"a")))
    s.check("unknown partition", produce(t, batch(b"a"), 1))
    s.check("negative partition", produce(t, batch(b"a"), -1))
    s.check("unknown topic, damaged batch", produce(s.missing(), batch(b"a", crc=1)))
    s.must(delete_topics(t.name))
    s.check("deleted topic", produce(t, batch(b"a")))


def old_message():
    message = struct.pack(">bbqii", 1, 0, 0, -1, 60) + b"a" * 60
    return struct.pack(">qiI", 0, len(message) + 4, zlib.crc32(message)) + message


# Null is missing, because Kafka never answers it.
BAD_BATCHES = {
    "no bytes": b"",
    "cut in the header": batch(b"a")[:30],
    "cut in the records": batch(b"abcdef")[:-3],
    "two batches": batch(b"a") * 2,
    "checksum": batch(b"a", crc=1),
    "format 1": old_message(),
    "format 3": batch(b"a", magic=3),
    "no records": batch(),
    "count too high": batch(b"a", Count=2, LastOffsetDelta=1),
    "count too low": batch(b"a", b"b", Count=1, LastOffsetDelta=0),
    "last offset": batch(b"a", LastOffsetDelta=5),
    "base offset": batch(b"a", base_offset=7),
    "garbage": batch(b"a", body=b"\x7f" * 9),
    "garbage as gzip": batch(b"a", Attributes=GZIP, body=b"\x7f" * 9),
    "unknown codec": batch(b"a", Attributes=6),
    "offsets out of order": batch(record(delta=1), record(delta=0)),
    "control": batch(record(b"\0" * 6, b"\0\0\0\1"), Attributes=CONTROL),
    "append time": batch(b"a", Attributes=APPEND_TIME),
    "no sequence": batch(b"a", ProducerId=5, ProducerEpoch=0),
    "transactional": batch(b"a", Attributes=TRANSACTIONAL, ProducerId=5, ProducerEpoch=0, BaseSequence=0),
}


def outcome(answer):
    return answer["Responses"][0]["PartitionResponses"][0]["ErrorCode"]


@scenario("Produce", since=3)
def bad_batches(s):
    t = s.topic()
    for case, records in BAD_BATCHES.items():
        s.check(case, produce(t, records), outcome)
    s.check("zstd", produce(t, batch(b"a", Attributes=ZSTD)), outcome)


@scenario("Produce", since=3)
def sizes(s):
    t = s.topic(configs={"max.message.bytes": "2000"})
    s.check("at the limit", produce(t, batch(b"a" * 1930)))
    s.check("above the limit", produce(t, batch(b"a" * 1931)))
    s.check("small when compressed", produce(t, batch(b"a" * 9000, Attributes=GZIP)))


@scenario("Produce", since=13)
def default_size(s):
    t = s.topic()
    s.check("at the limit", produce(t, batch(b"a" * 1_048_516)))
    s.check("above the limit", produce(t, batch(b"a" * 1_048_517)))


@scenario("Produce", since=3)
def times(s):
    t = s.topic("appended", configs={"message.timestamp.type": "LogAppendTime"})
    s.check("append time", produce(t, batch(b"a", record(at=4))))
    s.check("stored", fetch(t))
    s.check("next year", produce(s.topic(), batch(b"a", at=365 * 86_400_000)), outcome)


@scenario("Produce", since=3)
def idempotence(s):
    t, producer = s.topic(), s.must(init_producer())["ProducerId"]

    def send(case, sequence, epoch=0, count=1):
        records = batch(*[b"a"] * count, ProducerId=producer, ProducerEpoch=epoch, BaseSequence=sequence)
        s.check(case, produce(t, records))

    send("first", 0, count=2)
    send("repeated", 0, count=2)
    send("overlapping", 1, count=2)
    send("gap", 5)
    for sequence in range(2, 8):
        send(f"sequence {sequence}", sequence)
    send("fifth last repeated", 3)
    send("sixth last repeated", 2)
    send("new epoch, not from 0", 8, epoch=1)
    send("new epoch", 0, epoch=1)
    send("old epoch", 8)
    s.check("stored", fetch(t))
    s.must(delete_records(t, -1))
    send("after a trim", 1, epoch=1)
    producer = s.must(init_producer())["ProducerId"]
    send("new producer, not from 0", 7)
    s.check("end", list_offsets(t))


@scenario("InitProducerId")
def producer_ids(s):
    first = s.check("first", init_producer())
    s.normal.alias(first["ProducerId"], "first")
    s.check("second", init_producer())
    s.check("again", init_producer().but(ProducerId=first["ProducerId"], ProducerEpoch=0))
    s.check("id without epoch", init_producer().but(ProducerId=first["ProducerId"]))
    s.check("epoch without id", init_producer().but(ProducerEpoch=3))
    s.check("no timeout", init_producer().but(TransactionTimeoutMs=-1))
    s.check("empty transactional id", request("InitProducerId", TransactionalId="", TransactionTimeoutMs=1000))
