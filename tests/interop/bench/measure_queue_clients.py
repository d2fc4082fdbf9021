"""Measures share consumers with their defaults, on three nodes and six partitions: `make bench SUITE=queue_clients`.

It needs Java, Maven and Go. A job's value is `WORK_MS DUE_MS KIND`. A worker prints the time at which it begins a job
and that value, and then sleeps for the work.
"""

import argparse
import contextlib
import random
import subprocess
import sys
import threading
import time
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import confluent_kafka
from java_workers import JAVA
from nodes import Nodes, dlog, until

ROOT = Path(__file__).parents[3]
WORK_MS = 5
# Jobs a second.
DELAYED, UNDELAYED = 28, 17


class Delivery(NamedTuple):
    got_ms: int
    due_ms: int
    kind: str


def now_ms() -> int:
    return int(time.time() * 1000)


def librdkafka_worker(topic: str, queue: str, servers: str) -> None:
    consumer = confluent_kafka.ShareConsumer({"bootstrap.servers": servers, "group.id": queue, "log_level": 0})
    consumer.subscribe([topic])
    while True:
        for job in consumer.poll(1):
            value = (job.value() or b"").decode()
            print(now_ms(), value, flush=True)
            time.sleep(int(value.split()[0]) / 1000)


def commands(name: str, servers: str) -> dict[str, list[str]]:
    """Those of a worker of the topic and the queue with this name."""
    java = subprocess.check_output([ROOT / "scripts/fetch/java-client.sh", "4.4.0"], text=True).strip()
    go = subprocess.check_output([ROOT / "scripts/fetch/kafka-go.sh"], text=True).strip()
    source = str(Path(__file__).with_name("DefaultWorker.java"))
    call = f"import measure_queue_clients as own; own.librdkafka_worker('{name}', '{name}', '{servers}')"
    return {
        "Java": [*JAVA, "-cp", f"{java}/*", source, name, name, servers],
        "librdkafka": [sys.executable, "-c", call],
        "franz-go": [f"{go}/client", "franz-go", "default-worker", name, name, f"bootstrap.servers={servers}"],
    }


class Queue:
    """A new topic and its queue, with the deliveries so far."""

    def __init__(self, nodes: Nodes, *flags: str) -> None:
        self.nodes, self.name = nodes, f"jobs-{now_ms()}"
        self.deliveries: list[Delivery] = []
        dlog(nodes.servers, "topic", "create", self.name, "--partitions", "6")
        dlog(nodes.servers, "queue", "create", self.name, "--topic", self.name, "--lock", "5m", *flags)
        self.producer = confluent_kafka.Producer({"bootstrap.servers": nodes.servers, "linger.ms": 0})

    def write(self, kind: str, *, work_ms: int = WORK_MS, delay_ms: int = 0, partition: int = 0) -> None:
        due_ms = now_ms() + delay_ms
        headers: dict[str, str | bytes | None] = {"dlog.deliver.at": str(due_ms)} if delay_ms else {}
        self.producer.produce(self.name, f"{work_ms} {due_ms} {kind}", partition=partition, headers=headers)

    def of_kind(self, kind: str) -> list[Delivery]:
        return [one for one in self.deliveries if one.kind == kind]

    def listen(self, lines: Iterator[str]) -> None:
        for got_ms, _, due_ms, kind in map(str.split, lines):
            self.deliveries.append(Delivery(int(got_ms), int(due_ms), kind))

    @contextlib.contextmanager
    def workers(self, client: str, count: int) -> Iterator[None]:
        with contextlib.ExitStack() as stack:
            command = commands(self.name, self.nodes.servers)[client]
            for _ in range(count):
                process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True)
                stack.callback(process.wait)
                stack.callback(process.kill)
                threading.Thread(target=self.listen, args=(process.stdout,), daemon=True).start()
            for partition in range(6):
                self.write("first", partition=partition)
            until(lambda: len(self.of_kind("first")) >= 6, "the workers have joined")
            # The others learn their partitions with their next heartbeat.
            time.sleep(0 if count == 1 else 15)
            yield
        self.producer.flush(10)


def requests_per_second(nodes: Nodes, seconds: int) -> float:
    def total() -> float:
        lines: list[bytes] = []
        for command in nodes.commands.values():
            with urllib.request.urlopen(f"http://{command[command.index('--ops-listen') + 1]}/metrics") as page:
                lines += [line for line in page if line.startswith(b"dlog_kafka_requests_total{")]
        return sum(float(line.split()[1]) for line in lines)

    before = total()
    time.sleep(seconds)
    return (total() - before) / seconds


def ordered(nodes: Nodes, client: str, seconds: int) -> list[float]:
    """One worker's requests a second when idle, its rate with one key, and its requests in a long job."""
    queue = Queue(nodes, "--ordered")
    with queue.workers(client, 1):
        idle = requests_per_second(nodes, seconds)
        for _ in range(400):
            queue.write("short")
        queue.write("long", work_ms=60_000)
        for partition in range(6):
            queue.write("behind", partition=partition)
        until(lambda: queue.of_kind("long"), "the backlog is finished", 600, 0.01)
        times = [one.got_ms for one in queue.of_kind("short")]
        return [1000 * (len(times) - 1) / (times[-1] - times[0]), idle, requests_per_second(nodes, seconds)]


def delayed(nodes: Nodes, client: str, seconds: int) -> list[float]:
    """The p99 of the lateness of delayed and of undelayed jobs, with four workers."""
    queue = Queue(nodes, "--delay-max", "1h")
    with queue.workers(client, 4):
        for _ in range(DELAYED * seconds):
            delay_ms = random.randrange(2000, 2000 + seconds * 1000)
            queue.write("delayed", delay_ms=delay_ms, partition=random.randrange(6))
        time.sleep(2)
        for _ in range(UNDELAYED * seconds):
            queue.write("undelayed", partition=random.randrange(6))
            time.sleep(1 / UNDELAYED)
        until(lambda: len(queue.deliveries) >= 6 + (DELAYED + UNDELAYED) * seconds, "all jobs have come")
    figures: list[float] = []
    for kind in "delayed", "undelayed":
        late = sorted(one.got_ms - one.due_ms for one in queue.of_kind(kind))
        assert late[0] >= 0, "a job was early"
        figures.append(late[len(late) * 99 // 100])
    return figures


def main() -> None:
    clients = ["Java", "librdkafka", "franz-go"]
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", choices=clients)
    parser.add_argument("--seconds", type=int, default=10, help="the length of a count; the delays take twice that")
    arguments = parser.parse_args()
    nodes = Nodes(3)
    try:
        print("| Client | One key, jobs/s | Requests/s, idle | In a long job | Delayed, p99 ms | Undelayed |")
        print("|---|---|---|---|---|---|")
        for client in [arguments.only] if arguments.only else clients:
            figures = ordered(nodes, client, arguments.seconds) + delayed(nodes, client, 2 * arguments.seconds)
            print(f"| {client} | {' | '.join(f'{one:.0f}' for one in figures)} |", flush=True)
    finally:
        nodes.stop()


if __name__ == "__main__":
    main()
