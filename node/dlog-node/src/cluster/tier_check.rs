//! Checks that all nodes can use the object store, and that it is the same one.
//!
//! Every node writes a probe, lists the probes of all, and deletes its own. No node's store counts
//! as the right one, so the result doesn't depend on which node is asked.

mod probe;

pub use probe::{probe, remote};

use crate::state::context::NodeContext;
use dlog_core::NodeId;
use dlog_node_runtime::base::random::random_seed;
use dlog_protocol::v1::{ProbeStep, ProbeTierRequest, TierCheck};
use dlog_tier::StoreError;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;

/// For each node, the nodes whose probes it has listed.
type Seen = BTreeMap<NodeId, BTreeSet<NodeId>>;

/// The longest wait for the store. Clients give up after 10 s, and should learn the cause before.
pub const STORE_TIMEOUT: Duration = Duration::from_secs(4);
/// The longest wait for another node that waits for the store.
pub const PEER_TIMEOUT: Duration = Duration::from_secs(5);

/// Waits at most [`STORE_TIMEOUT`] for requests to the store. The error continues a sentence that
/// begins with the node.
pub async fn in_time<T>(
    requests: impl Future<Output = Result<T, StoreError>>,
) -> Result<T, String> {
    match tokio::time::timeout(STORE_TIMEOUT, requests).await {
        Ok(done) => done.map_err(|error| format!("can't use the store: {error}")),
        Err(_) => Err(format!("got no answer from the store within {STORE_TIMEOUT:?}")),
    }
}

pub struct Checked {
    /// By name.
    pub nodes: Vec<TierCheck>,
    /// A node whose store works, but isn't that of the others.
    pub outsider: Option<TierCheck>,
}

/// Checks the store on every node.
pub async fn run(context: &Arc<NodeContext>) -> Checked {
    run_for(context, false).await
}

/// As [`run`]. A new store needn't have the cluster's mark.
pub async fn run_for(context: &Arc<NodeContext>, is_new_store: bool) -> Checked {
    let check = Check {
        context: Arc::clone(context),
        id: random_seed(),
        is_new_store,
        errors: BTreeMap::new(),
    };
    // A task of its own deletes the probes also if the caller goes away.
    match tokio::spawn(check.run()).await {
        Ok(checked) => checked,
        // Only a runtime that shuts down cancels a task, and it then drops this one too.
        Err(_) => std::future::pending().await,
    }
}

struct Check {
    context: Arc<NodeContext>,
    id: u64,
    is_new_store: bool,
    /// The first error of each node. It continues a sentence that begins with the node.
    errors: BTreeMap<NodeId, String>,
}

impl Check {
    async fn run(mut self) -> Checked {
        let catalogue = self.context.catalogue();
        let writers =
            self.step(ProbeStep::Write, catalogue.nodes().map(|info| info.node).collect()).await;
        let writers = Vec::from_iter(writers.into_keys());
        let seen = self.step(ProbeStep::List, writers.clone()).await;
        let outsiders = outsiders(&seen);
        let first = outsiders.first().map(|(node, _)| catalogue.node_name(*node));
        for (node, unseen) in outsiders {
            let unseen = Vec::from_iter(unseen.into_iter().map(|other| catalogue.node_name(other)))
                .join(", ");
            let error = format!(
                "uses another store: it doesn't find the probes of {unseen}; give all nodes the \
                 same bucket and prefix, or check that the folder is mounted"
            );
            self.errors.insert(node, error);
        }
        self.step(ProbeStep::Delete, writers).await;
        let mut nodes = Vec::from_iter(catalogue.nodes().map(|info| TierCheck {
            node: info.name.clone(),
            error: self.errors.get(&info.node).map(|error| format!("node {} {error}", info.name)),
        }));
        nodes.sort_by(|a, b| a.node.cmp(&b.node));
        Checked {
            outsider: nodes.iter().find(|check| Some(&check.node) == first.as_ref()).cloned(),
            nodes,
        }
    }

    /// Runs a step on these nodes at the same time. Returns the nodes on which it succeeded.
    async fn step(&mut self, step: ProbeStep, nodes: Vec<NodeId>) -> Seen {
        let request = ProbeTierRequest {
            check: self.id,
            step: step.into(),
            is_new_store: self.is_new_store,
            ..ProbeTierRequest::default()
        };
        let mut asked = JoinSet::new();
        for node in nodes {
            let context = Arc::clone(&self.context);
            let request = request.clone();
            asked.spawn(async move { (node, ask(&context, node, request).await) });
        }
        let mut seen = Seen::new();
        while let Some(Ok((node, answer))) = asked.join_next().await {
            match answer {
                Ok(others) => {
                    seen.insert(node, others);
                }
                Err(error) => {
                    self.errors.entry(node).or_insert(error);
                }
            }
        }
        seen
    }
}

async fn ask(
    context: &NodeContext,
    node: NodeId,
    request: ProbeTierRequest,
) -> Result<BTreeSet<NodeId>, String> {
    let answer = if node == context.node_id() {
        probe(context, &request).await
    } else {
        let answer = context.peers.probe_tier(node, request, PEER_TIMEOUT).await;
        answer.map_err(|_| "does not answer: start it, or see `dlog cluster health`")?
    };
    match answer.error {
        Some(error) => Err(error),
        None => Ok(answer.seen.into_iter().map(NodeId).collect()),
    }
}

/// The nodes that don't share the store of the majority, each with the nodes whose probes it
/// misses. Without a majority, these are all nodes.
fn outsiders(seen: &Seen) -> Vec<(NodeId, Vec<NodeId>)> {
    let unseen = |node: &NodeId| {
        Vec::from_iter(seen.keys().copied().filter(|other| !seen[node].contains(other)))
    };
    let sees_most = |node: &NodeId| 2 * unseen(node).len() < seen.len();
    let is_outsider = |node: &&NodeId| !sees_most(node) || unseen(node).iter().any(sees_most);
    seen.keys().filter(is_outsider).map(|node| (*node, unseen(node))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Takes what nodes 1, 2, … have listed.
    fn blamed(listings: &[&[u32]]) -> Vec<u32> {
        let listings = listings.iter().map(|listing| listing.iter().copied().map(NodeId).collect());
        outsiders(&(1..).map(NodeId).zip(listings).collect())
            .into_iter()
            .map(|(node, _)| node.0)
            .collect()
    }

    #[test]
    fn the_minority_is_blamed() {
        assert!(blamed(&[&[1]]).is_empty() && blamed(&[&[1, 2], &[1, 2]]).is_empty());
        assert_eq!(blamed(&[&[1], &[2, 3], &[2, 3]]), [1]);
        assert_eq!(blamed(&[&[1], &[2]]), [1, 2]);
        assert_eq!(blamed(&[&[1], &[2], &[3]]), [1, 2, 3]);
    }

    #[test]
    fn an_incomplete_listing_fails() {
        assert_eq!(blamed(&[&[]]), [1]);
        assert_eq!(blamed(&[&[1, 2, 3], &[1, 2], &[1, 2, 3]]), [2]);
    }
}
