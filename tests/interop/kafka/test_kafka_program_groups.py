"""Consumer groups of the clients in Go and Node, while members come and go and a coordinator dies. For `make kafka`."""

import json
import os
import threading
import unittest

import kafka_clients
import kafka_groups
import nodes
from kafka_clients import TIMEOUT

PARTITIONS, EACH = 6, 50
TOPIC = "shared"


class Member:
    """A process in a group. `read` has the (partition, offset) that it has handled."""

    def __init__(self, client, group):
        self.process, self.read = client.start("member", TOPIC, group), []
        self.thread = threading.Thread(target=self.listen)
        self.thread.start()

    def listen(self):
        with self.process.stdout as lines:
            for line in lines:
                self.read.append(tuple(map(int, line.split())))

    def leave(self):
        self.process.stdin.close()
        try:
            return self.process.wait(2 * TIMEOUT)
        finally:
            self.process.kill()
            self.thread.join()


@unittest.skipUnless(os.environ.get("DLOG_KAFKA_LONG"), "only make kafka has the time")
class Groups(unittest.TestCase):
    def setUp(self):
        self.cluster = nodes.Nodes(3)
        self.addCleanup(self.cluster.stop)
        nodes.dlog(self.cluster.servers, "topic", "create", TOPIC, "--partitions", str(PARTITIONS))
        self.members, self.end = {}, 0

    def join(self, group, client):
        member = Member(client(self.cluster.servers), group)
        self.addCleanup(member.leave)
        self.members.setdefault(group, []).append(member)

    def describe(self, group):
        return json.loads(nodes.dlog(self.cluster.servers, "group", "describe", group, "--members", "-o", "json"))

    def members_at_work(self, group):
        listed = json.loads(nodes.dlog(self.cluster.servers, "group", "list", "-o", "json"))
        if not any(one["group"] == group and one["state"] == "stable" for one in listed):
            return 0
        return sum(bool(member["assignments"]) for member in self.describe(group)["members"])

    def write_and_wait(self):
        """Writes to every partition, and waits until every group has handled and committed all that there is."""
        for partition in range(PARTITIONS):
            nodes.dlog(self.cluster.servers, "produce", TOPIC, "--partition", str(partition), stdin=b"x\n" * EACH)
        self.end += EACH
        wanted = {(partition, offset) for partition in range(PARTITIONS) for offset in range(self.end)}
        for group, members in self.members.items():
            nodes.until(lambda: {place for one in members for place in list(one.read)} == wanted, f"{group} reads all")
            lags = lambda: [position["lag"] for position in self.describe(group)["positions"]]  # noqa: E731
            nodes.until(lambda: lags() == [0] * PARTITIONS, f"{group} commits all")

    def test_every_record_is_handled_and_committed(self):
        # KafkaJS has an assignor of its own, so it shares a group with no other library.
        groups = {client.name: (client, client) for client in kafka_clients.GO_CLIENTS + kafka_clients.NODE_CLIENTS}
        groups["mixed"] = kafka_clients.GO_CLIENTS
        self.assertTrue(kafka_clients.GO_CLIENTS, "scripts/test/kafka.sh builds the clients")
        for group, clients in groups.items():
            for client in clients:
                self.join(group, client)
        for group, clients in groups.items():
            nodes.until(lambda: self.members_at_work(group) == len(clients), f"all have joined {group}")
        self.write_and_wait()
        for group, members in self.members.items():
            self.assertTrue(all(member.read for member in members), f"the members of {group} share the partitions")
            self.assertEqual(members[0].leave(), 0, group)
        self.write_and_wait()
        for group, members in self.members.items():
            self.assertEqual(sum(len(one.read) for one in members), PARTITIONS * self.end, f"{group} repeats nothing")
        for dead in {f"n{kafka_groups.coordinator(self.cluster.servers, group)}" for group in groups}:
            self.cluster.processes[dead].kill()
            self.cluster.processes[dead].wait()
            self.write_and_wait()
            self.cluster.start_again(dead)


if __name__ == "__main__":
    unittest.main()
