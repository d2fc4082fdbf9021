//! Members of groups. A shared one makes the client library's own decisions.

use crate::checkers::owners::{Grant, Owners};
use bytes::Bytes;
use dlog_client::machines::{Change, Member, Sent};
use dlog_client::v1::{HeartbeatRequest, HeartbeatResponse, TopicPartitions};
use dlog_core::{MonotonicTime, PartitionIndex, TopicId};
use dlog_groups::request::{CONSUMER, Join, Joined, Membership, SESSION_MIN, Sync};
use dlog_groups::shared::{Beat, Subscription};
use dlog_groups::{Answer, GroupError, Request};
use std::time::Duration;

pub const TOPIC: TopicId = TopicId(1);
pub const PARTITIONS: u32 = 6;
pub const SESSION: Duration = SESSION_MIN;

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
}

impl GroupMember {
    /// A classic member has no id yet.
    pub fn new(group: &str, shared_id: Option<String>) -> GroupMember {
        let shared = shared_id.is_some().then(Member::default);
        GroupMember {
            group: group.to_owned(),
            id: shared_id.unwrap_or_default(),
            shared,
            ..GroupMember::default()
        }
    }

    /// Does what a consumer does before each record. `now` is in nanoseconds.
    pub fn follow_changes(&mut self, now: u64, releases: bool) {
        let Some(member) = &mut self.shared else { return };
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

    pub fn request(&mut self, now: u64) -> Request {
        let (group, member) = (self.group.clone(), self.id.clone());
        let Some(shared) = &mut self.shared else {
            let (instance, client, host, names_id_first) = Default::default();
            let (kind, protocols, fresh_id) =
                (CONSUMER.into(), vec![("p".into(), Bytes::new())], now.to_string());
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
                fresh_id,
            };
            return self.next.clone().unwrap_or(Request::Join(join));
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
                let (number, epoch) = (self.epoch as u64, self.epoch);
                let grant = |index: u8| Grant {
                    number,
                    partition: index.into(),
                    member: self.id.clone(),
                    epoch,
                };
                self.grants = assignment.into_iter().map(grant).collect();
                self.next = Some(Request::Heartbeat(self.membership()));
                owners.epochs_end(&self.id, epoch);
            }
            (None, Ok(_)) => {}
            (None, Err(GroupError::UnknownMember)) => *self = GroupMember::new(&self.group, None),
            (None, Err(_)) => (self.next, self.grants) = Default::default(),
        }
    }

    fn joined(&mut self, Joined { member, generation, members, .. }: Joined) {
        (self.id, self.epoch) = (member, generation);
        let share = |first| (first..PARTITIONS as u8).step_by(members.len()).collect();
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
