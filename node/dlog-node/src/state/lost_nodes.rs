//! [`LostNodes`]: the removed nodes that a probe has found running.

use dlog_core::NodeId;
use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::{Duration, Instant};

/// A finding outlasts two probes that fail.
const KEPT_FOR: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LostNodeState {
    /// It was recovered too, so it takes writes without a majority of the old nodes.
    RecoveredApart,
    /// It wasn't recovered, or is too old to tell.
    Running,
}

#[derive(Default)]
pub struct LostNodes(Mutex<BTreeMap<NodeId, (LostNodeState, Instant)>>);

impl LostNodes {
    /// Returns whether that is news.
    pub fn note(&self, node: NodeId, found: LostNodeState) -> bool {
        let before = self.0.lock().expect("no holder panics").insert(node, (found, Instant::now()));
        before.is_none_or(|(known, at)| known != found || at.elapsed() >= KEPT_FOR)
    }

    pub fn recent(&self) -> Vec<(NodeId, LostNodeState)> {
        let mut all = self.0.lock().expect("no holder panics");
        all.retain(|_, (_, at)| at.elapsed() < KEPT_FOR);
        all.iter().map(|(node, (found, _))| (*node, *found)).collect()
    }
}
