//! [`Member`]: the decisions of a member of the new protocol, without sockets, tasks and clocks.
//!
//! ```text
//! granted ─► Starting ─► Reading ─► Revoked ─► Finishing ─► Releasing ─► released
//!                                           │            │            │
//!                        the program is told   it asks again   its offset is committed
//! ```

pub use crate::consumed::TopicPartition;
use dlog_core::{MonotonicTime, Offset, TopicId};
use dlog_protocol::v1::{HeartbeatRequest, HeartbeatResponse, TopicPartitions};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// The next offset of each partition.
pub(super) type Offsets = BTreeMap<TopicPartition, Offset>;

/// The epochs with which a member joins and leaves.
const JOINS: i32 = 0;
const LEAVES: i32 = -1;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Granted,
    /// Its start is being looked up. The number tells this grant from an earlier one.
    Starting(u64),
    Reading,
    Revoked,
    Finishing,
    Releasing,
}

#[derive(Debug)]
struct Owned {
    stage: Stage,
    /// The offset after the records that are done, until it is committed.
    uncommitted: Option<Offset>,
    /// The last offset that this member has committed.
    committed: Option<Offset>,
}

/// What the consumer has to do.
#[derive(Debug, PartialEq, Eq)]
pub enum Change {
    /// Find out where these begin, and call [`Member::start`] with this number.
    Granted(u64, Vec<TopicPartition>),
    /// Stop reading these, tell the program, and then call [`Member::release`].
    Revoked(Vec<TopicPartition>),
    /// Stop reading these, which are all, and tell the program.
    Lost(Vec<TopicPartition>),
}

/// Says when a call was made. Its result is void if the membership was lost since.
#[derive(Clone, Copy, Debug)]
pub struct Sent {
    at: MonotonicTime,
    losses: u64,
    pub(super) epoch: i32,
}

/// A member's epoch, session and partitions.
#[derive(Debug, Default)]
pub struct Member {
    epoch: i32,
    sequence: u64,
    /// When the coordinator may give its partitions to others; `None` until it has joined.
    expires: Option<MonotonicTime>,
    owned: BTreeMap<TopicPartition, Owned>,
    is_complete: bool,
    /// Whether any partition may be `Granted` or `Revoked`.
    has_changes: bool,
    grants: u64,
    /// The partitions of a loss that the program doesn't know of yet.
    lost: Option<Vec<TopicPartition>>,
    losses: u64,
}

/// Groups sorted partitions by topic.
pub(super) fn by_topic(partitions: &[TopicPartition]) -> impl Iterator<Item = &[TopicPartition]> {
    partitions.chunk_by(|one, next| one.topic_id == next.topic_id)
}

/// Converts one item of [`by_topic`].
pub(super) fn message(partitions: &[TopicPartition]) -> TopicPartitions {
    let topic = partitions[0].topic.to_string();
    let topic_id = partitions[0].topic_id.0;
    TopicPartitions {
        topic,
        topic_id,
        partitions: partitions.iter().map(|it| it.partition).collect(),
    }
}

impl Member {
    /// `None` after a loss, until the program knows of it: one that hangs must not get partitions
    /// again.
    fn send(&mut self, now: MonotonicTime) -> Option<Sent> {
        self.check_session(now);
        self.lost.is_none().then_some(Sent { at: now, losses: self.losses, epoch: self.epoch })
    }

    /// Completes a heartbeat that has the member's names and topics.
    pub fn heartbeat(
        &mut self,
        now: MonotonicTime,
        request: &mut HeartbeatRequest,
    ) -> Option<Sent> {
        let sent = self.send(now)?;
        self.sequence += 1;
        let owned = by_topic(&Vec::from_iter(self.owned.keys().cloned())).map(message).collect();
        (request.epoch, request.sequence, request.owned) = (self.epoch, self.sequence, owned);
        Some(sent)
    }

    /// Completes the last heartbeat.
    pub(super) fn leave(&self, request: &mut HeartbeatRequest) {
        (request.epoch, request.sequence) = (LEAVES, self.sequence + 1);
    }

    /// Takes the answer to a heartbeat.
    pub fn answered(&mut self, sent: Sent, answer: &HeartbeatResponse) {
        if sent.losses != self.losses {
            return;
        }
        self.expires = Some(sent.at.plus(Duration::from_millis(answer.session_ms.into())));
        (self.epoch, self.is_complete, self.has_changes) = (answer.epoch, answer.complete, true);
        let mut given = BTreeSet::new();
        for of in &answer.assigned {
            let topic_id = TopicId(of.topic_id);
            let topic = Arc::<str>::from(of.topic.as_str());
            let one = |&partition: &u32| TopicPartition {
                topic_id,
                partition,
                topic: Arc::clone(&topic),
            };
            given.extend(of.partitions.iter().map(one));
        }
        self.owned.retain(|partition, owned| {
            let is_kept = given.remove(partition);
            if !is_kept && owned.stage == Stage::Reading {
                owned.stage = Stage::Revoked;
            }
            // A start such as "latest" outlives a rewind. The next owner would choose a later one.
            if !is_kept && owned.stage == Stage::Granted && owned.uncommitted.is_some() {
                owned.stage = Stage::Releasing;
            }
            is_kept || owned.has_started()
        });
        self.owned.extend(
            given.into_iter().map(|new| {
                (new, Owned { stage: Stage::Granted, uncommitted: None, committed: None })
            }),
        );
    }

    /// Handles `group_in_use`. Returns `false` if that was the answer to a join, so that another
    /// won't help.
    pub fn refused(&mut self, sent: Sent) -> bool {
        if sent.losses == self.losses {
            self.lose();
        }
        sent.epoch != JOINS
    }

    fn check_session(&mut self, now: MonotonicTime) {
        if self.expires.is_some_and(|expires| expires <= now) {
            self.lose();
        }
    }

    fn lose(&mut self) {
        let started =
            std::mem::take(&mut self.owned).into_iter().filter(|(_, owned)| owned.has_started());
        self.lost = Some(started.map(|(partition, _)| partition).collect());
        (self.epoch, self.expires, self.is_complete, self.losses) =
            (JOINS, None, false, self.losses + 1);
    }

    /// The consumer must ask before each record.
    pub fn next_change(&mut self, now: MonotonicTime) -> Option<Change> {
        self.check_session(now);
        if !self.has_changes || self.lost.is_some() {
            return self.lost.take().map(Change::Lost);
        }
        let revoked = self.take_revoked();
        if !revoked.is_empty() {
            return Some(Change::Revoked(revoked));
        }
        (self.has_changes, self.grants) = (false, self.grants + 1);
        let granted = self.advance(Stage::Granted, Stage::Starting(self.grants));
        (!granted.is_empty()).then_some(Change::Granted(self.grants, granted))
    }

    /// The partitions of a [`Change::Revoked`], without the other changes.
    pub(super) fn take_revoked(&mut self) -> Vec<TopicPartition> {
        self.advance(Stage::Revoked, Stage::Finishing)
    }

    fn advance(&mut self, from: Stage, to: Stage) -> Vec<TopicPartition> {
        let mut moved = Vec::new();
        // After a rewind, a start such as "latest" must be committed before it is looked up again.
        let is_ready = |owned: &Owned| {
            owned.stage == from && (from != Stage::Granted || owned.uncommitted.is_none())
        };
        for (partition, owned) in self.owned.iter_mut().filter(|(_, owned)| is_ready(owned)) {
            owned.stage = to;
            moved.push(partition.clone());
        }
        moved
    }

    /// Whether this grant of a partition still holds. If not, others may have moved its offset.
    pub(super) fn is_starting(&self, grant: u64, partition: &TopicPartition) -> bool {
        self.owned.get(partition).is_some_and(|owned| owned.stage == Stage::Starting(grant))
    }

    /// Returns whether the partition may be read. `first` is a start that is to be committed.
    pub fn start(&mut self, grant: u64, partition: &TopicPartition, first: Option<Offset>) -> bool {
        let owned = Owned { stage: Stage::Reading, uncommitted: first, committed: None };
        self.is_starting(grant, partition) && self.owned.insert(partition.clone(), owned).is_some()
    }

    /// Notes that a partition's records before `next` are done.
    pub fn done(&mut self, partition: &TopicPartition, next: Offset) {
        if let Some(owned) = self.owned.get_mut(partition) {
            owned.uncommitted = Some(next);
        }
    }

    /// Lets the next commit include a partition whose offset hasn't changed.
    pub(super) fn commit_again(&mut self, topic: &str, partition: u32) {
        let is_named = |it: &TopicPartition| it.partition == partition && *it.topic == *topic;
        if let Some((_, owned)) = self.owned.iter_mut().find(|(it, _)| is_named(it)) {
            owned.uncommitted = owned.uncommitted.or(owned.committed);
        }
    }

    /// Notes that the program has finished with the revoked partitions. The next commit releases
    /// them.
    pub fn release(&mut self) {
        self.advance(Stage::Finishing, Stage::Releasing);
    }

    /// As [`Member::release`], for one partition.
    pub(super) fn release_one(&mut self, partition: &TopicPartition) {
        if let Some(owned) =
            self.owned.get_mut(partition).filter(|owned| owned.stage == Stage::Finishing)
        {
            owned.stage = Stage::Releasing;
        }
    }

    /// As [`Member::done`] for any offset. Returns `false` unless the partition is being read.
    pub(super) fn moves_to(&mut self, partition: &TopicPartition, next: Offset) -> bool {
        let owned = self.owned.get_mut(partition).filter(|owned| owned.stage == Stage::Reading);
        owned.map(|owned| owned.uncommitted = Some(next)).is_some()
    }

    /// Notes that a transaction may move these offsets, so that no older one is committed again.
    pub(super) fn staged(&mut self, offsets: &Offsets) {
        for (_, owned) in self.owned.iter_mut().filter(|(it, _)| offsets.contains_key(it)) {
            owned.committed = None;
        }
    }

    /// Returns the partitions that are being read, and starts them again.
    pub(super) fn rewind(&mut self) -> Vec<TopicPartition> {
        self.has_changes = true;
        self.advance(Stage::Reading, Stage::Granted)
    }

    /// What to commit, which may be nothing; `None` if the membership is lost.
    pub fn commit(&mut self, now: MonotonicTime) -> Option<(Sent, Offsets)> {
        let sent = self.send(now)?;
        Some((
            sent,
            self.owned
                .iter()
                .filter_map(|(it, owned)| Some((it.clone(), owned.uncommitted?)))
                .collect(),
        ))
    }

    /// Returns whether a partition is released, so that a heartbeat should follow at once.
    pub fn committed(&mut self, sent: Sent, offsets: &Offsets) -> bool {
        let before = self.owned.len();
        self.owned.retain(|partition, owned| {
            let is_sent = |next: &mut Offset| {
                sent.losses == self.losses && offsets.get(partition) == Some(next)
            };
            owned.committed = owned.uncommitted.take_if(is_sent).or(owned.committed);
            owned.stage != Stage::Releasing || owned.uncommitted.is_some()
        });
        self.owned.len() < before
    }

    /// Whether it reads all that it is to get, and nothing else.
    pub(super) fn is_settled(&self) -> bool {
        self.is_complete && self.owned.values().all(|owned| owned.stage == Stage::Reading)
    }
}

impl Owned {
    /// Whether the program knows of it.
    fn has_started(&self) -> bool {
        !matches!(self.stage, Stage::Granted | Stage::Starting(_))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> MonotonicTime {
        MonotonicTime::default().plus(Duration::from_secs(seconds))
    }

    fn partition() -> TopicPartition {
        TopicPartition { topic_id: TopicId(1), partition: 0, topic: "t".into() }
    }

    fn answer(grants: bool) -> HeartbeatResponse {
        let assigned = Vec::from_iter(grants.then(|| message(&[partition()])));
        HeartbeatResponse {
            epoch: 3,
            assigned,
            complete: true,
            interval_ms: 500,
            session_ms: 10_000,
        }
    }

    /// Returns whether the heartbeat named the partition as owned.
    fn beat(member: &mut Member, grants: bool) -> bool {
        let mut request = HeartbeatRequest::default();
        let sent = member.heartbeat(at(0), &mut request).expect("it is a member");
        member.answered(sent, &answer(grants));
        !request.owned.is_empty()
    }

    fn grant(member: &mut Member) -> u64 {
        beat(member, true);
        let Some(Change::Granted(grant, _)) = member.next_change(at(0)) else { panic!("no grant") };
        grant
    }

    fn reading() -> Member {
        let mut member = Member::default();
        let grant = grant(&mut member);
        assert!(
            !member.is_settled() && member.start(grant, &partition(), None) && member.is_settled()
        );
        member
    }

    #[test]
    fn a_partition_is_released_only_when_its_last_offset_is_committed() {
        let mut member = reading();
        member.done(&partition(), Offset(5));
        let (sent, early) = member.commit(at(0)).expect("a member");
        beat(&mut member, false);
        assert_eq!(member.next_change(at(0)), Some(Change::Revoked(vec![partition()])));
        member.done(&partition(), Offset(7));
        member.release();
        assert!(!member.committed(sent, &early) && beat(&mut member, false));
        let (sent, last) = member.commit(at(0)).expect("a member");
        assert_eq!(last[&partition()], Offset(7));
        assert!(member.committed(sent, &last) && !beat(&mut member, false));
    }

    #[test]
    fn a_rewound_partition_is_released_only_when_its_start_is_committed() {
        let mut member = Member::default();
        let grant = grant(&mut member);
        member.start(grant, &partition(), Some(Offset(5)));
        member.rewind();
        assert!(beat(&mut member, false) && beat(&mut member, false));
        let (sent, start) = member.commit(at(0)).expect("a member");
        assert_eq!(start[&partition()], Offset(5));
        assert!(member.committed(sent, &start) && !beat(&mut member, false));
    }

    #[test]
    fn a_start_from_an_earlier_grant_is_not_used() {
        let mut member = Member::default();
        let first = grant(&mut member);
        assert!(
            beat(&mut member, false) && !beat(&mut member, false),
            "it is released without the program"
        );
        let second = grant(&mut member);
        assert!(
            !member.start(first, &partition(), None) && member.start(second, &partition(), None)
        );
    }

    #[test]
    fn a_session_counts_from_the_call_and_a_late_answer_does_not_revive_it() {
        let (mut member, mut request) = (reading(), HeartbeatRequest::default());
        let late = member.heartbeat(at(9), &mut request).expect("a member");
        assert_eq!(member.next_change(at(9)), None);
        assert!(
            member.commit(at(10)).is_none() && member.heartbeat(at(10), &mut request).is_none()
        );
        member.answered(late, &answer(true));
        assert_eq!(member.next_change(at(10)), Some(Change::Lost(vec![partition()])));
        assert_eq!(member.next_change(at(10)), None);
        let join = member.heartbeat(at(10), &mut request).expect("it joins again");
        assert_eq!((request.epoch, request.owned.len()), (JOINS, 0));
        assert!(member.refused(late) && !member.refused(join));
    }
}
