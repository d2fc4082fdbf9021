"""Measures Avro and Protobuf beside confluent-kafka: `make bench SUITE=schemas`. DLOG_FLIGHTS names all flights.

Each side is a process that turns JSON lines into records, or records into JSON lines.
"""

import contextlib
import datetime
import gzip
import json
import os
import shutil
import statistics
import subprocess
import sys
import time
from pathlib import Path

import serializers
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.schema_registry import SchemaRegistryClient
from google.protobuf import json_format
from nodes import DLOG, Nodes, dlog
from registry import FLIGHT_AVRO, FLIGHT_PROTOBUF, Registry

ROUNDS = 3
QUERY = "select origin, avg(dep_delay) from {} group by 1"


def python_side(verb, kind, topic, servers, url, folder, count):
    """What a program with confluent-kafka does for `dlog produce --schema` or `dlog consume --decode`."""
    client, context, conf = SchemaRegistryClient({"url": url}), serializers.context(topic), serializers.BY_TOPIC
    if kind == "avro":
        encode = serializers.AvroSerializer(client, FLIGHT_AVRO, conf=conf)
        decode = serializers.AvroDeserializer(client, conf=conf)

        def parse(line):
            flight = json.loads(line)
            flight["time"] = datetime.datetime.fromisoformat(flight["time"])
            return flight

        def show(flight):
            return json.dumps(flight, default=datetime.datetime.isoformat)
    else:
        sys.path.insert(0, folder)
        message = __import__("flight_pb2").Flight
        encode = serializers.ProtobufSerializer(message, client, conf)
        decode = serializers.ProtobufDeserializer(message, conf)

        def parse(line):
            return json_format.Parse(line, message())

        def show(flight):
            return json.dumps(json_format.MessageToDict(flight, preserving_proto_field_name=True))

    if verb == "produce":
        producer = Producer({"bootstrap.servers": servers, "queue.buffering.max.messages": 0})
        for line in sys.stdin:
            producer.produce(topic, encode(parse(line), context))
        assert producer.flush(60) == 0
        return
    consumer = Consumer({"bootstrap.servers": servers, "group.id": "none", "fetch.queue.backoff.ms": 10})
    consumer.assign([TopicPartition(topic, 0, 0)])
    left = int(count)
    while left:
        messages = consumer.consume(min(left, 1000), 60)
        sys.stdout.write("".join(show(decode(message.value(), context)) + "\n" for message in messages))
        left -= len(messages)


def main(stack):
    nodes = Nodes(3)
    stack.callback(nodes.stop)
    registry = Registry(nodes.servers)
    stack.callback(registry.stop)
    lines = gzip.decompress(Path(os.environ["DLOG_FLIGHTS"]).read_bytes())
    source, sink, count = nodes.folder / "in.jsonl", nodes.folder / "out.jsonl", lines.count(b"\n")
    source.write_bytes(lines)
    serializers.compile_protos(nodes.folder, flight=FLIGHT_PROTOBUF)
    dlog(nodes.servers, "topic", "create", "_schemas", "json", "avro", "protobuf", "avro.py", "protobuf.py")

    def seconds(*command, printed=None):
        with open(source, "rb") as stdin, open(sink, "wb") as stdout:
            began = time.monotonic()
            ran = subprocess.run(command, stdin=stdin, stdout=stdout, stderr=subprocess.PIPE, check=False)
            took = time.monotonic() - began
        assert ran.returncode == 0 and printed in (None, sink.read_bytes().count(b"\n")), ran.stderr
        return took

    print("| Flights a second | dlog | Python | Ratio |\n|---|---|---|---|")
    for kind, schema in ("avro", FLIGHT_AVRO), ("protobuf", FLIGHT_PROTOBUF):
        registry.register(f"{kind}-value", schema, kind.upper())
        for verb, flags in ("produce", ["--schema", f"{kind}-value"]), ("consume", ["--decode"]):
            printed = count if verb == "consume" else 0
            ours = seconds(DLOG, verb, kind, *flags, "-s", nodes.servers, printed=printed)
            arguments = verb, kind, f"{kind}.py", nodes.servers, registry.url, nodes.folder, str(count)
            theirs = seconds(sys.executable, __file__, *arguments, printed=printed)
            figures = f"{count / ours:,.0f} | {count / theirs:,.0f} | {theirs / ours:.1f}"
            print(f"| `{verb}`, {kind.capitalize()} | {figures} |", flush=True)
    if not shutil.which("dlog-sql"):
        print("SQL is left out, since no dlog-sql is in PATH")
        return
    seconds(DLOG, "produce", "json", "-s", nodes.servers)
    for topic in "json", "avro", "protobuf":
        times = [seconds(DLOG, "sql", "--decode", QUERY.format(topic), "-s", nodes.servers) for _ in range(ROUNDS)]
        print(f"{QUERY.format(topic)}: {statistics.median(times):.2f} s", flush=True)


if __name__ == "__main__":
    if sys.argv[1:]:
        python_side(*sys.argv[1:])
    else:
        with contextlib.ExitStack() as all_started:
            main(all_started)
