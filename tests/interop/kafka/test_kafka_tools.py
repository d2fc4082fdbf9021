"""Each command-line tool of Kafka against three real nodes, as docs/reference/kafka-tools.md says. For `make kafka`."""

import json
import os
import re
import select
import shlex
import subprocess
import tempfile
import time
import unittest
from pathlib import Path

import kafka_transactions
from kafka_clients import TIMEOUT, Confluent
from nodes import Nodes, SecuredNodes, dlog

# The class path of the tools.
LIBRARIES = os.environ.get("DLOG_KAFKA_TOOLS")
PAGE = Path(__file__).resolve().parents[3] / "docs/reference/kafka-tools.md"
JAVA = ["java", "-Xmx256m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xshare:auto", "-XX:-UsePerfData"]
# Some tools report a failure only in their log.
JAVA += ["-Dorg.slf4j.simpleLogger.defaultLogLevel=error"]
# The main class of each bin/kafka-NAME.sh that talks to a broker, in org.apache.kafka.tools.
CLASSES = {
    "acls": "AclCommand",
    "broker-api-versions": "BrokerApiVersionsCommand",
    "client-metrics": "ClientMetricsCommand",
    "cluster": "ClusterTool",
    "configs": None,
    "console-consumer": "consumer.ConsoleConsumer",
    "console-producer": "ConsoleProducer",
    "console-share-consumer": "consumer.ConsoleShareConsumer",
    "consumer-groups": "consumer.group.ConsumerGroupCommand",
    "consumer-perf-test": "ConsumerPerformance",
    "delegation-tokens": "DelegationTokenCommand",
    "delete-records": "DeleteRecordsCommand",
    "e2e-latency": "EndToEndLatency",
    "features": "FeatureCommand",
    "get-offsets": "GetOffsetShell",
    "groups": "GroupsCommand",
    "leader-election": "LeaderElectionCommand",
    "log-dirs": "LogDirsCommand",
    "metadata-quorum": "MetadataQuorumCommand",
    "producer-perf-test": "ProducerPerformance",
    "reassign-partitions": "reassign.ReassignPartitionsCommand",
    "replica-verification": "ReplicaVerificationTool",
    "share-consumer-perf-test": "ShareConsumerPerformance",
    "share-groups": "consumer.group.ShareGroupCommand",
    "streams-application-reset": "StreamsResetter",
    "streams-groups": "streams.StreamsGroupCommand",
    "topics": "TopicCommand",
    "transactions": "TransactionsCommand",
    "verifiable-consumer": "VerifiableConsumer",
    "verifiable-producer": "VerifiableProducer",
    "verifiable-share-consumer": "VerifiableShareConsumer",
}


class Page(unittest.TestCase):
    def test_the_manual_has_a_row_for_each_tool(self):
        self.assertEqual(re.findall(r"(?m)^\| `kafka-([\w-]+)`", PAGE.read_text()), list(CLASSES))


@unittest.skipUnless(LIBRARIES, "only make kafka has the time")
class Tools(unittest.TestCase):
    """In a command line, `@` stands for the options that name the cluster."""

    def options(self):
        return ["--bootstrap-server", self.nodes.addresses["n1"]]

    def command(self, line):
        tool, *words = shlex.split(line)
        main = f"org.apache.kafka.tools.{CLASSES[tool]}" if CLASSES[tool] else "kafka.admin.ConfigCommand"
        arguments = [part for word in words for part in (self.options() if word == "@" else [word])]
        return [*JAVA, "-cp", LIBRARIES, main, *arguments]

    def tool(self, line, expected="", code=0, stdin=""):
        """Runs a tool, checks its exit code and a pattern in its output, and returns its standard output."""
        command = self.command(line)
        ran = subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=3 * TIMEOUT, check=False)
        with self.subTest(line):
            self.assertEqual(ran.returncode, code, ran.stdout + ran.stderr)
            self.assertTrue(re.search(expected, ran.stdout + ran.stderr, re.DOTALL), ran.stdout + ran.stderr)
        return ran.stdout

    def endless(self, line, expected):
        """Runs a tool until its output has a pattern."""
        deadline, output = time.monotonic() + TIMEOUT, ""
        with subprocess.Popen(self.command(line), stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as process:
            while not re.search(expected, output) and time.monotonic() < deadline:
                if select.select([process.stdout], [], [], 1)[0]:
                    if not (more := os.read(process.stdout.fileno(), 1 << 16)):
                        break
                    output += more.decode(errors="replace")
            process.kill()
        with self.subTest(line):
            self.assertTrue(re.search(expected, output), output[-3000:])

    def file(self, content):
        path = self.nodes.folder / "input.json"
        path.write_text(json.dumps(content))
        return path

    def dlog(self, line, stdin=b""):
        return dlog(self.nodes.servers, *line.split(), stdin=stdin).decode()

    def topic(self, name, options="--partitions 1"):
        """Creates a topic with the records 0 to 9."""
        self.dlog(f"topic create {name} {options}")
        self.dlog(f"produce {name}", stdin="".join(f"{number}\n" for number in range(10)).encode())

    def partitions(self, topic):
        return json.loads(self.dlog(f"partition list {topic} --output json"))

    def until(self, condition):
        deadline = time.monotonic() + TIMEOUT
        while not condition():
            self.assertLess(time.monotonic(), deadline)
            time.sleep(0.2)


class Open(Tools):
    @classmethod
    def setUpClass(cls):
        cls.nodes = Nodes(3)
        cls.addClassCleanup(cls.nodes.stop)

    def test_topics_and_settings(self):
        self.tool("topics @ --create --topic made --partitions 2 --config retention.ms=86400000", "Created topic made")
        self.tool("topics @ --alter --topic made --partitions 3")
        described = self.tool("topics @ --describe --topic made", r"PartitionCount: 3\s+ReplicationFactor: 3")
        topic_id = re.search(r"TopicId: (\S+)", described)[1]
        self.tool(f"topics @ --describe --topic-id={topic_id}", "Topic: made")
        self.tool("configs @ --alter --topic made --add-config retention.ms=7200000", "Completed")
        self.tool("configs @ --describe --topic made", "retention.ms=7200000")
        self.tool("configs @ --describe --broker 1 --all", "All configs for broker 1")
        self.tool("configs @ --alter --broker 1 --add-config num.io.threads=9", "InvalidRequestException", code=1)
        self.tool("topics @ --delete --topic made")
        self.assertNotIn("made", self.tool("topics @ --list"))

    def test_records_and_groups(self):
        self.dlog("topic create lines --partitions 1")
        self.tool("console-producer @ --topic lines", stdin="a\nb\nc\n")
        read = self.tool("console-consumer @ --topic lines --group app --from-beginning --max-messages 3")
        self.assertEqual(read.split()[-3:], ["a", "b", "c"])
        self.tool("groups @ --list", r"app\s+Classic\s+consumer")
        self.tool("consumer-groups @ --describe --group app", r"app\s+lines\s+0\s+3\s+3\s+0")
        self.tool("consumer-groups @ --reset-offsets --group app --topic lines --to-offset 2 --execute", r"0\s+2")
        self.tool("streams-application-reset @ --application-id app --input-topics lines", "Offset: 0.*Done")
        self.tool("consumer-groups @ --delete --group app", "successful")
        offsets = self.file({"version": 1, "partitions": [{"topic": "lines", "partition": 0, "offset": 2}]})
        self.tool(f"delete-records @ --offset-json-file {offsets}", "low_watermark: 2")
        self.tool("get-offsets @ --topic lines --time earliest", "lines:0:2")
        self.tool("log-dirs @ --describe --topic-list lines", '"partition":"lines-0","size":[1-9]')

    def test_load_and_verification(self):
        self.dlog("topic create load --partitions 3")
        self.tool("verifiable-producer @ --topic load --max-messages 50", '"sent":50,"acked":50')
        self.tool("verifiable-consumer @ --topic load --group-id v --max-messages 50", "records_consumed.*shutdown")
        sizes = "--num-records 500 --record-size 100"
        self.tool(f"producer-perf-test @ --topic load {sizes} --throughput -1", "500 records sent")
        self.tool("consumer-perf-test @ --topic load --num-records 550 --timeout 60000", ", 550, ")
        self.tool("e2e-latency @ --topic load --num-records 20 --producer-acks all --record-size 10", "Percentiles")

    def test_transactions(self):
        self.dlog("topic create atomic --partitions 1")
        load = "--num-records 500 --record-size 100 --throughput -1 --transactional-id load"
        self.tool(f"producer-perf-test @ --topic atomic {load}", "500 records sent")
        producer = kafka_transactions.Confluent(self.nodes.servers, "stuck")
        self.addCleanup(producer.close)
        producer.begin()
        producer.write("atomic", [(0, b"open")])
        end = int(self.tool("get-offsets @ --topic atomic").split(":")[-1])
        self.tool("transactions @ list", r"(?=.*load\s[^\n]*CompleteCommit).*stuck\s[^\n]*Ongoing")
        self.tool("transactions @ describe --transactional-id stuck", "Ongoing.*atomic-0")
        place = "--topic atomic --partition 0"
        self.tool(f"transactions @ describe-producers {place}", rf"\s0\s+\d{{13}}\s+{end - 1}\s")
        hanging = self.tool(f"transactions @ find-hanging {place} --max-transaction-timeout 0")
        self.assertNotIn("atomic", hanging)
        self.tool(f"transactions @ abort {place} --start-offset {end - 1}", "does not support", code=1)
        self.tool("transactions @ forceTerminateTransaction --transactionalId stuck")
        self.dlog("produce atomic", stdin=b"last\n")
        read = self.tool(
            "console-consumer @ --topic atomic --from-beginning --isolation-level read_committed --max-messages 501"
        )
        self.assertEqual(read.split()[-1], "last")

    def test_replica_verification(self):
        self.topic("copies")
        options = f"--broker-list {self.nodes.servers} --topics-include copies --time -2 --report-interval-ms 500"
        self.endless(f"replica-verification {options}", "max lag is 0 for partition copies-0 at offset 10")

    def test_cluster(self):
        self.tool("broker-api-versions @", r"id: 3.*Produce\(0\): 0 to")
        self.tool("cluster cluster-id @", r"Cluster ID: \S{22}")
        self.tool("cluster list-endpoints @", r"3\s+127.0.0.1")
        self.tool("features @ describe", r"dlog.level\s.*SupportedMaxVersion: (\d+)\s+FinalizedVersionLevel: \1")
        self.tool("metadata-quorum @ describe --status", r'LeaderId:\s+[123].*"id": 3, "endpoints": \["PEER://127')
        replication = self.tool("metadata-quorum @ describe --replication")
        self.assertEqual(re.findall("Leader|Follower", replication), ["Leader", "Follower", "Follower"])

    def test_reassignment(self):
        self.topic("moved", "--partitions 1 --replicas 1")
        topics = self.file({"version": 1, "topics": [{"topic": "moved"}]})
        target = 2 if self.partitions("moved")[0]["leader"] == "n1" else 1
        wish = f"--topics-to-move-json-file {topics} --broker-list {target}"
        proposed = self.tool(f"reassign-partitions @ --generate {wish}")
        plan = f"--reassignment-json-file {self.file(json.loads(proposed.strip().splitlines()[-1]))}"
        self.tool(f"reassign-partitions @ --execute {plan}", "Successfully started")
        self.until(lambda: self.partitions("moved")[0]["leader"] == f"n{target}")
        self.tool("reassign-partitions @ --list", "No partition reassignments found")
        self.tool(f"reassign-partitions @ --verify {plan}", "moved-0 is completed")
        self.tool(f"reassign-partitions @ --cancel {plan}", "None of the specified partition reassignments are active")
        self.tool(f"reassign-partitions @ --execute {plan} --throttle 1000000", "InvalidRequestException", code=1)
        self.assertEqual(len(self.dlog("consume moved").split()), 10)

    def test_what_dlog_lacks_fails_at_once(self):
        for line in [
            "client-metrics @ --list",
            "features @ upgrade --feature dlog.level=9",
            "metadata-quorum @ remove-controller --controller-id 3 --controller-directory-id AAAAAAAAAAAAAAAAAAAAAg",
            "streams-groups @ --describe --group s",
        ]:
            self.tool(line, "UnsupportedVersionException|does not support", code=1)
        self.tool("cluster unregister @ --id 3", "does not support")
        empty = self.nodes.folder / "empty.properties"
        empty.touch()
        self.tool(f"delegation-tokens @ --describe --command-config {empty}", "does not support", code=1)

    def test_share_groups_are_queues(self):
        self.topic("queue")
        for group in "s", "perf", "verified":
            self.tool(f"configs @ --alter --group {group} --add-config share.auto.offset.reset=earliest", "Completed")
        self.tool("console-share-consumer @ --topic queue --group s --max-messages 10", "0\n1\n.*9\n")
        self.tool("share-groups @ --list", r"\bs\n")
        self.tool("share-groups @ --describe --group s", r"s\s+queue\s+0\s+10\s+0")
        self.tool("share-groups @ --describe --group s --state", "Empty")
        self.tool("share-groups @ --reset-offsets --group s --topic queue --to-earliest --execute", r"queue\s+0\s+0")
        self.assertEqual(json.loads(self.dlog("queue describe s -o json"))["ready"], 10)
        self.tool("share-groups @ --delete-offsets --group s --topic queue", "Successful")
        self.tool("share-groups @ --delete --group s", "was successful")
        self.tool("share-consumer-perf-test @ --topic queue --group perf --num-records 10", r", 10, ")
        self.endless("verifiable-share-consumer @ --topic queue --group-id verified", "offsets_acknowledged")


class DeadNode(Tools):
    def setUp(self):
        self.nodes = Nodes(3)
        self.addCleanup(self.nodes.stop)

    def test_topics_lists_what_a_dead_node_leaves_and_an_election_undoes_it(self):
        self.topic("wide", "--partitions 3")
        self.until(lambda: all(len(partition["in_sync"]) == 3 for partition in self.partitions("wide")))
        describe = "topics @ --describe --topic wide"
        self.assertEqual(self.tool(f"{describe} --under-replicated-partitions"), "")
        self.nodes.processes["n3"].kill()
        self.nodes.processes["n3"].wait()
        self.until(lambda: all(partition["leader"] in ("n1", "n2") for partition in self.partitions("wide")))
        for option, count in [("under-replicated", 3), ("at-min-isr", 3), ("under-min-isr", 0), ("unavailable", 0)]:
            listed = self.tool(f"{describe} --{option}-partitions")
            self.assertEqual(len(re.findall(r"Isr: (?:1,2|2,1)\s", listed)), count, listed)
        elect = "leader-election @ --election-type preferred --all-topic-partitions"
        self.tool(elect, "PreferredLeaderNotAvailableException", code=1)
        self.tool("metadata-quorum @ describe --replication", r"3\s+\S+\s+-1\s")
        self.nodes.start_again("n3")
        self.until(lambda: all(len(partition["in_sync"]) == 3 for partition in self.partitions("wide")))
        self.tool(elect)
        self.assertEqual({partition["leader"] for partition in self.partitions("wide")}, {"n1", "n2", "n3"})


class WithAuthentication(Tools):
    def setUp(self):
        self.nodes = SecuredNodes(3, with_certs=True)
        self.addCleanup(self.nodes.stop)
        self.nodes.user("boss", "--role admin")
        # Not in the nodes' folder, which must have no secret outside its login files.
        self.settings = self.enterContext(tempfile.NamedTemporaryFile())
        login = self.nodes.folder / "boss.login"
        self.settings.write(dlog(self.nodes.servers, "login", "show", "--for", "java", "--login", login))
        self.settings.flush()

    def options(self):
        return [*super().options(), "--command-config", self.settings.name]

    def test_a_user_of_kafka_configs_logs_in(self):
        self.nodes.admin("topic create orders")
        self.tool("acls @ --add --allow-principal User:new.app --producer --topic orders")
        self.tool("configs @ --alter --user new.app --add-config SCRAM-SHA-512=[password=secret]", "Completed")
        self.tool("configs @ --describe --user new.app", "SCRAM-SHA-512=iterations=4096")
        login = {"sasl.username": "new.app", "sasl.password": "secret"}
        settings = {**self.nodes.settings("boss", "librdkafka"), **login, "sasl.mechanisms": "SCRAM-SHA-512"}
        self.assertEqual(Confluent("").write("orders", [(None, b"one", None, None)], **settings), [])
        self.tool("configs @ --alter --user new.app --delete-config SCRAM-SHA-512", "Completed")
        self.assertNotIn("SCRAM", self.nodes.admin("user describe new.app"))

    def test_acls_and_quotas(self):
        self.nodes.user("shop", "--read news")
        self.tool("acls @ --add --allow-principal User:shop --producer --topic orders")
        self.tool("acls @ --list --topic orders", "principal=User:shop, host=\\*, operation=WRITE")
        self.tool("acls @ --remove --force --allow-principal User:shop --producer --topic orders")
        self.assertNotIn("orders", self.nodes.admin("user describe shop"))
        self.tool("configs @ --alter --user shop --add-config producer_byte_rate=1048576", "Completed")
        self.assertIn("1048576", self.nodes.admin("user describe shop --output json"))
        self.tool("configs @ --describe --user shop", "producer_byte_rate=1048576")
        self.tool("configs @ --alter --user-defaults --add-config consumer_byte_rate=2048", "Completed")
        self.tool("configs @ --describe --user-defaults", "consumer_byte_rate=2048")
        self.tool("configs @ --alter --client app --add-config consumer_byte_rate=1", "only for users", code=1)


if __name__ == "__main__":
    unittest.main()
