//! The options of runs with a forced recovery, before it and after it.

use super::{Fault, Options};

impl Options {
    pub(super) fn lose_nodes(&mut self, random: &mut fastrand::Rng) {
        match random.u8(0..6) {
            0 | 1 => self.move_replicas(random),
            2 => self.compact(random),
            3 => self.tier(random),
            _ => self.transact(random),
        }
        self.nodes = [3, 5][random.usize(0..2)];
        self.topics.iter_mut().for_each(|topic| topic.replicas = topic.replicas.min(3));
        self.faults.retain(|(fault, _)| Fault::LOSSES.iter().all(|(loss, _)| loss != fault));
        (self.safety_ms, self.recoveries, self.core_first) =
            (random.u64(1_500..=5_000), random.u8(1..=2), false);
    }

    /// Only plain producers go on, since the other clients' checks don't allow for a loss.
    pub(crate) fn after_recovery(&self, nodes: usize, random: &mut fastrand::Rng) -> Options {
        Options {
            seed: random.u64(..),
            nodes,
            topics: self.topics[..1].to_vec(),
            recoveries: self.recoveries - 1,
            safety_ms: random.u64(100..=4_000),
            faults: vec![
                (Fault::Kill, 2),
                (Fault::Power, 2),
                (Fault::PowerAll, 1),
                (Fault::Transfer, 2),
            ],
            think_us: self.think_us.max(100_000),
            readers: 0,
            operate_ms: 0,
            retention_ms: 0,
            compaction: None,
            transactions: None,
            tiering: None,
            ..self.clone()
        }
    }
}
