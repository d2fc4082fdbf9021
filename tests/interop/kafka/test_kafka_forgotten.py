"""Long-lived producers go on after so many short-lived ones that the partition has forgotten them."""

import asyncio
import os
import socket
import struct
import subprocess
import time
import unittest
from pathlib import Path

import aiokafka
import confluent_kafka
import kafka
import nodes
from kafka.record.default_records import DefaultRecordBatchBuilder
from kafka_clients import TIMEOUT
from real_kafka import text

# A partition remembers 10,000.
SHORT_LIVED = 10_100
AT_ONCE = 100


def first_request(producer_id):
    builder = DefaultRecordBatchBuilder(2, 0, False, producer_id, 0, 0, 1000)
    builder.append(0, int(time.time() * 1000), None, b"short", [])
    batch = bytes(builder.build())
    header = struct.pack(">hhi", 0, 7, 1) + text("test")
    body = struct.pack(">hhii", -1, -1, 60_000, 1) + text("t") + struct.pack(">iii", 1, 0, len(batch)) + batch
    return struct.pack(">i", len(header + body)) + header + body


class Forgotten(unittest.TestCase):
    """Each client's method returns a function that writes one value."""

    def aiokafka(self, servers):
        async def start():
            producer = aiokafka.AIOKafkaProducer(bootstrap_servers=servers, enable_idempotence=True)
            await producer.start()
            return producer

        runner = self.enterContext(asyncio.Runner())
        producer = runner.run(start())
        self.addCleanup(lambda: runner.run(producer.stop()))
        return lambda value: runner.run(producer.send_and_wait("t", value.encode()))

    def kafka_python(self, servers):
        producer = kafka.KafkaProducer(bootstrap_servers=servers, enable_idempotence=True)
        self.addCleanup(producer.close)
        return lambda value: producer.send("t", value.encode()).get(TIMEOUT)

    def librdkafka_in_transactions(self, servers):
        producer = confluent_kafka.Producer({"bootstrap.servers": servers, "transactional.id": "long-lived"})
        producer.init_transactions(TIMEOUT)

        def write(value):
            producer.begin_transaction()
            producer.produce("t", value)
            producer.commit_transaction(TIMEOUT)

        return write

    def kafkajs(self, servers):
        command = ["node", Path(__file__).with_name("kafkajs_lines.js"), servers]
        environment = {**os.environ, "NODE_PATH": os.environ["DLOG_KAFKA_NODE"]}
        program = subprocess.Popen(command, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self.addCleanup(program.communicate)
        self.addCleanup(program.kill)

        def write(value):
            print(value, file=program.stdin, flush=True)
            self.assertEqual(program.stdout.readline().strip(), "ok")

        return write

    def test_each_client_writes_again_at_once(self):
        cluster = nodes.Nodes(1)
        self.addCleanup(cluster.stop)
        nodes.dlog(cluster.servers, "topic", "create", "t")
        clients = [self.aiokafka, self.kafka_python, self.librdkafka_in_transactions]
        clients += [self.kafkajs] if "DLOG_KAFKA_NODE" in os.environ else []
        writers = {client.__name__: client(cluster.servers) for client in clients}
        for name, write in writers.items():
            write(name)
        with socket.create_connection(cluster.servers.split(":"), TIMEOUT) as connection:
            answers = self.enterContext(connection.makefile("rb"))
            for first in range(0, SHORT_LIVED, AT_ONCE):
                connection.sendall(b"".join(map(first_request, range(first, first + AT_ONCE))))
                for _ in range(AT_ONCE):
                    answers.read(int.from_bytes(answers.read(4), "big"))
        for name, write in writers.items():
            with self.subTest(name):
                write(name)
        values = nodes.dlog(cluster.servers, "consume", "t").decode().splitlines()
        self.assertEqual((values.count("short"), values[len(writers) + SHORT_LIVED :]), (SHORT_LIVED, list(writers)))
