//! The members of a classic, a shared and a mixed group join, read, commit, pause and die.

use super::{Event, Phase, World};
use crate::checkers::owners::{Grant, Owners};
use crate::clients::members::{GroupMember, PARTITIONS, SESSION, TOPIC};
use crate::clients::{Answer, Asker};
use crate::node::Inbound;
use crate::report::Failure;
use crate::schedule::MILLISECOND;
use dlog_core::PartitionIndex;
use dlog_groups::request::{Commit, CommittedOffset, Membership};
use dlog_groups::{GroupError, Request, coordinator_of};
use std::collections::BTreeMap;

/// A seat's number modulo this is its group.
const GROUPS: usize = 3;
const SHARED: usize = 1;
/// Each life of its members has either protocol, so it is converted both ways.
const MIXED: usize = 2;
const MEMBERS: usize = 9;
/// Tells the ids of later members of the new protocol from those of classic ones.
const SHARED_PREFIX: &str = "s";
const SESSION_NS: u64 = SESSION.as_nanos() as u64;

#[derive(Default)]
pub(crate) struct Members {
    seats: Vec<Seat>,
    owners: [Owners; GROUPS],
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
    /// All groups have the coordinator of the first group of offsets.
    pub(super) fn make_members(&mut self) {
        let names = (0..).map(|number| format!("members-{number}"));
        let coordinator = coordinator_of(&self.groups[0].group);
        let names =
            Vec::from_iter(names.filter(|name| coordinator_of(name) == coordinator).take(GROUPS));
        for seat in 0..MEMBERS {
            let member = GroupMember::new(
                &names[seat % GROUPS],
                (seat % GROUPS == SHARED).then(|| seat.to_string()),
                seat % GROUPS == MIXED,
            );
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
        let owners = &mut self.members.owners[seat % GROUPS];
        let is_mixed = member.is_mixed;
        // A real client would close its connection, and so void a join that is still on its way.
        let gives_up =
            is_mixed && member.must_join() && awaits.is_some_and(|(_, until)| until < now);
        if dies || gives_up || (is_mixed && self.phase == Phase::Safety && random.u8(..60) == 0) {
            let is_shared =
                if is_mixed && !gives_up { random.u8(..3) == 0 } else { member.shared.is_some() };
            let id = is_shared.then(|| format!("{SHARED_PREFIX}{now}"));
            (*member, *awaits) = (GroupMember::new(&member.group, id, is_mixed), None);
        }
        let is_shared = member.shared.is_some();
        member.follow_changes(now, random.u8(..4) == 0);
        for grant in &member.grants {
            // A classic member learns of a new generation only when it asks.
            if is_shared || !owners.has_successor(grant) {
                owners.reads(grant, now).map_err(Failure::correctness)?;
            } else if is_mixed {
                owners.note_read(grant.partition, now);
            }
            if !grants.contains(grant) {
                grants.push(grant.clone());
                self.counts.grants += 1;
            }
        }
        let grant = random.choice(grants.iter()).filter(|_| random.u8(..3) == 0).cloned();
        let is_busy = member.must_join() && !member.grants.is_empty();
        if !is_busy && awaits.is_none_or(|(_, until)| until < now) {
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
        // In the mixed group, the number of a classic member's grant is only a lower bound.
        let is_exact = seat % GROUPS != MIXED || grant.member.starts_with(SHARED_PREFIX);
        let is_fenced = is_exact && self.members.owners[seat % GROUPS].is_fenced(&grant);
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
        // A commit has one offset, which the coordinator can also refuse by itself.
        let answer = match &answer {
            Ok(dlog_groups::Answer::Committed(results)) if let [Err(error)] = &results[..] => {
                Err(error.clone())
            }
            _ => answer,
        };
        match self.members.commits.remove(&attempt) {
            Some((grant, true)) if answer.is_ok() => {
                return Err(Failure::correctness(format!(
                    "a commit under {grant:?} was accepted after its end"
                )));
            }
            Some((grant, _))
                if answer == Err(GroupError::NotOwner) && member.grants.contains(&grant) =>
            {
                return Err(Failure::correctness(format!(
                    "{grant:?} was taken from its member before its release"
                )));
            }
            Some((_, is_fenced)) => self.counts.fenced_commits += u64::from(is_fenced),
            None if is_awaited => member.answered(answer, &mut self.members.owners[seat % GROUPS]),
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
