//! The outcome of a command, and its protobuf encoding for the table of recent commands.

use crate::command::CommandBody;
use crate::node_state::NodeState;
use dlog_core::error::ErrorCode;
use dlog_core::{LogIndex, NodeId, ProducerId, ReplicaId, TopicId};
use prost::Message;

/// Bounds a rejection's message in the table of recent commands.
pub const MESSAGE_BYTES_MAX: usize = 512;

/// The outcome of a command, the same on every node. If a command is sent again, it gets the
/// outcome of the first time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CommandOutcome {
    /// The bootstrap set is in the catalogue.
    ClusterFounded,
    /// The node is registered or admitted.
    NodeRegistered {
        /// The node.
        node: NodeId,
    },
    /// The topic exists.
    TopicCreated {
        /// The topic.
        topic: TopicId,
        /// The number of partitions that the topic has. If it existed before, this may differ from
        /// the number in the command.
        partitions: u32,
        /// `false` if the topic existed before, which the command allowed.
        created: bool,
    },
    /// The topic is deleted.
    TopicDeleted {
        /// The id of the deleted topic.
        topic: TopicId,
    },
    /// The settings are changed.
    TopicAltered {
        /// The topic.
        topic: TopicId,
    },
    /// The topic has the requested number of partitions.
    PartitionsAdded {
        /// The topic.
        topic: TopicId,
        /// The number of partitions before the command.
        before: u32,
    },
    /// The ids `first` to `first + count - 1` belong to the caller.
    ProducerIds {
        /// The first of them.
        first: ProducerId,
        /// How many.
        count: u32,
    },
    /// The replica is the preferred leader.
    LeaderPreferred {
        /// The replica.
        replica: ReplicaId,
    },
    /// The replicas are the intended ones.
    ReplicasIntended {
        /// The intent's version: the group 0 index that made it.
        intent: LogIndex,
    },
    /// The intended set is confirmed.
    ReplicasConfirmed {
        /// The intent's version.
        intent: LogIndex,
    },
    /// The node has the requested state.
    NodeStateSet {
        /// The node.
        node: NodeId,
        /// The node's state after the command.
        state: NodeState,
    },
    /// The catalogue has the requested level or a higher one.
    LevelRaised {
        /// The level.
        level: u32,
    },
    /// Users, tokens and grants are as requested.
    AccessChanged {
        /// Their [version](crate::access::Access::version) after the command.
        version: u64,
    },
    /// The store has the requested id.
    TierStoreSet,
    /// The catalogue has the notes on those copies that still exist.
    CopiesNoted,
    /// The group has the requested session timeout.
    GroupSessionSet,
    /// The cluster has defaults for new topics.
    TopicDefaultsSet,
    /// The audit has the command's entry.
    ChangeNoted,
    /// Nothing was changed.
    Rejected(Rejection),
}

/// The reason why a command was rejected. A rejected command changes nothing.
///
/// Invariant: `message` is at most [`MESSAGE_BYTES_MAX`] bytes.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Rejection {
    /// The kind of reason.
    pub code: RejectionCode,
    /// What is wrong, and what to do.
    pub message: String,
}

/// The kinds of reasons. The numbers are stored, so they are never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u32)]
pub enum RejectionCode {
    /// The bytes are not a valid command.
    Malformed = 1,
    /// This version doesn't know the kind of command.
    UnknownCommand = 2,
    /// The index was applied before.
    AlreadyApplied = 3,
    /// A node id, name, address or shard count is out of its range.
    InvalidNode = 10,
    /// The name, the id or the directory belongs to another node.
    NodeConflict = 11,
    /// The command is from an earlier boot of the node.
    StaleBoot = 12,
    /// The cluster was founded with another set.
    ClusterConflict = 13,
    /// The name is not a valid name for a topic.
    InvalidTopicName = 20,
    /// A topic of this name exists.
    TopicExists = 21,
    /// No topic has this name, or the topic with this name has another id.
    UnknownTopic = 22,
    /// The number of partitions or replicas is out of its range.
    InvalidArgument = 23,
    /// There are fewer nodes than replicas.
    NotEnoughNodes = 24,
    /// A setting is out of its range.
    InvalidSetting = 25,
    /// The command is based on an intent that isn't the newest one.
    StaleIntent = 26,
    /// A limit of the catalogue is reached.
    LimitReached = 30,
    /// The command would leave too few nodes, or lose replicas that a node still holds.
    Unsafe = 40,
}

impl RejectionCode {
    /// The code with this number, if there is one.
    pub const fn from_number(number: u32) -> Option<RejectionCode> {
        Some(match number {
            1 => RejectionCode::Malformed,
            2 => RejectionCode::UnknownCommand,
            3 => RejectionCode::AlreadyApplied,
            10 => RejectionCode::InvalidNode,
            11 => RejectionCode::NodeConflict,
            12 => RejectionCode::StaleBoot,
            13 => RejectionCode::ClusterConflict,
            20 => RejectionCode::InvalidTopicName,
            21 => RejectionCode::TopicExists,
            22 => RejectionCode::UnknownTopic,
            23 => RejectionCode::InvalidArgument,
            24 => RejectionCode::NotEnoughNodes,
            25 => RejectionCode::InvalidSetting,
            26 => RejectionCode::StaleIntent,
            30 => RejectionCode::LimitReached,
            40 => RejectionCode::Unsafe,
            _ => return None,
        })
    }
}

impl RejectionCode {
    /// The error code for clients. The mapping may change, the numbers here may not.
    pub const fn error_code(self) -> ErrorCode {
        match self {
            RejectionCode::Malformed
            | RejectionCode::InvalidNode
            | RejectionCode::InvalidArgument
            | RejectionCode::InvalidSetting
            | RejectionCode::NotEnoughNodes
            | RejectionCode::StaleIntent
            | RejectionCode::LimitReached => ErrorCode::InvalidArgument,
            RejectionCode::UnknownCommand => ErrorCode::Unsupported,
            RejectionCode::AlreadyApplied => ErrorCode::Internal,
            RejectionCode::NodeConflict | RejectionCode::StaleBoot | RejectionCode::Unsafe => {
                ErrorCode::UnsafeRefused
            }
            RejectionCode::ClusterConflict => ErrorCode::WrongCluster,
            RejectionCode::InvalidTopicName => ErrorCode::InvalidTopicName,
            RejectionCode::TopicExists => ErrorCode::TopicExists,
            RejectionCode::UnknownTopic => ErrorCode::UnknownTopic,
        }
    }
}

impl Rejection {
    /// Makes a rejection. A message that is too long is truncated.
    pub fn new(code: RejectionCode, message: impl Into<String>) -> Rejection {
        let mut message = message.into();
        message.truncate(message.floor_char_boundary(MESSAGE_BYTES_MAX));
        Rejection { code, message }
    }
}

/// A name from a command, for a message. It is shortened and escaped, because it wasn't checked
/// yet.
pub(crate) fn shown(name: &str) -> String {
    const SHOWN_BYTES_MAX: usize = 80;
    let cut = &name[..name.floor_char_boundary(SHOWN_BYTES_MAX)];
    let dots = if cut.len() < name.len() { "…" } else { "" };
    format!("\"{}{dots}\"", cut.escape_debug())
}

/// The protobuf form: one flat message, the fields that a kind doesn't use are 0.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct OutcomeValue {
    /// 1 founded, 2 registered, 3 created, 4 deleted, 5 altered, 6 producer ids, 7 rejected, 8
    /// leader preferred, 9 replicas intended, 10 replicas confirmed, 21 node's state set, 22 level
    /// raised, 23 partitions added, 24 access changed, 25 store set.
    #[prost(uint32, tag = "1")]
    kind: u32,
    /// The node, topic, first producer id, replica or intent.
    #[prost(uint64, tag = "2")]
    id: u64,
    /// Partitions, the count of producer ids, or a node's state.
    #[prost(uint32, tag = "3")]
    count: u32,
    #[prost(bool, tag = "4")]
    created: bool,
    /// The number of a [`RejectionCode`].
    #[prost(uint32, tag = "5")]
    code: u32,
    #[prost(string, tag = "6")]
    message: String,
}

impl CommandOutcome {
    /// Encodes this outcome. The leader of group 0 returns it in this form to the node that
    /// forwarded the command.
    pub fn encode(&self) -> Vec<u8> {
        OutcomeValue::from(self).encode_to_vec()
    }

    /// Decodes an outcome; `None` if the bytes aren't a valid one.
    pub fn decode(bytes: &[u8]) -> Option<CommandOutcome> {
        OutcomeValue::decode(bytes).ok()?.into_outcome()
    }

    /// Whether this can be the outcome of a command of this kind. `false` if a command of another
    /// kind has used the same id.
    pub const fn answers(&self, body: &CommandBody) -> bool {
        matches!(
            (self, body),
            (CommandOutcome::Rejected(_), _)
                | (CommandOutcome::ClusterFounded, CommandBody::FoundCluster(_))
                | (
                    CommandOutcome::NodeRegistered { .. },
                    CommandBody::RegisterNode(_) | CommandBody::AdmitNode(_)
                )
                | (
                    CommandOutcome::TopicCreated { .. },
                    CommandBody::CreateTopic(_) | CommandBody::CreateCoordinators(_)
                )
                | (CommandOutcome::TopicDeleted { .. }, CommandBody::DeleteTopic(_))
                | (CommandOutcome::TopicAltered { .. }, CommandBody::AlterTopic(_))
                | (CommandOutcome::PartitionsAdded { .. }, CommandBody::AddPartitions(_))
                | (CommandOutcome::ProducerIds { .. }, CommandBody::AllocateProducerIds(_))
                | (CommandOutcome::LeaderPreferred { .. }, CommandBody::PreferLeader(_))
                | (CommandOutcome::ReplicasIntended { .. }, CommandBody::SetReplicas(_))
                | (CommandOutcome::ReplicasIntended { .. }, CommandBody::SetMetadataVoters(_))
                | (CommandOutcome::ReplicasIntended { .. }, CommandBody::Rearrange(_))
                | (CommandOutcome::ReplicasConfirmed { .. }, CommandBody::ConfirmReplicas(_))
                | (CommandOutcome::NodeStateSet { .. }, CommandBody::SetNodeState(_))
                | (CommandOutcome::LevelRaised { .. }, CommandBody::RaiseLevel(_))
                | (CommandOutcome::AccessChanged { .. }, CommandBody::ChangeAccess(_))
                | (CommandOutcome::TierStoreSet, CommandBody::SetTierStore(_))
                | (CommandOutcome::CopiesNoted, CommandBody::NoteCopies(_))
                | (CommandOutcome::GroupSessionSet, CommandBody::SetGroupSession(_))
                | (CommandOutcome::TopicDefaultsSet, CommandBody::SetTopicDefaults(_))
                | (CommandOutcome::ChangeNoted, CommandBody::NoteChange(_))
        )
    }
}

impl From<&CommandOutcome> for OutcomeValue {
    fn from(outcome: &CommandOutcome) -> OutcomeValue {
        let empty = OutcomeValue::default();
        match outcome {
            CommandOutcome::ClusterFounded => OutcomeValue { kind: 1, ..empty },
            CommandOutcome::NodeRegistered { node } => {
                OutcomeValue { kind: 2, id: u64::from(node.0), ..empty }
            }
            CommandOutcome::TopicCreated { topic, partitions, created } => OutcomeValue {
                kind: 3,
                id: topic.0,
                count: *partitions,
                created: *created,
                ..empty
            },
            CommandOutcome::TopicDeleted { topic } => {
                OutcomeValue { kind: 4, id: topic.0, ..empty }
            }
            CommandOutcome::TopicAltered { topic } => {
                OutcomeValue { kind: 5, id: topic.0, ..empty }
            }
            CommandOutcome::PartitionsAdded { topic, before } => {
                OutcomeValue { kind: 23, id: topic.0, count: *before, ..empty }
            }
            CommandOutcome::ProducerIds { first, count } => {
                OutcomeValue { kind: 6, id: first.0 as u64, count: *count, ..empty }
            }
            CommandOutcome::LeaderPreferred { replica } => {
                OutcomeValue { kind: 8, id: replica.0, ..empty }
            }
            CommandOutcome::ReplicasIntended { intent } => {
                OutcomeValue { kind: 9, id: intent.0, ..empty }
            }
            CommandOutcome::ReplicasConfirmed { intent } => {
                OutcomeValue { kind: 10, id: intent.0, ..empty }
            }
            CommandOutcome::NodeStateSet { node, state } => {
                OutcomeValue { kind: 21, id: u64::from(node.0), count: state.number(), ..empty }
            }
            CommandOutcome::LevelRaised { level } => {
                OutcomeValue { kind: 22, id: u64::from(*level), ..empty }
            }
            CommandOutcome::AccessChanged { version } => {
                OutcomeValue { kind: 24, id: *version, ..empty }
            }
            CommandOutcome::TierStoreSet => OutcomeValue { kind: 25, ..empty },
            CommandOutcome::CopiesNoted => OutcomeValue { kind: 26, ..empty },
            CommandOutcome::GroupSessionSet => OutcomeValue { kind: 27, ..empty },
            CommandOutcome::TopicDefaultsSet => OutcomeValue { kind: 28, ..empty },
            CommandOutcome::ChangeNoted => OutcomeValue { kind: 29, ..empty },
            CommandOutcome::Rejected(rejection) => OutcomeValue {
                kind: 7,
                code: rejection.code as u32,
                message: rejection.message.clone(),
                ..empty
            },
        }
    }
}

impl OutcomeValue {
    pub(crate) fn into_outcome(self) -> Option<CommandOutcome> {
        Some(match self.kind {
            1 => CommandOutcome::ClusterFounded,
            2 => CommandOutcome::NodeRegistered { node: NodeId(u32::try_from(self.id).ok()?) },
            3 => CommandOutcome::TopicCreated {
                topic: TopicId(self.id),
                partitions: self.count,
                created: self.created,
            },
            4 => CommandOutcome::TopicDeleted { topic: TopicId(self.id) },
            5 => CommandOutcome::TopicAltered { topic: TopicId(self.id) },
            6 => CommandOutcome::ProducerIds {
                first: ProducerId(i64::try_from(self.id).ok()?),
                count: self.count,
            },
            7 => CommandOutcome::Rejected(Rejection::new(
                RejectionCode::from_number(self.code)?,
                self.message,
            )),
            8 => CommandOutcome::LeaderPreferred { replica: ReplicaId(self.id) },
            9 => CommandOutcome::ReplicasIntended { intent: LogIndex(self.id) },
            10 => CommandOutcome::ReplicasConfirmed { intent: LogIndex(self.id) },
            21 => CommandOutcome::NodeStateSet {
                node: NodeId(u32::try_from(self.id).ok()?),
                state: NodeState::from_number(self.count)?,
            },
            22 => CommandOutcome::LevelRaised { level: u32::try_from(self.id).ok()? },
            23 => CommandOutcome::PartitionsAdded { topic: TopicId(self.id), before: self.count },
            24 => CommandOutcome::AccessChanged { version: self.id },
            25 => CommandOutcome::TierStoreSet,
            26 => CommandOutcome::CopiesNoted,
            27 => CommandOutcome::GroupSessionSet,
            28 => CommandOutcome::TopicDefaultsSet,
            29 => CommandOutcome::ChangeNoted,
            _ => return None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_outcome_survives_its_bytes() {
        let outcomes = [
            CommandOutcome::ClusterFounded,
            CommandOutcome::NodeRegistered { node: NodeId(3) },
            CommandOutcome::TopicCreated { topic: TopicId(9), partitions: 4, created: true },
            CommandOutcome::TopicDeleted { topic: TopicId(9) },
            CommandOutcome::TopicAltered { topic: TopicId(9) },
            CommandOutcome::ProducerIds { first: ProducerId(1000), count: 100 },
            CommandOutcome::LeaderPreferred { replica: ReplicaId::new(NodeId(3), 7) },
            CommandOutcome::ReplicasIntended { intent: LogIndex(12) },
            CommandOutcome::ReplicasConfirmed { intent: LogIndex(13) },
            CommandOutcome::NodeStateSet { node: NodeId(3), state: NodeState::Draining },
            CommandOutcome::LevelRaised { level: 2 },
            CommandOutcome::PartitionsAdded { topic: TopicId(9), before: 4 },
            CommandOutcome::TierStoreSet,
            CommandOutcome::ChangeNoted,
            CommandOutcome::Rejected(Rejection::new(
                RejectionCode::TopicExists,
                "topic \"a\" exists",
            )),
        ];
        for outcome in outcomes {
            assert_eq!(CommandOutcome::decode(&outcome.encode()), Some(outcome));
        }
        assert_eq!(CommandOutcome::decode(&[]), None, "no kind");
        assert_eq!(CommandOutcome::decode(&[8, 99]), None, "a kind of a later version");
    }

    #[test]
    fn an_outcome_answers_its_own_kind() {
        let create = CommandBody::CreateTopic(crate::command::CreateTopic::default());
        let made = CommandOutcome::TopicCreated { topic: TopicId(9), partitions: 4, created: true };
        assert!(made.answers(&create));
        assert!(!CommandOutcome::TopicDeleted { topic: TopicId(9) }.answers(&create));
        assert!(
            CommandOutcome::Rejected(Rejection::new(RejectionCode::TopicExists, ""))
                .answers(&create)
        );
    }

    #[test]
    fn every_code_has_its_number() {
        let known = (0..100).filter_map(|n| RejectionCode::from_number(n).map(|code| (n, code)));
        let numbers: Vec<u32> =
            known.inspect(|(n, code)| assert_eq!(*n, *code as u32)).map(|(n, _)| n).collect();
        assert_eq!(numbers, [1, 2, 3, 10, 11, 12, 13, 20, 21, 22, 23, 24, 25, 26, 30, 40]);
    }

    #[test]
    fn names_are_cut_and_escaped() {
        assert_eq!(shown("a\nb"), "\"a\\nb\"");
        let long = "é".repeat(1000);
        assert!(shown(&long).len() < 100);
        assert_eq!(Rejection::new(RejectionCode::Malformed, long).message.len(), MESSAGE_BYTES_MAX);
    }
}
