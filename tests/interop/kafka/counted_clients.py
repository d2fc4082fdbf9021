"""The clients of long_refusals.py with librdkafka. That file describes the arguments and the lines."""

import json
import sys
import threading
import time

import confluent_kafka


def repeat(step, pause):
    while True:
        try:
            step()
            time.sleep(pause)
        except Exception:
            time.sleep(1)


def produce(settings, topic):
    producer = confluent_kafka.Producer(settings)
    repeat(lambda: (producer.produce(topic, b"x"), producer.poll(0)), 1)


def transact(settings, topic, group):
    producer = confluent_kafka.Producer(settings | {"transactional.id": group})
    metadata = confluent_kafka.Consumer({"group.id": group, "log_level": 0}).consumer_group_metadata()
    # The statistics come only while somebody polls.
    threading.Thread(target=repeat, args=(lambda: producer.poll(1), 0), daemon=True).start()

    def step():
        producer.begin_transaction()
        producer.produce(topic, b"x")
        producer.send_offsets_to_transaction([confluent_kafka.TopicPartition(topic, 0, 0)], metadata)
        producer.commit_transaction()

    producer.init_transactions()
    repeat(step, 1)


def run(counts, place, servers, topic, role, group, instance=None):
    def note(statistics):
        counts[place] = json.loads(statistics)["tx"]

    settings = {"bootstrap.servers": servers, "log_level": 0, "statistics.interval.ms": 250, "stats_cb": note}
    if role == "producer":
        return produce(settings, topic)
    if role == "transactional":
        return transact(settings, topic, group)
    settings["group.id"] = group
    if role == "share":
        consumer = confluent_kafka.ShareConsumer(settings)
    else:
        settings |= {"group.protocol": role, "auto.offset.reset": "earliest"}
        consumer = confluent_kafka.Consumer(settings | ({"group.instance.id": instance} if instance else {}))
    consumer.subscribe([topic])
    return repeat(lambda: consumer.poll(1), 0)


def main(servers, topic, *clients):
    counts = [0] * len(clients)
    for place, client in enumerate(clients):
        threading.Thread(target=run, args=(counts, place, servers, topic, *client.split(":")), daemon=True).start()
    for _ in sys.stdin:
        print(*counts, flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
