//! Tests of `codec_check.rs`. That it takes all that decompresses is checked with each test of
//! arbitrary bytes in `codec_tests.rs`.

use super::*;

fn compress(codec: Codec, input: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    codec.compress(input, &mut out).expect("a working codec");
    out
}

fn reason(codec: Codec, input: &[u8]) -> String {
    codec.check(input, 1000).expect_err("no reader takes it").to_string()
}

#[test]
fn what_is_cut_or_of_another_codec_is_refused() {
    let all = [Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd];
    for codec in all {
        let whole = compress(codec, &[7; 500]);
        assert_eq!(codec.check(&whole, 500), Ok(()), "{codec}");
        // The end of a gzip member can't be told without decompressing it.
        if codec != Codec::Gzip {
            assert!(codec.check(&whole[..whole.len() - 1], 500).is_err(), "{codec}");
            assert!(codec.check(&[&whole[..], &[1]].concat(), 500).is_err(), "{codec}");
        }
        // A bare block of snappy has no mark.
        for other in all.iter().filter(|other| **other != codec && **other != Codec::Snappy) {
            assert!(other.check(&whole, 500).is_err(), "{codec} is no {other}");
        }
    }
}

#[test]
fn more_than_a_reader_takes_is_refused() {
    // Lz4 doesn't say what it holds, as Kafka writes it.
    for codec in [Codec::None, Codec::Gzip, Codec::Snappy, Codec::Zstd] {
        let whole = compress(codec, &[7; 500]);
        assert_eq!(codec.check(&whole, 499), Err(CodecError::TooLarge { codec, max: 499 }));
    }
    let info = lz4_flex::frame::FrameInfo::new().content_size(Some(500));
    let mut encoder = lz4_flex::frame::FrameEncoder::with_frame_info(info, Vec::new());
    std::io::Write::write_all(&mut encoder, &[7; 500]).expect("into memory");
    let whole = encoder.finish().expect("into memory");
    assert_eq!(Codec::Lz4.check(&whole, 500), Ok(()));
    assert_eq!(
        Codec::Lz4.check(&whole, 499),
        Err(CodecError::TooLarge { codec: Codec::Lz4, max: 499 })
    );
}

#[test]
fn frames_that_need_a_dictionary_are_refused() {
    let mut lz4 = compress(Codec::Lz4, b"some records");
    lz4[4] |= 1;
    assert!(reason(Codec::Lz4, &lz4).contains("dictionary"));
    // One segment of no bytes, with a dictionary's id in one byte.
    let zstd = [0x28, 0xb5, 0x2f, 0xfd, 0x21, 9, 0, 1, 0, 0];
    assert!(reason(Codec::Zstd, &zstd).contains("dictionary"));
}

#[test]
fn an_empty_lz4_block_is_refused_with_or_without_an_end_mark() {
    let mut without = compress(Codec::Lz4, b"some records");
    *without.last_mut().expect("an end mark") = 0x80;
    for frame in [[&without[..], &[0; 4]].concat(), without] {
        assert!(Codec::Lz4.decompress(&frame, 100).is_err());
        assert!(Codec::Lz4.check(&frame, 100).is_err());
    }
}

/// Clients for Kafka before 0.10 took the magic number into the checksum of the header.
#[test]
fn the_wrong_header_checksum_of_old_lz4_writers_is_refused() {
    let mut frame = compress(Codec::Lz4, b"some records");
    frame[6] = (twox_hash::XxHash32::oneshot(0, &frame[..6]) >> 8) as u8;
    assert!(reason(Codec::Lz4, &frame).contains("old Kafka clients"));
    assert!(Codec::Lz4.decompress(&frame, 100).is_err());
}
