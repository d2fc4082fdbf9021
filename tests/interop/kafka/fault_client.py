"""librdkafka and kafka-python for `make faults`, with the arguments and lines of JavaClient.java.

    fault_client.py LIBRARY write TOPIC NAME=VALUE…
    fault_client.py LIBRARY read TOPIC OFFSET COUNT NAME=VALUE…
    fault_client.py librdkafka faults TOPIC CLIENT PARTITIONS NAME=VALUE…

`faults` does three things at once, as JavaFaults.java and franz_faults.go do:

- It writes "CLIENT N" to the partitions in turn, and prints `acked PARTITION OFFSET N`. When standard input ends, it
  waits for the answers and prints `flushed`.
- It reads the topic in the group CLIENT-readers, and prints `read PARTITION OFFSET` and `committed PARTITION NEXT`.
- It copies the topic to copies-CLIENT in transactions, and prints `copied PARTITION` after each commit.

franz-go prints `restarted` when it gives up a session, which only a pause excuses.
Any other line is a failure. All timeouts are the library's defaults, but those of the copier's producer. Its
transaction outlasts the waits at a paused node, since a transaction that times out fences its producer.
"""

import functools
import itertools
import os
import sys
import threading
import time
import traceback

import confluent_kafka
import kafka
from confluent_kafka import KafkaError, KafkaException, TopicPartition

WRITE_EVERY = 0.1
POLL_FOR = 0.2
# The second is the usual default, which a transactional producer would raise to the first.
TRANSACTION_TIMEOUTS = {"transaction.timeout.ms": 300_000, "socket.timeout.ms": 60_000}
# librdkafka's issue 5511: once a group's old coordinator has left the metadata, send_offsets_to_transaction hangs until
# any connection changes its state. This setting makes one close, soon enough for a second try.
AGAINST_HANGING_OFFSETS = {"connections.max.idle.ms": 5000}
READING = {"enable.auto.commit": False, "auto.offset.reset": "earliest"}


def say(*words, between=" "):
    os.write(sys.stdout.fileno(), (between.join(map(str, words)) + "\n").encode())


def produce(settings, topic, name, partitions):
    def answered(number, error, message):
        if error:
            say("failed", number, error)
        else:
            say("acked", message.partition(), message.offset(), number)

    producer = confluent_kafka.Producer({**settings, "enable.idempotence": True})
    waiting = threading.Thread(target=sys.stdin.read)
    waiting.start()
    for number in itertools.takewhile(lambda _: waiting.is_alive(), itertools.count()):
        on_delivery = functools.partial(answered, number)
        producer.produce(topic, f"{name} {number}", partition=number % partitions, on_delivery=on_delivery)
        time.sleep(WRITE_EVERY)
        producer.poll(0)
    producer.flush()
    say("flushed")


def poll(consumer, assigned=None):
    messages = consumer.consume(1000, POLL_FOR)
    errors = [message.error() for message in messages if message.error()]
    for error in errors:
        print(error, file=sys.stderr)
    # librdkafka's issue 5586: it gives up on the committed offsets if their coordinator has moved.
    if assigned and any(error.code() == KafkaError.NOT_COORDINATOR for error in errors):
        consumer.assign(assigned)
        return []
    return [message for message in messages if not message.error()]


def next_offsets(messages):
    ends = {(message.topic(), message.partition()): message.offset() + 1 for message in messages}
    return [TopicPartition(*place, offset) for place, offset in ends.items()]


def consume(settings, topic, name, _partitions):
    consumer = confluent_kafka.Consumer({**settings, **READING, "group.id": f"{name}-readers"})
    consumer.subscribe([topic])
    while True:
        messages = poll(consumer)
        for message in messages:
            say("read", message.partition(), message.offset())
        try:
            for place in consumer.commit(offsets=next_offsets(messages), asynchronous=False) if messages else ():
                if not place.error:
                    say("committed", place.partition, place.offset)
        except KafkaException as error:
            print(error, file=sys.stderr)


def retrying(call, *arguments):
    while True:
        try:
            return call(*arguments)
        except KafkaException as error:
            if not error.args[0].retriable():
                raise


def copy(settings, topic, name, partitions):
    consumer = confluent_kafka.Consumer({**settings, **READING, "group.id": f"{name}-copiers"})
    transactional = {**TRANSACTION_TIMEOUTS, **AGAINST_HANGING_OFFSETS, "transactional.id": name}
    producer = confluent_kafka.Producer({**settings, **transactional})
    retrying(producer.init_transactions)
    places = [TopicPartition(topic, partition) for partition in range(partitions)]
    consumer.assign(places)
    while True:
        if not (messages := poll(consumer, places)):
            continue
        try:
            producer.begin_transaction()
            for message in messages:
                producer.produce(f"copies-{name}", message.value(), partition=message.partition())
            offsets = next_offsets(messages)
            retrying(producer.send_offsets_to_transaction, offsets, consumer.consumer_group_metadata())
            retrying(producer.commit_transaction)
            for place in offsets:
                say("copied", place.partition)
        except KafkaException as error:
            if not error.args[0].txn_requires_abort():
                raise
            print(error, file=sys.stderr)
            retrying(producer.abort_transaction)
            # The new assignment begins at the committed offsets.
            consumer.assign(places)


def write(library, settings, topic):
    servers = settings["bootstrap.servers"]
    values = (line.split("\t")[2].strip().encode() for line in sys.stdin)
    if library == "kafka-python":
        producer = kafka.KafkaProducer(bootstrap_servers=servers.split(","), enable_idempotence=True)
        for value in values:
            producer.send(topic, value, partition=0)
    else:
        producer = confluent_kafka.Producer({**settings, "enable.idempotence": True})
        for value in values:
            producer.produce(topic, value, partition=0)
            producer.poll(0)
    producer.flush()


def read(library, servers, topic, offset):
    if library == "kafka-python":
        consumer = kafka.KafkaConsumer(bootstrap_servers=servers.split(","))
        consumer.assign([place := kafka.TopicPartition(topic, 0)])
        consumer.seek(place, offset)
        yield from ((record.offset, record.value) for record in consumer)
    else:
        consumer = confluent_kafka.Consumer({**READING, "bootstrap.servers": servers, "group.id": "unused"})
        consumer.assign([TopicPartition(topic, 0, offset)])
        while True:
            yield from ((message.offset(), message.value()) for message in poll(consumer))


def end_process(failure):
    traceback.print_exception(failure.exc_value)
    os._exit(1)


def main(library, verb, topic, *words):
    settings = dict(word.split("=", 1) for word in words if "=" in word)
    if verb == "write":
        write(library, settings, topic)
    elif verb == "read":
        records = read(library, settings["bootstrap.servers"], topic, int(words[0]))
        for offset, value in itertools.islice(records, int(words[1])):
            say(offset, "", value.decode(), between="\t")
    else:
        threading.excepthook = end_process
        arguments = (settings, topic, words[0], int(words[1]))
        threads = [threading.Thread(target=work, args=arguments) for work in (produce, consume, copy)]
        for thread in threads:
            thread.start()
        threads[-1].join()


if __name__ == "__main__":
    main(*sys.argv[1:])
