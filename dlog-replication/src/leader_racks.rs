//! [`LeaderRacks`]: the racks in which a log should be led, by the setting `leader.racks`.

use crate::catalogue::{Catalogue, PartitionInfo};
use crate::settings::EMPTY_LIST;
use dlog_core::NodeId;
use std::collections::BTreeMap;

/// Racks in the order of preference. Without any, all nodes are alike.
#[derive(Clone, Copy)]
pub struct LeaderRacks<'a> {
    catalogue: &'a Catalogue,
    list: &'a str,
}

impl<'a> LeaderRacks<'a> {
    /// `list` is a normal text of the setting.
    pub fn new(catalogue: &'a Catalogue, list: Option<&'a str>) -> LeaderRacks<'a> {
        LeaderRacks { catalogue, list: list.filter(|list| *list != EMPTY_LIST).unwrap_or_default() }
    }

    /// Those of the metadata group, of the coordinators, and of topics that have none of their own.
    pub fn of_cluster(catalogue: &'a Catalogue) -> LeaderRacks<'a> {
        LeaderRacks::new(
            catalogue,
            catalogue.replication_settings().and_then(|it| it.leader_racks.as_deref()),
        )
    }

    /// Those of a partition's topic, if it has the setting.
    pub fn own(catalogue: &'a Catalogue, partition: &PartitionInfo) -> Option<LeaderRacks<'a>> {
        let list = catalogue.topic(partition.topic)?.settings.leader_racks()?;
        Some(LeaderRacks::new(catalogue, Some(list)))
    }

    pub fn of(catalogue: &'a Catalogue, partition: &PartitionInfo) -> LeaderRacks<'a> {
        LeaderRacks::own(catalogue, partition).unwrap_or_else(|| LeaderRacks::of_cluster(catalogue))
    }

    /// The racks, separated by commas.
    pub fn as_str(&self) -> &str {
        self.list
    }

    /// The position of a node's rack in the list. Nodes in other racks come last.
    pub fn place(&self, node: NodeId) -> usize {
        let rack = || self.catalogue.node(node)?.rack.as_deref();
        self.names().position(|name| Some(name) == rack()).unwrap_or(usize::MAX)
    }

    /// The places of the nodes in the listed racks.
    pub fn places(&self) -> BTreeMap<NodeId, usize> {
        let all = self.catalogue.nodes().map(|info| (info.node, self.place(info.node)));
        all.filter(|(_, place)| *place != usize::MAX).collect()
    }

    /// Names the racks that have no node. They are allowed, since a zone may join later.
    pub fn note(&self) -> Option<String> {
        let has_node =
            |name: &&str| self.catalogue.nodes().any(|info| info.rack.as_deref() == Some(name));
        let empty = Vec::from_iter(self.names().filter(|name| !has_node(name)));
        (!empty.is_empty()).then(|| format!("no node is in rack {}", empty.join(" or ")))
    }

    fn names(&self) -> impl Iterator<Item = &'a str> + use<'a> {
        self.list.split_terminator(',')
    }
}
