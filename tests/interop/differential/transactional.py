"""Transactional producers, step by step."""

import collections

from . import build
from .batches import TRANSACTIONAL, batch
from .wire import request, until

# The first versions of the protocol in which each transaction has an epoch of its own (KIP-890).
NEW_PROTOCOL = {"Produce": 12, "TxnOffsetCommit": 5, "EndTxn": 5}
CONCURRENT_TRANSACTIONS = 51


def speak_protocol_of(s, api):
    """Sends all requests in the protocol to which this one's version belongs, as a client would."""
    if s.versions[api] < NEW_PROTOCOL.get(api, 99):
        s.versions.update({one: min(s.versions[one], first - 1) for one, first in NEW_PROTOCOL.items()})


def find_coordinator(*ids):
    return build.find_coordinator(*ids).but(KeyType=1)


def describe_transactions(*ids):
    return request("DescribeTransactions", TransactionalIds=ids)


def describe_producers(topic, partitions=(0,)):
    return request("DescribeProducers", Topics=[{"Name": topic.name, "PartitionIndexes": partitions}])


def without_records(answer):
    """A view of a Fetch."""
    return answer["Responses"][0]["Partitions"][0] | {"Records": None}


class Producer:
    def __init__(self, s, name="x", timeout_ms=600_000):
        self.s, self.name, self.transactional_id, self.timeout_ms = s, name, s.name(name), timeout_ms
        self.id, self.epoch, self.sequences = -1, -1, collections.Counter()

    @property
    def is_new(self):
        return self.s.versions["EndTxn"] >= NEW_PROTOCOL["EndTxn"]

    def sender(self, **fields):
        return {"TransactionalId": self.transactional_id, "ProducerId": self.id, "ProducerEpoch": self.epoch} | fields

    def init(self):
        return request("InitProducerId", TransactionalId=self.transactional_id, TransactionTimeoutMs=self.timeout_ms)

    def add(self, *topics, partitions=(0,), **fields):
        fields = self.sender(Topics=[{"Name": topic.name, "Partitions": partitions} for topic in topics], **fields)
        return request("AddPartitionsToTxn", **{f"V3AndBelow{name}": value for name, value in fields.items()})

    def add_group(self, group):
        return request("AddOffsetsToTxn", **self.sender(), GroupId=group)

    def produce(self, topic, value=b"a", partition=0, **header):
        own = {"ProducerId": self.id, "ProducerEpoch": self.epoch, "BaseSequence": self.sequences[topic, partition]}
        records = batch(value, **{"Attributes": TRANSACTIONAL} | own | header)
        return build.produce(topic, records, partition).but(TransactionalId=self.transactional_id)

    def stage(self, group, topic, offsets, **fields):
        partitions = build.commit(group, topic, offsets, **fields).fields["Topics"][0]["Partitions"]
        topics = [{"Name": topic.name, "Partitions": partitions}]
        return request("TxnOffsetCommit", **self.sender(), GroupId=group, Topics=topics)

    def end(self, commits=True):
        return request("EndTxn", **self.sender(), Committed=commits)

    def learn(self, answer):
        """Takes id and epoch from an answer that has them."""
        if answer["ErrorCode"] == 0 and "ProducerId" in answer:
            self.id, self.epoch = answer["ProducerId"], answer["ProducerEpoch"]
            self.s.normal.alias(self.id, self.name)
            self.sequences.clear()
        return answer

    def start(self):
        """Gets an epoch. Kafka has the request repeated while it aborts an open transaction."""
        until(lambda: self.learn(self.s.ask(self.init()))["ErrorCode"] != CONCURRENT_TRANSACTIONS, "an epoch")
        assert self.id >= 0, f"{self.name} gets no producer id"
        return self

    def write(self, topic, value=b"a", partition=0, **header):
        if not self.is_new:
            self.s.must(self.add(topic, partitions=(partition,)))
        self.s.must(self.produce(topic, value, partition, **header))
        self.sequences[topic, partition] += 1

    def enter(self, group):
        if not self.is_new:
            self.s.must(self.add_group(group))

    def state(self):
        return self.s.ask(describe_transactions(self.transactional_id))["TransactionStates"][0]["TransactionState"]

    def wait_for_markers(self):
        until(lambda: self.state().startswith("Complete"), "the end of a transaction")

    def finish(self, commits=True):
        self.learn(self.s.must(self.end(commits)))
        self.wait_for_markers()
