//! Racks, the planner and the throttle, in runs of the shape `leaders`.

use super::leaders::led;
use super::{Event, Phase, World};
use crate::checkers::racks;
use crate::clients::operators::Purpose;
use crate::harness::Fetch;
use crate::node::{Inbound, id_of};
use crate::options::Shape;
use crate::report::Failure;
use crate::schedule::MILLISECOND;
use dlog_consensus::Topology;
use dlog_core::LogId;
use dlog_replication::command::SetTopicDefaults;
use dlog_replication::leader_racks::LeaderRacks;
use dlog_replication::planner::{self, Led, Seen};
use dlog_replication::settings::LEADER_RACKS;
use dlog_replication::{CommandBody, NodeState, SetNodeState};
use std::collections::BTreeSet;
use std::sync::Arc;

/// A read that may wait is asked again after this time, and passes at one of so many turns.
const THROTTLE_TURN: u64 = 50 * MILLISECOND;
const THROTTLE_TURNS: u8 = 8;
/// The round trip between two racks that the replicas are told, in ticks.
const RACKS_APART: u32 = 2;

/// The planner's steps in a run, for each pair of a partition and a node.
const STEPS_PER_PLACE_MAX: u64 = 5;

/// What the planner is told. The real sizes are too small to move a replica.
fn size_of_log(log: LogId) -> u64 {
    [0, 1, 9][log.0 as usize % 3] << 30
}

impl World {
    /// An operator may prefer racks, and may drain a node.
    pub(super) fn choose_leader_racks(&mut self) {
        if let Some(racks) =
            self.client_random.choice([None, None, Some("a"), Some("b,a")]).flatten()
        {
            let set = SetTopicDefaults::requested(&[(LEADER_RACKS.into(), racks.into())].into());
            self.command(CommandBody::SetTopicDefaults(set.expect("valid racks")), Purpose::Other);
        }
        if self.client_random.u8(0..3) == 0 {
            let node = id_of(self.client_random.usize(0..self.nodes.len())).0;
            let state = NodeState::Draining.number();
            let drain = SetNodeState { node, state, ..SetNodeState::default() };
            self.command(CommandBody::SetNodeState(drain), Purpose::Other);
        }
    }

    /// A node tells its replicas of the racks. If it leads group 0, it takes the planner's steps.
    pub(super) fn run_planner(&mut self, node: usize) -> Result<(), Failure> {
        let process = self.nodes[node].process.as_ref();
        let (Shape::Leaders, Some(process)) = (self.options.shape, process) else { return Ok(()) };
        let catalogue = process.catalogue.clone();
        let leads = led(process).iter().any(|it| it.log == LogId::GROUP_ZERO);
        let racks = &self.options.racks;
        let far = (0..racks.len()).filter(|peer| racks[*peer] != racks[node]);
        let topology = Topology {
            abstains: false,
            round_trips: far.map(|peer| (id_of(peer), RACKS_APART)).collect(),
            places: LeaderRacks::of_cluster(&catalogue).places(),
            ..Topology::default()
        };
        self.push(node, Inbound::Topology(Arc::new(topology)));
        if !leads || self.operators.pending().any(|pending| pending.purpose == Purpose::Plan) {
            return Ok(());
        }
        for step in planner::next_steps(&catalogue, &self.seen_by(node)) {
            racks::check_step(&catalogue, &step).map_err(Failure::correctness)?;
            self.counts.planned += 1;
            // Each move counts as a change, so endless ones would keep the run from ending.
            let places = catalogue.partitions().len() * catalogue.nodes().len();
            if self.counts.planned > STEPS_PER_PLACE_MAX * places as u64 {
                return Err(Failure::liveness(format!("moves don't come to rest: {step:?}")));
            }
            self.command(step, Purpose::Plan);
        }
        Ok(())
    }

    /// What the reports say that a node gets, itself or through a peer.
    fn seen_by(&self, node: usize) -> Seen {
        let alive =
            BTreeSet::from_iter(self.reaches(node).into_iter().flat_map(|it| self.reaches(it)));
        let mut seen =
            Seen { alive: alive.iter().copied().map(id_of).collect(), ..Seen::default() };
        for process in alive.iter().filter_map(|node| self.nodes[*node].process.as_ref()) {
            for leadership in led(process) {
                let followers = leadership.followers.iter().filter(|it| it.in_sync);
                let in_sync = followers.map(|it| it.replica).chain([leadership.leader]).collect();
                seen.led
                    .insert(leadership.log, Led { in_sync, bytes: size_of_log(leadership.log) });
            }
        }
        seen
    }

    pub(super) fn is_planner_done(&self) -> bool {
        let catalogue = self.directory.catalogue();
        let mut seen = Seen::well(catalogue);
        seen.led.iter_mut().for_each(|(log, led)| led.bytes = size_of_log(*log));
        self.options.shape != Shape::Leaders || planner::next_steps(catalogue, &seen).is_empty()
    }

    /// Whether a read for a lagging peer waits, as it would for a node's limit.
    pub(super) fn throttles(&mut self, node: usize, fetch: &Fetch) -> bool {
        if self.options.shape != Shape::Leaders || self.phase == Phase::Quiet {
            return false;
        }
        let process = self.nodes[node].process.as_ref();
        let replica = process.and_then(|it| it.shard.replicator.host().get(fetch.replica));
        let can_wait = replica.is_some_and(|it| it.can_throttle_read(fetch.from, fetch.peer));
        if !can_wait || self.random.u8(0..THROTTLE_TURNS) == 0 {
            return false;
        }
        self.counts.throttled += 1;
        let life = self.nodes[node].life;
        self.schedule.after(THROTTLE_TURN, Event::Read { node, life, fetch: *fetch });
        true
    }
}
