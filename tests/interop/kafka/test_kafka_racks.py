"""Consumers with `client.rack` read at the follower in their rack, and at the leader while that follower is unwell."""

import contextlib
import json
import os
import signal
import socket
import tempfile
import threading
import time
import unittest
import urllib.request
from pathlib import Path

import confluent_kafka
import kafka_clients
import kafka_transactions
import nodes

TOPIC = "near"
TIERED = ("remote.storage.enable=true", "segment.bytes=64KiB", "local.retention.bytes=128KiB")
IS_LONG = bool(os.environ.get("DLOG_KAFKA_LONG"))


class Link:
    """Relays connections to a port, and holds their bytes back while it is cut."""

    def __init__(self, port, target):
        self.server, self.target, self.works = socket.create_server(("127.0.0.1", port)), target, threading.Event()
        self.works.set()
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        while True:
            near, _ = self.server.accept()
            try:
                far = socket.create_connection(("127.0.0.1", self.target))
            except OSError:
                near.close()
                continue
            for pair in ((near, far), (far, near)):
                pair[0].setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                threading.Thread(target=self.copy, args=pair, daemon=True).start()

    def copy(self, source, sink):
        with source:
            with contextlib.suppress(OSError):
                while data := source.recv(1 << 16):
                    self.works.wait()
                    sink.sendall(data)
            with contextlib.suppress(OSError):
                sink.shutdown(socket.SHUT_RDWR)


class Racks(nodes.Nodes):
    """Each node is in the rack of its name, and the others reach it over a link."""

    def __init__(self, store):
        self.links, self.ops = {}, {}
        super().__init__(3, lambda name: ("--rack", name, "--tier", store.as_uri()))

    def add(self, name, clients, peers, ops, *how):
        (hidden,) = nodes.free_ports(1)
        self.links[name], self.ops[name] = Link(int(peers.rpartition(":")[2]), hidden), ops
        super().add(name, clients, f"127.0.0.1:{hidden}", ops, "--peer-advertise", peers, *how)

    def bytes_sent(self, name):
        with urllib.request.urlopen(f"http://{self.ops[name]}/metrics", timeout=60) as page:
            return next(float(line.split()[1]) for line in page if line.startswith(b"dlog_consume_bytes_total"))


class NearestReplica(unittest.TestCase):
    def setUp(self):
        store = tempfile.TemporaryDirectory(prefix="dlog-interop.")
        self.addCleanup(store.cleanup)
        self.cluster = Racks(Path(store.name))
        self.addCleanup(self.cluster.stop)
        self.servers = self.cluster.servers
        self.dlog("topic", "create", TOPIC, *(word for setting in TIERED for word in ("--config", setting)))
        self.written, self.read = [], {}
        writer = kafka_transactions.Confluent(self.servers, "writer", **{"batch.size": 8192})
        for number, end in enumerate((writer.abort, writer.commit, writer.abort, writer.commit)):
            values = [b"%d %1000d" % (number, at) for at in range(200)]
            writer.begin()
            writer.write(TOPIC, [(0, value) for value in values])
            end()
            self.written += values if end == writer.commit else []
        writer.close()
        nodes.until(lambda: self.first_of("tier", "status")["local_start"] > 400, "old records are dropped")
        self.follower = min(self.cluster.addresses.keys() - {self.cluster.leader(TOPIC)})
        self.others = sorted(self.cluster.addresses.keys() - {self.follower})
        self.servers = ",".join(self.cluster.addresses[name] for name in self.others)

    def dlog(self, *arguments, **more):
        return nodes.dlog(self.servers, *arguments, "--timeout", "60s", **more)

    def first_of(self, *command):
        return json.loads(self.dlog(*command, TOPIC, "--output", "json"))[0]

    def collect(self, name, values, stop):
        self.read[name] = []
        thread = threading.Thread(target=lambda: [self.read[name].append(value) for value in values])
        thread.start()
        self.addCleanup(thread.join)
        self.addCleanup(stop)

    def start_consumers(self):
        """Java and librdkafka report an error where they would reset an offset. Their timeouts are short."""
        near, stopped = {"client.rack": self.follower, "isolation.level": "read_committed"}, threading.Event()

        def of_librdkafka():
            own = {"group.id": "unused", "enable.auto.commit": False, "auto.offset.reset": "error", "log_level": 0}
            quick = {"socket.timeout.ms": 5000, "topic.metadata.refresh.interval.ms": 5000}
            consumer = confluent_kafka.Consumer({"bootstrap.servers": self.servers, **near, **own, **quick})
            consumer.assign([confluent_kafka.TopicPartition(TOPIC, 0, 0)])
            while not stopped.is_set():
                if (message := consumer.poll(0.1)) is not None:
                    yield message.error() or message.value()
            consumer.close()

        self.collect("librdkafka", of_librdkafka(), stopped.set)
        settings = {**near, "auto.offset.reset": "none", "request.timeout.ms": 5000}
        for client in kafka_clients.JAVA_CLIENTS + kafka_clients.GO_CLIENTS[:1]:
            words = (f"{name}={value}" for name, value in settings.items())
            process = self.enterContext(client(self.servers).start("read", TOPIC, "0", "1000000", *words))
            self.collect(client.name, (line.rstrip(b"\n").split(b"\t")[2] for line in process.stdout), process.kill)

    def all_have_read(self, what):
        for name, values in self.read.items():
            nodes.until(lambda: len(values) >= len(self.written), f"{name} reads {what}", 60, 0.02)  # noqa: B023
            self.assertTrue(values == self.written, f"{name} has each record once {what}")

    def served_without(self, idle, what):
        """Writes records until all consumers get one of which the `idle` nodes send nothing."""

        def is_so():
            before = [self.cluster.bytes_sent(name) for name in idle]
            self.written.append(b"record %d" % len(self.written))
            self.dlog("produce", TOPIC, stdin=self.written[-1])
            self.all_have_read(what)
            return [self.cluster.bytes_sent(name) for name in idle] == before

        began = time.monotonic()
        nodes.until(is_so, f"{idle} send nothing {what}")
        print(f"{', '.join(self.read)}: {time.monotonic() - began:.1f} s {what}", flush=True)
        return time.monotonic() - began

    def test_each_record_arrives_once_whatever_happens_to_the_follower(self):
        cluster, follower = self.cluster, self.follower
        self.start_consumers()
        self.all_have_read("from the store")
        self.served_without(self.others, "at first")
        print("bytes sent:", {name: cluster.bytes_sent(name) for name in (follower, *self.others)}, flush=True)

        cluster.links[follower].works.clear()
        self.served_without([follower], "while it is cut off")
        cluster.links[follower].works.set()
        self.served_without(self.others, "after the cut")

        cluster.processes[follower].terminate()
        cluster.processes[follower].wait()
        # Each reader was sent away, so none waits for a timeout.
        self.assertLess(self.served_without([], "after it has stopped"), 8)
        cluster.start_again(follower)
        self.served_without(self.others, "after its restart")

        cluster.kill(follower)
        self.served_without([], "while it is dead")
        cluster.start_again(follower)
        if not IS_LONG:
            return
        self.served_without(self.others, "after its start")

        cluster.when_safe("node", "drain", follower)
        self.served_without([follower], "while it is drained")
        self.dlog("node", "undrain", follower)
        self.served_without(self.others, "after the drain")

        cluster.processes[follower].send_signal(signal.SIGSTOP)
        try:
            self.served_without([], "while it is paused")
        finally:
            cluster.processes[follower].send_signal(signal.SIGCONT)
        self.served_without(self.others, "after the pause")


if __name__ == "__main__":
    unittest.main()
