//! [`Codec`]: the compression of a batch's records, with the numbers and framings of Kafka.
//!
//! Gzip is written as one member and zstd as one frame, but several are accepted, since other
//! encoders write them. Snappy is written in xerial's framing, and read with or without it. Lz4 is
//! one frame, written as Kafka does: independent blocks of 64 KiB without checksums.
//!
//! Compressed data is untrusted, so the size of the output is checked during decompression and
//! never exceeds the given bound.

use crate::{lz4, snappy};
use lz4_flex::frame::{BlockMode, BlockSize, FrameEncoder, FrameInfo};
use std::cell::RefCell;
use std::fmt;
use std::io::{self, BufReader, Read, Write};
use std::str::FromStr;
use zstd::zstd_safe::{DCtx, get_error_name, zstd_sys::ZSTD_ErrorCode};

/// The compression level of gzip, the same as gzip's own default and Kafka's.
const GZIP_LEVEL: u32 = 6;
/// The compression level of zstd, the same as zstd's own default and Kafka's.
const ZSTD_LEVEL: i32 = 3;
/// A declared size is believed up to this many times the input. Beyond that, the output must show
/// it.
const DECLARED_RATIO_MAX: usize = 64;
/// Zstd without a declared size first gets this many times its bytes, which most JSON fits.
const ZSTD_FIRST_RATIO: usize = 16;
/// The factor by which its room grows after each try. It is large, since unused room isn't touched.
const ZSTD_GROWTH: usize = 8;
/// [`Codec::reader`] decompresses up to this many bytes at once.
const READ_AT_ONCE_BYTES: usize = 1 << 20;

thread_local! {
    /// A new decoder would cost more than a small batch does. It keeps nothing of earlier frames.
    static ZSTD_DECODER: RefCell<DCtx<'static>> = RefCell::new(DCtx::create());
}

/// The compression of a batch's records. The numbers are Kafka's, in bits 0 to 2 of a batch's
/// attributes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Default)]
#[repr(u8)]
pub enum Codec {
    /// No compression.
    #[default]
    None = 0,
    /// Gzip.
    Gzip = 1,
    /// Snappy.
    Snappy = 2,
    /// LZ4, frame format.
    Lz4 = 3,
    /// Zstandard.
    Zstd = 4,
}

/// The reason why bytes could not be compressed or decompressed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CodecError {
    /// The bytes are not a whole frame of this codec.
    #[error("the {codec} data is damaged: {reason}")]
    Damaged {
        codec: Codec,
        /// The decoder's error.
        reason: String,
    },
    /// The output would exceed the bound on its size, or on its ratio to the input.
    #[error(
        "the {codec} data decompresses to more than the {max} bytes that are allowed for its size; \
         send smaller batches"
    )]
    TooLarge {
        codec: Codec,
        /// The bound in bytes.
        max: usize,
    },
}

impl Codec {
    /// All codecs, by number.
    pub const ALL: [Codec; 5] = [Codec::None, Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd];

    /// The number in a batch's attributes.
    pub const fn number(self) -> u8 {
        self as u8
    }

    /// The codec with this number, if there is one.
    pub const fn from_number(number: u8) -> Option<Codec> {
        Some(match number {
            0 => Codec::None,
            1 => Codec::Gzip,
            2 => Codec::Snappy,
            3 => Codec::Lz4,
            4 => Codec::Zstd,
            _ => return None,
        })
    }

    /// The name in commands and settings.
    pub const fn name(self) -> &'static str {
        match self {
            Codec::None => "none",
            Codec::Gzip => "gzip",
            Codec::Snappy => "snappy",
            Codec::Lz4 => "lz4",
            Codec::Zstd => "zstd",
        }
    }

    /// Appends the compressed `input` to `out`.
    ///
    /// # Errors
    /// [`CodecError::Damaged`] if the encoder fails for lack of memory.
    pub fn compress(self, input: &[u8], out: &mut Vec<u8>) -> Result<(), CodecError> {
        match self {
            Codec::None => {
                out.extend_from_slice(input);
                Ok(())
            }
            Codec::Gzip => gzip_compress(input, out).map_err(|error| self.damaged(&error)),
            Codec::Snappy => snappy::compress(input, out).map_err(|error| self.damaged(&error)),
            Codec::Lz4 => {
                lz4_compress(input, BlockSize::Max64KB, out).map_err(|error| self.damaged(&error))
            }
            Codec::Zstd => zstd_compress(input, out).map_err(|error| self.damaged(&error)),
        }
    }

    /// As [`Codec::compress`], for what a producer had compressed. Its lz4 blocks may have referred
    /// to each other, and small independent ones would lose those matches.
    pub(crate) fn compress_anew(self, input: &[u8], out: &mut Vec<u8>) -> Result<(), CodecError> {
        if self != Codec::Lz4 {
            return self.compress(input, out);
        }
        // The library's own choice ends at 256 KiB.
        let block_size = match input.len().div_ceil(1024) {
            ..=64 => BlockSize::Max64KB,
            65..=256 => BlockSize::Max256KB,
            257..=1024 => BlockSize::Max1MB,
            _ => BlockSize::Max4MB,
        };
        lz4_compress(input, block_size, out).map_err(|error| self.damaged(&error))
    }

    /// Decompresses `input` to at most `max` bytes. Memory follows the input and the output,
    /// whatever sizes a header announces. Gzip's decoder adds 43 KiB, and each thread keeps one of
    /// about 100 KiB for zstd.
    ///
    /// # Errors
    /// [`CodecError`]; bytes behind the end of the compressed data are [`CodecError::Damaged`].
    pub fn decompress(self, input: &[u8], max: usize) -> Result<Vec<u8>, CodecError> {
        match self {
            Codec::None if input.len() > max => Err(CodecError::TooLarge { codec: self, max }),
            Codec::None => Ok(input.to_vec()),
            Codec::Gzip => self.gzip_decompress(input, max),
            Codec::Snappy => snappy::decompress(input, max),
            Codec::Lz4 => lz4::decompress(input, max),
            Codec::Zstd => self.zstd_decompress(input, max),
        }
    }

    /// Decompresses `input` while it is read, up to `max` bytes. Of a large output, only the
    /// decoder's window is held in memory, except with snappy, whose output is at most 22 times its
    /// input.
    pub(crate) fn reader(self, input: &[u8], max: usize) -> Result<impl Read, CodecError> {
        // A streaming decoder allocates the window that the header announces, however small the
        // batch is.
        let reader = if matches!(self, Codec::Gzip | Codec::Lz4 | Codec::Zstd)
            && let Ok(output) = self.decompress(input, READ_AT_ONCE_BYTES)
        {
            Box::new(io::Cursor::new(output))
        } else {
            self.stream(input, max)?
        };
        Ok(reader.take(max as u64))
    }

    fn stream(self, input: &[u8], max: usize) -> Result<Box<dyn Read + '_>, CodecError> {
        Ok(match self {
            Codec::None => Box::new(input),
            Codec::Gzip => Box::new(BufReader::new(flate2::bufread::MultiGzDecoder::new(input))),
            Codec::Snappy => Box::new(io::Cursor::new(snappy::decompress(input, max)?)),
            Codec::Lz4 => Box::new(lz4_flex::frame::FrameDecoder::new(input)),
            Codec::Zstd => Box::new(BufReader::new(
                zstd::Decoder::with_buffer(input).map_err(|error| self.damaged(&error))?,
            )),
        })
    }

    /// The decoder isn't kept, because its reset would zero the same window that a new one does.
    fn gzip_decompress(self, input: &[u8], max: usize) -> Result<Vec<u8>, CodecError> {
        if input.is_empty() {
            return Err(self.damaged(&"it is empty"));
        }
        let expected = (gzip_last_member_bytes(input) as usize)
            .min(input.len().saturating_mul(DECLARED_RATIO_MAX));
        self.read_bounded(&mut flate2::bufread::MultiGzDecoder::new(input), expected, max)
    }

    /// Decompresses in one pass, so that the output itself is the window. A streaming decoder would
    /// need a window of up to 128 MiB, even for a small input, if the encoder used its highest
    /// level and didn't know the size.
    fn zstd_decompress(self, input: &[u8], max: usize) -> Result<Vec<u8>, CodecError> {
        let declared = zstd::bulk::Decompressor::upper_bound(input);
        let room_max = declared.map_or(max, |declared| declared.min(max));
        let ratio = if declared.is_some() { DECLARED_RATIO_MAX } else { ZSTD_FIRST_RATIO };
        let mut room = room_max.min(input.len().saturating_mul(ratio));
        let is_full = |code: usize| {
            code.wrapping_neg() == ZSTD_ErrorCode::ZSTD_error_dstSize_tooSmall as usize
        };
        loop {
            let mut output = Vec::with_capacity(room);
            match ZSTD_DECODER.with_borrow_mut(|decoder| decoder.decompress(&mut output, input)) {
                Err(code) if is_full(code) && room < room_max => {
                    room = room_max.min(room.saturating_mul(ZSTD_GROWTH))
                }
                Err(code) if is_full(code) && declared.is_none_or(|declared| declared > max) => {
                    return Err(CodecError::TooLarge { codec: self, max });
                }
                Err(code) => return Err(self.damaged(&get_error_name(code))),
                Ok(bytes) if bytes > max => return Err(CodecError::TooLarge { codec: self, max }),
                Ok(_) => {
                    output.shrink_to_fit();
                    return Ok(output);
                }
            }
        }
    }

    /// Reads to the end, or until the output exceeds `max` bytes.
    fn read_bounded(
        self,
        decoder: &mut impl Read,
        expected: usize,
        max: usize,
    ) -> Result<Vec<u8>, CodecError> {
        // One byte more shows whether the output ends there.
        let mut output = Vec::new();
        let mut room = expected.min(max) + 1;
        loop {
            output.reserve_exact(room);
            let read = decoder
                .take(room as u64)
                .read_to_end(&mut output)
                .map_err(|error| self.damaged(&error))?;
            if read < room {
                return Ok(output);
            }
            if output.len() > max {
                return Err(CodecError::TooLarge { codec: self, max });
            }
            room = output.len().min(max - output.len()) + 1;
        }
    }

    pub(crate) fn damaged(self, reason: &dyn fmt::Display) -> CodecError {
        CodecError::Damaged { codec: self, reason: reason.to_string() }
    }
}

/// Makes room for `more` bytes, which must not take the output beyond `max`. It doubles the room up
/// to that bound, so that growing costs each byte a constant number of copies.
pub(crate) fn reserve(output: &mut Vec<u8>, more: usize, max: usize) {
    let have = output.len();
    if more > output.capacity() - have {
        output.reserve_exact(more.max(have.min(max - have)));
    }
}

/// The content size that the last gzip member declares, modulo 2^32.
pub(crate) fn gzip_last_member_bytes(input: &[u8]) -> u32 {
    input.last_chunk().map_or(0, |length| u32::from_le_bytes(*length))
}

fn gzip_compress(input: &[u8], out: &mut Vec<u8>) -> io::Result<()> {
    let mut encoder = flate2::write::GzEncoder::new(out, flate2::Compression::new(GZIP_LEVEL));
    encoder.write_all(input)?;
    encoder.finish()?;
    Ok(())
}

fn lz4_compress(input: &[u8], block_size: BlockSize, out: &mut Vec<u8>) -> io::Result<()> {
    // Kafka's own readers take independent blocks only.
    let info = FrameInfo::new().block_size(block_size).block_mode(BlockMode::Independent);
    let mut encoder = FrameEncoder::with_frame_info(info, out);
    encoder.write_all(input)?;
    encoder.finish()?;
    Ok(())
}

fn zstd_compress(input: &[u8], out: &mut Vec<u8>) -> io::Result<()> {
    let start = out.len();
    out.resize(start + zstd::zstd_safe::compress_bound(input.len()), 0);
    let written = zstd::bulk::compress_to_buffer(input, &mut out[start..], ZSTD_LEVEL);
    out.truncate(start + written.as_ref().copied().unwrap_or(0));
    written.map(|_| ())
}

impl fmt::Display for Codec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// The error for a name that no codec has.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("compression {0:?} is unknown; use none, gzip, snappy, lz4 or zstd")]
pub struct UnknownCodec(pub String);

impl FromStr for Codec {
    type Err = UnknownCodec;

    fn from_str(name: &str) -> Result<Codec, UnknownCodec> {
        Codec::ALL
            .into_iter()
            .find(|codec| codec.name() == name)
            .ok_or_else(|| UnknownCodec(name.to_owned()))
    }
}

#[cfg(test)]
#[path = "codec_tests.rs"]
mod tests;
