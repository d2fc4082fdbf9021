//! Sends clients away from a node that is cut off, or whose catalogue stays behind.
//!
//! Clients ask for metadata on a connection that they have, for as long as it answers. Each needs
//! something else to leave (`docs/developers/decisions/0052-cut-links.md`): a list of brokers
//! without this one, another node as the leader, or the end of the connection.

use super::Broker;
use super::metadata::broker_id;
use super::request::Fault;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::metadata_response::{
    MetadataResponsePartition, MetadataResponseTopic,
};
use kafka_protocol::messages::{ApiKey, BrokerId, MetadataResponse};
use tokio::time::Instant;

/// A connection gets this many answers that point elsewhere. With three replicas, they name both
/// others.
const ANSWERS_MAX: usize = 2;

/// Why this node can't tell a client where the partitions are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trouble {
    CutOff,
    /// Most other nodes refuse connections. They have ended, or a firewall rejects this node.
    Alone,
    Behind,
}

/// A [`Trouble`], and which of the other replicas to name as leaders.
#[derive(Clone, Copy, Debug)]
pub struct Referral {
    pub trouble: Trouble,
    turn: usize,
}

/// The referrals that one connection has got in a row.
#[derive(Debug, Default)]
pub struct Referrals {
    /// Whether the connection had a request while the node was current.
    was_served: bool,
    count: usize,
    turn: usize,
}

impl Referrals {
    /// Call it for each request.
    pub fn note_request(&mut self, broker: &Broker) {
        self.was_served = self.was_served || !broker.context().may_be_outdated();
    }

    /// Call it before a Metadata request is answered. Returns `None` if the node can answer as
    /// usual.
    ///
    /// # Errors
    /// If the client has ignored the earlier referrals, or has better metadata than this node.
    pub async fn next(&mut self, broker: &Broker) -> Result<Option<Referral>, Fault> {
        let trouble = match broker.context().until_current().await {
            // An error for a whole topic would make Java forget its partitions, and its group
            // rebalance. Only a new client needs the list of the other nodes that comes with it.
            Err(_) if self.was_served => {
                return Err(Fault::Later("the node's cluster metadata is out of date"));
            }
            Err(_) => Trouble::Behind,
            Ok(()) if !broker.context().is_cut_off() => {
                self.count = 0;
                return Ok(None);
            }
            Ok(()) if broker.context().majority_has_ended() => Trouble::Alone,
            Ok(()) => Trouble::CutOff,
        };
        // Some clients open a new connection for each request, so the first turn must vary too.
        self.turn = if self.count == 0 {
            broker.context().clock().now().0 as usize >> 20
        } else {
            self.turn + 1
        };
        self.count += 1;
        if self.count > ANSWERS_MAX {
            return Err(Fault::Later("the client must ask another node for metadata"));
        }
        Ok(Some(Referral { trouble, turn: self.turn }))
    }

    /// Call it with the answer. A last survivor keeps the clients whose partitions all have
    /// leaders.
    pub fn note(&mut self, referral: Option<Referral>, answer: &MetadataResponse) {
        let is_led = |topic: &MetadataResponseTopic| {
            topic.error_code == 0 && topic.partitions.iter().all(|it| it.leader_id != BrokerId(-1))
        };
        let is_alone = referral.is_some_and(|referral| referral.trouble == Trouble::Alone);
        if is_alone && !answer.topics.is_empty() && answer.topics.iter().all(is_led) {
            self.count = 0;
        }
    }
}

impl Referral {
    /// Changes an answer so that the client turns to other nodes. A node that may be the last one
    /// tells the truth instead, and only ends the connection later.
    pub fn apply(self, broker: &Broker, answer: &mut MetadataResponse) {
        if self.trouble == Trouble::Alone {
            return;
        }
        let own = broker_id(broker.context().node_id());
        let Some(other) = answer.brokers.iter().map(|node| node.node_id).find(|node| *node != own)
        else {
            return;
        };
        let mut leads = false;
        for partition in answer.topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
            leads |= partition.leader_id == own;
            self.guess_leader(partition);
        }
        if answer.controller_id == own {
            answer.controller_id = other;
        }
        answer.brokers.retain(|node| leads || node.node_id != own);
    }

    /// A wrong node refuses the client's request. The epoch stays unknown, because Java would
    /// ignore the true leader after a higher one, and librdkafka after the same.
    fn guess_leader(self, partition: &mut MetadataResponsePartition) {
        let candidates = &partition.offline_replicas;
        if partition.leader_id == BrokerId(-1) && !candidates.is_empty() {
            (partition.leader_id, partition.error_code) =
                (candidates[self.turn % candidates.len()], 0);
            partition.offline_replicas.clear();
        }
    }
}

/// Whether a request asks for a change of the catalogue. It may find that nothing matches or has to
/// change, and that answer is as binding as a change.
fn changes_catalogue(key: ApiKey) -> bool {
    matches!(
        key,
        ApiKey::CreateTopics
            | ApiKey::CreatePartitions
            | ApiKey::DeleteTopics
            | ApiKey::AlterConfigs
            | ApiKey::IncrementalAlterConfigs
            | ApiKey::CreateAcls
            | ApiKey::DeleteAcls
            | ApiKey::AlterClientQuotas
            | ApiKey::AlterUserScramCredentials
            | ApiKey::AlterPartitionReassignments
            | ApiKey::ElectLeaders
    )
}

/// Lets a request that any node answers from its catalogue wait until that is current. One that
/// asks for a change waits until group 0 has confirmed that.
///
/// # Errors
/// If the node is behind, or gets no confirmation. Few of these requests have an error on which
/// clients ask another node.
pub async fn check_current(broker: &Broker, key: ApiKey) -> Result<(), Fault> {
    if changes_catalogue(key) && broker.context().confirmed_catalogue(Instant::now()).await.is_err()
    {
        return Err(Fault::Later("the node can't confirm its cluster metadata"));
    }
    let reads_catalogue = matches!(
        key,
        ApiKey::FindCoordinator
            | ApiKey::DescribeCluster
            | ApiKey::DescribeConfigs
            | ApiKey::DescribeTopicPartitions
            | ApiKey::DescribeAcls
            | ApiKey::DescribeClientQuotas
            | ApiKey::DescribeUserScramCredentials
            | ApiKey::ListPartitionReassignments
    );
    if reads_catalogue && broker.context().until_current().await.is_err() {
        return Err(Fault::Later("the node's cluster metadata is out of date"));
    }
    Ok(())
}

/// Call it with the error of a request that clients repeat on the same connection.
///
/// # Errors
/// If this node is cut off, and so would never do better.
pub fn check_repeatable(broker: &Broker, error: i16) -> Result<(), Fault> {
    let passing = [
        ResponseError::CoordinatorNotAvailable.code(),
        ResponseError::CoordinatorLoadInProgress.code(),
    ];
    if passing.contains(&error) && broker.context().is_cut_off() {
        return Err(Fault::Later("the node is cut off from the others"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::apis::APIS;

    #[test]
    fn every_request_for_a_change_needs_a_confirmed_catalogue() {
        // Their coordinator or their partition's leader decides, and has its own log confirm that.
        let decided_elsewhere = [
            ApiKey::DeleteGroups,
            ApiKey::DeleteRecords,
            ApiKey::AlterShareGroupOffsets,
            ApiKey::DeleteShareGroupOffsets,
        ];
        for key in APIS.iter().map(|api| api.key) {
            let name = format!("{key:?}");
            let verbs = ["Create", "Delete", "Alter", "Incremental", "Elect", "Update"];
            let is_change = verbs.iter().any(|verb| name.starts_with(verb));
            assert_eq!(
                changes_catalogue(key),
                is_change && !decided_elsewhere.contains(&key),
                "{name}"
            );
        }
    }
}
