//! Describes the metadata group: its leader, and how far each of its replicas is.

use crate::cluster::report;
use crate::state::context::NodeContext;
use crate::state::view::ClusterView;
use dlog_core::{LogId, LogIndex, NodeId, ReplicaId, Term};
use std::sync::Arc;

/// The metadata group as its leader sees it.
pub struct Quorum {
    pub leader: NodeId,
    pub term: Term,
    pub commit: LogIndex,
    pub voters: Vec<Member>,
    pub learners: Vec<Member>,
}

/// A replica of the metadata group.
pub struct Member {
    pub node: NodeId,
    /// Its commit index, at most the leader's. `None` if its node doesn't answer.
    pub commit: Option<LogIndex>,
    /// Whether it keeps up with the leader.
    pub is_in_sync: bool,
}

/// Asks all nodes. Returns `None` if the group has no leader.
pub async fn quorum(context: &Arc<NodeContext>) -> Option<Quorum> {
    let asked = report::of_node();
    let reports = report::gather(context, &asked).await;
    let view = ClusterView::new(reports, &context.catalogue());
    let leader = view.leader(LogId::GROUP_ZERO)?;
    let member = |id: &u64| {
        let commit = view
            .replica(LogId::GROUP_ZERO, ReplicaId(*id))
            .map(|report| report.commit.min(leader.commit));
        // The leader lists only voters as in sync.
        let is_in_sync = leader.in_sync.contains(id) || commit == Some(leader.commit);
        Member { node: ReplicaId(*id).node(), commit: commit.map(LogIndex), is_in_sync }
    };
    Some(Quorum {
        leader: ReplicaId(leader.replica).node(),
        term: Term(leader.term),
        commit: LogIndex(leader.commit),
        voters: leader.voters.iter().map(member).collect(),
        learners: leader.learners.iter().map(member).collect(),
    })
}
