"""A cluster of real `dlog serve` processes on free ports of loopback, for as long as a test class runs."""

import itertools
import json
import os
import shutil
import socket
import subprocess
import tempfile
import time
import urllib.request
from pathlib import Path

# The binary under test.
DLOG = os.environ["DLOG_BIN"]
# How long a cluster may take to be ready, in seconds: machines that run tests are slow.
READY_WITHIN = 120
# The exit code of a command that is refused as unsafe.
UNSAFE = 11
# The ports of this process: run.py gives each test file its own, so none takes those of a stopped node.
PORTS = range(*map(int, os.environ.get("DLOG_TEST_PORTS", "8000-12000").split("-")))
NEXT_PORTS = itertools.cycle(PORTS)


def is_free(port):
    try:
        socket.create_server(("127.0.0.1", port)).close()
    except OSError:
        return False
    return True


def free_ports(count):
    """Ports that nobody has now."""
    ports = list(itertools.islice(filter(is_free, itertools.islice(NEXT_PORTS, len(PORTS))), count))
    assert len(ports) == count, f"fewer than {count} ports of {PORTS} are free"
    return ports


def until(holds, what, seconds=READY_WITHIN, pause=0.2):
    deadline = time.monotonic() + seconds
    while not holds():
        assert time.monotonic() < deadline, f"not in time: {what}"
        time.sleep(pause)


class Nodes:
    """Starts `count` nodes that form a cluster. `addresses` is where they answer clients, by name.

    `flags` gives a node's further flags by its name, and `environment` has further variables for all."""

    def __init__(self, count, flags=lambda name: (), environment=()):
        self.folder = Path(tempfile.mkdtemp(prefix="dlog-interop."))
        ports = free_ports(3 * count)
        names = [f"n{number + 1}" for number in range(count)]
        triples = {name: [f"127.0.0.1:{port}" for port in ports[3 * i : 3 * i + 3]] for i, name in enumerate(names)}
        members = ",".join(f"{name}={triple[1]}" for name, triple in triples.items())
        self.addresses, self.processes, self.commands, self.flags = {}, {}, {}, flags
        self.peers = ",".join(triple[1] for triple in triples.values())
        # What the shell that runs the tests has set for its own nodes is not for these.
        self.environment = {name: value for name, value in os.environ.items() if not name.startswith("DLOG_")}
        self.environment.update(environment)
        for name, triple in triples.items():
            self.add(name, *triple, "--initial-cluster", members)
        try:
            self.wait_until_ready()
        except BaseException:
            self.stop()
            raise

    def add(self, name, clients, peers, ops, *how):
        command = [DLOG, "serve", "--name", name, "--data-dir", self.folder / name, *how, *self.flags(name)]
        self.commands[name] = [*command, "--listen", clients, "--peer-listen", peers, "--ops-listen", ops]
        self.addresses[name] = clients
        self.start(name)

    def when_safe(self, *arguments):
        """Runs a command as soon as the cluster no longer refuses it as unsafe."""

        def done():
            command = [DLOG, *arguments, "--server", self.servers, "--timeout", f"{READY_WITHIN}s"]
            ran = subprocess.run(command, capture_output=True, check=False)
            assert ran.returncode in (0, UNSAFE), f"{arguments}: {ran.stderr.decode(errors='replace')}"
            return ran.returncode == 0

        until(done, " ".join(arguments))

    def replace(self, old, new):
        """Kills and removes a node, and waits until a new one with an empty directory has its replicas."""
        process = self.processes.pop(old)
        process.kill()
        process.wait()
        del self.addresses[old]
        self.when_safe("node", "remove", old, "--force")
        self.add(new, *(f"127.0.0.1:{port}" for port in free_ports(3)), "--join", self.peers)
        self.wait_until_ready()
        dlog(self.servers, "cluster", "health", "--wait", "--timeout", f"{READY_WITHIN}s")

    def start(self, name):
        with open(self.log(name), "wb") as log:
            self.processes[name] = subprocess.Popen(
                self.commands[name], stdin=subprocess.DEVNULL, stderr=log, stdout=log, env=self.environment
            )

    def kill(self, name):
        """Kills a node; returns its name."""
        self.processes[name].kill()
        self.processes[name].wait()
        return name

    def leader(self, topic):
        """Who leads partition 0 of a topic. Nobody does while a leadership moves, as it does after a node's start."""
        deadline = time.monotonic() + READY_WITHIN
        while not (name := json.loads(dlog(self.servers, "partition", "list", topic, "--output", "json"))[0]["leader"]):
            assert time.monotonic() < deadline, f"{topic} has no leader"
            time.sleep(0.05)
        return name

    def kill_leader(self, topic):
        """Kills who leads partition 0 of a topic; returns its name."""
        return self.kill(self.leader(topic))

    def start_again(self, name):
        self.start(name)
        self.wait_until_ready()

    def metrics(self, name):
        command = self.commands[name]
        with urllib.request.urlopen(f"http://{command[command.index('--ops-listen') + 1]}/metrics", timeout=60) as page:
            return page.read().decode()

    def log(self, name):
        return self.folder / f"{name}.log"

    def wait_until_ready(self):
        deadline = time.monotonic() + READY_WITHIN
        waiting = set(self.processes)
        while waiting:
            waiting -= {name for name in waiting if "ready" in self.log(name).read_text(errors="replace").splitlines()}
            ended = [name for name, process in self.processes.items() if process.poll() is not None]
            if ended or (waiting and time.monotonic() > deadline):
                logs = "\n".join(f"{name}: {self.log(name).read_text(errors='replace')}" for name in sorted(waiting))
                raise RuntimeError(f"not ready: {sorted(waiting)}, ended: {ended}\n{logs}")
            time.sleep(0.05)

    @property
    def servers(self):
        return ",".join(self.addresses.values())

    def stop(self):
        """Asks each node to stop, and says with which exit codes they did."""
        for process in self.processes.values():
            process.terminate()
        codes = {}
        for name, process in self.processes.items():
            try:
                codes[name] = process.wait(60)
            except subprocess.TimeoutExpired:
                process.kill()
                codes[name] = process.wait()
        shutil.rmtree(self.folder, ignore_errors=True)
        return codes


def new_certificates(folder, members="n1=127.0.0.1:10"):
    """Makes a CA and a certificate for each member. The default serves any server on loopback."""
    subprocess.run([DLOG, "cert", "new", folder, "--initial-cluster", members], check=True, capture_output=True)


class SecuredNodes(Nodes):
    """Nodes with a CA. Those that start while `with_certs` is set use it."""

    def __init__(self, count, with_certs, flags=()):
        self.with_certs = with_certs
        super().__init__(count, lambda name: flags)

    def start(self, name):
        certs, command = self.folder / "certs", self.commands[name]
        if not certs.exists():
            new_certificates(certs, command[command.index("--initial-cluster") + 1])
        if self.with_certs and "--certs" not in command:
            command += ["--certs", certs / name]
        super().start(name)

    def admin(self, line, stdin=b""):
        return dlog(self.servers, *line.split(), "--login", self.folder / "certs/admin.login", stdin=stdin).decode()

    def user(self, name, rights):
        """Makes a user, and returns its settings for librdkafka."""
        self.admin(f"user create {name} {rights} --save {self.folder}/{name}.login")
        return self.settings(name, "librdkafka")

    def settings(self, name, library):
        login = self.folder / f"{name}.login"
        return json.loads(dlog(self.servers, "login", "show", "--for", library, "-o", "json", "--login", login))

    def stop(self):
        """Also checks that only the login files have the secrets."""
        secrets = "\n".join(
            self.settings(login.stem, "grpc")["authorization"][-49:-6] for login in self.folder.glob("*.login")
        )
        for name in self.commands:
            if self.processes[name].poll() is None:
                (self.folder / f"{name}.metrics").write_text(self.metrics(name), encoding="utf-8")
        search = ["grep", "-rlaF", "--exclude=*.login", secrets, self.folder]
        found = secrets and subprocess.run(search, capture_output=True, check=False).stdout
        super().stop()
        assert not found, found


def dlog(servers, *arguments, stdin=b""):
    """Runs a verb of the command line against these servers; what it printed on standard output."""
    command = [DLOG, *arguments, "--server", servers]
    ran = subprocess.run(command, input=stdin, capture_output=True, timeout=120, check=False)
    if ran.returncode != 0:
        raise AssertionError(f"{command} ended with {ran.returncode}: {ran.stderr.decode(errors='replace')}")
    return ran.stdout


def records(servers, topic):
    """All records of a topic, as `dlog consume` prints them in JSON."""
    printed = dlog(servers, "consume", topic, "--format", "json", "--timeout", "60s")
    return [json.loads(line) for line in printed.splitlines()]
