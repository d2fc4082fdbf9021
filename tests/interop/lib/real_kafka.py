"""Starts Kafka brokers and MirrorMaker 2. `stack` is an ExitStack, which ends them."""

import socket
import struct
import subprocess
from pathlib import Path

from nodes import free_ports, until

ROOT = Path(__file__).resolve().parents[3]
JAVA = ("java", "-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1")


def start(stack, log, *command, env=None):
    with open(log, "ab") as file:
        process = subprocess.Popen(command, stdout=file, stderr=file, env=env)
    stack.callback(process.wait)
    stack.callback(process.kill)
    return process


def wait_for_start(process, log, line):
    until(lambda: line in log.read_text() or process.poll(), "Kafka starts", 300)
    assert process.poll() is None, log.read_text()


def broker(stack, folder, *settings, listeners=(), advertised=None, env=None):
    """Returns its address without TLS, and those of `listeners`, such as SSL. `advertised` has other ports."""
    names = ("CONTROLLER", "PLAINTEXT", *listeners)
    ports, log = free_ports(len(names)), folder / "kafka.log"
    listen = ",".join(f"{name}://127.0.0.1:{port}" for name, port in zip(names, ports, strict=True))
    command = [
        ROOT / "scripts/fetch/kafka-broker.sh",
        folder / "kafka",
        str(ports[1]),
        str(ports[0]),
        f"listeners={listen}",
    ]
    if advertised:
        told = {**dict(zip(names[1:], ports[1:], strict=True)), **advertised}
        command.append("advertised.listeners=" + ",".join(f"{name}://127.0.0.1:{port}" for name, port in told.items()))
    process = start(stack, log, *command, *settings, env=env)
    wait_for_start(process, log, "Kafka Server started")
    return [f"127.0.0.1:{port}" for port in ports[1:]]


def text(value):
    return struct.pack(">h", len(value.encode())) + value.encode()


def ask(address, key, version, body):
    """A request that librdkafka can't send. Returns the answer's body."""
    message = struct.pack(">hhi", key, version, 1) + text("test") + body
    with socket.create_connection(address.split(":"), 60) as connection, connection.makefile("rb") as stream:
        connection.sendall(struct.pack(">i", len(message)) + message)
        return stream.read(int.from_bytes(stream.read(4), "big"))[4:]


def set_quota(address, kind, name, **rates):
    changes = b"".join(text(key) + struct.pack(">d?", rate, False) for key, rate in rates.items())
    body = struct.pack(">ii", 1, 1) + text(kind) + text(name) + struct.pack(">i", len(rates)) + changes + b"\0"
    assert ask(address, 49, 0, body)[8:10] == b"\0\0"


def set_for_group(address: str, group: str, key: str, value: str) -> None:
    body = struct.pack(">ib", 1, 32) + text(group) + struct.pack(">i", 1) + text(key) + b"\0" + text(value) + b"\0"
    assert ask(address, 44, 0, body)[8:10] == b"\0\0"


def commit(address, group, topic, partition, offset):
    """For a single broker. The group may have the empty name."""
    ask(address, 10, 0, text(group))
    body = text(group) + struct.pack(">i", -1) + text("") + struct.pack(">qi", -1, 1) + text(topic)
    body += struct.pack(">iiq", 1, partition, offset) + text("")
    until(lambda: ask(address, 8, 2, body).endswith(b"\0\0"), "the offset is committed")


class WithZooKeeper:
    """Three brokers of a version before 4.0, with the ids 0 to 2."""

    SETTINGS = (
        "zookeeper.session.timeout.ms=6000",
        "zookeeper.connection.timeout.ms=60000",
        "offsets.topic.num.partitions=3",
        "transaction.state.log.num.partitions=1",
        "group.initial.rebalance.delay.ms=0",
        "log.cleaner.dedupe.buffer.size=8388608",
        "auto.create.topics.enable=false",
    )

    def __init__(self, stack, folder, version, *settings):
        jars = ROOT / f"target/kafka/broker-{version}"
        wanted = f"org.apache.kafka:kafka_2.12:{version}", "org.slf4j:slf4j-simple:1.7.36"
        # The client of ZooKeeper 3.4 can't connect on Java 14 and later.
        wanted += ("org.apache.zookeeper:zookeeper:3.5.9",) * version.startswith("2.")
        subprocess.run([ROOT / "scripts/fetch/jars.sh", jars, *wanted], check=True)
        # ZooKeeper brings a logger that prints nothing, and the first one counts.
        self.java = (*JAVA, "-cp", f"{jars}/slf4j-simple-1.7.36.jar:{jars}/*")
        self.stack, self.folder, self.processes = stack, folder, {}
        *ports, keeper = free_ports(4)
        self.servers = ",".join(f"127.0.0.1:{port}" for port in ports)
        config = folder / "zoo.cfg"
        config.write_text(f"dataDir={folder}/zoo\nclientPortAddress=127.0.0.1\nclientPort={keeper}\ntickTime=1000\n")
        main = "-Dzookeeper.admin.enableServer=false", "org.apache.zookeeper.server.ZooKeeperServerMain"
        start(stack, folder / "zoo.log", *self.java, *main, config)
        for number, port in enumerate(ports):
            own = f"broker.id={number}", f"log.dirs={folder}/kafka{number}/data"
            own += f"listeners=PLAINTEXT://127.0.0.1:{port}", f"zookeeper.connect=127.0.0.1:{keeper}"
            (folder / f"kafka{number}.properties").write_text("\n".join((*own, *self.SETTINGS, *settings)))
            self.start(number)

    def start(self, number):
        log = self.folder / f"kafka{number}.log"
        log.unlink(missing_ok=True)
        process = start(self.stack, log, *self.java, "kafka.Kafka", log.with_suffix(".properties"))
        wait_for_start(process, log, f"[KafkaServer id={number}] started")
        self.processes[number] = process


def mirror_maker(stack, folder, old, new, *settings, env=None):
    """With the manual's properties, and these further ones."""
    properties = (ROOT / "docs/examples/kafka/mirror-maker.properties").read_text()
    file = folder / "mirror-maker.properties"
    file.write_text(properties.replace("old-kafka:9092", old).replace("127.0.0.1:7411", new) + "\n".join(settings))
    jars, parts = ROOT / "target/kafka/mirror", [f"org.apache.kafka:connect-{it}:4.4.0" for it in ("mirror", "runtime")]
    subprocess.run([ROOT / "scripts/fetch/jars.sh", jars, *parts, "org.slf4j:slf4j-simple:1.7.36"], check=True)
    java = (*JAVA, "-cp", f"{jars}/*")
    main = ("-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "org.apache.kafka.connect.mirror.MirrorMaker")
    return start(stack, folder / "mirror-maker.log", *java, *main, file, "--clusters", "dlog", env=env)
