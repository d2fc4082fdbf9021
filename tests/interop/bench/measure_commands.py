"""`dlog produce`, `kv list` and `kv watch` beside kcat, on the same three nodes. It needs DLOG_FLIGHTS.

The programs take turns on new topics. A CPU time is that of the client and the nodes together.
"""

import argparse
import gzip
import os
import statistics
import subprocess
import time
from collections import defaultdict

from growth.world import cpu_ms
from nodes import DLOG, Nodes, dlog

PARTITIONS = "6"
# The nodes write their segments a little after the acknowledgements.
SETTLING_SECONDS = 0.5


def timed(nodes, command):
    """The seconds that a command takes, its own CPU time, and that of the nodes."""
    pids = [process.pid for process in nodes.processes.values()]
    before, began = sum(map(cpu_ms, pids)), time.monotonic()
    environment = nodes.environment | {"DLOG_SERVER": nodes.servers}
    child = subprocess.Popen(command, env=environment, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    _, child.returncode, usage = os.wait4(child.pid, 0)
    took = time.monotonic() - began
    assert child.returncode == 0, command
    time.sleep(SETTLING_SECONDS)
    return took, usage.ru_utime + usage.ru_stime, (sum(map(cpu_ms, pids)) - before) / 1000


def compare(nodes, commands, rounds, prepare=lambda: None):
    """Prints a row for each command, with its ratios to the first."""
    figures = defaultdict(list)
    for _ in range(rounds):
        for name, command in commands.items():
            prepare()
            figures[name].append(timed(nodes, command))
    first = next(iter(figures.values()))
    for name, own in figures.items():
        rate = statistics.median(theirs[0] / ours[0] for theirs, ours in zip(first, own, strict=True))
        cpu = statistics.median(sum(ours[1:]) / sum(theirs[1:]) for theirs, ours in zip(first, own, strict=True))
        medians = " | ".join(f"{statistics.median(column):.2f}" for column in zip(*own, strict=True))
        print(f"| {name} | {medians} | {rate:.2f} | {cpu:.2f} |", flush=True)


def measure(nodes, rounds):
    flights, keyed = nodes.folder / "flights", nodes.folder / "keyed"
    with gzip.open(os.environ["DLOG_FLIGHTS"]) as packed:
        lines = packed.readlines()
    flights.write_bytes(b"".join(lines))
    keyed.write_bytes(b"".join(b"%d\t%s" % numbered for numbered in enumerate(lines)))
    kcat, produce = ["kcat", "-q", "-b", nodes.servers, "-t", "t"], [DLOG, "produce", "t", flights]
    dlog(nodes.servers, "topic", "create", "t")

    def renew():
        dlog(nodes.servers, "topic", "delete", "t", "--yes")
        dlog(nodes.servers, "topic", "create", "t", "--partitions", PARTITIONS)
        dlog(nodes.servers, "cluster", "health", "--wait")
        time.sleep(SETTLING_SECONDS)

    print("| Command | Seconds | Its CPU | The nodes' CPU | Rate against kcat | CPU against kcat |")
    print("|---" * 6 + "|")
    writers = {
        "`kcat -P`": [*kcat, "-P", "-l", flights],
        "`dlog produce`": produce,
        "The same with a key and a time": [*produce, "--key-json", "/tailnum", "--timestamp-json", "/time"],
    }
    compare(nodes, writers, rounds, renew)
    dlog(nodes.servers, "topic", "delete", "t", "--yes")
    dlog(nodes.servers, "kv", "create", "t", "--partitions", PARTITIONS)
    dlog(nodes.servers, "produce", "t", keyed, "--key-separator", "\t")
    for server in nodes.addresses.values():
        dlog(server, "kv", "list", "t", "--timeout", "100s")
    readers = {
        "`kcat -C`": [*kcat, "-C", "-e", "-K", "\t"],
        "`dlog kv list --values`": [DLOG, "kv", "list", "t", "--values"],
        "`dlog kv watch`": [DLOG, "kv", "watch", "t", "--count", str(len(lines))],
    }
    compare(nodes, readers, rounds)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=7)
    rounds = parser.parse_args().rounds
    nodes = Nodes(3)
    try:
        measure(nodes, rounds)
    finally:
        nodes.stop()


if __name__ == "__main__":
    main()
