//! Whether this node may answer clients from its own catalogue, by what its peers have told it.

use super::context::{FIRST_MOMENTS, NodeContext};
use dlog_consensus::ReplicaProgress;
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_core::{LogId, NodeId, ReplicaId};
use dlog_replication::connectivity::{BEHIND_AFTER, Connectivity, PeerState};
use dlog_replication::quorum::majority;
use std::sync::atomic::Ordering;

impl NodeContext {
    /// What this node tells its peers.
    pub(crate) fn own_state(&self) -> PeerState {
        let mut reaches = self.links.connected();
        reaches.insert(self.node_id());
        let leader =
            self.replicas.get(LogId::GROUP_ZERO).and_then(|replica| replica.progress().leader);
        let mut leaders = self.links.leaders();
        if self.leaderships.leads_partitions.load(Ordering::Relaxed) {
            leaders.insert(self.node_id());
        }
        PeerState {
            catalogue: self.catalogue().applied(),
            metadata_leader: leader.map(ReplicaId::node).filter(|leader| reaches.contains(leader)),
            reaches,
            // So leaders of the release before transfer nothing to a node that would refuse it.
            is_behind: self.links.is_behind() || self.catalogue().needs_migration(),
            leaders,
            checks: self.own_checks(),
        }
    }

    pub(crate) fn connectivity(&self) -> Connectivity {
        let nodes = self.catalogue().nodes().map(|info| info.node).collect();
        Connectivity {
            node: self.node_id(),
            own: self.own_state(),
            peers: self.links.peer_states(),
            nodes,
        }
    }

    /// Whether a peer says that its catalogue has stayed behind.
    pub fn is_peer_behind(&self, node: NodeId) -> bool {
        self.links.is_peer_behind(node)
    }

    /// Whether a replica leads, or has a leader to which this node is connected. Otherwise it may
    /// lack any number of records.
    pub fn reaches_leader(&self, progress: &ReplicaProgress) -> bool {
        let leader = progress.leader.map(ReplicaId::node);
        leader.is_some_and(|node| node == self.node_id() || self.links.round_trip(node).is_some())
    }

    /// Whether this node's catalogue may lack changes that were made seconds ago.
    pub fn may_be_outdated(&self) -> bool {
        self.links.is_behind() || self.is_cut_off()
    }

    /// Whether the others may be going on without this node. That also holds if their ports refuse
    /// connections, since a firewall's reject looks like an ended process.
    pub fn is_cut_off(&self) -> bool {
        let knows_cluster = !self.catalogue().metadata_voters().intended.is_empty();
        knows_cluster
            && self.running_since.elapsed() >= FIRST_MOMENTS
            && self.connectivity().is_in_minority()
    }

    /// Whether so many of group 0's voters refuse connections that no majority seems to be left.
    pub fn majority_has_ended(&self) -> bool {
        let catalogue = self.catalogue();
        let voters = &catalogue.metadata_voters().intended;
        !voters.is_empty()
            && voters.iter().filter(|node| !self.links.has_ended(**node)).count()
                < majority(voters.len())
    }

    /// Waits until the catalogue has every change that a peer has told of. It sends no message, so
    /// it also works while group 0 has no majority.
    ///
    /// # Errors
    /// `unavailable` if the node is behind. The error names a node that isn't.
    pub async fn until_current(&self) -> Result<(), ErrorDetail> {
        if self.links.is_behind() {
            return Err(self.behind());
        }
        let newest = self.links.newest_catalogue();
        if self.catalogue.borrow().applied() >= newest || self.has_forked() {
            return Ok(());
        }
        let mut catalogue = self.catalogue.clone();
        match tokio::time::timeout(
            BEHIND_AFTER,
            catalogue.wait_for(|known| known.applied() >= newest),
        )
        .await
        {
            Ok(Ok(_)) => Ok(()),
            _ => Err(self.behind()),
        }
    }

    /// Fails at once where a request for group 0 could only time out, so that the client asks
    /// another node.
    pub(crate) fn check_reaches_metadata(&self) -> Result<(), ErrorDetail> {
        if self.links.is_behind() {
            return Err(self.behind());
        }
        if self.is_cut_off() {
            let text = "this node reaches no majority of the metadata group; ask another node, or \
                        see `dlog cluster health`";
            return Err(ErrorDetail::rejected(ErrorCode::Unavailable, Stage::Service, text));
        }
        Ok(())
    }

    /// Nobody catches up with the other side of a fork.
    pub(crate) fn has_forked(&self) -> bool {
        self.replicas.get(LogId::GROUP_ZERO).is_some_and(|replica| replica.fork.get().is_some())
    }

    fn behind(&self) -> ErrorDetail {
        let text = "this node's cluster metadata is out of date; ask another node, or see `dlog \
                    cluster health`";
        let error = ErrorDetail::rejected(ErrorCode::Unavailable, Stage::Service, text);
        ErrorDetail { leader: self.connectivity().best_peer(), ..error }
    }
}
