//! Snappy compression in the two formats of Kafka's clients: blocks in xerial's framing, or one
//! block without framing.
//!
//! ```text
//! 82 53 4e 41 50 50 59 00   the mark: 82 "SNAPPY" 00
//! i32  version, i32 oldest version that can read it (big-endian; both 1)
//! i32  bytes of a block (big-endian); the block; and so on to the end
//! ```
//!
//! The Java client writes the framing, and librdkafka writes one block without it; consumers accept
//! both. A block begins with its decompressed size. This size is checked before memory is allocated
//! for it, against the caller's bound and against [`block_bytes_max`], the most that a block of its
//! length can decompress to.

use crate::codec::{CodecError, reserve};
use std::fmt;

/// The first bytes of xerial's framing. No valid block begins with them: after the size (`82 53`)
/// would come a copy of earlier output, and there is none yet.
const MARK: [u8; 8] = *b"\x82SNAPPY\0";
/// The mark and both versions, as all clients write them.
const HEADER: [u8; 16] = *b"\x82SNAPPY\0\0\0\0\x01\0\0\0\x01";
/// Uncompressed bytes in one block, the same as in the Java client.
const BLOCK_BYTES: usize = 32 * 1024;

/// Appends `input` in blocks, with xerial's framing.
pub(crate) fn compress(input: &[u8], out: &mut Vec<u8>) -> Result<(), snap::Error> {
    out.extend_from_slice(&HEADER);
    let mut encoder = snap::raw::Encoder::new();
    let mut block = vec![0; snap::raw::max_compress_len(BLOCK_BYTES.min(input.len()))];
    for piece in input.chunks(BLOCK_BYTES) {
        let bytes = encoder.compress(piece, &mut block)?;
        out.extend_from_slice(&(bytes as u32).to_be_bytes());
        out.extend_from_slice(&block[..bytes]);
    }
    Ok(())
}

/// Whether `input` is framed, with other versions than those of the Java client.
pub(crate) fn has_other_versions(input: &[u8]) -> bool {
    input.starts_with(&MARK) && !input.starts_with(&HEADER)
}

/// The decompressed `input`, framed or bare, at most `max` bytes.
pub(crate) fn decompress(input: &[u8], max: usize) -> Result<Vec<u8>, CodecError> {
    let mut output = Vec::new();
    each_block(input, |block| append_block(block, &mut output, max))?;
    Ok(output)
}

/// The sum of the decompressed sizes that the blocks declare. Returns an error if it exceeds `max`,
/// or if a block can't have the size that it declares.
pub(crate) fn says_bytes(input: &[u8], max: usize) -> Result<u64, CodecError> {
    let mut says = 0;
    each_block(input, |block| {
        says += says_in_block(block, says, max)?;
        Ok(())
    })?;
    Ok(says as u64)
}

fn each_block(
    input: &[u8],
    mut take: impl FnMut(&[u8]) -> Result<(), CodecError>,
) -> Result<(), CodecError> {
    if !input.starts_with(&MARK) {
        return take(input);
    }
    // The versions are ignored, as other decoders do: some encoders write them in the other byte
    // order.
    let mut rest = input
        .get(HEADER.len()..)
        .ok_or_else(|| damaged(&"it ends inside the header of its framing"))?;
    while !rest.is_empty() {
        let (length, behind) =
            rest.split_first_chunk().ok_or_else(|| damaged(&"it ends inside a block's length"))?;
        let length = u32::from_be_bytes(*length) as usize;
        let Some((block, behind)) = behind.split_at_checked(length) else {
            return Err(damaged(&format_args!(
                "a block declares {length} bytes, but {} are present",
                behind.len()
            )));
        };
        take(block)?;
        rest = behind;
    }
    Ok(())
}

/// The decompressed size that one block declares. Returns an error if the block can't have this
/// size, or if it exceeds `max` together with the `start` bytes of earlier blocks.
fn says_in_block(block: &[u8], start: usize, max: usize) -> Result<usize, CodecError> {
    let says = snap::raw::decompress_len(block).map_err(|error| damaged(&error))?;
    if says > block_bytes_max(block.len()) {
        return Err(damaged(&format_args!(
            "a block of {} bytes says it holds {says}, more than it can",
            block.len()
        )));
    }
    if says > max - start {
        return Err(CodecError::TooLarge { codec: crate::Codec::Snappy, max });
    }
    Ok(says)
}

/// Decompresses one block, and appends it to `output`.
fn append_block(block: &[u8], output: &mut Vec<u8>, max: usize) -> Result<(), CodecError> {
    let start = output.len();
    let says = says_in_block(block, start, max)?;
    reserve(output, says, max);
    output.resize(start + says, 0);
    let bytes = snap::raw::Decoder::new()
        .decompress(block, &mut output[start..])
        .map_err(|error| damaged(&error))?;
    debug_assert_eq!(bytes, says, "a decoder that succeeds has filled what the block says");
    Ok(())
}

/// The most bytes that a compressed block of this size can decompress to: its densest element turns
/// 3 bytes into 64.
const fn block_bytes_max(block: usize) -> usize {
    block.saturating_mul(64).div_ceil(3)
}

fn damaged(reason: &dyn fmt::Display) -> CodecError {
    CodecError::Damaged { codec: crate::Codec::Snappy, reason: reason.to_string() }
}

#[cfg(test)]
#[path = "snappy_tests.rs"]
mod tests;
