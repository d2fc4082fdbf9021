//! The supported requests, their versions and their fields.

use super::queues::apis as queues;
use super::shape::Kind::{Blob, Fixed, List, Maybe, Numbers, Struct, Tagged, Text, Texts};
use super::shape::{Field, always, between, since, until};
use kafka_protocol::messages::ApiKey;
use std::ops::RangeInclusive;

/// A kind of request.
#[derive(Debug)]
pub struct Api {
    pub key: ApiKey,
    /// The supported versions.
    pub versions: RangeInclusive<i16>,
    /// The lowest version that ApiVersions lists. See `dropped_versions` for those below
    /// `versions`.
    pub announced_from: i16,
    /// The fields after the request's header.
    pub fields: &'static [Field],
    /// Tagged fields with numbers below this are refused, unless `fields` has them.
    pub brokers_tags: u32,
}

/// All supported requests. Never remove a version: librdkafka before 2.11.1 tests for single
/// versions, and silently disables features if one is missing.
pub const APIS: &[Api] = &[
    Api {
        key: ApiKey::Produce,
        versions: 3..=13,
        // Kafka 4 lists version 0 too. Without it, librdkafka doesn't compress with gzip, snappy
        // and lz4.
        announced_from: 0,
        fields: &[
            always(Text),
            always(Fixed(2)),
            always(Fixed(4)),
            always(List(&[
                until(12, Text),
                since(13, Fixed(16)),
                always(List(&[always(Fixed(4)), always(Blob)])),
            ])),
        ],
        brokers_tags: 0,
    },
    Api {
        key: ApiKey::Fetch,
        versions: 4..=18,
        announced_from: 4,
        fields: &[
            until(14, Fixed(4)),
            always(Fixed(4)),
            always(Fixed(4)),
            always(Fixed(4)),
            always(Fixed(1)),
            since(7, Fixed(8)),
            always(List(&[
                until(12, Text),
                since(13, Fixed(16)),
                always(List(&[
                    always(Fixed(4)),
                    since(9, Fixed(4)),
                    always(Fixed(8)),
                    since(12, Fixed(4)),
                    since(5, Fixed(8)),
                    always(Fixed(4)),
                    since(17, Tagged(0, &Fixed(16))),
                    since(18, Tagged(1, &Fixed(8))),
                ])),
            ])),
            since(7, List(&[until(12, Text), since(13, Fixed(16)), always(Numbers(4))])),
            since(11, Text),
            since(15, Tagged(1, &Struct(&[always(Fixed(12))]))),
        ],
        brokers_tags: 2,
    },
    Api {
        key: ApiKey::ListOffsets,
        versions: 1..=9,
        announced_from: 1,
        fields: &[
            always(Fixed(4)),
            since(2, Fixed(1)),
            always(List(&[
                always(Text),
                always(List(&[always(Fixed(4)), since(4, Fixed(4)), always(Fixed(8))])),
            ])),
        ],
        brokers_tags: 0,
    },
    Api {
        key: ApiKey::Metadata,
        versions: 0..=13,
        announced_from: 0,
        fields: &[
            always(List(&[since(10, Fixed(16)), always(Text)])),
            since(4, Fixed(1)),
            between(8, 10, Fixed(1)),
            since(8, Fixed(1)),
        ],
        brokers_tags: 0,
    },
    Api {
        key: ApiKey::ApiVersions,
        versions: 0..=4,
        announced_from: 0,
        fields: &[since(3, Text), since(3, Text)],
        brokers_tags: 0,
    },
    Api {
        key: ApiKey::CreateTopics,
        versions: 2..=7,
        announced_from: 0,
        fields: &[
            always(List(&[
                always(Text),
                always(Fixed(6)),
                always(List(&[always(Fixed(4)), always(Numbers(4))])),
                always(List(&[always(Text), always(Text)])),
            ])),
            always(Fixed(5)),
        ],
        brokers_tags: 0,
    },
    Api {
        key: ApiKey::DeleteTopics,
        versions: 1..=6,
        announced_from: 0,
        fields: &[
            since(6, List(&[always(Text), always(Fixed(16))])),
            until(5, Texts),
            always(Fixed(4)),
        ],
        brokers_tags: 0,
    },
    Api {
        key: ApiKey::CreatePartitions,
        versions: 0..=3,
        announced_from: 0,
        fields: &[
            always(List(&[always(Text), always(Fixed(4)), always(List(&[always(Numbers(4))]))])),
            always(Fixed(5)),
        ],
        brokers_tags: 0,
    },
    Api {
        key: ApiKey::DeleteRecords,
        versions: 0..=2,
        announced_from: 0,
        fields: &[
            always(List(&[always(Text), always(List(&[always(Fixed(12))]))])),
            always(Fixed(4)),
        ],
        brokers_tags: 0,
    },
    Api {
        key: ApiKey::DescribeConfigs,
        versions: 1..=4,
        announced_from: 1,
        fields: &[
            always(List(&[always(Fixed(1)), always(Text), always(Texts)])),
            always(Fixed(1)),
            since(3, Fixed(1)),
        ],
        brokers_tags: 0,
    },
    Api {
        key: ApiKey::AlterConfigs,
        versions: 0..=2,
        announced_from: 0,
        fields: &[
            always(List(&[
                always(Fixed(1)),
                always(Text),
                always(List(&[always(Text), always(Text)])),
            ])),
            always(Fixed(1)),
        ],
        brokers_tags: 0,
    },
    Api {
        key: ApiKey::IncrementalAlterConfigs,
        versions: 0..=1,
        announced_from: 0,
        fields: &[
            always(List(&[
                always(Fixed(1)),
                always(Text),
                always(List(&[always(Text), always(Fixed(1)), always(Text)])),
            ])),
            always(Fixed(1)),
        ],
        brokers_tags: 0,
    },
    Api {
        key: ApiKey::DescribeLogDirs,
        versions: 1..=4,
        announced_from: 1,
        fields: &[always(List(&[always(Text), always(Numbers(4))]))],
        brokers_tags: 0,
    },
    Api {
        key: ApiKey::DescribeCluster,
        versions: 0..=2,
        announced_from: 0,
        fields: &[always(Fixed(1)), since(1, Fixed(1)), since(2, Fixed(1))],
        brokers_tags: 0,
    },
    Api {
        key: ApiKey::DescribeTopicPartitions,
        versions: 0..=0,
        announced_from: 0,
        fields: &[
            always(List(&[always(Text)])),
            always(Fixed(4)),
            always(Maybe(&[always(Text), always(Fixed(4))])),
        ],
        brokers_tags: 0,
    },
    Api {
        key: ApiKey::InitProducerId,
        versions: 0..=5,
        announced_from: 0,
        fields: &[always(Text), always(Fixed(4)), since(3, Fixed(8)), since(3, Fixed(2))],
        brokers_tags: 0,
    },
    Api {
        key: ApiKey::OffsetForLeaderEpoch,
        versions: 2..=4,
        announced_from: 2,
        fields: &[
            since(3, Fixed(4)),
            always(List(&[always(Text), always(List(&[always(Fixed(12))]))])),
        ],
        brokers_tags: 0,
    },
    Api {
        key: ApiKey::FindCoordinator,
        versions: 0..=6,
        announced_from: 0,
        fields: &[until(3, Text), since(1, Fixed(1)), since(4, Texts)],
        brokers_tags: 0,
    },
    Api {
        key: ApiKey::JoinGroup,
        versions: 0..=9,
        announced_from: 0,
        fields: &[
            always(Text),
            always(Fixed(4)),
            since(1, Fixed(4)),
            always(Text),
            since(5, Text),
            always(Text),
            always(List(&[always(Text), always(Blob)])),
            since(8, Text),
        ],
        brokers_tags: 0,
    },
    Api {
        key: ApiKey::SyncGroup,
        versions: 0..=5,
        announced_from: 0,
        fields: &[
            always(Text),
            always(Fixed(4)),
            always(Text),
            since(3, Text),
            since(5, Text),
            since(5, Text),
            always(List(&[always(Text), always(Blob)])),
        ],
        brokers_tags: 0,
    },
    Api {
        key: ApiKey::Heartbeat,
        versions: 0..=4,
        announced_from: 0,
        fields: &[always(Text), always(Fixed(4)), always(Text), since(3, Text)],
        brokers_tags: 0,
    },
    Api {
        key: ApiKey::LeaveGroup,
        versions: 0..=5,
        announced_from: 0,
        fields: &[
            always(Text),
            until(2, Text),
            since(3, List(&[always(Text), always(Text), since(5, Text)])),
        ],
        brokers_tags: 0,
    },
    Api {
        key: ApiKey::ConsumerGroupHeartbeat,
        versions: 0..=1,
        announced_from: 0,
        fields: &[
            always(Text),
            always(Text),
            always(Fixed(4)),
            always(Text),
            always(Text),
            always(Fixed(4)),
            always(Texts),
            since(1, Text),
            always(Text),
            always(List(&[always(Fixed(16)), always(Numbers(4))])),
        ],
        brokers_tags: 0,
    },
    Api {
        key: ApiKey::ConsumerGroupDescribe,
        versions: 0..=1,
        announced_from: 0,
        fields: &[always(Texts), always(Fixed(1))],
        brokers_tags: 0,
    },
    Api {
        key: ApiKey::OffsetCommit,
        versions: 2..=9,
        announced_from: 2,
        fields: &[
            always(Text),
            always(Fixed(4)),
            always(Text),
            since(7, Text),
            until(4, Fixed(8)),
            always(List(&[
                always(Text),
                always(List(&[always(Fixed(12)), since(6, Fixed(4)), always(Text)])),
            ])),
        ],
        brokers_tags: 0,
    },
    Api {
        key: ApiKey::OffsetFetch,
        versions: 1..=9,
        announced_from: 1,
        fields: &[
            until(7, Text),
            until(7, List(&[always(Text), always(Numbers(4))])),
            since(
                8,
                List(&[
                    always(Text),
                    since(9, Text),
                    since(9, Fixed(4)),
                    always(List(&[always(Text), always(Numbers(4))])),
                ]),
            ),
            since(7, Fixed(1)),
        ],
        brokers_tags: 0,
    },
    Api {
        key: ApiKey::DescribeGroups,
        versions: 0..=6,
        announced_from: 0,
        fields: &[always(Texts), since(3, Fixed(1))],
        brokers_tags: 0,
    },
    Api {
        key: ApiKey::ListGroups,
        versions: 0..=5,
        announced_from: 0,
        fields: &[since(4, Texts), since(5, Texts)],
        brokers_tags: 0,
    },
    Api {
        key: ApiKey::DeleteGroups,
        versions: 0..=2,
        announced_from: 0,
        fields: &[always(Texts)],
        brokers_tags: 0,
    },
    Api {
        key: ApiKey::OffsetDelete,
        versions: 0..=0,
        announced_from: 0,
        fields: &[always(Text), always(List(&[always(Text), always(List(&[always(Fixed(4))]))]))],
        brokers_tags: 0,
    },
    Api {
        key: ApiKey::SaslHandshake,
        versions: 0..=1,
        announced_from: 0,
        fields: &[always(Text)],
        brokers_tags: 0,
    },
    Api {
        key: ApiKey::SaslAuthenticate,
        versions: 0..=2,
        announced_from: 0,
        fields: &[always(Blob)],
        brokers_tags: 0,
    },
    Api {
        key: ApiKey::DescribeAcls,
        versions: 1..=3,
        announced_from: 1,
        fields: ACL,
        brokers_tags: 0,
    },
    Api {
        key: ApiKey::CreateAcls,
        versions: 1..=3,
        announced_from: 1,
        fields: &[always(List(ACL))],
        brokers_tags: 0,
    },
    Api {
        key: ApiKey::DeleteAcls,
        versions: 1..=3,
        announced_from: 1,
        fields: &[always(List(ACL))],
        brokers_tags: 0,
    },
    Api {
        key: ApiKey::AlterPartitionReassignments,
        versions: 0..=1,
        announced_from: 0,
        fields: &[
            always(Fixed(4)),
            since(1, Fixed(1)),
            always(List(&[always(Text), always(List(&[always(Fixed(4)), always(Numbers(4))]))])),
        ],
        brokers_tags: 0,
    },
    Api {
        key: ApiKey::ListPartitionReassignments,
        versions: 0..=0,
        announced_from: 0,
        fields: &[always(Fixed(4)), always(List(&[always(Text), always(Numbers(4))]))],
        brokers_tags: 0,
    },
    Api {
        key: ApiKey::ElectLeaders,
        versions: 0..=2,
        announced_from: 0,
        fields: &[
            since(1, Fixed(1)),
            always(List(&[always(Text), always(Numbers(4))])),
            always(Fixed(4)),
        ],
        brokers_tags: 0,
    },
    Api {
        key: ApiKey::DescribeQuorum,
        versions: 0..=2,
        announced_from: 0,
        fields: &[always(List(&[always(Text), always(List(&[always(Fixed(4))]))]))],
        brokers_tags: 0,
    },
    Api {
        key: ApiKey::DescribeClientQuotas,
        versions: 0..=1,
        announced_from: 0,
        fields: &[always(List(&[always(Text), always(Fixed(1)), always(Text)])), always(Fixed(1))],
        brokers_tags: 0,
    },
    Api {
        key: ApiKey::AlterClientQuotas,
        versions: 0..=1,
        announced_from: 0,
        fields: &[
            always(List(&[
                always(List(&[always(Text), always(Text)])),
                always(List(&[always(Text), always(Fixed(9))])),
            ])),
            always(Fixed(1)),
        ],
        brokers_tags: 0,
    },
    Api {
        key: ApiKey::DescribeUserScramCredentials,
        versions: 0..=0,
        announced_from: 0,
        fields: &[always(List(&[always(Text)]))],
        brokers_tags: 0,
    },
    Api {
        key: ApiKey::AlterUserScramCredentials,
        versions: 0..=0,
        announced_from: 0,
        fields: &[
            always(List(&[always(Text), always(Fixed(1))])),
            always(List(&[always(Text), always(Fixed(5)), always(Blob), always(Blob)])),
        ],
        brokers_tags: 0,
    },
    // Only Kafka's brokers send the later versions.
    Api {
        key: ApiKey::AddPartitionsToTxn,
        versions: 0..=3,
        announced_from: 0,
        fields: &[
            always(Text),
            always(Fixed(10)),
            always(List(&[always(Text), always(Numbers(4))])),
        ],
        brokers_tags: 0,
    },
    Api {
        key: ApiKey::AddOffsetsToTxn,
        versions: 0..=4,
        announced_from: 0,
        fields: &[always(Text), always(Fixed(10)), always(Text)],
        brokers_tags: 0,
    },
    Api {
        key: ApiKey::EndTxn,
        versions: 0..=5,
        announced_from: 0,
        fields: &[always(Text), always(Fixed(11))],
        brokers_tags: 0,
    },
    Api {
        key: ApiKey::TxnOffsetCommit,
        versions: 0..=5,
        announced_from: 0,
        fields: &[
            always(Text),
            always(Text),
            always(Fixed(10)),
            since(3, Fixed(4)),
            since(3, Text),
            since(3, Text),
            always(List(&[
                always(Text),
                always(List(&[always(Fixed(12)), since(2, Fixed(4)), always(Text)])),
            ])),
        ],
        brokers_tags: 0,
    },
    Api {
        key: ApiKey::DescribeProducers,
        versions: 0..=0,
        announced_from: 0,
        fields: &[always(List(&[always(Text), always(Numbers(4))]))],
        brokers_tags: 0,
    },
    Api {
        key: ApiKey::DescribeTransactions,
        versions: 0..=0,
        announced_from: 0,
        fields: &[always(Texts)],
        brokers_tags: 0,
    },
    Api {
        key: ApiKey::ListTransactions,
        versions: 0..=1,
        announced_from: 0,
        fields: &[always(Texts), always(Numbers(8)), since(1, Fixed(8))],
        brokers_tags: 0,
    },
    queues::HEARTBEAT,
    queues::DESCRIBE,
    queues::FETCH,
    queues::ACKNOWLEDGE,
    queues::DESCRIBE_OFFSETS,
    queues::ALTER_OFFSETS,
    queues::DELETE_OFFSETS,
];

/// The fields of an ACL, and of a filter for ACLs.
const ACL: &[Field] = &[
    always(Fixed(1)),
    always(Text),
    always(Fixed(1)),
    always(Text),
    always(Text),
    always(Fixed(2)),
];

/// The kind of request with this number.
pub fn by_number(key: i16) -> Option<&'static Api> {
    APIS.iter().find(|api| api.key as i16 == key)
}
