//! The members of a classic and a shared group join, read, commit, pause and die.

use super::{Event, Phase, World};
use crate::checkers::owners::{Grant, Owners};
use crate::clients::members::{GroupMember, PARTITIONS, SESSION, TOPIC};
use crate::clients::{Answer, Asker};
use crate::node::Inbound;
use crate::report::Failure;
use crate::schedule::MILLISECOND;
use dlog_core::PartitionIndex;
use dlog_groups::request::{Commit, CommittedOffset, Membership};
use dlog_groups::{Request, coordinator_of};
use std::collections::BTreeMap;

/// Those with odd numbers are in the shared group.
const MEMBERS: usize = 6;
const SESSION_NS: u64 = SESSION.as_nanos() as u64;

#[derive(Default)]
pub(crate) struct Members {
    seats: Vec<Seat>,
    owners: [Owners; 2],
    attempts: u64,
    /// Commits under way, by attempt, and whether they must be refused.
    commits: BTreeMap<u64, (Grant, bool)>,
}

/// The place of a member and its successors.
#[derive(Default)]
struct Seat {
    member: GroupMember,
    node: usize,
    /// The attempt whose answer it awaits, and until when.
    awaits: Option<(u64, u64)>,
    /// Commits under these may still arrive.
    grants: Vec<Grant>,
}

impl World {
    /// Both groups have the coordinator of the first group of offsets.
    pub(super) fn make_members(&mut self) {
        let names = (0..).map(|number| format!("members-{number}"));
        let coordinator = coordinator_of(&self.groups[0].group);
        let names =
            Vec::from_iter(names.filter(|name| coordinator_of(name) == coordinator).take(2));
        for seat in 0..MEMBERS {
            let member =
                GroupMember::new(&names[seat % 2], (seat % 2 == 1).then(|| seat.to_string()));
            self.members.seats.push(Seat { member, ..Seat::default() });
            self.schedule.after(self.client_random.u64(0..SESSION_NS), Event::Member { seat });
        }
    }

    pub(crate) fn on_member(&mut self, seat: usize) -> Result<(), Failure> {
        if !matches!(self.phase, Phase::Safety | Phase::Core | Phase::Healed) {
            return Ok(());
        }
        let (now, random) = (self.schedule.now(), &mut self.client_random);
        let [pauses, dies] =
            [30, 100].map(|one_in| self.phase == Phase::Safety && random.u8(..one_in) == 0);
        let most = if pauses { 2 * SESSION_NS } else { 150 * MILLISECOND };
        self.schedule.after(random.u64(MILLISECOND..most), Event::Member { seat });
        let Seat { member, awaits, grants, .. } = &mut self.members.seats[seat];
        let (owners, is_shared) = (&mut self.members.owners[seat % 2], member.shared.is_some());
        if dies {
            (*member, *awaits) =
                (GroupMember::new(&member.group, is_shared.then(|| now.to_string())), None);
        }
        member.follow_changes(now, random.u8(..4) == 0);
        for grant in &member.grants {
            // A classic member learns of a new generation only when it asks.
            if is_shared || !owners.has_successor(grant) {
                owners.reads(grant, now).map_err(Failure::correctness)?;
            }
            if !grants.contains(grant) {
                grants.push(grant.clone());
                self.counts.grants += 1;
            }
        }
        let grant = random.choice(grants.iter()).filter(|_| random.u8(..3) == 0).cloned();
        if awaits.is_none_or(|(_, until)| until < now) {
            let (request, patience) =
                (member.request(now), if is_shared { SESSION_NS / 4 } else { 3 * SESSION_NS });
            self.members.seats[seat].awaits =
                Some((self.ask_as_member(seat, request), now + patience));
        }
        grant.into_iter().for_each(|grant| self.commit_as_member(seat, grant));
        Ok(())
    }

    fn commit_as_member(&mut self, seat: usize, grant: Grant) {
        let group = self.members.seats[seat].member.group.clone();
        let from = Membership {
            group,
            generation: grant.epoch,
            member: grant.member.clone(),
            instance: None,
        };
        let positions =
            vec![((TOPIC, PartitionIndex(grant.partition)), CommittedOffset::default())];
        let attempt = self.ask_as_member(seat, Request::Commit(Commit { from, positions }));
        let is_fenced = self.members.owners[seat % 2].is_fenced(&grant);
        self.members.commits.insert(attempt, (grant, is_fenced));
    }

    fn ask_as_member(&mut self, seat: usize, request: Request) -> u64 {
        self.members.attempts += 1;
        let (log, attempt) = (self.groups[0].log, self.members.attempts);
        if self.client_random.u8(..4) == 0 {
            let node = self
                .leader_said(log)
                .or_else(|| self.client_random.choice(self.directory.nodes_of(log)));
            self.members.seats[seat].node = node.unwrap_or_default();
        }
        self.ask(
            self.members.seats[seat].node,
            Inbound::Group { log, asker: Asker::Member { seat, attempt }, request },
        );
        attempt
    }

    pub(crate) fn on_member_answer(
        &mut self,
        seat: usize,
        attempt: u64,
        answer: Answer,
    ) -> Result<(), Failure> {
        let Seat { member, awaits, .. } = &mut self.members.seats[seat];
        let is_awaited = awaits.take_if(|(awaited, _)| *awaited == attempt).is_some();
        let Answer::OfGroup(answer) = answer else { return Ok(()) };
        match self.members.commits.remove(&attempt) {
            Some((grant, true)) if answer.is_ok() => {
                return Err(Failure::correctness(format!(
                    "a commit under {grant:?} was accepted after its end"
                )));
            }
            Some((_, is_fenced)) => self.counts.fenced_commits += u64::from(is_fenced),
            None if is_awaited => member.answered(answer, &mut self.members.owners[seat % 2]),
            None => {}
        }
        Ok(())
    }

    /// Whether each partition has an owner, now that the sessions of the last phase are over.
    pub(super) fn members_go_on(&self) -> bool {
        let since = self.phase_since + 2 * SESSION_NS;
        self.members.seats.is_empty()
            || !self.is_owed(self.groups[0].log)
            || self
                .members
                .owners
                .iter()
                .all(|owners| owners.partitions_read_since(since) == PARTITIONS as usize)
    }
}
