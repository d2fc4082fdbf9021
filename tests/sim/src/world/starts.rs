//! A start: the production store recovers, the production loader replays, as the server's
//! `start_shard` does it.

use super::coordinators::Coordinators;
use super::turns::PROPOSED_BYTES_PER_STEP;
use super::{Event, Phase, World, full_disks};
use crate::harness::Recovered;
use crate::node::{ApplyThread, DiskThread, Lost, Process, StatesThread, id_of};
use crate::options::Fault;
use crate::report::Failure;
use crate::schedule::MILLISECOND;
use dlog_consensus::{Host, LoadError, StateFound};
use dlog_core::write::RestoredReplica;
use dlog_core::{LogId, ReplicaId};
use dlog_replication::LocalReplicas;
use dlog_replication::leadership::Balancer;
use dlog_replication::reconcile::LocalReplica;
use dlog_shard::{Loaded, Replicator, RestoreError};
use dlog_storage::{LoseUnsynced, StateStore, StorageError};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;

/// Ticks between two looks at who leads: a second.
const TICKS_PER_LOOK: u64 = 20;

/// Why a node isn't up.
pub(crate) enum Failed {
    Storage(StorageError),
    Load(LoadError),
    Broken(String),
}

impl World {
    pub(crate) fn on_start(&mut self, node: usize) -> Result<(), Failure> {
        self.nodes[node].start_due = false;
        let gone = self.nodes[node].lost == Some(Lost::Damaged);
        if self.nodes[node].process.is_some() || self.nodes[node].held_down || gone {
            return Ok(());
        }
        self.arm_recovery(node);
        let life = self.nodes[node].life;
        self.note(format_args!("node {node} starts, life {life}"));
        match self.open(node) {
            Ok(process) => {
                let tick = self.nodes[node].tick_ns;
                self.nodes[node].process = Some(process);
                self.schedule.after(tick, Event::Tick { node, life });
                self.want_turn(node);
                self.want_reconcile(node);
                if !self.is_lost(node) {
                    self.introduce(node);
                }
                if self.phase != Phase::Safety {
                    self.scrub(node);
                }
                self.observe_all(node)
            }
            Err(failed) => self.on_failed(node, failed),
        }
    }

    /// A node, or a replica on it, can't start.
    pub(crate) fn on_failed(&mut self, node: usize, failed: Failed) -> Result<(), Failure> {
        match failed {
            _ if self.is_lost(node) => {
                // What was put back there isn't even whole.
                self.nodes[node].lost = Some(Lost::Damaged);
                self.kill(node, LoseUnsynced::Nothing);
                Ok(())
            }
            Failed::Storage(error) if self.is_damage(node, &error) => {
                self.note(format_args!("node {node} finds damage: {error}"));
                self.lose(node, Lost::Damaged);
                Ok(())
            }
            Failed::Storage(error) if self.is_disk_bad(node) => {
                self.count_full(&error);
                self.note(format_args!("node {node} fails to start: {error}"));
                let lose = self.nodes[node].power_armed.unwrap_or(LoseUnsynced::Nothing);
                self.kill(node, lose);
                Ok(())
            }
            Failed::Storage(error) => {
                Err(Failure::crash(format!("node {node} can't start: {error}")))
            }
            Failed::Load(error) => Err(Failure::crash(format!("node {node} can't go on: {error}"))),
            Failed::Broken(what) => {
                Err(Failure::correctness(format!("node {node} came back: {what}")))
            }
        }
    }

    /// Sometimes the power goes again in the middle of the recovery.
    fn arm_recovery(&mut self, node: usize) {
        let power = |(fault, _): &(Fault, u32)| {
            matches!(fault, Fault::Power | Fault::PowerAll | Fault::PowerSoon)
        };
        let may = self.phase == Phase::Safety && self.options.faults.iter().any(power);
        if may && self.fault_random.u8(0..6) == 0 {
            self.nodes[node].disk.cut_power_after(self.fault_random.u64(0..60));
            self.nodes[node].power_armed = Some(self.draw_loss());
            self.nodes[node].disk_faulted = true;
        }
    }

    fn open(&mut self, node: usize) -> Result<Process, Failed> {
        let peer_check = self.open_peer_check(node).map_err(Failed::Storage)?;
        let recovered = Recovered::open(
            &self.nodes[node].disk,
            peer_check,
            self.options.store,
            full_disks::RESERVE_BYTES,
        );
        let recovered = recovered.map_err(Failed::Storage)?;
        let store = &recovered.store;
        let of_segments =
            |error: &StorageError| error.segment().is_some() && self.nodes[node].decayed;
        let (missing, other): (Vec<_>, Vec<_>) =
            store.damage().into_iter().partition(|(_, error)| of_segments(error));
        if let Some((replica, error)) = other.into_iter().next() {
            let told = format!("replica {replica} is damaged: {error}");
            let faulted = self.is_disk_bad(node) || self.nodes[node].decayed;
            return Err(if faulted { Failed::Storage(error) } else { Failed::Broken(told) });
        }
        let catalogue = self.load_catalogue(node).map_err(Failed::Broken)?;
        let untold = |one: &RestoredReplica| {
            LocalReplica::untold(one.state.replica, one.state.log, one.state.intent)
        };
        let standing: Vec<LocalReplica> = recovered.replicas.iter().map(untold).collect();
        let local = LocalReplicas::new(
            id_of(node),
            standing,
            store.known_tombstones().map(|(replica, _)| replica),
        );
        let synced = store.last_group();
        self.nodes[node].states.keep(|replica| local.get(replica).is_some());
        let now = self.nodes[node].clock(self.schedule.now());
        let replicator = Replicator::new(Host::new(self.random.u64(..)), PROPOSED_BYTES_PER_STEP);
        let (shard, restored) = recovered.run(replicator, now, self.wall_clock(node));
        let mut process = Process {
            shard,
            by_log: BTreeMap::new(),
            catalogue: Rc::default(),
            apply: ApplyThread {
                catalogue,
                synced_at: self.schedule.now(),
                ..ApplyThread::default()
            },
            states: StatesThread { synced_at: self.schedule.now(), ..StatesThread::default() },
            coordinators: Coordinators::default(),
            reconcile_due: false,
            balancer: Balancer::default(),
            lag: Default::default(),
            is_behind: false,
            links: Default::default(),
            local,
            progress: BTreeMap::new(),
            aborts: BTreeMap::new(),
            tails: BTreeMap::new(),
            faulty: BTreeSet::new(),
            observed: BTreeMap::new(),
            inbox: VecDeque::new(),
            turn_due: false,
            notice_turn: None,
            tick_due: false,
            disk: DiskThread { synced, ..DiskThread::default() },
            segments_at: None,
            segments_still_until: 0,
            watch: full_disks::watch(),
            turns: 0,
            ticks: 0,
        };
        for replica in restored {
            if !self.is_lost(node) {
                self.checkers.promises.restored(&replica).map_err(Failed::Broken)?;
            }
            let seed = process.shard.replicator.host_mut().draw_seed();
            let loaded = self.load(node, &mut process, replica, seed)?;
            process.shard.add(loaded);
        }
        for (replica, error) in missing {
            self.report_damage(&mut process, replica, &error);
        }
        self.publish(node, &mut process).map_err(|failure| Failed::Broken(failure.what))?;
        self.start_group_zero(node, &mut process);
        Ok(process)
    }

    /// Loads a replica from what storage restored of it.
    pub(crate) fn load(
        &mut self,
        node: usize,
        process: &mut Process,
        restored: RestoredReplica,
        seed: u64,
    ) -> Result<Loaded, Failed> {
        let (id, log) = (restored.state.replica, restored.state.log);
        let text = format!(
            "replica {id}: term {} last {} commit {}",
            restored.state.term, restored.last.index, restored.state.commit
        );
        let state = &self.nodes[node].state;
        let found = StateFound {
            applied: state.applied(),
            origin: state.origin().map_err(Failed::Storage)?,
        };
        let options = self.options.replica.clone();
        let mut states = self.nodes[node].states.found().map_err(Failed::Storage)?;
        if log == LogId::GROUP_ZERO {
            states.insert(id, found);
        }
        let (loaded, missing) =
            process.shard.load(restored, &states, options, seed).map_err(|error| match error {
                RestoreError::Storage(error) => Failed::Storage(error),
                RestoreError::Load(error) => Failed::Load(error),
                RestoreError::Missing(_) => Failed::Broken(error.to_string()),
            })?;
        process.by_log.insert(log, id);
        if let Loaded::Running(replica) = &loaded {
            self.note_of(id, format_args!("restored {text}"));
            process.progress.insert(id, replica.progress());
            process.aborts.insert(id, replica.aborts());
        } else {
            self.counts.faults += missing.len() as u64;
            self.counts.starts_held += 1;
            self.note_of(id, format_args!("{id} can't start without {missing:?}"));
            process.faulty.insert(id);
        }
        Ok(loaded)
    }

    /// The checkers look at all that a fresh process has committed.
    pub(crate) fn observe_all(&mut self, node: usize) -> Result<(), Failure> {
        let Some(process) = &self.nodes[node].process else { return Ok(()) };
        let all: Vec<ReplicaId> = process.by_log.values().copied().collect();
        all.into_iter().try_for_each(|replica| self.observe(node, replica))
    }

    /// How a power loss treats what wasn't synced.
    pub(crate) fn draw_loss(&mut self) -> LoseUnsynced {
        use LoseUnsynced::{All, DataDisk, JournalDisk, Random};
        [All, All, All, Random, Random, Random, JournalDisk, DataDisk][self.fault_random.usize(..8)]
    }

    pub(crate) fn on_tick(&mut self, node: usize, life: u64) -> Result<(), Failure> {
        if !self.is_alive(node, life) {
            return Ok(());
        }
        let tick = self.nodes[node].tick_ns;
        self.schedule.after(tick, Event::Tick { node, life });
        if let Some(process) = &mut self.nodes[node].process {
            process.tick_due = true;
            process.ticks += 1;
            if process.ticks.is_multiple_of(TICKS_PER_LOOK) {
                self.balance(node)?;
                self.run_planner(node)?;
            }
        }
        self.tick_apply(node);
        self.tick_states(node);
        self.want_coordinate(node);
        self.want_turn(node);
        self.watch_disk(node);
        Ok(())
    }

    /// Schedules a turn of the replicator.
    pub(crate) fn want_turn(&mut self, node: usize) {
        let (now, paused) = (self.schedule.now(), self.nodes[node].paused_until);
        let life = self.nodes[node].life;
        let Some(process) = &mut self.nodes[node].process else { return };
        if !std::mem::replace(&mut process.turn_due, true) {
            let delay = self.random.u64(5_000..MILLISECOND / 4);
            self.schedule.after(delay.max(paused.saturating_sub(now)), Event::Turn { node, life });
        }
    }
}
