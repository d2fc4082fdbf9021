"""Measures the schema registry beside Karapace: `make bench SUITE=registry`. DLOG_KARAPACE names its Python.

Each has a cluster of three nodes to itself. The rounds alternate.
"""

import http.client
import json
import re
import statistics
import subprocess
import time
from contextlib import ExitStack
from pathlib import Path

from nodes import Nodes, dlog
from other_registries import KARAPACE, build_go_client, karapace
from registry import avro, registration

ROUNDS, EACH_ROUND, VERSIONS = 3, 200, 20_000
CLIENTS = 1, 16


def schema(number: int) -> str:
    """About 1 KiB."""
    return str(avro(f"Order{number}", **{f"field_{field}": ["null", "string"] for field in range(20)}))


def timed(connection: http.client.HTTPConnection, path: str, text: str | None = None) -> float:
    """The seconds of a lookup, or of a registration of this text."""
    began = time.perf_counter()
    if text:
        connection.request("POST", path, json.dumps({"schema": text}), {"Content-Type": "application/json"})
    else:
        connection.request("GET", path)
    answer = connection.getresponse()
    body = answer.read()
    assert answer.status == 200, body
    return time.perf_counter() - began


def register(url: str, numbers: range) -> float:
    connection = http.client.HTTPConnection(url.removeprefix("http://"))
    return statistics.median(timed(connection, f"/subjects/s{number}/versions", schema(number)) for number in numbers)


def beside_karapace(stack: ExitStack) -> None:
    own, other = Nodes(3), Nodes(3)
    stack.callback(own.stop)
    stack.callback(other.stop)
    urls = [f"http://{own.addresses['n1']}", stack.enter_context(karapace(other))]
    load = build_go_client(own.folder)
    rows: dict[str, list[list[float]]] = {}
    for first in range(0, ROUNDS * EACH_ROUND, EACH_ROUND):
        times = [1000 * register(url, range(first, first + EACH_ROUND)) for url in urls]
        rows.setdefault("ms for a registration", []).append(times)
        for clients in CLIENTS:
            rates = [float(subprocess.check_output([load, "load", url, str(EACH_ROUND), str(clients)])) for url in urls]
            rows.setdefault(f"lookups/s by {clients}", []).append(rates)
    for name, rounds in rows.items():
        ours, theirs = (statistics.median(side) for side in zip(*rounds, strict=True))
        ratios = ", ".join(f"{one / other:.2f}" for one, other in rounds)
        print(f"{name}: dlog {ours:.1f}, Karapace {theirs:.1f}; ratios {ratios}")


def memory_mib(nodes: Nodes) -> float:
    status = Path(f"/proc/{nodes.processes['n1'].pid}/status").read_text()
    return int(re.findall(r"RssAnon:\s*(\d+)", status)[0]) / 1024


def large(stack: ExitStack) -> None:
    """Another registry has written the topic, so no record has a fingerprint."""
    nodes = Nodes(3)
    stack.callback(nodes.stop)
    dlog(nodes.servers, "topic", "create", "_schemas", "--partitions", "1", "--config", "cleanup.policy=compact")
    lines = (registration(f"s{n // 4}-value", n + 1, schema(n), version=n % 4 + 1) for n in range(VERSIONS))
    dlog(nodes.servers, "produce", "_schemas", "--format", "json", stdin=b"".join(lines))
    dlog(nodes.servers, "schema", "adopt")
    nodes.start_again(nodes.kill("n1"))
    dlog(nodes.servers, "cluster", "health", "--wait", "--timeout", "60s")
    connection, before = http.client.HTTPConnection(nodes.addresses["n1"]), memory_mib(nodes)
    first = timed(connection, f"/schemas/ids/{VERSIONS}")
    text_mib = sum(len(schema(number)) for number in range(VERSIONS)) / 2**20
    grown = memory_mib(nodes) - before
    print(f"{VERSIONS} versions of {text_mib:.1f} MiB: first answer {first:.2f} s, {grown:.1f} MiB more")
    first = timed(connection, "/subjects/new/versions", schema(VERSIONS))
    later = 1000 * register(f"http://{nodes.addresses['n1']}", range(VERSIONS + 1, VERSIONS + EACH_ROUND))
    print(f"first registration {first:.2f} s, later ones {later:.1f} ms, {memory_mib(nodes) - before:.1f} MiB more")


if __name__ == "__main__":
    assert KARAPACE, "DLOG_KARAPACE is not set"
    for part in beside_karapace, large:
        with ExitStack() as cleanup:
            part(cleanup)
