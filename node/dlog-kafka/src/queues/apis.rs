//! The versions and fields of the requests about queues.

use crate::apis::Api;
use crate::shape::Kind::{Fixed, List, Numbers, Text, Texts};
use crate::shape::{Field, Kind, always, since};
use kafka_protocol::messages::ApiKey;
use std::ops::RangeInclusive;

pub const HEARTBEAT: Api = api(
    ApiKey::ShareGroupHeartbeat,
    1..=1,
    &[always(Text), always(Text), always(Fixed(4)), always(Text), always(Texts)],
);
pub const DESCRIBE: Api =
    api(ApiKey::ShareGroupDescribe, 1..=1, &[always(Texts), always(Fixed(1))]);
pub const FETCH: Api = api(
    ApiKey::ShareFetch,
    1..=2,
    &[
        always(Text),
        always(Text),
        always(Fixed(24)),
        since(2, Fixed(2)),
        always(ACKS),
        always(List(&[always(Fixed(16)), always(Numbers(4))])),
    ],
);
pub const ACKNOWLEDGE: Api = api(
    ApiKey::ShareAcknowledge,
    1..=2,
    &[always(Text), always(Text), always(Fixed(4)), since(2, Fixed(1)), always(ACKS)],
);
pub const DESCRIBE_OFFSETS: Api = api(
    ApiKey::DescribeShareGroupOffsets,
    0..=1,
    &[always(List(&[always(Text), always(List(&[always(Text), always(Numbers(4))]))]))],
);
pub const ALTER_OFFSETS: Api = api(
    ApiKey::AlterShareGroupOffsets,
    0..=0,
    &[always(Text), always(List(&[always(Text), always(List(&[always(Fixed(12))]))]))],
);
pub const DELETE_OFFSETS: Api =
    api(ApiKey::DeleteShareGroupOffsets, 0..=0, &[always(Text), always(List(&[always(Text)]))]);

const fn api(key: ApiKey, versions: RangeInclusive<i16>, fields: &'static [Field]) -> Api {
    Api { key, announced_from: *versions.start(), versions, fields, brokers_tags: 0 }
}

/// Acknowledgements by topic and partition.
const ACKS: Kind = List(&[
    always(Fixed(16)),
    always(List(&[always(Fixed(4)), always(List(&[always(Fixed(16)), always(Numbers(1))]))])),
]);
