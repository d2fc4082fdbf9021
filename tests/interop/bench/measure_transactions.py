"""Measures transactions on three nodes and on three Kafka brokers: `make bench SUITE=transactions`.

A transaction has 10 records of 100 bytes in 3 partitions with 3 replicas. The clients have their default settings.
"""

import argparse
import contextlib
import os
import statistics
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import confluent_kafka
import java_workers
from confluent_kafka.admin import AdminClient, NewTopic
from kafka_clients import TIMEOUT
from nodes import Nodes, free_ports, until

BROKER = Path(__file__).resolve().parents[3] / "scripts/fetch/kafka-broker.sh"
TOPIC = "transactions"
# The scripts start JVMs for a short life. These get the optimising compiler.
FAST_JAVA = {**os.environ, "_JAVA_OPTIONS": "-XX:TieredStopAtLevel=4 -Xmx1g"}


def start_kafka(folder, stack):
    controller, *ports = free_ports(4)
    # Kafka's defaults, which the script lowers for a single broker.
    defaults = {"replication.factor": 3, "min.isr": 2, "num.partitions": 50}
    for node, port in enumerate(ports, 1):
        settings = [f"transaction.state.log.{name}={value}" for name, value in defaults.items()]
        if node > 1:
            settings += ["process.roles=broker", f"node.id={node}", f"listeners=PLAINTEXT://127.0.0.1:{port}"]
        with open(folder / f"broker-{node}.log", "wb") as log:
            command = [BROKER, folder / f"broker-{node}", str(port), str(controller), *settings]
            broker = subprocess.Popen(command, stdout=log, stderr=log, env=FAST_JAVA)
        stack.callback(broker.wait)
        stack.callback(broker.kill)
    for log in folder.glob("broker-*.log"):
        until(lambda: "Kafka Server started" in log.read_text(), "Kafka's start", 600)
    return ",".join(f"127.0.0.1:{port}" for port in ports)


def librdkafka(servers, count, seconds):
    """The microseconds of each transaction."""

    def transact(producer):
        began = time.monotonic()
        producer.begin_transaction()
        for number in range(10):
            producer.produce(TOPIC, bytes(100), partition=number % 3)
        producer.commit_transaction(TIMEOUT)
        return (time.monotonic() - began) * 1e6

    def start(number):
        producer = confluent_kafka.Producer({"bootstrap.servers": servers, "transactional.id": f"c-{number}"})
        producer.init_transactions(TIMEOUT)
        transact(producer)
        return producer

    def loop(producer):
        return list(iter(lambda: transact(producer) if time.monotonic() < end else None, None))

    with ThreadPoolExecutor(count) as pool:
        producers = list(pool.map(start, range(count)))
        end = time.monotonic() + seconds
        return [one for times in pool.map(loop, producers) for one in times]


def start_java(folder, stack):
    """Returns a function like `librdkafka`."""
    jars = subprocess.run([BROKER, "--jars"], check=True, stdout=subprocess.PIPE, text=True).stdout.strip()
    command = java_workers.compiled("JavaTransactions", f"{jars}/*", folder)
    command.insert(-1, "-Dorg.slf4j.simpleLogger.defaultLogLevel=error")
    process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, env=FAST_JAVA)
    stack.callback(process.wait)
    stack.callback(process.kill)

    def run(servers, count, seconds):
        print(servers, TOPIC, count, seconds, file=process.stdin, flush=True)
        return list(map(int, process.stdout.readline().split()))

    return run


def figures(times, seconds):
    """Transactions a second, and p50 and p99 in milliseconds."""
    times.sort()
    return len(times) / seconds, times[len(times) // 2] / 1000, times[len(times) * 99 // 100] / 1000


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--warm-up", type=int, default=120, help="the seconds of load on Kafka before the first round")
    parser.add_argument("--seconds", type=int, default=10, help="the length of one measurement")
    parser.add_argument("--rounds", type=int, default=3, help="the figures are the medians of this many")
    arguments = parser.parse_args()
    with contextlib.ExitStack() as stack:
        nodes = Nodes(3)
        stack.callback(nodes.stop)
        clients = {"Java": start_java(nodes.folder, stack), "librdkafka": librdkafka}
        systems = {"dlog": nodes.servers, "Kafka": start_kafka(nodes.folder, stack)}
        for servers in systems.values():
            admin = AdminClient({"bootstrap.servers": servers})
            admin.create_topics([NewTopic(TOPIC, 3, 3, config={"min.insync.replicas": "2"})])[TOPIC].result()
        for client in clients.values():
            client(systems["Kafka"], 32, arguments.warm_up // 2)
            client(systems["dlog"], 32, 1)
        print("| Client | Producers | System | Transactions/s | p50, ms | p99, ms |\n|---|---|---|---|---|---|")
        for name, client in clients.items():
            for count in 1, 32:
                rounds = {system: [] for system in systems}
                for system, servers in list(systems.items()) * arguments.rounds:
                    rounds[system].append(figures(client(servers, count, arguments.seconds), arguments.seconds))
                for system, all_figures in rounds.items():
                    rate, p50, p99 = map(statistics.median, zip(*all_figures, strict=True))
                    print(f"| {name} | {count} | {system} | {rate:,.0f} | {p50:.1f} | {p99:.1f} |", flush=True)


if __name__ == "__main__":
    main()
