"""Reassignments, ElectLeaders and DescribeQuorum, as far as one node shows them."""

from ..build import elect, reassign
from ..session import scenario
from ..wire import request


@scenario("AlterPartitionReassignments", "ListPartitionReassignments")
def reassignments(s):
    t = s.topic()
    for case, replicas in {"same": [1], "cancel": None, "none": [], "twice": [1, 1], "unknown broker": [9]}.items():
        s.check(case, reassign(t, replicas))
    s.check("negative broker", reassign(t, [-1]))
    s.check("same number required", reassign(t, [1]).but(AllowReplicationFactorChange=False))
    s.check("unknown topic", reassign(s.missing(), [1]))
    s.check("unknown partition", reassign(t, [1], 1))
    s.check("no topics", reassign(t, [1]).but(Topics=[]))
    s.check("list all", request("ListPartitionReassignments"))
    topics = [{"Name": name, "PartitionIndexes": [0, 1]} for name in (t.name, s.name("missing"))]
    s.check("list some", request("ListPartitionReassignments", Topics=topics))


@scenario("ElectLeaders")
def elections(s):
    t = s.topic()
    s.check("not needed", elect(t))
    s.check("unclean", elect(t).but(ElectionType=1))
    s.check("unknown type", elect(t).but(ElectionType=9))
    s.check("unknown topic", elect(s.missing()))
    s.check("unknown partition", elect(t, (0, 1)))
    s.check("no partitions", elect(t, ()))
    s.check("all", elect(t).but(TopicPartitions=None), s.own("ReplicaElectionResults", "Topic"))


def quorum(answer):
    """Positions and epochs depend on the cluster's history."""
    for partition in (partition for topic in answer["Topics"] for partition in topic["Partitions"]):
        for holder in [partition, *partition["CurrentVoters"]]:
            for field in {"LeaderEpoch", "HighWatermark", "LogEndOffset"} & holder.keys():
                holder[field] = "known" if holder[field] > 0 else "unknown"
    for listener in (listener for node in answer.get("Nodes", []) for listener in node["Listeners"]):
        listener["Port"] = "known" if listener["Port"] else "unknown"
    return answer


@scenario("DescribeQuorum")
def describe_quorum(s):
    def describe(name, *partitions):
        topics = [{"TopicName": name, "Partitions": [{"PartitionIndex": index} for index in partitions]}]
        return request("DescribeQuorum", Topics=topics)

    s.check("usual", describe("__cluster_metadata", 0), quorum)
    s.check("another partition", describe("__cluster_metadata", 1), quorum)
    s.check("another topic", describe(s.name("t"), 0), quorum)
    s.check("no topics", request("DescribeQuorum"), quorum)
