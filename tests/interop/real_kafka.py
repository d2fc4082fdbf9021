"""Starts a Kafka broker and MirrorMaker 2. `stack` is an ExitStack, which ends them."""

import subprocess
from pathlib import Path

from nodes import free_ports, until

ROOT = Path(__file__).resolve().parents[2]


def start(stack, log, *command, env=None):
    with open(log, "ab") as file:
        process = subprocess.Popen(command, stdout=file, stderr=file, env=env)
    stack.callback(process.wait)
    stack.callback(process.kill)
    return process


def broker(stack, folder, *settings, listeners=(), env=None):
    """Returns its address without TLS, and those of `listeners`, such as SSL."""
    names = ("CONTROLLER", "PLAINTEXT", *listeners)
    ports, log = free_ports(len(names)), folder / "kafka.log"
    listen = ",".join(f"{name}://127.0.0.1:{port}" for name, port in zip(names, ports, strict=True))
    command = [ROOT / "scripts/kafka-broker.sh", folder / "kafka", str(ports[1]), str(ports[0]), f"listeners={listen}"]
    process = start(stack, log, *command, *settings, env=env)
    until(lambda: "Kafka Server started" in log.read_text() or process.poll(), "Kafka starts", 300)
    assert process.poll() is None, log.read_text()
    return [f"127.0.0.1:{port}" for port in ports[1:]]


def mirror_maker(stack, folder, old, new, *settings, env=None):
    """With the manual's properties, and these further ones."""
    properties = (ROOT / "docs/examples/kafka/mirror-maker.properties").read_text()
    file = folder / "mirror-maker.properties"
    file.write_text(properties.replace("old-kafka:9092", old).replace("127.0.0.1:7411", new) + "\n".join(settings))
    jars, parts = ROOT / "target/kafka/mirror", [f"org.apache.kafka:connect-{it}:4.3.0" for it in ("mirror", "runtime")]
    subprocess.run([ROOT / "scripts/jars.sh", jars, *parts, "org.slf4j:slf4j-simple:1.7.36"], check=True)
    java = ("java", "-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", f"{jars}/*")
    main = ("-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "org.apache.kafka.connect.mirror.MirrorMaker")
    return start(stack, folder / "mirror-maker.log", *java, *main, file, "--clusters", "dlog", env=env)
