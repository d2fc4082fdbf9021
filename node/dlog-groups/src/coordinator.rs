//! [`Coordinator`]: all groups and transactional ids of one log.

mod consumer_groups;
mod expiry;
mod mixing;
mod offsets;
mod queueing;

use crate::changes::Change;
use crate::consumer_format;
use crate::consumer_group::ConsumerGroup;
use crate::error::GroupError;
use crate::group::{Answers, Caller, Group, SOLE_READER};
use crate::machine::{Environment, Machine, Now, StateView, Topics};
use crate::queue::{self, Queue};
use crate::request::{
    Answer, CONSUMER, Join, Leaver, Listed, Membership, NAME_BYTES_MAX, Outcome, Partition,
    PhaseName, Request,
};
use crate::staging::Staging;
use crate::state::{GROUPS, GroupValue, group_key, offset_key, offsets_prefix};
use crate::transactions::{self, Transactions};
use dlog_core::MonotonicTime;
use prost::Message as _;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// The runs of about 150,000 jobs.
const LARGE_QUEUE_BYTES: usize = 8 * dlog_core::limits::MIB;
/// A step that is this much later than asked for shows that the process was paused. Heartbeats may
/// have waited meanwhile, so sessions are extended.
const PAUSE_MIN: Duration = Duration::from_secs(1);
/// The longest time between two steps while a group has members.
const STEP_EVERY: Duration = Duration::from_millis(500);

/// The groups and transactional ids of one log, while this node leads it. The simulator makes
/// `EPOCH_MAX` small, so that a short run reaches it.
pub struct Coordinator<C, const EPOCH_MAX: i16 = { transactions::EPOCH_MAX }> {
    /// The classic groups. No name is in `consumer_groups` or `queues` too.
    groups: BTreeMap<String, Group<C>>,
    consumer_groups: BTreeMap<String, ConsumerGroup>,
    heard: Vec<consumer_groups::Heard<C>>,
    /// The keys of members of the new protocol that an interrupted conversion has left. The first
    /// step deletes them.
    left_over: Vec<Change>,
    /// `None` before the first step.
    topics: Option<Arc<dyn Topics>>,
    queues: BTreeMap<String, Queue>,
    presets: queue::Presets,
    /// Until the first step, the queues are here.
    stored_queues: Option<queue::Stored>,
    /// The bytes of all queues' runs after the last step.
    queue_bytes: usize,
    /// The same for their ranges of dead jobs.
    dead_ranges: usize,
    /// The reasons of deaths and failures that all queues keep.
    reasons: usize,
    /// Groups that may have changed since the last step.
    touched: BTreeSet<String>,
    stepped: MonotonicTime,
    staging: Staging<C>,
    transactions: Transactions<C>,
}

impl<C: Caller, const EPOCH_MAX: i16> Machine for Coordinator<C, EPOCH_MAX> {
    type Request = Request;
    type Caller = C;
    type Answer = Result<Answer, GroupError>;

    fn load(now: MonotonicTime, state: &impl StateView) -> Result<Self, String> {
        let mut groups = BTreeMap::new();
        for (key, value) in state.scan(GROUPS) {
            let name = String::from_utf8_lossy(&key[GROUPS.len()..]).into_owned();
            let value = GroupValue::decode(value).map_err(|error| format!("{name}: {error}"))?;
            groups.insert(name, Group::load(value, now));
        }
        let staging = Staging::load(now, state)?;
        let transactions = Transactions::load(now, state, EPOCH_MAX)?;
        let mut coordinator = Coordinator {
            groups,
            consumer_groups: BTreeMap::new(),
            heard: Vec::new(),
            left_over: Vec::new(),
            topics: None,
            queues: BTreeMap::new(),
            presets: queue::Presets::load(state)?,
            stored_queues: queue::Stored::load(state)?,
            queue_bytes: 0,
            dead_ranges: 0,
            reasons: 0,
            touched: BTreeSet::new(),
            stepped: now,
            staging,
            transactions,
        };
        coordinator.load_members(now, state)?;
        Ok(coordinator)
    }

    fn note_first(&mut self) {
        self.staging.note_first();
        self.transactions.note_first();
    }

    fn is_large(&self) -> bool {
        self.stored_queues.is_some() || self.queue_bytes > LARGE_QUEUE_BYTES
    }

    fn set_topics(&mut self, topics: Arc<dyn Topics>) {
        self.topics = Some(topics);
    }

    fn take(
        &mut self,
        now: Now,
        state: &impl StateView,
        request: Request,
        caller: C,
        outcome: &mut Outcome<C>,
    ) {
        outcome.changes.append(&mut self.left_over);
        self.resume_queues(now, outcome);
        let at = now.monotonic;
        let answers = &mut outcome.answers;
        match request {
            Request::Join(join) => self.join_any(now, join, caller, outcome),
            Request::Sync(sync) => self.sync(now, sync, caller, outcome),
            Request::Heartbeat(from) => answers.push((caller, self.heartbeat(now, &from))),
            Request::Rights(rights) => {
                self.take_rights(at, rights);
                answers.push((caller, Ok(Answer::Done)));
            }
            Request::Beat(beat) => self.beat(now, *beat, caller, outcome),
            Request::Leave { group, members } => {
                let results =
                    members.iter().map(|leaver| self.leave(now, &group, leaver, outcome)).collect();
                outcome.answers.push((caller, Ok(Answer::Left(results))));
            }
            Request::Commit(commit) => {
                let answer = self.commit(now, commit, outcome);
                outcome.answers.push((caller, answer));
            }
            Request::Offsets { group, partitions } => {
                let offsets = crate::committed_offsets::read(state, &group, partitions.as_deref());
                answers.push((caller, Ok(Answer::Offsets(offsets))));
                outcome.reads = true;
            }
            Request::StableOffsets { group, partitions } => {
                answers.push((caller, Ok(self.stable_offsets(state, &group, partitions))));
                outcome.reads = true;
            }
            Request::Stage { commit, .. } if !is_name(&commit.from.group) => {
                answers.push((caller, Err(GroupError::InvalidName)));
            }
            Request::Stage { commit, transaction, producer, connected } => {
                self.staging.hold(
                    at,
                    (commit, transaction.check(producer), connected),
                    caller,
                    outcome,
                );
            }
            Request::Checked { id, result } => self.stage(now, id, result, outcome),
            Request::Marker { group, marker } => {
                answers.push((caller, Ok(Answer::Done)));
                self.touch(&group);
                self.staging.end(&group, &marker, now.wall_ms(), &mut outcome.changes);
                // A newer coordinator may have staged offsets.
                outcome.reads = true;
            }
            Request::Transaction(request) => {
                self.transactions.take(now, state, request, caller, outcome)
            }
            Request::Queue(request) => self.ask_queue(now, state, *request, caller, outcome),
            Request::List => answers.push((caller, Ok(self.list()))),
            Request::Describe { group } => answers.push((caller, self.describe(&group))),
            Request::Delete { group, keeps_settings } => {
                let dissolved = self.dissolve_queue(now, &group, keeps_settings, outcome);
                let deleted =
                    dissolved.and_then(|()| self.delete(state, &group, &mut outcome.changes));
                outcome.answers.push((caller, deleted.map(|()| Answer::Done)));
            }
            Request::DeleteOffsets { group, partitions, topics } => {
                let deleted = if self.queues.contains_key(&group) {
                    self.remove_topics(now, &group, (&topics, &partitions), outcome)
                } else {
                    self.delete_offsets(&group, &partitions, &topics, &mut outcome.changes)
                };
                outcome.answers.push((caller, deleted.map(|()| Answer::Done)));
            }
            Request::DeleteUnusedOffsets { group, topics } => {
                let deleted = self.delete_unused_offsets(&group, &topics, &mut outcome.changes);
                answers.push((caller, deleted));
            }
        }
    }

    fn finish(&mut self, now: Now, outcome: &mut Outcome<C>) {
        outcome.changes.append(&mut self.left_over);
        self.resume_queues(now, outcome);
        let at = now.monotonic;
        self.transactions.finish(now, outcome);
        self.staging.finish(at, outcome);
        let pause = Some(at.since(self.stepped)).filter(|pause| *pause >= STEP_EVERY + PAUSE_MIN);
        self.stepped = at;
        self.finish_heartbeats(now, pause, outcome);
        self.finish_queues(now, pause, outcome);
        for (name, group) in &mut self.groups {
            if let Some(pause) = pause {
                group.forgive(pause);
            }
            if group.next_tick().is_some_and(|due| due <= at) {
                group.tick(at, &mut outcome.answers);
                self.touched.insert(name.clone());
            }
        }
        for name in std::mem::take(&mut self.touched) {
            let value = self.groups.get_mut(&name).and_then(|group| group.take_changed(now));
            outcome
                .changes
                .extend(value.map(|value| (group_key(&name), Some(value.encode_to_vec()))));
        }
    }

    fn expire(&mut self, now: Now, node: &impl Environment, outcome: &mut Outcome<C>) {
        self.resume_queues(now, outcome);
        self.drop_deleted_topics(now, |topic| node.topic_exists(topic), outcome);
        self.expire_groups(now, node, outcome);
    }

    fn next_step(&self) -> Option<MonotonicTime> {
        let of_consumer_groups = self.consumer_groups.values().map(ConsumerGroup::next_tick);
        let of_queues = self.queues.values().filter_map(|queue| queue.next_tick);
        let of_queues = of_queues.chain(self.stored_queues.as_ref().map(|_| self.stepped));
        let of_groups = self
            .groups
            .values()
            .filter_map(Group::next_tick)
            .chain(of_consumer_groups)
            .chain(of_queues)
            .min();
        let of_groups = of_groups.map(|due| due.min(self.stepped.plus(STEP_EVERY)));
        [of_groups, self.staging.next_step(), self.transactions.next_step()]
            .into_iter()
            .flatten()
            .min()
    }

    fn into_callers(self) -> impl Iterator<Item = C> {
        let of_groups = self.groups.into_values().flat_map(Group::into_callers);
        let of_groups = of_groups.chain(self.heard.into_iter().map(|heard| heard.caller));
        of_groups.chain(self.staging.into_callers()).chain(self.transactions.into_callers())
    }
}

impl<C: Caller, const EPOCH_MAX: i16> Coordinator<C, EPOCH_MAX> {
    /// The number of its groups and queues.
    pub fn group_count(&self) -> usize {
        self.groups.len() + self.consumer_groups.len() + self.queues.len()
    }

    /// Returns a group that the caller may change.
    fn touch(&mut self, name: &str) -> Option<&mut Group<C>> {
        let group = self.groups.get_mut(name)?;
        self.touched.insert(name.to_owned());
        Some(group)
    }

    fn join(&mut self, now: MonotonicTime, join: Join, caller: C, answers: &mut Answers<C>) {
        let name = join.group.clone();
        let error = match () {
            () if !is_name(&name) => GroupError::InvalidName,
            () if self.consumer_groups.contains_key(&name) => GroupError::NewProtocol,
            () if self.queues.contains_key(&name) => GroupError::Queue,
            () if !join.member.is_empty() && !self.groups.contains_key(&name) => {
                GroupError::UnknownMember
            }
            () => {
                self.groups.entry(name.clone()).or_insert_with(Group::new);
                if let Some(group) = self.touch(&name) {
                    group.join(now, join, caller, answers);
                }
                return;
            }
        };
        answers.push((caller, Err(error)));
    }

    fn leave(
        &mut self,
        now: Now,
        name: &str,
        leaver: &Leaver,
        outcome: &mut Outcome<C>,
    ) -> Result<(), GroupError> {
        match self.consumer_groups.get_mut(name) {
            Some(group) => group.leave(now.expiry_base_ms(), leaver, &mut outcome.changes),
            None => self.touch(name).ok_or(GroupError::UnknownMember)?.leave(
                now.monotonic,
                leaver,
                &mut outcome.answers,
            ),
        }
    }

    fn list(&self) -> Answer {
        let listed = |(name, group): (&String, &Group<C>)| Listed {
            group: name.clone(),
            kind: group.kind().to_owned(),
            phase: group.phase(),
            members: group.len(),
            has_new_protocol: false,
            is_queue: false,
        };
        let of_new_protocol = |(name, group): (&String, &ConsumerGroup)| Listed {
            group: name.clone(),
            kind: CONSUMER.to_owned(),
            phase: group.phase(),
            members: group.len(),
            has_new_protocol: true,
            is_queue: false,
        };
        let queue = |(name, queue): (&String, &Queue)| Listed {
            group: name.clone(),
            kind: dlog_core::queue::KIND.to_owned(),
            phase: queue.phase(),
            members: queue.members(),
            has_new_protocol: false,
            is_queue: true,
        };
        let groups =
            self.groups.iter().map(listed).chain(self.consumer_groups.iter().map(of_new_protocol));
        Answer::Groups(groups.chain(self.queues.iter().map(queue)).collect())
    }

    fn describe(&self, name: &str) -> Result<Answer, GroupError> {
        let described = self.groups.get(name).map(Group::describe);
        let described =
            described.or_else(|| self.consumer_groups.get(name).map(ConsumerGroup::describe));
        let described = described.or_else(|| self.queues.get(name).map(Queue::describe));
        described.map(Answer::Described).ok_or(GroupError::UnknownGroup)
    }

    fn delete(
        &mut self,
        state: &impl StateView,
        name: &str,
        changes: &mut Vec<Change>,
    ) -> Result<(), GroupError> {
        if self.consumer_groups.contains_key(name)
            || self.groups.get(name).ok_or(GroupError::UnknownGroup)?.phase() != PhaseName::Empty
        {
            return Err(GroupError::HasMembers);
        }
        if self.staging.has(name) {
            return Err(GroupError::InTransaction);
        }
        let prefix = offsets_prefix(name);
        // Commits of this step aren't in the state yet.
        changes.retain(|(key, _)| !key.starts_with(&prefix));
        changes.extend(state.scan(&prefix).into_iter().map(|(key, _)| (key.to_vec(), None)));
        self.forget(name, changes);
        Ok(())
    }

    fn forget(&mut self, name: &str, changes: &mut Vec<Change>) {
        self.groups.remove(name);
        self.touched.remove(name);
        changes.push((group_key(name), None));
    }

    fn delete_offsets(
        &mut self,
        name: &str,
        partitions: &[Partition],
        topics: &[String],
        changes: &mut Vec<Change>,
    ) -> Result<(), GroupError> {
        let read = self.topics_read(name)?;
        if topics.iter().any(|topic| read.contains(topic)) {
            return Err(GroupError::Subscribed);
        }
        self.delete_each(name, partitions, changes);
        Ok(())
    }

    fn delete_unused_offsets(
        &mut self,
        name: &str,
        topics: &[(String, Vec<Partition>)],
        changes: &mut Vec<Change>,
    ) -> Result<Answer, GroupError> {
        // What the members of other programs read can't be known.
        let is_foreign = |group: &Group<C>| ![CONSUMER, SOLE_READER].contains(&group.kind());
        if self
            .groups
            .get(name)
            .is_some_and(|group| group.phase() != PhaseName::Empty && is_foreign(group))
        {
            return Err(GroupError::HasMembers);
        }
        let read = self.topics_read(name)?;
        let unused = topics.iter().filter(|(topic, _)| !read.contains(topic));
        self.delete_each(name, unused.flat_map(|(_, partitions)| partitions), changes);
        let result =
            |topic| if read.contains(topic) { Err(GroupError::Subscribed) } else { Ok(()) };
        Ok(Answer::Deleted(topics.iter().map(|(topic, _)| result(topic)).collect()))
    }

    /// Deletes the committed and the staged offsets of each partition.
    fn delete_each<'a>(
        &mut self,
        group: &str,
        partitions: impl IntoIterator<Item = &'a Partition>,
        changes: &mut Vec<Change>,
    ) {
        for partition in BTreeSet::from_iter(partitions) {
            changes.push((offset_key(group, *partition), None));
            self.staging.remove(group, *partition, |_, _| true, changes);
        }
    }

    fn topics_read(&self, name: &str) -> Result<BTreeSet<String>, GroupError> {
        match self.groups.get(name) {
            Some(group) => Ok(group
                .subscriptions()
                .filter_map(|bytes| consumer_format::topics(bytes))
                .flatten()
                .collect()),
            None => self
                .consumer_groups
                .get(name)
                .map(ConsumerGroup::topics)
                .ok_or(GroupError::UnknownGroup),
        }
    }
}

/// Answers a request for a list from the state of a replica that doesn't lead. It changes nothing.
pub fn list_stored<C: Caller>(
    now: Now,
    state: &impl StateView,
    request: Request,
    caller: C,
) -> Option<Answer> {
    let mut coordinator = Coordinator::<C>::load(now.monotonic, state).ok()?;
    let mut outcome = Outcome::default();
    coordinator.finish_heartbeats(now, None, &mut outcome);
    coordinator.take(now, state, request, caller, &mut outcome);
    outcome.answers.pop()?.1.ok()
}

fn is_name(group: &str) -> bool {
    (1..=NAME_BYTES_MAX).contains(&group.len())
}

/// The sender of a request from outside the group. Only a group without members lets it commit
/// offsets.
pub fn outside(group: &str) -> Membership {
    Membership { group: group.to_owned(), generation: -1, member: String::new(), instance: None }
}

#[cfg(test)]
mod tests;
