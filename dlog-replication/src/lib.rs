//! The catalogue, and what follows from it: placement, moves of replicas, quorums and health.
//!
//! Group 0 replicates [`command`]s; every node applies them in order to its own [`catalogue`],
//! which turns each into an outcome and a few changed keys for the state store. From the catalogue,
//! other modules derive the replicas that a node must create or delete ([`reconcile`]), the
//! intended members of a log ([`intent`]), and the reports for operators ([`health`], [`quorum`],
//! [`risk`]). [`catalogue::placement`] chooses the replica sets of new partitions from
//! [`copyset`]s, and the [`planner`] moves replicas when nodes join or leave. [`peers`] decides
//! which starts of other nodes are admitted, and [`access`] what users may do.
//!
//! All functions return the same result on every node for the same input. So this crate reads no
//! clock, uses only ordered maps, and computes the seeds of its random numbers from the catalogue.

pub mod access;
mod best_spread;
pub mod bootstrap;
pub mod catalogue;
mod changes;
pub mod command;
pub mod connectivity;
pub mod copyset;
pub mod health;
pub mod intent;
pub mod leader_racks;
pub mod leadership;
pub mod level;
pub mod links;
pub mod local_replicas;
pub mod migration;
pub mod node_state;
pub mod outcome;
pub mod peers;
pub mod planner;
pub mod quorum;
pub mod reconcile;
pub mod risk;
pub mod settings;
pub mod shared_map;
pub mod voters;

#[cfg(test)]
mod support_tests;

pub use catalogue::{Applied, Catalogue, StateChange};
pub use command::{
    AdmitNode, AllocateProducerIds, AlterTopic, Command, CommandBody, CommandId, ConfirmReplicas,
    CreateTopic, DeleteTopic, FoundCluster, FoundingMember, PreferLeader, RaiseLevel, Rearrange,
    RegisterNode, SetMetadataVoters, SetNodeState, SetReplicas,
};
pub use intent::Intent;
pub use level::{LEVEL, LEVEL_BEFORE};
pub use local_replicas::LocalReplicas;
pub use node_state::NodeState;
pub use outcome::{CommandOutcome, Rejection, RejectionCode};
pub use peers::{PeerIdentity, PeerRefused, PeerTable};
pub use settings::{CleanupPolicy, SettingChanges, TopicSettings};
