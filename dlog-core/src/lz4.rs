//! Reads lz4 frames, and decompresses their blocks straight into the output.
//!
//! The library's decoder of frames copies each block twice. It also zeroes a buffer of the size
//! that the header announces, which is 4 MiB for every batch of Go's clients.

use crate::codec::{Codec, CodecError, reserve};
use lz4_flex::block::{self, DecompressError};
use twox_hash::XxHash32;

/// Frames of the legacy format have another magic number, and are refused.
pub(crate) const MAGIC: [u8; 4] = 0x184D_2204u32.to_le_bytes();
// The bits of the header's first byte.
const HAS_DICTIONARY: u8 = 0x01;
const HAS_CONTENT_CHECKSUM: u8 = 0x04;
const HAS_CONTENT_SIZE: u8 = 0x08;
const HAS_BLOCK_CHECKSUMS: u8 = 0x10;
const HAS_INDEPENDENT_BLOCKS: u8 = 0x20;
const VERSION_AND_RESERVED: u8 = 0xc2;
const VERSION_1: u8 = 0x40;
/// The bit of a block's length which says that it isn't compressed.
const STORED: u32 = 1 << 31;
/// A block doesn't say its size. It first gets this many times its bytes, which most JSON fits.
const FIRST_RATIO: usize = 8;
/// The factor by which its room grows after each try.
const GROWTH: usize = 4;
/// A block ends with at least so many literals, and its last match begins at least so many bytes
/// before its end. The library's decoder checks neither.
const LAST_LITERALS: usize = 5;
const LAST_MATCH_DISTANCE: usize = 12;
const MATCH_BYTES_MIN: usize = 4;

/// A frame whose header has been read.
struct Frame<'a> {
    flags: u8,
    block_bytes_max: usize,
    content_size: Option<u64>,
    rest: &'a [u8],
}

struct Block<'a> {
    bytes: &'a [u8],
    is_stored: bool,
    checksum: Option<u32>,
}

/// Checks the framing, and returns the content size in the header, or 0 if that has none.
pub(crate) fn declared_bytes(input: &[u8]) -> Result<u64, CodecError> {
    let mut frame = Frame::open(input)?;
    while frame.next_block()?.is_some() {}
    frame.end()?;
    Ok(frame.content_size.unwrap_or(0))
}

/// Whether a block of this frame may refer to earlier ones.
pub(crate) fn has_linked_blocks(input: &[u8]) -> bool {
    input.get(MAGIC.len()).is_some_and(|flags| flags & HAS_INDEPENDENT_BLOCKS == 0)
}

/// Whether a block of this valid frame ends in a way that other decoders refuse.
pub(crate) fn has_late_match(input: &[u8]) -> bool {
    let Ok(mut frame) = Frame::open(input) else { return false };
    while let Ok(Some(block)) = frame.next_block() {
        if !block.is_stored
            && let Some((matched @ 1.., literals)) = last_lengths(block.bytes)
            && (literals < LAST_LITERALS || matched + literals < LAST_MATCH_DISTANCE)
        {
            return true;
        }
    }
    false
}

/// The lengths of a block's last match, which is 0 if it has none, and of the literals after it.
fn last_lengths(block: &[u8]) -> Option<(usize, usize)> {
    let mut at = 0;
    let mut matched = 0;
    loop {
        let token = *block.get(at)?;
        at += 1;
        let literals = length(token >> 4, block, &mut at)?;
        at += literals;
        if at >= block.len() {
            return Some((matched, literals));
        }
        // The match's offset comes first.
        at += size_of::<u16>();
        matched = MATCH_BYTES_MIN + length(token & 0xf, block, &mut at)?;
    }
}

/// A length of 15 or more continues in the following bytes, up to one that is less than 255.
fn length(in_token: u8, block: &[u8], at: &mut usize) -> Option<usize> {
    let mut length = usize::from(in_token);
    let mut continues = in_token == 0xf;
    while continues {
        let byte = *block.get(*at)?;
        *at += 1;
        length += usize::from(byte);
        continues = byte == u8::MAX;
    }
    Some(length)
}

/// The content of one frame, at most `max` bytes.
pub(crate) fn decompress(input: &[u8], max: usize) -> Result<Vec<u8>, CodecError> {
    let mut frame = Frame::open(input)?;
    let mut output = Vec::new();
    while let Some(block) = frame.next_block()? {
        verify(block.bytes, block.checksum)?;
        if !block.is_stored {
            frame.decompress_block(block.bytes, &mut output, max)?;
        } else if block.bytes.len() <= max - output.len() {
            reserve(&mut output, block.bytes.len(), max);
            output.extend_from_slice(block.bytes);
        } else {
            return Err(CodecError::TooLarge { codec: Codec::Lz4, max });
        }
    }
    verify(&output, frame.end()?)?;
    if frame.content_size.is_some_and(|size| size != output.len() as u64) {
        return Err(damaged("the content doesn't have the size that the header declares"));
    }
    Ok(output)
}

impl<'a> Frame<'a> {
    fn open(input: &'a [u8]) -> Result<Frame<'a>, CodecError> {
        let header = input
            .strip_prefix(&MAGIC)
            .ok_or_else(|| damaged("it doesn't begin with an lz4 frame"))?;
        let mut rest = header;
        let [flags, block_size] = take(&mut rest)?;
        if flags & HAS_DICTIONARY != 0 {
            return Err(damaged("it needs a dictionary"));
        }
        let content_size = if flags & HAS_CONTENT_SIZE != 0 {
            Some(u64::from_le_bytes(take(&mut rest)?))
        } else {
            None
        };
        let checksum = XxHash32::oneshot(0, &header[..header.len() - rest.len()]) >> 8;
        if take(&mut rest)? != [checksum as u8] {
            return Err(damaged(
                "the checksum of the frame's header is wrong, as old Kafka clients write it",
            ));
        }
        let block_bytes_max = match (flags & VERSION_AND_RESERVED, block_size) {
            (VERSION_1, 0x40) => 64 << 10,
            (VERSION_1, 0x50) => 256 << 10,
            (VERSION_1, 0x60) => 1 << 20,
            (VERSION_1, 0x70) => 4 << 20,
            _ => return Err(damaged("the frame's version or block size is unknown")),
        };
        Ok(Frame { flags, block_bytes_max, content_size, rest })
    }

    /// `None` at the end mark.
    fn next_block(&mut self) -> Result<Option<Block<'a>>, CodecError> {
        let length = u32::from_le_bytes(take(&mut self.rest)?);
        if length == 0 {
            return Ok(None);
        }
        let bytes = self.rest.split_off(..(length & !STORED) as usize).ok_or_else(truncated)?;
        if bytes.is_empty() {
            return Err(empty_block());
        }
        if bytes.len() > self.block_bytes_max {
            return Err(oversized_block());
        }
        Ok(Some(Block {
            bytes,
            is_stored: length & STORED != 0,
            checksum: self.checksum(HAS_BLOCK_CHECKSUMS)?,
        }))
    }

    /// Reads what follows the end mark, and returns the content's checksum.
    fn end(&mut self) -> Result<Option<u32>, CodecError> {
        let checksum = self.checksum(HAS_CONTENT_CHECKSUM)?;
        if self.rest.is_empty() {
            Ok(checksum)
        } else {
            Err(damaged("bytes follow the end of the frame"))
        }
    }

    fn checksum(&mut self, flag: u8) -> Result<Option<u32>, CodecError> {
        (self.flags & flag != 0).then(|| take(&mut self.rest).map(u32::from_le_bytes)).transpose()
    }

    fn decompress_block(
        &self,
        block: &[u8],
        output: &mut Vec<u8>,
        max: usize,
    ) -> Result<(), CodecError> {
        let start = output.len();
        let room_max = self.block_bytes_max.min(max - start);
        let mut room = room_max.min(block.len() * FIRST_RATIO);
        loop {
            reserve(output, start + room - output.len(), max);
            output.resize(start + room, 0);
            let (earlier, free) = output.split_at_mut(start);
            let result = match self.flags & HAS_INDEPENDENT_BLOCKS {
                0 => block::decompress_into_with_dict(block, free, earlier),
                _ => block::decompress_into(block, free),
            };
            match result {
                Ok(0) => return Err(empty_block()),
                Ok(bytes) => {
                    output.truncate(start + bytes);
                    return Ok(());
                }
                Err(DecompressError::OutputTooSmall { .. }) => {}
                Err(error) => return Err(Codec::Lz4.damaged(&error)),
            }
            if room == self.block_bytes_max {
                return Err(oversized_block());
            }
            if room == room_max {
                return Err(CodecError::TooLarge { codec: Codec::Lz4, max });
            }
            room = room_max.min(room * GROWTH);
        }
    }
}

fn take<const N: usize>(rest: &mut &[u8]) -> Result<[u8; N], CodecError> {
    let (taken, behind) = rest.split_first_chunk().ok_or_else(truncated)?;
    *rest = behind;
    Ok(*taken)
}

fn verify(bytes: &[u8], checksum: Option<u32>) -> Result<(), CodecError> {
    match checksum {
        Some(checksum) if checksum != XxHash32::oneshot(0, bytes) => {
            Err(damaged("a checksum is wrong"))
        }
        _ => Ok(()),
    }
}

fn truncated() -> CodecError {
    damaged("the frame has no end mark")
}

/// The decoder of earlier versions stops at such a block, so their readers couldn't decode the
/// batch.
fn empty_block() -> CodecError {
    damaged("the frame has an empty block")
}

fn oversized_block() -> CodecError {
    damaged("a block is larger than the frame's header allows")
}

fn damaged(reason: &str) -> CodecError {
    Codec::Lz4.damaged(&reason)
}

#[cfg(test)]
#[path = "lz4_tests.rs"]
mod tests;
