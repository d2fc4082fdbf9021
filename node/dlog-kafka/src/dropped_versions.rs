//! Versions of CreateTopics and DeleteTopics that Kafka 4 has dropped, and that kafka-go and
//! aiokafka still send. `kafka-protocol` lacks them, so such a request is translated to the oldest
//! version that it has, and the answer is translated back.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kafka_protocol::messages::ApiKey;

/// Whether this version is served by translation.
pub fn is_translated(key: ApiKey, version: i16) -> bool {
    matches!((key, version), (ApiKey::CreateTopics, 0 | 1) | (ApiKey::DeleteTopics, 0))
}

/// The body of a request in the oldest version that isn't dropped.
pub fn request(key: ApiKey, version: i16, body: Bytes) -> Bytes {
    match (key, version) {
        // It lacks the last field, `validate_only`.
        (ApiKey::CreateTopics, 0) => [&body[..], &[0]].concat().into(),
        _ => body,
    }
}

/// Appends an answer in a dropped version to `out`. `body` is the same answer, encoded in the
/// oldest version that isn't dropped.
pub fn answer(key: ApiKey, version: i16, mut body: &[u8], out: &mut BytesMut) {
    // None has the throttle time.
    body.advance(4);
    if (key, version) != (ApiKey::CreateTopics, 0) {
        return out.put_slice(body);
    }
    // Each topic has its name and its error code, but no error message.
    out.put_i32(body.get_i32());
    while body.has_remaining() {
        let name = body.get_u16();
        out.put_u16(name);
        out.put((&mut body).take(usize::from(name) + 2));
        let message = body.get_i16();
        body.advance(usize::try_from(message).unwrap_or(0));
    }
}
