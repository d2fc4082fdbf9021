//! Encodes the answers of a consume stream without copying their batches.

use crate::grpc::messages::prefix;
use bytes::{Bytes, BytesMut};
use dlog_protocol::v1::ConsumeResponse;
use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint};
use std::collections::VecDeque;

/// The number of the field `batches`.
const BATCHES: u32 = 1;

/// The pieces of a gRPC message, with its prefix.
pub fn pieces(mut answer: ConsumeResponse) -> VecDeque<Bytes> {
    let mut between = BytesMut::from(&prefix(answer.encoded_len())[..]);
    let batches = std::mem::take(&mut answer.batches);
    between.reserve(batches.len() * 4 + answer.encoded_len());
    let mut pieces = VecDeque::with_capacity(2 * batches.len() + 1);
    for batch in batches {
        encode_key(BATCHES, WireType::LengthDelimited, &mut between);
        encode_varint(batch.len() as u64, &mut between);
        pieces.extend([between.split().freeze(), batch]);
    }
    answer.encode(&mut between).expect("the buffer grows");
    pieces.push_back(between.freeze());
    pieces
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pieces_are_what_prost_encodes() {
        for batches in [vec![], vec![Bytes::from("a"), vec![7; 300].into()]] {
            let answer = ConsumeResponse {
                batches,
                next_offset: 9,
                high_watermark: 300,
                ..Default::default()
            };
            let whole = answer.encode_to_vec();
            assert_eq!(
                Vec::from(pieces(answer)).concat(),
                [&prefix(whole.len())[..], &whole].concat()
            );
        }
    }
}
