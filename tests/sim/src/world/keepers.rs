//! Tiering: every replica that takes itself for a leader runs the production keeper, as the node's
//! threads do, and operators turn uploads off and on.

use super::uploads::Upload;
use super::{Event, Phase, World};
use crate::clients::Asker;
use crate::harness::SHARD;
use crate::node::{Inbound, Lost, node_of};
use crate::object_store::SimStore;
use crate::options::{StoreFaults, TieringOptions};
use crate::report::Failure;
use crate::schedule::MILLISECOND;
use dlog_consensus::Status;
use dlog_core::{LogId, LogIndex, ReplicaId};
use dlog_replication::quorum::majority;
use dlog_shard::{CommitterMessage, SegmentCommand};
use dlog_storage::log::ages::{self, Ages};
use dlog_storage::log::retention::{self, LogFacts};
use dlog_storage::{LogReader, SimDisk};
use dlog_tier::{Keeper, Leader, Origin, Round, Settings};
use std::collections::BTreeMap;

/// The longest time between two rounds, in milliseconds.
const PAUSE_MS_MAX: u64 = 60;
/// While faults come, one of so many rounds takes long enough for its leader to be replaced.
const SLOW_ONE_IN: u8 = 10;
const SLOW_MS_MAX: u64 = 1_000;

/// The store, and the keepers of all nodes.
pub struct Tier {
    pub(super) store: SimStore,
    /// Those that aren't checked yet.
    pub(super) uploads: Vec<Upload>,
    /// The highest floor that a round has asked for. The store loses only objects above it.
    pub(super) wanted_floors: BTreeMap<LogId, LogIndex>,
    keepers: BTreeMap<ReplicaId, Running>,
    is_off: bool,
}

struct Running {
    keeper: Keeper,
    ages: Ages,
    /// The life of its process.
    life: u64,
    stage: Stage,
}

enum Stage {
    Idle,
    /// A round is synchronous, so the time that it takes passes before its result is used.
    Until(u64, Box<Round>),
    /// Its entry isn't answered yet.
    Proposed,
}

impl Tier {
    pub fn new(random: fastrand::Rng) -> Tier {
        let (uploads, wanted_floors, keepers) = Default::default();
        Tier { store: SimStore::new(random), uploads, wanted_floors, keepers, is_off: false }
    }
}

impl World {
    pub(crate) fn on_tier(&mut self) -> Result<(), Failure> {
        let Some(options) = self.options.tiering else { return Ok(()) };
        self.schedule.after(self.random.u64(1..PAUSE_MS_MAX) * MILLISECOND, Event::Tier);
        let has_faults = self.phase == Phase::Safety;
        let is_switched = self.client_random.u32(0..1000) < options.switched_per_mille;
        self.tier.is_off = has_faults && self.tier.is_off != is_switched;
        self.tier.store.advance(
            self.true_time(),
            if has_faults { options.faults } else { StoreFaults::default() },
        );
        for log in self.directory.logs() {
            for node in 0..self.nodes.len() {
                self.keep(node, log, &options)?;
            }
            if has_faults && self.fault_random.u32(0..1000) < options.faults.lost_per_mille {
                self.lose_object(log);
            }
            self.check_store(log)?;
        }
        self.check_uploads()
    }

    /// One step of one keeper.
    fn keep(&mut self, node: usize, log: LogId, options: &TieringOptions) -> Result<(), Failure> {
        let (now, life) = (self.schedule.now(), self.nodes[node].life);
        let process =
            self.nodes[node].process.as_ref().filter(|_| self.nodes[node].paused_until <= now);
        let Some(&replica) = process.and_then(|process| process.by_log.get(&log)) else {
            return Ok(());
        };
        let before = self.tier.keepers.remove(&replica).filter(|running| running.life == life);
        let new = || Running {
            keeper: Keeper::new(self.random.u64(..)),
            ages: Ages::default(),
            life,
            stage: Stage::Idle,
        };
        let Running { mut keeper, mut ages, stage, .. } = before.unwrap_or_else(new);
        self.ask_for_ages(node, replica, &mut ages);
        if let Some((status, reader)) = self.leader_at(node, log) {
            let now = self.nodes[node].clock(now);
            ages.seen.note_segments(now, &reader, status.progress.read_bound);
            ages.seen.note_log_start(now, status.progress.log_start, options.delete_delay);
        }
        let stage = match stage {
            Stage::Idle => self.begin_round((node, log), (&mut keeper, &ages), options)?,
            Stage::Until(end, round) if end <= now => self.end_round((node, log), replica, &round),
            stage => stage,
        };
        self.tier.keepers.insert(replica, Running { keeper, ages, life, stage });
        Ok(())
    }

    /// A round of questions to the voters that can be reached, which answer at once.
    fn ask_for_ages(&self, node: usize, replica: ReplicaId, ages: &mut Ages) {
        let view = |replica: ReplicaId| {
            let process = self.nodes[node_of(replica)].process.as_ref()?;
            let machine = process.shard.replicator.host().get(replica)?;
            Some((machine, process.shard.store.readers.get(&replica)?.segments()?))
        };
        let Some((machine, segments)) = view(replica) else { return };
        let (voters, bound) = (&machine.membership().voters, machine.progress().read_bound);
        for end in ages.questions(&segments, bound, majority(voters.len()), self.wall_clock(node)) {
            let of_voter = |voter: &ReplicaId| {
                let other = node_of(*voter);
                let is_reached =
                    !self.network.is_cut(node, other) && !self.network.is_cut(other, node);
                let (_, segments) =
                    view(*voter).filter(|(it, _)| is_reached && it.progress().read_bound >= end)?;
                ages::opinion(&segments, end, self.agreed_clock(other)?)
            };
            ages.answer(
                end,
                voters.iter().filter_map(of_voter).collect(),
                self.nodes[node].clock(self.schedule.now()),
            );
        }
    }

    fn begin_round(
        &mut self,
        (node, log): (usize, LogId),
        (keeper, ages): (&mut Keeper, &Ages),
        options: &TieringOptions,
    ) -> Result<Stage, Failure> {
        let Some((status, reader)) = self.leader_at(node, log) else { return Ok(Stage::Idle) };
        self.observe(node, status.replica)?;
        let round = self.round(node, (keeper, ages), (&status, &reader), options);
        self.note_round(log, &status, &round);
        match &round.failure {
            None | Some(dlog_tier::Failure::Store(_) | dlog_tier::Failure::Object(_)) => {}
            Some(dlog_tier::Failure::Log(_)) if self.is_disk_bad(node) => {}
            Some(dlog_tier::Failure::Log(error)) if self.is_damage(node, error) => {
                if !self.repair(node, status.replica, error) {
                    self.lose(node, Lost::Damaged);
                }
            }
            Some(dlog_tier::Failure::Log(error)) => {
                return Err(Failure::correctness(format!("tiering can't read: {error}")).about(log));
            }
        }
        let (limits, checks) = ((options.whole, self.true_time()), &mut self.checkers.of(log).tier);
        if let Some(to) = round.log_start {
            let allowed = checks.expired(to, limits, &reader.segments().unwrap_or_default());
            allowed.map_err(|what| Failure::correctness(what).about(log))?;
        }
        let gap = keeper.gaps().iter().find(|gap| gap.offsets.end > checks.log_start);
        if let Some(gap) =
            gap.filter(|_| options.faults.lost_per_mille + options.faults.refused_per_mille == 0)
        {
            return Err(Failure::correctness(format!(
                "the store has lost nothing, but has a {gap:?}"
            ))
            .about(log));
        }
        if round.entry.is_none() && round.log_start.is_none() && !round.end_segment {
            return Ok(Stage::Idle);
        }
        let is_slow = self.phase == Phase::Safety && self.random.u8(0..SLOW_ONE_IN) == 0;
        let takes_ms = if is_slow { self.random.u64(0..SLOW_MS_MAX) } else { 0 };
        Ok(Stage::Until(self.schedule.now() + takes_ms * MILLISECOND, Box::new(round)))
    }

    fn round(
        &mut self,
        node: usize,
        (keeper, ages): (&mut Keeper, &Ages),
        (status, reader): (&Status, &LogReader<SimDisk>),
        &TieringOptions { whole, local, delete_delay, object_bytes_max, .. }: &TieringOptions,
    ) -> Round {
        let log = reader.identity().log;
        let info = self.directory.catalogue().partition_of_log(log).expect("topics stay");
        let (cluster, topic, partition) = (SHARD.cluster, info.topic, info.index.0);
        let origin = Origin {
            cluster,
            log,
            topic,
            topic_name: format!("topic-{topic}"),
            partition,
            partitions: 2,
        };
        let settings = Settings {
            origin,
            uploads: !self.tier.is_off,
            whole,
            local,
            delete_delay,
            object_bytes_max,
        };
        let aborts = self.nodes[node]
            .process
            .as_ref()
            .and_then(|process| process.aborts.get(&status.replica).cloned());
        // In the last phase nothing expires by age, so that the log comes to rest.
        let trusts_clock = self.phase != Phase::Quiet && self.random.u8(0..16) > 0;
        let leader = Leader {
            now: self.nodes[node].clock(self.schedule.now()),
            wall: self.agreed_clock(node).filter(|_| trusts_clock),
            ages,
            term: status.term,
            commit: status.progress.commit,
            log_start: status.progress.log_start,
            bound: status.progress.stable_bound(),
            aborts: &aborts.unwrap_or_default(),
            may_delete: true,
            may_drop: true,
        };
        let round = keeper.round(&self.tier.store, reader, &settings, &leader);
        // The shard's own retention knows only the local segments.
        let dated = |segment| ages.dated(segment, leader.now, leader.wall);
        let segments = Vec::from_iter(reader.segments().into_iter().flatten().map(dated));
        let facts = LogFacts {
            log_start: leader.log_start,
            high_watermark: leader.bound,
            segments: &segments,
            active_ms: 0,
        };
        let plan = retention::plan(&facts, whole, leader.wall);
        let (log_start, end_segment) =
            (round.log_start.max(plan.log_start), round.end_segment || plan.end_segment);
        Round { log_start, end_segment, ..round }
    }

    fn end_round(
        &mut self,
        (node, log): (usize, LogId),
        replica: ReplicaId,
        round: &Round,
    ) -> Stage {
        self.equal_looks = 0;
        if let Some(mut process) = self.nodes[node].process.take_if(|_| round.end_segment) {
            self.tell_disk(
                node,
                &mut process,
                CommitterMessage::Segments(SegmentCommand::EndSegment(replica)),
            );
            self.nodes[node].process = Some(process);
        }
        if let Some(to) = round.log_start {
            self.counts.expiries += 1;
            self.push(node, Inbound::MoveLogStart { log, asker: Asker::Retention { log }, to });
        }
        let Some(entry) = round.entry else { return Stage::Idle };
        self.push(
            node,
            Inbound::Tier {
                log,
                asker: Asker::Keeper { replica, life: self.nodes[node].life },
                entry,
            },
        );
        Stage::Proposed
    }

    /// The next round doesn't wait until the segments know the entry, so some rounds begin at an
    /// old tiered end.
    pub(crate) fn on_keeper_answer(&mut self, replica: ReplicaId, life: u64) {
        if let Some(running) =
            self.tier.keepers.get_mut(&replica).filter(|running| running.life == life)
        {
            running.stage = Stage::Idle;
        }
    }

    /// What tiering still has to do in a cluster that is at rest.
    pub(crate) fn tier_backlog(&self, log: LogId) -> Option<String> {
        let options = self.options.tiering.filter(|_| !log.has_state())?;
        let checks = &self.checkers.logs.get(&log)?.tier;
        let objects = self.tier.store.objects(log);
        if let Some(expired) =
            objects.iter().find(|stored| stored.object.offsets().end <= checks.log_start)
        {
            return Some(format!("the store keeps {}", expired.object.name));
        }
        let nodes = self.directory.nodes_of(log).into_iter().filter(|node| !self.is_lost(*node));
        let readers = Vec::from_iter(nodes.filter_map(|node| {
            let process = self.nodes[node].process.as_ref()?;
            Some((node, process.shard.store.readers.get(process.by_log.get(&log)?)?))
        }));
        // A direct write is never split, so it can make a segment larger than the setting.
        let sizes = readers
            .iter()
            .filter_map(|(_, reader)| reader.segments())
            .flatten()
            .map(|segment| segment.bytes);
        let bytes_max =
            options.local.bytes? + 2 * sizes.fold(self.options.store.log.segment_bytes, u64::max);
        readers.into_iter().find_map(|(node, reader)| {
            let tiered = checks.end.next_offset.max(checks.log_start);
            let waits =
                reader.segments()?.iter().any(|segment| segment.ended && segment.end > tiered);
            let is_behind =
                reader.bytes() > bytes_max || (waits && self.leader_at(node, log).is_some());
            is_behind.then(|| {
                format!("node {node} has {:?}, with {:?}", reader.segments(), reader.tier())
            })
        })
    }
}
