//! [`Codec::check`]: checks the framing of compressed bytes without decompressing them.
//!
//! A node calls this before it decompresses a producer's batch. So it cheaply refuses bytes of
//! another codec, truncated frames, frames that need a dictionary, and frames that declare too much
//! content. It also learns how much memory the rest will need.

use crate::codec::{CodecError, gzip_last_member_bytes};
use crate::{Codec, lz4, snappy};
use zstd::zstd_safe;

/// The first bytes of a gzip member: the magic, and deflate, the only method.
pub(crate) const GZIP_START: [u8; 3] = [0x1f, 0x8b, 8];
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
            Codec::Lz4 => lz4::declared_bytes(input)?,
            Codec::Zstd => zstd_bytes(input)?,
        };
        if says > max as u64 {
            Err(CodecError::TooLarge { codec: self, max })
        } else {
            Ok(says as usize)
        }
    }
}

/// The content size of the last member, modulo 2^32. It is a lower bound for all members together.
fn gzip_bytes(input: &[u8]) -> Result<u64, CodecError> {
    if !input.starts_with(&GZIP_START) || input.len() < GZIP_BYTES_MIN {
        return Err(Codec::Gzip.damaged(&"it is no gzip member"));
    }
    Ok(gzip_last_member_bytes(input).into())
}

/// The sum of the content sizes of all frames; a frame without a size in its header counts 0.
fn zstd_bytes(mut input: &[u8]) -> Result<u64, CodecError> {
    let mut says = 0u64;
    while !input.is_empty() {
        let bytes = zstd_safe::find_frame_compressed_size(input)
            .map_err(|code| Codec::Zstd.damaged(&zstd_safe::get_error_name(code)))?;
        if zstd_safe::get_dict_id_from_frame(input).is_some() {
            return Err(Codec::Zstd.damaged(&"it needs a dictionary"));
        }
        says = says
            .saturating_add(zstd_safe::get_frame_content_size(input).ok().flatten().unwrap_or(0));
        input = &input[bytes..];
    }
    Ok(says)
}

#[cfg(test)]
#[path = "codec_check_tests.rs"]
mod tests;
