//! The versions and fields of the requests about queues. `newer_versions` adds to them.

use crate::apis::Api;
use crate::shape::Kind::{Fixed, List, Numbers, Text, Texts};
use crate::shape::{Field, Kind, always};
use kafka_protocol::messages::ApiKey;

pub const HEARTBEAT: Api = single(
    ApiKey::ShareGroupHeartbeat,
    1,
    &[always(Text), always(Text), always(Fixed(4)), always(Text), always(Texts)],
);
pub const DESCRIBE: Api = single(ApiKey::ShareGroupDescribe, 1, &[always(Texts), always(Fixed(1))]);
pub const FETCH: Api = single(
    ApiKey::ShareFetch,
    1,
    &[
        always(Text),
        always(Text),
        always(Fixed(24)),
        always(ACKS),
        always(List(&[always(Fixed(16)), always(Numbers(4))])),
    ],
);
pub const ACKNOWLEDGE: Api = single(
    ApiKey::ShareAcknowledge,
    1,
    &[always(Text), always(Text), always(Fixed(4)), always(ACKS)],
);
pub const DESCRIBE_OFFSETS: Api = single(
    ApiKey::DescribeShareGroupOffsets,
    0,
    &[always(List(&[always(Text), always(List(&[always(Text), always(Numbers(4))]))]))],
);
pub const ALTER_OFFSETS: Api = single(
    ApiKey::AlterShareGroupOffsets,
    0,
    &[always(Text), always(List(&[always(Text), always(List(&[always(Fixed(12))]))]))],
);
pub const DELETE_OFFSETS: Api =
    single(ApiKey::DeleteShareGroupOffsets, 0, &[always(Text), always(List(&[always(Text)]))]);

/// A request of which `kafka-protocol` has one version.
const fn single(key: ApiKey, version: i16, fields: &'static [Field]) -> Api {
    Api { key, versions: version..=version, announced_from: version, fields, brokers_tags: 0 }
}

/// Acknowledgements by topic and partition.
const ACKS: Kind = List(&[
    always(Fixed(16)),
    always(List(&[always(Fixed(4)), always(List(&[always(Fixed(16)), always(Numbers(1))]))])),
]);
