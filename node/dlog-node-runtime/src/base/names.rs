//! [`Names`]: the names of nodes and partitions in log messages.

use dlog_core::{LogId, NodeId};
use dlog_replication::Catalogue;
use std::sync::Arc;
use tokio::sync::watch;

/// Looks names up in this node's current catalogue. Without a catalogue, it returns ids.
#[derive(Clone)]
pub struct Names(watch::Receiver<Arc<Catalogue>>);

impl Names {
    pub fn new(catalogue: watch::Receiver<Arc<Catalogue>>) -> Names {
        Names(catalogue)
    }

    /// A partition, as in `flights/3`.
    pub fn of_log(&self, log: LogId) -> String {
        name_of_log(&self.0.borrow(), log)
    }

    pub fn of_node(&self, node: NodeId) -> String {
        self.0.borrow().node_name(node)
    }
}

impl Default for Names {
    fn default() -> Names {
        Names(watch::channel(Arc::default()).1)
    }
}

/// The name of a log, such as `flights/3`, or its id if the catalogue doesn't know it.
pub fn name_of_log(catalogue: &Catalogue, log: LogId) -> String {
    if log == LogId::GROUP_ZERO {
        return "the metadata group".into();
    }
    let known = catalogue.partition_of_log(log);
    let named =
        known.and_then(|partition| Some((catalogue.topic(partition.topic)?, partition.index)));
    named.map_or_else(|| format!("log {log}"), |(topic, index)| format!("{}/{index}", topic.name))
}
