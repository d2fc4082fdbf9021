"""Groups, their members, transactions and queues."""

import json

from differential import build
from differential.batches import TRANSACTIONAL, batch
from differential.members import subscription
from differential.wire import request

from .catalogue import back_up_and_restore, write_and_read
from .world import MEMBER_ID_REQUIRED

POSITIONS = [{"topic": "t", "partition": 0, "offset": 1}]
ACCEPT = 1


def with_coordinators(w, partitions, records=10):
    w.quiet.command(f"topic create t --partitions {partitions}")
    w.quiet.command("produce t -p 0", b"x\n" * records)
    w.quiet.command("consume t -n 1 --group first")
    w.quiet.command("group list")
    return w.topic("t")


def classic_member(w, group):
    """The life of a group's only member."""
    one, protocols = w.one, [{"Name": "range", "Metadata": subscription("t")}]
    timeouts = {"SessionTimeoutMs": 60_000, "RebalanceTimeoutMs": 60_000}
    join = request("JoinGroup", GroupId=group, ProtocolType="consumer", Protocols=protocols, **timeouts)
    member = w.quiet.kafka(join, codes=[MEMBER_ID_REQUIRED])["MemberId"]
    own = {"GroupId": group, "MemberId": member, "GenerationId": one.kafka(join.but(MemberId=member))["GenerationId"]}
    one.kafka(request("SyncGroup", **own, ProtocolType="consumer", ProtocolName="range"))
    one.kafka(request("Heartbeat", **own))
    one.kafka(request("LeaveGroup", GroupId=group, Members=[{"MemberId": member}]))


def groups(w):
    """with 50 offsets each"""
    t = with_coordinators(w, 50)
    names = [f"g{number}" for number in range(w.size)]
    own = w.quiet.grpc("Cluster.Metadata", topics=[{"name": "t"}]).topics[0].id
    w.pipelined(build.commit(name, t, dict.fromkeys(range(50), 0)) for name in names)

    def one_round():
        one = w.one
        one.command("consume t --group new")
        one.command("group describe new")
        one.command("group seek new --topic t --to earliest --yes")
        one.command("group delete new --yes")
        for describe, delete in [("groups/new", "groups/new"), ("group?name=new", "group?name=new")]:
            one.grpc("Groups.CommitPositions", group="new", positions=POSITIONS)
            one.http(f"GET {describe}")
            one.http("POST group/seek?name=new&topic=t&to=earliest")
            one.http(f"DELETE {delete}")
        one.grpc("Groups.CommitCopied", group="new", positions=POSITIONS)
        for method in ["Groups.DescribeGroup", "Groups.DescribeCopied", "GroupMembers.ListWaiting"]:
            one.grpc(method, group="new")
        one.grpc("Members.FetchPositions", group="new", partitions={"topic": "t", "topic_id": own, "partitions": [0]})
        one.grpc("Groups.JoinGroup", group="new", reader="r", topics=["t"])
        one.grpc("Groups.DeleteGroup", group="new")
        one.kafka(build.find_coordinator("new"))
        one.kafka(build.commit("new", t, {0: 1, 1: 0}))
        one.kafka(build.committed("new", t))
        one.kafka(build.describe_groups("new"))
        one.kafka(build.delete_offsets("new", t))
        one.kafka(request("DeleteGroups", GroupsNames=["new"]))
        classic_member(w, "classic")
        for line in ["group list", "queue list", "cluster health", "topic trim t --finished --dry-run"]:
            w.all.command(line)
        w.all.http("GET groups?fresh&limit=50")
        w.all.grpc("Groups.ListGroups")
        w.all.grpc("Cluster.LocalPositions")
        w.all.kafka(request("ListGroups"))
        w.all.timed("HTTP", "GET /metrics", "", lambda: (w.nodes.metrics("n1"), None))

    yield one_round
    back_up_and_restore(w)
    w.restart()
    w.all.command("group delete --idle-for 1ms --yes")


def members(w):
    """of one group"""
    with_coordinators(w, 200)
    beat = request("ConsumerGroupHeartbeat", GroupId="g")
    join = beat.but(RebalanceTimeoutMs=60_000, SubscribedTopicNames=["t"], TopicPartitions=[])
    joined = w.pipelined(join.but(MemberId=f"m{number}") for number in range(w.size))
    epoch = joined[-1]["MemberEpoch"]

    def one_round():
        nonlocal epoch
        epoch = w.one.kafka(beat.but(MemberId=f"m{w.size - 1}", MemberEpoch=epoch))["MemberEpoch"]
        # A new member changes the assignment of all.
        w.all.kafka(join.but(MemberId="static", InstanceId="i"), "join")
        w.all.command("group remove-member g i")
        w.quiet.kafka(join.but(MemberId="again", InstanceId="i"))
        w.all.grpc("GroupMembers.RemoveMember", group="g", instance="i")
        w.all.grpc("Members.Heartbeat", group="g", member=f"native{w.values['round']}", sequence=1, topics=["t"])
        w.all.kafka(request("ConsumerGroupDescribe", GroupIds=["g"]))
        w.all.command("group describe g --members")
        w.all.http("GET groups/g")

    yield one_round


def transactions(w):
    """that are open"""
    t = with_coordinators(w, 1)
    init = request("InitProducerId", TransactionTimeoutMs=600_000)

    def write(name, answer):
        own = {"ProducerId": answer["ProducerId"], "ProducerEpoch": answer["ProducerEpoch"], "BaseSequence": 0}
        return build.produce(t, batch(b"x", Attributes=TRANSACTIONAL, **own)).but(TransactionalId=name)

    names = [f"x{number}" for number in range(w.size)]
    answers = w.pipelined(init.but(TransactionalId=name) for name in names)
    w.pipelined(map(write, names, answers, strict=True))

    def one_round():
        one, number = w.one, w.values["round"]
        one.command("produce t --transaction", b"x\n")
        one.command("transaction describe x{round}")
        one.command("transaction abort x{round} --yes")
        one.grpc("Transactions.Describe", transactional_id=f"x{number + 5}")
        one.grpc("Transactions.Abort", transactional_id=f"x{number + 5}")
        producer = one.grpc("Transactions.Init", transactional_id="native", timeout_ms=60_000).producer
        own = {"transactional_id": "native", "producer": {"id": producer.id, "epoch": producer.epoch}}
        one.grpc("Transactions.AddPositions", **own, group="g", positions=POSITIONS)
        one.grpc("Transactions.End", **own, commit=True)
        name = f"kafka{number}"
        answer = one.kafka(init.but(TransactionalId=name), "transactional")
        own = {"TransactionalId": name, "ProducerId": answer["ProducerId"], "ProducerEpoch": answer["ProducerEpoch"]}
        added = own | {"Topics": [{"Name": "t", "Partitions": [0]}]}
        one.kafka(request("AddPartitionsToTxn", **{f"V3AndBelow{field}": value for field, value in added.items()}))
        one.kafka(write(name, answer), "transactional", version=11)
        one.kafka(request("AddOffsetsToTxn", **own, GroupId="g"))
        offsets = [{"Name": "t", "Partitions": [{"PartitionIndex": 0, "CommittedOffset": 1}]}]
        one.kafka(request("TxnOffsetCommit", **own, GroupId="g", Topics=offsets), version=4)
        one.kafka(request("DescribeTransactions", TransactionalIds=[name]))
        one.kafka(request("EndTxn", **own, Committed=True), version=4)
        w.all.command("transaction list")
        w.all.grpc("Transactions.List")
        w.all.grpc("Transactions.Cut", topics=[{"name": "t"}])
        w.all.kafka(request("ListTransactions"))
        w.all.kafka(request("DescribeProducers", Topics=[{"Name": "t", "PartitionIndexes": [0]}]))

    yield one_round
    w.restart()


def producers(w):
    """of one partition"""
    t = with_coordinators(w, 1)
    ids = [answer["ProducerId"] for answer in w.pipelined([build.init_producer()] * w.size)]
    w.pipelined(build.produce(t, batch(b"x", ProducerId=one, ProducerEpoch=0, BaseSequence=0)) for one in ids)
    yield lambda: write_and_read(w)
    w.restart()


def one_job(w):
    """Each way to take and settle a job of `q`."""
    one = w.one
    for verb in ["renew", "release", "reject", "accept"]:
        w.values["receipt"] = json.loads(one.command("queue take q"))["receipt"]
        one.command(f"queue {verb} q {{receipt}}")
        one.http(f"POST queues/q/{verb}", {"receipts": [one.http("POST queues/q/take")["jobs"][0]["receipt"]]})
    job = one.grpc("Queues.Take", queue="q", topics=["t"], count=1, wait_ms=5000).jobs[0]
    one.grpc("Queues.Settle", queue="q", settlements=[{"receipt": job.receipt, "verdict": "VERDICT_ACCEPT"}])
    own, t = {"GroupId": "q", "MemberId": f"m{w.values['round']}"}, w.topic("t")
    one.kafka(request("ShareGroupHeartbeat", **own, SubscribedTopicNames=["t"]))
    wanted = [{"TopicId": t.id, "Partitions": [{"PartitionIndex": 0}]}]
    limits = {"MaxWaitMs": 5000, "MaxRecords": 1, "BatchSize": 1, "ShareAcquireMode": 1}
    fetched = one.kafka(request("ShareFetch", **own, **limits, Topics=wanted))
    offset = fetched["Responses"][0]["Partitions"][0]["AcquiredRecords"][0]["FirstOffset"]
    accepted = [{"FirstOffset": offset, "LastOffset": offset, "AcknowledgeTypes": [ACCEPT]}]
    wanted[0]["Partitions"][0]["AcknowledgementBatches"] = accepted
    one.kafka(request("ShareAcknowledge", **own, ShareSessionEpoch=-1, Topics=wanted))
    one.kafka(request("ShareGroupDescribe", GroupIds=["q"]))
    one.kafka(request("ShareGroupHeartbeat", **own, MemberEpoch=-1), "leave")
    one.command("queue describe q")
    one.http("GET queues/q")
    one.http("GET queue?name=q")
    one.grpc("Queues.Describe", queue="q")
    one.kafka(request("DescribeShareGroupOffsets", Groups=[{"GroupId": "q", "Topics": None}]))


def jobs(w):
    """of which a quarter each is dead, delayed, finished and ready"""
    with_coordinators(w, 1, w.size)
    w.quiet.command("queue create q --topic t --lock 1h")
    verdicts = [{"verdict": "VERDICT_REJECT"}, {"verdict": "VERDICT_RELEASE", "delay_ms": 3_600_000}, {"verdict": 1}]
    settled = 0
    while settled < w.size * 3 // 4:
        taken = w.quiet.grpc("Queues.Take", queue="q", topics=["t"], count=min(500, w.size // 4), wait_ms=5000).jobs
        assert taken
        settlements = [{"receipt": job.receipt} | verdicts[job.offset % 3] for job in taken]
        w.quiet.grpc("Queues.Settle", queue="q", settlements=settlements)
        settled += len(taken)

    def one_round():
        one, first = w.one, 30 * w.values["round"]
        one_job(w)
        for query in ["state=dead", "state=dead&order=newest", "state=delayed&order=due", "state=ready"]:
            one.http(f"GET queues/q/jobs?{query}&limit=50")
        one.http("GET queue/jobs?name=q&state=locked")
        w.values |= {f"job{number}": f"t:0:{first + 3 * number}" for number in range(6)}
        one.command("queue retry q --job {job0}")
        one.command("queue discard q --job {job1} --yes")
        one.http("POST queues/q/retry?job={job2}")
        one.http("POST queues/q/discard?job={job3}")
        one.http("POST queue/retry?name=q&job={job4}")
        one.http("POST queue/discard?name=q&job={job5}")

        def job(offset):
            return [{"topic": "t", "topic_id": topic_id, "first": first + offset, "end": first + offset + 1}]

        topic_id = w.all.grpc("Jobs.ListJobs", queue="q", state="JOB_STATE_DEAD").jobs[0].topic_id
        one.grpc("Jobs.ChangeDeadJobs", queue="q", change="DEAD_JOBS_CHANGE_DISCARD", jobs=job(18))
        one.grpc("DelayedJobs.Discard", queue="q", jobs=job(1))
        one.grpc("UnfinishedJobs.Hurry", queue="q", jobs=job(4))
        one.grpc("UnfinishedJobs.ListSoonest", queue="q", count=50)
        one.grpc("DeadJobs.Describe", queue="q")
        one.grpc("DeadJobs.ChangeLetters", queue="q", change="LETTER_CHANGE_DISCARD")
        one.grpc("UnfinishedJobs.Restore", queue="q")
        lists = ["UnfinishedJobs.ListFailures", "UnfinishedJobs.Save", "DeadJobs.ListLetters", "DelayedJobs.ListReady"]
        for method in lists:
            w.all.grpc(method, queue="q")

    yield one_round
    for state in ["dead", "delayed", "ready"]:
        w.all.command(f"queue jobs q --state {state}")
    back_up_and_restore(w)
    w.restart()
    w.all.command("queue retry q --dead")
    w.all.command("queue discard q --delayed --yes")


def queues(w):
    """of one topic"""
    with_coordinators(w, 1, 1000)
    w.write("queues.toml", (f"[queues.q{number or ''}]\ntopics = ['t']" for number in range(w.size)))
    w.all.command("apply queues.toml")

    def one_round():
        one = w.one
        one_job(w)
        one.command("queue create new --topic t --from latest")
        one.command("queue alter new --lock 1m")
        one.command("queue seek new --topic t --to -1 --yes")
        one.command("queue work new -- true")
        one.http("PUT queues/new", {"settings": {}, "topics": ["t"]})
        one.http("PUT queue?name=new", {"settings": {}, "topics": ["t"]})
        one.grpc("Queues.Configure", queue="new", topics=["t"])
        start = [{"TopicName": "t", "Partitions": [{"PartitionIndex": 0, "StartOffset": 5}]}]
        one.kafka(request("AlterShareGroupOffsets", GroupId="new", Topics=start))
        one.kafka(request("DeleteShareGroupOffsets", GroupId="new", Topics=[{"TopicName": "t"}]))
        one.command("queue delete new --yes")
        one.grpc("Jobs.Preset", queue="preset", settings={"share.record.lock.duration.ms": "40000"})
        one.command("produce t", b"x\n")
        for line in ["queue list", "cluster health", "apply queues.toml --dry-run"]:
            w.all.command(line)
        w.all.http("GET queues?fresh&limit=50")
        w.all.grpc("Queues.ListLocal")

    yield one_round
    back_up_and_restore(w)
    w.restart()
