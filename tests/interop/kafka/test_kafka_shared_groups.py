"""librdkafka with `group.protocol=consumer`, alone and beside `dlog consume --share`, on a closed cluster."""

import subprocess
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

    def test_both_kinds_of_members_share_a_group(self):
        name = "app.mixed"
        member, written = self.member(name, name), self.write(name, "a")
        self.poll_until(lambda: len(self.read) == 4, member)
        member.commit(asynchronous=False)
        command = [nodes.DLOG, "consume", name, "-g", name, "--share", "-F", "-n", "2", "--server", self.nodes.servers]
        other = subprocess.Popen(command + self.login, stdout=subprocess.PIPE)
        self.addCleanup(other.kill)
        self.poll_until(lambda: len(member.assignment()) == 2, member)
        admin = AdminClient(self.settings)
        group = admin.describe_consumer_groups([name])[name].result(TIMEOUT)
        self.assertEqual([len(one.target_assignment.topic_partitions) for one in group.members], [2, 2])
        written += self.write(name, "b")
        self.poll_until(lambda: other.poll() == 0, member)
        self.read += other.communicate()[0].split()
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

    def test_members_of_either_protocol_take_over_from_the_other(self):
        self.nodes.admin("topic create app.rolling --partitions 1")
        member, written = None, []
        for protocol in "classic", "consumer", "classic":
            successor = self.member("app.rolling", "app.rolling", **{"group.protocol": protocol})
            if member:
                self.assertIsNone(successor.poll(2), "it waits without an error")
                member.close()
            member = successor
            written += self.write("app.rolling", f"{len(written)}", 1)
            self.poll_until(lambda: self.read == written, member)  # noqa: B023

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
