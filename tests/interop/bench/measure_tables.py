"""Measures tables beside etcd and NATS KV, and the rebuild of an index: `make bench SUITE=kv`.

The comparison needs `go`, `etcd` and `nats-server` on the PATH.
"""

import argparse
import contextlib
import http.client
import json
import random
import re
import shutil
import statistics
import subprocess
import time
from pathlib import Path

from nodes import Nodes, dlog, free_ports

KEYS = 100_000
LOADS = ("put", 1), ("swap", 1), ("put", 256), ("swap", 64), ("get", 64), ("get-committed", 64)
MILLION = 1_000_000


def start(stack, *command, **options):
    process = subprocess.Popen(list(map(str, command)), **options)
    stack.callback(process.wait)
    stack.callback(process.kill)
    return process


def start_etcd(stack, folder):
    clients, peers = ([f"http://127.0.0.1:{port}" for port in free_ports(3)] for _ in range(2))
    members = ",".join(f"{node}={peer}" for node, peer in enumerate(peers))
    for node in range(3):
        flags = ["--name", node, "--data-dir", folder / f"etcd-{node}", "--initial-cluster", members]
        flags += ["--listen-client-urls", clients[node], "--advertise-client-urls", clients[node]]
        flags += ["--listen-peer-urls", peers[node], "--initial-advertise-peer-urls", peers[node]]
        start(stack, "etcd", *flags, "--log-level", "error", stderr=subprocess.DEVNULL)
    return clients


def start_nats(stack, folder):
    ports, routes = free_ports(3), [f"nats://127.0.0.1:{port}" for port in free_ports(3)]
    for node in range(3):
        flags = ["--name", node, "--addr", "127.0.0.1", "--port", ports[node], "--store_dir", folder / f"nats-{node}"]
        flags += ["--cluster_name", "bench", "--cluster", routes[node], "--routes", ",".join(routes)]
        start(stack, "nats-server", "--jetstream", *flags, stderr=subprocess.DEVNULL)
    return [f"nats://127.0.0.1:{port}" for port in ports]


def start_load(stack, program, system, servers):
    process = start(stack, program, system, ",".join(servers), KEYS, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    assert process.stdout.readline() == b"filled\n"

    def run(operation, clients, seconds):
        process.stdin.write(f"{operation} {clients} {seconds}\n".encode())
        process.stdin.flush()
        return process.stdout.readline()

    return run


def compare(stack, arguments):
    nodes = Nodes(3)
    stack.callback(nodes.stop)

    def own_load(operation, clients, seconds):
        line = f"bench kv --partitions 1 --keys {KEYS} --operation {operation} --clients {clients} -o json"
        return dlog(nodes.servers, *line.split(), "--duration", f"{seconds}s")

    program, systems = nodes.folder / "load", {"dlog": own_load}
    subprocess.run(["go", "build", "-o", program, "./load"], cwd=Path(__file__).parents[1] / "tables", check=True)
    for name, start_servers in ("etcd", start_etcd), ("nats", start_nats):
        systems[name] = start_load(stack, program, name, start_servers(stack, nodes.folder))
    print("| Operation | Clients | System | Operations/s | p50, ms |\n|---|---|---|---|---|")
    for operation, clients in LOADS:
        # NATS KV has no linearizable get.
        rounds = {name: [] for name in systems if (name, operation) != ("nats", "get")}
        for name in list(rounds) * arguments.rounds:
            rounds[name].append(json.loads(systems[name](operation, clients, arguments.seconds)))
        for name, figures in rounds.items():
            assert not any(one.get("errors") for one in figures), figures
            rate, p50 = (statistics.median(one[key] for one in figures) for key in ("records_per_s", "p50_ms"))
            print(f"| {operation} | {clients} | {name} | {rate:,.0f} | {p50:.2f} |", flush=True)


def rebuild(stack, _arguments):
    nodes = Nodes(1)
    stack.callback(nodes.stop)

    def run(line, stdin=b""):
        return dlog(nodes.servers, *line.split(), "--timeout", "2m", stdin=stdin)

    def peak_mib():
        return int(re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{nodes.processes['n1'].pid}/status").read_text())[1]) >> 10

    # Without compaction, whose memory is measured elsewhere.
    run("kv create t --config min.compaction.lag.ms=1d")
    print(f"An empty node has {peak_mib()} MiB.")
    print("| Keys | Rebuild, s | Peak, MiB | After gets that fill the cache, MiB |\n|---|---|---|---|")
    for millions in range(1, 11):
        lines = "".join(f"{random.randbytes(8).hex()}:{random.randbytes(50).hex()}\n" for _ in range(MILLION))
        run("produce t --key-separator :", lines.encode())
        if millions in (1, 10):
            shutil.rmtree(nodes.folder / nodes.kill("n1") / "kv")
            began = time.monotonic()
            nodes.start_again("n1")
            assert run(f"kv get t {lines[:16]}").decode() == lines[17:117]
            took, peak = time.monotonic() - began, peak_mib()
            get_many(nodes.servers, [line[:16] for line in lines.splitlines()[:40_000]])
            print(f"| {millions * MILLION:,} | {took:.1f} | {peak} | {peak_mib()} |", flush=True)


def get_many(server, keys):
    with contextlib.closing(http.client.HTTPConnection(server)) as connection:
        for key in keys:
            connection.request("GET", f"/v1/topics/t/keys/{key}")
            assert len(connection.getresponse().read()) == 100


def main():
    parts = {"compare": compare, "rebuild": rebuild}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", choices=parts)
    parser.add_argument("--seconds", type=int, default=3, help="the length of one measurement")
    parser.add_argument("--rounds", type=int, default=3, help="the figures are the medians of this many")
    arguments = parser.parse_args()
    for name in [arguments.only] if arguments.only else parts:
        with contextlib.ExitStack() as stack:
            parts[name](stack, arguments)


if __name__ == "__main__":
    main()
