//! Decompresses the usual kind of lz4 frame straight into its output.
//!
//! The library's decoder of frames copies each block twice, which costs more than decompressing
//! records that hardly compress, such as encrypted ones.

/// The header of a frame with independent blocks of 64 KiB and no checksums, as Kafka and dlog write it.
const HEADER: [u8; 7] = [0x04, 0x22, 0x4d, 0x18, 0x60, 0x40, 0x82];
const BLOCK_BYTES: usize = 64 * 1024;
/// The bit of a block's length which says that it isn't compressed.
const STORED: u32 = 1 << 31;

/// `None` if the frame is of another kind, is damaged, or holds more than `max` bytes. The
/// library's decoder tells those apart.
pub(crate) fn decompress_usual(input: &[u8], max: usize) -> Option<Vec<u8>> {
    let mut rest = input.strip_prefix(&HEADER)?;
    let mut output = Vec::with_capacity(input.len().saturating_mul(2).min(max) + BLOCK_BYTES);
    loop {
        let length = u32::from_le_bytes(rest.split_off(..4)?.try_into().ok()?);
        if length == 0 {
            return rest.is_empty().then_some(output);
        }
        let block = rest.split_off(..(length & !STORED) as usize).filter(|block| block.len() <= BLOCK_BYTES)?;
        let have = output.len();
        if output.capacity() - have < BLOCK_BYTES {
            output.reserve_exact(have.min(max - have) + BLOCK_BYTES);
        }
        if length & STORED != 0 {
            output.extend_from_slice(block);
        } else {
            output.resize(have + BLOCK_BYTES, 0);
            let bytes = lz4_flex::block::decompress_into(block, &mut output[have..]).ok()?;
            output.truncate(have + bytes);
        }
        if output.len() == have || output.len() > max {
            return None;
        }
    }
}
