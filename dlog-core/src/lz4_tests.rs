//! Tests of `lz4.rs`. Readers of earlier versions use the library's decoder, so both must agree.

use super::*;
use lz4_flex::frame::{BlockMode, BlockSize, FrameDecoder, FrameEncoder, FrameInfo};
use proptest::prelude::*;
use proptest::sample::{Index, select};
use std::io::{Read, Write};

/// A frame with any kind of header, and its content. It has up to three flushes.
fn frames(piece_bytes_max: usize) -> impl Strategy<Value = (Vec<u8>, Vec<u8>)> {
    let sizes =
        select(vec![BlockSize::Max64KB, BlockSize::Max256KB, BlockSize::Max1MB, BlockSize::Max4MB]);
    let copies = prop::collection::vec(prop_oneof![0usize..20, 200usize..600], 0..4);
    let piece = prop::collection::vec(any::<u8>(), 0..piece_bytes_max);
    (sizes, any::<[bool; 4]>(), piece, copies).prop_map(|(size, flags, piece, copies)| {
        let [is_linked, has_block_checksums, has_checksum, has_size] = flags;
        let content = piece.repeat(copies.iter().sum());
        let info = FrameInfo::new()
            .block_size(size)
            .block_mode(if is_linked { BlockMode::Linked } else { BlockMode::Independent })
            .block_checksums(has_block_checksums)
            .content_checksum(has_checksum)
            .content_size(has_size.then_some(content.len() as u64));
        let mut encoder = FrameEncoder::with_frame_info(info, Vec::new());
        for copies in copies {
            encoder
                .write_all(&piece.repeat(copies))
                .and_then(|()| encoder.flush())
                .expect("into memory");
        }
        (encoder.finish().expect("into memory"), content)
    })
}

/// The library takes the end of its input for an end mark, so a byte that it must leave follows.
fn by_library(frame: &[u8]) -> Option<Vec<u8>> {
    let (input, mut output) = ([frame, &[0]].concat(), Vec::new());
    let mut decoder = FrameDecoder::new(&input[..]);
    decoder.read_to_end(&mut output).ok()?;
    // It also stops at an empty block, which those versions refuse by the framing.
    let has_empty_block = declared_bytes(frame) == Err(empty_block());
    (decoder.get_ref().len() == 1 && !has_empty_block).then_some(output)
}

#[test]
fn both_decoders_accept_the_same_headers() {
    for descriptor in (0..=u16::MAX).map(u16::to_le_bytes) {
        let checksum = (XxHash32::oneshot(0, &descriptor) >> 8) as u8;
        let frame =
            [&MAGIC[..], &descriptor, &[checksum], &(STORED | 1).to_le_bytes(), b"x", &[0; 4]]
                .concat();
        assert_eq!(decompress(&frame, 1).ok(), by_library(&frame), "{descriptor:02x?}");
    }
}

#[test]
fn a_block_above_the_announced_size_is_damaged() {
    let content = vec![7; (64 << 10) + 1];
    for (block, kind) in [(block::compress(&content), 0), (content, STORED)] {
        let length = (block.len() as u32 | kind).to_le_bytes();
        let frame = [&MAGIC[..], &[0x60, 0x40, 0x82], &length, &block, &[0; 4]].concat();
        assert_eq!(decompress(&frame, usize::MAX), Err(oversized_block()));
    }
}

proptest! {
    #[test]
    fn any_frame_needs_exactly_the_room_of_its_content((frame, content) in frames(300), max in any::<Index>()) {
        prop_assert!(decompress(&frame, content.len()).as_ref() == Ok(&content));
        if !content.is_empty() {
            let max = max.index(content.len());
            prop_assert_eq!(decompress(&frame, max), Err(CodecError::TooLarge { codec: Codec::Lz4, max }));
        }
    }

    /// The content stays below 128 KiB. Beyond that, the library overlooks an oversized linked
    /// block.
    #[test]
    fn both_decoders_accept_the_same_damage((mut frame, _) in frames(70), at in any::<Index>(), byte in any::<u8>()) {
        *at.get_mut(&mut frame[MAGIC.len()..]) = byte;
        prop_assert!(decompress(&frame, usize::MAX).ok() == by_library(&frame));
    }
}

#[test]
fn a_match_near_the_end_of_a_block_is_found() {
    let empty = FrameEncoder::new(Vec::new()).finish().expect("into memory");
    let (header, end_mark) = empty.split_at(empty.len() - 4);
    for (matched, literals, is_late) in
        [(18, 1, true), (18, 4, true), (6, 5, true), (4, 7, true), (7, 5, false), (4, 8, false)]
    {
        let mut block = vec![0x10 | (matched - 4), b'a', 1, 0, literals << 4];
        block.resize(block.len() + usize::from(literals), b'b');
        let frame = [header, &(block.len() as u32).to_le_bytes(), &block, end_mark].concat();
        assert!(decompress(&frame, 100).is_ok());
        assert_eq!(has_late_match(&frame), is_late, "{matched} and {literals}");
    }
}

proptest! {
    #[test]
    fn the_library_writes_no_late_match((frame, _) in frames(300)) {
        prop_assert!(!has_late_match(&frame));
    }
}
