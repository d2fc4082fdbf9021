"""Record batches, well-formed or not."""

import functools
import gzip
import hashlib
import struct
import time

from .codec import Reader, varint

# The time stamp of records: the same for both servers, and too recent for retention.
T = (int(time.time()) - 86_400) * 1000
GZIP, ZSTD, APPEND_TIME, TRANSACTIONAL, CONTROL = 1, 4, 8, 16, 32
# What the checksum covers of a batch's header.
CHECKED = {
    "Attributes": "h",
    "LastOffsetDelta": "i",
    "BaseTimestamp": "q",
    "MaxTimestamp": "q",
    "ProducerId": "q",
    "ProducerEpoch": "h",
    "BaseSequence": "i",
    "Count": "i",
}
CRC_TABLE = [functools.reduce(lambda crc, _: crc >> 1 ^ 0x82F63B78 * (crc & 1), range(8), byte) for byte in range(256)]


@functools.lru_cache(32)
def crc32c(data):
    crc = 0xFFFFFFFF
    for byte in data:
        crc = CRC_TABLE[crc & 255 ^ byte] ^ crc >> 8
    return crc ^ 0xFFFFFFFF


def zigzag(number):
    return varint(number << 1 ^ number >> 63)


def sized(data):
    return zigzag(-1) if data is None else zigzag(len(data)) + data


def record(value=b"v", key=None, at=0, headers=(), delta=None):
    """`at` is its time after the batch's; `delta` its offset in the batch, if not the next one."""
    return value, key, at, headers, delta


def encode_record(index, value, key, at, headers, delta):
    body = b"\0" + zigzag(at) + zigzag(index if delta is None else delta) + sized(key) + sized(value)
    return sized(body + zigzag(len(headers)) + b"".join(sized(name) + sized(value) for name, value in headers))


def compress(codec, data):
    if codec == ZSTD:
        # One frame with one raw block.
        return b"\x28\xb5\x2f\xfd\x00\x58" + (len(data) << 3 | 1).to_bytes(3, "little") + data
    return gzip.compress(data, mtime=0) if codec == GZIP else data


def batch(*records, at=0, base_offset=0, magic=2, crc=None, body=None, **header):
    """A batch of records, or of plain values. `header` overrides fields of `CHECKED`."""
    records = [record(one) if isinstance(one, bytes) else one for one in records]
    latest = max((one[2] for one in records), default=0)
    usual = [0, len(records) - 1, T + at, T + at + latest, -1, -1, -1, len(records)]
    fields = dict(zip(CHECKED, usual, strict=True)) | header
    if body is None:
        body = compress(fields["Attributes"] & 7, b"".join(encode_record(i, *one) for i, one in enumerate(records)))
    checked = struct.pack(">" + "".join(CHECKED.values()), *fields.values()) + body
    crc = crc32c(checked) if crc is None else crc
    return struct.pack(">qiibI", base_offset, len(checked) + 9, -1, magic, crc) + checked


def decode(data):
    """The whole batches. Kafka may cut the last one short, and clients drop that."""
    batches = []
    while len(data) >= 12 and len(data) >= (end := 12 + int.from_bytes(data[8:12], "big")):
        offset, _, epoch, magic, crc = struct.unpack(">qiibI", data[:21])
        reader = Reader(data[21:end])
        fields = {"BaseOffset": offset, "LeaderEpoch": epoch, "Magic": magic, "Intact": crc == crc32c(data[21:end])}
        fields |= {name: reader.number(form) for name, form in CHECKED.items()}
        body, codec = reader.read(), fields["Attributes"] & 7
        if codec in (0, GZIP):
            reader = Reader(gzip.decompress(body) if codec else body)
            fields["Content"] = [decode_record(reader, fields) for _ in range(fields["Count"])]
        else:
            fields["Content"] = hashlib.sha256(body).hexdigest()[:12]
        batches.append(fields)
        data = data[end:]
    return batches


def decode_record(reader, header):
    def signed():
        number = reader.varint()
        return number >> 1 ^ -(number & 1)

    def blob():
        length = signed()
        return None if length < 0 else reader.take(length)

    signed(), reader.take(1)
    stamp = header["BaseTimestamp"] + signed()
    return {
        "Timestamp": header["MaxTimestamp"] if header["Attributes"] & APPEND_TIME else stamp,
        "Offset": header["BaseOffset"] + signed(),
        "RecordKey": blob(),
        "Value": blob(),
        "Headers": [[blob(), blob()] for _ in range(signed())],
    }
