//! Tests of `codec.rs`.

use super::*;
use crate::limits::{
    DECOMPRESSED_BYTES_MAX, DECOMPRESSION_FREE_BYTES, MIB, decompressed_bytes_max,
};
use proptest::prelude::*;

/// All that compress.
const COMPRESSING: [Codec; 4] = [Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd];

fn compress(codec: Codec, input: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    codec.compress(input, &mut out).expect("a working codec");
    out
}

#[test]
fn numbers_and_names_are_kafkas() {
    let listed: Vec<_> = Codec::ALL.iter().map(|codec| (codec.number(), codec.name())).collect();
    assert_eq!(listed, [(0, "none"), (1, "gzip"), (2, "snappy"), (3, "lz4"), (4, "zstd")]);
    for codec in Codec::ALL {
        assert_eq!(Codec::from_number(codec.number()), Some(codec));
        assert_eq!(codec.name().parse(), Ok(codec));
    }
    assert_eq!(Codec::from_number(5), None);
    assert!(
        "LZ4".parse::<Codec>().expect_err("names are small").to_string().contains("use none, gzip")
    );
}

#[test]
fn compression_appends() {
    for codec in Codec::ALL {
        let mut out = b"before".to_vec();
        codec.compress(b"the records", &mut out).expect("a working codec");
        assert_eq!(&out[..6], b"before");
        assert_eq!(codec.decompress(&out[6..], 100).expect("own bytes"), b"the records");
    }
}

/// Kafka's frame: version 1, independent blocks, no checksums, no content size; blocks of 64 KiB;
/// an end mark.
#[test]
fn the_lz4_frame_is_as_kafka_writes_it() {
    let frame = compress(Codec::Lz4, &[7; 100_000]);
    assert_eq!(frame[..7], [0x04, 0x22, 0x4d, 0x18, 0x60, 0x40, 0x82]);
    assert_eq!(frame[frame.len() - 4..], [0; 4]);
}

#[test]
fn an_lz4_frame_needs_its_magic_and_its_end() {
    let frame = compress(Codec::Lz4, b"some records");
    let damaged =
        |bytes: &[u8]| matches!(Codec::Lz4.decompress(bytes, 100), Err(CodecError::Damaged { .. }));
    for end in 0..frame.len() {
        assert!(damaged(&frame[..end]), "cut at {end}");
    }
    assert!(damaged(&[&frame[..], &[0]].concat()), "one byte more");
    assert!(damaged(&[&frame[..], &frame[..]].concat()), "two frames");
    let legacy = [0x02, 0x21, 0x4c, 0x18, 0, 0, 0, 0];
    assert!(damaged(&legacy));
}

/// One member, as every client writes it: no name, no time. Several are read as one, but nothing
/// else behind them.
#[test]
fn a_gzip_member_needs_its_checksum_and_its_end() {
    let member = compress(Codec::Gzip, b"some records");
    assert_eq!(member[..8], [0x1f, 0x8b, 8, 0, 0, 0, 0, 0]);
    let damaged = |bytes: &[u8]| {
        matches!(Codec::Gzip.decompress(bytes, 100), Err(CodecError::Damaged { .. }))
    };
    for end in 0..member.len() {
        assert!(damaged(&member[..end]), "cut at {end}");
    }
    assert!(damaged(&[&member[..], &[0]].concat()), "one byte more");
    let two = [&member[..], &compress(Codec::Gzip, b" and more")].concat();
    assert_eq!(Codec::Gzip.decompress(&two, 100), Ok(b"some records and more".to_vec()));
    assert_eq!(
        Codec::Gzip.decompress(&two, 20),
        Err(CodecError::TooLarge { codec: Codec::Gzip, max: 20 })
    );
    for checked in member.len() - 8..member.len() {
        let mut changed = member.clone();
        changed[checked] ^= 1;
        assert!(damaged(&changed), "byte {checked}");
    }
}

/// A header may carry a name, a comment and more; none of it is kept.
#[test]
fn a_gzip_header_with_everything_is_read() {
    let mut encoder = flate2::GzBuilder::new()
        .filename("records")
        .comment("of a client")
        .extra(vec![7; 300])
        .mtime(1_700_000_000)
        .write(Vec::new(), flate2::Compression::best());
    encoder.write_all(b"some records").expect("into memory");
    let member = encoder.finish().expect("into memory");
    assert_eq!(Codec::Gzip.decompress(&member, 100), Ok(b"some records".to_vec()));
}

/// Several frames are read as one, and those that are to be skipped are.
#[test]
fn a_zstd_frame_ends_where_the_input_ends_or_another_begins() {
    let frame = compress(Codec::Zstd, b"some records");
    let damaged = |bytes: &[u8]| {
        matches!(Codec::Zstd.decompress(bytes, 100), Err(CodecError::Damaged { .. }))
    };
    for end in 1..frame.len() {
        assert!(damaged(&frame[..end]), "cut at {end}");
    }
    assert!(damaged(&[&frame[..], &[0]].concat()));
    let skipped = [0x50, 0x2a, 0x4d, 0x18, 2, 0, 0, 0, 7, 7];
    let all = [&skipped[..], &frame, &compress(Codec::Zstd, b" and more"), &skipped].concat();
    assert_eq!(Codec::Zstd.decompress(&all, 100), Ok(b"some records and more".to_vec()));
    assert_eq!(
        Codec::Zstd.decompress(&all, 20),
        Err(CodecError::TooLarge { codec: Codec::Zstd, max: 20 })
    );
}

/// An encoder that isn't told the size asks for a window that follows from its level: 8 MiB at 19,
/// 128 MiB at 22.
#[test]
fn a_zstd_stream_of_any_level_is_read() {
    let input: Vec<u8> = (0..25_000u32).map(|i| (i * i / 7) as u8).collect();
    for level in [1, 19, 20, 21, 22] {
        let mut encoder = zstd::stream::write::Encoder::new(Vec::new(), level).expect("a level");
        input.chunks(1000).for_each(|piece| encoder.write_all(piece).expect("into memory"));
        let stream = encoder.finish().expect("into memory");
        assert_eq!(Codec::Zstd.check(&stream, input.len()), Ok(()), "level {level}");
        assert_eq!(
            Codec::Zstd.decompress(&stream, input.len()).as_ref(),
            Ok(&input),
            "level {level}"
        );
        let max = input.len() - 1;
        assert_eq!(
            Codec::Zstd.decompress(&stream, max),
            Err(CodecError::TooLarge { codec: Codec::Zstd, max })
        );
    }
}

#[test]
fn bombs_stop_at_the_bound() {
    let zeros = vec![0; DECOMPRESSION_FREE_BYTES + MIB];
    for codec in COMPRESSING {
        let bomb = compress(codec, &zeros);
        let max = 3 * MIB;
        assert_eq!(codec.decompress(&bomb, max), Err(CodecError::TooLarge { codec, max }));
        assert_eq!(
            codec.decompress(&bomb, zeros.len()).expect("within the bound").len(),
            zeros.len()
        );
    }
    let bomb = compress(Codec::Zstd, &zeros);
    assert_eq!(decompressed_bytes_max(bomb.len()), DECOMPRESSION_FREE_BYTES);
    assert_eq!(decompressed_bytes_max(MIB), DECOMPRESSED_BYTES_MAX);
    assert_eq!(decompressed_bytes_max(usize::MAX), DECOMPRESSED_BYTES_MAX);
}

/// Output without end, in pieces of any size: no more is read than the bound and one byte.
#[test]
fn endless_output_is_read_only_to_the_bound() {
    struct Endless {
        piece: usize,
        given: usize,
    }
    impl Read for Endless {
        fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
            let bytes = buffer.len().min(self.piece);
            self.given += bytes;
            Ok(bytes)
        }
    }
    for (piece, max) in [(1, 1000), (1000, 0), (1 << 16, MIB), (usize::MAX, MIB + 1)] {
        let mut endless = Endless { piece, given: 0 };
        let result = Codec::Zstd.read_bounded(&mut endless, 10, max);
        assert_eq!(result, Err(CodecError::TooLarge { codec: Codec::Zstd, max }));
        assert!(endless.given <= max + 1, "{} bytes were read for a bound of {max}", endless.given);
    }
}

#[test]
fn memory_follows_the_output() {
    let input = vec![9; 5 * MIB + 17];
    for codec in COMPRESSING {
        let output = codec.decompress(&compress(codec, &input), 64 * MIB).expect("own bytes");
        assert_eq!(output.len(), input.len());
        assert!(output.capacity() <= 2 * input.len(), "{} bytes held", output.capacity());
    }
}

/// Bytes with some repetition, as records have.
fn payload() -> impl Strategy<Value = Vec<u8>> {
    (proptest::collection::vec(any::<u8>(), 0..300), 0usize..2000).prop_map(|(piece, times)| {
        piece.iter().copied().cycle().take(piece.len().min(1) * times * 50).collect()
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn round_trip(input in payload(), codec in proptest::sample::select(&Codec::ALL[..])) {
        let compressed = compress(codec, &input);
        prop_assert_eq!(&codec.decompress(&compressed, input.len()).expect("own bytes"), &input);
        if !input.is_empty() {
            let max = input.len() - 1;
            prop_assert_eq!(codec.decompress(&compressed, max), Err(CodecError::TooLarge { codec, max }));
        }
    }

    /// Damage gives an error or other bytes, within the bound; never a panic.
    #[test]
    fn any_damage_is_answered(
        input in payload(),
        codec in proptest::sample::select(&Codec::ALL[..]),
        flips in proptest::collection::vec((any::<proptest::sample::Index>(), 0u8..8), 1..4),
        cut in proptest::option::of(any::<proptest::sample::Index>()),
    ) {
        let mut bytes = compress(codec, &input);
        for (at, bit) in flips {
            if !bytes.is_empty() {
                let at = at.index(bytes.len());
                bytes[at] ^= 1 << bit;
            }
        }
        if let Some(cut) = cut {
            bytes.truncate(cut.index(bytes.len() + 1));
        }
        let max = 2 * input.len() + 10;
        if let Ok(output) = codec.decompress(&bytes, max) {
            prop_assert!(output.len() <= max);
            prop_assert_eq!(codec.check(&bytes, max), Ok(()), "what is read is taken");
        }
    }

    /// So does any input at all, with the right magic number or without.
    #[test]
    fn any_bytes_are_answered(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
        let magics: [(Codec, &[u8]); 4] = [
            (Codec::Gzip, &[0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 0xff]),
            (Codec::Snappy, b"\x82SNAPPY\0\0\0\0\x01\0\0\0\x01\0\0"),
            (Codec::Lz4, &lz4::MAGIC),
            (Codec::Zstd, &[0x28, 0xb5, 0x2f, 0xfd]),
        ];
        for (codec, magic) in magics {
            for input in [bytes.clone(), [magic, &bytes[..]].concat()] {
                if let Ok(output) = codec.decompress(&input, 1000) {
                    prop_assert!(output.len() <= 1000);
                    prop_assert_eq!(codec.check(&input, 1000), Ok(()));
                }
            }
        }
    }

    /// Zstd tries small buffers first, so it must never take a full one for damage.
    #[test]
    fn a_zstd_stream_without_room_is_too_large(
        seed in any::<u64>(),
        bytes in 1usize..400_000,
        letters in 1..=u8::MAX,
        max in any::<proptest::sample::Index>(),
    ) {
        let mut random = fastrand::Rng::with_seed(seed);
        let input = Vec::from_iter((0..bytes).map(|_| random.u8(..letters)));
        // `encode_all` would declare the size of a small input.
        let mut encoder = zstd::Encoder::new(Vec::new(), 1).expect("into memory");
        encoder.write_all(&input).expect("into memory");
        let (stream, max) = (encoder.finish().expect("into memory"), max.index(bytes));
        prop_assert_eq!(Codec::Zstd.decompress(&stream, max), Err(CodecError::TooLarge { codec: Codec::Zstd, max }));
        prop_assert!(Codec::Zstd.decompress(&stream, usize::MAX) == Ok(input));
    }

    /// Well-formed lz4 headers of every kind (block sizes, linked blocks, checksums) before
    /// arbitrary blocks.
    #[test]
    fn any_lz4_frame_is_answered(
        size in 0usize..4,
        [linked, block_checksums, content_checksum] in any::<[bool; 3]>(),
        blocks in proptest::collection::vec((any::<bool>(), proptest::collection::vec(any::<u8>(), 0..100)), 0..5),
    ) {
        use lz4_flex::frame::{BlockMode, BlockSize, FrameEncoder, FrameInfo};
        let sizes = [BlockSize::Max64KB, BlockSize::Max256KB, BlockSize::Max1MB, BlockSize::Max4MB];
        let info = FrameInfo::new()
            .block_size(sizes[size])
            .block_mode(if linked { BlockMode::Linked } else { BlockMode::Independent })
            .block_checksums(block_checksums)
            .content_checksum(content_checksum);
        let mut encoder = FrameEncoder::with_frame_info(info, Vec::new());
        encoder.write_all(b"the first block").expect("into memory");
        encoder.flush().expect("into memory");
        let mut frame = encoder.get_ref().clone();
        for (plain, bytes) in blocks {
            let length = bytes.len() as u32 | if plain { 1 << 31 } else { 0 };
            frame.extend_from_slice(&length.to_le_bytes());
            frame.extend_from_slice(&bytes);
        }
        frame.extend_from_slice(&[0; 4]);
        if let Ok(output) = Codec::Lz4.decompress(&frame, 10_000) {
            prop_assert_eq!(Codec::Lz4.check(&frame, 10_000), Ok(()));
            prop_assert!(output.starts_with(b"the first block"));
            prop_assert!(output.len() <= 10_000);
        }
    }
}
