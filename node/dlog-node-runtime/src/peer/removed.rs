//! Refuses nodes that were removed from the cluster, and tells them why.

use super::hello::{Admitted, HelloRefusal};
use dlog_core::NodeId;
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_protocol::v1;
use dlog_replication::Catalogue;
use std::sync::Arc;
use tokio::sync::watch;

/// Accepts a peer unless it was removed. The refusal is permanent: the peer's process ends, so that
/// it doesn't wait for a cluster that will never accept it.
///
/// # Errors
/// The error for the node, with the command that brings the machine back.
pub fn refuse(catalogue: &Catalogue, peer: Admitted) -> Result<Admitted, HelloRefusal> {
    let Some(info) = catalogue.removed_nodes().find(|info| info.node == peer.node) else {
        return Ok(peer);
    };
    let text = format!(
        "node {name} (id {id}) was decommissioned or removed: it is no longer a node of this \
         cluster. To use the machine again, start a new node with an empty data directory (dlog \
         serve {named} --data-dir DIR)",
        named = dlog_core::text::flag("--name", &info.name),
        name = info.name,
        id = info.node
    );
    let error = Box::new(ErrorDetail::rejected(ErrorCode::UnknownNode, Stage::Connection, text));
    let start = v1::RefusedStart {
        node_id: peer.node.0,
        boot_number: peer.boot.number,
        boot_value: peer.boot.random,
        removed: true,
    };
    Err(HelloRefusal { error, start: Some(start) })
}

/// Resolves once the catalogue says that a node was removed.
pub async fn seen(mut catalogue: watch::Receiver<Arc<Catalogue>>, node: NodeId) {
    if catalogue.wait_for(|now| now.was_removed(node)).await.is_err() {
        // This node is shutting down, which ends the stream.
        std::future::pending::<()>().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{apply, catalogue};
    use dlog_core::Boot;
    use dlog_replication::{CommandBody, NodeState, SetNodeState};

    #[tokio::test]
    async fn a_removed_node_is_told_that_it_is_one() {
        let mut catalogue = catalogue();
        let peer = Admitted { node: NodeId(3), boot: Boot { number: 4, random: 9 } };
        assert!(refuse(&catalogue, peer).is_ok());
        let (publish, receiver) = watch::channel(Arc::new(catalogue.clone()));
        let state = NodeState::Removed.number();
        apply(
            &mut catalogue,
            CommandBody::SetNodeState(SetNodeState { node: 3, state, from: None, lost: true }),
        );
        let refused = refuse(&catalogue, peer).expect_err("it is gone");
        assert!(refused.error.message.contains("n3 (id 3)"), "{}", refused.error.message);
        assert!(refused.start.is_some_and(|start| start.removed && start.boot_value == 9));
        publish.send_replace(Arc::new(catalogue));
        seen(receiver, NodeId(3)).await;
    }
}
