//! Versions of the requests about queues that Kafka 4.2 has added, and that `kafka-protocol` lacks.
//! Such a request is translated to the version before, and so is its answer.

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::ApiKey;

/// The one version of a request that is served by translation.
pub fn of(key: ApiKey) -> Option<i16> {
    match key {
        ApiKey::ShareFetch | ApiKey::ShareAcknowledge => Some(2),
        ApiKey::DescribeShareGroupOffsets => Some(1),
        _ => None,
    }
}

/// What only the newer version of a request has.
#[derive(Clone, Copy, Debug, Default)]
pub struct Added {
    /// Whether it may renew locks. Such a ShareFetch takes nothing.
    pub is_renewal: bool,
}

/// The body of such a request in the version before. `None` if it is cut off.
pub fn request(key: ApiKey, body: Bytes) -> Option<(Bytes, Added)> {
    // They follow the group and the member. `ShareAcquireMode` is dropped, since a take is always
    // exact.
    let (fixed_before, added) = match key {
        ApiKey::ShareFetch => (24, 2),
        ApiKey::ShareAcknowledge => (4, 1),
        _ => return Some((body, Added::default())),
    };
    let rest = after_text(after_text(&body)?)?.get(fixed_before..)?;
    let (before, rest) = body.split_at(body.len() - rest.len());
    let (added, after) = rest.split_at_checked(added)?;
    Some(([before, after].concat().into(), Added { is_renewal: added.last() != Some(&0) }))
}

/// Appends the answer to ShareAcknowledge in version 2. `body` is the same in version 1.
pub fn acknowledged(body: &[u8], lock_ms: i32, out: &mut BytesMut) {
    // The lock's time follows the throttle time, the error code and its message.
    let rest = after_text(&body[6..]).expect("this node has encoded it");
    out.put_slice(&body[..body.len() - rest.len()]);
    out.put_i32(lock_ms);
    out.put_slice(rest);
}

/// Skips a text with a compact length.
fn after_text(mut bytes: &[u8]) -> Option<&[u8]> {
    let length = prost::encoding::decode_varint(&mut bytes).ok()?;
    bytes.get(usize::try_from(length.saturating_sub(1)).ok()?..)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_added_fields_are_cut_out() {
        let body = [&b"\x02g\x00"[..], &[9; 4], &[1], b"rest"].concat();
        let (older, added) =
            request(ApiKey::ShareAcknowledge, body.clone().into()).expect("it is whole");
        assert_eq!((&older[..], added.is_renewal), (&b"\x02g\x00\x09\x09\x09\x09rest"[..], true));
        assert!((0..8).all(|end| request(ApiKey::ShareAcknowledge, body[..end].to_vec().into()).is_none()));
    }
}
