"""Other people's tools that manage topics, behind one face: what a test writes once runs with each of them."""

import subprocess

import kafka
import kafka.admin
from confluent_kafka import TopicCollection, TopicPartition
from confluent_kafka import admin as confluent
from kafka_clients import JAVA_CLIENTS, TIMEOUT, java_program


class Confluent:
    """The admin client of librdkafka."""

    name = "confluent-kafka"

    def __init__(self, servers):
        self.client = confluent.AdminClient({"bootstrap.servers": servers})

    def create(self, name, partitions, replicas, settings):
        self.finish(self.client.create_topics([confluent.NewTopic(name, partitions, replicas, config=settings)]))

    def delete(self, name):
        self.finish(self.client.delete_topics([name]))

    def settings(self, name):
        """Every setting: its value, its source, and where the value would come from else, in order."""
        return self.described(confluent.ConfigResource(confluent.ConfigResource.Type.TOPIC, name))

    def node_settings(self, node):
        return self.described(confluent.ConfigResource(confluent.ConfigResource.Type.BROKER, str(node)))

    def described(self, resource):
        [future] = self.client.describe_configs([resource]).values()
        entries = future.result(TIMEOUT).items()
        return {
            name: (entry.value, entry.source, [(other.name, other.value) for other in entry.synonyms.values()])
            for name, entry in entries
        }

    def change(self, name, changes):
        """Changes settings by triples of operation, setting and value; the others stay."""
        entries = [
            confluent.ConfigEntry(setting, value, incremental_operation=confluent.AlterConfigOpType[operation])
            for operation, setting, value in changes
        ]
        resource = confluent.ConfigResource(confluent.ConfigResource.Type.TOPIC, name, incremental_configs=entries)
        self.finish(self.client.incremental_alter_configs([resource]))

    def replace(self, name, settings):
        """Sets these; the others get their defaults again."""
        resource = confluent.ConfigResource(confluent.ConfigResource.Type.TOPIC, name, set_config=settings)
        self.finish(self.client.alter_configs([resource]))

    def add_partitions(self, name, count, dry_run=False):
        self.finish(self.client.create_partitions([confluent.NewPartitions(name, count)], validate_only=dry_run))

    def delete_records(self, name, partition, up_to):
        """Deletes the records below an offset, or all at -1; where the partition begins then."""
        place = TopicPartition(name, partition, up_to)
        [future] = self.client.delete_records([place]).values()
        return future.result(TIMEOUT).low_watermark

    def partitions(self, name):
        """The replicas of each partition, leaders first."""
        [future] = self.client.describe_topics(TopicCollection([name])).values()
        return [[replica.id for replica in partition.replicas] for partition in future.result(TIMEOUT).partitions]

    def nodes(self):
        described = self.client.describe_cluster().result(TIMEOUT)
        return {node.id: f"{node.host}:{node.port}" for node in described.nodes}

    def finish(self, futures):
        for future in futures.values():
            future.result(TIMEOUT)

    def close(self):
        pass


class Python:
    """The admin client of kafka-python."""

    name = "kafka-python"

    def __init__(self, servers):
        self.client = kafka.KafkaAdminClient(bootstrap_servers=servers.split(","))

    def create(self, name, partitions, replicas, settings):
        topic = {"num_partitions": partitions, "replication_factor": replicas, "configs": settings}
        self.client.create_topics({name: topic})

    def delete(self, name):
        self.client.delete_topics([name])

    def settings(self, name):
        return self.described("topic", name)

    def node_settings(self, node):
        return self.described("broker", str(node))

    def described(self, kind, name):
        resource = kafka.admin.ConfigResource(kind, name)
        told = self.client.describe_configs([resource], include_synonyms=True, config_filter="all")[kind][name]
        return {
            setting: (
                entry["value"],
                kafka.admin.ConfigSourceType[entry["config_source"]].value,
                [(other["name"], other["value"]) for other in entry["synonyms"]],
            )
            for setting, entry in told.items()
        }

    def change(self, name, changes):
        settings = {setting: (operation, value) for operation, setting, value in changes}
        self.alter(name, settings, incremental=True)

    def replace(self, name, settings):
        # By itself the library adds what is set already.
        resource = kafka.admin.ConfigResource("topic", name, settings)
        self.check(self.client._manager.run(self.client._send_alter_configs_requests, [resource], False, False))

    def alter(self, name, settings, incremental):
        resource = kafka.admin.ConfigResource("topic", name, settings)
        self.check(self.client.alter_configs([resource], raise_on_unknown=False, incremental=incremental))

    def check(self, told):
        for answer in told["topic"].values():
            if answer != "OK":
                raise kafka.errors.KafkaError(answer)

    def add_partitions(self, name, count, dry_run=False):
        self.client.create_partitions({name: count}, validate_only=dry_run)

    def delete_records(self, name, partition, up_to):
        place = kafka.TopicPartition(name, partition)
        return self.client.delete_records({place: up_to})[place]["low_watermark"]

    def partitions(self, name):
        [topic] = self.client.describe_topic_partitions([name])["topics"]
        return [partition["replica_nodes"] for partition in topic["partitions"]]

    def nodes(self):
        return {
            node["broker_id"]: f"{node['host']}:{node['port']}" for node in self.client.describe_cluster()["brokers"]
        }

    def close(self):
        self.client.close()


class Java:
    """Kafka's own admin client, through a program that uses it (JavaAdmin.java)."""

    name = "java"
    # As in kafka_clients.
    libraries = ""

    def __init__(self, servers):
        self.servers = servers

    def run(self, *arguments):
        """What it printed: lines of fields."""
        command = [*java_program(self.libraries, "JavaAdmin"), self.servers, *arguments]
        ran = subprocess.run(command, capture_output=True, timeout=5 * TIMEOUT, check=False, text=True)
        if ran.returncode != 0:
            raise kafka.errors.KafkaError(ran.stderr)
        return [line.split("\t") for line in ran.stdout.splitlines()]

    def create(self, name, partitions, replicas, settings):
        self.run("create", name, str(partitions), str(replicas), *(f"{key}={value}" for key, value in settings.items()))

    def delete(self, name):
        self.run("delete", name)

    def settings(self, name, kind="topic"):
        sources = {"DYNAMIC_TOPIC_CONFIG": 1, "STATIC_BROKER_CONFIG": 4, "DEFAULT_CONFIG": 5}
        return {
            setting: (value, sources[source], [tuple(other.split("=", 1)) for other in others])
            for setting, value, source, *others in self.run("settings", kind, name)
        }

    def node_settings(self, node):
        return self.settings(str(node), "broker")

    def change(self, name, changes):
        self.run("change", name, *(part or "" for change in changes for part in change))

    def replace(self, name, settings):
        """Newer versions can't say it in one request."""
        gone = [setting for setting, (_, source, _) in self.settings(name).items() if source == 1]
        changes = [("DELETE", setting, None) for setting in gone if setting not in settings]
        self.change(name, changes + [("SET", setting, value) for setting, value in settings.items()])

    def add_partitions(self, name, count, dry_run=False):
        self.run("add-partitions", name, str(count), str(dry_run))

    def delete_records(self, name, partition, up_to):
        [[log_start]] = self.run("delete-records", name, str(partition), str(up_to))
        return int(log_start)

    def partitions(self, name):
        return [[int(node) for node in partition] for partition in self.run("partitions", name)]

    def nodes(self):
        return {int(node): address for node, address in self.run("nodes")}

    def close(self):
        pass


JAVA = tuple(type(java.name, (Java,), {"name": java.name, "libraries": java.libraries}) for java in JAVA_CLIENTS)
ALL = (Confluent, Python, *JAVA)
