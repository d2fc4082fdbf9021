//! Members of groups. A shared one makes the client library's own decisions.

use crate::checkers::owners::{Grant, Owners};
use dlog_client::machines::{Change, Member, Sent};
use dlog_client::v1::{HeartbeatRequest, HeartbeatResponse, TopicPartitions};
use dlog_core::{LogIndex, MonotonicTime, PartitionIndex, TopicId};
use dlog_groups::consumer_format::{self, Subscribed};
use dlog_groups::consumer_group::{Beat, Subscription};
use dlog_groups::request::{CONSUMER, Join, Joined, Membership, SESSION_MIN, Sync};
use dlog_groups::{Answer, GroupError, Request, Topics};
use std::time::Duration;

pub const TOPIC: TopicId = TopicId(1);
pub const PARTITIONS: u32 = 6;
pub const SESSION: Duration = SESSION_MIN;

const NAME: &str = "t";

pub struct OneTopic;

impl Topics for OneTopic {
    fn as_of(&self) -> LogIndex {
        LogIndex(0)
    }

    fn find(&self, _: &str) -> Option<(TopicId, u32)> {
        Some((TOPIC, PARTITIONS))
    }

    fn name(&self, _: TopicId) -> Option<String> {
        Some(NAME.to_owned())
    }
}

/// One life of a member.
#[derive(Debug, Default)]
pub struct GroupMember {
    pub group: String,
    pub id: String,
    epoch: i32,
    pub grants: Vec<Grant>,
    /// The partitions whose last records it is still busy with.
    revoked: Vec<u32>,
    /// `None` in a classic group.
    pub shared: Option<Member>,
    sent: Option<Sent>,
    /// A classic member's next request, unless that is a join.
    next: Option<Request>,
    /// Whether its group has members of both protocols.
    pub is_mixed: bool,
    /// When a classic member sent its last join.
    joined_at: u64,
}

impl GroupMember {
    /// A classic member has no id yet.
    pub fn new(group: &str, shared_id: Option<String>, is_mixed: bool) -> GroupMember {
        let shared = shared_id.is_some().then(Member::default);
        GroupMember {
            group: group.to_owned(),
            id: shared_id.unwrap_or_default(),
            shared,
            is_mixed,
            ..GroupMember::default()
        }
    }

    /// Does what a consumer does before each record. `now` is in nanoseconds.
    pub fn follow_changes(&mut self, now: u64, releases: bool) {
        let Some(member) = &mut self.shared else {
            if releases && self.next.is_none() {
                self.grants.clear();
            }
            return;
        };
        while let Some(change) = member.next_change(time(now)) {
            match change {
                Change::Granted(number, all) => {
                    let started = all
                        .iter()
                        .filter(|it| member.start(number, it, None))
                        .map(|it| it.partition);
                    let grant = |partition| Grant {
                        number: now,
                        partition,
                        member: self.id.clone(),
                        epoch: self.epoch,
                    };
                    self.grants.extend(started.map(grant));
                }
                Change::Revoked(all) => self.revoked.extend(all.iter().map(|it| it.partition)),
                Change::Lost(_) => (self.grants, self.revoked) = Default::default(),
            }
        }
        if releases {
            self.revoked
                .drain(..)
                .for_each(|partition| self.grants.retain(|grant| grant.partition != partition));
            member.release();
        }
        if let Some((sent, offsets)) = member.commit(time(now)) {
            member.committed(sent, &offsets);
        }
    }

    /// Whether it is a classic member whose next request is a join.
    pub fn must_join(&self) -> bool {
        self.shared.is_none() && self.next.is_none()
    }

    pub fn request(&mut self, now: u64) -> Request {
        let (group, member) = (self.group.clone(), self.id.clone());
        let Some(shared) = &mut self.shared else {
            if let Some(next) = &self.next {
                return next.clone();
            }
            self.joined_at = now;
            let (instance, client, host, names_id_first) = Default::default();
            let subscribed = Subscribed { topics: vec![NAME.into()], ..Subscribed::default() };
            let metadata = consumer_format::encode_subscription(&subscribed);
            let (kind, protocols, fresh_id) =
                (CONSUMER.into(), vec![("p".into(), metadata)], now.to_string());
            let (session, rebalance) = (SESSION, SESSION);
            let join = Join {
                group,
                member,
                instance,
                client,
                host,
                session,
                rebalance,
                kind,
                protocols,
                names_id_first,
                forbidden: Default::default(),
                fresh_id,
            };
            return Request::Join(join);
        };
        let mut call = HeartbeatRequest::default();
        self.sent = shared.heartbeat(time(now), &mut call);
        let owned = call
            .owned
            .into_iter()
            .flat_map(|of| of.partitions)
            .map(|index| (TOPIC, PartitionIndex(index)));
        Request::Beat(Box::new(Beat {
            group,
            member,
            epoch: call.epoch,
            sequence: Some(call.sequence),
            converts: self.is_mixed,
            session: SESSION,
            rebalance: Some(60 * SESSION),
            subscription: Some(Subscription {
                topics: [(TOPIC, PARTITIONS)].into(),
                ..Subscription::default()
            }),
            owned: Some(owned.collect()),
            ..Beat::default()
        }))
    }

    /// Takes the answer to its last request.
    pub fn answered(&mut self, answer: Result<Answer, GroupError>, owners: &mut Owners) {
        if answer == Err(GroupError::UnknownMember) {
            owners.epochs_end(&self.id, self.epoch + 1);
        }
        match (self.shared.as_mut().zip(self.sent), answer) {
            (Some((member, sent)), Ok(Answer::Shared(given))) => {
                let partitions = given.partitions.iter().map(|(_, index)| index.0).collect();
                let assigned =
                    vec![TopicPartitions { topic: String::new(), topic_id: TOPIC.0, partitions }];
                let (epoch, session_ms) = (given.epoch, SESSION.as_millis() as u32);
                member.answered(
                    sent,
                    &HeartbeatResponse { epoch, assigned, session_ms, ..Default::default() },
                );
                self.epoch = epoch;
                owners.epochs_end(&self.id, epoch);
            }
            (Some((member, sent)), _) => _ = member.refused(sent),
            (None, Ok(Answer::Joined(joined))) => self.joined(joined),
            (None, Ok(Answer::Assigned { assignment, .. })) => {
                let epoch = self.epoch;
                // The grants of members of the new protocol have times as their numbers.
                let number = if self.is_mixed { self.joined_at } else { epoch as u64 };
                let grant = |partition| Grant { number, partition, member: self.id.clone(), epoch };
                let (named, _) = consumer_format::assignment(&assignment).expect("a consumer's");
                self.grants = named.into_iter().flat_map(|(_, all)| all).map(grant).collect();
                self.next = Some(Request::Heartbeat(self.membership()));
                owners.epochs_end(&self.id, epoch);
            }
            (None, Ok(_)) => {}
            (None, Err(GroupError::UnknownMember)) => {
                *self = GroupMember::new(&self.group, None, self.is_mixed)
            }
            // It is still busy with its last records.
            (None, Err(GroupError::Rebalancing)) if self.is_mixed => self.next = None,
            (None, Err(_)) => (self.next, self.grants) = Default::default(),
        }
    }

    fn joined(&mut self, Joined { member, generation, members, .. }: Joined) {
        (self.id, self.epoch) = (member, generation);
        let share = |first| {
            let indexes = (first..PARTITIONS).step_by(members.len()).collect();
            consumer_format::encode_assignment(&vec![(NAME.into(), indexes)])
        };
        let assignments =
            (0..).zip(&members).map(|(first, one)| (one.member.clone(), share(first))).collect();
        self.next = Some(Request::Sync(Sync {
            from: self.membership(),
            protocol: (None, None),
            assignments,
        }));
    }

    fn membership(&self) -> Membership {
        Membership {
            group: self.group.clone(),
            generation: self.epoch,
            member: self.id.clone(),
            instance: None,
        }
    }
}

fn time(nanoseconds: u64) -> MonotonicTime {
    MonotonicTime::default().plus(Duration::from_nanos(nanoseconds))
}
