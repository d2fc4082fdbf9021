//! [`Codec`]: the compression of a batch's records, with the numbers and framings of Kafka.
//!
//! Gzip is written as one member and zstd as one frame, but several are accepted, since other
//! encoders write them. Snappy is written in xerial's framing, and read with or without it. Lz4 is
//! one frame, written as Kafka does: independent blocks of 64 KiB without checksums.
//!
//! Compressed data is untrusted, so the size of the output is checked during decompression and
//! never exceeds the given bound.

use crate::{lz4, snappy};
use std::fmt;
use std::io::{self, BufReader, Read, Write};
use std::str::FromStr;
use zstd::zstd_safe::{DCtx, get_error_name, zstd_sys::ZSTD_ErrorCode};

/// The compression level of gzip, the same as gzip's own default and Kafka's.
const GZIP_LEVEL: u32 = 6;
/// The compression level of zstd, the same as zstd's own default and Kafka's.
const ZSTD_LEVEL: i32 = 3;
/// The bytes of output that are decompressed in one step: one lz4 block. The output can exceed its
/// bound by this much before the excess is found.
const CHUNK_BYTES: usize = 64 * 1024;
/// The magic number of an lz4 frame. Frames of the legacy format have another one and are refused.
pub(crate) const LZ4_MAGIC: [u8; 4] = 0x184D_2204u32.to_le_bytes();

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
        "the {codec} data decompresses to more than the {max} bytes that are allowed for its size; send smaller batches"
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
            Codec::Lz4 => lz4_compress(input, out).map_err(|error| self.damaged(&error)),
            Codec::Zstd => zstd_compress(input, out).map_err(|error| self.damaged(&error)),
        }
    }

    /// Decompresses `input` to at most `max` bytes. Memory is allocated as the output grows, so a
    /// small input with a false size costs at most `max` and the decoder's own memory (gzip: 32
    /// KiB, lz4: at most 13 MiB, zstd: 200 KiB, whatever window its frames request).
    ///
    /// # Errors
    /// [`CodecError`]; bytes behind the end of the compressed data are [`CodecError::Damaged`].
    pub fn decompress(self, input: &[u8], max: usize) -> Result<Vec<u8>, CodecError> {
        match self {
            Codec::None if input.len() > max => Err(CodecError::TooLarge { codec: self, max }),
            Codec::None => Ok(input.to_vec()),
            Codec::Gzip => self.gzip_decompress(input, max),
            Codec::Snappy => snappy::decompress(input, max),
            Codec::Lz4 => lz4::decompress_usual(input, max).map_or_else(|| self.lz4_decompress(input, max), Ok),
            Codec::Zstd => self.zstd_decompress(input, max),
        }
    }

    /// Decompresses `input` while it is read, up to `max` bytes. Only the decoder's window is held
    /// in memory, except with snappy, whose output is at most 22 times its input.
    pub(crate) fn reader(self, input: &[u8], max: usize) -> Result<impl Read, CodecError> {
        let reader: Box<dyn Read> = match self {
            Codec::None => Box::new(input),
            Codec::Gzip => Box::new(BufReader::new(flate2::bufread::MultiGzDecoder::new(input))),
            Codec::Snappy => Box::new(io::Cursor::new(snappy::decompress(input, max)?)),
            Codec::Lz4 => Box::new(lz4_flex::frame::FrameDecoder::new(input)),
            Codec::Zstd => {
                Box::new(BufReader::new(zstd::Decoder::with_buffer(input).map_err(|error| self.damaged(&error))?))
            }
        };
        Ok(reader.take(max as u64))
    }

    fn gzip_decompress(self, input: &[u8], max: usize) -> Result<Vec<u8>, CodecError> {
        if input.is_empty() {
            return Err(self.damaged(&"it is empty"));
        }
        self.read_bounded(&mut flate2::bufread::MultiGzDecoder::new(input), input.len(), max)
    }

    fn lz4_decompress(self, input: &[u8], max: usize) -> Result<Vec<u8>, CodecError> {
        if !input.starts_with(&LZ4_MAGIC) {
            return Err(self.damaged(&"it doesn't begin with an lz4 frame"));
        }
        let mut decoder = lz4_flex::frame::FrameDecoder::new(Input { rest: input, read_past_end: false });
        let output = self.read_bounded(&mut decoder, input.len(), max)?;
        let whole = input;
        let input = decoder.into_inner();
        // The decoder accepts the end of the input as the end of the frame, even if the end mark is
        // missing.
        if input.read_past_end {
            return Err(self.damaged(&"the frame has no end mark"));
        }
        match input.rest {
            // It also takes an empty block for the end mark.
            [] => self.check(whole, max).map(|()| output),
            _ => Err(self.damaged(&"bytes follow the end of the frame")),
        }
    }

    /// Decompresses in one pass, so that the output itself is the window. A streaming decoder would
    /// need a window of up to 128 MiB, even for a small input, if the encoder used its highest
    /// level and didn't know the size.
    fn zstd_decompress(self, input: &[u8], max: usize) -> Result<Vec<u8>, CodecError> {
        let says = zstd::bulk::Decompressor::upper_bound(input);
        let mut output = Vec::with_capacity(says.map_or(max, |says| says.min(max)));
        let result = DCtx::create().decompress(&mut output, input);
        let is_full = |code: usize| code.wrapping_neg() == ZSTD_ErrorCode::ZSTD_error_dstSize_tooSmall as usize;
        match result {
            Err(code) if is_full(code) && says.is_none_or(|says| says > max) => {
                Err(CodecError::TooLarge { codec: self, max })
            }
            Err(code) => Err(self.damaged(&get_error_name(code))),
            Ok(bytes) if bytes > max => Err(CodecError::TooLarge { codec: self, max }),
            Ok(_) => {
                output.shrink_to_fit();
                Ok(output)
            }
        }
    }

    /// Reads to the end, or until the output exceeds `max` bytes. The buffer is never much larger
    /// than the output.
    fn read_bounded(self, decoder: &mut impl Read, input_bytes: usize, max: usize) -> Result<Vec<u8>, CodecError> {
        let mut output = Vec::with_capacity(input_bytes.saturating_mul(4).min(max) + CHUNK_BYTES);
        loop {
            let have = output.len();
            if output.capacity() - have < CHUNK_BYTES {
                // Doubles, so that growing costs each byte a constant number of copies, but not far
                // beyond `max`.
                output.reserve_exact(have.min(max - have) + CHUNK_BYTES);
            }
            output.resize(have + CHUNK_BYTES, 0);
            let read = decoder.read(&mut output[have..]).map_err(|error| self.damaged(&error))?;
            output.truncate(have + read);
            if read == 0 {
                return Ok(output);
            }
            if output.len() > max {
                return Err(CodecError::TooLarge { codec: self, max });
            }
        }
    }

    fn damaged(self, reason: &dyn fmt::Display) -> CodecError {
        CodecError::Damaged { codec: self, reason: reason.to_string() }
    }
}

fn gzip_compress(input: &[u8], out: &mut Vec<u8>) -> io::Result<()> {
    let mut encoder = flate2::write::GzEncoder::new(out, flate2::Compression::new(GZIP_LEVEL));
    encoder.write_all(input)?;
    encoder.finish()?;
    Ok(())
}

fn lz4_compress(input: &[u8], out: &mut Vec<u8>) -> io::Result<()> {
    use lz4_flex::frame::{BlockMode, BlockSize, FrameEncoder, FrameInfo};
    // Kafka's own readers take independent blocks only.
    let info = FrameInfo::new().block_size(BlockSize::Max64KB).block_mode(BlockMode::Independent);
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

/// The compressed bytes, and whether a decoder tried to read past their end.
struct Input<'a> {
    rest: &'a [u8],
    read_past_end: bool,
}

impl Read for Input<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.read_past_end |= self.rest.is_empty() && !buffer.is_empty();
        self.rest.read(buffer)
    }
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
        Codec::ALL.into_iter().find(|codec| codec.name() == name).ok_or_else(|| UnknownCodec(name.to_owned()))
    }
}

#[cfg(test)]
#[path = "codec_tests.rs"]
mod tests;
