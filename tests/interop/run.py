"""Runs the test files of a pattern side by side, and prints each test with its time, as Rust's tests do.

run.py [--jobs N] PATTERN [-k WORD]
"""

import argparse
import os
import queue
import subprocess
import sys
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

HERE = Path(__file__).resolve().parent
FIRST_PORT, END_PORT = map(int, os.environ.get("DLOG_TEST_PORTS", "8000-12000").split("-"))
PORTS_EACH = 200


class Timed(unittest.TextTestResult):
    def startTest(self, test):
        super().startTest(test)
        self.started, self.before = time.monotonic(), self.counts()

    def counts(self):
        return len(self.errors) + len(self.failures), len(self.skipped)

    def addSkip(self, test, reason):
        super().addSkip(test, reason)
        print(f"*** SKIPPED {test.id()}: {reason} ***", flush=True)

    def stopTest(self, test):
        super().stopTest(test)
        (failed, skipped), (failed_before, skipped_before) = self.counts(), self.before
        if failed > failed_before or skipped == skipped_before:
            result = "FAILED" if failed > failed_before else "ok"
            print(f"test {test.id()} ... {result} <{time.monotonic() - self.started:.3f}s>", flush=True)


def run_module(name, word):
    loader = unittest.TestLoader()
    loader.testNamePatterns = word and [f"*{word}*"]
    runner = unittest.TextTestRunner(sys.stdout, verbosity=0, resultclass=Timed)
    return runner.run(loader.loadTestsFromName(name)).wasSuccessful()


def run_files(files, jobs, word):
    # A running file has ports of its own.
    free = queue.SimpleQueue()
    for first in range(FIRST_PORT, END_PORT, PORTS_EACH):
        free.put(first)

    def run(file):
        first = free.get()
        environment = {**os.environ, "DLOG_TEST_PORTS": f"{first}-{first + PORTS_EACH}"}
        command = [sys.executable, __file__, "--module", file.stem, *(["-k", word] if word else [])]
        ran = subprocess.run(command, env=environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, check=False)
        free.put(first)
        print(ran.stdout.decode(errors="replace"), end="", flush=True)
        return ran.returncode == 0

    with ThreadPoolExecutor(jobs) as pool:
        return all(list(pool.map(run, files)))


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("pattern")
    parser.add_argument("--jobs", type=int, default=1)
    parser.add_argument("--module", action="store_true", help="PATTERN is one module, which runs in this process")
    parser.add_argument("-k", dest="word", help="only the tests with this in their names")
    arguments = parser.parse_args()
    if arguments.module:
        return run_module(arguments.pattern, arguments.word)
    files = sorted(HERE.glob(f"*/{arguments.pattern}"))
    if not files:
        parser.error(f"no file matches {arguments.pattern}")
    return run_files(files, arguments.jobs, arguments.word)


if __name__ == "__main__":
    sys.exit(0 if main() else 1)
