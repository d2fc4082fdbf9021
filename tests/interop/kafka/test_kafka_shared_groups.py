"""librdkafka with `group.protocol=consumer`, alone and beside `dlog consume --share`, on a closed cluster."""

import json
import subprocess
import tempfile
import time
import unittest

import confluent_kafka
import nodes
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource
from kafka_clients import TIMEOUT


class Shared(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.nodes = nodes.SecuredNodes(3, with_certs=True)
        cls.addClassCleanup(cls.nodes.stop)
        cls.nodes.admin("topic create app.mixed app.static --partitions 4")
        cls.settings = cls.nodes.user("app", "--read app.* --write app.*")
        cls.login = ["--login", cls.nodes.folder / "app.login"]

    def setUp(self):
        self.read = []

    def member(self, group, topic, **more):
        settings = {"group.id": group, "group.protocol": "consumer", "auto.offset.reset": "earliest"}
        consumer = confluent_kafka.Consumer(self.settings | settings | more)
        self.addCleanup(consumer.close)
        consumer.subscribe([topic])
        return consumer

    def poll_until(self, holds, *members):
        def polled():
            for member in members:
                if (message := member.poll(0.05)) is not None:
                    self.assertIsNone(message.error())
                    self.read.append(message.value())
            return holds()

        nodes.until(polled, "the members get there", pause=0)

    def write(self, topic, prefix, partitions=4):
        values = [f"{prefix}{partition}".encode() for partition in range(partitions)]
        for partition, value in enumerate(values):
            nodes.dlog(self.nodes.servers, "produce", topic, "-p", str(partition), *self.login, stdin=value)
        return values

    def commit(self, member):
        """A cooperative member of librdkafka may fail to commit while it rebalances, so it does so before."""
        try:
            member.commit(asynchronous=False)
        except confluent_kafka.KafkaException as error:
            self.assertEqual(error.args[0].name(), "_NO_OFFSET")

    def test_both_kinds_of_members_share_a_group(self):
        name = "app.mixed"
        member, written = self.member(name, name), self.write(name, "a")
        self.poll_until(lambda: len(self.read) == 4, member)
        member.commit(asynchronous=False)
        command = [nodes.DLOG, "consume", name, "-g", name, "--share", "-F", "-n", "2", "--server", self.nodes.servers]
        printed = self.enterContext(tempfile.TemporaryFile())
        other = subprocess.Popen(command + self.login, stdout=printed)
        self.addCleanup(other.kill)
        self.poll_until(lambda: len(member.assignment()) == 2, member)
        admin = AdminClient(self.settings)
        group = admin.describe_consumer_groups([name])[name].result(TIMEOUT)
        self.assertEqual([len(one.target_assignment.topic_partitions) for one in group.members], [2, 2])
        written += self.write(name, "b")
        self.poll_until(lambda: other.poll() == 0, member)
        printed.seek(0)
        self.read += printed.read().split()
        written += self.write(name, "c")
        self.poll_until(lambda: set(self.read) == set(written), member)
        self.assertEqual(sorted(self.read), written)

    def test_a_pattern_finds_new_topics_that_the_member_may_read(self):
        self.nodes.admin("topic create app.log1 secret.log1 --partitions 1")
        member = self.member("app.pattern", r"^.*\.log\d")
        self.poll_until(member.assignment, member)
        self.nodes.admin("topic create app.log2 --partitions 1")
        written = self.write("app.log2", "new", 1)
        self.poll_until(lambda: self.read == written, member)
        self.assertNotIn("secret", self.nodes.admin("group describe app.pattern --members -o json"))
        self.assertEqual(self.member("other", "app.log1").poll(TIMEOUT).error().name(), "GROUP_AUTHORIZATION_FAILED")

    def test_a_group_changes_its_protocol_and_back_one_member_at_a_time(self):
        for name, strategy, is_static in [("app.eager", "range", True), ("app.gentle", "cooperative-sticky", False)]:
            self.nodes.admin(f"topic create {name} --partitions 4")
            self.read, written, admin = [], [], AdminClient(self.settings)

            def start(place, protocol):
                settings = {"group.protocol": protocol} | ({"group.instance.id": str(place)} if is_static else {})
                # No session ends in this test, so a successor must not wait for one.
                classic = {"partition.assignment.strategy": strategy, "session.timeout.ms": 300_000}
                classic["heartbeat.interval.ms"] = 500
                return self.member(name, name, **settings, **(classic if protocol == "classic" else {}))

            def group_type():
                return admin.describe_consumer_groups([name])[name].result(TIMEOUT).type.name

            # After a second rebalance, the assignments of `cooperative-sticky` have user data.
            members = [start(0, "classic")]
            self.poll_until(members[0].assignment, *members)
            members.append(start(1, "classic"))
            for place, protocol, kind in [(0, "consumer", "CONSUMER"), (0, "classic", "CLASSIC")]:
                for is_before in True, False:
                    self.poll_until(lambda: all(len(one.assignment()) == 2 for one in members), *members)
                    written += self.write(name, f"{len(written)}-")
                    self.poll_until(lambda: len(self.read) >= len(written), *members)
                    if is_before:
                        self.commit(members[1 - place])
                        members[place].close()
                        members[place] = start(place, protocol)
                self.poll_until(lambda: group_type() == kind, *members)
            self.assertCountEqual(self.read, written)

    def test_a_stopped_static_member_of_either_protocol_is_removed(self):
        for protocol in "classic", "consumer":
            name = f"app.stopped-{protocol}"
            self.nodes.admin(f"topic create {name} --partitions 1")
            gone = self.member(name, name, **{"group.protocol": protocol, "group.instance.id": "gone"})
            self.poll_until(gone.assignment, gone)
            gone.close()
            command = [nodes.DLOG, "group", "remove-member", name, "gone", "--server", self.nodes.servers, *self.login]
            self.assertEqual([subprocess.run(command, capture_output=True).returncode for _ in range(2)], [0, 1])
            self.assertEqual(json.loads(self.nodes.admin(f"group describe {name} -o json"))["members"], [])

    def test_a_member_that_waits_is_shown(self):
        name = "app.held"
        self.nodes.admin(f"topic create {name} --partitions 1")
        command = [nodes.DLOG, "consume", name, "-g", name, "-F", "--server", self.nodes.servers, *self.login]
        holder = subprocess.Popen(command, stdout=subprocess.PIPE)
        for step in holder.stdout.close, holder.wait, holder.kill:
            self.addCleanup(step)
        self.write(name, "a", 1)
        holder.stdout.readline()

        def waiting():
            return json.loads(self.nodes.admin(f"group describe {name} -o json"))["waiting"]

        member = self.member(name, name, **{"client.id": "canary"})
        self.poll_until(waiting, member)
        self.assertEqual([(it["client"], it["protocol"]) for it in waiting()], [("canary", "consumer")])
        self.assertIn("read without --share", self.nodes.admin(f"group describe {name}"))
        self.poll_until(lambda: "group_member_waits" in self.nodes.admin("cluster health --wait"), member)
        holder.terminate()
        self.poll_until(lambda: member.assignment() and waiting() == [], member)

    def test_a_static_member_restarts_with_its_partitions(self):
        def static(instance):
            return self.member("app.static", "app.static", **{"group.instance.id": instance})

        one, two = static("one"), static("two")
        self.poll_until(lambda: len(one.assignment()) == len(two.assignment()) == 2, one, two)
        before = one.assignment()
        one.close()
        self.write("app.static", "a")
        self.poll_until(lambda: len(self.read) == 2, two)
        again = static("one")
        self.poll_until(lambda: len(self.read) == 4, again)
        self.assertCountEqual(again.assignment(), before)

    def test_a_group_has_a_session_timeout_of_its_own(self):
        name, admin = "consumer.session.timeout.ms", AdminClient(self.settings)

        def alter(value, group="app.brief", setting=name):
            how = AlterConfigOpType.SET if value else AlterConfigOpType.DELETE
            change = ConfigResource(
                "group", group, incremental_configs=[ConfigEntry(setting, value, incremental_operation=how)]
            )
            error = admin.incremental_alter_configs([change])[change].exception(TIMEOUT)
            return error and error.args[0].name()

        def shown():
            group = ConfigResource("group", "app.brief")
            return admin.describe_configs([group])[group].result(TIMEOUT)[name].value

        self.assertEqual([alter(value) for value in ("1", "1800001", "soon")], ["INVALID_CONFIG"] * 3)
        self.assertEqual(alter("20000", setting="streams.session.timeout.ms"), "INVALID_CONFIG")
        self.assertEqual(alter("20000", group="other"), "GROUP_AUTHORIZATION_FAILED")
        self.assertIsNone(alter("15000"))
        nodes.until(lambda: shown() == "15000", "the timeout reads back")
        self.nodes.admin("topic create app.brief --partitions 1")
        gone = self.member("app.brief", "app.brief", **{"group.instance.id": "gone"})
        self.poll_until(gone.assignment, gone)
        gone.close()
        left, heir = time.monotonic(), self.member("app.brief", "app.brief")
        self.poll_until(heir.assignment, heir)
        self.assertTrue(14 < time.monotonic() - left < 45, "the group's timeout holds, and not the nodes' 45 s")
        self.assertIsNone(alter(None))
        nodes.until(lambda: shown() == "45000", "the default is back")


if __name__ == "__main__":
    unittest.main()
