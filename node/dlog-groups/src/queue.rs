//! A queue: a group whose workers lock single records, its *jobs*.
//!
//! All state is at the coordinator, the locks too, so it survives every failover. The leader of a
//! partition offers what it can read in an [`exchange`], gets offsets, and reads them. A queue's
//! *start* in a partition, its first unfinished offset, is an ordinary committed offset.
//!
//! ```text
//! new ─► locked ─► finished, by an accept
//!         ▲  ├───► dying ─► finished, once the dead-letter topic has it
//!         │  ▼
//!        waiting
//! ```

mod allowance;
mod countdown;
mod dropped;
pub mod exchange;
mod exchanging;
mod ledger;
mod lettered;
mod letters;
mod loading;
mod members;
mod offsets;
mod operating;
mod pace;
mod presets;
mod reasons;
mod request;
mod runs;
pub mod schedule;
mod stored;

pub(crate) use allowance::{Allowance, COORDINATOR_DEAD_RANGES_MAX, COORDINATOR_REASONS_MAX};
pub(crate) use loading::Stored;

pub(crate) use presets::Presets;
pub use request::{
    Answer, Beat, Configure, DeadChange, Definition, DelayedChange, JobPage, JobState,
    LetterChange, LetterPage, LetterRange, Listed, Progress, Request, Saved, SavedState, Status,
    WaitingJob,
};
pub use stored::{Delay, Dropped, Failure, definitions};

use crate::changes::Change;
use crate::consumer_group::LEAVES;
use crate::error::GroupError;
use crate::machine::Now;
use crate::message::Message;
use crate::request::{CommittedOffset, Described, Partition, PhaseName};
use allowance::{Fill, QUEUE_DEAD_RANGES_MAX};
use countdown::Countdown;
use dlog_core::queue::rules::check_definition;
use dlog_core::queue::settings::DEAD_LETTER;
use dlog_core::queue::{KIND, Settings, check_topics};
use dlog_core::{MonotonicTime, TopicId};
use exchange::{Buried, Setter, Span};
use ledger::Ledger;
use letters::Letters;
use members::Members;
use reasons::Reasons;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The most ranges of jobs in one request or answer.
pub const PAGE_RANGES_MAX: usize = 10_000;

/// The time and the results of the current step.
pub(crate) struct Turn<'a> {
    pub(crate) now: Now,
    pub(crate) changes: &'a mut Vec<Change>,
    pub(crate) messages: &'a mut Vec<Message>,
}

/// The same for a ledger, with what it needs of its queue.
struct Step<'a> {
    now: Now,
    changes: &'a mut Vec<Change>,
    messages: &'a mut Vec<Message>,
    queue: &'a str,
    settings: &'a Settings,
    setter: &'a Setter,
    keeps_dead: bool,
    shares_timers: bool,
    deaths: Vec<Failure>,
    failures: Vec<Failure>,
}

/// Invariant: `bytes` and `dead_ranges` are the sums of the ledgers'.
pub(crate) struct Queue {
    name: String,
    pub(crate) definition: Definition,
    ledgers: BTreeMap<Partition, Ledger>,
    members: Members,
    pub(crate) bytes: usize,
    dead_ranges: usize,
    letters: Letters,
    /// The letters that are being sent back, and until when.
    claims: BTreeMap<Span, MonotonicTime>,
    deaths: Reasons,
    /// Those of the deliveries after which jobs have waited for another.
    failures: Reasons,
    dropped: Dropped,
    pub(crate) allowance: Allowance,
    /// It runs from the load until no lock of that time is left.
    countdown: Option<Countdown>,
    /// Its locks have begun again at its load, and wait for a wall clock that can be trusted.
    has_restarted_locks: bool,
    /// Some delays may have been loaded or begun without the agreed time.
    has_unagreed_delays: bool,

    /// The ledgers that may have changed in this step.
    touched: BTreeSet<Partition>,
    /// Nothing is due before this, so that a step needn't visit all ledgers and members.
    pub(crate) next_tick: Option<MonotonicTime>,
    /// Counts the takes. Each begins at another partition.
    takes: usize,
}

impl Definition {
    /// That of a queue that isn't configured yet.
    pub fn blank() -> Definition {
        let own = BTreeMap::new();
        let settings = Settings::parse(&own).expect("the defaults are valid");
        Definition { topics: BTreeSet::new(), own, settings, setter: Setter::default() }
    }

    /// The definition after a change.
    ///
    /// # Errors
    /// If it would be invalid.
    pub fn changed(&self, change: &Configure) -> Result<Definition, GroupError> {
        let mut own = self.own.clone();
        for (name, value) in &change.settings {
            match value {
                Some(value) => own.insert(name.clone(), value.trim().to_owned()),
                None => own.remove(name),
            };
        }
        let settings = Settings::parse(&own).map_err(GroupError::Setting)?;
        let mut topics = &self.topics | &change.topics;
        if check_topics(topics.len()).is_err() {
            topics = &topics - &change.deleted;
        }
        check_definition(&settings, &topics).map_err(GroupError::Setting)?;
        let setter =
            if change.settings.contains_key(DEAD_LETTER) { &change.setter } else { &self.setter };
        Ok(Definition { topics, own, settings, setter: setter.clone() })
    }
}

impl Queue {
    /// A queue that begins at these committed offsets.
    pub(crate) fn new(
        name: &str,
        definition: Definition,
        starts: Vec<(Partition, CommittedOffset)>,
    ) -> Queue {
        let ledger = |(partition, start): (Partition, CommittedOffset)| {
            Some((partition, Ledger::new(partition, start.next_offset()?.0, None)))
        };
        Queue {
            name: name.to_owned(),
            definition,
            ledgers: starts.into_iter().filter_map(ledger).collect(),
            members: Members::default(),
            bytes: 0,
            dead_ranges: 0,
            letters: Letters::new(name),
            claims: BTreeMap::new(),
            deaths: Reasons::new(stored::DEATHS),
            failures: Reasons::new(stored::FAILURES),
            dropped: Dropped::default(),
            allowance: Allowance::default(),
            countdown: None,
            has_restarted_locks: false,
            has_unagreed_delays: false,

            touched: BTreeSet::new(),
            next_tick: None,
            takes: 0,
        }
    }

    /// Works on the ledger of a partition.
    fn with<T>(
        &mut self,
        turn: &mut Turn<'_>,
        partition: Partition,
        work: impl FnOnce(&mut Ledger, &mut Step<'_>) -> T,
    ) -> T {
        let keeps_dead = self.keeps_dead();
        let shares_timers = self.fill() >= Fill::NearlyFull;
        let ledger =
            self.ledgers.entry(partition).or_insert_with(|| Ledger::new(partition, 0, None));
        let Definition { settings, setter, .. } = &self.definition;
        let mut step = Step {
            now: turn.now,
            changes: turn.changes,
            messages: turn.messages,
            queue: &self.name,
            settings,
            setter,
            keeps_dead,
            shares_timers,
            deaths: Vec::new(),
            failures: Vec::new(),
        };
        self.bytes -= ledger.bytes(&self.name);
        self.dead_ranges -= ledger.dead.len();
        let result = work(ledger, &mut step);
        self.bytes += ledger.bytes(&self.name);
        self.dead_ranges += ledger.dead.len();
        let Step { deaths, failures, .. } = step;
        let may_keep_reasons = self.allowance.may_keep_reasons;
        for death in deaths {
            self.deaths.note(turn.changes, &self.name, death, may_keep_reasons);
        }
        for failure in failures {
            self.failures.note(turn.changes, &self.name, failure, may_keep_reasons);
        }
        self.touched.insert(partition);
        self.next_tick = self.next_tick.into_iter().chain(ledger.next_tick()).min();
        result
    }

    fn with_each(&mut self, turn: &mut Turn<'_>, mut work: impl FnMut(&mut Ledger, &mut Step<'_>)) {
        for partition in Vec::from_iter(self.ledgers.keys().copied()) {
            self.with(turn, partition, &mut work);
        }
    }

    /// Stores a definition, after the starts in its new topics.
    pub(crate) fn define(
        &mut self,
        turn: &mut Turn<'_>,
        definition: Definition,
        starts: &[(Partition, u64)],
    ) {
        for (partition, start) in starts {
            if !self.ledgers.contains_key(partition) {
                self.with(turn, *partition, |ledger, step| {
                    ledger.seek(step, *start, String::new())
                });
            }
        }
        turn.changes
            .push((stored::queue_key(&self.name), Some(stored::encode(definition.clone()))));
        self.definition = definition;
        // Dying jobs may have lost their dead-letter topic.
        self.touched.extend(self.ledgers.keys());
    }

    pub(crate) fn check_idle(&self) -> Result<(), GroupError> {
        match self.ledgers.values().map(|ledger| ledger.runs.locked.jobs).sum() {
            _ if self.members.len() > 0 => Err(GroupError::HasMembers),
            0 => Ok(()),
            locked => Err(GroupError::HasLocks(locked)),
        }
    }

    pub(crate) fn seek(
        &mut self,
        turn: &mut Turn<'_>,
        partition: Partition,
        offset: u64,
        metadata: String,
    ) {
        self.with(turn, partition, |ledger, step| ledger.seek(step, offset, metadata));
    }

    /// Deletes all state in the topics that `goes` chooses.
    pub(crate) fn drop_topics(&mut self, turn: &mut Turn<'_>, goes: impl Fn(TopicId) -> bool) {
        for partition in
            Vec::from_iter(self.ledgers.keys().copied().filter(|(topic, _)| goes(*topic)))
        {
            self.with(turn, partition, Ledger::delete);
            self.ledgers.remove(&partition);
            self.touched.remove(&partition);
        }
    }

    /// Its definition goes first, so that no prefix of this is a queue that has forgotten its
    /// accepts.
    pub(crate) fn delete(mut self, turn: &mut Turn<'_>) {
        turn.changes.push((stored::queue_key(&self.name), None));
        self.drop_topics(turn, |_| true);
        self.letters.delete(turn.changes);
        self.deaths.delete(turn.changes, &self.name);
        self.failures.delete(turn.changes, &self.name);
        turn.changes
            .extend((self.dropped.count > 0).then(|| (stored::dropped_key(&self.name), None)));
    }

    pub(crate) fn buried(
        &mut self,
        turn: &mut Turn<'_>,
        partition: Partition,
        id: u64,
        result: Result<Buried, String>,
    ) {
        if self.ledgers.get(&partition).is_some_and(|ledger| ledger.awaits_burial(id)) {
            result.iter().for_each(|buried| self.note_letters(turn, buried));
            self.with(turn, partition, |ledger, step| ledger.buried(step, id, result));
        }
    }

    /// Those of its dead jobs, with and without letters.
    pub(crate) fn dead_ranges(&self) -> usize {
        self.dead_ranges + self.letters.len()
    }

    pub(crate) fn reasons(&self) -> usize {
        self.deaths.entries.len() + self.failures.entries.len()
    }

    fn keeps_dead(&self) -> bool {
        self.allowance.may_keep_dead && self.dead_ranges() < QUEUE_DEAD_RANGES_MAX
    }

    pub(crate) fn beat(&mut self, now: MonotonicTime, beat: Beat) -> Result<Answer, GroupError> {
        if beat.epoch == LEAVES {
            self.members.leave(&beat.member);
            return Ok(Answer::Done);
        }
        check_topics(beat.topics.as_ref().map_or(0, BTreeSet::len)).map_err(GroupError::Setting)?;
        let deadline = now.plus(self.definition.settings.session);
        let topics = self.members.hear(beat, deadline)?;
        self.next_tick = Some(self.next_tick.map_or(deadline, |tick| tick.min(deadline)));
        Ok(Answer::Subscribed { topics, definition: self.definition.clone() })
    }

    pub(crate) fn assign(
        &mut self,
        id: &str,
        mut topics: BTreeMap<String, (TopicId, u32)>,
    ) -> Result<Answer, GroupError> {
        topics.retain(|name, _| self.definition.topics.contains(name));
        self.members.assign(id, &topics)
    }

    /// Ends a step: applies the timeouts, which a `pause` of the process extends, and writes the
    /// marks.
    pub(crate) fn finish(&mut self, turn: &mut Turn<'_>, pause: Option<Duration>) {
        let now = turn.now.monotonic;
        if turn.now.is_wall_trusted() && std::mem::take(&mut self.has_restarted_locks) {
            self.with_each(turn, |ledger, step| ledger.runs.resume_locks(step));
        }
        match turn.now.agreed() {
            None => self.has_unagreed_delays = true,
            Some(agreed) if self.has_unagreed_delays => {
                self.has_unagreed_delays = false;
                self.with_each(turn, |ledger, step| ledger.runs.resume_delays(step, agreed));
            }
            Some(_) => {}
        }
        if let Some(pause) = pause
            && self.next_tick.is_some()
        {
            self.members.forgive(pause, now.plus(self.definition.settings.session));
            self.with_each(turn, |ledger, step| ledger.forgive(step, pause));
        }
        if self.next_tick.is_some_and(|tick| tick <= now) {
            self.next_tick = self.members.tick(now);
            self.with_each(turn, |ledger, step| {
                ledger.tick(step);
                ledger.bury(step);
            });
        }
        self.count_down(turn);
        for partition in std::mem::take(&mut self.touched) {
            self.with(turn, partition, |ledger, step| {
                ledger.bury(step);
                ledger.save(step);
            });
        }
        self.touched.clear();
    }

    fn count_down(&mut self, turn: &mut Turn<'_>) {
        let now = turn.now.monotonic;
        if let Some(countdown) = self.countdown.take_if(|countdown| countdown.store_at <= now) {
            let mut has_locks = false;
            self.with_each(turn, |ledger, step| {
                has_locks |= ledger.runs.store_lock_rests(step, countdown.loaded_at);
            });
            self.countdown = has_locks.then(|| countdown.after_store(now));
        }
        // A queue that has locks has a next tick.
        if let (Some(countdown), Some(tick)) = (self.countdown, &mut self.next_tick) {
            *tick = countdown.store_at.min(*tick);
        }
    }

    fn fill(&self) -> Fill {
        self.allowance.fill(self.bytes)
    }

    fn progress(&self, ledger: &Ledger, now: MonotonicTime) -> Progress {
        let mut progress = ledger.progress(now);
        if let Some(first) = progress.first_delayed.as_mut().filter(|it| it.deliveries > 0) {
            first.reason = self.failures.of(first.job, first.deliveries).map(str::to_owned);
        }
        progress
    }

    pub(crate) fn status(&self, now: MonotonicTime) -> Status {
        Status {
            definition: self.definition.clone(),
            partitions: self
                .ledgers
                .iter()
                .map(|(partition, ledger)| (*partition, self.progress(ledger, now)))
                .collect(),
            is_full: self.fill() >= Fill::Full,
            is_half_full: self.fill() >= Fill::Half,
            dropped: self.dropped,
            remembered: self.letters.remembered,
            first_letters: self.first_letters(),
            counted: if self.definition.settings.remembers_dead { self.letters.counted } else { 0 },
            uncounted: self
                .letters
                .tails
                .keys()
                .map(|it| (*it, self.letters.uncounted(*it)))
                .collect(),
        }
    }

    pub(crate) fn members(&self) -> usize {
        self.members.len()
    }

    /// dlog's own workers are no members, so only their locks show that the queue is in use.
    pub(crate) fn phase(&self) -> PhaseName {
        if self.check_idle().is_ok() { PhaseName::Empty } else { PhaseName::Stable }
    }

    pub(crate) fn describe(&self) -> Described {
        Described {
            phase: self.phase(),
            generation: self.members.epoch,
            kind: KIND.to_owned(),
            protocol: "simple".to_owned(),
            members: self.members.describe(),
            queue_topics: Some(self.definition.topics.clone()),
        }
    }
}
