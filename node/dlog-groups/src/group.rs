//! One consumer group, by Kafka's classic group protocol. Members join, and one of them, the
//! leader, assigns the partitions. When a member joins or leaves, all members join again: a
//! rebalance.
//!
//! ```text
//!            first member             all have joined         the leader's assignment
//!   Empty ────────────────► Preparing ───────────────► Completing ───────────────► Stable
//!     ▲                        ▲  │                         │                        │
//!     └── the last member left ┼──┘                         │ a member joins, leaves │
//!                              └────────────────────────────┴─ or changes protocols ─┘
//! ```
//!
//! Metadata and assignments are opaque bytes, because Kafka Connect, Kafka Streams and others have
//! their own formats.

mod conversion;
mod invitations;
mod member;
mod recreated;
mod size;

use crate::error::GroupError;
use crate::machine::Now;
use crate::request::{
    Answer, Described, DescribedMember, Join, Joined, JoinedMember, Leaver, Membership, PhaseName,
    SESSION_MAX, SESSION_MIN, Sync,
};
use crate::state::GroupValue;
use bytes::Bytes;
use dlog_core::{MonotonicTime, TopicId};
use invitations::Invitations;
use member::Member;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The protocol type of a reader that takes all partitions itself. Its group has one member.
pub const SOLE_READER: &str = "dlog";
/// How long a new group waits for more members after each join. The processes of one program often
/// start together.
const FIRST_WAIT: Duration = Duration::from_millis(250);
/// How long a new group waits for more members in total.
const FIRST_WAIT_MAX: Duration = Duration::from_secs(3);

/// A client that waits for an answer.
pub trait Caller {
    /// Whether the client has stopped waiting.
    fn is_gone(&self) -> bool;
}

/// Answers, each with the caller that waits for it.
pub type Answers<C> = Vec<(C, Result<Answer, GroupError>)>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Empty,
    /// Members join. Those that haven't joined by `until` are removed.
    Preparing {
        until: MonotonicTime,
        /// For a new group: when its first generation may start. Each join delays that, at most
        /// until the second time.
        first: Option<(MonotonicTime, MonotonicTime)>,
    },
    /// The leader assigns the partitions. Members that haven't asked for theirs by `until` are
    /// removed.
    Completing {
        until: MonotonicTime,
    },
    Stable,
}

/// A consumer group, with the callers that wait for an answer.
///
/// Invariants: it is `Empty` if and only if it has no members. Callers wait only in `Preparing` (to
/// join) and `Completing` (for their assignment). `leader` is a member unless the phase is `Empty`
/// or `Preparing`.
pub(crate) struct Group<C> {
    generation: i32,
    kind: String,
    protocol: String,
    leader: String,
    members: BTreeMap<String, Member<C>>,
    invited: Invitations,
    phase: Phase,
    /// When the last member left, in milliseconds since the Unix epoch; 0 while there are members.
    empty_since_ms: i64,
    /// The topics that its members' names meant when they last got their assignments.
    topics: BTreeSet<TopicId>,
    /// Whether it differs from the stored state.
    is_changed: bool,
}

impl<C: Caller> Group<C> {
    /// A group without members.
    pub(crate) fn new() -> Group<C> {
        Group {
            generation: 0,
            kind: String::new(),
            protocol: String::new(),
            leader: String::new(),
            members: BTreeMap::new(),
            invited: Invitations::default(),
            phase: Phase::Empty,
            empty_since_ms: 0,
            topics: BTreeSet::new(),
            is_changed: true,
        }
    }

    /// Restores a group that the previous coordinator stored. All sessions start again.
    pub(crate) fn load(value: GroupValue, now: MonotonicTime) -> Group<C> {
        let mut group = Group {
            generation: value.generation,
            kind: value.kind,
            protocol: value.protocol,
            leader: value.leader,
            members: value.members.into_iter().map(|member| Member::load(member, now)).collect(),
            invited: Invitations::default(),
            phase: Phase::Empty,
            empty_since_ms: value.empty_since_ms,
            topics: value.topics.into_iter().map(TopicId).collect(),
            is_changed: false,
        };
        group.phase = if group.members.is_empty() {
            Phase::Empty
        } else if value.is_assigned {
            Phase::Stable
        } else if group.leader.is_empty() {
            // A rebalance was under way: only then is no leader stored.
            Phase::Preparing { until: now.plus(group.rebalance_timeout()), first: None }
        } else {
            Phase::Completing { until: now.plus(group.rebalance_timeout()) }
        };
        group
    }

    /// The state to store after a request or a timeout, if it has changed.
    pub(crate) fn take_changed(&mut self, now: Now) -> Option<GroupValue> {
        // An offset that was just committed may have a time in the past, so the group's must cover
        // it.
        if self.members.is_empty() && !now.is_wall_trusted() {
            self.set_empty_since(now.expiry_base_ms());
        }
        if !std::mem::take(&mut self.is_changed) {
            return None;
        }
        self.empty_since_ms = if !self.members.is_empty() {
            0
        } else if self.empty_since_ms == 0 {
            now.wall_ms()
        } else {
            self.empty_since_ms
        };
        Some(self.save())
    }

    pub(crate) fn set_empty_since(&mut self, wall_ms: i64) {
        self.is_changed |= std::mem::replace(&mut self.empty_since_ms, wall_ms) != wall_ms;
    }

    fn save(&self) -> GroupValue {
        let only = self.sole_stored_protocol();
        GroupValue {
            generation: self.generation,
            kind: self.kind.clone(),
            protocol: self.protocol.clone(),
            leader: if self.phase() == PhaseName::Preparing {
                String::new()
            } else {
                self.leader.clone()
            },
            is_assigned: self.phase == Phase::Stable,
            members: self.members.iter().map(|(id, member)| member.save(id, only)).collect(),
            empty_since_ms: self.empty_since_ms,
            topics: self.topics.iter().map(|topic| topic.0).collect(),
        }
    }

    /// Whether it has no members, and no invited client may still join.
    pub(crate) fn is_empty(&self) -> bool {
        self.members.is_empty() && self.invited.is_empty()
    }

    /// Since when it has been empty, in milliseconds since the Unix epoch; `None` if it isn't.
    pub(crate) fn empty_since_ms(&self) -> Option<i64> {
        self.is_empty().then_some(self.empty_since_ms)
    }

    pub(crate) fn len(&self) -> usize {
        self.members.len()
    }

    pub(crate) fn generation(&self) -> i32 {
        self.generation
    }

    pub(crate) fn kind(&self) -> &str {
        &self.kind
    }

    pub(crate) fn phase(&self) -> PhaseName {
        match self.phase {
            Phase::Empty => PhaseName::Empty,
            Phase::Preparing { .. } => PhaseName::Preparing,
            Phase::Completing { .. } => PhaseName::Completing,
            Phase::Stable => PhaseName::Stable,
        }
    }

    /// The members' metadata for the chosen protocol.
    pub(crate) fn subscriptions(&self) -> impl Iterator<Item = &Bytes> {
        self.members.values().filter_map(|member| member.metadata(&self.protocol))
    }

    pub(crate) fn describe(&self) -> Described {
        let member = |(id, member): (&String, &Member<C>)| DescribedMember {
            member: id.clone(),
            instance: member.instance.clone(),
            client: member.client.clone(),
            host: member.host.clone(),
            metadata: member.metadata(&self.protocol).cloned().unwrap_or_default(),
            assignment: member.assignment.clone(),
            new_protocol: None,
        };
        let chosen = matches!(self.phase, Phase::Completing { .. } | Phase::Stable);
        Described {
            queue_topics: None,
            phase: self.phase(),
            generation: self.generation,
            kind: self.kind.clone(),
            protocol: if chosen { self.protocol.clone() } else { String::new() },
            members: self.members.iter().map(member).collect(),
        }
    }

    /// Adds a member, or lets a known one join again. It usually gets its answer once all have
    /// joined.
    pub(crate) fn join(&mut self, now: MonotonicTime, join: Join, caller: C, out: &mut Answers<C>) {
        match self.admit(now, &join) {
            Err(error) => out.push((caller, Err(error))),
            Ok(id) if self.members.contains_key(&id) => self.rejoin(now, id, join, caller, out),
            Ok(id) => {
                let member = Member::new(now, &join, caller);
                self.members.insert(id, member);
                self.kind = join.kind;
                self.is_changed = true;
                self.rebalance(now, out);
            }
        }
    }

    /// Returns the id under which the client joins.
    fn admit(&mut self, now: MonotonicTime, join: &Join) -> Result<String, GroupError> {
        self.check_join(join)?;
        let same = |(_, member): &(&String, &Member<C>)| {
            join.instance.is_some() && member.instance == join.instance
        };
        if let Some(holder) = self.members.iter().find(same).map(|(id, _)| id.clone()) {
            return match join.member.as_str() {
                "" => Ok(self.replace(&holder, &join.fresh_id)),
                id if id == holder => Ok(holder),
                _ => Err(GroupError::Fenced),
            };
        }
        let is_known = self.members.contains_key(&join.member) || self.invited.remove(&join.member);
        match join.member.as_str() {
            "" if join.names_id_first && join.instance.is_none() => {
                self.invited.add(join.fresh_id.clone(), now.plus(join.session));
                Err(GroupError::IdRequired(join.fresh_id.clone()))
            }
            "" => Ok(join.fresh_id.clone()),
            id if is_known && join.instance.is_none() => Ok(id.to_owned()),
            _ => Err(GroupError::UnknownMember),
        }
    }

    fn check_join(&self, join: &Join) -> Result<(), GroupError> {
        if !(SESSION_MIN..=SESSION_MAX).contains(&join.session) {
            return Err(GroupError::Session);
        }
        if join.kind.is_empty() || join.protocols.is_empty() {
            return Err(GroupError::Protocol);
        }
        let others =
            || self.members.iter().filter(|(id, _)| **id != join.member).map(|(_, member)| member);
        let sole =
            others().find(|member| join.instance.is_none() || member.instance != join.instance);
        if let Some(reader) = sole
            && join.kind == SOLE_READER
        {
            return Err(GroupError::InUse(format!(
                "{} at {}",
                reader.client,
                reader.host.trim_start_matches('/')
            )));
        }
        let speaks = |name: &String| others().all(|member| member.metadata(name).is_some());
        if !self.members.is_empty()
            && (self.kind != join.kind || !join.protocols.iter().any(|(name, _)| speaks(name)))
        {
            return Err(GroupError::Protocol);
        }
        self.check_size_with(join)
    }

    /// Gives a restarted member a new id; its instance id shows which member it is.
    /// [`Group::rejoin`] then refuses the requests that still wait under the old id.
    fn replace(&mut self, old: &str, new: &str) -> String {
        if let Some(member) = self.members.remove(old) {
            self.members.insert(new.to_owned(), member);
        }
        if self.leader == old {
            self.leader = new.to_owned();
        }
        self.is_changed = true;
        new.to_owned()
    }

    fn rejoin(
        &mut self,
        now: MonotonicTime,
        id: String,
        join: Join,
        caller: C,
        out: &mut Answers<C>,
    ) {
        let is_restart = join.member.is_empty();
        let Some(member) = self.members.get_mut(&id) else { return };
        let superseded = if is_restart { GroupError::Fenced } else { GroupError::Rebalancing };
        for waiting in [member.joining.take(), member.syncing.take()].into_iter().flatten() {
            out.push((waiting, Err(superseded.clone())));
        }
        let is_same = member.protocols == join.protocols;
        let topics = member.topics(&self.protocol);
        let assignment = std::mem::take(&mut member.assignment);
        *member = Member { assignment, ..Member::new(now, &join, caller) };
        let goes_on = match self.phase {
            // Only the topics count. The rest may change with a restart, such as the partitions it
            // owned.
            Phase::Stable if is_restart => {
                let wanted = self.members.get(&id).and_then(|member| member.topics(&self.protocol));
                wanted == topics && self.choose_protocol() == self.protocol
            }
            // A leader that joins again asks for a new assignment.
            Phase::Stable => is_same && self.leader != id,
            Phase::Completing { .. } => is_same && !is_restart,
            Phase::Empty | Phase::Preparing { .. } => false,
        };
        if goes_on {
            self.is_changed |= is_restart;
            let joined = self.joined(&id, is_restart);
            if let Some(caller) = self.members.get_mut(&id).and_then(|member| member.joining.take())
            {
                out.push((caller, Ok(joined)));
            }
        } else {
            self.rebalance(now, out);
        }
    }

    /// The answer to a member that has joined the current generation.
    fn joined(&self, id: &str, skips_assignment: bool) -> Answer {
        let member = |(id, member): (&String, &Member<C>)| JoinedMember {
            member: id.clone(),
            instance: member.instance.clone(),
            metadata: member.metadata(&self.protocol).cloned().unwrap_or_default(),
        };
        let leads = self.leader == id;
        Answer::Joined(Joined {
            member: id.to_owned(),
            generation: self.generation,
            kind: self.kind.clone(),
            protocol: self.protocol.clone(),
            leader: self.leader.clone(),
            skips_assignment: leads && skips_assignment,
            members: if leads { self.members.iter().map(member).collect() } else { Vec::new() },
        })
    }

    /// The longest rebalance timeout of all members.
    fn rebalance_timeout(&self) -> Duration {
        self.members.values().map(|member| member.rebalance).max().unwrap_or_default()
    }

    /// Makes all members join again.
    fn rebalance(&mut self, now: MonotonicTime, out: &mut Answers<C>) {
        let next = now.plus(FIRST_WAIT);
        let first = match self.phase {
            Phase::Empty if self.kind != SOLE_READER => Some((next, now.plus(FIRST_WAIT_MAX))),
            Phase::Preparing { first, .. } => first.map(|(_, latest)| (next.min(latest), latest)),
            Phase::Empty | Phase::Completing { .. } | Phase::Stable => None,
        };
        for member in self.members.values_mut() {
            out.extend(member.end_sync(now).map(|caller| (caller, Err(GroupError::Rebalancing))));
        }
        let until = match self.phase {
            Phase::Preparing { until, .. } => until,
            _ => now.plus(self.rebalance_timeout()),
        };
        self.phase = Phase::Preparing { until, first };
        self.begin_if_all_joined(now, out);
    }

    fn begin_if_all_joined(&mut self, now: MonotonicTime, out: &mut Answers<C>) {
        let Phase::Preparing { until, first } = self.phase else { return };
        let is_early = first.is_some_and(|(at, _)| now < at);
        if now >= until || (self.have_all_joined() && !is_early) {
            self.begin(now, out);
        }
    }

    fn have_all_joined(&self) -> bool {
        self.invited.is_empty() && self.members.values().all(Member::has_joined)
    }

    /// Starts a new generation with the members that have joined. Of the others, only those with an
    /// instance id stay, until their session ends.
    fn begin(&mut self, now: MonotonicTime, out: &mut Answers<C>) {
        self.members.retain(|_, member| member.has_joined() || member.instance.is_some());
        self.invited = Invitations::default();
        self.is_changed = true;
        let Some(joined) =
            self.members.iter().find(|(_, member)| member.has_joined()).map(|(id, _)| id.clone())
        else {
            // Nobody has joined. Members with an instance id may still come back.
            let until = now.plus(self.rebalance_timeout());
            self.phase = if self.members.is_empty() {
                Phase::Empty
            } else {
                Phase::Preparing { until, first: None }
            };
            return;
        };
        self.generation = self.generation.checked_add(1).unwrap_or(1);
        self.protocol = self.choose_protocol();
        if self.members.get(&self.leader).is_none_or(|leader| !leader.has_joined()) {
            self.leader = joined;
        }
        self.phase = Phase::Completing { until: now.plus(self.rebalance_timeout()) };
        let ids: Vec<String> = self.members.keys().cloned().collect();
        for id in ids {
            let answer = self.joined(&id, false);
            let Some(member) = self.members.get_mut(&id) else { continue };
            member.assignment = Bytes::new();
            if let Some(caller) = member.joining.take() {
                member.expires = now.plus(member.session);
                out.push((caller, Ok(answer)));
            }
        }
    }

    /// Of the protocols that all members support, returns the one that most members prefer.
    fn choose_protocol(&self) -> String {
        let all_speak =
            |name: &str| self.members.values().all(|member| member.metadata(name).is_some());
        let mut votes: BTreeMap<&str, usize> = BTreeMap::new();
        for member in self.members.values() {
            let best =
                member.protocols.iter().map(|(name, _)| name.as_str()).find(|name| all_speak(name));
            *votes.entry(best.unwrap_or_default()).or_default() += 1;
        }
        let most = votes.into_iter().max_by_key(|(name, votes)| (*votes, std::cmp::Reverse(*name)));
        most.map(|(name, _)| name.to_owned()).unwrap_or_default()
    }

    /// Checks that the sender is a member of this generation, and extends its session.
    fn check(&mut self, now: MonotonicTime, from: &Membership) -> Result<(), GroupError> {
        let holder = from.instance.as_ref().and_then(|instance| {
            self.members
                .iter()
                .find(|(_, member)| member.instance.as_ref() == Some(instance))
                .map(|(id, _)| id)
        });
        if holder.is_some_and(|holder| *holder != from.member) {
            return Err(GroupError::Fenced);
        }
        let is_instance_known = from.instance.is_none() || holder.is_some();
        if !is_instance_known {
            return Err(GroupError::UnknownMember);
        }
        let member = self.members.get_mut(&from.member).ok_or(GroupError::UnknownMember)?;
        if from.generation != self.generation {
            return Err(GroupError::OldGeneration);
        }
        member.expires = now.plus(member.session);
        Ok(())
    }

    /// Answers a member that asks for its assignment. It waits until the leader has sent them all.
    pub(crate) fn sync(&mut self, now: MonotonicTime, sync: Sync, caller: C, out: &mut Answers<C>) {
        let differs =
            |said: &Option<String>, ours: &String| said.as_ref().is_some_and(|said| said != ours);
        let checked = self.check(now, &sync.from).and_then(|()| match self.phase {
            Phase::Preparing { .. } => Err(GroupError::Rebalancing),
            _ if differs(&sync.protocol.0, &self.kind)
                || differs(&sync.protocol.1, &self.protocol) =>
            {
                Err(GroupError::Protocol)
            }
            _ => Ok(()),
        });
        if let Err(error) = checked {
            out.push((caller, Err(error)));
            return;
        }
        let id = sync.from.member;
        if self.phase == Phase::Stable {
            out.push((caller, Ok(self.assigned(&id))));
            return;
        }
        let mut given: BTreeMap<String, Bytes> = sync.assignments.into_iter().collect();
        if self.leader == id
            && let Err(error) = self.check_assignments(&given)
        {
            out.push((caller, Err(error)));
            return;
        }
        if let Some(before) =
            self.members.get_mut(&id).and_then(|member| member.syncing.replace(caller))
        {
            out.push((before, Err(GroupError::Rebalancing)));
        }
        if self.leader == id {
            for (id, member) in &mut self.members {
                member.assignment = given.remove(id).unwrap_or_default();
            }
            (self.phase, self.is_changed) = (Phase::Stable, true);
            let ids: Vec<String> = self.members.keys().cloned().collect();
            for id in ids {
                let answer = self.assigned(&id);
                let caller = self.members.get_mut(&id).and_then(|member| member.end_sync(now));
                out.extend(caller.map(|caller| (caller, Ok(answer))));
            }
        }
    }

    fn assigned(&self, id: &str) -> Answer {
        let assignment =
            self.members.get(id).map(|member| member.assignment.clone()).unwrap_or_default();
        Answer::Assigned { kind: self.kind.clone(), protocol: self.protocol.clone(), assignment }
    }

    /// Extends a member's session. An error tells the member that it has to join again.
    pub(crate) fn heartbeat(
        &mut self,
        now: MonotonicTime,
        from: &Membership,
    ) -> Result<(), GroupError> {
        self.check(now, from)?;
        if matches!(self.phase, Phase::Preparing { .. }) {
            Err(GroupError::Rebalancing)
        } else {
            Ok(())
        }
    }

    /// Checks that the sender may commit offsets. A client outside the group may do so only while
    /// the group has no members.
    pub(crate) fn check_commit(
        &mut self,
        now: MonotonicTime,
        from: &Membership,
    ) -> Result<(), GroupError> {
        if from.generation < 0 && self.members.is_empty() {
            return Ok(());
        }
        self.check(now, from)?;
        if matches!(self.phase, Phase::Completing { .. }) {
            Err(GroupError::Rebalancing)
        } else {
            Ok(())
        }
    }

    /// Checks the sender of offsets in a transaction. The phase doesn't matter.
    pub(crate) fn check_stage(
        &mut self,
        now: MonotonicTime,
        from: &Membership,
    ) -> Result<(), GroupError> {
        if from.is_anonymous() { Ok(()) } else { self.check(now, from) }
    }

    /// Removes a member that leaves, or an invited client that no longer wants to join.
    pub(crate) fn leave(
        &mut self,
        now: MonotonicTime,
        leaver: &Leaver,
        out: &mut Answers<C>,
    ) -> Result<(), GroupError> {
        if self.invited.remove(&leaver.member) {
            self.begin_if_all_joined(now, out);
            return Ok(());
        }
        let by_instance = self
            .members
            .iter()
            .find(|(_, member)| leaver.instance.is_some() && member.instance == leaver.instance);
        let id = match by_instance.map(|(id, _)| id.clone()) {
            Some(id) if leaver.member.is_empty() || leaver.member == id => id,
            Some(_) => return Err(GroupError::Fenced),
            None if leaver.instance.is_some() => return Err(GroupError::UnknownMember),
            None => leaver.member.clone(),
        };
        if !self.members.contains_key(&id) {
            return Err(GroupError::UnknownMember);
        }
        self.remove(now, &[id], out);
        Ok(())
    }

    /// Removes members. The others have to join again.
    fn remove(&mut self, now: MonotonicTime, ids: &[String], out: &mut Answers<C>) {
        for id in ids {
            let Some(gone) = self.members.remove(id) else { continue };
            let waiting = [gone.joining, gone.syncing].into_iter().flatten();
            out.extend(waiting.map(|caller| (caller, Err(GroupError::UnknownMember))));
            self.is_changed = true;
        }
        if self.members.is_empty() {
            self.phase = Phase::Empty;
        } else {
            self.rebalance(now, out);
        }
    }

    /// Applies the timeouts of sessions, invitations and the current phase.
    pub(crate) fn tick(&mut self, now: MonotonicTime, out: &mut Answers<C>) {
        self.invited.expire(now);
        for member in self.members.values_mut() {
            for waiting in [&mut member.joining, &mut member.syncing] {
                if waiting.as_ref().is_some_and(Caller::is_gone) {
                    *waiting = None;
                } else if waiting.is_some() {
                    // A member sends no heartbeats while it waits.
                    member.expires = now.plus(member.session);
                }
            }
        }
        let silent = |member: &Member<C>| member.expires <= now;
        let late = |member: &Member<C>| match self.phase {
            Phase::Completing { until } => {
                now >= until && member.syncing.is_none() && member.instance.is_none()
            }
            _ => false,
        };
        let gone = self.members.iter().filter(|(_, member)| silent(member) || late(member));
        let gone: Vec<String> = gone.map(|(id, _)| id.clone()).collect();
        if !gone.is_empty() {
            self.remove(now, &gone, out);
        }
        if matches!(self.phase, Phase::Completing { until } if now >= until) {
            self.rebalance(now, out);
        }
        self.begin_if_all_joined(now, out);
    }

    /// When [`Group::tick`] is due, if no request comes before.
    pub(crate) fn next_tick(&self) -> Option<MonotonicTime> {
        let phase = match self.phase {
            // While somebody is missing, the end of the first wait changes nothing, and may be
            // past.
            Phase::Preparing { until, first: Some((at, _)) } if self.have_all_joined() => {
                Some(at.min(until))
            }
            Phase::Preparing { until, .. } | Phase::Completing { until } => Some(until),
            Phase::Empty | Phase::Stable => None,
        };
        let sessions = self.members.values().map(|member| member.expires);
        sessions.chain(self.invited.next_end()).chain(phase).min()
    }

    /// Extends all timeouts after a pause of this process. Members' heartbeats couldn't arrive in
    /// it.
    pub(crate) fn forgive(&mut self, pause: Duration) {
        self.members.values_mut().for_each(|member| member.expires = member.expires.plus(pause));
        self.invited.extend_by(pause);
        match &mut self.phase {
            Phase::Preparing { until, .. } | Phase::Completing { until } => {
                *until = until.plus(pause)
            }
            Phase::Empty | Phase::Stable => {}
        }
    }

    /// Returns the callers that still wait for an answer.
    pub(crate) fn into_callers(self) -> impl Iterator<Item = C> {
        self.members.into_values().flat_map(|member| [member.joining, member.syncing]).flatten()
    }
}
