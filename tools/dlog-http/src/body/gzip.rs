//! Unpacks a request body. It could unpack to any size, so its memory is reserved step by step.

use super::{BYTES_MAX, Problem};
use bytes::{Buf, Bytes};
use dlog_core::limits::KIB;
use dlog_memory::{Reservation, heavy};
use flate2::bufread::MultiGzDecoder;
use std::io::Read;

/// The memory of the decoder: its window, its tables and the fields of a gzip header.
const DECODER_BYTES: usize = 256 * KIB;
/// The first size of the result. So little is unpacked on the thread that serves the sockets.
const FIRST_BYTES: usize = 64 * KIB;
/// The factor by which the result's buffer grows.
const GROWTH: usize = 4;

/// `memory` counts `packed` before, and the result afterwards.
///
/// # Errors
/// 400 if the data is damaged, 413 if it unpacks to more than a body may have.
pub async fn unpack(packed: Bytes, memory: &mut Reservation) -> Result<Bytes, Problem> {
    let held = memory.bytes() + DECODER_BYTES;
    let packed_bytes = packed.len();
    let mut capacity = FIRST_BYTES;
    memory.resize(held + capacity).await?;
    let mut decoder = MultiGzDecoder::new(packed.reader());
    let mut plain = Vec::new();
    loop {
        let step = async move {
            let more = capacity - plain.len();
            plain.reserve_exact(more);
            let read = decoder.by_ref().take(more as u64).read_to_end(&mut plain);
            read.map(|_| (decoder, plain))
        };
        let stepped = heavy::run_if(capacity.max(packed_bytes) > FIRST_BYTES, step).await;
        (decoder, plain) = stepped.map_err(|error| {
            Problem::invalid(format!(
                "Content-Encoding is gzip, but the body is not complete gzip data: {error}"
            ))
        })?;
        if plain.len() < capacity {
            break;
        }
        if plain.len() > BYTES_MAX {
            return Err(Problem::too_large(
                "a compressed request unpacks to at most 16 MiB; send several, or lines without \
                 compression",
            ));
        }
        // One byte more than is allowed shows that there is too much.
        capacity = if capacity * GROWTH < BYTES_MAX { capacity * GROWTH } else { BYTES_MAX + 1 };
        memory.resize(held + capacity).await?;
    }
    drop(decoder);
    plain.shrink_to_fit();
    memory.shrink_to(plain.len());
    Ok(plain.into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use dlog_core::Codec;
    use dlog_memory::Pool;

    fn pack(plain: &[u8]) -> Vec<u8> {
        let mut packed = Vec::new();
        Codec::Gzip.compress(plain, &mut packed).expect("any bytes can be packed");
        packed
    }

    #[tokio::test]
    async fn the_result_is_bounded_counted_and_checked() {
        let pool = Pool::new(4 * BYTES_MAX);
        let unpacked = async |packed: Vec<u8>| {
            let mut memory = pool.reservation();
            let result = unpack(packed.into(), &mut memory).await;
            result
                .map(|plain| (plain.len(), pool.used()))
                .map_err(|problem| problem.status.as_u16())
        };
        let (member, one) = (pack(&vec![b'x'; FIRST_BYTES]), pack(b"x"));
        let most = member.repeat(BYTES_MAX / FIRST_BYTES);
        assert_eq!(unpacked(one.clone()).await, Ok((1, 1)));
        assert_eq!(unpacked(most.clone()).await, Ok((BYTES_MAX, BYTES_MAX)));
        assert_eq!(unpacked([most, one].concat()).await, Err(413));
        let mut wrong_sum = member.clone();
        wrong_sum[member.len() - 6] ^= 1;
        for damaged in [wrong_sum, member[..member.len() - 1].to_vec(), b"plain text".to_vec()] {
            assert_eq!(unpacked(damaged).await, Err(400));
        }
        assert_eq!(pool.used(), 0);
    }
}
