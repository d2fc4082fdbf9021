"""Measures queues beside Kafka 4.4 and NATS, and ordered, delayed and dead jobs: `make bench SUITE=queues`.

The comparison needs `go` and `nats-server` on the PATH, and Java and Maven.
"""

import argparse
import contextlib
import http.client
import json
import os
import re
import statistics
import subprocess
import time
from collections.abc import Sequence
from pathlib import Path

import real_kafka
from measure_tables import start, start_nats
from nodes import Nodes, dlog, free_ports

# The topic, its partitions and jobs, the workers, and the jobs of a take. With 0, workers have their
# client's defaults, and work on each job for 5 ms.
LOADS = {
    "Write to confirmed accept, p50, ms": "single 1 0 1 1",
    "64 workers, 1 partition, 1 job a take, jobs/s": "narrow 1 100000 64 1",
    "8 workers, 6 partitions, 500 jobs a take, jobs/s": "wide 6 400000 8 500",
}
ORDERED_LOADS = {
    "1 partition, 1 worker": "one 1 40000 1 0",
    "16 partitions, 16 workers": "some 16 80000 16 0",
    "256 partitions, 16 workers": "many 256 100000 16 0",
}
FAST_JAVA = {**os.environ, "_JAVA_OPTIONS": "-XX:TieredStopAtLevel=4 -Xmx1g"}


def start_kafka(stack, folder):
    controller, *ports = free_ports(4)
    brokers = []
    for node, port in enumerate(ports, 1):
        # The state of its queues has three replicas, as by default.
        settings = ["share.coordinator.state.topic.replication.factor=3", "share.coordinator.state.topic.min.isr=2"]
        settings += ["share.coordinator.state.topic.num.partitions=6", "min.insync.replicas=2"]
        if node > 1:
            settings += ["process.roles=broker", f"node.id={node}", f"listeners=PLAINTEXT://127.0.0.1:{port}"]
        log = folder / f"kafka-{node}.log"
        command = real_kafka.ROOT / "scripts/fetch/kafka-broker.sh", log.with_suffix(""), str(port), str(controller)
        brokers.append((real_kafka.start(stack, log, *command, *settings, env=FAST_JAVA), log))
    for process, log in brokers:
        real_kafka.wait_for_start(process, log, "Kafka Server started")
    return ",".join(f"127.0.0.1:{port}" for port in ports)


def start_dlog(stack: contextlib.ExitStack) -> tuple[Nodes, Path]:
    """Returns three nodes, and the program of the loads."""
    nodes = Nodes(3)
    stack.callback(nodes.stop)
    program = nodes.folder / "queues"
    subprocess.run(["go", "build", "-o", program, "./queues"], cwd=Path(__file__).parents[1] / "tables", check=True)
    return nodes, program


def run_load(process: subprocess.Popen[bytes], line: str, seconds: int) -> float:
    assert process.stdin
    assert process.stdout
    process.stdin.write(f"{line} {seconds}\n".encode())
    process.stdin.flush()
    return float(process.stdout.readline())


def shown(figures: Sequence[float]) -> str:
    digits = 2 if max(figures) < 100 else 0
    return f"{statistics.median(figures):,.{digits}f} ({min(figures):,.{digits}f} to {max(figures):,.{digits}f})"


def compare(stack, arguments):
    nodes, program = start_dlog(stack)
    clusters = [("kafka", nodes.servers), ("kafka", start_kafka(stack, nodes.folder))]
    clusters.append(("nats", ",".join(start_nats(stack, nodes.folder))))
    loads = [start(stack, program, *cluster, stdin=subprocess.PIPE, stdout=subprocess.PIPE) for cluster in clusters]

    print("| Load | dlog | Kafka | NATS |\n|---|---|---|---|")
    for name, line in LOADS.items():
        # The first round writes the jobs, and warms up.
        rounds = [[run_load(one, line, arguments.seconds) for one in loads] for _ in range(1 + arguments.rounds)][1:]
        print(f"| {name} | {' | '.join(map(shown, zip(*rounds, strict=True)))} |", flush=True)


def ordered(stack: contextlib.ExitStack, arguments: argparse.Namespace) -> None:
    nodes, program = start_dlog(stack)
    load = start(stack, program, "kafka", nodes.servers, "ordered", stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    print("| Ordered queue | Jobs/s |\n|---|---|")
    for name, line in ORDERED_LOADS.items():
        rates = [run_load(load, line, arguments.seconds) for _ in range(1 + arguments.rounds)][1:]
        print(f"| {name} | {shown(rates)} |", flush=True)


def precision(stack: contextlib.ExitStack, _arguments: argparse.Namespace) -> None:
    """Each system runs alone, because its waiting jobs keep it busy."""
    nodes, program = start_dlog(stack)
    print("| Milliseconds | Undelayed, p99 | Beside 100,000 waiting | Lateness, least | p50 | p99 |")
    print("|---|---|---|---|---|---|")

    def measure(name: str, protocol: str, servers: str) -> None:
        figures = subprocess.check_output([program, protocol, servers, "delaying"]).split()
        print(f"| {name} | {' | '.join(f'{float(one):.1f}' for one in figures)} |", flush=True)

    with contextlib.ExitStack() as inner:
        measure("NATS", "nats", ",".join(start_nats(inner, nodes.folder)))
    measure("dlog", "kafka", nodes.servers)


def scattered(stack, size, state, verb):
    """Measures a take beside more and more jobs in a state, on so many nodes."""
    nodes = Nodes(size)
    stack.callback(nodes.stop)
    connection = stack.enter_context(contextlib.closing(http.client.HTTPConnection(nodes.addresses["n1"])))

    def post(path, jobs=None):
        body = jobs and json.dumps({"receipts": [job["receipt"] for job in jobs]})
        connection.request("POST", f"/v1/queues/q/{path}", body, {"Content-Type": "application/json"})
        answer = connection.getresponse()
        assert answer.status == 200, answer.read()
        return json.load(answer)

    def memory_mib():
        status = Path(f"/proc/{nodes.processes['n1'].pid}/status").read_text()
        return int(re.search(r"RssAnon:\s*(\d+)", status)[1]) >> 10

    def take_ms():
        began = time.monotonic()
        jobs = post("take")["jobs"]
        took = time.monotonic() - began
        post("accept", jobs)
        return took * 1000

    dlog(nodes.servers, "topic", "create", "t")
    dlog(nodes.servers, "produce", "t", stdin=b"job\n" * 210_000)
    dlog(nodes.servers, "queue", "create", "q", "--topic", "t")
    print(f"| {state} jobs | The node's memory, MiB | A take, p50, ms |\n|---|---|---|")
    count = 0
    for wanted in 0, 10_000, 100_000:
        while count < wanted:
            # No two of them are neighbours, so each costs a run of its own.
            jobs = post("take?count=1000")["jobs"]
            post(verb, jobs[::2])
            post("accept", jobs[1::2])
            count += len(jobs[::2])
        took = statistics.median(take_ms() for _ in range(1000))
        print(f"| {count:,} | {memory_mib()} | {took:.2f} |", flush=True)
    return nodes


def delayed(stack, _arguments):
    scattered(stack, 1, "Delayed", "release?delay=1h")


def dead(stack, _arguments):
    nodes = scattered(stack, 3, "Dead", "reject")

    def describe():
        return json.loads(dlog(nodes.servers, "queue", "describe", "q", "-o", "json", "--timeout", "60s"))

    before = describe()
    # One of them is the coordinator.
    for name in nodes.addresses:
        nodes.start_again(nodes.kill(name))
    dlog(nodes.servers, "cluster", "health", "--wait", "--timeout", "60s")
    began = time.monotonic()
    dlog(nodes.servers, "queue", "retry", "q", "--dead", "--timeout", "60s")
    took, after = time.monotonic() - began, describe()
    assert (after["dead"], after["ready"]) == (0, before["ready"] + before["dead"]), (before, after)
    print(f"After a failover, {before['dead']:,} dead jobs were retried in {took:.1f} s.")


def main():
    parts = {"compare": compare, "ordered": ordered, "precision": precision, "delayed": delayed, "dead": dead}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", choices=parts)
    parser.add_argument("--seconds", type=int, default=5, help="the length of one measurement")
    parser.add_argument("--rounds", type=int, default=3, help="the figures are the medians of this many")
    arguments = parser.parse_args()
    for name in [arguments.only] if arguments.only else parts:
        with contextlib.ExitStack() as stack:
            parts[name](stack, arguments)


if __name__ == "__main__":
    main()
