//! Admits a node to the running cluster. The node gets its id before it has started, and can hold
//! replicas once it has registered.

use super::{DIRECTORY_ID_BYTES, NodeInfo, Nodes, check_address, check_name};
use crate::changes::Changes;
use crate::command::AdmitNode;
use crate::outcome::{Rejection, RejectionCode, shown};
use dlog_core::NodeId;
use dlog_core::limits::NODES_MAX;
use dlog_core::text;

/// The result of a node's request to join.
pub(crate) enum Admission {
    /// The node was admitted before.
    Known(NodeId),
    /// The node can be admitted.
    New(JoiningNode),
}

/// A node that can be admitted.
pub(crate) struct JoiningNode {
    node: NodeId,
    directory: [u8; DIRECTORY_ID_BYTES],
}

impl Nodes {
    /// Checks whether a node can be admitted. Changes nothing.
    pub(crate) fn check_admit(
        &self,
        admit: &AdmitNode,
        founded: bool,
    ) -> Result<Admission, Rejection> {
        let reject = |code, message: String| Err(Rejection::new(code, message));
        if !founded {
            return reject(
                RejectionCode::ClusterConflict,
                "there is no cluster to join yet".to_owned(),
            );
        }
        // The node has no id yet, and the check of the name accepts any.
        check_name(NodeId(1), &admit.name)?;
        check_address("peer", &admit.peer_address)?;
        let Ok(directory) = <[u8; DIRECTORY_ID_BYTES]>::try_from(admit.directory.as_slice()) else {
            return reject(RejectionCode::InvalidNode, "a directory id has 16 bytes".to_owned());
        };
        let name = shown(&admit.name);
        match self.by_name(&admit.name) {
            Some(known) if known.directory == Some(directory) => {
                return Ok(Admission::Known(known.node));
            }
            Some(known) => {
                let message = format!(
                    "the name {name} belongs to node {}, which has another data directory. If that \
                     one is lost for good, `{}` forgets it, and this one can take its place; else \
                     choose another --name",
                    known.node,
                    text::command("dlog node remove", &[&known.name], "--force")
                );
                return reject(RejectionCode::NodeConflict, message);
            }
            None => {}
        }
        if let Some(known) = self.iter().find(|info| info.directory == Some(directory)) {
            let message = format!(
                "the data directory of {name} is that of node {}: start it under that name",
                known.name
            );
            return reject(RejectionCode::NodeConflict, message);
        }
        // The new id is greater than all earlier ones, including those of removed nodes, because
        // replica ids and the peers' tables contain node ids.
        let highest = self.by_id.keys().next_back().map_or(0, |node| node.0);
        match highest.checked_add(1) {
            Some(node) if self.iter().len() < NODES_MAX => {
                let node = NodeId(node);
                self.check_known(node, &admit.name, Some(directory))?;
                Ok(Admission::New(JoiningNode { node, directory }))
            }
            _ => {
                let message = format!(
                    "the cluster has {NODES_MAX} nodes, which is the limit, or its node ids are \
                     used up"
                );
                reject(RejectionCode::LimitReached, message)
            }
        }
    }

    /// Admits a node that passed [`check_admit`](Self::check_admit).
    pub(crate) fn admit(
        &mut self,
        admit: &AdmitNode,
        joining: &JoiningNode,
        changes: &mut Changes,
    ) -> NodeId {
        let mut info = NodeInfo::new(joining.node, &admit.name);
        info.peer_address.clone_from(&admit.peer_address);
        info.directory = Some(joining.directory);
        info.is_awaited = true;
        self.insert(info, changes);
        joining.node
    }
}
