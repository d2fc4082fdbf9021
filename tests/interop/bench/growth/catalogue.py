"""Topics, partitions, nodes, users and connections.

An axis prepares a world, and yields a function for one round of calls. What follows the yield is timed once."""

import base64
import resource

from differential import acls, build
from differential.batches import batch
from differential.wire import request

ONE_RECORD = [{"value": "eA=="}]


def named(name):
    return {"name": name}


def write_and_read(w):
    """The ways to write and read a record of partition 0 of `t`."""
    t, one = w.topic("t"), w.one
    one.command("produce t -p 0", b"x\n")
    one.command("consume t -p 0 --from -1")
    one.http("POST topics/t/records?partition=0", b"x")
    one.http("GET topics/t/records/0/0")
    one.http("GET topics/t/records/0/0/value")
    one.http("GET topics/t/records?partition=0&count=1")
    one.grpc("Log.ProduceOnce", topic=named("t"), partition=0, records=ONE_RECORD)
    one.grpc("Log.Produce", topic=named("t"), batch=base64.b64encode(batch(b"x")).decode(), acks=1, timeout_ms=9000)
    one.grpc("Log.Consume", topic=named("t"), until=1, max_bytes=1000)
    one.grpc("Log.ListOffsets", topic=named("t"), partitions=[0])
    end = one.kafka(build.produce(t, batch(b"x")))["Responses"][0]["PartitionResponses"][0]["BaseOffset"]
    one.kafka(build.fetch(t, end))
    one.kafka(build.list_offsets(t))
    one.kafka(build.epoch_end(t, 1))


def overviews(w):
    """What an operator looks at."""
    for line in ["cluster status", "cluster health", "node list", "node describe n1", "placement", "partition list"]:
        w.all.command(line)
    for path in ["health", "status", "recent", "moves", "racks", "nodes"]:
        w.all.http(f"GET {path}?fresh")
    w.all.http("GET nodes/n1")
    w.all.http("GET partitions?fresh&limit=50")
    for method in ["Health", "Status", "ListNodes", "Placement", "NodeStats", "Diagnose", "LocalTopics"]:
        w.all.grpc(f"Cluster.{method}")
    w.all.timed("HTTP", "GET /metrics", "", lambda: (w.nodes.metrics("n1"), None))
    w.all.kafka(request("DescribeLogDirs", Topics=None))
    w.all.kafka(request("ListPartitionReassignments", Topics=None))


def change_topic(w):
    one, new = w.one, named("new")
    one.command("topic create new")
    one.command("topic alter new --config retention.ms=8d")
    one.command("topic describe new")
    one.command("topic delete new --yes")
    one.http("POST topics", new)
    one.http("PATCH topics/new", {"retention.ms": "8d"})
    one.http("GET topics/new")
    one.http("DELETE topics/new")
    one.grpc("Admin.CreateTopic", name="new")
    one.grpc("Admin.AlterTopic", topic=new, config={"retention.ms": "8d"})
    one.grpc("Admin.AddPartitions", topic=new, partitions=2)
    one.grpc("Admin.DescribeTopic", topic=new)
    one.grpc("Replicas.DescribeDeletion", topic=new, config={"retention.ms": "1d"})
    one.grpc("Cluster.Metadata", topics=[new])
    one.grpc("Transactions.Cut", topics=[new])
    one.grpc("Admin.DeleteTopic", topic=new)
    one.kafka(build.create_topics(build.new_topic("new")))
    one.kafka(build.create_partitions(w.topic("new"), 2))
    one.kafka(build.alter_configs("new", [("retention.ms", "900000000")]))
    one.kafka(build.change_configs("new", (build.SET, "retention.ms", "990000000")))
    one.kafka(build.describe_configs("new"))
    one.kafka(build.metadata("new"))
    one.kafka(request("DescribeTopicPartitions", Topics=[{"Name": "new"}]))
    one.kafka(build.delete_topics("new"))


def without_topic(w):
    one = w.one
    one.command("id")
    one.command("cluster defaults --config segment.bytes=6{round}MiB --yes")
    one.command("cluster finish-upgrade")
    one.http("POST ids")
    one.http("POST producers")
    one.http("GET session?fresh")
    one.grpc("Ids.Next", count=1)
    one.grpc("Admin.AllocateProducerId", count=1)
    one.grpc("Admin.FinishUpgrade")
    one.grpc("Defaults.DescribeDefaults")
    one.grpc("Defaults.AlterDefaults", config={"segment.bytes": "64MiB"})
    one.kafka(build.init_producer())
    one.kafka(request("DescribeCluster"))
    one.kafka(request("ApiVersions", ClientSoftwareName="growth", ClientSoftwareVersion="1"))
    metadata = {"TopicName": "__cluster_metadata", "Partitions": [{"PartitionIndex": 0}]}
    one.kafka(request("DescribeQuorum", Topics=[metadata]))


def back_up_and_restore(w):
    w.all.command("cluster backup backup")
    w.all.command("cluster restore backup --check")
    w.values["other"] = w.add_cluster()
    w.all.command("cluster restore backup -s {other}")


def topics(w):
    """of three partitions"""
    names = [f"t{number}" for number in range(w.size)]
    w.write("topics.toml", (f"[topics.{name}]\npartitions = 3\nconfig.'retention.ms' = '7d'" for name in names))
    w.all.command("apply topics.toml")
    w.quiet.command("topic create t")

    def one_round():
        change_topic(w)
        write_and_read(w)
        without_topic(w)
        overviews(w)
        for line in ["topic list", "kv list", "apply topics.toml --dry-run", "apply --export"]:
            w.all.command(line)
        w.one.command("sql 'SELECT count(*) FROM t'")
        w.all.http("GET topics?fresh&limit=50")
        w.all.grpc("Admin.ListTopics")
        w.all.grpc("Admin.ListPartitions")
        w.all.grpc("Cluster.Metadata", "all", all_topics=True)
        w.all.kafka(request("Metadata", Topics=None), "all")

    yield one_round
    w.all.command("cluster bundle bundle.tar.gz")
    w.restart()
    w.all.kafka(build.delete_topics(*names), "all")


def partitions(w):
    """of one topic"""
    w.all.command("topic create t --partitions {size}")
    w.write("keyed", (f"{number}:x" for number in range(10 * w.size)))
    w.quiet.command("queue create q --topic t")
    every = range(w.size)

    def one_round():
        t = w.topic("t")
        w.all.command("produce t keyed --key-separator :")
        for line in ["consume t --from -10", "consume t --from -10 --group g{round}", "offsets t", "topic describe t"]:
            w.all.command(line)
        w.all.command("topic alter t --config retention.ms=1{round}d")
        w.all.command("group describe g{round}")
        w.all.command("group seek g{round} --topic t --to earliest --yes")
        w.all.command("queue describe q")
        w.all.command("queue take q")
        w.all.command("sql 'SELECT count(*) FROM t'")
        w.one.command("partition describe t/0")
        write_and_read(w)
        for path in ["topics/t", "topics/t/offsets", "topics/t/partitions?fresh&limit=50", "groups/g{round}"]:
            w.all.http(f"GET {path}")
        w.all.grpc("Transactions.Cut", topics=[named("t")])
        w.all.grpc("Admin.DescribeTopic", topic=named("t"))
        w.one.grpc("Leaders.Describe", topic=named("t"))
        w.all.kafka(build.list_offsets(t, partitions=every), "all")
        w.all.kafka(build.fetch(t, partitions=every, PartitionMaxBytes=100), "all")
        w.all.kafka(build.commit("all", t, dict.fromkeys(every, 1)), "all")
        w.all.kafka(build.committed("all"), "all")

    yield one_round
    back_up_and_restore(w)
    w.all.command("topic trim t --to latest --yes")
    w.all.command("topic delete t --yes")


def cluster(w):
    """partitions on three nodes"""
    w.all.command("topic create many --partitions {size}")
    w.quiet.command("topic create t --replicas 2")
    w.quiet.command("cluster health --wait")

    def one_round():
        overviews(w)
        w.one.command("produce t", b"x\n")
        w.one.command("partition move t/0 --replicas n2,n3 --wait")
        w.one.command("partition transfer t/0 --to n3")
        w.quiet.command("cluster health --wait")
        w.one.grpc("Admin.TransferLeadership", topic=named("t"), to="n2")
        w.one.grpc("Admin.MovePartition", topic=named("t"), nodes=["n1", "n2"], dry_run=True)
        w.one.grpc("Admin.ChangeReplicas", topic=named("t"), replicas=3, dry_run=True)
        w.one.kafka(build.elect(w.topic("t")), codes=[84])
        w.one.kafka(build.reassign(w.topic("t"), [1, 2]))
        w.quiet.command("cluster health --wait")
        w.all.grpc("Admin.ChangeNode", node="n3", change="NODE_CHANGE_DRAIN", dry_run=True)
        w.all.http("POST nodes/n3/drain?dry_run")
        w.all.http("POST nodes/n3/undrain?dry_run")
        # With three nodes, these two are refused after their checks.
        for line in ["node decommission n3 --dry-run", "node remove n3 --force --dry-run"]:
            w.all.command(line, codes=[11])
        w.all.command("node recommission n3")

    yield one_round
    w.all.command("node drain n3 --wait")
    w.all.command("node undrain n3")
    w.all.command("topic alter many --replicas 2 --wait")


def users(w):
    """with a grant each"""
    w.write("users.toml", (f"[users.u{number}]\nread = ['t{number}']" for number in range(w.size)))
    w.all.command("apply users.toml")
    w.quiet.command("topic create t")
    password = {"Name": "u1", "Mechanism": 1, "Iterations": 4096, "Salt": b"s" * 16, "SaltedPassword": b"p" * 32}

    def one_round():
        one = w.one
        for line in ["create new --no-token", "grant new --read t", "revoke new --read t", "quota new --produce 1MiB"]:
            one.command(f"user {line}")
        one.command("user password new", b"a long enough password\n")
        one.command("user describe new")
        one.command("token create new --save {round}.login")
        w.values["token"] = one.command("token list new").splitlines()[1].split()[0].decode()
        one.command("token revoke {token}")
        one.command("user delete new --yes")
        one.command("produce t", b"x\n")
        for line in ["user list", "audit", "apply users.toml --dry-run"]:
            w.all.command(line)
        w.all.http("GET users")
        one.http("POST session")
        one.http("DELETE session")
        one.grpc("Security.WhoAmI")
        one.grpc("Security.ChangeAccess", ensure_users=[f"v{w.values['round']}"])
        w.all.grpc("Security.DescribeAccess")
        w.all.grpc("Security.Audit")
        w.log_in(one)
        one.kafka(acls.create_acls(acls.acl("x", user="u1")))
        one.kafka(request("DescribeAcls", **acls.matching(user="u1")))
        one.kafka(acls.delete_acls(acls.matching("x", user="u1")))
        one.kafka(request("AlterClientQuotas", Entries=[build.quota("u1", producer_byte_rate=1e6)]))
        one.kafka(request("DescribeClientQuotas", Components=[{"EntityType": "user", "Match": "u1"}]))
        one.kafka(request("AlterUserScramCredentials", Upsertions=[password]))
        one.kafka(request("DescribeUserScramCredentials", Users=[{"Name": "u1"}]))

    yield one_round
    w.restart()
    w.one.command("cluster open --yes")
    w.one.command("cluster close --yes")


def connections(w):
    """of Kafka's clients"""
    _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    w.quiet.command("topic create t")
    idle = [w.kafka_connection() for _ in range(w.size)]
    for connection in idle:
        connection.send(build.metadata("t"), 9)()
    yield lambda: write_and_read(w)
    for connection in idle:
        connection.close()
