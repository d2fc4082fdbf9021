"""Measures the new protocol: `make bench SUITE=groups`. The arguments choose parts: `leave`, `settle`."""

import asyncio
import contextlib
import itertools
import os
import random
import resource
import struct
import sys
import tempfile
import threading
import time
from pathlib import Path

import confluent_kafka
from confluent_kafka.admin import AdminClient, NewTopic
from differential.codec import Reader
from measure_transactions import start_kafka
from nodes import Nodes, dlog, until

MEMBERS, PARTITIONS, WRITE_EVERY = 50, 100, 0.2
QUICK = ("--kafka-heartbeat-interval", "500ms")


class Member(threading.Thread):
    """Notes in `times` when it gets a partition's records."""

    def __init__(self, servers, times):
        super().__init__(daemon=True)
        self.servers, self.times, self.owned, self.revoked, self.stays = servers, times, set(), 0, True
        self.start()

    def on_assign(self, _, partitions):
        self.owned = self.owned | {one.partition for one in partitions}

    def on_revoke(self, _, partitions):
        self.owned = self.owned - {one.partition for one in partitions}
        self.revoked += len(partitions)

    def run(self):
        settings = {"bootstrap.servers": self.servers, "group.id": "g", "group.protocol": "consumer", "log_level": 0}
        consumer = confluent_kafka.Consumer(settings)
        consumer.subscribe(["t"], on_assign=self.on_assign, on_revoke=self.on_revoke)
        while self.stays:
            if (message := consumer.poll(0.05)) and not message.error():
                self.times[message.partition()].append(time.monotonic())
        consumer.close()


def leave(name, servers):
    admin, times = AdminClient({"bootstrap.servers": servers}), [[] for _ in range(PARTITIONS)]
    admin.create_topics([NewTopic("t", PARTITIONS, 3)])["t"].result(120)
    producer = confluent_kafka.Producer({"bootstrap.servers": servers})
    members = [Member(servers, times) for _ in range(MEMBERS)]

    def write_until(holds):
        def written():
            for partition in range(PARTITIONS):
                producer.produce("t", b"x", partition=partition)
            producer.poll(0)
            return holds()

        until(written, "the group settles", pause=WRITE_EVERY)

    def write_until_all_are_read(seconds):
        later = time.monotonic() + seconds
        write_until(lambda: all(read and read[-1] > later for read in times))

    write_until(lambda: all(len(member.owned) == PARTITIONS // MEMBERS for member in members))
    for _ in range(5):
        # Otherwise each leave would come at the same point between two heartbeats.
        write_until_all_are_read(random.uniform(1, 6))
        leaver, began = members.pop(), time.monotonic()
        own, revoked, leaver.stays = leaver.owned, sum(member.revoked for member in members), False
        write_until_all_are_read(1)
        pauses = [max(b - max(a, began) for a, b in itertools.pairwise(read)) for read in times]
        revoked = sum(member.revoked for member in members) - revoked
        others = max(pause for partition, pause in enumerate(pauses) if partition not in own)
        print(f"{name}: its partitions {max(pauses[one] for one in own):.2f} s, others {others:.2f} s, {revoked=}")
    for member in members:
        member.stays = False
    for member in members:
        member.join()
    producer.flush(60)


async def beat(address, number, counts, turn):
    """A member that only sends ConsumerGroupHeartbeat 1, so that one process can be a thousand."""
    # A node keeps only 256 connections whose first request it hasn't read.
    await turn.acquire()
    reader, writer = await asyncio.open_connection(*address.split(":"))
    head = struct.pack(">hhih", 68, 1, 0, -1) + b"\0\2g\5" + b"%04d" % number
    epoch, topics, owned = 0, b"\2\2t", b"\1"
    while True:
        body = head + struct.pack(">ixxi", epoch, -1 if epoch else 300_000) + topics + b"\0\0" + owned + b"\0"
        writer.write(struct.pack(">i", len(body)) + body)
        answer = await reader.readexactly(int.from_bytes(await reader.readexactly(4), "big"))
        if not epoch:
            turn.release()
        error, epoch, interval, has_assignment = struct.unpack_from(">9xh6xiib", answer)
        assert error == 0, answer
        # An assignment has the format of the owned partitions.
        topics, owned = b"\0", answer[26:-2] if has_assignment > 0 else b"\0"
        if has_assignment > 0:
            counts[number] = Reader(owned[17:] or b"\1").varint() - 1
        else:
            await asyncio.sleep(interval / 1000)


async def settle(cluster, members):
    async def cost(is_over):
        """Seconds, and the node's seconds of processor time."""

        def clocks():
            ticks = Path(f"/proc/{cluster.processes['n1'].pid}/stat").read_text().split()[13:15]
            return time.monotonic(), sum(map(int, ticks)) / os.sysconf("SC_CLK_TCK")

        began, used = clocks()
        while not is_over(time.monotonic() - began):
            assert time.monotonic() < began + 120 and not [task.result() for task in tasks if task.done()]
            await asyncio.sleep(0.01)
        return f"{clocks()[0] - began:.2f} s with {clocks()[1] - used:.2f} s of CPU"

    dlog(cluster.servers, "topic", "create", "t", "--partitions", str(10 * members), "--timeout", "2m")
    dlog(cluster.servers, "consume", "t", "-p", "0", "--group", "g", "--timeout", "2m")
    await asyncio.sleep(10)
    counts, tasks, turn = [0] * members, [], asyncio.Semaphore(200)
    print(f"{members} members, {10 * members} partitions: idle before, {await cost(lambda seconds: seconds > 5)}")
    tasks += [asyncio.create_task(beat(cluster.servers, number, counts, turn)) for number in range(members)]
    print(f"  settled in {await cost(lambda _: set(counts) == {10})}")
    print(f"  stable, {await cost(lambda seconds: seconds > 5)}")


def main(parts):
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    with contextlib.ExitStack() as stack:
        for members in (100, 1000) if "settle" in parts else ():
            stack.callback((cluster := Nodes(1, lambda _: QUICK)).stop)
            asyncio.run(settle(cluster, members))
            stack.close()
        if "leave" in parts:
            # Both systems have their default, a heartbeat every 5 s.
            stack.callback((cluster := Nodes(3)).stop)
            leave("dlog", cluster.servers)
            stack.close()
            leave("Kafka", start_kafka(Path(stack.enter_context(tempfile.TemporaryDirectory())), stack))


if __name__ == "__main__":
    main(sys.argv[1:] or ["leave", "settle"])
