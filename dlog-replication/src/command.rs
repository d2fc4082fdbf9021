//! The commands of the catalogue, which group 0 replicates, as protobuf messages without a .proto
//! file.
//!
//! | tag | field |
//! |---|---|
//! | 1, 2 | the command's id, upper and lower half, fixed64 |
//! | 3 | [`AuditEntry`] |
//! | 10 | [`FoundCluster`] |
//! | 11 | [`RegisterNode`] |
//! | 12 | [`CreateTopic`] |
//! | 13 | [`DeleteTopic`] |
//! | 14 | [`AlterTopic`] |
//! | 15 | [`AllocateProducerIds`] |
//! | 16 | [`PreferLeader`] |
//! | 17 | [`SetReplicas`] |
//! | 18 | [`ConfirmReplicas`] |
//! | 19 | [`SetMetadataVoters`] |
//! | 20 | [`AdmitNode`] |
//! | 21 | [`SetNodeState`] |
//! | 22 | [`Rearrange`] |
//! | 23 | [`RaiseLevel`] |
//! | 26 | [`CreateCoordinators`] |
//! | 27 | [`AddPartitions`] |
//! | 28 | [`ChangeAccess`] |
//! | 29 | [`SetTierStore`] |
//! | 30 | [`NoteCopies`] |
//! | 31 | [`SetGroupSession`] |
//! | 32 | [`SetTopicDefaults`] |
//! | 33 | [`NoteChange`] |
//!
//! The logs of group 0 contain these tags, so they are never reused. A new kind of command gets the
//! next tag and a level (`level.rs`). It is proposed only once every node of the cluster knows it,
//! because other nodes would reject it.

mod copies;
mod defaults;
mod groups;
mod tiering;

pub use crate::node_state::SetNodeState;
pub use copies::{CopyLoss, CopyNote, NoteCopies};
pub use defaults::SetTopicDefaults;
pub use groups::{NoteChange, SetGroupSession};
pub use tiering::SetTierStore;

use crate::access::ChangeAccess;
use crate::outcome::{Rejection, RejectionCode};
use crate::settings::TopicSettings;
use bytes::Bytes;
use dlog_core::limits::COMMAND_BYTES_MAX;
use prost::Message;
use std::fmt;

/// Identifies a command, so that a command is applied once even if it is sent again. The sender
/// chooses a random id, and uses it for all retries.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CommandId(pub u128);

impl fmt::Debug for CommandId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "command:{:032x}", self.0)
    }
}

/// One change of the catalogue.
///
/// Invariant: `id` is not 0 (a message without an id decodes to 0).
#[derive(Clone, Debug, PartialEq)]
pub struct Command {
    /// The command's id, which stays the same if the command is sent again.
    pub id: CommandId,
    /// What to change.
    pub body: CommandBody,
    /// Who asks for it. The audit keeps this if the command changes something. Level 3.
    pub audit: Option<AuditEntry>,
}

/// The change that a command makes.
#[derive(Clone, PartialEq, prost::Oneof)]
pub enum CommandBody {
    /// The first command of a cluster.
    #[prost(message, tag = "10")]
    FoundCluster(FoundCluster),
    /// A node started, or changed its addresses.
    #[prost(message, tag = "11")]
    RegisterNode(RegisterNode),
    /// Makes a topic.
    #[prost(message, tag = "12")]
    CreateTopic(CreateTopic),
    /// Deletes a topic.
    #[prost(message, tag = "13")]
    DeleteTopic(DeleteTopic),
    /// Changes settings of a topic.
    #[prost(message, tag = "14")]
    AlterTopic(AlterTopic),
    /// Allocates a block of producer ids.
    #[prost(message, tag = "15")]
    AllocateProducerIds(AllocateProducerIds),
    /// Sets the preferred leader of a partition.
    #[prost(message, tag = "16")]
    PreferLeader(PreferLeader),
    /// Sets the replicas of a partition.
    #[prost(message, tag = "17")]
    SetReplicas(SetReplicas),
    /// A leader confirms that its log has the intended members.
    #[prost(message, tag = "18")]
    ConfirmReplicas(ConfirmReplicas),
    /// Sets the voters of group 0.
    #[prost(message, tag = "19")]
    SetMetadataVoters(SetMetadataVoters),
    /// Admits a node to the cluster.
    #[prost(message, tag = "20")]
    AdmitNode(AdmitNode),
    /// Sets the state of a node.
    #[prost(message, tag = "21")]
    SetNodeState(SetNodeState),
    /// Sets the replicas of a partition, as the planner chose them.
    #[prost(message, tag = "22")]
    Rearrange(Rearrange),
    /// Raises the level of the catalogue.
    #[prost(message, tag = "23")]
    RaiseLevel(RaiseLevel),
    /// Creates the coordinators' topic.
    #[prost(message, tag = "26")]
    CreateCoordinators(CreateCoordinators),
    /// Adds partitions to a topic.
    #[prost(message, tag = "27")]
    AddPartitions(AddPartitions),
    /// Changes users, tokens and grants, or closes the cluster.
    #[prost(message, tag = "28")]
    ChangeAccess(ChangeAccess),
    /// Chooses the object store of tiered topics.
    #[prost(message, tag = "29")]
    SetTierStore(SetTierStore),
    /// Tells of copied topics.
    #[prost(message, tag = "30")]
    NoteCopies(NoteCopies),
    /// Sets the session timeout of one consumer group.
    #[prost(message, tag = "31")]
    SetGroupSession(SetGroupSession),
    /// Changes the defaults of new topics.
    #[prost(message, tag = "32")]
    SetTopicDefaults(SetTopicDefaults),
    /// Records a change outside the catalogue in the audit.
    #[prost(message, tag = "33")]
    NoteChange(NoteChange),
}

/// Adds the bootstrap set to the catalogue. So the catalogue has every node of the cluster before
/// all of them have registered, and the default number of replicas doesn't depend on which nodes
/// registered first.
#[derive(Clone, PartialEq, prost::Message)]
pub struct FoundCluster {
    /// The cluster id, 16 bytes.
    #[prost(bytes = "vec", tag = "1")]
    pub cluster: Vec<u8>,
    /// Every node of the bootstrap set.
    #[prost(message, repeated, tag = "2")]
    pub members: Vec<FoundingMember>,
    /// The level that all founding members support: the lowest [`LEVEL`](crate::LEVEL) among them.
    #[prost(uint32, tag = "3")]
    pub level: u32,
    /// Whether callers need a login from the first moment. Level 3.
    #[prost(bool, tag = "4")]
    pub closed: bool,
}

/// One node of the bootstrap set.
#[derive(Clone, PartialEq, prost::Message)]
pub struct FoundingMember {
    /// Its node id, from 1.
    #[prost(uint32, tag = "1")]
    pub node: u32,
    /// Its name.
    #[prost(string, tag = "2")]
    pub name: String,
    /// Its directory id, 16 bytes.
    #[prost(bytes = "vec", tag = "3")]
    pub directory: Vec<u8>,
}

/// Registers a node's data. The node sends this at each start and after a change.
#[derive(Clone, PartialEq, prost::Message)]
pub struct RegisterNode {
    /// Its node id, from 1.
    #[prost(uint32, tag = "1")]
    pub node: u32,
    /// Its name; never changes.
    #[prost(string, tag = "2")]
    pub name: String,
    /// Its rack; empty if it has none.
    #[prost(string, tag = "3")]
    pub rack: String,
    /// `HOST:PORT` for clients: that of its first listener.
    #[prost(string, tag = "4")]
    pub client_address: String,
    /// `HOST:PORT` for other nodes.
    #[prost(string, tag = "5")]
    pub peer_address: String,
    /// The version of its software.
    #[prost(string, tag = "6")]
    pub version: String,
    /// Its number of shards, from 1.
    #[prost(uint32, tag = "7")]
    pub shards: u32,
    /// Its boot number, from 1. A command of an earlier boot is refused.
    #[prost(uint64, tag = "8")]
    pub boot: u64,
    /// Its directory id, 16 bytes, or empty if the sender doesn't give it. An id that differs from
    /// the known one is refused.
    #[prost(bytes = "vec", tag = "9")]
    pub directory: Vec<u8>,
    /// `HOST:PORT` for clients of each listener after the first, in their order. Level 3.
    #[prost(string, repeated, tag = "10")]
    pub further_client_addresses: Vec<String>,
}

/// Admits a node to the running cluster and assigns its id, before the node has started. Name and
/// directory together identify the node: if it asks again with another command id, it gets the same
/// node id.
#[derive(Clone, PartialEq, prost::Message)]
pub struct AdmitNode {
    /// Its name. A name that a node with another directory has is refused.
    #[prost(string, tag = "1")]
    pub name: String,
    /// Its directory id, 16 bytes.
    #[prost(bytes = "vec", tag = "2")]
    pub directory: Vec<u8>,
    /// `HOST:PORT` for other nodes, which connect to it as soon as they apply this command.
    #[prost(string, tag = "3")]
    pub peer_address: String,
}

/// Creates a topic with all its partitions.
#[derive(Clone, PartialEq, prost::Message)]
pub struct CreateTopic {
    /// The name, see `dlog_core::topic_name`.
    #[prost(string, tag = "1")]
    pub name: String,
    /// How many partitions, from 1; 0 means 1.
    #[prost(uint32, tag = "2")]
    pub partitions: u32,
    /// Replicas of each partition; 0 means 3, or as many as there are nodes.
    #[prost(uint32, tag = "3")]
    pub replicas: u32,
    /// Settings that differ from the defaults.
    #[prost(message, optional, tag = "4")]
    pub settings: Option<TopicSettings>,
    /// A topic of this name that exists is not an error.
    #[prost(bool, tag = "5")]
    pub if_not_exists: bool,
    /// When the request was made, in milliseconds since the epoch. For display only.
    #[prost(int64, tag = "6")]
    pub requested_at_ms: i64,
    /// Empty or [`NAMESPACE_DEFAULT`](crate::catalogue::NAMESPACE_DEFAULT), which is the only
    /// namespace.
    #[prost(string, tag = "7")]
    pub namespace: String,
    /// Nodes that don't answer at the moment. They get replicas of the topic only if there are too
    /// few other nodes. Level 2.
    #[prost(uint32, repeated, tag = "8")]
    pub avoid: Vec<u32>,
    /// The nodes of each partition, if the client chose them. The planner then leaves the
    /// partitions where they are. Level 4.
    #[prost(message, repeated, tag = "9")]
    pub assignment: Vec<NodeSet>,
    /// If not 0, a cluster that still counts its topics from 1 goes on at an id that follows from
    /// this random number. Level 6.
    #[prost(uint64, tag = "10")]
    pub id_seed: u64,
}

/// The nodes of one partition.
#[derive(Clone, PartialEq, prost::Message)]
pub struct NodeSet {
    /// Each once; the first should lead.
    #[prost(uint32, repeated, tag = "1")]
    pub nodes: Vec<u32>,
}

/// Deletes a topic with all its records.
#[derive(Clone, PartialEq, prost::Message)]
pub struct DeleteTopic {
    /// The name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// If not 0, the topic with this name must have this id. So a late retry can't delete a newer
    /// topic of the same name.
    #[prost(uint64, tag = "2")]
    pub topic: u64,
    /// As in [`CreateTopic`].
    #[prost(string, tag = "3")]
    pub namespace: String,
    /// The greatest term that a replica of the topic reports, or 0 if none is known. Logs that are
    /// created later begin with a greater term. Level 3.
    #[prost(uint64, tag = "4")]
    pub greatest_term: u64,
}

/// Adds partitions to a topic. Records stay in their partitions.
#[derive(Clone, PartialEq, prost::Message)]
pub struct AddPartitions {
    /// The name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// As in [`DeleteTopic`].
    #[prost(uint64, tag = "2")]
    pub topic: u64,
    /// As in [`CreateTopic`].
    #[prost(string, tag = "3")]
    pub namespace: String,
    /// The number of partitions after the change, which can't be lower than before.
    #[prost(uint32, tag = "4")]
    pub partitions: u32,
    /// As in [`CreateTopic`].
    #[prost(uint32, repeated, tag = "5")]
    pub avoid: Vec<u32>,
    /// As in [`CreateTopic`], for the new partitions only.
    #[prost(message, repeated, tag = "6")]
    pub assignment: Vec<NodeSet>,
}

/// Changes settings of a topic, its number of replicas, or both. All else stays as it is.
#[derive(Clone, PartialEq, prost::Message)]
pub struct AlterTopic {
    /// The name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// The settings that get a value.
    #[prost(message, optional, tag = "2")]
    pub settings: Option<TopicSettings>,
    /// As in [`CreateTopic`].
    #[prost(string, tag = "3")]
    pub namespace: String,
    /// Names of settings that get their defaults again.
    #[prost(string, repeated, tag = "4")]
    pub defaults: Vec<String>,
    /// As in [`DeleteTopic`].
    #[prost(uint64, tag = "5")]
    pub topic: u64,
    /// If not 0, the new number of replicas of each partition. Level 4.
    #[prost(uint32, tag = "6")]
    pub replicas: u32,
    /// Names of those in `settings` that get their inherited values again. Level 8.
    #[prost(string, repeated, tag = "7")]
    pub inherited: Vec<String>,
}

/// Allocates a block of unique producer ids.
#[derive(Clone, PartialEq, prost::Message)]
pub struct AllocateProducerIds {
    /// How many, 1 to [`PRODUCER_IDS_MAX`](crate::catalogue::PRODUCER_IDS_MAX).
    #[prost(uint32, tag = "1")]
    pub count: u32,
}

/// Chooses the preferred leader among a partition's replicas. It leads whenever it is in sync and
/// able to.
#[derive(Clone, PartialEq, prost::Message)]
pub struct PreferLeader {
    /// The topic's id.
    #[prost(uint64, tag = "1")]
    pub topic: u64,
    /// The partition.
    #[prost(uint32, tag = "2")]
    pub partition: u32,
    /// The node of the chosen replica.
    #[prost(uint32, tag = "3")]
    pub node: u32,
}

/// Sets the nodes that should hold a partition, as a new intent. Nodes that already hold the
/// partition keep their replicas, and the others get new ones. To undo a change, send the old set
/// again.
#[derive(Clone, PartialEq, prost::Message)]
pub struct SetReplicas {
    /// The topic's id.
    #[prost(uint64, tag = "1")]
    pub topic: u64,
    /// The partition.
    #[prost(uint32, tag = "2")]
    pub partition: u32,
    /// The nodes, each once. If the preferred leader isn't among them, the first node becomes the
    /// preferred leader.
    #[prost(uint32, repeated, tag = "3")]
    pub nodes: Vec<u32>,
    /// If not 0, the intent that the caller has seen must still be the newest.
    #[prost(uint64, tag = "4")]
    pub intent: u64,
}

/// The leader of a log confirms that the log has the members of the newest intent, and that no
/// change of membership is running.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ConfirmReplicas {
    /// The log; 0 is group 0's own.
    #[prost(uint64, tag = "1")]
    pub log: u64,
    /// The intent that the log has reached. Any intent but the newest is refused.
    #[prost(uint64, tag = "2")]
    pub intent: u64,
    /// The log index of the entry with this membership. An index that is lower than the last
    /// confirmed one is refused.
    #[prost(uint64, tag = "3")]
    pub membership: u64,
    /// The replicas that vote.
    #[prost(uint64, repeated, tag = "4")]
    pub voters: Vec<u64>,
}

/// Sets the nodes that should vote in group 0. All other nodes are learners.
#[derive(Clone, PartialEq, prost::Message)]
pub struct SetMetadataVoters {
    /// The nodes, each once.
    #[prost(uint32, repeated, tag = "1")]
    pub nodes: Vec<u32>,
    /// If not 0, the intent that the caller has seen must still be the newest.
    #[prost(uint64, tag = "2")]
    pub intent: u64,
}

/// The planner's own change of a partition's replicas and preferred leader. It works like
/// [`SetReplicas`] and [`PreferLeader`], but isn't an operator's choice, so the planner may change
/// it again.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Rearrange {
    /// The topic's id.
    #[prost(uint64, tag = "1")]
    pub topic: u64,
    /// The partition.
    #[prost(uint32, tag = "2")]
    pub partition: u32,
    /// The nodes, each once; the first should lead.
    #[prost(uint32, repeated, tag = "3")]
    pub nodes: Vec<u32>,
    /// The intent that the planner has seen: it must still be the newest.
    #[prost(uint64, tag = "4")]
    pub intent: u64,
}

/// Raises the catalogue's level, once every node supports it.
#[derive(Clone, PartialEq, prost::Message)]
pub struct RaiseLevel {
    /// The new level. A level that isn't greater than the present one changes nothing.
    #[prost(uint32, tag = "1")]
    pub level: u32,
}

/// Creates the topic whose partitions are the coordinators' logs, unless it exists. Level 3.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct CreateCoordinators {}

/// The outermost message.
#[derive(Clone, PartialEq, prost::Message)]
struct Envelope {
    #[prost(fixed64, tag = "1")]
    id_high: u64,
    #[prost(fixed64, tag = "2")]
    id_low: u64,
    #[prost(message, optional, tag = "3")]
    audit: Option<AuditEntry>,
    #[prost(
        oneof = "CommandBody",
        tags = "10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21, 22, 23, 26, 27, 28, 29, 30, 31, \
                32, 33"
    )]
    body: Option<CommandBody>,
}

impl Command {
    /// A command with its id.
    pub fn new(id: CommandId, body: CommandBody) -> Command {
        Command { id, body, audit: None }
    }

    /// The bytes that group 0 replicates.
    pub fn encode(&self) -> Bytes {
        let id_high = (self.id.0 >> 64) as u64;
        let id_low = self.id.0 as u64;
        Bytes::from(
            Envelope { id_high, id_low, audit: self.audit.clone(), body: Some(self.body.clone()) }
                .encode_to_vec(),
        )
    }

    /// Decodes a command. This checks only the encoding; the catalogue checks the content when it
    /// applies the command.
    ///
    /// # Errors
    /// [`RejectionCode::Malformed`] if there are too many bytes, if they aren't a valid message, or
    /// if the message has no id; [`RejectionCode::UnknownCommand`] if this version doesn't know the
    /// kind of command.
    pub fn decode(bytes: &[u8]) -> Result<Command, Rejection> {
        if bytes.len() > COMMAND_BYTES_MAX {
            let message = format!(
                "a command of {} bytes exceeds the limit of {COMMAND_BYTES_MAX} bytes",
                bytes.len()
            );
            return Err(Rejection::new(RejectionCode::Malformed, message));
        }
        let envelope = Envelope::decode(bytes).map_err(|error| {
            Rejection::new(RejectionCode::Malformed, format!("the command can't be read: {error}"))
        })?;
        let id = CommandId((u128::from(envelope.id_high) << 64) | u128::from(envelope.id_low));
        if id.0 == 0 {
            return Err(Rejection::new(
                RejectionCode::Malformed,
                "the command carries no id; draw one at random",
            ));
        }
        let Some(body) = envelope.body else {
            let message = "the command is of a kind that this version doesn't know; run the same \
                           version on every node";
            return Err(Rejection::new(RejectionCode::UnknownCommand, message));
        };
        Ok(Command { id, body, audit: envelope.audit })
    }
}

#[cfg(test)]
mod tests;

/// One change, as the node that was asked describes it. Level 3.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct AuditEntry {
    /// The name of the user or admin; empty for a caller without a login.
    #[prost(string, tag = "1")]
    pub user: String,
    /// The token's id, or the fingerprint of the certificate.
    #[prost(string, tag = "2")]
    pub login: String,
    /// When it was asked for, in milliseconds since the epoch.
    #[prost(int64, tag = "3")]
    pub at_ms: i64,
    /// The name of the node that was asked.
    #[prost(string, tag = "4")]
    pub node: String,
    /// The change in words.
    #[prost(string, tag = "5")]
    pub what: String,
}
