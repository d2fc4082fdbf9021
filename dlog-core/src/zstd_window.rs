//! The windows that zstd frames declare. dlog decodes a frame in one pass and ignores its window,
//! but a streaming decoder allocates that much, and remembers no more.

use crate::limits::{DECOMPRESSED_BYTES_MAX, KIB, MIB};
use zstd::zstd_safe;

const MAGIC: [u8; 4] = zstd_safe::MAGICNUMBER.to_le_bytes();
/// The bit of a frame's descriptor which says that its content is its window.
pub(crate) const SINGLE_SEGMENT: u8 = 0x20;
/// The window's byte follows the magic number and the descriptor.
const WINDOW_AT: usize = 5;
/// The smallest window has 2 to the power of this many bytes.
const WINDOW_LOG_MIN: u32 = 10;
/// The default limit of zstd's streaming decoder.
const WINDOW_BYTES_MAX: u64 = 128 * MIB as u64;
const BLOCK_BYTES_MAX: u64 = 128 * KIB as u64;
const _: () = assert!(DECOMPRESSED_BYTES_MAX as u64 <= WINDOW_BYTES_MAX);

struct Frame {
    start: usize,
    window_bytes: u64,
    /// Its content has at most so many bytes.
    content_bytes_max: u64,
}

/// Whether a frame has a window that clients refuse.
pub(crate) fn is_too_large(body: &[u8]) -> bool {
    frames(body).any(|frame| frame.window_bytes > WINDOW_BYTES_MAX)
}

/// Whether a frame may be longer than its window. Only then can a match lie outside of it.
pub(crate) fn may_be_too_small(body: &[u8]) -> bool {
    frames(body).any(|frame| frame.content_bytes_max > frame.window_bytes)
}

/// Lets each window cover its whole frame, given the content of all frames. That is cheaper than a
/// look at every match, and right for every decoder. Returns whether a window has changed.
pub(crate) fn widen(body: &mut [u8], content_bytes: usize) -> bool {
    let mut is_changed = false;
    for frame in Vec::from_iter(frames(body)) {
        let needed = frame.content_bytes_max.min(content_bytes as u64);
        if needed > frame.window_bytes {
            let exponent = needed.next_power_of_two().ilog2() - WINDOW_LOG_MIN;
            body[frame.start + WINDOW_AT] = (exponent as u8) << 3;
            is_changed = true;
        }
    }
    is_changed
}

/// The frames that declare a window. A skippable frame and a single segment have none.
fn frames(body: &[u8]) -> impl Iterator<Item = Frame> {
    let mut end = 0;
    let all = std::iter::from_fn(move || {
        let start = end;
        end += zstd_safe::find_frame_compressed_size(&body[start..]).ok().filter(|it| *it > 0)?;
        Some((start, &body[start..end]))
    });
    all.filter_map(|(start, frame)| {
        let [descriptor, window, rest @ ..] = frame.strip_prefix(&MAGIC)? else { return None };
        if descriptor & SINGLE_SEGMENT != 0 {
            return None;
        }
        let base = 1_u64 << (WINDOW_LOG_MIN + u32::from(window >> 3));
        let window_bytes = base + base / 8 * u64::from(window & 7);
        let content_bytes_max = match zstd_safe::get_frame_content_size(frame) {
            Ok(Some(declared)) => declared,
            _ => {
                let dictionary_id_bytes = [0, 1, 2, 4][usize::from(descriptor & 3)];
                count_blocks(rest.get(dictionary_id_bytes..)?) * BLOCK_BYTES_MAX
            }
        };
        Some(Frame { start, window_bytes, content_bytes_max })
    })
}

fn count_blocks(mut blocks: &[u8]) -> u64 {
    /// Such a block has one byte, and its size says how often that is repeated.
    const RUN: u32 = 1;
    let mut count = 0;
    while let [low, middle, high, rest @ ..] = blocks {
        count += 1;
        let header = u32::from_le_bytes([*low, *middle, *high, 0]);
        let is_last = header & 1 == 1;
        let bytes = if (header >> 1) & 3 == RUN { 1 } else { (header >> 3) as usize };
        blocks = if is_last { &[] } else { rest.get(bytes..).unwrap_or_default() };
    }
    count
}
