"""Measures key compaction on three nodes, beside the cleaner of one Kafka broker: `make bench SUITE=compaction`.

Each key is written twice, in a scattered order, in records of 100 bytes. So half of the log survives a pass.
"""

import argparse
import http.client
import json
import os
import random
import statistics
import subprocess
import tempfile
import threading
import time
from pathlib import Path

from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, NewTopic
from nodes import Nodes, dlog, free_ports, until

MIB = 1 << 20
RECORD_BYTES = 100
# The longest wait for a pass, in seconds.
PASS_WITHIN = 1800
BROKER = Path(__file__).resolve().parents[3] / "scripts/fetch/kafka-broker.sh"


def write_input(path, keys):
    """One line for each key. The values are random hexadecimal digits, which compress to half."""
    chance = random.Random(1)
    with open(path, "wb") as file:
        for start in range(0, len(keys), 10_000):
            part = keys[start : start + 10_000]
            digits = chance.randbytes(40 * len(part)).hex().encode()
            file.write(b"".join(b"%010d:%s\n" % (key, digits[80 * at : 80 * at + 80]) for at, key in enumerate(part)))


class Scattered:
    """The numbers below `count`, each twice, and far from their neighbours."""

    def __init__(self, count):
        self.count = count

    def __len__(self):
        return 2 * self.count

    def __getitem__(self, part):
        return [at * 7_368_787 % self.count for at in range(*part.indices(len(self)))]


def load(servers, topic, path):
    settings = ["-X", "enable.idempotence=true", "-X", "linger.ms=50", "-X", "queue.buffering.max.messages=200000"]
    subprocess.run(["kcat", "-P", "-b", servers, "-t", topic, "-K", ":", *settings, "-l", path], check=True)


def of_process(process, file, name):
    lines = Path(f"/proc/{process.pid}/{file}").read_text().splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith(f"{name}:"))


class Usage:
    """The time, the bytes that a process writes, and the growth of its memory, from now until `stop`."""

    def __init__(self, process):
        self.process, self.began, self.stopped = process, time.monotonic(), threading.Event()
        self.on_disk = of_process(process, "io", "write_bytes")
        self.least = self.most = of_process(process, "status", "RssAnon")
        threading.Thread(target=self.watch, daemon=True).start()

    def watch(self):
        while not self.stopped.wait(0.05):
            self.most = max(self.most, of_process(self.process, "status", "RssAnon"))

    def stop(self):
        self.stopped.set()
        on_disk = (of_process(self.process, "io", "write_bytes") - self.on_disk) / MIB
        seconds, memory = time.monotonic() - self.began, (self.most - self.least) / 1024
        return f"{seconds:.0f} s, {on_disk:.0f} MiB written to disk, {memory:.0f} MiB more memory"


def partition_of(nodes, topic):
    return json.loads(dlog(nodes.servers, "topic", "describe", topic, "--output", "json"))["partitions"][0]


def copied_bytes(nodes):
    def of_node(command):
        connection = http.client.HTTPConnection(command[command.index("--ops-listen") + 1], timeout=30)
        connection.request("GET", "/metrics")
        page = connection.getresponse().read().decode()
        connection.close()
        return sum(float(line.split()[-1]) for line in page.splitlines() if line.startswith("dlog_compaction_copied"))

    return sum(map(of_node, nodes.commands.values()))


def producers(nodes):
    """The rate of a producer with 256 records in flight, and its p99 in milliseconds."""
    arguments = ["bench", "produce", "--topic", "beside", "--duration", "5s", "--output", "json"]
    figures = json.loads(dlog(nodes.servers, *arguments))
    return figures["records_per_s"], figures["p99_ms"]


def create(nodes, topic, *settings):
    configs = [word for setting in settings for word in ("--config", setting)]
    dlog(nodes.servers, "topic", "create", topic, "--partitions", "1", *configs)


def fill(nodes, topic, path):
    """Loads a compacted topic, and holds its first pass back."""
    create(nodes, topic, "cleanup.policy=compact", "min.compaction.lag.ms=36500d")
    load(nodes.servers, topic, path)


def start_pass(nodes, topic):
    dlog(nodes.servers, "topic", "alter", "--yes", topic, "--config", "min.compaction.lag.ms=0")
    dlog(nodes.servers, "topic", "compact", topic)


def is_running(nodes, topic):
    return partition_of(nodes, topic)["compaction"]["running"]


def pass_of_dlog(nodes, path, keys):
    topic = f"keys-{keys}"
    fill(nodes, topic, path)
    before, copied = partition_of(nodes, topic), copied_bytes(nodes)
    usage = Usage(nodes.processes[before["leader"]])
    start_pass(nodes, topic)
    until(lambda: not is_running(nodes, topic), "the end of the pass", PASS_WITHIN, 0.5)
    used, after = usage.stop(), partition_of(nodes, topic)["compaction"]
    assert (after["to"], after["records"]) == (2 * keys, keys), after
    chunks = (copied_bytes(nodes) - copied) / MIB
    print(f"dlog, {before['bytes'] / MIB:.0f} MiB, {keys} keys: {chunks:.0f} MiB of chunks; leader: {used}", flush=True)
    dlog(nodes.servers, "topic", "delete", topic, "--yes")


def producers_beside_a_pass(nodes, path):
    """Needs a pass of its own, because the producers add to the time, the bytes and the memory."""
    topic = "under-load"
    fill(nodes, topic, path)
    copied, alone = copied_bytes(nodes), [producers(nodes) for _ in range(2)]
    start_pass(nodes, topic)
    beside = {"keys are mapped": producers(nodes)}
    until(lambda: copied_bytes(nodes) > copied, "the first chunk", PASS_WITHIN)
    beside["survivors are copied"] = producers(nodes)
    assert is_running(nodes, topic), "the pass was too short for this measurement"
    until(lambda: not is_running(nodes, topic), "the end of the pass", PASS_WITHIN, 0.5)
    alone.append(producers(nodes))
    rate_alone, p99_alone = map(statistics.median, zip(*alone, strict=True))
    for stage, (rate, p99) in beside.items():
        of_rate = f"{rate / rate_alone:.0%} of {rate_alone:.0f} records/s"
        print(f"producers while {stage}: {of_rate}, p99 {p99 / p99_alone:.2f} times {p99_alone:.1f} ms", flush=True)
    dlog(nodes.servers, "topic", "delete", topic, "--yes")


def pass_of_kafka(broker, folder, server, path, keys):
    topic, admin = f"keys-{keys}", AdminClient({"bootstrap.servers": server})
    admin.create_topics([NewTopic(topic, 1, 1, config={"segment.bytes": str(64 * MIB)})])[topic].result()
    load(server, topic, path)
    settings = {"cleanup.policy": "compact", "segment.ms": "1", "min.cleanable.dirty.ratio": "0"}
    entries = [ConfigEntry(*setting, incremental_operation=AlterConfigOpType.SET) for setting in settings.items()]
    usage = Usage(broker)
    for altered in admin.incremental_alter_configs(
        [ConfigResource("topic", topic, incremental_configs=entries)]
    ).values():
        altered.result()
    # Only a further record ends the active segment.
    subprocess.run(["kcat", "-P", "-b", server, "-t", topic, "-K", ":"], input=b"last:\n", check=True)
    checkpoint = folder / "data/cleaner-offset-checkpoint"
    until(lambda: f"{topic} 0 {2 * keys}" in checkpoint.read_text(), "the end of Kafka's pass", PASS_WITHIN)
    print(f"Kafka, {keys} keys: {usage.stop()}", flush=True)
    admin.delete_topics([topic])[topic].result()


def doublings(nodes, path):
    """A topic that only gets new keys grows from 1 MiB to 1 GiB."""
    create(nodes, "inserts", "cleanup.policy=compact", "segment.ms=1s")
    copied, keys = copied_bytes(nodes), 0
    for doubling in range(11):
        keys, known = (MIB << doubling) // (10 * RECORD_BYTES), keys
        with open(path, "wb") as file:
            file.writelines(b"%010d:%s\n" % (key, os.urandom(490).hex().encode()) for key in range(known, keys))
        load(nodes.servers, "inserts", path)
        # Nothing shows that a check has found nothing to do. There is one every 6 s at most.
        time.sleep(7.5)
        until(lambda: not is_running(nodes, "inserts"), "the pass", PASS_WITHIN)
        print(
            f"{1 << doubling} MiB of new keys: {(copied_bytes(nodes) - copied) / MIB:.0f} MiB copied so far", flush=True
        )
    dlog(nodes.servers, "topic", "delete", "inserts", "--yes")


def start_kafka(folder):
    port, controller = free_ports(2)
    # Kafka's own size of the map, and the optimising compiler.
    settings = ["log.cleaner.dedupe.buffer.size=134217728", "log.cleaner.backoff.ms=200"]
    environment = {**os.environ, "_JAVA_OPTIONS": "-XX:TieredStopAtLevel=4 -Xmx1g"}
    with open(folder / "broker.log", "wb") as log:
        command = [BROKER, folder, str(port), str(controller), *settings]
        return subprocess.Popen(command, stdout=log, stderr=log, env=environment), f"127.0.0.1:{port}"


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--keys", type=int, nargs="*", default=[1_000_000, 10_000_000], help="the sizes to measure")
    parser.add_argument("--no-doublings", action="store_true", help="leave out the topic that only gets new keys")
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="dlog-compaction.") as name:
        folder, path = Path(name), Path(name) / "input"
        (broker, server), nodes = start_kafka(folder), None
        try:
            until(lambda: "Kafka Server started" in (folder / "broker.log").read_text(), "Kafka's start", 600)
            nodes = Nodes(3)
            create(nodes, "beside", "retention.bytes=256MiB")
            for keys in arguments.keys:
                write_input(path, Scattered(keys))
                pass_of_dlog(nodes, path, keys)
                pass_of_kafka(broker, folder, server, path, keys)
            if arguments.keys:
                producers_beside_a_pass(nodes, path)
            if not arguments.no_doublings:
                doublings(nodes, path)
        finally:
            broker.terminate()
            broker.wait()
            if nodes:
                nodes.stop()


if __name__ == "__main__":
    main()
