"""Members of consumer groups, step by step."""

import struct

from . import build
from .wire import request, until

MEMBER_ID_REQUIRED = 79


def subscription(*topics):
    names = b"".join(struct.pack(">h", len(topic)) + topic.encode() for topic in topics)
    return struct.pack(">hi", 0, len(topics)) + names + struct.pack(">i", -1)


def described(s, group):
    return s.ask(build.describe_groups(group))["Groups"][0]


class Member:
    def __init__(self, s, name, group="g", instance=None, topics=("t",), protocols=("range",), kind="consumer"):
        self.s, self.name, self.group, self.instance = s, name, s.name(group), instance
        self.id, self.generation, self.kind, self.protocol = "", -1, kind, None
        self.protocols = [{"Name": one, "Metadata": subscription(*map(s.name, topics))} for one in protocols]

    def sender(self):
        return {"GroupId": self.group, "MemberId": self.id, "GroupInstanceId": self.instance}

    def join(self):
        timeouts = {"SessionTimeoutMs": 300_000, "RebalanceTimeoutMs": 300_000}
        return request("JoinGroup", **self.sender(), **timeouts, ProtocolType=self.kind, Protocols=self.protocols)

    def sync(self, *members):
        """The leader gives each member its name as its assignment."""
        given = [{"MemberId": member.id, "Assignment": member.name.encode()} for member in members]
        protocol = {"ProtocolType": self.kind, "ProtocolName": self.protocol}
        return request("SyncGroup", **self.sender(), **protocol, GenerationId=self.generation, Assignments=given)

    def heartbeat(self):
        return request("Heartbeat", **self.sender(), GenerationId=self.generation)

    def leave(self):
        identity = {"MemberId": self.id, "GroupInstanceId": self.instance}
        return request("LeaveGroup", GroupId=self.group, MemberId=self.id, Members=[identity])

    def commit(self, topic, offset):
        commit = build.commit(self.group, topic, {0: offset})
        return commit.but(**self.sender(), GenerationIdOrMemberEpoch=self.generation)

    def learn(self, answer):
        """Takes id and generation from an answer to JoinGroup."""
        assert answer["ErrorCode"] in (0, MEMBER_ID_REQUIRED), f"{self.name} can't join: {answer}"
        self.id, self.generation = answer["MemberId"], answer["GenerationId"]
        self.protocol = answer["ProtocolName"]
        self.s.normal.alias(self.id, self.name)
        return answer

    def start_join(self, **fields):
        """Returns a function that waits until the member has joined, and checks the answer as a case."""
        s = self.s
        if not self.id and not self.instance and s.versions["JoinGroup"] >= 4:
            self.learn(s.ask(self.join().but(**fields)))
        finish = s.start(self.join().but(**fields))
        return lambda case: finish(case, self.learn)

    def start_second_join(self, **fields):
        """Like `start_join`, and waits until the coordinator has begun the rebalance."""
        finish = self.start_join(**fields)
        until(lambda: described(self.s, self.group)["GroupState"] == "PreparingRebalance", "a rebalance")
        return finish

    def settle(self, **fields):
        """Makes it the only member of a stable group."""
        self.start_join(**fields)(f"{self.name} joins")
        self.s.must(self.sync(self))
        return self
