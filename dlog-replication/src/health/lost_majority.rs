//! [`LostMajority`]: one reason for all logs that can't elect a leader until nodes come back.

use super::{NodeReport, Reason, Reasons};
use crate::catalogue::{Catalogue, PartitionInfo, TopicInfo};
use crate::quorum::majority;
use dlog_core::{NodeId, text};
use std::collections::{BTreeMap, BTreeSet};

/// The most topics that the reason names.
const TOPICS_NAMED_MAX: usize = 5;

/// The logs whose majority is on nodes that don't answer.
pub(super) struct LostMajority<'a> {
    catalogue: &'a Catalogue,
    reports: &'a BTreeMap<NodeId, NodeReport>,
    has_metadata_group: bool,
    has_coordinators: bool,
    /// The number of partitions of `topics`.
    partitions: usize,
    topics: BTreeSet<String>,
    /// The nodes of these logs that don't answer, and those that do.
    down: BTreeSet<NodeId>,
    survivors: BTreeSet<NodeId>,
}

impl<'a> LostMajority<'a> {
    /// Begins with the metadata group.
    pub(super) fn new(
        catalogue: &'a Catalogue,
        reports: &'a BTreeMap<NodeId, NodeReport>,
        metadata_has_leader: bool,
    ) -> LostMajority<'a> {
        let (has_metadata_group, has_coordinators, partitions, topics, down, survivors) =
            Default::default();
        let mut lost = LostMajority {
            catalogue,
            reports,
            has_metadata_group,
            has_coordinators,
            partitions,
            topics,
            down,
            survivors,
        };
        let voters = &catalogue.metadata_voters().intended;
        lost.has_metadata_group = !metadata_has_leader && lost.note(voters.clone());
        lost
    }

    /// Adds a partition without a leader if it has lost its majority, and returns whether it has.
    pub(super) fn covers(&mut self, topic: &TopicInfo, partition: &PartitionInfo) -> bool {
        let nodes = Vec::from_iter(partition.intended.iter().map(|replica| replica.node()));
        // A topic with one replica on a node that is down is no reason to give up the cluster.
        let has_survivor = nodes.iter().any(|node| self.answers(*node));
        if !(has_survivor || self.has_metadata_group) || !self.note(nodes) {
            return false;
        }
        if topic.name.is_reserved() {
            self.has_coordinators = true;
        } else {
            self.partitions += 1;
            self.topics.insert(topic.name.to_string());
        }
        true
    }

    /// Adds the reason, if any log has lost its majority.
    pub(super) fn add_to(self, reasons: &mut Reasons) {
        if self.down.is_empty() {
            return;
        }
        let down =
            Vec::from_iter(self.down.iter().map(|node| self.catalogue.node_name(*node))).join(", ");
        let detail =
            format!("without {down}, there is no majority for {}", self.logs().join(", nor for "));
        let mut next = format!("start {down} again, or repair the network");
        // A node that doesn't vote has the catalogue too.
        let mut answering = self.reports.keys().filter(|node| self.answers(**node));
        if let Some(survivor) = self.survivors.first().or_else(|| answering.next()) {
            let node = text::flag("--node", &self.catalogue.node_name(*survivor));
            next += &format!(
                "; if the data is lost for good, stop the survivors and see `dlog recover --help`, \
                 or save what each survivor has: dlog cluster backup DIR {node}"
            );
        }
        reasons.add(Reason::new("majority_lost", "cluster", detail, next));
    }

    fn answers(&self, node: NodeId) -> bool {
        self.reports.get(&node).is_some_and(|report| report.alive)
    }

    /// Notes the nodes of a log if too few of them answer, and returns whether that is so.
    fn note(&mut self, nodes: Vec<NodeId>) -> bool {
        let (up, down): (Vec<NodeId>, Vec<NodeId>) =
            nodes.iter().partition(|node| self.answers(**node));
        let is_lost = !down.is_empty() && up.len() < majority(nodes.len());
        if is_lost {
            self.survivors.extend(up);
            self.down.extend(down);
        }
        is_lost
    }

    /// The logs in words.
    fn logs(&self) -> Vec<String> {
        let mut logs = Vec::new();
        if self.partitions > 0 {
            let named =
                Vec::from_iter(self.topics.iter().take(TOPICS_NAMED_MAX).map(String::as_str))
                    .join(", ");
            let more = if self.topics.len() > TOPICS_NAMED_MAX { " and more topics" } else { "" };
            let noun = if self.partitions == 1 { "partition" } else { "partitions" };
            logs.push(format!("{} {noun} of {named}{more}", self.partitions));
        }
        logs.extend(self.has_coordinators.then(|| "consumer groups and transactions".to_owned()));
        logs.extend(self.has_metadata_group.then(|| "the metadata group".to_owned()));
        logs
    }
}
