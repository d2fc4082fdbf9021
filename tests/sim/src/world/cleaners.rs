//! Key compaction: every replica that takes itself for a leader runs the production cleaner, as
//! the node's thread does.

use super::{Event, Phase, World};
use crate::clients::{Answer, Asker};
use crate::node::{Inbound, Lost};
use crate::report::Failure;
use crate::schedule::{MICROSECOND, MILLISECOND};
use dlog_consensus::{PeerStatus, Role, Status};
use dlog_core::{LogId, LogIndex, MonotonicTime, Offset, Term};
use dlog_storage::compaction::{Cleaner, Leader, Resources, Step};
use dlog_storage::{Ages, BatchRead, LogReader, SimDisk, StorageError};
use std::collections::{BTreeMap, VecDeque};

/// A replica that was heard within this many ticks is reachable.
const REACHABLE_TICKS: u64 = 10;
/// One of so many idle cleaners is asked for a pass.
const REQUESTED_ONE_OF: u8 = 20;

/// The cleaners of all nodes.
#[derive(Default)]
pub struct Cleaners {
    by_place: BTreeMap<(usize, LogId), Running>,
    proposals: u64,
    /// The passes of each log when all was healed.
    passes_before: BTreeMap<LogId, u64>,
}

struct Running {
    /// None is confirmed: no minimum lag is drawn, and nothing here expires by its arrival.
    ages: Ages,
    cleaner: Cleaner<SimDisk>,
    /// The life of the process, and the leader's term.
    since: (u64, Term),
    /// The numbers of the proposals, each with its answer once it has come.
    answers: VecDeque<(u64, Option<Result<LogIndex, String>>)>,
}

/// Disks refuse chunks by themselves when they are full.
struct Plenty;

impl Resources for Plenty {
    fn has_turn(&self, _: u64) -> bool {
        true
    }

    fn has_room(&self, _: u64) -> bool {
        true
    }
}

impl World {
    pub(crate) fn on_clean(&mut self) -> Result<(), Failure> {
        if !matches!(self.phase, Phase::Safety | Phase::Core | Phase::Healed) {
            return Ok(());
        }
        let mut is_busy = false;
        for log in self.directory.logs() {
            for node in 0..self.nodes.len() {
                is_busy |= self.clean(node, log)?;
            }
            if self.phase != Phase::Healed {
                self.cleaners.passes_before.insert(log, self.checkers.of(log).compaction.passes);
            }
        }
        // Slow enough for faults to meet passes.
        let pause =
            if is_busy { self.random.u64(100..8_000) * MICROSECOND } else { 40 * MILLISECOND };
        // A pass with a small key map needs many steps. Shorter pauses let it end before the
        // timeout.
        let is_late = self.phase == Phase::Healed
            && self.schedule.now() > self.phase_since + 20_000 * MILLISECOND;
        self.schedule.after(if is_late { pause / 20 } else { pause }, Event::Clean);
        Ok(())
    }

    /// One step of one cleaner. Returns whether its pass runs.
    fn clean(&mut self, node: usize, log: LogId) -> Result<bool, Failure> {
        let (before, now) = (
            self.cleaners.by_place.remove(&(node, log)),
            self.nodes[node].clock(self.schedule.now()),
        );
        let (Some((status, reader)), Some(options)) =
            (self.leader_at(node, log), self.options.compaction)
        else {
            return Ok(false);
        };
        let since = (self.nodes[node].life, status.term);
        let mut running = before.filter(|running| running.since == since).unwrap_or_else(|| {
            let cleaner = Cleaner::new(
                reader.clone(),
                options.settings,
                options.cleaner,
                self.random.u64(..),
            );
            Running { cleaner, since, answers: VecDeque::new(), ages: Ages::default() }
        });
        running.ages.seen.note_segments(now, &reader, status.progress.read_bound);
        while let Some((_, Some(result))) =
            running.answers.pop_front_if(|(_, answer)| answer.is_some())
        {
            running.cleaner.answered(now, result);
        }
        if !running.cleaner.is_running() && self.random.u8(0..REQUESTED_ONE_OF) == 0 {
            running.cleaner.request();
        }
        let step = match self.nodes[node].paused_until > self.schedule.now() {
            true => Ok(Step::Waits),
            false => running.cleaner.step(&self.leader(node, now, &status, &running.ages), &Plenty),
        };
        match step {
            Ok(Step::Propose(entry)) => {
                self.cleaners.proposals += 1;
                running.answers.push_back((self.cleaners.proposals, None));
                let asker = Asker::Cleaner { node, log, number: self.cleaners.proposals };
                self.push(node, Inbound::Compaction { log, asker, entry, term: status.term });
            }
            Ok(_) | Err(StorageError::Incomplete) => {}
            Err(_) if self.is_disk_bad(node) => {}
            Err(error) if self.is_damage(node, &error) => {
                if !self.repair(node, status.replica, &error) {
                    self.lose(node, Lost::Damaged);
                }
            }
            Err(error) => {
                return Err(
                    Failure::correctness(format!("compaction can't read: {error}")).about(log)
                );
            }
        }
        let is_busy = running.cleaner.pass_bytes().is_some();
        self.cleaners.by_place.insert((node, log), running);
        Ok(is_busy)
    }

    pub(super) fn leader_at(
        &self,
        node: usize,
        log: LogId,
    ) -> Option<(Status, LogReader<SimDisk>)> {
        let process = self.nodes[node].process.as_ref().filter(|_| !self.is_lost(node))?;
        let replica = process.by_log.get(&log)?;
        let machine = process
            .shard
            .replicator
            .host()
            .get(*replica)
            .filter(|it| it.progress().role == Role::Leader)?;
        Some((machine.status(), process.shard.store.readers.get(replica)?.clone()))
    }

    fn leader(&mut self, node: usize, now: MonotonicTime, status: &Status, ages: &Ages) -> Leader {
        let behind =
            || status.peers.iter().filter(|peer| peer.replica != status.replica && !peer.in_sync);
        let is_reachable =
            |peer: &&PeerStatus| peer.silent_ticks.is_some_and(|ticks| ticks <= REACHABLE_TICKS);
        let aborts = self.nodes[node]
            .process
            .as_ref()
            .and_then(|process| process.aborts.get(&status.replica).cloned());
        Leader {
            now,
            wall: (self.random.u8(0..16) > 0).then(|| self.wall_clock(node)),
            ages: ages.clone().into(),
            term: status.term,
            commit: status.progress.commit,
            bound: status.progress.stable_bound(),
            aborts: aborts.unwrap_or_default(),
            lagging: behind().filter(is_reachable).map(|peer| peer.matched).min(),
            all_in_sync: behind().next().is_none(),
        }
    }

    pub(crate) fn on_cleaner_answer(&mut self, place: (usize, LogId), number: u64, answer: Answer) {
        let answers = self
            .cleaners
            .by_place
            .get_mut(&place)
            .into_iter()
            .flat_map(|running| &mut running.answers);
        if let Some((_, result)) = { answers }.find(|(asked, _)| *asked == number) {
            *result = Some(if let Answer::Committed(index) = answer {
                Ok(index)
            } else {
                Err(format!("{answer:?}"))
            });
        }
    }

    /// Whether compaction has shown that it goes on, in a cluster in which all is healed.
    pub(crate) fn is_compacted_again(&self, log: LogId) -> bool {
        let before = self.cleaners.passes_before.get(&log).copied().unwrap_or(0);
        let is_owed =
            self.options.compaction.is_some() && self.phase == Phase::Healed && !log.has_state();
        !is_owed
            || self
                .checkers
                .logs
                .get(&log)
                .is_some_and(|checks| checks.compaction.has_passed(before))
    }

    /// Checks what a reader got from a replica whose clean part ends at `to`.
    pub(crate) fn check_read(
        &mut self,
        log: LogId,
        from: Offset,
        read: &BatchRead,
        to: Offset,
    ) -> Result<(), String> {
        let checks = self.checkers.of(log);
        if from >= to {
            return checks.log.read(from, &read.batches, read.next);
        }
        self.counts.clean_reads += 1;
        checks.compaction.read(from, &read.batches, read.next, to)
    }
}
