"""Consumer groups of every library while nodes and members die. For `make kafka`."""

import collections
import itertools
import os
import subprocess
import sys
import threading
import time
import unittest
from pathlib import Path

import confluent_kafka
import kafka_clients
import kafka_groups
import nodes
from confluent_kafka import TopicPartition
from confluent_kafka.admin import AdminClient
from kafka_clients import TIMEOUT

# For how long, and how often a node or members die, in seconds.
SECONDS = int(os.environ.get("DLOG_KAFKA_SECONDS", "600"))
EVERY = 10
# How often all nodes die at once.
BLACKOUTS = 20
PARTITIONS = 8
TOPIC = "work"
HERE = Path(__file__).parent
# What all libraries have, beside the choices of their own.
ASSIGNORS = ",".join(f"org.apache.kafka.clients.consumer.{name}Assignor" for name in ("Range", "RoundRobin"))


def java(libraries, *arguments):
    """The command of Java's members."""
    small = ("-Xmx128m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1")
    return ["java", *small, "-cp", f"{libraries}/*", str(HERE / "JavaMembers.java"), *arguments]


class Members:
    """Processes with members in them, and what they have written."""

    def __init__(self, folder):
        self.folder, self.processes, self.commands = Path(folder), {}, {}

    def start(self, name, command):
        self.commands[name] = command
        with open(self.folder / f"{name}.members", "ab") as out, open(self.folder / f"{name}.errors", "ab") as errors:
            self.processes[name] = subprocess.Popen(command, stdout=out, stderr=errors)

    def kill(self, name):
        self.processes[name].kill()
        self.processes[name].wait()

    def kill_all(self):
        for name in self.processes:
            self.kill(name)

    def said(self, *kinds):
        """The words of all lines that begin with one of these, process by process. The last may be half written."""
        for file in sorted(self.folder.glob("*.members")):
            for line in file.read_text().splitlines(keepends=True):
                words = line.split()
                if line.endswith("\n") and words[0] in kinds:
                    yield words


def looker(servers, group):
    """Sees a group's positions without being in it. (librdkafka's `Admin` crashes where a coordinator has moved.)"""
    return confluent_kafka.Consumer({"bootstrap.servers": servers, "group.id": group, "enable.auto.commit": False})


class Watch(threading.Thread):
    """Looks at groups all the time: at their positions, and at who is in them."""

    def __init__(self, servers, groups):
        super().__init__()
        self.admin = AdminClient({"bootstrap.servers": servers})
        self.lookers = {group: looker(servers, group) for group in groups}
        self.ended, self.looks = threading.Event(), 0
        # Newest position by group and partition, those that went back, and the ids that a client had.
        self.positions, self.older = {}, []
        self.ids = collections.defaultdict(set)

    def run(self):
        while not self.ended.wait(0.2):
            for group, reader in self.lookers.items():
                try:
                    self.look(group, reader)
                except confluent_kafka.KafkaException:
                    # Its coordinator has just died.
                    continue

    def look(self, group, reader):
        for place in reader.committed([TopicPartition(TOPIC, partition) for partition in range(PARTITIONS)], 5):
            # A position that there isn't yet is below 0.
            key, offset = (group, place.partition), max(place.offset, 0)
            before = self.positions.get(key, 0)
            if offset < before:
                self.older.append((*key, before, offset))
            self.positions[key] = offset
        [future] = self.admin.describe_consumer_groups([group], request_timeout=5).values()
        described = future.result()
        if described.state == confluent_kafka.ConsumerGroupState.STABLE:
            for member in described.members:
                self.ids[member.client_id].add(member.member_id)
        self.looks += 1

    def end(self):
        self.ended.set()
        self.join()
        for reader in self.lookers.values():
            reader.close()


class Producer(threading.Thread):
    """Writes 50 records a second until it is told to end. `acked` has their places."""

    def __init__(self, servers):
        super().__init__()
        self.producer = confluent_kafka.Producer({"bootstrap.servers": servers, "enable.idempotence": True})
        self.ended, self.acked, self.errors = threading.Event(), set(), []

    def settled(self, error, message):
        if error:
            self.errors.append(str(error))
        else:
            self.acked.add((message.partition(), message.offset()))

    def run(self):
        for number in itertools.count():
            if self.ended.wait(0.02):
                break
            value = str(number).encode()
            self.producer.produce(TOPIC, value, partition=number % PARTITIONS, on_delivery=self.settled)
            self.producer.poll(0)

    def end(self):
        self.ended.set()
        self.join()
        return self.producer.flush(TIMEOUT)


def longest_stop(times):
    times = sorted(times)
    return max((later - earlier for earlier, later in itertools.pairwise(times)), default=0)


@unittest.skipUnless(os.environ.get("DLOG_KAFKA_LONG"), "only make kafka has the time")
class EverythingDies(unittest.TestCase):
    def setUp(self):
        self.cluster = nodes.Nodes(3)
        self.addCleanup(self.cluster.stop)
        nodes.dlog(self.cluster.servers, "topic", "create", TOPIC, "--partitions", str(PARTITIONS))

    def start_members(self, groups, fragile):
        """One of each library in each group. Those of fragile groups are missed soon."""
        members = Members(self.cluster.folder)
        self.addCleanup(members.kill_all)
        script = [sys.executable, str(HERE / "kafka_members.py"), self.cluster.servers, TOPIC]
        for group in groups:
            members.start(group, [*script, "10000" if group in fragile else "45000", group])
        versions = kafka_clients.JAVA_CLIENTS
        for number, version in enumerate(versions):
            settings = (f"partition.assignment.strategy={ASSIGNORS}", f"bootstrap.servers={self.cluster.servers}")
            some = ",".join(groups[number :: len(versions)])
            members.start(version.name, java(version.libraries, TOPIC, some, *settings))
        return members

    def kill_in_turn(self, members, fragile):
        """A coordinator, a leader, and members of a group die, again and again."""
        deadline = time.monotonic() + SECONDS
        for number in itertools.count():
            time.sleep(EVERY)
            if time.monotonic() > deadline:
                return
            group = fragile[number // 3 % len(fragile)]
            match number % 3:
                case 0:
                    dead = f"n{kafka_groups.coordinator(self.cluster.servers, group)}"
                    self.cluster.processes[dead].kill()
                    self.cluster.processes[dead].wait()
                    self.cluster.start_again(dead)
                case 1:
                    self.cluster.start_again(self.cluster.kill_leader(TOPIC))
                case 2:
                    members.kill(group)
                    members.start(group, members.commands[group])

    def test_every_record_is_handled_and_no_position_goes_back(self):
        groups = [f"group-{number}" for number in range(10)]
        fragile, steady = groups[:5], groups[5:]
        members = self.start_members(groups, fragile)
        producer, watch = Producer(self.cluster.servers), Watch(self.cluster.servers, groups)
        producer.start()
        watch.start()
        try:
            self.kill_in_turn(members, fragile)
        finally:
            left = producer.end()
        self.assertEqual((left, producer.errors), (0, []))
        deadline = time.monotonic() + 5 * TIMEOUT
        missing = {group: producer.acked for group in groups}
        while any(missing.values()) and time.monotonic() < deadline:
            time.sleep(1)
            handled = collections.defaultdict(set)
            for _, group, partition, offset, _ in members.said("read"):
                handled[group].add((int(partition), int(offset)))
            missing = {group: producer.acked - handled[group] for group in groups}
        watch.end()
        self.assertEqual(watch.older, [], "(group, partition, position before, position after)")
        self.assertEqual(list(members.said("ended")), [])
        self.assertEqual({group: len(records) for group, records in missing.items() if records}, {}, "not handled")
        # Nobody of these has died, so a second id was given to a member that was thrown out.
        ids = {client: ids for client, ids in watch.ids.items() if client.startswith(tuple(steady)) and len(ids) > 1}
        self.assertEqual(ids, {}, "thrown out")
        self.report(members, producer, watch, {"nodes died": steady, "members died, too": fragile})

    def report(self, members, producer, watch, kinds):
        times = collections.defaultdict(list)
        for _, group, _, _, at in members.said("read"):
            times[group].append(int(at))
        handled, clients = sum(map(len, times.values())), len(watch.ids)
        print(f"{clients} members handled {len(producer.acked)} records in {len(times)} groups, {handled} in all")
        print(f"positions were looked at {watch.looks} times")
        for what, groups in kinds.items():
            stops = sorted(longest_stop(times[group]) for group in groups)
            print(f"the longest stops of groups whose {what}: {stops} ms", flush=True)

    def position(self, reader):
        """Of the first partition, as soon as somebody coordinates the group."""
        deadline = time.monotonic() + 2 * TIMEOUT
        while True:
            try:
                [place] = reader.committed([TopicPartition(TOPIC, 0)], TIMEOUT)
                return place
            except confluent_kafka.KafkaException:
                if time.monotonic() > deadline:
                    raise
                time.sleep(0.1)

    def test_acked_positions_survive_the_death_of_all_nodes(self):
        acked, ended = {}, threading.Event()

        def commit(group):
            settings = {"bootstrap.servers": self.cluster.servers, "group.id": group, "enable.auto.commit": False}
            consumer = confluent_kafka.Consumer(settings)
            for offset in itertools.count(1):
                if ended.is_set():
                    break
                try:
                    consumer.commit(offsets=[TopicPartition(TOPIC, 0, offset)], asynchronous=False)
                    acked[group] = offset
                except confluent_kafka.KafkaException:
                    continue
            consumer.close()

        groups = [f"blackout-{number}" for number in range(4)]
        threads = [threading.Thread(target=commit, args=(group,)) for group in groups]
        for thread in threads:
            thread.start()
        self.addCleanup(ended.set)
        readers = {group: looker(self.cluster.servers, group) for group in groups}
        for number in range(BLACKOUTS):
            before = dict(acked)
            deadline = time.monotonic() + 2 * TIMEOUT
            while any(acked.get(group, 0) < before.get(group, 0) + 5 for group in groups):
                self.assertLess(time.monotonic(), deadline, f"commits go on after {number} deaths of all")
                time.sleep(0.05)
            for process in self.cluster.processes.values():
                process.kill()
            for process in self.cluster.processes.values():
                process.wait()
            safe = dict(acked)
            for name in self.cluster.processes:
                self.cluster.start(name)
            self.cluster.wait_until_ready()
            for group, reader in readers.items():
                place = self.position(reader)
                self.assertGreaterEqual(place.offset, safe[group], f"{group} after {number + 1} deaths of all")
        ended.set()
        for thread in threads:
            thread.join(2 * TIMEOUT)
        for reader in readers.values():
            reader.close()
        print(f"{sum(acked.values())} acked commits survived {BLACKOUTS} deaths of all nodes", flush=True)


@unittest.skipUnless(os.environ.get("DLOG_KAFKA_LONG"), "only make kafka has the time")
class Speed(unittest.TestCase):
    def test_a_commit_takes_little_more_than_a_record(self):
        cluster = nodes.Nodes(3)
        self.addCleanup(cluster.stop)
        nodes.dlog(cluster.servers, "topic", "create", TOPIC)
        producer = confluent_kafka.Producer({"bootstrap.servers": cluster.servers, "linger.ms": 0})
        settings = {"bootstrap.servers": cluster.servers, "group.id": "fast", "enable.auto.commit": False}
        consumer = confluent_kafka.Consumer(settings)
        self.addCleanup(consumer.close)

        def write(number):
            producer.produce(TOPIC, str(number).encode(), partition=0)
            self.assertEqual(producer.flush(TIMEOUT), 0)

        def commit(number):
            consumer.commit(offsets=[TopicPartition(TOPIC, 0, number)], asynchronous=False)

        taken, rounds = {write: 0.0, commit: 0.0}, 0
        deadline = time.monotonic() + 30
        while time.monotonic() < deadline:
            rounds += 1
            for ask in taken:
                begun = time.perf_counter()
                ask(rounds)
                # The first ones find the leader and the coordinator.
                taken[ask] += time.perf_counter() - begun if rounds > 100 else 0
        rates = {ask.__name__: (rounds - 100) / seconds for ask, seconds in taken.items()}
        ratio = rates["commit"] / rates["write"]
        print(f"{rates['commit']:.0f} commits/s, {rates['write']:.0f} records/s one by one: {ratio:.2f}", flush=True)
        self.assertGreaterEqual(ratio, 0.8)


if __name__ == "__main__":
    unittest.main()
