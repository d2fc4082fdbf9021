"""Requests that many scenarios need. They name a topic by both name and id, for all versions."""

from .wire import request

LATEST, EARLIEST = -1, -2
TOPIC, GROUP, CLUSTER, BROKER, TRANSACTIONAL_ID = 2, 3, 4, 4, 5
SET, DELETE, APPEND, SUBTRACT = range(4)
WAIT_MS = 60_000


def new_topic(name, partitions=1, replicas=1, configs=None, assignments=None):
    return {
        "Name": name,
        "NumPartitions": partitions,
        "ReplicationFactor": replicas,
        "Configs": [{"Name": name, "Value": value} for name, value in (configs or {}).items()],
        "Assignments": [{"PartitionIndex": index, "BrokerIds": ids} for index, ids in (assignments or {}).items()],
    }


def create_topics(*topics):
    return request("CreateTopics", Topics=list(topics), timeoutMs=WAIT_MS)


def delete_topics(*names):
    return request("DeleteTopics", TopicNames=names, Topics=[{"Name": name} for name in names], TimeoutMs=WAIT_MS)


def create_partitions(topic, count, assignments=None):
    assignments = assignments and [{"BrokerIds": ids} for ids in assignments]
    topics = [{"Name": topic.name, "Count": count, "Assignments": assignments}]
    return request("CreatePartitions", Topics=topics, TimeoutMs=WAIT_MS)


def metadata(*names):
    return request("Metadata", Topics=[{"Name": name} for name in names], AllowAutoTopicCreation=False)


def produce(topic, records, partition=0):
    data = {"Name": topic.name, "TopicId": topic.id, "PartitionData": [{"Index": partition, "Records": records}]}
    return request("Produce", Acks=-1, TimeoutMs=WAIT_MS, TopicData=[data])


def fetch(topic, offset=0, partitions=(0,), **fields):
    wanted = [{"Partition": one, "FetchOffset": offset, "PartitionMaxBytes": 1 << 20} | fields for one in partitions]
    return request("Fetch", Topics=[{"Topic": topic.name, "TopicId": topic.id, "Partitions": wanted}])


def list_offsets(topic, timestamp=LATEST, partitions=(0,), **fields):
    wanted = [{"PartitionIndex": one, "Timestamp": timestamp} | fields for one in partitions]
    return request("ListOffsets", ReplicaId=-1, Topics=[{"Name": topic.name, "Partitions": wanted}])


def epoch_end(topic, epoch, partition=0, **fields):
    wanted = [{"Partition": partition, "LeaderEpoch": epoch} | fields]
    return request("OffsetForLeaderEpoch", ReplicaId=-1, Topics=[{"Topic": topic.name, "Partitions": wanted}])


def delete_records(topic, offset, partition=0):
    topics = [{"Name": topic.name, "Partitions": [{"PartitionIndex": partition, "Offset": offset}]}]
    return request("DeleteRecords", Topics=topics, TimeoutMs=WAIT_MS)


def init_producer():
    return request("InitProducerId", TransactionalId=None, TransactionTimeoutMs=WAIT_MS)


def describe_configs(name, keys=None, kind=TOPIC):
    resource = {"ResourceType": kind, "ResourceName": name, "ConfigurationKeys": keys}
    return request("DescribeConfigs", Resources=[resource])


def alter_configs(name, configs, kind=TOPIC):
    configs = [{"Name": key, "Value": value} for key, value in configs]
    return request("AlterConfigs", Resources=[{"ResourceType": kind, "ResourceName": name, "Configs": configs}])


def change_configs(name, *changes, kind=TOPIC):
    configs = [{"Name": key, "ConfigOperation": operation, "Value": value} for operation, key, value in changes]
    resource = {"ResourceType": kind, "ResourceName": name, "Configs": configs}
    return request("IncrementalAlterConfigs", Resources=[resource])


def find_coordinator(*keys):
    return request("FindCoordinator", Key=keys[0] if keys else "", CoordinatorKeys=keys)


def commit(group, topic, offsets, **fields):
    """`offsets` has an offset for each partition."""
    partitions = [{"PartitionIndex": index, "CommittedOffset": offset} | fields for index, offset in offsets.items()]
    topics = [{"Name": topic.name, "TopicId": topic.id, "Partitions": partitions}]
    return request("OffsetCommit", GroupId=group, Topics=topics)


def committed(group, topic=None, partitions=(0,)):
    """Without a topic, all committed offsets."""
    topics = topic and [{"Name": topic.name, "PartitionIndexes": partitions}]
    return request("OffsetFetch", GroupId=group, Topics=topics, Groups=[{"GroupId": group, "Topics": topics}])


def delete_offsets(group, *topics, partition=0):
    topics = [{"Name": topic.name, "Partitions": [{"PartitionIndex": partition}]} for topic in topics]
    return request("OffsetDelete", GroupId=group, Topics=topics)


def describe_groups(*groups):
    return request("DescribeGroups", Groups=groups)


def reassign(topic, replicas, partition=0):
    topics = [{"Name": topic.name, "Partitions": [{"PartitionIndex": partition, "Replicas": replicas}]}]
    return request("AlterPartitionReassignments", Topics=topics)


def elect(topic, partitions=(0,)):
    return request("ElectLeaders", TopicPartitions=[{"Topic": topic.name, "Partitions": partitions}])


def quota(user, kind="user", **rates):
    """An entry of AlterClientQuotas. The rate `None` removes one."""
    changes = [{"Key": key, "Value": rate or 0, "Remove": rate is None} for key, rate in rates.items()]
    return {"Entity": [{"EntityType": kind, "EntityName": user}], "Ops": changes}
