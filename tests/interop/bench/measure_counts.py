"""Counts the work of three nodes for each batch: `make bench SUITE=counts`.

Requests come in lock-step and at a fixed pace, so that the nodes' timers do the same in each run. What
the nodes count in an equally long time without requests is subtracted.
"""

import argparse
import json
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

from counters import CALLGRIND, DHAT, CountedNodes
from lock_step import Load, LockStep, RefusedError
from nodes import dlog, until

LOADS = {
    "many": Load("50 batches of one record in a request", 50, 1, 172, pace=0.4, rounds=25),
    "one": Load("One record in a request", 1, 1, 172, pace=0.04, rounds=250),
    "large": Load("4 batches of 16 KiB in a request", 4, 16, 1012, pace=0.1, rounds=100),
}
COLUMNS = ["instructions", "allocations", "copied bytes", "system calls"]
# Valgrind translates code when it first runs, and that can stall a node until its peers elect another.
WARM_UP_SECONDS = 2
ATTEMPTS = 4

Measure = Callable[[LockStep], dict[str, float]]


def settle(nodes: CountedNodes, topic: str) -> None:
    def is_led_by_first() -> bool:
        partitions = json.loads(dlog(nodes.servers, "partition", "list", topic, "-o", "json", "--timeout", "60s"))
        return all(partition["leader"] == "n1" for partition in partitions)

    until(is_led_by_first, f"n1 leads {topic}", pause=1)
    time.sleep(WARM_UP_SECONDS)


def replay(clients: LockStep, rounds: int) -> None:
    began = time.monotonic()
    for number in range(1, rounds + 1):
        clients.round()
        time.sleep(max(began + number * clients.load.pace - time.monotonic(), 0))


def on_new_topic(nodes: CountedNodes, load: Load, measure: Measure) -> dict[str, float]:
    warm_up = round(WARM_UP_SECONDS / load.pace)
    for attempt in range(ATTEMPTS):
        topic = f"counts-{attempt}"
        settings = ["--partitions", str(load.partitions), "--config", "leader.racks=n1", "--timeout", "60s"]
        dlog(nodes.servers, "topic", "create", topic, *settings)
        try:
            settle(nodes, topic)
            with closing(LockStep(nodes.addresses["n1"], topic, load, warm_up + load.rounds)) as clients:
                replay(clients, warm_up)
                return measure(clients)
        except RefusedError as error:
            print(f"{load.name}: {error}; starting again", file=sys.stderr)
        finally:
            dlog(nodes.servers, "topic", "delete", topic, "--yes", "--timeout", "60s")
    sys.exit(f"{load.name}: the nodes are too slow under valgrind. Is the build optimised?")


def count(nodes: CountedNodes, name: str) -> dict[str, float]:
    def measure(clients: LockStep) -> dict[str, float]:
        nodes.tell("zero")
        began = time.monotonic()
        replay(clients, clients.load.rounds)
        took = time.monotonic() - began
        busy = nodes.take_counts(name)
        time.sleep(WARM_UP_SECONDS)
        nodes.tell("zero")
        time.sleep(took)
        idle = nodes.take_counts(f"{name}-idle")
        return {column: busy[column] - idle[column] for column in busy}

    return on_new_topic(nodes, LOADS[name], measure)


def count_copies(results: Path, name: str) -> float:
    """DHAT can't start in the middle, so this takes two clusters, one of which only warms up."""

    def of_cluster(label: str, run: Callable[[LockStep], None]) -> int:
        def measure(clients: LockStep) -> dict[str, float]:
            run(clients)
            return {}

        nodes = CountedNodes(DHAT, results / label)
        try:
            on_new_topic(nodes, load, measure)
        finally:
            nodes.stop()
        return nodes.copied_bytes()

    load = LOADS[name]
    busy = of_cluster(name, lambda clients: replay(clients, load.rounds))
    return busy - of_cluster(f"{name}-idle", lambda _: time.sleep(load.rounds * load.pace))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", choices=LOADS, action="append", help="a load to count; all by default")
    parser.add_argument("--no-copies", action="store_true", help="don't count copied bytes, which takes longest")
    parser.add_argument("--keep", type=Path, help="a new folder for the profiles, for callgrind_annotate")
    arguments = parser.parse_args()
    names = arguments.only or list(LOADS)
    with tempfile.TemporaryDirectory() as scratch:
        results = arguments.keep or Path(scratch)
        nodes = CountedNodes(CALLGRIND, results / "callgrind")
        try:
            nodes.tell("instrumentation", "on")
            counts = {name: count(nodes, name) for name in names}
        finally:
            nodes.stop()
        for name in [] if arguments.no_copies else names:
            counts[name]["copied bytes"] = count_copies(results / "dhat", name)
    print(f"| For each batch | {' | '.join(COLUMNS).title()} |\n|---{'|---:' * len(COLUMNS)}|")
    for name, counted in counts.items():
        batches = LOADS[name].partitions * LOADS[name].rounds
        cells = (f"{counted[column] / batches:,.1f}" if column in counted else "" for column in COLUMNS)
        print(f"| {LOADS[name].name} | {' | '.join(cells)} |")


if __name__ == "__main__":
    main()
