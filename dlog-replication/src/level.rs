//! The level of the catalogue: the commands and fields that every node of the cluster supports.
//!
//! During an upgrade, nodes of two versions apply the same commands, and must get the same
//! catalogue. So commands and fields that only the newer version supports are not used before an
//! operator has finished the upgrade. From then on every node supports them, and nodes of the older
//! version are refused. The catalogue stores the level, which never falls.
//!
//! | level | commands and fields that may be used from then on |
//! |---|---|
//! | 0 | commands up to tag 19 |
//! | 1 | [`AdmitNode`](crate::command::AdmitNode), [`SetNodeState`](crate::command::SetNodeState), [`Rearrange`](crate::command::Rearrange) |
//! | 2 | nodes that a new topic avoids ([`CreateTopic::avoid`](crate::command::CreateTopic)); version 0.1.0 |
//! | 3 | those of the list below; version 0.2.0 |
//! | 4 | those of the list below; version 0.3.0 |
//! | 5 | those of the list below; version 0.4.0 |
//! | 6 | those of the list below; version 0.5.0 |
//! | 7 | those of the list below; version 0.6.0 |
//! | 8 | those of the list below; version 0.7.0 |
//! | 9 | those of the list below; version 0.8.0 |
//! | 10 | those of the list below; version 0.9.0 |
//! | 11 | those of the list below; version 0.10.0 |
//!
//! Level 3 allows:
//! - several listeners: [`RegisterNode::further_client_addresses`](crate::RegisterNode)
//! - consumer groups: [`CreateCoordinators`](crate::command::CreateCoordinators)
//! - topics that are made anew: [`DeleteTopic::greatest_term`](crate::command::DeleteTopic)
//! - more partitions: [`AddPartitions`](crate::command::AddPartitions)
//! - users and rights: [`ChangeAccess`](crate::access::ChangeAccess)
//! - clusters that begin closed: [`FoundCluster::closed`](crate::FoundCluster)
//! - the audit: [`Command::audit`](crate::Command)
//! - names of topics that begin with `__`
//! - the settings `cleanup.policy`, `delete.retention.ms` and `min.compaction.lag.ms`
//!
//! Level 4 allows:
//! - compaction and transactions
//! - tiering: [`SetTierStore`](crate::command::SetTierStore), and whether a topic was tiered or
//!   compacted
//! - entries of a partition's log that hold the bound of `retention.discard=new`
//! - all other topic settings, and values beyond dlog's limits
//! - partitions on nodes that the client chose:
//!   [`CreateTopic::assignment`](crate::command::CreateTopic)
//! - another number of replicas: [`AlterTopic::replicas`](crate::command::AlterTopic)
//!
//! Level 5 allows:
//! - deleted tiered topics in the catalogue, and the greatest time below a floor
//! - tables and shared groups
//! - copies that keep their offsets
//! - passwords, and names of users with `.` and `@`
//!
//! Level 6 allows:
//! - asking a log's replicas how old its records are
//! - producer ids and topic ids that begin at random
//! - notes on copies: [`NoteCopies`](crate::command::NoteCopies), and the setting `mirror.own`
//! - names of users with any signs
//! - tables with `kv.partitioner=fnv1a`
//! - session timeouts of single groups: [`SetGroupSession`](crate::command::SetGroupSession)
//! - queues
//!
//! Level 7 allows:
//! - defaults of new topics: [`SetTopicDefaults`](crate::command::SetTopicDefaults)
//! - batches above 8 MiB, and the list of a topic's settings that took effect at this level
//! - the setting `protected`
//! - five replicas for coordinators
//! - the dead jobs of queues and the settings of unused names, in the states of coordinators
//! - changes of queues in the audit: [`NoteChange`](crate::command::NoteChange)
//!
//! Level 8 allows:
//! - how long groups and producers are remembered:
//!   [`Expirations`](crate::settings::expirations::Expirations)
//! - the ends of long locks, in the states of coordinators
//! - what topics have inherited, and the setting `mirror.protected`
//! - the gaps of forced recoveries: [`PartitionInfo::gaps`](crate::catalogue::PartitionInfo)
//! - dead letters and the reasons of dead jobs, in the states of coordinators
//! - configs, modes and deletions in the schema registry's topic
//!
//! Level 9 allows:
//! - a note on every topic that a restore creates: [`CopyInfo`](crate::catalogue::CopyInfo)
//! - the settings of topics and queues that Kafka 4.4 has added
//! - ordered queues, and those that delay jobs for their producers
//! - copysets with the best spread over racks, and the moves that get there
//! - the setting `leader.racks`, and
//!   [`ReplicationSettings`](crate::settings::replication::ReplicationSettings)
//!
//! Level 10 allows:
//! - the rests of locks that have outlived a coordinator, in the states of coordinators
//! - transfers of leadership for a node's store or clock, or for the leaders that it reaches
//! - the spread of each topic's leaders
//!
//! Level 11 allows:
//! - a default limit on the delays of a queue, and jobs that die of a time in seconds
//! - users with a role who allow certificates:
//!   [`Access::certificate_users`](crate::access::Access::certificate_users)

use crate::command::CommandBody;
use crate::settings::level_of;

/// The level that this version supports. A new kind of command, a new field of a command or a new
/// key of the state store needs the next level and a row in the table above. Each release has its
/// own level, which shows whether the upgrade to it was finished.
pub const LEVEL: u32 = 11;
/// The level that the release before supports.
pub const LEVEL_BEFORE: u32 = 10;
/// The level from which a cluster can be closed, and has an audit.
pub const LEVEL_OF_ACCESS: u32 = 3;
/// The level from which logs are compacted.
pub const LEVEL_OF_COMPACTION: u32 = 4;
/// The level from which producers may use transactions.
pub const LEVEL_OF_TRANSACTIONS: u32 = 4;
/// The level from which topics may be tiered.
pub const LEVEL_OF_TIERING: u32 = 4;
/// The level from which a topic's number of replicas may change.
pub const LEVEL_OF_RESIZING: u32 = 4;
/// The level from which the catalogue remembers which deleted topics were tiered.
pub const LEVEL_OF_DELETED_TOPICS: u32 = 5;
/// The level from which a tiered log notes the greatest timestamp below its floor.
pub const LEVEL_OF_FLOOR_TIME: u32 = 5;
/// The level from which every follower serves the Kafka consumers of its rack.
pub const LEVEL_OF_FOLLOWER_FETCHING: u32 = 5;
/// The level from which a topic may be a table.
pub const LEVEL_OF_TABLES: u32 = 5;
/// The level from which groups may be shared. An older coordinator would ignore their members.
pub const LEVEL_OF_SHARED_GROUPS: u32 = 5;
/// The level from which a log may be a copy, whose frames have gaps.
pub const LEVEL_OF_COPIES: u32 = 5;
/// The level from which users have passwords, and names with `.` and `@`.
pub const LEVEL_OF_PASSWORDS: u32 = 5;
/// The level from which records are as old as a majority of their replicas says.
pub const LEVEL_OF_AGES: u32 = 6;
/// The level from which a cluster's producer ids differ from those of other clusters.
pub const LEVEL_OF_RANDOM_PRODUCERS: u32 = 6;
/// The level from which a cluster's topic ids differ from those of other clusters.
pub const LEVEL_OF_RANDOM_TOPICS: u32 = 6;
/// The level from which the cluster keeps notes on copied topics and offsets.
pub const LEVEL_OF_COPY_NOTES: u32 = 6;
/// The level from which the name of a user may be nearly any text.
pub const LEVEL_OF_FREE_NAMES: u32 = 6;
/// The level from which a table may hash its keys with FNV-1a.
pub const LEVEL_OF_FNV: u32 = 6;
/// The level from which a group may have a session timeout of its own.
pub const LEVEL_OF_GROUP_SESSIONS: u32 = 6;
/// The level from which filters read JSON behind the framing of a schema registry.
pub const LEVEL_OF_FRAMED_JSON: u32 = 6;
/// The level from which a group may be a queue. An older coordinator would take it for another
/// kind.
pub const LEVEL_OF_QUEUES: u32 = 6;
/// The level from which a cluster can have defaults for new topics.
pub const LEVEL_OF_TOPIC_DEFAULTS: u32 = 7;
/// The level from which `compression.type`, and `max.batch.bytes` above 8 MiB, take effect when
/// they are set.
pub const LEVEL_OF_BATCH_SETTINGS: u32 = 7;
/// The level from which topics can be protected.
pub const LEVEL_OF_PROTECTION: u32 = 7;
/// The level from which coordinators have five replicas. An older planner would remove two of them.
pub const LEVEL_OF_FIVE_COORDINATORS: u32 = 7;
/// The level from which a node may move its journals to another folder, where no older version
/// finds them.
pub const LEVEL_OF_JOURNAL_DIR: u32 = 7;
/// The level from which queues keep dead jobs. An older coordinator would neither drop nor delete
/// them.
pub const LEVEL_OF_DEAD_JOBS: u32 = 7;
/// The level from which a name without a queue can have a queue's settings.
pub const LEVEL_OF_PRESETS: u32 = 7;
/// The level from which the audit has the changes of queues.
pub const LEVEL_OF_NOTED_CHANGES: u32 = 7;
/// The level from which a cluster can choose when groups and producers expire.
pub const LEVEL_OF_EXPIRATIONS: u32 = 8;
/// The level from which queues store when long locks end. An older coordinator would store no
/// renewal.
pub const LEVEL_OF_LOCK_ENDS: u32 = 8;
/// The level from which queues remember why jobs died, and those that have letters.
pub const LEVEL_OF_LETTERS: u32 = 8;
/// The level from which the catalogue has the gaps of forced recoveries.
pub const LEVEL_OF_RECOVERY_GAPS: u32 = 8;
/// The level from which topics remember the defaults that they have inherited.
pub const LEVEL_OF_INHERITANCE: u32 = 8;
/// The level from which a mirror notes whether its source is protected.
pub const LEVEL_OF_MIRRORED_PROTECTION: u32 = 8;
/// The level from which the catalogue also notes topics that were restored from the cluster's own
/// backup.
pub const LEVEL_OF_RESTORE_NOTES: u32 = 9;
/// The level from which topics and queues store the settings that Kafka 4.4 has added.
pub const LEVEL_OF_KAFKA_4_4: u32 = 9;
/// The level from which every log gets the best spread over racks, and leaders can prefer some.
pub const LEVEL_OF_RACKS: u32 = 9;
/// The level from which queues can be ordered, delay jobs for their producers, and discard delayed
/// ones.
pub const LEVEL_OF_SCHEDULING: u32 = 9;
/// A node that supports this level takes runs of repeated heartbeats, whatever the cluster's level
/// is.
pub const LEVEL_OF_HEARTBEAT_RUNS: u32 = 9;
/// The level from which a coordinator stores how much is left of the locks that it has taken over.
pub const LEVEL_OF_LOCK_RESTS: u32 = 10;
/// The level from which queues hold a million waiting jobs, store why those have failed, hurry
/// them, and are restored with them.
pub const LEVEL_OF_LARGE_QUEUES: u32 = 10;
/// The level from which a shared group may have members of the classic protocol.
pub const LEVEL_OF_MIXED_GROUPS: u32 = 10;
/// The level from which every leader knows all reasons of [`Fitness`](crate::leadership::Fitness).
pub const LEVEL_OF_FITNESS: u32 = 10;
/// The level from which the planner spreads the leaders of each topic.
pub const LEVEL_OF_TOPIC_SPREAD: u32 = 10;
/// The level from which new queues hold back delayed jobs, and no job runs before its time.
pub const LEVEL_OF_DEFAULT_DELAYS: u32 = 11;
/// The level from which a users' certificate logs in as a user with a role only if it allows that.
pub const LEVEL_OF_CERTIFICATE_USERS: u32 = 11;
/// The level from which every node takes part in a cut, and reads as of one.
pub const LEVEL_OF_CUTS: u32 = 11;
/// The level from which each topic's replicas are spread, and the nodes' bytes. An earlier planner
/// would undo that.
pub const LEVEL_OF_SHARES: u32 = 11;

impl CommandBody {
    /// The level that the catalogue must have before such a command may be proposed.
    pub fn level(&self) -> u32 {
        match self {
            CommandBody::AdmitNode(_)
            | CommandBody::SetNodeState(_)
            | CommandBody::Rearrange(_) => 1,
            CommandBody::CreateTopic(create) if create.id_seed != 0 => LEVEL_OF_RANDOM_TOPICS,
            CommandBody::CreateTopic(create) if !create.assignment.is_empty() => 4,
            CommandBody::AddPartitions(add) if !add.assignment.is_empty() => 4,
            CommandBody::AlterTopic(alter) if !alter.inherited.is_empty() => LEVEL_OF_INHERITANCE,
            CommandBody::AlterTopic(alter) if alter.replicas != 0 => LEVEL_OF_RESIZING,
            CommandBody::CreateTopic(create) => level_of(create.settings.as_ref(), &[])
                .max(if create.avoid.is_empty() { 0 } else { 2 }),
            CommandBody::AlterTopic(alter) => level_of(alter.settings.as_ref(), &alter.defaults),
            CommandBody::RegisterNode(register)
                if !register.further_client_addresses.is_empty() =>
            {
                3
            }
            CommandBody::ChangeAccess(change) if change.names_certificate_users() => {
                LEVEL_OF_CERTIFICATE_USERS
            }
            CommandBody::ChangeAccess(change) if change.needs_level_of_free_names() => {
                LEVEL_OF_FREE_NAMES
            }
            CommandBody::ChangeAccess(change) if change.needs_level_of_passwords() => {
                LEVEL_OF_PASSWORDS
            }
            CommandBody::CreateCoordinators(_)
            | CommandBody::AddPartitions(_)
            | CommandBody::ChangeAccess(_) => 3,
            CommandBody::DeleteTopic(delete) if delete.greatest_term != 0 => 3,
            CommandBody::SetTierStore(_) => LEVEL_OF_TIERING,
            CommandBody::NoteCopies(_) => LEVEL_OF_COPY_NOTES,
            CommandBody::SetGroupSession(_) => LEVEL_OF_GROUP_SESSIONS,
            CommandBody::SetTopicDefaults(set) if set.replication.is_some() => LEVEL_OF_RACKS,
            CommandBody::SetTopicDefaults(set) => {
                let least = if set.expirations.is_some() {
                    LEVEL_OF_EXPIRATIONS
                } else {
                    LEVEL_OF_TOPIC_DEFAULTS
                };
                least.max(level_of(Some(&set.settings), &set.removed))
            }
            CommandBody::NoteChange(_) => LEVEL_OF_NOTED_CHANGES,
            // `RaiseLevel` is proposed only once every node has reported that it supports it.
            _ => 0,
        }
    }
}
