//! One member of a group of the new protocol.

pub(super) mod classic;
mod stored;

use super::assignor::Assignor;
use super::request::{Assignment, Beat, JOINS, MemberState, PAUSES, Subscription};
use crate::error::GroupError;
use crate::request::{DescribedMember, Partition};
use bytes::Bytes;
use classic::Classic;
use dlog_core::limits::{COMMAND_BYTES_MAX, KIB};
use dlog_core::mutants::{self, Mutant};
use dlog_core::{LogIndex, MonotonicTime};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// A member's rights on its topics are checked at least this often.
const LOOK_UP_EVERY: Duration = Duration::from_secs(10);
/// The most bytes of a member without its partitions.
const BYTES_MAX: usize = 512 * KIB;
/// The most partitions that a member subscribes to.
const PARTITIONS_MAX: usize = 100_000;
/// What a member, and each of its topics, counts beyond its texts.
const MEMBER_BYTES: usize = 256;
const TOPIC_BYTES: usize = 32;
/// A partition's number, its epoch and its flag take at most this much when they are stored.
const PARTITION_BYTES: usize = 9;
// A member is one change, even if it owns all of them, and has just changed all its topics.
const _: () = assert!(2 * BYTES_MAX + PARTITIONS_MAX * PARTITION_BYTES < COMMAND_BYTES_MAX);

/// Invariant: `revoked` is a part of `owned`.
#[derive(Default)]
pub(super) struct Member {
    pub(super) instance: Option<String>,
    rack: Option<String>,
    pub(super) assignor: Option<Assignor>,
    client: String,
    host: String,
    session: Duration,
    rebalance: Duration,
    /// Members with equal subscriptions share one.
    pub(super) subscription: Arc<Subscription>,
    /// The index of the catalogue in which its topics were looked up.
    as_of: LogIndex,
    pub(super) epoch: i32,
    /// The epoch of its last heartbeat. It sends that again if the answer was lost.
    pub(super) sent_epoch: i32,
    sequence: u64,
    /// Each partition with the epoch in which the member got it.
    pub(super) owned: BTreeMap<Partition, i32>,
    /// What it was told to release.
    revoked: BTreeSet<Partition>,
    /// Set if it speaks the classic protocol.
    pub(super) classic: Option<Classic>,
    /// This and the fields below aren't stored.
    pub(super) target: BTreeSet<Partition>,
    look_up_at: MonotonicTime,
    is_outgrown: bool,
    expires: MonotonicTime,
    release_by: MonotonicTime,
    /// What its last heartbeat says that it owns, until that is answered.
    reported: Option<BTreeSet<Partition>>,
    knows_assignment: bool,
    /// Whether it must be stored before it gets its answer.
    pub(super) is_changed: bool,
}

fn bytes(texts: [&str; 3], optional: [Option<&String>; 2], subscription: &Subscription) -> usize {
    let texts =
        texts.into_iter().map(str::len).chain(optional.into_iter().flatten().map(String::len));
    let names = bytes_of_names(&subscription.names) + bytes_of_names(&subscription.matches);
    MEMBER_BYTES + subscription.pattern.len() + texts.sum::<usize>() + names
}

pub(super) fn bytes_of_names(names: &BTreeSet<String>) -> usize {
    names.iter().map(|name| TOPIC_BYTES + name.len()).sum()
}

impl Member {
    pub(super) fn bytes(&self, id: &str) -> usize {
        bytes(
            [id, &self.client, &self.host],
            [self.instance.as_ref(), self.rack.as_ref()],
            &self.subscription,
        ) + self.classic.as_ref().map_or(0, Classic::bytes)
    }

    /// Whether it can be stored as one change.
    pub(super) fn fits(&self, id: &str) -> bool {
        self.bytes(id) <= BYTES_MAX && self.owned.len() <= PARTITIONS_MAX
    }

    /// Its size once it has taken this heartbeat, with so many bytes of classic protocols.
    pub(super) fn bytes_after(&self, beat: &Beat, protocols: usize) -> Result<usize, GroupError> {
        let subscription = beat.subscription.as_ref().unwrap_or(&self.subscription);
        let optional = [
            beat.instance.as_ref().or(self.instance.as_ref()),
            beat.rack.as_ref().or(self.rack.as_ref()),
        ];
        let bytes =
            protocols + bytes([&beat.member, &beat.client, &beat.host], optional, subscription);
        let partitions: usize = subscription.topics.values().map(|count| *count as usize).sum();
        if bytes <= BYTES_MAX && partitions <= PARTITIONS_MAX {
            Ok(bytes)
        } else {
            Err(GroupError::Full)
        }
    }

    /// Whether a heartbeat of a running member asks for nothing new. Its node may have found further
    /// topics and partitions.
    pub(super) fn is_only_renewed_by(&self, beat: &Beat) -> bool {
        let old = &self.subscription;
        let is_same = |new: &Subscription| (&new.names, &new.pattern) == (&old.names, &old.pattern);
        let is_own = |new: &Option<String>, own| new.is_none() || new == own;
        beat.epoch != JOINS
            && beat.subscription.as_ref().is_none_or(is_same)
            && is_own(&beat.rack, &self.rack)
            && is_own(&beat.instance, &self.instance)
    }

    /// Lets such a heartbeat keep the member's topics, if the new ones are too many.
    pub(super) fn bound_lookup(&mut self, beat: &mut Beat) {
        if beat.subscription.is_some() {
            self.is_outgrown = self.bytes_after(beat, 0).is_err();
            if self.is_outgrown {
                beat.subscription = Some(Subscription::clone(&self.subscription));
            }
        }
    }

    pub(super) fn needs_lookup(&self, now: MonotonicTime, beat: &Beat) -> bool {
        beat.subscription.is_none() && (self.as_of < beat.as_of || self.look_up_at <= now)
    }

    pub(super) fn check_epoch(&self, beat: &Beat) -> Result<(), GroupError> {
        let owns_no_more = || beat.owned.iter().flatten().all(|it| self.owned.contains_key(it));
        // The copy of a call may have raised the epoch once more.
        let is_repeat = || (self.sent_epoch..self.epoch).contains(&beat.epoch) && owns_no_more();
        if [JOINS, self.epoch].contains(&beat.epoch) || is_repeat() {
            Ok(())
        } else {
            Err(GroupError::OldEpoch)
        }
    }

    /// Returns whether the group needs a new target. `taken` has the partitions of all members.
    pub(super) fn hear(
        &mut self,
        now: MonotonicTime,
        beat: Beat,
        taken: &mut BTreeSet<Partition>,
    ) -> bool {
        self.expires = now.plus(beat.session);
        if beat.sequence.is_some_and(|sequence| sequence <= self.sequence) {
            return false;
        }
        (self.sequence, self.sent_epoch) = (beat.sequence.unwrap_or(0), beat.epoch);
        (self.client, self.host, self.session) = (beat.client, beat.host, beat.session);
        (self.instance, self.rack) =
            (beat.instance.or(self.instance.take()), beat.rack.or(self.rack.take()));
        self.rebalance = beat.rebalance.unwrap_or(self.rebalance);
        if beat.epoch == JOINS {
            self.revoked = self.owned.keys().copied().collect();
            self.release(&BTreeSet::new(), taken);
        } else if let Some(reported) = &beat.owned {
            self.release(reported, taken);
            // The member has missed a grant. Its sequence number is stored, so that the next
            // coordinator doesn't take an earlier call for the release of that partition.
            self.is_changed |=
                beat.sequence.is_some() && self.owned.keys().any(|it| !reported.contains(it));
        }
        self.reported = beat.owned;
        let changes_topics =
            beat.subscription.is_some_and(|new| self.subscribe(now, new, beat.as_of));
        let changes_assignor =
            beat.assignor.is_some_and(|new| self.assignor.replace(new) != Some(new));
        let changes_target = changes_topics || changes_assignor || beat.epoch == JOINS;
        self.is_changed |= changes_target;
        changes_target
    }

    /// Frees the revoked partitions that it no longer uses.
    fn release(&mut self, used: &BTreeSet<Partition>, taken: &mut BTreeSet<Partition>) {
        for partition in &self.revoked - used {
            self.revoked.remove(&partition);
            self.owned.remove(&partition);
            taken.remove(&partition);
        }
    }

    /// A static member stops. It keeps what it wasn't told to release.
    pub(super) fn pause(&mut self, now: MonotonicTime, taken: &mut BTreeSet<Partition>) {
        (self.epoch, self.sent_epoch, self.expires) = (PAUSES, PAUSES, now.plus(self.session));
        self.release(&BTreeSet::new(), taken);
    }

    /// Returns whether the topics have changed.
    fn subscribe(&mut self, now: MonotonicTime, new: Subscription, as_of: LogIndex) -> bool {
        self.look_up_at = now.plus(LOOK_UP_EVERY);
        let old = &self.subscription;
        if as_of < self.as_of && (&new.names, &new.pattern) == (&old.names, &old.pattern) {
            return false;
        }
        self.as_of = as_of;
        let has_changed = new != **old;
        if has_changed {
            (self.subscription, self.is_outgrown) = (Arc::new(new), false);
        }
        has_changed
    }

    /// Takes the next step towards the target, and returns the answer to its heartbeat.
    pub(super) fn reconcile(
        &mut self,
        now: MonotonicTime,
        epoch: i32,
        taken: &mut BTreeSet<Partition>,
    ) -> Assignment {
        let reported = self.reported.take();
        let mut moves = false;
        if self.revoked.is_empty() {
            self.revoked = self
                .owned
                .keys()
                .filter(|partition| !self.target.contains(partition))
                .copied()
                .collect();
            (self.release_by, moves) = (now.plus(self.rebalance), !self.revoked.is_empty());
            if mutants::is(Mutant::GrantBeforeRelease) {
                self.release(&BTreeSet::new(), taken);
            }
            // Kafka's members report only changes, so one that has missed a grant would never
            // release it.
            if let Some(reported) = reported.as_ref()
                && self.sequence == 0
            {
                self.release(reported, taken);
            }
        }
        if self.revoked.is_empty() {
            self.is_changed |= std::mem::replace(&mut self.epoch, epoch) != epoch;
            for partition in &self.target {
                if self.owned.len() < PARTITIONS_MAX && taken.insert(*partition) {
                    self.owned.insert(*partition, epoch);
                    moves = true;
                }
            }
        }
        self.is_changed |= moves;
        let partitions =
            Vec::from_iter(self.owned.keys().filter(|it| !self.revoked.contains(it)).copied());
        self.knows_assignment =
            !moves && reported.map_or(self.knows_assignment, |it| it.iter().eq(&partitions));
        Assignment {
            epoch: self.epoch,
            partitions,
            is_complete: self.has_target(),
            is_known: self.knows_assignment,
        }
    }

    pub(super) fn has_target(&self) -> bool {
        self.revoked.is_empty() && self.owned.keys().eq(&self.target)
    }

    /// When it is removed, unless a heartbeat comes before.
    pub(super) fn deadline(&self) -> MonotonicTime {
        let release_by = (!self.revoked.is_empty()).then_some(self.release_by);
        let join_by = self.classic.as_ref().and_then(|classic| classic.join_by);
        release_by.into_iter().chain(join_by).fold(self.expires, MonotonicTime::min)
    }

    pub(super) fn forgive(&mut self, pause: Duration) {
        (self.expires, self.release_by) = (self.expires.plus(pause), self.release_by.plus(pause));
        if let Some(classic) = &mut self.classic {
            classic.join_by = classic.join_by.map(|by| by.plus(pause));
        }
    }

    pub(super) fn describe(&self, id: &str) -> DescribedMember {
        DescribedMember {
            member: id.to_owned(),
            instance: self.instance.clone(),
            client: self.client.clone(),
            host: self.host.clone(),
            metadata: Bytes::new(),
            assignment: Bytes::new(),
            new_protocol: Some(MemberState {
                epoch: self.epoch,
                is_classic: self.classic.is_some(),
                rack: self.rack.clone(),
                subscription: Arc::clone(&self.subscription),
                is_outgrown: self.is_outgrown,
                owned: self.owned.keys().copied().collect(),
                target: self.target.iter().copied().collect(),
            }),
        }
    }
}
