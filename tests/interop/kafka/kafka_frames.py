"""The options of the four codecs' frames. Each function compresses the records of a batch with one of them."""

import gzip
import struct
import zlib
from collections.abc import Callable

import cramjam
import lz4.frame
import zstandard

Compress = Callable[[bytes], bytes]
MARK = b"\x82SNAPPY\0"


def halves(compress: Compress) -> Compress:
    return lambda data: compress(data[: len(data) // 2]) + compress(data[len(data) // 2 :])


def gzip_with(flags: int, fields: bytes = b"") -> Compress:
    def compress(data: bytes) -> bytes:
        header = b"\x1f\x8b\x08" + bytes([flags]) + bytes(6) + fields
        if flags & 2:
            header += struct.pack("<H", zlib.crc32(header) & 0xFFFF)
        return header + gzip.compress(data)[10:]

    return compress


def snappy(data: bytes) -> bytes:
    return bytes(cramjam.snappy.compress_raw(data))


def xerial(versions: bytes = struct.pack(">ii", 1, 1), size: int = 32 << 10, empty_at: int | None = None) -> Compress:
    def compress(data: bytes) -> bytes:
        blocks = [snappy(data[at : at + size]) for at in range(0, len(data), size)]
        if empty_at is not None:
            blocks.insert(empty_at, snappy(b""))
        return MARK + versions + b"".join(struct.pack(">i", len(block)) + block for block in blocks)

    return compress


def lz4_with(is_linked: bool = False, store_size: bool = False, **options: int) -> Compress:
    def compress(data: bytes) -> bytes:
        # The function for a whole frame would change the options to fit the data.
        encoder = lz4.frame.LZ4FrameCompressor(block_linked=is_linked, **options)
        return bytes(encoder.begin(len(data) if store_size else 0) + encoder.compress(data) + encoder.flush())

    return compress


def lz4_ending(matched: int, literals: int) -> Compress:
    """Its first block ends with a match and literals of these lengths."""

    def compress(data: bytes) -> bytes:
        for at in reversed(range(15, min(len(data), 64 << 10) - matched - literals)):
            if (source := data.find(data[at : at + matched], 0, at)) >= 0:
                break
        end = at + matched + literals
        token = bytes([0xF0 | matched - 4]) + b"\xff" * ((at - 15) // 255) + bytes([(at - 15) % 255])
        block = token + data[:at] + struct.pack("<HB", at - source, literals << 4) + data[at + matched : end]
        # Blocks of 256 KiB leave room for one that is larger than its content.
        rest = lz4_with(block_size=5)(data[end:])
        return rest[:7] + struct.pack("<I", len(block)) + block + rest[7:]

    return compress


def zstd_stream(window_log: int, eighths: int = 0) -> Compress:
    """A frame without its content's size, as streaming encoders write it."""

    def compress(data: bytes) -> bytes:
        encoder = zstandard.ZstdCompressor().compressobj()
        frame = encoder.compress(data) + encoder.flush()
        return bytes(frame[:5] + bytes([(window_log - 10) << 3 | eighths]) + frame[6:])

    return compress


def zstd_sized(window_log: int) -> Compress:
    def compress(data: bytes) -> bytes:
        frame = zstd_stream(window_log)(data)
        return frame[:4] + b"\x80" + frame[5:6] + struct.pack("<I", len(data)) + frame[6:]

    return compress


def zstd(data: bytes) -> bytes:
    return bytes(zstandard.compress(data))


SKIPPABLE = struct.pack("<II", 0x184D2A50, 4) + b"note"

# By the codec's number, and the option's name.
FRAMES: dict[int, dict[str, Compress]] = {
    1: {
        "gzip": gzip.compress,
        "gzip-stored": lambda data: gzip.compress(data, 0),
        "gzip-text": gzip_with(1),
        "gzip-header-checksum": gzip_with(2),
        "gzip-extra": gzip_with(4, b"\4\0ab\0\0"),
        "gzip-name": gzip_with(8, b"records\0"),
        "gzip-long-name": gzip_with(8, b"n" * 600 + b"\0"),
        "gzip-comment": gzip_with(16, b"comment\0"),
        "gzip-long-comment": gzip_with(16, b"c" * 600 + b"\0"),
        "gzip-two-members": halves(gzip.compress),
        "gzip-empty-first": lambda data: gzip.compress(b"") + gzip.compress(data),
        "gzip-empty-last": lambda data: gzip.compress(data) + gzip.compress(b""),
    },
    2: {
        "snappy-bare": snappy,
        "snappy-xerial": xerial(),
        "snappy-one-block": xerial(size=1 << 30),
        "snappy-little-endian": xerial(struct.pack("<ii", 1, 1)),
        "snappy-version-0": xerial(bytes(8)),
        "snappy-version-2": xerial(struct.pack(">ii", 2, 2)),
        "snappy-empty-first": xerial(empty_at=0),
        "snappy-empty-later": xerial(empty_at=1),
    },
    3: {
        "lz4": lz4_with(),
        "lz4-linked": lz4_with(is_linked=True),
        "lz4-size": lz4_with(store_size=True),
        "lz4-content-checksum": lz4_with(content_checksum=True),
        "lz4-block-checksums": lz4_with(block_checksum=True),
        "lz4-256k": lz4_with(block_size=5),
        "lz4-1m": lz4_with(block_size=6),
        "lz4-4m": lz4_with(block_size=7),
        "lz4-one-last-literal": lz4_ending(16, 1),
        "lz4-late-match": lz4_ending(6, 5),
    },
    4: {
        "zstd": zstd,
        "zstd-checksum": zstandard.ZstdCompressor(write_checksum=True).compress,
        "zstd-two-frames": halves(zstd),
        "zstd-two-streams": halves(zstd_stream(21)),
        "zstd-empty-first": lambda data: zstd(b"") + zstd(data),
        "zstd-skippable-first": lambda data: SKIPPABLE + zstd(data),
        "zstd-skippable-last": lambda data: zstd(data) + SKIPPABLE,
        **{f"zstd-window-{log}": zstd_stream(log) for log in (21, 23, 25, 26, 27, 28, 30, 31)},
        "zstd-window-27-and-more": zstd_stream(27, 1),
        **{f"zstd-sized-window-{log}": zstd_sized(log) for log in (21, 27, 28)},
    },
}
