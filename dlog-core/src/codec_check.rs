//! [`Codec::check`]: checks the framing of compressed bytes without decompressing them.
//!
//! A node calls this before it decompresses a producer's batch. So it cheaply refuses bytes of
//! another codec, truncated frames, frames that need a dictionary, and frames that declare too much
//! content. It also learns how much memory the rest will need.

use crate::codec::{CodecError, LZ4_MAGIC};
use crate::{Codec, snappy};
use std::fmt;
use zstd::zstd_safe;

/// The first bytes of a gzip member: the magic, and deflate, the only method.
const GZIP_START: [u8; 3] = [0x1f, 0x8b, 8];
/// The size of the smallest gzip member: a header, an empty block, the checksum and the length.
const GZIP_BYTES_MIN: usize = 20;

impl Codec {
    /// Checks the framing of compressed bytes that [`Codec::decompress`] is to read within `max`.
    /// It accepts everything that decompresses, and doesn't notice damage inside the compressed
    /// data. It reads only the length of each block.
    ///
    /// # Errors
    /// The error that [`Codec::decompress`] would return.
    pub fn check(self, input: &[u8], max: usize) -> Result<(), CodecError> {
        self.declared_bytes(input, max).map(|_| ())
    }

    /// Does what [`Codec::check`] does, and returns the size that the framing declares. The output
    /// may be larger, since some framings declare no size.
    pub(crate) fn declared_bytes(self, input: &[u8], max: usize) -> Result<usize, CodecError> {
        let says = match self {
            Codec::None => input.len() as u64,
            Codec::Gzip => gzip_bytes(input)?,
            Codec::Snappy => snappy::says_bytes(input, max)?,
            Codec::Lz4 => lz4_bytes(input)?,
            Codec::Zstd => zstd_bytes(input)?,
        };
        if says > max as u64 { Err(CodecError::TooLarge { codec: self, max }) } else { Ok(says as usize) }
    }
}

/// The content size of the last member, modulo 2^32. It is a lower bound for all members together.
fn gzip_bytes(input: &[u8]) -> Result<u64, CodecError> {
    if !input.starts_with(&GZIP_START) || input.len() < GZIP_BYTES_MIN {
        return Err(damaged(Codec::Gzip, &"it is no gzip member"));
    }
    Ok(input.last_chunk().map_or(0, |length| u32::from_le_bytes(*length).into()))
}

/// The content size in the frame's header, or 0 if the header has none.
fn lz4_bytes(input: &[u8]) -> Result<u64, CodecError> {
    let bad = |reason: &str| damaged(Codec::Lz4, &reason);
    let mut rest = input.strip_prefix(&LZ4_MAGIC).ok_or_else(|| bad("it doesn't begin with an lz4 frame"))?;
    let mut take = |bytes: usize| {
        let (taken, behind) = rest.split_at_checked(bytes).ok_or_else(|| bad("the frame has no end mark"))?;
        rest = behind;
        Ok(taken)
    };
    let descriptor = take(2)?;
    let has = |bit: u8| descriptor[0] & bit != 0;
    if has(0x01) {
        return Err(bad("it needs a dictionary"));
    }
    let size = if has(0x08) { take(8)? } else { &[] };
    let checksum = twox_hash::XxHash32::oneshot(0, &[descriptor, size].concat()) >> 8;
    if take(1)? != [checksum as u8] {
        return Err(bad("the checksum of the frame's header is wrong, as old Kafka clients write it"));
    }
    loop {
        let length = u32::from_le_bytes(take(4)?.try_into().expect("four bytes"));
        if length == 0 {
            break;
        }
        // The highest bit says that the block isn't compressed.
        let bytes = (length & (u32::MAX >> 1)) as usize;
        if bytes == 0 {
            // The decoder would stop here, and no reader could decode the batch.
            return Err(bad("the frame has an empty block"));
        }
        take(bytes + if has(0x10) { 4 } else { 0 })?;
    }
    take(if has(0x04) { 4 } else { 0 })?;
    if !rest.is_empty() {
        return Err(bad("bytes follow the end of the frame"));
    }
    Ok(size.try_into().map_or(0, u64::from_le_bytes))
}

/// The sum of the content sizes of all frames; a frame without a size in its header counts 0.
fn zstd_bytes(mut input: &[u8]) -> Result<u64, CodecError> {
    let mut says = 0u64;
    while !input.is_empty() {
        let bytes = zstd_safe::find_frame_compressed_size(input)
            .map_err(|code| damaged(Codec::Zstd, &zstd_safe::get_error_name(code)))?;
        if zstd_safe::get_dict_id_from_frame(input).is_some() {
            return Err(damaged(Codec::Zstd, &"it needs a dictionary"));
        }
        says = says.saturating_add(zstd_safe::get_frame_content_size(input).ok().flatten().unwrap_or(0));
        input = &input[bytes..];
    }
    Ok(says)
}

fn damaged(codec: Codec, reason: &dyn fmt::Display) -> CodecError {
    CodecError::Damaged { codec, reason: reason.to_string() }
}

#[cfg(test)]
#[path = "codec_check_tests.rs"]
mod tests;
