"""Times each command, HTTP route, gRPC call and Kafka request at a usual size and at ten times that.

A figure is the CPU time of the nodes, or of the command, as the least of some rounds. An operation on one item should
take at most twice as long beside ten times as many, and one on all at most twelve times.
"""

import argparse
import re
import subprocess
import sys
import tempfile
import time
import traceback

from growth import catalogue, data, groups
from growth.world import Cost, World, grpc_methods
from nodes import DLOG

# Each with its usual size.
AXES = {
    catalogue.topics: 300,
    catalogue.partitions: 500,
    catalogue.cluster: 200,
    catalogue.users: 900,
    catalogue.connections: 300,
    groups.groups: 500,
    groups.members: 20,
    groups.transactions: 450,
    groups.producers: 900,
    groups.jobs: 20_000,
    groups.queues: 200,
    data.records: 50_000,
    data.segments: 500,
    data.tiered: 50,
    data.keys: 50_000,
    data.schemas: 500,
}
# Smaller times count as this one, since a thread that wakes up takes a tenth of it.
NOISE_MS = 0.5
# These have no work that grows with a cluster, or measure by themselves, or have a suite of their own.
WITHOUT_SIZE = (
    r"(dev|console|bench|cert|key|login|sql (serve|export)|id show|inspect ids|completions|version)\b|GET openapi"
)


def measure(axis, size, rounds):
    with tempfile.TemporaryDirectory() as store:
        flags = ["--tier", f"file://{store}"] if axis is data.tiered else []
        world = World(size, 3 if axis is catalogue.cluster else 1, axis is catalogue.users, lambda name: flags)
        world.store = f"file://{store}"
        try:
            for one_round in axis(world):
                for world.values["round"] in range(rounds):
                    one_round()
        except Exception:
            world.failures["axis", "", "", None] = traceback.format_exc(-4)
        finally:
            world.stop()
    return world


def least(costs):
    """The nodes' periodic work falls into some rounds, and only ever adds time."""
    nodes_ms, command_ms, mib = zip(*costs, strict=True)
    return Cost(min(nodes_ms), min(command_ms), max(mib))


def compare(small, large):
    """A row for each operation: its ratio, its goal, and its text."""
    for key in filter(small.costs.__contains__, large.costs):
        interface, name, note, goal = key
        few, many = least(small.costs[key]), least(large.costs[key])
        ratio = max(max(b, NOISE_MS) / max(a, NOISE_MS) for a, b in zip(few[:2], many[:2], strict=True))
        figures = [f"{a:.1f}; {b:.1f}" if b else "" for a, b in zip(few, many, strict=True)]
        yield ratio, goal, f"{interface} | `{name}` {note} | {' | '.join(figures)} | {ratio:.1f} | {goal}"


def commands(*words):
    text = subprocess.run([DLOG, *words, "--help"], capture_output=True, text=True, check=True).stdout
    lists = "".join(re.findall(r"(?m)^(?:[\w ]+ c|C)ommands:\n((?:  .*\n)+)", text))
    below = [name for name in re.findall(r"(?m)^  ([a-z-]+) ", lists) if name != "help"]
    return [line for name in below for line in commands(*words, name)] or [" ".join(words)]


def not_timed(timed):
    """What the binary offers, and no axis has called."""
    world = World(0)
    try:
        paths = world.quiet.http("GET openapi.json")["paths"]
    finally:
        world.stop()
    routes = [f"{verb.upper()} {path[4:]}" for path in paths for verb in paths[path] if verb != "parameters"]
    offered = {"command": commands(), "HTTP": routes, "gRPC": grpc_methods(), "Kafka": world.versions}
    for interface, names in offered.items():
        for name in names:
            pattern = re.sub(r"\{\w+\}", "[^/?]+", name) + r"($|[ ?])"
            is_timed = any(re.match(pattern, called) for way, called, *_ in timed if way == interface)
            if not is_timed and not re.match(WITHOUT_SIZE, name):
                yield name


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("axes", nargs="*", choices=[axis.__name__ for axis in AXES], help="default: all")
    parser.add_argument("--rounds", type=int, choices=range(1, 6), default=3)
    parser.add_argument("--scale", type=float, default=1, help="multiplies all sizes")
    arguments = parser.parse_args()
    rows, timed, has_failed = [], set(), False
    head = "| Axis | Interface | Operation | Nodes, ms | Command, ms | MiB | Ratio | Goal |\n" + "|---" * 8 + "|"
    print(head)
    for axis, usual in AXES.items():
        if arguments.axes and axis.__name__ not in arguments.axes:
            continue
        size, began = max(20, int(usual * arguments.scale)), time.monotonic()
        small, large = (measure(axis, factor * size, arguments.rounds) for factor in [1, 10])
        own = [(ratio, goal, f"| {axis.__name__} | {text} |") for ratio, goal, text in compare(small, large)]
        print(*(text for *_, text in own), sep="\n", flush=True)
        rows += own
        timed |= set(large.costs)
        for key, failure in (small.failures | large.failures).items():
            print(f"FAILED {axis.__name__}: {' '.join(key[:3])}: {failure}", file=sys.stderr)
            has_failed = True
        took = time.monotonic() - began
        print(f"{size} and {10 * size} {axis.__name__} {axis.__doc__}: {took:.0f} s", file=sys.stderr)
    missed = sorted((row for row in rows if row[0] > row[1]), key=lambda row: row[1] / row[0])
    print(f"\n{len(missed)} of {len(rows)} operations miss their goal:\n", head, *(row[2] for row in missed), sep="\n")
    if not arguments.axes:
        print("\nNot timed:", ", ".join(not_timed(timed)))
    sys.exit(has_failed)


if __name__ == "__main__":
    main()
