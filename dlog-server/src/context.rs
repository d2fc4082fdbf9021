//! The state that the services of a running node share.

use crate::clock::Clock;
use crate::clock::agreement::ClockAgreement;
use crate::config::NodeConfig;
use crate::gate::Gate;
use crate::grouped_log::GroupedLog;
use crate::groups::Groups;
use crate::memory::Memory;
use crate::metadata::group_zero::GroupZero;
use crate::metadata::producer_ids::ProducerIds;
use crate::metrics::Metrics;
use crate::peer::pool::PeerPool;
use crate::peer::presence::Presence;
use crate::replicas::{ReplicaHandle, Replicas};
use crate::service::look::Looks;
use crate::shard::ShardHandle;
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_core::{LogId, NodeId};
use dlog_replication::Catalogue;
use dlog_storage::Identity;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::sync::watch;

/// The shared state of one node. Services share it as `Arc<NodeContext>`. A process may run several
/// nodes, and so have several contexts. Clones share all mutable state.
#[derive(Clone)]
pub struct NodeContext {
    /// The settings, fixed at start.
    pub config: NodeConfig,
    /// This node's identity; fixed once the cluster is formed.
    pub identity: Identity,
    /// The process's monotonic clock.
    pub clock: Clock,
    /// Says whether retention by age may use the wall clock.
    pub clock_agreement: Arc<ClockAgreement>,
    /// The handles of the shards, by number.
    pub shards: Vec<ShardHandle>,
    /// This node's replicas.
    pub replicas: Arc<Replicas>,
    /// The catalogue as last applied here. Other nodes may be ahead.
    pub catalogue: watch::Receiver<Arc<Catalogue>>,
    /// Applies commands to the catalogue, from any node.
    pub group_zero: GroupZero,
    /// Decides who gets in, and what they may do.
    pub gate: Arc<Gate>,
    /// The coordinators of consumer groups on this node.
    pub groups: Arc<Groups>,
    /// The producer ids that the node has allocated and not yet assigned.
    pub producer_ids: Arc<ProducerIds>,
    /// Unary calls to other nodes.
    pub peers: Arc<PeerPool>,
    /// The peers that have a stream open to this node.
    pub presence: Arc<Presence>,
    /// The memory that clients may use.
    pub memory: Arc<Memory>,
    /// The node's counters.
    pub metrics: Arc<Metrics>,
    /// The reports of all nodes that callers share.
    pub looks: Arc<Looks>,
    /// Groups log lines that concern many partitions.
    pub grouped_log: Arc<GroupedLog>,
    /// Set when the node begins to stop. It then accepts no new requests.
    pub stopping: Arc<AtomicBool>,
    /// The number of the client's listener, from 0. The client gets the addresses that belong to
    /// it.
    pub listener: usize,
}

impl NodeContext {
    /// The same context for clients of another listener.
    pub fn at_listener(&self, listener: usize) -> NodeContext {
        NodeContext { listener, ..self.clone() }
    }

    /// This node's id.
    pub fn node_id(&self) -> NodeId {
        self.identity.node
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
        self.replicas.get(log).ok_or_else(|| {
            ErrorDetail::rejected(
                ErrorCode::NotLeader,
                Stage::Service,
                "this node has no replica of the partition; ask for its leader again",
            )
            .with_node(&self.config.name)
        })
    }

    /// Adds this node's name and the leader's address to an error before it is sent to a client.
    pub fn complete_error(&self, mut error: ErrorDetail) -> ErrorDetail {
        if error.node.is_none() {
            error.node = Some(self.config.name.clone());
        }
        // An error from another node has the address for that node's first listener, so replace it.
        if let Some(address) = error.leader.and_then(|leader| self.client_address(leader)) {
            error.leader_address = Some(address);
        }
        error
    }

    /// The address of a node for clients of this listener; `None` until the node has registered.
    pub fn client_address(&self, node: NodeId) -> Option<String> {
        let catalogue = self.catalogue();
        let address = catalogue.node(node)?.client_address_at(self.listener);
        (!address.is_empty()).then(|| address.to_string())
    }
}
