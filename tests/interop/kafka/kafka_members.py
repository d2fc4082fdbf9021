"""Members of consumer groups in a process that can be killed. Each prints what it has handled, then commits it.

`python kafka_members.py SERVERS TOPIC SESSION_MS GROUP` starts one of each library in Python. Lines are:

    read GROUP PARTITION OFFSET TIME_MS       a record is handled
    uncommitted GROUP CLIENT WHY              the next reader of the partition handles it again
    ended GROUP CLIENT WHY                    no member may say this
"""

import asyncio
import os
import sys
import threading
import time

import aiokafka
import confluent_kafka
import kafka

RECORDS = 100


def say(*words):
    """One line, whole: other members write, too."""
    os.write(1, (" ".join(map(str, words)) + "\n").encode())


def handle(group, places):
    now = int(time.time() * 1000)
    os.write(1, "".join(f"read {group} {partition} {offset} {now}\n" for partition, offset in places).encode())


def confluent(servers, topic, session, group, client):
    settings = {"bootstrap.servers": servers, "group.id": group, "client.id": client, "session.timeout.ms": session}
    consumer = confluent_kafka.Consumer({**settings, "enable.auto.commit": False, "auto.offset.reset": "earliest"})
    consumer.subscribe([topic])
    while True:
        messages = [message for message in consumer.consume(RECORDS, 0.2) if not message.error()]
        if messages:
            handle(group, [(message.partition(), message.offset()) for message in messages])
            try:
                consumer.commit(asynchronous=False)
            except confluent_kafka.KafkaException as error:
                say("uncommitted", group, client, error.args[0].name())


def python(servers, topic, session, group, client):
    consumer = kafka.KafkaConsumer(
        topic,
        bootstrap_servers=servers.split(","),
        group_id=group,
        client_id=client,
        session_timeout_ms=session,
        request_timeout_ms=2 * session,
        enable_auto_commit=False,
        auto_offset_reset="earliest",
    )
    while True:
        try:
            records = [record for some in consumer.poll(200, RECORDS).values() for record in some]
        except kafka.errors.KafkaConnectionError:
            # The library lets this through if it asks a dead node for its coordinator.
            continue
        if records:
            handle(group, [(record.partition, record.offset) for record in records])
            try:
                consumer.commit(timeout_ms=10_000)
            except kafka.errors.KafkaError as error:
                say("uncommitted", group, client, type(error).__name__)


async def aio(servers, topic, session, group, client):
    consumer = aiokafka.AIOKafkaConsumer(
        topic,
        bootstrap_servers=servers,
        group_id=group,
        client_id=client,
        session_timeout_ms=session,
        enable_auto_commit=False,
        auto_offset_reset="earliest",
    )
    await consumer.start()
    while True:
        found = await consumer.getmany(timeout_ms=200, max_records=RECORDS)
        records = [record for some in found.values() for record in some]
        if records:
            handle(group, [(record.partition, record.offset) for record in records])
            try:
                await consumer.commit()
            except aiokafka.errors.KafkaError as error:
                say("uncommitted", group, client, type(error).__name__)


LIBRARIES = {
    "confluent-kafka": confluent,
    "kafka-python": python,
    "aiokafka": lambda *arguments: asyncio.run(aio(*arguments)),
}


def run(name, servers, topic, session, group):
    client = f"{group}-{name}"
    try:
        LIBRARIES[name](servers, topic, session, group, client)
    except Exception as error:  # The test reads of it.
        say("ended", group, client, repr(error))


if __name__ == "__main__":
    servers, topic, session, group = sys.argv[1:]
    for name in LIBRARIES:
        threading.Thread(target=run, args=(name, servers, topic, int(session), group)).start()
