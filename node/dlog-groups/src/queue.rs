//! A queue: a group whose workers lock single records, its *jobs*.
//!
//! All state is at the coordinator, the locks too, so it survives every failover. The leader of a
//! partition offers what it can read in an [`Exchange`], gets offsets, and reads them. A queue's
//! *start* in a partition, its first unfinished offset, is an ordinary committed offset.
//!
//! ```text
//! new ─► locked ─► finished, by an accept
//!         ▲  ├───► dying ─► finished, once the dead-letter topic has it
//!         │  ▼
//!        waiting
//! ```

mod countdown;
mod dead;
mod deaths;
mod dropped;
pub mod exchange;
mod ledger;
mod lettered;
mod letters;
mod loading;
mod members;
mod presets;
mod request;
mod runs;
pub mod schedule;
mod stored;

pub(crate) use loading::Stored;
pub(crate) use presets::Presets;
pub use request::{
    Answer, Beat, Configure, DeadChange, Definition, JobPage, JobState, LetterChange, LetterPage,
    LetterRange, Listed, Progress, Request, Status,
};
pub use stored::{Death, Dropped, definitions};

use crate::changes::Change;
use crate::error::GroupError;
use crate::machine::Now;
use crate::message::Message;
use crate::request::{CommittedOffset, Described, Partition, PhaseName};
use crate::shared::LEAVES;
use countdown::Countdown;
use deaths::Deaths;
use dlog_core::limits::MIB;
use dlog_core::queue::settings::DEAD_LETTER;
use dlog_core::queue::{KIND, Settings, check_topics};
use dlog_core::{MonotonicTime, TopicId};
use exchange::{Buried, Exchange, Exchanged, Offer, Refused, Setter, Span, Verdict};
use ledger::{Ledger, Take};
use letters::Letters;
use members::Members;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use stored::Held;

/// With more bytes of runs in a queue, or in all queues of a coordinator, only retries are handed
/// out.
const QUEUE_BYTES_MAX: usize = 8 * MIB;
pub(crate) const COORDINATOR_BYTES_MAX: usize = 64 * MIB;
/// With more ranges of dead jobs in a queue, or in all queues of a coordinator, further ones are
/// dropped.
const QUEUE_DEAD_RANGES_MAX: usize = 250_000;
pub(crate) const COORDINATOR_DEAD_RANGES_MAX: usize = 1_000_000;
/// With more reasons of deaths in all queues of a coordinator, each keeps only as many as it has.
pub(crate) const COORDINATOR_DEATHS_MAX: usize = 200_000;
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
    stores_lock_ends: bool,
    deaths: Vec<Death>,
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
    deaths: Deaths,
    dropped: Dropped,
    pub(crate) stores_letters: bool,
    /// Whether the coordinator lets it keep the reasons of further deaths.
    pub(crate) may_keep_deaths: bool,
    pub(crate) stores_lock_ends: bool,
    pub(crate) stores_lock_rests: bool,
    /// It runs from the load until no lock of that time is left.
    countdown: Option<Countdown>,
    /// Its locks have begun again at its load, and wait for a wall clock that can be trusted.
    has_restarted_locks: bool,
    /// Some delays may have been loaded or begun without the agreed time.
    has_unagreed_delays: bool,
    /// Whether the coordinator lets it keep further dead jobs.
    pub(crate) may_keep_dead: bool,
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
        check_topics(topics.len()).map_err(GroupError::Setting)?;
        if let Some(topic) =
            settings.dead_letter.as_ref().filter(|topic| topics.contains(topic.as_str()))
        {
            let text =
                format!("{topic} can't be both a topic of the queue and its dead-letter topic");
            return Err(GroupError::Setting(text));
        }
        if !settings.remembers && settings.dead_letter.is_none() {
            return Err(GroupError::Setting(
                "only a queue with a dead-letter topic can forget its dead jobs".to_owned(),
            ));
        }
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
            deaths: Deaths::default(),
            dropped: Dropped::default(),
            stores_letters: false,
            may_keep_deaths: false,
            stores_lock_ends: false,
            stores_lock_rests: false,
            countdown: None,
            has_restarted_locks: false,
            has_unagreed_delays: false,
            may_keep_dead: false,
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
            stores_lock_ends: self.stores_lock_ends,
            deaths: Vec::new(),
        };
        self.bytes -= ledger.runs.bytes;
        self.dead_ranges -= ledger.dead.len();
        let result = work(ledger, &mut step);
        self.bytes += ledger.runs.bytes;
        self.dead_ranges += ledger.dead.len();
        if self.stores_letters {
            for death in step.deaths.into_iter() {
                self.deaths.note(turn.changes, &self.name, death, self.may_keep_deaths);
            }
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
        turn.changes
            .extend((self.dropped.count > 0).then(|| (stored::dropped_key(&self.name), None)));
    }

    /// `has_room` says whether the coordinator may keep more runs.
    pub(crate) fn exchange(
        &mut self,
        turn: &mut Turn<'_>,
        mut exchange: Exchange,
        has_room: bool,
    ) -> Exchanged {
        let Exchange { holder, round, unanswered, .. } = exchange;
        if unanswered > 0 {
            // An attempt that arrives late must leave the locks of its successors alone.
            let is_earlier = |of: u32| (1..=unanswered).contains(&round.wrapping_sub(of));
            self.with_each(turn, |ledger, step| {
                ledger.settle_all(step, holder, is_earlier, Verdict::GiveBack)
            });
        }
        let refused = self.settle(turn, &exchange);
        if exchange.leaves {
            self.with_each(turn, |ledger, step| {
                ledger.settle_all(step, holder, |_| true, Verdict::Release)
            });
        }
        exchange.offers.retain(|offer| self.definition.topics.contains(&offer.name));
        self.takes = self.takes.wrapping_add(usize::from(exchange.count > 0));
        // A plain rotation would always give the same partition to each of a few nodes that take
        // turns.
        let first =
            crc32c::crc32c(&self.takes.to_le_bytes()) as usize % exchange.offers.len().max(1);
        exchange.offers.rotate_left(first);

        let Settings { is_committed, lock, deliveries, delay_max, .. } = self.definition.settings;
        let may_grow = has_room && !self.is_full();
        let end = |offer: &Offer| {
            if !may_grow {
                0
            } else if is_committed {
                offer.stable_end
            } else {
                offer.span.end
            }
        };
        let mut take = Take {
            held: Held { holder, round, until_ms: None, rest_ms: None },
            wanted: exchange.count.into(),
            locks: Vec::new(),
        };
        let mut has_jobs = false;
        for offer in &exchange.offers {
            self.with(turn, offer.span.partition(), |ledger, step| {
                ledger.note_log_start(step, offer);
                has_jobs |= ledger.has_jobs(step, end(offer));
                ledger.lock_retries(step, &mut take);
            });
        }
        for offer in &exchange.offers {
            if has_jobs && take.wanted > 0 {
                self.with(turn, offer.span.partition(), |ledger, step| {
                    ledger.lock_new(step, &mut take, end(offer))
                });
            }
        }
        let topics = self.definition.topics.iter().cloned().collect();
        let lock_ms = lock.as_millis() as u32;
        let delay_max_ms = delay_max.as_millis() as u32;
        Exchanged {
            refused,
            locks: take.locks,
            has_jobs,
            topics,
            lock_ms,
            deliveries,
            is_committed,
            delay_max_ms,
        }
    }

    fn settle(
        &mut self,
        turn: &mut Turn<'_>,
        Exchange { settlements, is_kafka, .. }: &Exchange,
    ) -> Vec<Refused> {
        let mut refused = Vec::new();
        let mut stopped = BTreeSet::new();
        if *is_kafka {
            for (number, settlement) in (0..).zip(settlements) {
                let span = settlement.span;
                let is_forbidden =
                    settlement.verdict() == Verdict::Renew && !self.definition.settings.renews;
                let fits = self
                    .ledgers
                    .get(&span.partition())
                    .is_some_and(|ledger| ledger.refused(settlement).is_empty());
                if (is_forbidden || !fits) && stopped.insert(span.partition()) {
                    refused.push(Refused { number, span });
                }
            }
        }
        for (number, settlement) in (0..).zip(settlements) {
            let partition = settlement.span.partition();
            let offsets = match self.ledgers.get(&partition) {
                _ if stopped.contains(&partition) => continue,
                None => vec![settlement.span.offsets()],
                Some(ledger) => {
                    let offsets = ledger.refused(settlement);
                    self.with(turn, partition, |ledger, step| ledger.settle(step, settlement));
                    offsets
                }
            };
            refused.extend(
                offsets
                    .into_iter()
                    .map(|offsets| Refused { number, span: Span::new(partition, offsets) }),
            );
        }
        refused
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

    pub(crate) fn deaths(&self) -> usize {
        self.deaths.0.len()
    }

    fn keeps_dead(&self) -> bool {
        self.may_keep_dead && self.dead_ranges() < QUEUE_DEAD_RANGES_MAX
    }

    pub(crate) fn jobs(
        &self,
        now: MonotonicTime,
        state: JobState,
        (first, offset): (Partition, u64),
    ) -> JobPage {
        let from = |partition: &Partition| if *partition == first { offset } else { 0 };
        let mut all =
            self.ledgers.range(first..).flat_map(|(it, ledger)| ledger.list(state, from(it), now));
        let jobs = all.by_ref().take(PAGE_RANGES_MAX).collect();
        JobPage { jobs, next: all.next().map(|listed| listed.span), keeps_dead: self.keeps_dead() }
    }

    /// Returns the number of jobs that have changed.
    pub(crate) fn change_dead(
        &mut self,
        turn: &mut Turn<'_>,
        change: DeadChange,
        spans: &[Span],
    ) -> u64 {
        let mut count = 0;
        for span in spans {
            if self.ledgers.contains_key(&span.partition()) {
                count += self.with(turn, span.partition(), |it, step| {
                    it.change_dead(step, span.offsets(), change)
                });
            }
        }
        count
    }

    /// Returns the number of jobs that were finished.
    pub(crate) fn discard_delayed(
        &mut self,
        turn: &mut Turn<'_>,
        spans: &[Span],
        new_in: &BTreeMap<TopicId, String>,
    ) -> u64 {
        let mut count = 0;
        for span in spans {
            if new_in
                .get(&TopicId(span.topic))
                .is_some_and(|name| self.definition.topics.contains(name))
            {
                self.with(turn, span.partition(), |ledger, step| {
                    ledger.make_waiting(step, span.end)
                });
            }
            if self.ledgers.contains_key(&span.partition()) {
                count += self.with(turn, span.partition(), |ledger, step| {
                    ledger.finish_waiting(step, span.offsets())
                });
            }
        }
        count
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
        if let Some(countdown) = self.countdown.take_if(|countdown| countdown.store_at <= now)
            && self.stores_lock_rests
        {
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

    fn is_full(&self) -> bool {
        self.bytes >= QUEUE_BYTES_MAX
    }

    pub(crate) fn status(&self, now: MonotonicTime, coordinator_bytes: usize) -> Status {
        Status {
            definition: self.definition.clone(),
            partitions: self
                .ledgers
                .iter()
                .map(|(partition, ledger)| (*partition, ledger.progress(now)))
                .collect(),
            is_full: self.is_full() || coordinator_bytes >= COORDINATOR_BYTES_MAX,
            is_half_full: self.bytes >= QUEUE_BYTES_MAX / 2
                || coordinator_bytes >= COORDINATOR_BYTES_MAX / 2,
            dropped: self.dropped,
            remembered: self.letters.remembered,
            first_letters: self.first_letters(),
            counted: if self.definition.settings.remembers { self.letters.counted } else { 0 },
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
