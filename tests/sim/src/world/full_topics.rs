//! Topics that refuse records when they are full. The bound is lifted when the faults end.

use super::{Event, Phase, World};
use crate::node::Inbound;
use crate::schedule::MICROSECOND;
use dlog_consensus::{SizeLimit, Span};
use dlog_core::{LogIndex, ReplicaId};

impl World {
    /// The bound that a node gives each proposal now.
    pub(super) fn bound(&self) -> SizeLimit {
        match self.options.full_at_bytes {
            None => SizeLimit::default(),
            bytes if self.phase == Phase::Safety => SizeLimit { as_of: LogIndex(1), bytes },
            _ => SizeLimit { as_of: LogIndex(2), bytes: None },
        }
    }

    pub(super) fn measure_later(&mut self, node: usize, replica: ReplicaId, span: Span) {
        let (life, delay) = (self.nodes[node].life, self.random.u64(50..20_000) * MICROSECOND);
        self.schedule.after(delay, Event::Measure { node, life, replica, span });
    }

    pub(super) fn on_measure(&mut self, node: usize, life: u64, replica: ReplicaId, span: Span) {
        let Some(process) = self.nodes[node].process.as_ref().filter(|_| self.is_alive(node, life))
        else {
            return;
        };
        let result = match process.shard.store.readers.get(&replica) {
            Some(reader) => {
                reader.held_bytes(span.from, span.through).map_err(|error| error.to_string())
            }
            None => Err("the replica has no segment".to_owned()),
        };
        self.push(node, Inbound::Measured(replica, span, result));
    }
}
