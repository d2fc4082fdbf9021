//! Batches that a topic's `max.batch.bytes` allows and dlog refuses. The setting reads back as it
//! was given, so only the log and health can tell an operator that records are refused.

use super::context::NodeContext;
use dlog_core::TopicId;
use dlog_replication::catalogue::TopicInfo;
use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::{Duration, Instant};

/// A refusal in the night is still shown in the morning.
const KEPT_FOR: Duration = Duration::from_secs(24 * 3600);

#[derive(Default)]
pub struct Oversized(Mutex<BTreeMap<TopicId, Refusals>>);

/// Those of one topic on this node.
#[derive(Clone, Copy)]
pub struct Refusals {
    pub count: u64,
    pub largest_bytes: u64,
    last: Instant,
}

impl Oversized {
    pub fn recent(&self) -> BTreeMap<TopicId, Refusals> {
        let mut all = self.0.lock().expect("no holder panics");
        all.retain(|_, refusals| refusals.last.elapsed() < KEPT_FOR);
        all.clone()
    }
}

/// Whether a topic's setting promises room for so many bytes, and the topic has none.
pub fn is_oversized(topic: &TopicInfo, bytes: u64) -> bool {
    topic
        .settings
        .unmet_batch_bytes()
        .is_some_and(|given| bytes <= given && bytes > topic.settings.max_batch_bytes())
}

impl NodeContext {
    /// Takes the size of a refused batch, and records it if the batch is oversized.
    pub(crate) fn note_oversized(&self, topic: &TopicInfo, bytes: usize) {
        let bytes = bytes as u64;
        let last = Instant::now();
        if !is_oversized(topic, bytes) {
            return;
        }
        let text =
            format!("refused a batch for topic {} that its max.batch.bytes allows", topic.name);
        if let Some(times) = self.warns(&text) {
            tracing::warn!(times, bytes, limit = topic.settings.max_batch_bytes(), "{text}");
        }
        let mut all = self.oversized.0.lock().expect("no holder panics");
        let before =
            all.entry(topic.topic).or_insert(Refusals { count: 0, largest_bytes: 0, last });
        *before = Refusals {
            count: before.count + 1,
            largest_bytes: before.largest_bytes.max(bytes),
            last,
        };
    }
}
