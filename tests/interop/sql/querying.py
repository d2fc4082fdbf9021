"""What the tests of SQL share: a cluster, its command line, and `dlog sql serve`."""

import gzip
import json
import os
import shlex
import subprocess
import unittest
from pathlib import Path

import psycopg
from nodes import DLOG, Nodes, SecuredNodes, free_ports, until
from pyarrow import flight

SAMPLE = Path(__file__).resolve().parents[2] / "data/flights-20k.jsonl.gz"
# The long form has all flights.
FLIGHTS = Path(os.environ.get("DLOG_FLIGHTS") or SAMPLE)
# Joins that would run for days: one makes rows all the time, and the others never do.
ENDLESS = [
    "select sum(a.value * b.value) from range(1000000) a, range(100000000) b",
    "select count(*) from range(1000000) a join range(100000000) b on a.value * b.value < 0",
    "select 1 from range(1000000) a join range(100000000) b on a.value % 2 = b.value % 2 and a.value * b.value < 0",
]


def flights(file=SAMPLE):
    return gzip.decompress(file.read_bytes())


def lines(*values):
    return "".join((value if isinstance(value, str) else json.dumps(value)) + "\n" for value in values).encode()


def has_statement(process):
    """Whether a process has the threads of a running statement."""
    names = subprocess.run(f"cat /proc/{process.pid}/task/*/comm", shell=True, capture_output=True, text=True)
    return "statement" in names.stdout


def wait_until_busy(process):
    """Waits until a process has computed for another second, and so is past the planning."""

    def seconds():
        return int(Path(f"/proc/{process.pid}/stat").read_text().split()[13]) / os.sysconf("SC_CLK_TCK")

    before = seconds()
    until(lambda: seconds() > before + 1, "it computes")


class Server:
    """A running `dlog sql serve`."""

    def __init__(self, case, *flags):
        self.pg_port, self.flight_port = free_ports(2)
        self.log = case.folder / f"sql-{self.pg_port}.log"
        ports = f"--pg-listen 127.0.0.1:{self.pg_port} --flight-listen 127.0.0.1:{self.flight_port}"
        with open(self.log, "wb") as log:
            self.process = case.start(f"sql serve {ports}", *flags, stderr=log)
        until(lambda: "ready\n" in self.log.read_text() or self.process.poll() is not None, "ready", pause=0.02)
        assert self.process.poll() is None, self.log.read_text()

    def postgres(self, **options):
        return psycopg.connect(**{"host": "127.0.0.1", "port": self.pg_port, "user": "any", **options})

    def flight(self):
        return flight.FlightClient(f"grpc://127.0.0.1:{self.flight_port}")

    def stop(self):
        self.process.terminate()
        assert self.process.wait(60) == 0, self.log.read_text()


class Case(unittest.TestCase):
    """Has a cluster. Commands run in its folder, and as its admin if it is closed."""

    count, is_closed, flags = 1, False, ()

    @classmethod
    def setUpClass(cls):
        cls.nodes = SecuredNodes(cls.count, True, cls.flags) if cls.is_closed else Nodes(cls.count)
        cls.addClassCleanup(cls.nodes.stop)
        cls.folder = cls.nodes.folder
        login = str(cls.folder / "certs/admin.login") if cls.is_closed else ""
        own = {"DLOG_SERVER": cls.nodes.servers, "DLOG_LOGIN": login, "HOME": str(cls.folder), "TERM": "xterm"}
        cls.environment = {**cls.nodes.environment, **own}

    @classmethod
    def start(cls, line, *more, **options):
        process = subprocess.Popen([DLOG, *shlex.split(line), *more], env=cls.environment, cwd=cls.folder, **options)
        cls.addClassCleanup(process.wait)
        cls.addClassCleanup(process.kill)
        return process

    @classmethod
    def serve(cls, *flags):
        server = Server(cls, *flags)
        cls.addClassCleanup(server.stop)
        return server

    @classmethod
    def dlog(cls, line, *more, stdin=b"", code=0):
        """Returns standard output and standard error."""
        pipes = dict.fromkeys(["stdin", "stdout", "stderr"], subprocess.PIPE)
        process = cls.start(line, *more, **pipes)
        printed, said = (text.decode(errors="surrogateescape") for text in process.communicate(stdin, timeout=300))
        assert process.returncode == code, f"dlog {line} {more} ended with {process.returncode}: {said}"
        return printed, said

    @classmethod
    def topic(cls, name, records=b"", create="--partitions 1", produce=""):
        cls.dlog(f"topic create {name} {create} --timeout 60s")
        cls.dlog(f"produce {name} {produce} --timeout 60s", stdin=records)

    def rows(self, query, flags=""):
        printed, _ = self.dlog(f"sql -o json {flags}", stdin=query.encode())
        return [tuple(json.loads(line).values()) for line in printed.splitlines()]

    def failure(self, query, flags=""):
        return self.dlog(f"sql {flags}", stdin=query.encode(), code=1)[1]
