"""The clusters under comparison. Each setup starts Kafka and dlog with settings that mean the same."""

import contextlib
import itertools
import json
import shutil
import ssl
import subprocess
import tempfile
import threading
from pathlib import Path
from typing import NamedTuple

from nodes import Nodes, dlog, free_ports, new_certificates

from .wire import Connection, request, until

BROKER = Path(__file__).resolve().parents[3] / "scripts/fetch/kafka-broker.sh"
# The users of a secure cluster. The first may do everything, the others nothing.
USERS = ADMIN, _, _ = "root", "alice", "bob"


class Setup(NamedTuple):
    nodes: int = 1
    is_secure: bool = False
    creates_topics: bool = False
    # How many scenarios run at once. Grants and quotas are shared by all.
    jobs: int = 4


SETUPS = {
    "plain": Setup(),
    "secure": Setup(is_secure=True, jobs=1),
    "auto-create": Setup(creates_topics=True),
    "three": Setup(nodes=3, jobs=2),
}


class Cluster:
    """`ports` has the port of each node, by its broker id."""

    tls = passwords = None
    is_kafka = False

    def connect(self, node=1, user=ADMIN):
        """A connection, logged in if the cluster is secure and `user` is given."""
        connection = Connection(self.schemas, self.ports[node], self.tls)
        if self.passwords and user:
            connection.send(request("SaslHandshake", Mechanism="PLAIN"), 1)()
            login = request("SaslAuthenticate", AuthBytes=f"\0{user}\0{self.passwords[user]}".encode())
            assert connection.send(login, 2)()["ErrorCode"] == 0, f"{user} can't log in"
        return connection

    def prepare(self):
        """Learns the versions, and waits for what a new cluster creates on first use."""
        self.marks, self.lock = itertools.count(10**9), threading.Lock()
        self.own = {node: self.connect(node) for node in self.ports}

        def ask(api, version, **fields):
            return self.own[1].send(request(api, **fields), version)()

        keys = ask("ApiVersions", 0)["ApiKeys"]
        self.versions = {self.schemas.names[k["ApiKey"]]: range(k["MinVersion"], k["MaxVersion"] + 1) for k in keys}
        until(lambda: len(ask("Metadata", 1, Topics=[])["Brokers"]) == len(self.ports), "all nodes")
        ask("CreateTopics", 4, Topics=[{"Name": "marks", "NumPartitions": 1, "ReplicationFactor": 1}])
        until(lambda: ask("InitProducerId", 0, TransactionalId=None)["ErrorCode"] == 0, "producer ids")
        until(lambda: ask("FindCoordinator", 0, Key="any")["ErrorCode"] == 0, "a coordinator")
        for connection in self.own.values():
            until(lambda: connection.send(request("ListGroups"), 0)()["ErrorCode"] == 0, "all coordinators")

        def coordinates_transactions():
            found = ask("FindCoordinator", 1, Key="any", KeyType=1)
            init = request("InitProducerId", TransactionalId="any", TransactionTimeoutMs=1000)
            return found["ErrorCode"] == 0 and self.own[found["NodeId"]].send(init, 0)()["ErrorCode"] == 0

        until(coordinates_transactions, "a coordinator of transactions")

    def settle(self):
        """Waits until all nodes act on all changes of metadata so far, by following a later change."""
        topic = {"ResourceType": 2, "ResourceName": "marks"}
        describe = request("DescribeConfigs", Resources=[topic | {"ConfigurationKeys": ["retention.ms"]}])

        def shows(connection, mark):
            return mark in [config["Value"] for config in connection.send(describe, 1)()["Results"][0]["Configs"]]

        # Kafka shows a change before it has acted on it, but acts on it before it shows the next.
        with self.lock:
            for mark in map(str, itertools.islice(self.marks, 2)):
                change = topic | {"Configs": [{"Name": "retention.ms", "Value": mark}]}
                self.own[1].send(request("IncrementalAlterConfigs", Resources=[change]), 0)()
                for connection in self.own.values():
                    until(lambda: shows(connection, mark), "a change of metadata")


class Kafka(Cluster):
    is_kafka = True

    def __init__(self, schemas, setup, stack):
        self.schemas, self.brokers = schemas, []
        folder = Path(tempfile.mkdtemp(prefix="dlog-differential."))
        stack.callback(shutil.rmtree, folder, ignore_errors=True)
        controller, inner, *ports = free_ports(2 + setup.nodes)
        self.ports = dict(enumerate(ports, 1))
        for node, port in self.ports.items():
            settings = [
                f"auto.create.topics.enable={setup.creates_topics}",
                f"default.replication.factor={setup.nodes}",
                "auto.leader.rebalance.enable=false",
                "log.cleaner.backoff.ms=500",
                "transaction.abort.timed.out.transaction.cleanup.interval.ms=100",
            ]
            if node > 1:
                settings += ["process.roles=broker", f"node.id={node}", f"listeners=PLAINTEXT://127.0.0.1:{port}"]
            if setup.is_secure:
                settings += self.secure(port, inner, controller)
            log = folder / f"{node}.log"
            with log.open("wb") as output:
                command = [BROKER, folder / str(node), str(port), str(controller), *settings]
                process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output, stderr=output)
            stack.callback(process.wait)
            stack.callback(process.kill)
            self.brokers.append((process, log))

    def secure(self, port, inner, controller):
        self.passwords = {user: f"password-of-{user}" for user in USERS}
        users = " ".join(f'user_{user}="{password}"' for user, password in self.passwords.items())
        scram = "org.apache.kafka.common.security.scram.ScramLoginModule required;"
        listeners = {"SASL_PLAINTEXT": port, "PLAINTEXT": inner, "CONTROLLER": controller}
        return [
            "listeners=" + ",".join(f"{name}://127.0.0.1:{port}" for name, port in listeners.items()),
            "listener.security.protocol.map=SASL_PLAINTEXT:SASL_PLAINTEXT,PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT",
            "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512",
            *(f"listener.name.sasl_plaintext.scram-sha-{bits}.sasl.jaas.config={scram}" for bits in (256, 512)),
            "listener.name.sasl_plaintext.plain.sasl.jaas.config="
            f"org.apache.kafka.common.security.plain.PlainLoginModule required {users};",
            "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            f"super.users=User:{ADMIN};User:ANONYMOUS",
        ]

    def prepare(self):
        for process, log in self.brokers:
            until(lambda: process.poll() is not None or "Kafka Server started" in log.read_text(), "Kafka's start")
            assert process.poll() is None, f"Kafka has ended:\n{log.read_text()}"
        super().prepare()


class SetUpNodes(Nodes):
    def __init__(self, setup):
        self.setup = setup
        super().__init__(setup.nodes)

    def start(self, name):
        certs, command = self.folder / "certs", self.commands[name]
        if self.setup.is_secure:
            members = command[command.index("--initial-cluster") + 1]
            new_certificates(certs, members)
            command += ["--certs", certs / name]
        command += ["--auto-create-topics"] * self.setup.creates_topics
        super().start(name)


class Dlog(Cluster):
    def __init__(self, schemas, setup, stack):
        self.schemas, self.nodes = schemas, SetUpNodes(setup)
        stack.callback(self.nodes.stop)
        ports = [int(address.split(":")[1]) for address in self.nodes.addresses.values()]
        self.ports = dict(enumerate(ports, 1))
        if setup.is_secure:
            self.tls = ssl.create_default_context(cafile=self.nodes.folder / "certs/n1/ca.crt")
            self.passwords = {user: self.create_user(user) for user in USERS}

    def create_user(self, user):
        servers, login = self.nodes.servers, self.nodes.folder / f"{user}.login"
        role = ["--role", "admin"] * (user == ADMIN)
        dlog(servers, "user", "create", user, *role, "--save", login, "--login", login.parent / "certs/admin.login")
        shown = dlog(servers, "login", "show", "--for", "librdkafka", "-o", "json", "--login", login)
        return json.loads(shown)["sasl.password"]

    def settle(self):
        # A node has applied a change when it answers.
        if len(self.ports) > 1:
            super().settle()


@contextlib.contextmanager
def started(schemas, setup):
    """Kafka and dlog, ready for scenarios."""
    with contextlib.ExitStack() as stack:
        clusters = Kafka(schemas, setup, stack), Dlog(schemas, setup, stack)
        for cluster in reversed(clusters):
            cluster.prepare()
        yield clusters
