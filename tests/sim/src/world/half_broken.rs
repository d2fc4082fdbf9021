//! Links that are half broken: they lose only large messages, or only one direction. In runs of
//! that shape one such fault stays, and the well majority must go on writing.

use super::{Phase, World};
use crate::network::Cuts;
use crate::node::{Inbound, id_of};
use crate::options::Shape;
use crate::report::Failure;
use crate::schedule::MILLISECOND;
use dlog_core::NodeId;
use dlog_replication::links::avoids;

/// How long the last fault stays. That is time enough for a leader to give way twice.
pub(super) const STAYS_FOR: u64 = 30_000 * MILLISECOND;
/// The longest that a write may wait meanwhile.
const WAIT_MAX: u64 = 15_000 * MILLISECOND;
/// A node finds a link's failure at one of this many looks, as its probes take some seconds.
const LOOKS_PER_FAILURE: u64 = 3;

impl World {
    /// Breaks some links of one node, mostly of a leader. All other links are healed.
    pub(super) fn break_by_halves(&mut self) {
        self.partition += 1;
        self.counts.half_broken += 1;
        self.network.heal();
        let nodes = self.nodes.len();
        let leader = self.some_leader().filter(|_| self.fault_random.u8(0..4) > 0);
        let sick = leader.unwrap_or_else(|| self.fault_random.usize(0..nodes));
        let mut others = Vec::from_iter((0..nodes).filter(|other| *other != sick));
        self.fault_random.shuffle(&mut others);
        others.truncate(if self.fault_random.u8(0..4) == 0 { 1 } else { nodes });
        let (narrow, cut): (Vec<usize>, Vec<usize>) = match self.fault_random.u8(0..6) {
            0 => (Vec::new(), others),
            1 => others.iter().partition(|_| self.fault_random.bool()),
            _ => (others, Vec::new()),
        };
        let directions = self.fault_random.usize(0..3);
        let ways = |others: Vec<usize>| -> Cuts {
            let both = others.into_iter().map(|other| [(sick, other), (other, sick)]);
            both.flat_map(|both| both[[0..1, 1..2, 0..2][directions].clone()].to_vec()).collect()
        };
        let (narrow, cut) = (ways(narrow), ways(cut));
        self.note(format_args!("large messages are lost on {narrow:?}, and all on {cut:?}"));
        self.network.narrow(&narrow);
        self.network.sever(&cut);
    }

    /// Stands for a node's probes. Returns the peers to which no leadership should return.
    pub(super) fn probe_links(&mut self, node: usize) -> Vec<NodeId> {
        let time = self.schedule.now();
        let suspect = |world: &World, node: usize| {
            let one = &world.nodes[node];
            one.process
                .as_ref()
                .map(|process| process.links.suspect(one.clock(time)))
                .unwrap_or_default()
        };
        let is_up = |peer: &usize| self.nodes[*peer].process.is_some();
        let peers =
            Vec::from_iter((0..self.nodes.len()).filter(|peer| *peer != node).filter(is_up));
        let (own, now) = (suspect(self, node), self.nodes[node].clock(time));
        let avoided =
            peers.iter().filter(|peer| avoids(&own, id_of(**peer), suspect(self, **peer).len()));
        let avoided = avoided.map(|peer| id_of(*peer)).collect();
        if let Some(process) = &mut self.nodes[node].process {
            if (time / (1000 * MILLISECOND)).is_multiple_of(LOOKS_PER_FAILURE) {
                let failing = peers.into_iter().filter(|peer| self.network.is_narrow(node, *peer));
                failing.for_each(|peer| process.links.note_failure(id_of(peer), now));
            }
            process.inbox.extend(process.links.blocked(now).into_iter().map(Inbound::Blocked));
        }
        avoided
    }

    /// Whether the phase is that in which a fault stays.
    pub(super) fn stays_half_broken(&self) -> bool {
        self.phase == Phase::Core && self.options.shape == Shape::HalfBroken
    }

    pub(super) fn check_writes_go_on(&self) -> Result<(), Failure> {
        let waits = self.producers.iter().filter_map(|producer| producer.waits_since());
        let oldest = waits.chain(self.queues.iter().filter_map(|queue| queue.waits_since())).min();
        match oldest
            .is_some_and(|since| self.schedule.now() - since.max(self.phase_since) > WAIT_MAX)
        {
            true => Err(Failure::liveness(format!(
                "a write waits beside a well majority: {}",
                self.picture()
            ))),
            false => Ok(()),
        }
    }
}
