//! A consumer group of the new protocol (KIP-848): the coordinator assigns the partitions, and only
//! those that move pause.
//!
//! When members or their topics change, the group's *epoch* rises, and it gets a new *target*: who
//! should own what. Each member then comes closer to its target with its own heartbeats:
//!
//! 1. If it owns partitions that aren't in its target, it is told to release them, and keeps its
//!    epoch.
//! 2. Otherwise it gets the group's epoch, and those partitions of its target that nobody owns.
//!
//! A release is written before the grant that follows it. So a partition has at most one owner
//! after any prefix of the changes, which the driver may split into several entries.

mod assignor;
mod classic;
mod conversion;
mod member;
mod request;

pub use assignor::Assignor;
pub use request::{Assignment, Beat, JOINS, LEAVES, MemberState, PAUSES, Subscription};

use crate::changes::Change;
use crate::error::GroupError;
use crate::machine::{Now, Topics};
use crate::request::{CONSUMER, Commit, Described, Leaver, Partition, PhaseName};
use crate::state::{GroupValue, group_key, member_key};
use dlog_core::MonotonicTime;
use dlog_core::limits::MIB;
use dlog_core::mutants::{self, Mutant};
use member::classic::Classic;
use member::{Member, bytes_of_names};
use prost::Message as _;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// The most bytes of all members' ids and subscriptions. The topics of a pattern count once.
const GROUP_BYTES_MAX: usize = 8 * MIB;
/// The same as they are stored, where each member has those topics.
const STORED_BYTES_MAX: usize = 64 * MIB;

/// The names of the topics in these subscriptions. A shared one is read once.
pub(crate) fn topics_of<'a>(all: impl Iterator<Item = &'a Arc<Subscription>>) -> BTreeSet<String> {
    let distinct = BTreeMap::from_iter(all.map(|it| (Arc::as_ptr(it), it)));
    distinct.into_values().flat_map(|it| it.all_names()).cloned().collect()
}

/// Invariants: `owned` has exactly the members' partitions, and `bytes` is the sum of their sizes.
pub(crate) struct ConsumerGroup {
    name: String,
    epoch: i32,
    members: BTreeMap<String, Member>,
    owned: BTreeSet<Partition>,
    bytes: usize,
    /// Whether members or topics have changed since the target was computed.
    is_stale: bool,
    /// No member's time is up before this, so that a step needn't visit them all.
    earliest_deadline: MonotonicTime,
}

impl ConsumerGroup {
    /// A group without members, which continues after this epoch or generation.
    pub(crate) fn new(name: &str, epoch: i32) -> ConsumerGroup {
        let (members, owned, bytes, earliest_deadline) = Default::default();
        ConsumerGroup {
            name: name.to_owned(),
            epoch,
            members,
            owned,
            bytes,
            is_stale: true,
            earliest_deadline,
        }
    }

    /// Adds a stored member, whose session starts again.
    pub(crate) fn load_member(
        &mut self,
        now: MonotonicTime,
        id: &str,
        value: &[u8],
    ) -> Result<(), String> {
        let member = Member::decode(now, value)
            .map_err(|error| format!("{id} of {}: {error}", self.name))?;
        self.owned.extend(member.owned.keys());
        self.bytes += member.bytes(id);
        self.members.insert(id.to_owned(), member);
        self.share_subscription(id);
        Ok(())
    }

    /// Gives a member the subscription of another one, if they are equal.
    fn share_subscription(&mut self, id: &str) {
        let own = &self.members[id].subscription;
        let mut others = self.members.iter().filter(|(other, _)| *other != id);
        if !own.matches.is_empty()
            && let Some((_, equal)) = others.find(|(_, other)| other.subscription == *own)
        {
            let shared = Arc::clone(&equal.subscription);
            self.members.get_mut(id).expect("it was just read").subscription = shared;
        }
    }

    /// Checks that the sender of a heartbeat fits with so many `bytes`, in place of some members.
    fn check_room(
        &self,
        beat: &Beat,
        bytes: usize,
        replaced: &[&String],
    ) -> Result<(), GroupError> {
        let leaving = replaced.iter().filter_map(|id| Some(self.members.get(*id)?.bytes(id)));
        let stored = self.bytes - leaving.sum::<usize>() + bytes;
        if stored <= GROUP_BYTES_MAX {
            return Ok(());
        }
        let staying = self.members.iter().filter(|(id, _)| !replaced.contains(id));
        let known = self.members.get(&beat.member).map(|member| &*member.subscription);
        let own = beat.subscription.as_ref().or(known);
        // Each subscription with its number of members.
        let mut shared = Vec::<(&Subscription, usize)>::new();
        let all = staying.map(|(_, member)| &*member.subscription).chain(own);
        for subscription in all.filter(|it| !it.matches.is_empty()) {
            let is_equal =
                |known: &Subscription| std::ptr::eq(known, subscription) || known == subscription;
            match shared.iter_mut().find(|(known, _)| is_equal(known)) {
                Some((_, count)) => *count += 1,
                None => shared.push((subscription, 1)),
            }
        }
        let repeated = shared.iter().map(|(it, count)| (count - 1) * bytes_of_names(&it.matches));
        let fits =
            stored <= STORED_BYTES_MAX && stored - repeated.sum::<usize>() <= GROUP_BYTES_MAX;
        if fits { Ok(()) } else { Err(GroupError::Full) }
    }

    /// The group as it is stored: a classic one without members. It is one as soon as its last
    /// member's key is gone, so it has the time from which its offsets then expire.
    pub(crate) fn value(&self, wall_ms: i64) -> GroupValue {
        GroupValue {
            generation: self.epoch,
            kind: CONSUMER.into(),
            empty_since_ms: wall_ms,
            ..GroupValue::default()
        }
    }

    fn save(&self, wall_ms: i64, changes: &mut Vec<Change>) {
        changes.push((group_key(&self.name), Some(self.value(wall_ms).encode_to_vec())));
    }

    /// The member that has this instance id.
    fn holder(&self, instance: Option<&String>) -> Option<(&String, &Member)> {
        instance.and_then(|_| {
            self.members.iter().find(|(_, member)| member.instance.as_ref() == instance)
        })
    }

    fn check_sender(&self, id: &str, instance: Option<&String>) -> Result<&Member, GroupError> {
        let member = self
            .members
            .get(id)
            .filter(|member| instance.is_none() || member.instance.as_ref() == instance);
        member.ok_or_else(|| {
            self.holder(instance).map_or(GroupError::UnknownMember, |_| GroupError::Fenced)
        })
    }

    /// The subscription that a heartbeat leaves out, if its node has to look it up again.
    pub(crate) fn outdated_subscription(
        &self,
        now: MonotonicTime,
        beat: &Beat,
    ) -> Option<Subscription> {
        let member = self.members.get(&beat.member)?;
        member.needs_lookup(now, beat).then(|| Subscription::clone(&member.subscription))
    }

    /// Takes what a heartbeat says. [`ConsumerGroup::assign`] answers it at the end of the step.
    pub(crate) fn hear(
        &mut self,
        now: Now,
        mut beat: Beat,
        changes: &mut Vec<Change>,
    ) -> Result<(), GroupError> {
        let id = beat.member.clone();
        if self.members.get(&id).is_some_and(|member| member.classic.is_some()) {
            return Err(GroupError::UnknownMember);
        }
        let mut replaced = None;
        if beat.epoch != JOINS {
            self.check_sender(&id, beat.instance.as_ref())?.check_epoch(&beat)?;
        } else if let Some((old, holder)) =
            self.holder(beat.instance.as_ref()).filter(|(old, _)| **old != id)
        {
            // A classic member doesn't say that it stops.
            if holder.sent_epoch != PAUSES && holder.classic.is_none() {
                return Err(GroupError::InstanceInUse);
            }
            replaced = Some(old.clone());
        }
        // New topics must not cost a member its place.
        if let Some(member) = self.members.get_mut(&id).filter(|it| it.is_only_renewed_by(&beat)) {
            member.bound_lookup(&mut beat);
        } else {
            let bytes =
                self.members.get(&id).unwrap_or(&Member::default()).bytes_after(&beat, 0)?;
            self.check_room(&beat, bytes, &Vec::from_iter(replaced.iter().chain([&id])))?;
        }
        self.take_beat(now, beat, None, replaced, changes);
        Ok(())
    }

    /// Applies a heartbeat that was checked. Its sender takes the place of the static member
    /// `replaced`. If that changes no target, the epoch stays, and no other member notices.
    fn take_beat(
        &mut self,
        now: Now,
        beat: Beat,
        classic: Option<Classic>,
        replaced: Option<String>,
        changes: &mut Vec<Change>,
    ) {
        let Some(replaced) = replaced else {
            return self.apply_beat(now.monotonic, beat, classic, changes);
        };
        let id = beat.member.clone();
        let was_stale = self.is_stale || self.members.contains_key(&id);
        let assignor = self.assignor();
        let mut old = self.remove(now.expiry_base_ms(), &replaced, changes);
        self.apply_beat(now.monotonic, beat, classic, changes);
        let successor = self.members.get_mut(&id).expect("it has just joined");
        successor.target.append(&mut old.target);
        let has_same_topics = successor.subscription.topics == old.subscription.topics;
        self.is_stale = was_stale || !has_same_topics || self.assignor() != assignor;
    }

    fn apply_beat(
        &mut self,
        now: MonotonicTime,
        beat: Beat,
        classic: Option<Classic>,
        changes: &mut Vec<Change>,
    ) {
        let id = beat.member.clone();
        let others = self.bytes - self.members.get(&id).map_or(0, |member| member.bytes(&id));
        let member = self.members.entry(id.clone()).or_default();
        let taken = self.owned.len();
        member.is_changed |= classic.is_some();
        member.classic = classic;
        let changes_target = member.hear(now, beat, &mut self.owned);
        self.bytes = others + member.bytes(&id);
        if self.owned.len() < taken {
            changes.push((member_key(&self.name, &id), Some(member.encode())));
        }
        if changes_target {
            self.is_stale = true;
            self.share_subscription(&id);
        }
    }

    /// Moves a member towards its target, which must be current, and returns what it may read.
    pub(crate) fn assign(
        &mut self,
        now: MonotonicTime,
        id: &str,
        changes: &mut Vec<Change>,
    ) -> Result<Assignment, GroupError> {
        let member = self.members.get_mut(id).filter(|member| member.sent_epoch != PAUSES);
        let member = member.ok_or(GroupError::UnknownMember)?;
        let assignment = member.reconcile(now, self.epoch, &mut self.owned);
        if std::mem::take(&mut member.is_changed) {
            changes.push((member_key(&self.name, id), Some(member.encode())));
        }
        self.earliest_deadline = self.earliest_deadline.min(member.deadline());
        Ok(assignment)
    }

    /// A static member stops, and will come back with another id.
    pub(crate) fn pause(
        &mut self,
        now: MonotonicTime,
        beat: &Beat,
        changes: &mut Vec<Change>,
    ) -> Result<(), GroupError> {
        self.check_sender(&beat.member, beat.instance.as_ref())?;
        let member = self.members.get_mut(&beat.member).ok_or(GroupError::UnknownMember)?;
        member.pause(now, &mut self.owned);
        changes.push((member_key(&self.name, &beat.member), Some(member.encode())));
        Ok(())
    }

    pub(crate) fn leave(
        &mut self,
        wall_ms: i64,
        leaver: &Leaver,
        changes: &mut Vec<Change>,
    ) -> Result<(), GroupError> {
        // An operator names a static member by its instance id alone.
        let holder =
            if leaver.member.is_empty() { self.holder(leaver.instance.as_ref()) } else { None };
        let id = holder.map_or(&leaver.member, |(id, _)| id).clone();
        self.check_sender(&id, leaver.instance.as_ref())?;
        self.remove(wall_ms, &id, changes);
        Ok(())
    }

    fn remove(&mut self, wall_ms: i64, id: &str, changes: &mut Vec<Change>) -> Member {
        let member = self.members.remove(id).expect("the caller has found it");
        member.owned.keys().for_each(|partition| _ = self.owned.remove(partition));
        self.bytes -= member.bytes(id);
        self.is_stale = true;
        self.save(wall_ms, changes);
        changes.push((member_key(&self.name, id), None));
        member
    }

    /// Removes the members whose time is up.
    pub(crate) fn remove_late(
        &mut self,
        now: MonotonicTime,
        wall_ms: i64,
        changes: &mut Vec<Change>,
    ) {
        if self.earliest_deadline <= now {
            let late = self.members.iter().filter(|(_, member)| member.deadline() <= now);
            for id in Vec::from_iter(late.map(|(id, _)| id.clone())) {
                self.remove(wall_ms, &id, changes);
            }
            self.earliest_deadline =
                self.members.values().map(Member::deadline).min().unwrap_or(now);
        }
    }

    /// Begins a new epoch if anything has changed.
    pub(crate) fn retarget(&mut self, wall_ms: i64, changes: &mut Vec<Change>) {
        if std::mem::take(&mut self.is_stale) {
            // A member hasn't heard yet of what it got when another one left. The successor of that
            // one can have it at once, whereas any other partition would first have to be released.
            for member in self.members.values_mut().filter(|it| (1..self.epoch).contains(&it.epoch))
            {
                member.target.retain(|partition| self.owned.contains(partition));
            }
            self.epoch = self.epoch.checked_add(1).unwrap_or(1);
            self.save(wall_ms, changes);
            let assignor = self.assignor();
            let mut members = Vec::from_iter(self.members.values_mut());
            // A static member keeps its place when it gets a new id.
            members.sort_by(|one, other| one.instance.cmp(&other.instance));
            let shares =
                members.into_iter().map(|member| (&member.subscription.topics, &mut member.target));
            assignor.assign(&mut Vec::from_iter(shares));
        }
    }

    fn assignor(&self) -> Assignor {
        let votes = |assignor| {
            self.members.values().filter(|member| member.assignor == Some(assignor)).count()
        };
        if votes(Assignor::Range) > votes(Assignor::Uniform) {
            Assignor::Range
        } else {
            Assignor::Uniform
        }
    }

    pub(crate) fn next_tick(&self) -> MonotonicTime {
        self.earliest_deadline
    }

    /// Extends all timeouts after a pause of this process.
    pub(crate) fn forgive(&mut self, pause: Duration) {
        self.members.values_mut().for_each(|member| member.forgive(pause));
    }

    /// A commit needs the member's epoch, or an older one since which it has owned the partitions:
    /// a heartbeat may raise the epoch while the commit is on its way. Returns the partitions whose
    /// offsets must not be stored.
    pub(crate) fn check_commit(
        &self,
        commit: &Commit,
        topics: Option<&dyn Topics>,
    ) -> Result<BTreeSet<Partition>, GroupError> {
        let Commit { from, positions } = commit;
        let member = self.members.get(&from.member).ok_or(GroupError::UnknownMember)?;
        if member.classic.is_some() {
            return self.check_classic_commit(commit, topics);
        }
        let has_owned =
            |partition| member.owned.get(partition).is_some_and(|since| *since <= from.generation);
        let is_older = from.generation < member.epoch
            && positions.iter().all(|(partition, _)| has_owned(partition));
        let is_current = from.generation == member.epoch || mutants::is(Mutant::CommitOfAnyEpoch);
        if is_current || is_older { Ok(BTreeSet::new()) } else { Err(GroupError::OldEpoch) }
    }

    pub(crate) fn len(&self) -> usize {
        self.members.len()
    }

    pub(crate) fn phase(&self) -> PhaseName {
        let is_stable = !self.is_stale && self.members.values().all(Member::has_target);
        if is_stable { PhaseName::Stable } else { PhaseName::Preparing }
    }

    /// The names of the topics that members read.
    pub(crate) fn topics(&self) -> BTreeSet<String> {
        topics_of(self.members.values().map(|member| &member.subscription))
    }

    pub(crate) fn describe(&self) -> Described {
        Described {
            phase: self.phase(),
            generation: self.epoch,
            kind: CONSUMER.to_owned(),
            protocol: self.assignor().name().to_owned(),
            members: self.members.iter().map(|(id, member)| member.describe(id)).collect(),
            queue_topics: None,
        }
    }
}
