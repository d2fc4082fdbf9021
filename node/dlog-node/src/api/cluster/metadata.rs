//! Returns the catalogue's nodes and topics, and the newest known leader of each partition. For
//! partitions with a replica on this node, the replica knows the leader. For others, the node uses
//! the reports of all nodes, at most [`REPORTS_AGE_MAX`] old.

use super::in_sync::{self, Replication};
use super::status::node_message;
use crate::api::{admin, lookup};
use crate::cluster::report;
use crate::state::context::NodeContext;
use crate::state::view::ClusterView;
use dlog_core::error::ErrorDetail;
use dlog_core::{LogId, NodeId, ReplicaId, Term};
use dlog_node_runtime::auth::{Caller, Operation, Permission};
use dlog_protocol::TopicRef;
use dlog_protocol::v1::{
    MetadataRequest, MetadataResponse, Node, NodeReportRequest, PartitionMetadata, TopicMetadata,
    TopicSelector,
};
use dlog_replication::Catalogue;
use dlog_replication::catalogue::{NodeInfo, PartitionInfo, TopicInfo};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::Instant;

/// The greatest age of the nodes' reports from which leaders are taken. After an election, many
/// clients ask for a leader repeatedly, and share the same reports.
const REPORTS_AGE_MAX: Duration = Duration::from_millis(200);
/// For this long after a node was lost, an answer waits for its successors. Two voters campaign in
/// that time.
const FAILOVER_WAIT: Duration = Duration::from_millis(500);
const FAILOVER_CHECK_EVERY: Duration = Duration::from_millis(10);
/// The most topics in a request that is sure to be small.
const FEW_TOPICS: usize = 16;

/// Whether a metadata request with this many topics may describe most of the cluster. A request
/// without any asks for all.
pub fn may_describe_all(topics: usize) -> bool {
    !(1..=FEW_TOPICS).contains(&topics)
}

/// The answers to metadata requests.
pub struct Metadata {
    context: Arc<NodeContext>,
    /// The last round of reports and when it was begun. The lock is held during a round, and later
    /// callers share its result.
    reports: Mutex<Option<(Instant, Arc<ClusterView>)>>,
    in_sync: in_sync::Answers,
}

impl Metadata {
    pub fn new(context: Arc<NodeContext>) -> Metadata {
        Metadata { context, reports: Mutex::default(), in_sync: in_sync::Answers::default() }
    }

    /// Answers one request.
    ///
    /// # Errors
    /// An invalid topic; `unavailable` from a node that is behind; with `fresh`, the errors of
    /// group 0; with `create_missing`, the rejection of a topic.
    pub async fn answer(
        &self,
        caller: &Caller,
        request: MetadataRequest,
    ) -> Result<MetadataResponse, ErrorDetail> {
        let wanted: Vec<TopicRef> = request
            .topics
            .into_iter()
            .map(|selector| TopicRef::try_from(Some(selector)))
            .collect::<Result<_, _>>()?;
        for topic in &wanted {
            if let TopicRef::Name(name) = topic {
                caller.may(Permission::topic(Operation::Describe, name.as_str()))?;
            }
        }
        // The nodes alone are always told, since a client may need them to find another one.
        if request.all_topics || !wanted.is_empty() {
            self.context.until_current().await?;
        }
        if request.fresh {
            self.catch_up(Instant::now()).await?;
        }
        if request.create_missing && self.context.config.auto_create_topics.is_some() {
            self.create_missing(caller, &wanted).await?;
        }
        let catalogue = self.context.catalogue();
        let mut found: Vec<&TopicInfo> = Vec::new();
        let mut unknown_topics: Vec<TopicSelector> = Vec::new();
        for topic in &wanted {
            match lookup::topic(&catalogue, topic) {
                Ok(info) if caller.sees_topic(info.name.as_str()) => found.push(info),
                _ => unknown_topics.push(topic.into()),
            }
        }
        if request.all_topics && wanted.is_empty() {
            found =
                catalogue.topics().filter(|info| caller.sees_topic(info.name.as_str())).collect();
        }
        let mut seen = BTreeSet::new();
        found.retain(|info| seen.insert(info.topic));
        let leaders = self.leaders(&catalogue, &found).await;
        Ok(MetadataResponse {
            cluster_id: self.context.identity.cluster.0.to_vec().into(),
            cluster_name: self.context.config.cluster_name.clone(),
            answered_by: self.context.node_id().0,
            nodes: catalogue.nodes().map(|info| self.node(info)).collect(),
            topics: found.iter().map(|info| topic_message(&catalogue, info, &leaders)).collect(),
            unknown_topics,
        })
    }

    /// A node, with the address at which this node knows it to be.
    fn node(&self, info: &NodeInfo) -> Node {
        let client_address = self.context.client_address(info.node).unwrap_or_default();
        Node { client_address, ..node_message(info, self.context.listener) }
    }

    /// Finds the leaders of some topics' partitions. Other nodes are asked only if this one has no
    /// replica of some partition.
    pub async fn leaders(&self, catalogue: &Catalogue, topics: &[&TopicInfo]) -> Leaders<'_> {
        let mut partitions = topics.iter().flat_map(|info| catalogue.partitions_of(info.topic));
        let view = if partitions.all(|partition| self.own_hint(partition.log).is_some()) {
            Arc::default()
        } else {
            self.reports().await
        };
        Leaders { metadata: self, view }
    }

    /// The leader of one log, at a cost that doesn't grow with its topic.
    pub async fn leader_of(&self, log: LogId) -> Option<NodeId> {
        let (node, _) = match self.own_hint(log) {
            Some(own) => own,
            None => Leaders { metadata: self, view: self.reports().await }.of(log)?,
        };
        Some(node)
    }

    /// As [`Metadata::leaders`], but waits for the elections after a node was just lost. A Kafka
    /// client that is told the dead leader, or none, asks again only up to a second later.
    async fn leaders_after_failover(
        &self,
        catalogue: &Catalogue,
        topics: &[&TopicInfo],
    ) -> Leaders<'_> {
        let was_just_lost = |node: &NodeId| {
            self.context.presence.absent_for(*node).is_some_and(|time| time < FAILOVER_WAIT)
        };
        let lost: Vec<NodeId> =
            catalogue.nodes().map(|info| info.node).filter(was_just_lost).collect();
        let deadline = Instant::now() + FAILOVER_WAIT;
        loop {
            let leaders = self.leaders(catalogue, topics).await;
            let has_led = |node: &NodeId| {
                let partitions = topics.iter().flat_map(|info| catalogue.partitions_of(info.topic));
                let mut held = partitions.filter(|partition| partition.replica_on(*node).is_some());
                held.any(|partition| {
                    leaders.of(partition.log).is_none_or(|(leader, _)| leader == *node)
                })
            };
            if Instant::now() >= deadline
                || !lost.iter().any(|node| was_just_lost(node) && has_led(node))
            {
                return leaders;
            }
            tokio::time::sleep(FAILOVER_CHECK_EVERY).await;
        }
    }

    /// The leaders for a Kafka client, with the replicas that are in sync.
    pub async fn replication(
        &self,
        catalogue: &Catalogue,
        topics: &[&TopicInfo],
    ) -> Replication<'_> {
        let leaders = self.leaders_after_failover(catalogue, topics).await;
        let partitions = topics.iter().flat_map(|info| catalogue.partitions_of(info.topic));
        let leading =
            partitions.filter_map(|partition| Some(leaders.of(partition.log)?.0)).collect();
        Replication::gather(&self.context, &self.in_sync, leaders, leading).await
    }

    /// The leader and its term, as this node's own replica of a log knows it.
    pub fn own_hint(&self, log: LogId) -> Option<(NodeId, Term)> {
        let progress = self.context.replicas.get(log)?.progress();
        Some((progress.leader.map(ReplicaId::node)?, progress.term))
    }

    /// The reports of all nodes, at most [`REPORTS_AGE_MAX`] old.
    async fn reports(&self) -> Arc<ClusterView> {
        let mut held = self.reports.lock().await;
        if let Some((at, view)) = &*held
            && at.elapsed() <= REPORTS_AGE_MAX
        {
            return Arc::clone(view);
        }
        let reports = report::gather(&self.context, &NodeReportRequest::default()).await;
        let view = Arc::new(ClusterView::new(reports, &self.context.catalogue()));
        // The age counts from the end of the round, since a round with a node that doesn't answer
        // takes longer than [`REPORTS_AGE_MAX`].
        *held = Some((Instant::now(), Arc::clone(&view)));
        view
    }

    /// Waits until this node's catalogue has every command that was acked before `asked`. Callers
    /// that wait at the same time share one read, and its failure.
    ///
    /// # Errors
    /// Those of group 0.
    pub async fn catch_up(&self, asked: Instant) -> Result<(), ErrorDetail> {
        self.context.check_reaches_metadata()?;
        self.context.replicas.current_catalogue(asked).await.map(drop)
    }

    /// Whether the cluster has this level. A node that is behind catches up before it says no.
    ///
    /// # Errors
    /// Those of group 0.
    pub async fn has_level(&self, level: u32) -> Result<bool, ErrorDetail> {
        if self.context.catalogue().level() < level {
            self.catch_up(Instant::now()).await?;
        }
        Ok(self.context.catalogue().level() >= level)
    }

    /// Creates the topics that don't exist.
    ///
    /// # Errors
    /// The first rejection.
    pub async fn create_missing(
        &self,
        caller: &Caller,
        wanted: &[TopicRef],
    ) -> Result<(), ErrorDetail> {
        let catalogue = self.context.catalogue();
        let missing = wanted.iter().filter_map(|topic| match topic {
            TopicRef::Name(name) if catalogue.topic_by_name(name.as_str()).is_none() => {
                Some(name.clone())
            }
            _ => None,
        });
        let missing = Vec::from_iter(BTreeSet::from_iter(missing));
        admin::create_missing(&self.context, caller, &missing).await
    }
}

/// The leaders of partitions, from one round of reports.
pub struct Leaders<'a> {
    metadata: &'a Metadata,
    view: Arc<ClusterView>,
}

impl Leaders<'_> {
    /// The newest known leader of a log, and its term.
    pub fn of(&self, log: LogId) -> Option<(NodeId, Term)> {
        newest(self.metadata.own_hint(log), self.view.leader_hint(log))
    }
}

fn topic_message(catalogue: &Catalogue, info: &TopicInfo, leaders: &Leaders<'_>) -> TopicMetadata {
    let partition = |partition: &PartitionInfo| {
        let leader = leaders.of(partition.log);
        PartitionMetadata {
            partition: partition.index.0,
            leader: leader.map(|(node, _)| node.0),
            term: leader.map_or(0, |(_, term)| term.0),
            replicas: partition.intended.iter().map(|replica| replica.node().0).collect(),
        }
    };
    TopicMetadata {
        name: info.name.to_string(),
        id: info.topic.0,
        partitions: catalogue.partitions_of(info.topic).map(partition).collect(),
        max_batch_bytes: u32::try_from(info.settings.max_batch_bytes()).unwrap_or(u32::MAX),
        partitioner: info
            .settings
            .partitioner()
            .map_or("", |partitioner| partitioner.name())
            .to_owned(),
    }
}

/// Chooses the answer with the higher term.
fn newest(own: Option<(NodeId, Term)>, reported: Option<(NodeId, Term)>) -> Option<(NodeId, Term)> {
    match (own, reported) {
        (Some(own), Some(reported)) => Some(if reported.1 > own.1 { reported } else { own }),
        (own, reported) => own.or(reported),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_higher_term_is_the_newer_answer() {
        let at = |node, term| Some((NodeId(node), Term(term)));
        assert_eq!(newest(None, None), None);
        assert_eq!(newest(at(1, 3), None), at(1, 3));
        assert_eq!(newest(None, at(2, 3)), at(2, 3));
        assert_eq!(newest(at(1, 3), at(2, 4)), at(2, 4));
        assert_eq!(newest(at(1, 4), at(2, 3)), at(1, 4));
        assert_eq!(newest(at(1, 4), at(2, 4)), at(1, 4), "what a replica here knows is not older");
    }
}
