"""Other people's Kafka clients behind one face: what a test writes once runs with each of them."""

import asyncio
import contextlib
import os
import shutil
import subprocess
import sys
import tempfile
import uuid

import aiokafka
import confluent_kafka
import kafka

# How long a client may take for anything, in seconds: machines that run tests are slow.
TIMEOUT = 60


class Confluent:
    """confluent-kafka: librdkafka in its current version."""

    name = "confluent-kafka"
    codecs = ("none", "gzip", "snappy", "lz4", "zstd")

    def __init__(self, servers):
        self.servers = servers

    def write(self, topic, records, codec="none", acks="all", **options):
        """Sends (key, value, headers, time in ms or None) to partition 0, and returns the errors that were told."""
        errors = []
        producer = confluent_kafka.Producer(
            {"bootstrap.servers": self.servers, "compression.type": codec, "acks": acks, "linger.ms": 5, **options}
        )
        for key, value, headers, time in records:
            while True:
                try:
                    producer.produce(
                        topic,
                        value,
                        key,
                        partition=0,
                        headers=headers,
                        timestamp=time or 0,
                        on_delivery=lambda error, _: error and errors.append(str(error)),
                    )
                    break
                except BufferError:
                    producer.poll(0.1)
            producer.poll(0)
        left = producer.flush(TIMEOUT)
        return errors + [f"{left} records were not settled"] * bool(left)

    def read(self, topic, start, count):
        """`count` records of partition 0 from "earliest", "latest" less `count`, an offset, or (a time,)."""
        consumer = confluent_kafka.Consumer(
            {"bootstrap.servers": self.servers, "group.id": "unused", "enable.auto.commit": False}
        )
        place = confluent_kafka.TopicPartition(topic, 0)
        low, high = consumer.get_watermark_offsets(place, timeout=TIMEOUT)
        if isinstance(start, tuple):
            place = confluent_kafka.TopicPartition(topic, 0, start[0])
            start = consumer.offsets_for_times([place], timeout=TIMEOUT)[0].offset
        place.offset = {"earliest": low, "latest": high - count}.get(start, start)
        consumer.assign([place])
        found = []
        while len(found) < count:
            for message in consumer.consume(count - len(found), TIMEOUT):
                if message.error():
                    raise AssertionError(str(message.error()))
                found.append((message.offset(), message.key(), message.value(), message.headers() or []))
        consumer.close()
        return found


class Python:
    """kafka-python, written without librdkafka."""

    name = "kafka-python"
    codecs = ("none", "gzip", "snappy", "lz4", "zstd")

    def __init__(self, servers):
        self.servers = servers.split(",")

    def write(self, topic, records, codec="none", acks="all", **options):
        producer = kafka.KafkaProducer(
            bootstrap_servers=self.servers,
            compression_type=None if codec == "none" else codec,
            acks=acks if acks == "all" else int(acks),
            linger_ms=5,
            **options,
        )
        futures = [
            producer.send(topic, value, key, headers=headers, partition=0, timestamp_ms=time)
            for key, value, headers, time in records
        ]
        producer.flush(TIMEOUT)
        errors = [str(future.exception) for future in futures if not future.succeeded()]
        producer.close()
        return errors

    def read(self, topic, start, count):
        consumer = kafka.KafkaConsumer(bootstrap_servers=self.servers, consumer_timeout_ms=TIMEOUT * 1000)
        place = kafka.TopicPartition(topic, 0)
        consumer.assign([place])
        if isinstance(start, tuple):
            start = consumer.offsets_for_times({place: start[0]})[place].offset
        elif start == "earliest":
            start = consumer.beginning_offsets([place])[place]
        elif start == "latest":
            start = consumer.end_offsets([place])[place] - count
        consumer.seek(place, start)
        # The records second: else one more is waited for.
        records = [record for _, record in zip(range(count), consumer, strict=False)]
        consumer.close()
        return [(record.offset, record.key, record.value, list(record.headers)) for record in records]


class Aio:
    """aiokafka, for asyncio."""

    name = "aiokafka"
    codecs = ("none", "gzip", "snappy", "lz4", "zstd")

    def __init__(self, servers):
        self.servers = servers

    def write(self, topic, records, codec="none", acks="all", **options):
        return asyncio.run(self.writing(topic, records, codec, acks, options))

    async def writing(self, topic, records, codec, acks, options):
        producer = aiokafka.AIOKafkaProducer(
            bootstrap_servers=self.servers,
            compression_type=None if codec == "none" else codec,
            acks=acks if acks == "all" else int(acks),
            linger_ms=5,
            **options,
        )
        await producer.start()
        sent, records = [], iter(records)
        # In a thread, so that the producer goes on sending while it waits for the next record.
        while record := await asyncio.to_thread(next, records, None):
            key, value, headers, time = record
            sent.append(await producer.send(topic, value, key, partition=0, timestamp_ms=time, headers=headers))
        await producer.flush()
        results = await asyncio.gather(*sent, return_exceptions=True)
        await producer.stop()
        return [str(result) for result in results if isinstance(result, Exception)]

    def read(self, topic, start, count):
        return asyncio.run(self.reading(topic, start, count))

    async def reading(self, topic, start, count):
        consumer = aiokafka.AIOKafkaConsumer(bootstrap_servers=self.servers)
        await consumer.start()
        place = aiokafka.TopicPartition(topic, 0)
        consumer.assign([place])
        if isinstance(start, tuple):
            start = (await consumer.offsets_for_times({place: start[0]}))[place].offset
        elif start == "earliest":
            start = (await consumer.beginning_offsets([place]))[place]
        elif start == "latest":
            start = (await consumer.end_offsets([place]))[place] - count
        consumer.seek(place, start)
        found = []
        while len(found) < count:
            record = await asyncio.wait_for(consumer.getone(), TIMEOUT)
            found.append((record.offset, record.key, record.value, list(record.headers)))
        await consumer.stop()
        return found


class Kcat:
    """kcat of Debian: librdkafka 2.0.2, which lacks newer versions of most requests."""

    name = "kcat"
    codecs = ("none", "gzip", "snappy", "lz4", "zstd")

    def __init__(self, servers):
        self.servers = servers

    def run(self, *arguments, stdin=b""):
        command = ["kcat", "-b", self.servers, *arguments]
        ran = subprocess.run(command, input=stdin, capture_output=True, timeout=TIMEOUT, check=False)
        if ran.returncode != 0:
            raise AssertionError(f"{command}: {ran.stderr.decode(errors='replace')}")
        return ran.stdout

    def write(self, topic, records, codec="none", acks="all", **options):
        """All records get the headers of the first, and the present time: kcat can't do more."""
        records = list(records)
        lines = b"".join(key + b"\t" + value + b"\n" for key, value, _, _ in records)
        headers = [part for name, value in records[0][2] for part in ("-H", f"{name}={value.decode()}")]
        settings = [part for name, value in options.items() for part in ("-X", f"{name}={value}")]
        acks = {"all": "-1"}.get(acks, acks)
        with tempfile.NamedTemporaryFile(prefix=f"kcat.{uuid.uuid4()}.") as file:
            file.write(lines)
            file.flush()
            arguments = [
                "-P",
                "-t",
                topic,
                "-p",
                "0",
                "-K",
                "\t",
                "-z",
                codec,
                "-X",
                f"acks={acks}",
                *headers,
                *settings,
            ]
            self.run(*arguments, "-l", os.fspath(file.name))
        return []

    def read(self, topic, start, count):
        if isinstance(start, tuple):
            said = self.run("-Q", "-t", f"{topic}:0:{start[0]}").decode()
            start = int(said.split()[-1])
        start = {"earliest": "beginning", "latest": f"-{count}"}.get(start, str(start))
        said = self.run("-C", "-q", "-t", topic, "-p", "0", "-o", start, "-c", str(count), "-f", "%o\t%k\t%s\t%h\n")
        found = []
        for line in said.splitlines():
            offset, key, value, headers = line.split(b"\t")
            pairs = [pair.partition(b"=") for pair in headers.split(b",") if pair]
            found.append((int(offset), key, value, [(name.decode(), value) for name, _, value in pairs]))
        return found


def java_program(libraries, name):
    """The command that runs a program of this folder, which scripts/fetch/java-client.sh has compiled."""
    return ["java", "-XX:TieredStopAtLevel=1", "-cp", f"{libraries}:{libraries}/*", name]


class Program:
    """A client in a process of its own, with the arguments and lines of JavaClient.java."""

    codecs = ("none", "gzip", "snappy", "lz4", "zstd")
    program = ()

    def __init__(self, servers):
        self.servers = servers

    def command(self, *arguments):
        return [*self.program, *arguments, f"bootstrap.servers={self.servers}"]

    def start(self, *arguments):
        """A process that lives on, with pipes to it and from it."""
        return subprocess.Popen(self.command(*arguments), stdin=subprocess.PIPE, stdout=subprocess.PIPE)

    def run(self, *arguments, lines=()):
        """Gives it the lines as they come, and returns what it printed."""
        command = self.command(*arguments)
        with tempfile.TemporaryFile() as errors:
            with subprocess.Popen(command, 0, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=errors) as process:
                try:
                    with contextlib.suppress(BrokenPipeError):
                        process.stdin.writelines(lines)
                    printed, _ = process.communicate(timeout=10 * TIMEOUT)
                finally:
                    process.kill()
            if process.returncode != 0:
                errors.seek(0)
                raise AssertionError(f"{command}: {errors.read().decode(errors='replace')}")
        return printed

    def write(self, topic, records, codec="none", acks="all", **options):
        def line(key, value, headers, time):
            pairs = [name.encode() + b"=" + value for name, value in headers]
            return b"\t".join([str(time or 0).encode(), key, value, *pairs]) + b"\n"

        settings = [f"{name}={value}" for name, value in options.items()]
        lines = (line(*record) for record in records)
        # Without acks from all there is no idempotence, and the client wants to hear that.
        settings += [f"acks={acks}", f"compression.type={codec}", f"enable.idempotence={str(acks == 'all').lower()}"]
        return self.run("write", topic, *settings, lines=lines).decode().splitlines()

    def read(self, topic, start, count, *settings):
        start = f"@{start[0]}" if isinstance(start, tuple) else str(start)
        found = []
        for line in self.run("read", topic, start, str(count), *settings).splitlines():
            offset, key, value, *headers = line.split(b"\t")
            pairs = [header.partition(b"=") for header in headers]
            found.append((int(offset), key, value, [(name.decode(), value) for name, _, value in pairs]))
        return found


def program(name, command, **more):
    return type("Program", (Program,), {"name": name, "program": command, **more})


def java(libraries):
    """Kafka's own client, of the version that a folder holds."""
    return program(f"java-{os.path.basename(libraries)}", java_program(libraries, "JavaClient"), libraries=libraries)


ALL = tuple(client for client in (Confluent, Python, Aio, Kcat) if client is not Kcat or shutil.which("kcat"))
# Folders of Java's clients, with colons between: CI and the long tests bring them.
JAVA_CLIENTS = tuple(java(folder) for folder in os.environ.get("DLOG_JAVA_CLIENTS", "").split(":") if folder)
PROGRAMS = JAVA_CLIENTS
if rdkafka := os.environ.get("DLOG_RDKAFKA"):
    PROGRAMS += (program("rdkafka", [rdkafka]),)
if older := os.environ.get("DLOG_KAFKA_PYTHON_2"):
    script = os.path.join(os.path.dirname(__file__), "kafka_python_client.py")
    # With acks=0 it leaves its requests in a buffer, and doesn't write them to the socket.
    PROGRAMS += (program("kafka-python-2", [sys.executable, script, older], acks=("1", "all")),)
GO_CLIENTS = NODE_CLIENTS = ()
if go := os.environ.get("DLOG_KAFKA_GO"):
    GO_CLIENTS = tuple(
        program(name, [f"{go}/client", name], idempotent=name != "kafka-go")
        for name in ("franz-go", "sarama", "kafka-go")
    )
if modules := os.environ.get("DLOG_KAFKA_NODE"):
    script = os.path.join(os.path.dirname(__file__), "kafkajs_client.js")
    command = ["env", f"NODE_PATH={modules}", "node", script]
    NODE_CLIENTS = (program("kafkajs", command, codecs=("none", "gzip", "snappy", "lz4")),)
PROGRAMS += GO_CLIENTS + NODE_CLIENTS
ALL += PROGRAMS
