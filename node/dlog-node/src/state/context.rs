//! The state that the services of a running node share.

use crate::state::coordinator_states::States;
use crate::state::coordinators::Coordinators;
use crate::state::group_zero::GroupZero;
use crate::state::ids::Ids;
use crate::state::producer_ids::ProducerIds;
use crate::state::snapshot::SharedSnapshot;
use crate::state::tables::Tables;
use dlog_consensus::{PeerStatus, Role};
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_core::{LogId, NodeId, Offset, Term};
use dlog_memory::Memory;
use dlog_metrics::Metrics;
use dlog_node_runtime::auth::Auth;
use dlog_node_runtime::base::clock::Clock;
use dlog_node_runtime::base::clock::agreement::ClockAgreement;
use dlog_node_runtime::base::config::NodeConfig;
use dlog_node_runtime::base::errors::not_leader;
use dlog_node_runtime::base::grouped_log::GroupedLog;
use dlog_node_runtime::peer::links::LinkWatch;
use dlog_node_runtime::peer::pool::PeerPool;
use dlog_node_runtime::peer::presence::Presence;
use dlog_node_runtime::shard::replicas::{ReplicaHandle, ReplicaProgress, Replicas};
use dlog_node_runtime::shard::{ShardHandle, shard_of};
use dlog_protocol::{status, v1};
use dlog_replication::Catalogue;
use dlog_replication::catalogue::NodeInfo;
use dlog_storage::{ClusterId, Identity};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use tokio::sync::watch;

/// A node that has started has met its peers within this time, if they are up.
pub(crate) const FIRST_MOMENTS: Duration = Duration::from_secs(5);

/// The shared state of one node. Services share it as `Arc<NodeContext>`. A process may run several
/// nodes, and so have several contexts. Clones share all mutable state.
#[derive(Clone)]
pub struct NodeContext {
    /// The settings, fixed at start.
    pub(crate) config: NodeConfig,
    /// This node's identity; fixed once the cluster is formed.
    pub(crate) identity: Identity,
    /// The process's monotonic clock.
    pub(crate) clock: Clock,
    /// Says whether retention by age may use the wall clock.
    pub(crate) clock_agreement: Arc<ClockAgreement>,
    /// The handles of the shards, by number.
    pub(crate) shards: Vec<ShardHandle>,
    /// This node's replicas.
    pub(crate) replicas: Arc<Replicas>,
    /// The catalogue as last applied here. Other nodes may be ahead.
    pub(crate) catalogue: watch::Receiver<Arc<Catalogue>>,
    /// Applies commands to the catalogue, from any node.
    pub(crate) group_zero: GroupZero,
    /// Authentication and authorization.
    pub(crate) auth: Arc<Auth>,
    /// The stored states of this node's replicas of the coordinators' logs.
    pub(crate) coordinator_states: States,
    pub(crate) coordinators: Arc<dyn Coordinators>,
    /// The producer ids that the node has allocated and not yet assigned.
    pub(crate) producer_ids: Arc<ProducerIds>,
    /// The unique ids that the node gives to clients.
    pub(crate) ids: Arc<Ids>,
    pub(crate) tables: Arc<Tables>,
    pub(crate) oversized: Arc<super::oversized::Oversized>,
    pub(crate) leaderships: Arc<super::leaderships::Leaderships>,
    /// Held while a request makes partitions that could fill a node.
    pub(crate) placing: Arc<tokio::sync::Mutex<()>>,
    pub(crate) lost_nodes: Arc<super::lost_nodes::LostNodes>,
    /// When a consumer of this node's rack last fetched from a follower here.
    pub(crate) rack_read_at: Arc<std::sync::Mutex<Option<std::time::Instant>>>,
    /// Unary calls to other nodes.
    pub(crate) peers: Arc<PeerPool>,
    /// The peers that have a stream open to this node.
    pub(crate) presence: Arc<Presence>,
    pub(crate) links: Arc<LinkWatch>,
    /// When the node had recovered its directory, and began to meet its peers.
    pub(crate) running_since: Instant,
    /// True once the catalogue here has this start's registration.
    pub(crate) registered: watch::Receiver<bool>,
    /// The memory that clients may use.
    pub(crate) memory: Arc<Memory>,
    pub(crate) metrics: Arc<Metrics>,
    /// The reports of all nodes that callers share.
    pub(crate) shared_snapshot: Arc<SharedSnapshot>,
    /// Groups log lines that concern many partitions.
    pub(crate) grouped_log: Arc<GroupedLog>,
    /// Set when the node begins to stop. It then accepts no new requests.
    pub(crate) stopping: Arc<AtomicBool>,
    /// The number of the client's listener, from 0. The client gets the addresses that belong to
    /// it.
    pub(crate) listener: usize,
    /// Set once the topics of `--create-topics` exist.
    pub(crate) has_declared_topics: Arc<AtomicBool>,
}

impl NodeContext {
    /// The topics of `--create-topics` that don't exist yet. It is empty once the node is ready,
    /// even if a user then deletes one of them.
    pub fn missing_topics(&self) -> Vec<dlog_core::TopicName> {
        if self.has_declared_topics.load(Ordering::Acquire) {
            return Vec::new();
        }
        let catalogue = self.catalogue();
        self.config
            .create_topics
            .keys()
            .filter(|name| catalogue.topic_by_name(name.as_str()).is_none())
            .cloned()
            .collect()
    }

    /// What to subtract from a count of records, because recoveries have skipped these offsets.
    /// The compacted part needs no correction, since its count is exact.
    pub(crate) fn skipped_in(
        &self,
        handle: &ReplicaHandle,
        offsets: std::ops::Range<Offset>,
    ) -> u64 {
        let offsets =
            offsets.start.max(handle.compacted().to).max(handle.log_start()).0..offsets.end.0;
        self.catalogue()
            .partition_of_log(handle.log)
            .map_or(0, |partition| partition.gaps.count_in(offsets))
    }

    /// The same context for clients of another listener.
    pub fn at_listener(&self, listener: usize) -> NodeContext {
        NodeContext { listener, ..self.clone() }
    }

    pub fn node_id(&self) -> NodeId {
        self.identity.node
    }

    pub fn cluster_id(&self) -> ClusterId {
        self.identity.cluster
    }

    pub fn config(&self) -> &NodeConfig {
        &self.config
    }

    /// The number of the listener whose clients use this context, from 0.
    pub fn listener(&self) -> usize {
        self.listener
    }

    pub fn clock(&self) -> Clock {
        self.clock
    }

    pub fn auth(&self) -> &Arc<Auth> {
        &self.auth
    }

    pub fn peers(&self) -> &Arc<PeerPool> {
        &self.peers
    }

    pub fn replicas(&self) -> &Arc<Replicas> {
        &self.replicas
    }

    pub fn coordinator_states(&self) -> &States {
        &self.coordinator_states
    }

    /// The catalogue, and each later one.
    pub fn watch_catalogue(&self) -> watch::Receiver<Arc<Catalogue>> {
        self.catalogue.clone()
    }

    /// Checks the cluster id in the request of another node.
    ///
    /// # Errors
    /// `wrong_cluster`.
    pub fn check_cluster(&self, cluster: &[u8]) -> Result<(), ErrorDetail> {
        if cluster == self.identity.cluster.0 {
            return Ok(());
        }
        let text = "the call comes from a node of another cluster";
        Err(ErrorDetail::rejected(ErrorCode::WrongCluster, Stage::Connection, text))
    }

    pub fn memory(&self) -> &Arc<Memory> {
        &self.memory
    }

    pub fn metrics(&self) -> &Metrics {
        &self.metrics
    }

    /// Whether a warning with this text is due in the log, and how often it has occurred since the
    /// last one.
    pub fn warns(&self, text: &str) -> Option<u64> {
        self.grouped_log.warns(text)
    }

    /// The name of a partition in log messages.
    pub fn name_of_log(&self, log: LogId) -> String {
        self.replicas.names.of_log(log)
    }

    /// Whether another node has a stream of messages open to this one, or only their link is cut.
    /// Just after a start, a peer that wasn't heard yet isn't known to be down.
    pub fn may_be_up(&self, node: NodeId) -> bool {
        let is_expected = || {
            self.running_since.elapsed() < FIRST_MOMENTS
                || self.peers.book().connection(node).is_some()
        };
        self.presence.has(node)
            || (self.presence.absent_for(node).is_none() && is_expected())
            || self.links.cut().contains(&node)
    }

    /// The catalogue as of now.
    pub fn catalogue(&self) -> Arc<Catalogue> {
        Arc::clone(&self.catalogue.borrow())
    }

    /// Whether the node is shutting down.
    pub fn is_stopping(&self) -> bool {
        self.stopping.load(Ordering::Acquire)
    }

    /// The replica of `log` on this node.
    ///
    /// # Errors
    /// `not_leader` if this node has no replica of `log`.
    pub fn replica(&self, log: LogId) -> Result<Arc<ReplicaHandle>, ErrorDetail> {
        let text = match self.replicas.get(log) {
            Some(handle) if !handle.progress().is_stopped => return Ok(handle),
            Some(_) => {
                "this node's replica of the partition is damaged, and can't start; see `dlog \
                 cluster health`"
            }
            None => "this node has no replica of the partition; ask for its leader again",
        };
        Err(ErrorDetail::rejected(ErrorCode::NotLeader, Stage::Service, text)
            .with_node(&self.config.name))
    }

    /// The replica of `log` on this node, if there is one.
    pub fn find_replica(&self, log: LogId) -> Option<Arc<ReplicaHandle>> {
        self.replicas.get(log)
    }

    /// The members as the leader of this term saw them within the last second.
    pub(crate) fn peers_of(&self, handle: &ReplicaHandle, term: Term) -> Option<Vec<PeerStatus>> {
        let statuses = self.shards[shard_of(handle.replica, self.shards.len())]
            .status
            .lock()
            .expect("no holder panics");
        let status = statuses
            .get(&handle.replica)
            .filter(|status| status.term == term && !status.peers.is_empty());
        status.map(|status| status.peers.clone())
    }

    /// The nodes of a log's voters, as its replica here knew them within the last second.
    pub(crate) fn voters_of(&self, handle: &ReplicaHandle) -> Option<Vec<NodeId>> {
        let statuses = self.shards[shard_of(handle.replica, self.shards.len())]
            .status
            .lock()
            .expect("no holder panics");
        Some(
            statuses
                .get(&handle.replica)?
                .membership
                .voters
                .iter()
                .map(|voter| voter.node())
                .collect(),
        )
    }

    /// All replicas on this node.
    pub fn all_replicas(&self) -> Vec<Arc<ReplicaHandle>> {
        self.replicas.all()
    }

    /// The replica of `log` on this node, if it leads.
    ///
    /// # Errors
    /// `not_leader` or `no_leader`, both retryable.
    pub fn leading_replica(
        &self,
        log: LogId,
    ) -> Result<(Arc<ReplicaHandle>, ReplicaProgress), ErrorDetail> {
        let handle = self.replica(log)?;
        let progress = handle.progress();
        match progress.role {
            Role::Leader => Ok((handle, progress)),
            _ => Err(not_leader(self.node_id(), &progress)),
        }
    }

    /// Counts an error that a client gets, and completes it.
    pub fn error_for_client(&self, error: ErrorDetail) -> ErrorDetail {
        self.metrics.error(error.code);
        self.complete_error(error)
    }

    /// As [`NodeContext::error_for_client`], for the error of one part of an answer.
    pub fn error_message(&self, error: ErrorDetail) -> v1::ErrorDetail {
        status::to_message(&self.error_for_client(error))
    }

    /// Adds this node's name and the leader's address to an error before it is sent to a client.
    pub(crate) fn complete_error(&self, mut error: ErrorDetail) -> ErrorDetail {
        if error.node.is_none() {
            error.node = Some(self.config.name.clone());
        }
        // An error from another node has the address for that node's first listener, so replace it.
        if let Some(address) = error.leader.and_then(|leader| self.client_address(leader)) {
            error.leader_address = Some(address);
        }
        error
    }

    pub fn clock_agreement(&self) -> &Arc<ClockAgreement> {
        &self.clock_agreement
    }

    /// Whether an entry is of this node, but from before its start. Registering a new address takes
    /// a moment, and a majority.
    pub(crate) fn may_have_moved(&self, info: &NodeInfo) -> bool {
        info.node == self.node_id() && info.boot < self.identity.boot.number
    }

    /// The address of a node for clients of this listener; `None` until the node has registered.
    pub fn client_address(&self, node: NodeId) -> Option<String> {
        let catalogue = self.catalogue();
        let info = catalogue.node(node).filter(|info| !info.client_address.is_empty())?;
        let own =
            if self.may_have_moved(info) { self.config.clients.get(self.listener) } else { None };
        Some(
            own.map_or(info.client_address_at(self.listener), |own| own.advertise.as_str())
                .to_string(),
        )
    }
}
