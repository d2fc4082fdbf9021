//! The requests of queues. A name belongs to a queue or to another kind of group, never to both.

use super::{Coordinator, Outcome, is_name};
use crate::committed_offsets::{self, is_mark};
use crate::error::GroupError;
use crate::group::{Caller, Group};
use crate::machine::{Now, StateView};
use crate::queue::{
    Allowance, Answer, COORDINATOR_DEAD_RANGES_MAX, COORDINATOR_REASONS_MAX, Configure, JobPage,
    Queue, Request, Turn,
};
use crate::request::{CommittedOffset, Partition, PhaseName};
use crate::state::{
    GroupValue, decode_offset, encode_offset, group_key, offset_key, offsets_prefix, partition_of,
};
use dlog_core::TopicId;
use prost::Message as _;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

fn turn<C>(now: Now, outcome: &mut Outcome<C>) -> Turn<'_> {
    Turn { now, changes: &mut outcome.changes, messages: &mut outcome.messages }
}

impl<C: Caller, const EPOCH_MAX: i16> Coordinator<C, EPOCH_MAX> {
    /// Comes first in the first step.
    pub(super) fn resume_queues(&mut self, now: Now, outcome: &mut Outcome<C>) {
        let Some(stored) = self.stored_queues.take() else { return };
        self.queues = stored.resume(&mut turn(now, outcome));
        for name in Vec::from_iter(
            self.queues.keys().filter(|name| self.groups.contains_key(*name)).cloned(),
        ) {
            self.forget(&name, &mut outcome.changes);
        }
    }

    pub(super) fn ask_queue(
        &mut self,
        now: Now,
        state: &impl StateView,
        request: Request,
        caller: C,
        outcome: &mut Outcome<C>,
    ) {
        // Idle workers ask all the time, and an outdated "no jobs" or assignment does no harm.
        let may_be_outdated = match &request {
            Request::Exchange(exchange) => exchange.settlements.is_empty(),
            other => {
                matches!(other, Request::Beat(_) | Request::Assign { .. } | Request::Buried { .. })
            }
        };
        let answer = match request {
            Request::Configure(configure) => {
                self.configure(&mut turn(now, outcome), state, &configure)
            }
            Request::Preset(change) if !self.queues.contains_key(&change.queue) => {
                self.presets.change(&change, &mut outcome.changes).map(Answer::Defined)
            }
            request => self.ask_existing(&mut turn(now, outcome), request),
        };
        outcome.reads |= !may_be_outdated || answer.is_err();
        outcome.answers.push((caller, answer.map(|answer| crate::Answer::Queue(Box::new(answer)))));
    }

    fn ask_existing(
        &mut self,
        turn: &mut Turn<'_>,
        request: Request,
    ) -> Result<Answer, GroupError> {
        let is_group = self.groups.contains_key(request.queue())
            || self.consumer_groups.contains_key(request.queue());
        let missing = if is_group { GroupError::NotAQueue } else { GroupError::UnknownGroup };
        let allowance = self.allowance();
        let queue = self.queues.get_mut(request.queue()).ok_or(missing)?;
        queue.allowance = allowance;
        Ok(match request {
            Request::Configure(_) | Request::Define { .. } => {
                Answer::Defined(queue.definition.clone())
            }
            Request::Preset(_) => return Err(GroupError::QueueExists),
            Request::Status { .. } => Answer::Status(queue.status(turn.now.monotonic)),
            Request::Seek { queue: name, topics, positions } => {
                seek(turn, queue, &name, topics, positions)?
            }
            Request::Exchange(exchange) => Answer::Exchanged(queue.exchange(turn, exchange)),
            Request::Jobs { state, from, .. } => {
                Answer::Jobs(queue.jobs(turn.now.monotonic, state, from))
            }
            Request::ChangeDead { change, spans, .. } => {
                Answer::Changed(queue.change_dead(turn, change, &spans))
            }
            Request::ChangeDelayed { change, spans, new_in, .. } => {
                Answer::Changed(queue.change_delayed(turn, change, &spans, &new_in))
            }
            Request::Soonest { count, .. } => {
                let jobs = queue.soonest(turn.now.monotonic, count);
                Answer::Jobs(JobPage { jobs, next: None, keeps_dead: false })
            }
            Request::Failures { .. } => Answer::Failures(queue.failures()),
            Request::Save { from, .. } => queue.saved(from),
            Request::Restore { ranges, .. } => Answer::Changed(queue.restore(turn, ranges)?),
            Request::Letters { from, .. } => Answer::Letters(queue.list_letters(from)),
            Request::ChangeLetters { change, ranges, .. } => {
                Answer::ChangedLetters(queue.change_letters(turn, change, &ranges))
            }
            Request::CountLetters { found, .. } => {
                Answer::Uncounted(queue.count_letters(turn, &found)?)
            }
            Request::Buried { partition, id, result, .. } => {
                queue.buried(turn, partition, id, result);
                Answer::Done
            }
            Request::Beat(beat) => queue.beat(turn.now.monotonic, beat)?,
            Request::Assign { member, topics, .. } => queue.assign(&member, topics)?,
        })
    }

    fn configure(
        &mut self,
        turn: &mut Turn<'_>,
        state: &impl StateView,
        change: &Configure,
    ) -> Result<Answer, GroupError> {
        let name = &change.queue;
        let definition = match self.queues.get(name) {
            Some(queue) if change.exists => queue.definition.changed(change)?,
            Some(_) => return Err(GroupError::QueueExists),
            None if change.exists => return Err(GroupError::UnknownGroup),
            None => {
                self.check_free(change).and_then(|()| self.presets.get(name).changed(change))?
            }
        };
        if change.is_dry_run {
            return Ok(Answer::Defined(definition));
        }
        let new = || Queue::new(name, definition.clone(), offsets_with_step(turn, state, name));
        let queue = self.queues.entry(name.clone()).or_insert_with(new);
        if let Some(topic) = change.former_dead_letter {
            queue.keep_letter_topic(turn, topic);
        }
        queue.define(turn, definition.clone(), &change.starts);
        self.presets.remove(name, turn.changes);
        if self.groups.contains_key(name) {
            self.forget(name, turn.changes);
        }
        Ok(Answer::Defined(definition))
    }

    /// Checks that a name can become a queue's.
    fn check_free(&self, Configure { queue, adopts, .. }: &Configure) -> Result<(), GroupError> {
        let phase = self
            .groups
            .get(queue)
            .map(Group::phase)
            .or(self.consumer_groups.get(queue).map(|_| PhaseName::Stable));
        match phase {
            _ if !is_name(queue) => Err(GroupError::InvalidName),
            Some(_) if !adopts => Err(GroupError::NotAQueue),
            Some(phase) if phase != PhaseName::Empty => Err(GroupError::HasMembers),
            _ if self.staging.has(queue) => Err(GroupError::InTransaction),
            _ => Ok(()),
        }
    }

    /// Makes a queue an empty group, which is then deleted like any other.
    pub(super) fn dissolve_queue(
        &mut self,
        now: Now,
        name: &str,
        keeps_settings: bool,
        outcome: &mut Outcome<C>,
    ) -> Result<(), GroupError> {
        let Some(queue) = self.queues.get(name) else { return Ok(()) };
        queue.check_idle()?;
        if keeps_settings {
            // Nobody chose the default limit, and the next queue of this name gets its own.
            let settings =
                [(dlog_core::queue::settings::DELAY_MAX_DEFAULT.to_owned(), None)].into();
            let chosen = queue.definition.changed(&Configure { settings, ..Default::default() })?;
            self.presets.set(name, &chosen, &mut outcome.changes)?;
        } else {
            // A failover in the middle of a step can leave a preset beside its queue.
            self.presets.remove(name, &mut outcome.changes);
        }
        if let Some(queue) = self.queues.remove(name) {
            // After a prefix of the step, the group's remaining offsets can expire.
            let empty =
                GroupValue { empty_since_ms: now.expiry_base_ms(), ..GroupValue::default() };
            outcome.changes.push((group_key(name), Some(empty.encode_to_vec())));
            self.groups.insert(name.to_owned(), Group::load(empty, now.monotonic));
            queue.delete(&mut turn(now, outcome));
        }
        Ok(())
    }

    /// Takes topics out of a queue, and forgets their jobs.
    pub(super) fn remove_topics(
        &mut self,
        now: Now,
        name: &str,
        (topics, partitions): (&[String], &[Partition]),
        outcome: &mut Outcome<C>,
    ) -> Result<(), GroupError> {
        let queue = self.queues.get_mut(name).ok_or(GroupError::UnknownGroup)?;
        queue.check_idle()?;
        let mut definition = queue.definition.clone();
        definition.topics.retain(|topic| !topics.contains(topic));
        let turn = &mut turn(now, outcome);
        queue.define(turn, definition, &[]);
        let ids = BTreeSet::from_iter(partitions.iter().map(|(topic, _)| *topic));
        queue.forget_letters_of(turn, |topic| ids.contains(&topic));
        queue.drop_topics(turn, |topic| ids.contains(&topic));
        Ok(())
    }

    /// Drops the state in deleted topics. Nothing of a queue expires for its age.
    pub(super) fn drop_deleted_topics(
        &mut self,
        now: Now,
        exists: impl Fn(TopicId) -> bool,
        outcome: &mut Outcome<C>,
    ) {
        let allowance = self.allowance();
        for queue in self.queues.values_mut() {
            queue.allowance = allowance;
            queue.drop_deleted_topics(&mut turn(now, outcome), |topic| !exists(topic));
        }
    }

    pub(super) fn finish_queues(
        &mut self,
        now: Now,
        pause: Option<Duration>,
        outcome: &mut Outcome<C>,
    ) {
        let allowance = self.allowance();
        for queue in self.queues.values_mut() {
            queue.allowance = allowance;
            queue.finish(&mut turn(now, outcome), pause);
        }
        self.queue_bytes = self.queues.values().map(|queue| queue.bytes).sum();
        self.dead_ranges = self.queues.values().map(Queue::dead_ranges).sum();
        self.reasons = self.queues.values().map(Queue::reasons).sum();
    }

    fn allowance(&self) -> Allowance {
        Allowance {
            may_keep_dead: self.dead_ranges < COORDINATOR_DEAD_RANGES_MAX,
            may_keep_reasons: self.reasons < COORDINATOR_REASONS_MAX,
            coordinator_bytes: self.queue_bytes,
        }
    }
}

fn seek(
    turn: &mut Turn<'_>,
    queue: &mut Queue,
    name: &str,
    topics: BTreeSet<String>,
    positions: Vec<(Partition, CommittedOffset)>,
) -> Result<Answer, GroupError> {
    queue.check_idle()?;
    let definition = queue.definition.changed(&Configure { topics, ..Configure::default() })?;
    for (partition, position) in positions {
        match position.next_offset() {
            Some(offset) if !is_mark(&partition) => {
                queue.seek(turn, partition, offset.0, position.metadata)
            }
            _ => turn.changes.push((offset_key(name, partition), Some(encode_offset(&position)))),
        }
    }
    queue.forget_revived(turn);
    queue.define(turn, definition, &[]);
    Ok(Answer::Done)
}

/// A group's committed offsets, with the changes of this step, which the state lacks.
fn offsets_with_step(
    turn: &Turn<'_>,
    state: &impl StateView,
    group: &str,
) -> Vec<(Partition, CommittedOffset)> {
    let mut offsets = BTreeMap::from_iter(committed_offsets::read(state, group, None));
    let prefix = offsets_prefix(group);
    for (key, value) in turn.changes.iter().filter(|(key, _)| key.starts_with(&prefix)) {
        let Some(partition) = partition_of(key).filter(|partition| !is_mark(partition)) else {
            continue;
        };
        match value.as_deref().and_then(decode_offset) {
            Some(offset) => offsets.insert(partition, offset),
            None => offsets.remove(&partition),
        };
    }
    offsets.into_iter().collect()
}
