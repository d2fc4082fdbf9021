"""Compares dlog with Apache Kafka. scripts/test/differential.sh runs it."""

import argparse
import importlib
import itertools
import pkgutil
import re
import secrets
import signal
import subprocess
import sys
import time
import traceback
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from . import scenarios, servers
from .codec import Schemas
from .known import KNOWN
from .normal import differences
from .session import SCENARIOS, Session


def pattern(text):
    """`*` stands for anything, and `(a|b)` for one of several texts."""
    return re.compile("".join({"*": ".*"}.get(c, c if c in "(|)" else re.escape(c)) for c in text))


class Comparison:
    def __init__(self, is_quick):
        self.is_quick, self.has_failed = is_quick, False
        self.patterns = {text: pattern(text) for known in KNOWN for text in known.lines}
        self.matched, self.announced, self.sent = set(), set(), set()
        self.runs = self.answers = 0

    def fail(self, text):
        self.has_failed = True
        print(text, flush=True)

    def versions(self, scenario, announced):
        """The versions in which a scenario runs; the quick run takes the oldest and the newest."""
        known = {version for api in scenario.apis for version in announced.get(api, ())}
        versions = sorted(known.intersection(scenario.versions))
        return sorted({*versions[:1], *versions[-1:]}) if self.is_quick else versions

    def play(self, scenario, clusters):
        """Returns the versions in which each line of difference was seen, the sessions on dlog, and the time."""
        began, announced = time.monotonic(), clusters[1].versions
        lines, played = defaultdict(list), []
        if missing := [api for api in scenario.apis if api not in announced]:
            return {f"{scenario.name}: dlog doesn't announce {missing}": []}, [], 0
        for version in self.versions(scenario, announced):
            versions = {api: known[-1] for api, known in announced.items()}
            versions |= {api: min(max(version, announced[api][0]), announced[api][-1]) for api in scenario.apis}
            prefix = f"{secrets.token_hex(4)}-"
            sessions = [Session(cluster, versions, prefix) for cluster in clusters]
            try:
                for session in sessions:
                    scenario.play(session)
            except Exception:
                lines[f"{scenario.name} fails on {type(session.cluster).__name__}:\n{traceback.format_exc()}"] = [
                    version
                ]
                break
            finally:
                for session in sessions:
                    session.close()
            for line in differences(sessions[0].answers, sessions[1].answers, scenario.name):
                lines[line].append(version)
            played.append(sessions[1])
        return lines, played, time.monotonic() - began

    def run(self, schemas, setup, chosen):
        with servers.started(schemas, setup) as clusters, ThreadPoolExecutor(setup.jobs) as pool:
            self.announced |= {(api, one) for api, known in clusters[1].versions.items() for one in known}
            results = pool.map(self.play, chosen, itertools.repeat(clusters))
            for scenario, result in zip(chosen, results, strict=True):
                self.judge(scenario, *result)

    def judge(self, scenario, lines, played, seconds):
        self.runs += len(played)
        self.answers += sum(len(session.answers) for session in played)
        self.sent.update(*(session.sent for session in played))
        is_same = any(session.answers for session in played)
        for line, versions in lines.items():
            known = {text for text, compiled in self.patterns.items() if compiled.fullmatch(line)}
            self.matched |= known
            if not known:
                is_same = False
                print(f"  {line}   (versions {' '.join(map(str, versions))})")
        self.has_failed |= not is_same
        print(f"test {scenario.name} ... {'ok' if is_same else 'FAILED'} <{seconds:.3f}s>", flush=True)

    def check_completeness(self):
        for api, version in sorted(self.announced - self.sent):
            self.fail(f"dlog announces {api} {version}, and no scenario checks it")
        for text in sorted(self.patterns.keys() - self.matched):
            self.fail(f"no longer differs, so remove it from known.py: {text}")


def main():
    parser = argparse.ArgumentParser(prog="scripts/test/differential.sh", description=__doc__)
    parser.add_argument("--quick", action="store_true", help="one plain node, the oldest and newest versions")
    parser.add_argument("-k", dest="words", action="append", help="only the scenarios with this in their names")
    arguments = parser.parse_args()
    # So that the servers are stopped.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    for module in pkgutil.iter_modules(scenarios.__path__):
        importlib.import_module(f"{scenarios.__name__}.{module.name}")
    chosen = [one for one in SCENARIOS if any(word in one.name for word in arguments.words or [""])]
    chosen = [one for one in chosen if not arguments.quick or (one.setup == "plain" and not one.is_slow)]
    if not chosen:
        parser.error("no scenario matches")
    jars = Path(
        subprocess.run([servers.BROKER, "--jars"], check=True, stdout=subprocess.PIPE, text=True).stdout.strip()
    )
    schemas, comparison = Schemas(next(jars.glob("kafka-clients-*.jar"))), Comparison(arguments.quick)
    for name, setup in servers.SETUPS.items():
        if part := [one for one in chosen if one.setup == name]:
            comparison.run(schemas, setup, part)
    if not arguments.quick and not arguments.words:
        comparison.check_completeness()
    print(
        f"{len(chosen)} scenarios in {comparison.runs} runs compared {comparison.answers} answers, in "
        f"{len(comparison.sent)} of {len(comparison.announced)} announced versions of requests"
    )
    if comparison.has_failed:
        print("FAILED. A difference reads SCENARIO/CASE/FIELD: KAFKA'S VALUE -> DLOG'S VALUE")
    return int(comparison.has_failed)


sys.exit(main())
