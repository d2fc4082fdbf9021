"""A cluster, and timed calls to it through each interface."""

import functools
import http.client
import json
import os
import re
import shlex
import ssl
import subprocess
import tempfile
import time
from collections import defaultdict
from pathlib import Path
from typing import NamedTuple

import grpc
from differential import build
from differential.codec import Schemas
from differential.wire import Connection, request
from google.protobuf import descriptor_pb2, descriptor_pool, json_format, message_factory
from grpc_tools import protoc
from nodes import DLOG, Nodes, SecuredNodes

ROOT = Path(__file__).parents[4]
# The goals for ten times the items: of an operation on one of them, and on all.
ONE, ALL = 2, 12
# What a node does just after its answer counts too.
SETTLING_SECONDS = 0.004
MEMBER_ID_REQUIRED = 79


class Cost(NamedTuple):
    nodes_ms: float
    command_ms: float
    # By how much a node grew, or the command's peak if that is more.
    mib: float


class Topic(NamedTuple):
    name: str
    id: object


@functools.cache
def schemas():
    folder = ROOT / "target/kafka/4.4.0"
    subprocess.run([ROOT / "scripts/fetch/jars.sh", folder, "org.apache.kafka:kafka-clients:4.4.0"], check=True)
    return Schemas(next(folder.glob("kafka-clients-*.jar")))


@functools.cache
def grpc_methods():
    """The methods for clients, by names like `Admin.ListTopics`."""
    protos = ROOT / "dlog-protocol/proto"
    with tempfile.NamedTemporaryFile() as compiled:
        sources = map(str, protos.glob("dlog/v1/*.proto"))
        assert protoc.main(["protoc", f"-I{protos}", "--include_imports", f"-o{compiled.name}", *sources]) == 0
        files = descriptor_pb2.FileDescriptorSet.FromString(compiled.read()).file
    pool = descriptor_pool.DescriptorPool()
    for file in files:
        pool.Add(file)
    services = [one for file in files for one in pool.FindFileByName(file.name).services_by_name.values()]
    services = [one for one in services if not one.name.endswith("Peer")]
    return {f"{service.name}.{method.name}": method for service in services for method in service.methods}


def error_codes(answer):
    if isinstance(answer, dict):
        own = {code for name, code in answer.items() if name.endswith("ErrorCode")}
        return own.union(*map(error_codes, answer.values()))
    return set().union(*map(error_codes, answer)) if isinstance(answer, list) else set()


def status_mib(pid, name):
    return int(re.search(rf"{name}:\s+(\d+)", Path(f"/proc/{pid}/status").read_text())[1]) / 1024


def cpu_ms(pid):
    # Linux numbers the CPU clock of a process like this. It is far finer than the ticks in /proc.
    return 1000 * time.clock_gettime(~pid << 3 | 2)


class World:
    """`one` and `all` time their calls against that goal, and `quiet` doesn't time them.

    A text of a call may have `{name}` for one of `values`. That keeps the call's label the same in all rounds."""

    def __init__(self, size, nodes=1, is_closed=False, flags=lambda name: ()):
        self.size, self.costs, self.failures = size, defaultdict(list), {}
        self.nodes = SecuredNodes(nodes, with_certs=True) if is_closed else Nodes(nodes, flags)
        self.folder, self.address = self.nodes.folder, self.nodes.addresses["n1"]
        self.values = {"size": size, "round": 0}
        self.environment = self.nodes.environment | {"DLOG_SERVER": self.nodes.servers}
        self.one, self.all, self.quiet = Calls(self, ONE), Calls(self, ALL), Calls(self, None)
        self.tls, self.token, self.others = None, None, []
        if is_closed:
            self.environment["DLOG_LOGIN"] = str(self.folder / "certs/admin.login")
            self.token = self.nodes.user("ops", "--role admin")["sasl.password"]
            self.tls = ssl.create_default_context(cafile=self.folder / "certs/ca.crt")
        self.connect()

    def connect(self):
        options = [("grpc.max_receive_message_length", -1)]
        if self.tls:
            trusted = grpc.ssl_channel_credentials((self.folder / "certs/ca.crt").read_bytes())
            self.channel = grpc.secure_channel(self.address, trusted, options)
            self.web = http.client.HTTPSConnection(self.address, context=self.tls)
        else:
            self.channel = grpc.insecure_channel(self.address, options)
            self.web = http.client.HTTPConnection(self.address)
        self.kafka = self.kafka_connection()
        own = self.kafka.send(request("ApiVersions"), 0)()["ApiKeys"]
        self.versions = {schemas().names[one["ApiKey"]]: one["MaxVersion"] for one in own}
        if self.token:
            self.log_in(self.quiet)

    def kafka_connection(self):
        return Connection(schemas(), int(self.address.split(":")[1]), self.tls)

    def log_in(self, calls):
        self.kafka = self.kafka_connection()
        calls.kafka(request("SaslHandshake", Mechanism="PLAIN"))
        calls.kafka(request("SaslAuthenticate", AuthBytes=f"\0ops\0{self.token}".encode()))

    def topic(self, name):
        return Topic(name, self.quiet.kafka(build.metadata(name))["Topics"][0]["TopicId"])

    def pipelined(self, requests):
        """Sends many requests without timing them, and returns their answers."""
        requests, answers = list(requests), []
        for first in range(0, len(requests), 50):
            sent = [self.kafka.send(one, self.versions[one.api]) for one in requests[first : first + 50]]
            answers += [answer() for answer in sent]
        assert error_codes(answers) <= {0, MEMBER_ID_REQUIRED}, (requests[0].api, error_codes(answers))
        return answers

    def write(self, name, lines):
        (self.folder / name).write_text("".join(f"{line}\n" for line in lines), encoding="utf-8")

    def add_cluster(self):
        """Starts another node, whose CPU time counts too, and returns its address."""
        self.others.append(Nodes(1))
        return self.others[-1].servers

    def pids(self):
        processes = [one for nodes in [self.nodes, *self.others] for one in nodes.processes.values()]
        return [process.pid for process in processes if process.poll() is None]

    def stop_first(self):
        self.nodes.processes["n1"].terminate()
        self.nodes.processes["n1"].wait()

    def restart(self):
        self.stop_first()
        self.nodes.start_again("n1")
        self.quiet.command("cluster health --wait")
        pid = self.nodes.processes["n1"].pid
        self.costs["command", "serve", "", ALL].append(Cost(cpu_ms(pid), 0, status_mib(pid, "VmHWM")))
        self.connect()

    def stop(self):
        for nodes in [self.nodes, *self.others]:
            for name in nodes.processes:
                nodes.kill(name)
            nodes.stop()


class Calls:
    def __init__(self, world, goal):
        self.world, self.goal = world, goal

    def timed(self, interface, name, note, call):
        """`call` returns its answer, and a command's use of resources. A failure is noted, and answers `None`."""
        world, key = self.world, (interface, name, note, self.goal)
        if not self.goal:
            return call()[0]
        pids = world.pids()
        for pid in pids:
            # This resets the peak.
            Path(f"/proc/{pid}/clear_refs").write_text("5")
        resident, before = [status_mib(pid, "VmRSS") for pid in pids], sum(map(cpu_ms, pids))
        try:
            answer, usage = call()
        except (AssertionError, grpc.RpcError) as error:
            world.failures[key] = " ".join(str(error).split())[:300]
            return None
        time.sleep(SETTLING_SECONDS)
        nodes_ms = sum(map(cpu_ms, pids)) - before
        grown = [status_mib(pid, "VmHWM") - mib for pid, mib in zip(pids, resident, strict=True)]
        command_ms, command_mib = usage or (0, 0)
        world.costs[key].append(Cost(nodes_ms, command_ms, max(*grown, command_mib, 0)))
        return answer

    def command(self, line, stdin=b"", codes=(0,)):
        """Returns the command's output."""
        world = self.world

        def run():
            words = shlex.split(line.format(**world.values))
            patience = [] if words[0] in ("inspect", "verify", "key") or "recover" in words else ["--timeout=5m"]
            (world.folder / "in").write_bytes(stdin)
            files = [open(world.folder / name, mode) for name, mode in [("in", "rb"), ("out", "wb"), ("err", "wb")]]
            # A child of this large process would count its memory.
            measured = ["/usr/bin/time", "-q", "-o", "peak", "-f", "%M", DLOG, *patience, *words]
            streams = dict(zip(["stdin", "stdout", "stderr"], files, strict=True))
            child = subprocess.Popen(measured, cwd=world.folder, env=world.environment, **streams)
            _, status, usage = os.wait4(child.pid, 0)
            child.returncode = os.waitstatus_to_exitcode(status)
            for file in files:
                file.close()
            assert child.returncode in codes, f"{line}: {(world.folder / 'err').read_text()}"
            peak = int((world.folder / "peak").read_text()) / 1024
            return (world.folder / "out").read_bytes(), (1000 * (usage.ru_utime + usage.ru_stime), peak)

        return self.timed("command", line, "", run)

    def http(self, line, body=None, note=""):
        """`line` has a method and a path below `/v1/`, or one from the root. Returns the answer, parsed if JSON."""
        world = self.world

        def ask():
            method, path = line.format(**world.values).split()
            headers = {"Authorization": f"Bearer {world.token}"} if world.token else {}
            is_json = isinstance(body, dict | list)
            headers["Content-Type"] = "application/json" if is_json else "text/plain"
            path = path if path.startswith("/") else f"/v1/{path}"
            try:
                world.web.request(method, path, json.dumps(body) if is_json else body, headers)
                answer = world.web.getresponse()
            except ConnectionError:
                # The node closes idle connections.
                world.web.close()
                world.web.request(method, path, json.dumps(body) if is_json else body, headers)
                answer = world.web.getresponse()
            data = answer.read()
            assert answer.status < 300, f"{line}: {answer.status} {data[:300]}"
            return json.loads(data) if answer.getheader("content-type", "").endswith("/json") else data, None

        return self.timed("HTTP", line, note, ask)

    def grpc(self, name, note="", /, **fields):
        """`fields` are those of the request in JSON. A stream gets one message; its last answer is returned."""
        world, method = self.world, grpc_methods()[name]
        asked, answered = map(message_factory.GetMessageClass, [method.input_type, method.output_type])
        message = json_format.ParseDict(fields, asked())
        kind = "_".join("stream" if it else "unary" for it in [method.client_streaming, method.server_streaming])
        path = f"/{method.containing_service.full_name}/{method.name}"
        call = getattr(world.channel, kind)(path, asked.SerializeToString, answered.FromString)
        login = [("authorization", f"Bearer {world.token}")] if world.token else []

        def ask():
            answer = call(iter([message]) if method.client_streaming else message, metadata=login, timeout=300)
            return [None, *answer][-1] if method.server_streaming else answer, None

        return self.timed("gRPC", name, note, ask)

    def kafka(self, asked, note="", version=None, codes=()):
        def ask():
            answer = self.world.kafka.send(asked, version or self.world.versions[asked.api])()
            assert error_codes(answer) <= {0, *codes}, f"{asked.api}: {error_codes(answer)} in {str(answer)[:200]}"
            return answer, None

        return self.timed("Kafka", asked.api, note, ask)
