//! Computes the actions by which a node gets the replicas that the catalogue intends for it. The
//! caller carries them out.
//!
//! A new intent only starts replicas. Replicas of the last confirmed set are started too, since the
//! log may need a majority of them. A replica is deleted only after its topic was deleted, or after
//! its partition's leader has confirmed a set without it. The catalogue must have that change at a
//! higher index than the replica's intent. A replica of an unknown log is never deleted, since the
//! catalogue of a node that lags doesn't have the newest logs yet.

use crate::catalogue::{Catalogue, PartitionInfo, TopicInfo};
use crate::intent::Intent;
use crate::leadership;
use crate::settings::TopicSettings;
use dlog_core::mutants::{self, Mutant};
use dlog_core::{LogId, LogIndex, LogKind, NodeId, PartitionIndex, ReplicaId, Term, TopicId};
use std::collections::{BTreeMap, BTreeSet};

/// A replica on this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocalReplica {
    /// The replica.
    pub replica: ReplicaId,
    /// Its log. For group 0's log the only action is a new intent.
    pub log: LogId,
    /// The intent in its create record.
    pub intent: LogIndex,
    /// The settings that it runs with; `None` if it got none since the node's start.
    pub settings: Option<TopicSettings>,
    /// The version of the last intent that it got since the node's start, and whether that was
    /// confirmed.
    pub told: Option<(LogIndex, bool)>,
}

impl LocalReplica {
    /// A replica that got no intent since the node's start.
    pub fn untold(replica: ReplicaId, log: LogId, intent: LogIndex) -> LocalReplica {
        LocalReplica { replica, log, intent, settings: None, told: None }
    }

    /// A replica that was started with `start`.
    pub fn started(start: &StartReplica) -> LocalReplica {
        let settings = Some(start.settings.clone());
        LocalReplica { settings, ..LocalReplica::untold(start.replica, start.log, start.intent) }
    }
}

/// An action on one of the node's replicas. The actions must be carried out in order, so that a
/// replica is deleted before another one of the same log is started.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LocalAction {
    /// Start a replica that this node never had.
    Start(StartReplica),
    /// Give a running replica its topic's settings.
    Configure {
        /// The replica.
        replica: ReplicaId,
        /// Its topic's settings.
        settings: TopicSettings,
    },
    /// Give a replica the intent for its log's membership.
    Intend {
        /// The replica.
        replica: ReplicaId,
        /// The newest intent.
        intent: Intent,
    },
    /// Delete a replica with its files, for good.
    Delete {
        /// The replica.
        replica: ReplicaId,
        /// Its log.
        log: LogId,
        /// The group 0 index of the catalogue that decided this.
        ended: LogIndex,
    },
}

/// The data for the start of a new replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StartReplica {
    /// The replica.
    pub replica: ReplicaId,
    /// Its log.
    pub log: LogId,
    /// Its topic.
    pub topic: TopicId,
    /// Its partition.
    pub partition: PartitionIndex,
    /// The voters that the partition was created with.
    pub voters: Vec<ReplicaId>,
    /// The group 0 index that created the partition, which is the intent of those voters.
    pub created: LogIndex,
    /// The group 0 index that assigned the replica to this node. It is stored in the replica's
    /// create record.
    pub intent: LogIndex,
    /// The term in which it begins.
    pub first_term: Term,
    /// Whether it is the preferred leader. It then starts an election at once, so that the
    /// partition gets a leader without waiting for a timeout.
    pub preferred: bool,
    /// Its topic's settings.
    pub settings: TopicSettings,
}

/// The actions for `node`. `local` has every replica on the node. `tombstones` has the deleted and
/// retired replicas, which must never start again.
pub fn plan(
    catalogue: &Catalogue,
    node: NodeId,
    local: &[LocalReplica],
    tombstones: &BTreeSet<ReplicaId>,
) -> Vec<LocalAction> {
    plan_part(catalogue, catalogue.replicas_on(node), local, tombstones)
}

/// The actions for some of a node's replicas. `local` must have those of `needed` that are there.
pub(crate) fn plan_part<'a>(
    catalogue: &Catalogue,
    needed: impl IntoIterator<Item = (ReplicaId, &'a PartitionInfo)>,
    local: &[LocalReplica],
    tombstones: &BTreeSet<ReplicaId>,
) -> Vec<LocalAction> {
    let standing: BTreeMap<ReplicaId, &LocalReplica> =
        local.iter().map(|local| (local.replica, local)).collect();
    let ended = catalogue.applied();
    let gone = local.iter().filter(|local| is_out_of_use(catalogue, local));
    let mut actions: Vec<LocalAction> = gone
        .map(|local| LocalAction::Delete { replica: local.replica, log: local.log, ended })
        .collect();
    for (replica, partition) in needed {
        let Some(topic) = catalogue.topic(partition.topic) else { continue };
        match standing.get(&replica) {
            Some(local) if local.settings.as_ref() == Some(&topic.settings) => {}
            Some(_) => {
                actions.push(LocalAction::Configure { replica, settings: topic.settings.clone() })
            }
            None if tombstones.contains(&replica) => {}
            None => {
                actions.push(LocalAction::Start(start(catalogue, replica, partition, topic)));
                let intent = Intent::of(catalogue, partition.log);
                actions.extend(intent.map(|intent| LocalAction::Intend { replica, intent }));
            }
        }
    }
    actions.extend(local.iter().filter_map(|local| tell(catalogue, local)));
    actions
}

/// The action that gives a replica its log's intent, if it doesn't have it.
fn tell(catalogue: &Catalogue, local: &LocalReplica) -> Option<LocalAction> {
    let newest = match local.log.kind() {
        LogKind::Metadata => {
            let metadata = catalogue.metadata_voters();
            (metadata.intent, metadata.is_confirmed())
        }
        LogKind::Coordinator | LogKind::Records => {
            let partition = catalogue
                .partition_of_log(local.log)
                .filter(|known| known.holders.contains(&local.replica))?;
            (partition.intent, partition.is_confirmed())
        }
    };
    if local.told == Some(newest) {
        return None;
    }
    let intent = Intent::of(catalogue, local.log)?;
    Some(LocalAction::Intend { replica: local.replica, intent })
}

fn start(
    catalogue: &Catalogue,
    replica: ReplicaId,
    partition: &PartitionInfo,
    topic: &TopicInfo,
) -> StartReplica {
    StartReplica {
        replica,
        log: partition.log,
        topic: partition.topic,
        partition: partition.index,
        voters: partition.creation.clone(),
        created: if partition.added_at > LogIndex::ZERO {
            partition.added_at
        } else {
            topic.created_at
        },
        intent: partition.intent,
        first_term: partition.first_term,
        preferred: leadership::preferred(catalogue, partition) == replica,
        settings: topic.settings.clone(),
    }
}

fn is_out_of_use(catalogue: &Catalogue, local: &LocalReplica) -> bool {
    if local.log == LogId::GROUP_ZERO {
        return false;
    }
    let deleted = catalogue.deleted_at(local.log).is_some_and(|at| at > local.intent);
    // Only the confirmation of the newest intent removes a holder, and replica ids are never
    // reused.
    let partition = if catalogue.applied() > local.intent {
        catalogue.partition_of_log(local.log)
    } else {
        None
    };
    if mutants::is(Mutant::DeletedOnIntent) {
        return deleted || partition.is_some_and(|known| !known.intended.contains(&local.replica));
    }
    deleted || partition.is_some_and(|known| !known.holders.contains(&local.replica))
}

#[cfg(test)]
mod tests;
