//! Each node's balancer. In runs of the shape `leaders` it gets what its peers would have told it,
//! and some faults last, under which the leaderships must come to rest.

use super::{Phase, World};
use crate::checkers::fittest::{self, Facts};
use crate::node::{Inbound, Process, id_of, number_of};
use crate::options::Shape;
use crate::report::Failure;
use crate::schedule::MILLISECOND;
use dlog_core::{LogId, LogIndex, NodeId};
use dlog_replication::connectivity::{Check, Checks, Connectivity, PeerState};
use dlog_replication::leadership::{Balancer, Conditions, Leadership, Transfer};
use std::collections::{BTreeMap, BTreeSet};

/// After the last change of a fault or a catalogue, leaderships may move for this long.
const SETTLES_WITHIN: u64 = 20_000 * MILLISECOND;
/// Then they are watched for so long that one which goes back and forth outlasts its backoff.
const RESTS_FOR: u64 = 25_000 * MILLISECOND;

/// The faults that last.
#[derive(Debug, Default)]
pub struct Lasting {
    wrong_clocks: BTreeSet<usize>,
    /// The sum of the indexes of all nodes' catalogues, and since when.
    catalogues: (u64, u64),
}

impl World {
    /// Leaderships go to fitter replicas.
    pub(crate) fn balance(&mut self, node: usize) -> Result<(), Failure> {
        let blocked = self.probe_links(node);
        let now = self.nodes[node].clock(self.schedule.now());
        let connectivity = (self.options.shape == Shape::Leaders).then(|| self.connectivity(node));
        let Some(process) = &mut self.nodes[node].process else { return Ok(()) };
        let conditions = if let Some(mut connectivity) = connectivity {
            process.is_behind = process.lag.update(&connectivity, now);
            connectivity.own.is_behind = process.is_behind;
            Conditions::of(&connectivity, !connectivity.missed().is_empty(), &blocked)
        } else {
            let mut conditions = Conditions::well(&process.catalogue);
            conditions
                .nodes
                .iter_mut()
                .for_each(|(node, it)| it.is_blocked = blocked.contains(node));
            conditions
        };
        let transfers = process.balancer.look(&process.catalogue, &conditions, &led(process), now);
        for transfer in transfers {
            let Transfer { log, from, to, reason } = transfer;
            if self.has_lasting_faults() && self.unchanged_for() > SETTLES_WITHIN {
                let what = format!("leaderships don't come to rest: {transfer:?}");
                return Err(Failure::correctness(what).about(log));
            }
            self.note_of(from, format_args!("{from} hands over to {to}: {reason:?}"));
            self.counts.fitter += u64::from(!reason.is_balance());
            self.push(node, Inbound::Prefer { replica: from, to });
        }
        Ok(())
    }

    /// The running nodes to which a node is connected, and itself.
    pub(super) fn reaches(&self, node: usize) -> BTreeSet<usize> {
        let is_linked = |peer| !self.network.is_cut(node, peer) && !self.network.is_cut(peer, node);
        let running = (0..self.nodes.len()).filter(|peer| self.nodes[*peer].process.is_some());
        running.filter(|peer| is_linked(*peer)).collect()
    }

    fn connectivity(&self, node: usize) -> Connectivity {
        let leaders = self.leaders_of_partitions();
        let state = |of: usize| Some((id_of(of), self.peer_state(of, &leaders)?));
        let mut peers = BTreeMap::from_iter(self.reaches(node).into_iter().filter_map(state));
        let own = peers.remove(&id_of(node)).unwrap_or_default();
        let nodes = (0..self.nodes.len()).map(id_of).collect();
        Connectivity { node: id_of(node), own, peers, nodes }
    }

    fn peer_state(&self, node: usize, leaders: &BTreeSet<NodeId>) -> Option<PeerState> {
        let process = self.nodes[node].process.as_ref()?;
        let reaches = BTreeSet::from_iter(self.reaches(node).into_iter().map(id_of));
        let of_metadata = process.by_log.get(&LogId::GROUP_ZERO);
        let leader = of_metadata.and_then(|replica| process.progress.get(replica)?.leader);
        let is_wrong = self.lasting.wrong_clocks.contains(&node);
        let clock = if is_wrong { Check::Failed } else { Check::Passed };
        Some(PeerState {
            catalogue: process.catalogue.applied(),
            metadata_leader: leader.map(|it| it.node()).filter(|it| reaches.contains(it)),
            is_behind: process.is_behind,
            leaders: leaders & &reaches,
            checks: Checks { clock, ..Checks::default() },
            reaches,
        })
    }

    fn leaders_of_partitions(&self) -> BTreeSet<NodeId> {
        let processes = self.nodes.iter().filter_map(|node| node.process.as_ref());
        let leads_partitions = |process: &Process| {
            let host = process.shard.replicator.host();
            host.led().into_iter().find(|it| host.get(*it).is_some_and(|it| !it.log().has_state()))
        };
        processes.filter_map(leads_partitions).map(|replica| replica.node()).collect()
    }

    pub(super) fn has_lasting_faults(&self) -> bool {
        self.phase == Phase::Core && self.options.shape == Shape::Leaders
    }

    /// Cuts any graph of links, and makes some clocks wrong. In other phases it ends these faults.
    pub(super) fn draw_lasting_faults(&mut self) {
        self.lasting = Lasting::default();
        if !self.has_lasting_faults() {
            return;
        }
        let percent = [0, 15, 30, 50][self.fault_random.usize(0..4)];
        self.cuts.clear();
        for one in 0..self.nodes.len() {
            for other in (0..one).filter(|_| self.fault_random.u8(0..100) < percent) {
                self.cuts.extend([(one, other), (other, one)]);
            }
            if self.fault_random.u8(0..5) == 0 {
                self.lasting.wrong_clocks.insert(one);
            }
            // A backoff from the faults before would let a leadership return late.
            self.nodes[one].process.iter_mut().for_each(|it| it.balancer = Balancer::default());
        }
        self.network.sever(&self.cuts);
        self.break_streams();
        let what = format!("{:?} stay cut, and {:?} wrong", self.cuts, self.lasting.wrong_clocks);
        self.note(format_args!("{what}"));
    }

    fn unchanged_for(&self) -> u64 {
        self.schedule.now() - self.lasting.catalogues.1.max(self.phase_since)
    }

    /// Whether they have rested for long enough.
    ///
    /// # Errors
    /// If a fitter replica could lead then.
    pub(super) fn have_leaders_rested(&mut self) -> Result<bool, Failure> {
        let processes = self.nodes.iter().filter_map(|node| node.process.as_ref());
        let indexes = processes.map(|process| process.catalogue.applied());
        let sum = indexes.map(|LogIndex(index)| index).sum();
        if sum != self.lasting.catalogues.0 {
            self.lasting.catalogues = (sum, self.schedule.now());
        }
        if self.unchanged_for() < SETTLES_WITHIN + RESTS_FOR {
            return Ok(false);
        }
        let leaders = self.leaders_of_partitions();
        let facts = |node: NodeId| {
            let number = number_of(node);
            let state = self.peer_state(number, &leaders).unwrap_or_default();
            Facts {
                is_behind: state.is_behind,
                has_wrong_clock: self.lasting.wrong_clocks.contains(&number),
                leaders_reached: state.leaders.len(),
                reaches: state.reaches,
            }
        };
        for process in self.nodes.iter().filter_map(|node| node.process.as_ref()) {
            for leadership in led(process) {
                fittest::check(&process.catalogue, &leadership, facts)
                    .map_err(|what| Failure::correctness(what).about(leadership.log))?;
            }
        }
        Ok(true)
    }
}

pub(super) fn led(process: &Process) -> Vec<Leadership> {
    let host = process.shard.replicator.host();
    host.led().into_iter().filter_map(|it| host.get(it)?.status().leadership()).collect()
}
