"""Seals and opens records as docs/developers/encryption-format.md says, with the package `cryptography`.

It knows no client: encrypted.py puts it around Kafka's. Its reader stops at the first record that fails.
"""

import base64
import hashlib
import os
import time
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from cryptography.exceptions import InvalidSignature, InvalidTag
from cryptography.hazmat.primitives import hpke
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey, Ed25519PublicKey
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey, X25519PublicKey
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

ENVELOPE, SEAL = "dlog-envelope", "dlog-seal"
VERSION = 1
HPKE = hpke.Suite(hpke.KEM.X25519, hpke.KDF.HKDF_SHA256, hpke.AEAD.AES_256_GCM)
COMMITMENT_LABEL = b"dlog-e2e-1 commitment\0"
SIGNATURE_LABEL = b"dlog-e2e-1 signature\0"
DATA_KEY_LABEL = b"dlog-e2e-1 data key\0"
RECORD_LABEL = b"dlog-e2e-1 record\0"
READERS_MAX, TOPIC_BYTES_MAX = 16, 249
# A seal without a value: the number and the tag.
EMPTY_SEAL_BYTES = 20
# How long one data key is used.
KEY_SECONDS, KEY_RECORDS = 3600, 1 << 24

Header = tuple[str, bytes | None]


@dataclass(frozen=True)
class Record:
    key: bytes | None
    # None in a tombstone.
    value: bytes | None
    headers: tuple[Header, ...] = ()


class Unverified(Exception):
    """A record must not be used. The argument is the cause, as the format's page names it."""


def sha256(data: bytes) -> bytes:
    return hashlib.sha256(data).digest()


def u32(number: int) -> bytes:
    return number.to_bytes(4, "big")


def halves(word: str, prefix: str) -> tuple[bytes, bytes]:
    """The X25519 and the Ed25519 half of a key. An error never shows the word, which may be private."""
    if len(word) != 100 or not word.startswith(prefix):
        raise ValueError(f"a key has 100 characters, and this kind begins with {prefix}")
    data = base64.urlsafe_b64decode(word.removeprefix(prefix))
    if data[64:] != sha256(prefix.encode() + data[:64])[:5]:
        raise ValueError("the key's checksum is wrong: copy the key again")
    return data[:32], data[32:64]


class PublicKey:
    def __init__(self, word: str) -> None:
        self.receiving, self.verifying = halves(word, "dlogpub1")


class PrivateKey:
    def __init__(self, path: Path) -> None:
        lines = (line.strip() for line in path.read_text(encoding="utf-8-sig").splitlines())
        words = [line for line in lines if line and not line.startswith("#")]
        if len(words) != 1:
            raise ValueError(f"{path} must have one key, and has {len(words)}")
        receiving, signing = halves(words[0], "dlogsec1")
        self.receiving = X25519PrivateKey.from_private_bytes(receiving)
        self.signing = Ed25519PrivateKey.from_private_bytes(signing)


def field(data: bytes | None) -> bytes:
    return b"\xff" * 4 if data is None else u32(len(data)) + data


def nonce(number: int) -> bytes:
    return bytes(8) + u32(number)


def associated(envelope: bytes, number: int, record: Record) -> bytes:
    """What the tag covers besides the value. `record` has only the other headers."""
    headers = b"".join(field(name.encode()) + field(value) for name, value in record.headers)
    place = RECORD_LABEL + sha256(envelope) + u32(number)
    return place + bytes([record.value is not None]) + field(record.key) + u32(len(record.headers)) + headers


class Sealer:
    """Seals the records of one partition. Discard it after a record that wasn't written."""

    def __init__(self, topic: str, partition: int, readers: Sequence[PublicKey], signer: PrivateKey | None) -> None:
        if not 1 <= len(readers) <= READERS_MAX:
            raise ValueError(f"name 1 to {READERS_MAX} readers, not {len(readers)}")
        self.place = bytes([VERSION, len(topic)]) + topic.encode("ascii") + u32(partition)
        self.readers, self.signer = readers, signer
        self.draw_data_key()

    def draw_data_key(self) -> None:
        data_key = AESGCM.generate_key(256)
        head = self.place + sha256(COMMITMENT_LABEL + data_key)
        envelope = head + bytes([len(self.readers)])
        for reader in self.readers:
            receiving = X25519PublicKey.from_public_bytes(reader.receiving)
            envelope += reader.receiving[:4] + HPKE.encrypt(data_key, receiving, info=DATA_KEY_LABEL + head)
        envelope += bytes([self.signer is not None])
        if self.signer:
            envelope += self.signer.signing.public_key().public_bytes_raw()
            envelope += self.signer.signing.sign(SIGNATURE_LABEL + envelope)
        self.envelope, self.cipher = envelope, AESGCM(data_key)
        self.next_number, self.expires = 0, time.monotonic() + KEY_SECONDS
        self.process = os.getpid()

    def seal(self, record: Record) -> Record:
        if any(name in (ENVELOPE, SEAL) for name, _ in record.headers):
            raise ValueError(f"the headers {ENVELOPE} and {SEAL} are reserved")
        # After a fork, parent and child would use the same nonces.
        if self.next_number == KEY_RECORDS or time.monotonic() >= self.expires or self.process != os.getpid():
            self.draw_data_key()
        number, self.next_number = self.next_number, self.next_number + 1
        covered = associated(self.envelope, number, record)
        seal = u32(number) + self.cipher.encrypt(nonce(number), record.value or b"", covered)
        headers = (*record.headers, (ENVELOPE, self.envelope))
        if record.value is None:
            return Record(record.key, None, (*headers, (SEAL, seal)))
        return Record(record.key, seal, headers)


class Envelope:
    """The fields of an envelope that has the right form, and a valid signature if it has one."""

    def __init__(self, data: bytes) -> None:
        at = 0

        def take(count: int) -> bytes:
            nonlocal at
            at += count
            if at > len(data):
                raise Unverified("malformed")
            return data[at - count : at]

        def byte(lowest: int, highest: int) -> int:
            [value] = take(1)
            if not lowest <= value <= highest:
                raise Unverified("malformed")
            return value

        byte(VERSION, VERSION)
        self.topic = take(byte(1, TOPIC_BYTES_MAX))
        self.partition, self.commitment = int.from_bytes(take(4), "big"), take(32)
        self.info = DATA_KEY_LABEL + data[:at]
        self.entries = [(take(4), take(80)) for _ in range(byte(1, READERS_MAX))]
        self.signer = take(32) if byte(0, 1) else None
        signed, signature = data[:at], take(64 if self.signer else 0)
        if at != len(data):
            raise Unverified("malformed")
        if self.signer:
            try:
                Ed25519PublicKey.from_public_bytes(self.signer).verify(signature, SIGNATURE_LABEL + signed)
            except InvalidSignature:
                raise Unverified("changed") from None

    def data_key(self, keys: Sequence[PrivateKey]) -> bytes:
        cause = "not_for_key"
        for key in keys:
            begin = key.receiving.public_key().public_bytes_raw()[:4]
            for wrapped in (wrapped for hint, wrapped in self.entries if hint == begin):
                cause = "changed"
                try:
                    data_key = HPKE.decrypt(wrapped, key.receiving, info=self.info)
                except InvalidTag, ValueError:
                    continue
                if sha256(COMMITMENT_LABEL + data_key) == self.commitment:
                    return data_key
        raise Unverified(cause)


def split(record: Record) -> tuple[bytes, bytes, Record]:
    """A record's envelope, its seal, and the record with only the other headers."""
    envelopes = [value for name, value in record.headers if name == ENVELOPE]
    seals = [value for name, value in record.headers if name == SEAL]
    if not envelopes:
        raise Unverified("plain")
    if len(envelopes) != 1 or len(seals) != (1 if record.value is None else 0):
        raise Unverified("malformed")
    envelope, seal = envelopes[0], seals[0] if seals else record.value
    if envelope is None or seal is None or len(seal) < EMPTY_SEAL_BYTES or (seals and len(seal) > EMPTY_SEAL_BYTES):
        raise Unverified("malformed")
    others = tuple(header for header in record.headers if header[0] not in (ENVELOPE, SEAL))
    return envelope, seal, Record(record.key, record.value, others)


@dataclass(frozen=True)
class Decryption:
    keys: Sequence[PrivateKey]
    # None accepts any writer, and so anybody who knows a reader's public key.
    trusted: Sequence[PublicKey] | None = None
    allow_gaps: bool = False


class Opener:
    """Opens the records of one partition, in the order of the log. It remembers every envelope that opened."""

    def __init__(self, topic: str, partition: int, start: int, decryption: Decryption) -> None:
        self.place, self.start, self.decryption = (topic.encode(), partition), start, decryption
        self.ciphers: dict[bytes, AESGCM] = {}
        self.last_numbers: dict[bytes, int] = {}

    def open(self, record: Record) -> Record:
        envelope, seal, bare = split(record)
        if envelope not in self.ciphers:
            self.ciphers[envelope] = self.unwrap(Envelope(envelope))
        number = int.from_bytes(seal[:4], "big")
        try:
            value = self.ciphers[envelope].decrypt(nonce(number), seal[4:], associated(envelope, number, bare))
        except InvalidTag:
            raise Unverified("changed") from None
        self.count(envelope, number)
        return Record(bare.key, None if bare.value is None else value, bare.headers)

    def unwrap(self, envelope: Envelope) -> AESGCM:
        trusted = self.decryption.trusted
        if trusted is not None and all(key.verifying != envelope.signer for key in trusted):
            raise Unverified("untrusted")
        if (envelope.topic, envelope.partition) != self.place:
            raise Unverified("misplaced")
        return AESGCM(envelope.data_key(self.decryption.keys))

    def count(self, envelope: bytes, number: int) -> None:
        # Before a later start, there may be any number of records that this reader hasn't seen.
        last = self.last_numbers.get(envelope, -1 if self.start == 0 else number - 1)
        if number <= last:
            raise Unverified("repeated" if number == last else "out_of_order")
        if number > last + 1 and not self.decryption.allow_gaps:
            raise Unverified("gap")
        self.last_numbers[envelope] = number
