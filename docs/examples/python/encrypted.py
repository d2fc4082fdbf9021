"""Writes and reads encrypted records with a Kafka client. It needs `confluent-kafka` and `cryptography`.

    encrypted.py write TOPIC --encrypt-to PUBLIC [--sign-with FILE]    each line of standard input is a record
    encrypted.py read TOPIC --decrypt-with FILE --trust PUBLIC         prints the values

`dlog key new FILE` makes a private key and prints PUBLIC. The format is in envelope.py.
"""

import argparse
import os
import sys
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import cast

from confluent_kafka import Consumer, KafkaError, KafkaException, Message, Producer, TopicPartition
from envelope import Decryption, Header, Opener, PrivateKey, PublicKey, Record, Sealer, Unverified

# In seconds.
TIMEOUT = 30


def check(error: KafkaError | None, _message: Message | None = None) -> None:
    if error:
        raise KafkaException(error)


def write(servers: str, topic: str, partition: int, sealed: Iterable[Record]) -> None:
    """Sends sealed records, and none after one that fails: readers would take that for a dropped record."""
    producer = Producer(
        {
            "bootstrap.servers": servers,
            "enable.idempotence": True,
            "enable.gapless.guarantee": True,
            # That guarantee doesn't cover a record that times out, so none may.
            "message.timeout.ms": 0,
            # Removes the repeats of the envelope.
            "compression.type": "lz4",
        }
    )
    for record in sealed:
        while True:
            producer.poll(0)
            try:
                producer.produce(topic, record.value, record.key, partition, check, headers=list(record.headers))
                break
            except BufferError:
                producer.poll(1)
    if left := producer.flush(TIMEOUT):
        raise TimeoutError(f"{left} records may or may not be written")


def read(servers: str, topic: str, partition: int, decryption: Decryption) -> Iterator[Record]:
    """The records of a partition up to its end. Raises `Unverified` at the first that fails."""
    consumer = Consumer(
        {
            "bootstrap.servers": servers,
            # The library demands a group, though this reader commits nothing.
            "group.id": "unused",
            "enable.auto.commit": False,
            "enable.partition.eof": True,
            "auto.offset.reset": "error",
        }
    )
    try:
        start, _ = consumer.get_watermark_offsets(TopicPartition(topic, partition), timeout=TIMEOUT)
        consumer.assign([TopicPartition(topic, partition, start)])
        opener = Opener(topic, partition, start, decryption)
        while (message := consumer.poll(TIMEOUT)) is not None:
            if (error := message.error()) and error.code() == KafkaError._PARTITION_EOF:
                return
            check(error)
            # The library's type also allows the forms that only a producer may give.
            headers = cast(list[Header], message.headers() or [])
            try:
                yield opener.open(Record(message.key(), message.value(), tuple(headers)))
            except Unverified as cause:
                raise Unverified(f"offset {message.offset()} of partition {partition}: {cause}") from None
        raise TimeoutError(f"no answer from {servers}")
    finally:
        consumer.close()


def arguments() -> argparse.Namespace:
    common = argparse.ArgumentParser(add_help=False)
    common.add_argument("topic")
    common.add_argument("--partition", type=int, default=0)
    common.add_argument("--server", default=os.environ.get("DLOG_SERVER", "127.0.0.1:7411"))
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    commands = parser.add_subparsers(dest="command", required=True)
    writing, reading = (commands.add_parser(name, parents=[common]) for name in ("write", "read"))
    writing.add_argument("--encrypt-to", action="append", required=True)
    writing.add_argument("--sign-with", type=Path)
    reading.add_argument("--decrypt-with", type=Path, action="append", required=True)
    producers = reading.add_mutually_exclusive_group(required=True)
    producers.add_argument("--trust", action="append")
    producers.add_argument("--any-producer", action="store_true")
    reading.add_argument("--allow-gaps", action="store_true")
    return parser.parse_args()


def main(given: argparse.Namespace) -> None:
    if given.command == "write":
        signer = PrivateKey(given.sign_with) if given.sign_with else None
        sealer = Sealer(given.topic, given.partition, [PublicKey(word) for word in given.encrypt_to], signer)
        sealed = (sealer.seal(Record(None, line.removesuffix(b"\n"))) for line in sys.stdin.buffer)
        write(given.server, given.topic, given.partition, sealed)
    else:
        trusted = [PublicKey(word) for word in given.trust] if given.trust else None
        decryption = Decryption([PrivateKey(path) for path in given.decrypt_with], trusted, given.allow_gaps)
        for record in read(given.server, given.topic, given.partition, decryption):
            sys.stdout.buffer.write((record.value or b"") + b"\n")


if __name__ == "__main__":
    try:
        main(arguments())
    except (Unverified, KafkaException, OSError, ValueError) as error:
        sys.exit(f"error: {error}")
