//! `Host`: runs many replicas on one thread. It routes messages, distributes ticks and collects
//! statuses. It has no queue: every call steps the replicas at once and returns their outputs, so
//! the caller must bound its own queues.
//!
//! Replicas are stepped in the order of their ids: the same inputs give the same outputs. A tick
//! steps all due replicas in one call, so the shell can send the heartbeats of all logs to one node
//! as one bundle.

use crate::damaged::{DamagedReplica, Intact};
use crate::error::LoadError;
use crate::input::Input;
use crate::message::PeerMessage;
use crate::options::ReplicaOptions;
use crate::output::Output;
use crate::repair::FaultStatus;
use crate::replica::Replica;
use crate::replica::quiescence::Following;
use crate::status::Status;
use crate::topology::Topology;
use bytes::Bytes;
use dlog_core::write::Create;
use dlog_core::{DiskState, LogId, LogIndex, MonotonicTime, NodeId, ReplicaId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// No deadline is set.
const NEVER: u64 = u64::MAX;

/// Deadlines of all replicas.
#[derive(Default)]
struct Timers {
    /// Ticks so far.
    ticks: u64,
    /// The replicas to tick, by tick number. An entry is skipped if [`Slot::deadline`] has changed
    /// since.
    deadlines: BTreeMap<u64, Vec<ReplicaId>>,
    /// Leaders that must send their followers the commit index, by the time when it is due.
    commit_notices: BTreeSet<(MonotonicTime, ReplicaId)>,
}

/// A running replica, with the data from which the host answers heartbeats while the replica is
/// idle.
///
/// Invariants: the timers' `deadlines` contain `deadline`, which is no later than the first tick
/// that the replica needs; their `commit_notices` contain `commit_notice_at`. Keep it small: a
/// heartbeat to an idle follower reads only this.
struct Slot {
    replica: Box<Replica>,
    /// The last tick that the replica got. Later ones were withheld.
    last_tick: u64,
    /// How many ticks may be withheld.
    quiescent: u32,
    deadline: u64,
    /// The data from which an idle follower answers its leader; `None` for all other replicas.
    following: Option<Following>,
    /// The leader sent a heartbeat at `last_tick`, and the replica hasn't been told yet.
    heard: bool,
    /// When the replica must send its followers the commit index, if they don't have it yet.
    commit_notice_at: Option<MonotonicTime>,
    /// Whether it was stepped since its status was last reported.
    stepped: bool,
    /// The index of the producer table that storage has got last.
    table_taken: Option<LogIndex>,
}

impl Slot {
    fn new(replica: Replica, timers: &mut Timers) -> Slot {
        let mut place = Slot {
            replica: Box::new(replica),
            last_tick: 0,
            quiescent: 0,
            deadline: NEVER,
            following: None,
            heard: false,
            commit_notice_at: None,
            stepped: true,
            table_taken: None,
        };
        place.rest(0, timers);
        place
    }

    /// The replica has got every tick so far, and needs none of the next `quiescent`.
    fn rest(&mut self, quiescent: u32, timers: &mut Timers) {
        (self.last_tick, self.quiescent) = (timers.ticks, quiescent);
        self.set_deadline(timers);
    }

    fn set_deadline(&mut self, timers: &mut Timers) {
        let due = self.last_tick + u64::from(self.quiescent) + 1;
        if due < self.deadline {
            self.deadline = due;
            timers.deadlines.entry(due).or_default().push(self.replica.id());
        }
    }

    /// Ticks held back up to this one.
    fn withheld(&self, ticks: u64) -> u32 {
        u32::try_from(ticks - self.last_tick).expect("no more than `quiet`")
    }

    /// Steps an input, after the `withheld` ticks that the replica hasn't got yet.
    fn step(
        &mut self,
        now: MonotonicTime,
        withheld: u32,
        input: Input,
        timers: &mut Timers,
        out: &mut Vec<Output>,
    ) {
        if std::mem::take(&mut self.heard) {
            self.replica.receive_heartbeat();
        }
        self.replica.step_after(now, withheld, input, out);
        self.stepped = true;
        let quiescent = self.replica.quiescent_ticks();
        self.following = if quiescent > 0 { self.replica.following() } else { None };
        self.rest(quiescent, timers);
        match (self.commit_notice_at, self.replica.commit_notice_delay()) {
            (None, Some(wait)) => {
                let at = now.plus(wait);
                timers.commit_notices.insert((at, self.replica.id()));
                self.commit_notice_at = Some(at);
            }
            (Some(_), None) => self.clear_commit_notice(timers),
            _ => {}
        }
    }

    fn clear_commit_notice(&mut self, timers: &mut Timers) {
        if let Some(at) = self.commit_notice_at.take() {
            timers.commit_notices.remove(&(at, self.replica.id()));
        }
    }

    /// Handles a heartbeat, or the answer to one, if it says nothing new and the replica is idle.
    /// Returns whether it did.
    fn hear(&mut self, message: &PeerMessage, timers: &mut Timers, out: &mut HostOutputs) -> bool {
        if self.quiescent == 0 {
            return false;
        }
        let Some(following) = &self.following else {
            return self.replica.receive_quiescent_answer(message, self.withheld(timers.ticks));
        };
        let Some(answer) = following.answer(message) else { return false };
        out.push((message.to, Output::Send { message: answer }));
        // The withheld ticks counted a silence of the leader that is now over.
        self.heard = true;
        self.rest(following.patience, timers);
        true
    }

    /// Handles a tick without stepping the replica, if nothing is due or only a heartbeat. Returns
    /// whether it did.
    fn tick_quiescent(&mut self, timers: &mut Timers, out: &mut HostOutputs) -> bool {
        let ticks = self.withheld(timers.ticks);
        if ticks <= self.quiescent {
            self.set_deadline(timers);
            return true;
        }
        if self.quiescent == 0 || self.following.is_some() {
            return false;
        }
        let Some(quiescent) = self.replica.beat_quiescent(ticks, out) else { return false };
        self.rest(quiescent, timers);
        true
    }
}

/// The replicas of one shard.
pub struct Host {
    replicas: BTreeMap<ReplicaId, Slot>,
    timers: Timers,
    /// Replicas that can't start until they are repaired. None of them is in `replicas`.
    damaged: BTreeMap<ReplicaId, DamagedReplica>,
    random: fastrand::Rng,
    disk: DiskState,
    topology: Arc<Topology>,
    scratch: Vec<Output>,
}

/// The outputs of a host's replicas, each with its replica.
pub type HostOutputs = Vec<(ReplicaId, Output)>;

fn pass_on(replica: ReplicaId, outputs: &mut Vec<Output>, out: &mut HostOutputs) {
    // Half of all steps have no output.
    if !outputs.is_empty() {
        out.extend(outputs.drain(..).map(|output| (replica, output)));
    }
}

impl Host {
    /// An empty host. `seed` must differ between two starts of a node.
    pub fn new(seed: u64) -> Host {
        Host {
            replicas: BTreeMap::new(),
            timers: Timers::default(),
            damaged: BTreeMap::new(),
            random: fastrand::Rng::with_seed(seed),
            disk: DiskState::default(),
            topology: Arc::default(),
            scratch: Vec::new(),
        }
    }

    /// A seed for one replica's own generator, for [`crate::ReplicaLoader::finish`].
    pub fn draw_seed(&mut self) -> u64 {
        self.random.u64(..)
    }

    /// Adds a restored replica. An earlier one with the same id is dropped.
    pub fn add(&mut self, mut replica: Replica) {
        self.damaged.remove(&replica.id());
        replica.set_disk(self.disk);
        replica.set_topology(Arc::clone(&self.topology));
        if let Some(mut before) =
            self.replicas.insert(replica.id(), Slot::new(replica, &mut self.timers))
        {
            before.clear_commit_notice(&mut self.timers);
        }
    }

    /// Adds a replica that must be repaired before it can start. [`Output::Intact`] reports the end
    /// of the repair.
    pub fn add_damaged(&mut self, damaged: DamagedReplica) {
        self.damaged.insert(damaged.id(), damaged);
    }

    /// Removes and returns a repaired replica. The caller loads it and passes it to [`Host::add`].
    pub fn take_intact(&mut self, replica: ReplicaId) -> Option<Intact> {
        self.damaged.get(&replica).filter(|damaged| damaged.is_done())?;
        self.damaged.remove(&replica).map(DamagedReplica::into_intact)
    }

    /// The known damage of a replica's log, whether the replica runs or waits for a repair. Empty
    /// if the replica isn't on this host.
    pub fn faults(&self, replica: ReplicaId) -> Vec<FaultStatus> {
        let running = self.get(replica).map(Replica::faults);
        running
            .or_else(|| self.damaged.get(&replica).map(DamagedReplica::faults))
            .unwrap_or_default()
    }

    /// Starts a new replica. Its first output creates it in storage.
    ///
    /// # Errors
    /// [`LoadError`] if the replica exists already, its membership can't be read, or the options
    /// contradict each other.
    pub fn create(
        &mut self,
        now: MonotonicTime,
        options: ReplicaOptions,
        replica: ReplicaId,
        log: LogId,
        create: Create,
        out: &mut HostOutputs,
    ) -> Result<(), LoadError> {
        if self.contains(replica) {
            return Err(LoadError::Exists { replica });
        }
        let seed = self.draw_seed();
        let mut created =
            Replica::create(options, replica, log, create, seed, now, &mut self.scratch)?;
        created.set_disk(self.disk);
        created.set_topology(Arc::clone(&self.topology));
        self.replicas.insert(replica, Slot::new(created, &mut self.timers));
        pass_on(replica, &mut self.scratch, out);
        Ok(())
    }

    /// Deletes a replica, because the catalogue as of the group 0 index `ended` has removed it. The
    /// replica's last output deletes its data. Does nothing if the replica isn't on this host.
    pub fn delete(&mut self, replica: ReplicaId, ended: LogIndex, out: &mut HostOutputs) {
        if let Some(mut gone) = self.replicas.remove(&replica) {
            gone.clear_commit_notice(&mut self.timers);
            gone.replica.delete(ended, &mut self.scratch);
            pass_on(replica, &mut self.scratch, out);
        }
        if let Some(gone) = self.damaged.remove(&replica) {
            gone.delete(ended, &mut self.scratch);
            pass_on(replica, &mut self.scratch, out);
        }
    }

    /// Whether the replica is on this host, started or not.
    pub fn contains(&self, replica: ReplicaId) -> bool {
        self.replicas.contains_key(&replica) || self.damaged.contains_key(&replica)
    }

    /// The running replica with this id.
    pub fn get(&self, replica: ReplicaId) -> Option<&Replica> {
        self.replicas.get(&replica).map(|place| &*place.replica)
    }

    /// Every running replica, in the order of ids.
    pub fn replicas(&self) -> impl Iterator<Item = &Replica> {
        self.replicas.values().map(|place| &*place.replica)
    }

    /// Steps one replica. Returns `false` and drops the input if the replica isn't on this host.
    /// The caller must then answer a request itself.
    pub fn step(
        &mut self,
        now: MonotonicTime,
        replica: ReplicaId,
        input: Input,
        out: &mut HostOutputs,
    ) -> bool {
        let Some(target) = self.replicas.get_mut(&replica) else {
            return self.step_damaged(replica, input, out);
        };
        let withheld = target.withheld(self.timers.ticks);
        target.step(now, withheld, input, &mut self.timers, &mut self.scratch);
        pass_on(replica, &mut self.scratch, out);
        true
    }

    fn step_damaged(&mut self, replica: ReplicaId, input: Input, out: &mut HostOutputs) -> bool {
        let Some(target) = self.damaged.get_mut(&replica) else { return false };
        let was_done = target.is_done();
        target.step(input, &mut self.scratch);
        if target.is_done() && !was_done {
            self.scratch.push(Output::Intact);
        }
        pass_on(replica, &mut self.scratch, out);
        true
    }

    /// Routes a peer's message. The caller has checked that the sender belongs to the authenticated
    /// peer node. Returns `false` if the receiver isn't on this host.
    pub fn receive(
        &mut self,
        now: MonotonicTime,
        message: PeerMessage,
        out: &mut HostOutputs,
    ) -> bool {
        let replica = message.to;
        let Some(target) = self.replicas.get_mut(&replica) else {
            return self.step_damaged(replica, Input::Peer(message), out);
        };
        if !target.hear(&message, &mut self.timers, out) {
            let withheld = target.withheld(self.timers.ticks);
            target.step(now, withheld, Input::Peer(message), &mut self.timers, &mut self.scratch);
            pass_on(replica, &mut self.scratch, out);
        }
        true
    }

    /// The connection to a node broke. Informs every replica whose log has a member on that node.
    pub fn unreachable(&mut self, now: MonotonicTime, node: NodeId, out: &mut HostOutputs) {
        self.report_members(now, node, |peer| Input::Unreachable { peer }, out);
    }

    /// Large messages don't reach a node. Informs every replica whose log has a member on that
    /// node.
    pub fn blocked(&mut self, now: MonotonicTime, node: NodeId, out: &mut HostOutputs) {
        self.report_members(now, node, |peer| Input::Blocked { peer }, out);
    }

    /// The process of a node has ended. Informs every replica whose log has a member on that node.
    pub fn ended(&mut self, now: MonotonicTime, node: NodeId, out: &mut HostOutputs) {
        self.report_members(now, node, |peer| Input::Ended { peer }, out);
    }

    fn report_members(
        &mut self,
        now: MonotonicTime,
        node: NodeId,
        what: impl Fn(ReplicaId) -> Input,
        out: &mut HostOutputs,
    ) {
        let there = |replica: &Replica| {
            let members =
                replica.membership().members().into_iter().filter(|member| member.node() == node);
            members.map(|member| (replica.id(), member)).collect::<Vec<_>>()
        };
        let pairs: Vec<_> = self.replicas().flat_map(there).collect();
        for (replica, peer) in pairs {
            self.step(now, replica, what(peer), out);
        }
    }

    /// Sets the state of the node's disk for every present and later replica.
    pub fn set_disk(&mut self, now: MonotonicTime, disk: DiskState, out: &mut HostOutputs) {
        self.disk = disk;
        self.step_all(now, &Input::Disk(disk), out);
    }

    /// Sets the topology for every present and later replica.
    pub fn set_topology(
        &mut self,
        now: MonotonicTime,
        topology: Arc<Topology>,
        out: &mut HostOutputs,
    ) {
        self.topology = Arc::clone(&topology);
        self.step_all(now, &Input::Topology(topology), out);
    }

    fn step_all(&mut self, now: MonotonicTime, input: &Input, out: &mut HostOutputs) {
        for (id, place) in &mut self.replicas {
            let withheld = place.withheld(self.timers.ticks);
            place.step(now, withheld, input.clone(), &mut self.timers, &mut self.scratch);
            pass_on(*id, &mut self.scratch, out);
        }
    }

    /// Advances every replica by one tick. Idle replicas get the tick later, with their next input.
    pub fn tick_all(&mut self, now: MonotonicTime, out: &mut HostOutputs) {
        let before = self.timers.ticks;
        let tick = before + 1;
        self.timers.ticks = tick;
        let mut due = self.timers.deadlines.remove(&tick).unwrap_or_default();
        due.sort_unstable();
        for id in due {
            let Some(place) = self.replicas.get_mut(&id).filter(|place| place.deadline == tick)
            else {
                continue;
            };
            place.deadline = NEVER;
            if place.tick_quiescent(&mut self.timers, out) {
                continue;
            }
            let withheld = place.withheld(before);
            place.step(now, withheld, Input::Tick, &mut self.timers, &mut self.scratch);
            pass_on(id, &mut self.scratch, out);
        }
        let damaged: Vec<ReplicaId> = self.damaged.keys().copied().collect();
        for id in damaged {
            self.step_damaged(id, Input::Tick, out);
        }
    }

    /// When to call [`Host::send_commit_notices`] next. Other inputs may change this time.
    pub fn commit_notice_due(&self) -> Option<MonotonicTime> {
        self.timers.commit_notices.first().map(|(at, _)| *at)
    }

    /// Sends followers the commit indexes that no append has carried in time. Call it at
    /// [`Host::commit_notice_due`]; a delay of about one tick is harmless.
    pub fn send_commit_notices(&mut self, now: MonotonicTime, out: &mut HostOutputs) {
        while let Some((at, replica)) =
            self.timers.commit_notices.first().copied().filter(|(at, _)| *at <= now)
        {
            self.timers.commit_notices.remove(&(at, replica));
            if let Some(place) = self.replicas.get_mut(&replica) {
                place.commit_notice_at = None;
            }
            self.step(now, replica, Input::SendCommitNotice, out);
        }
    }

    /// The producer table of every replica of a log with records, and the last entry that the table
    /// includes. Replicas that are installing a snapshot are left out: storage has the snapshot's
    /// table already, or keeps the previous one.
    pub fn producer_tables(&self) -> Vec<(ReplicaId, LogIndex, Bytes)> {
        let data = self.replicas().filter(|replica| !replica.log().has_state());
        let table = |replica: &Replica| {
            let (index, bytes) = replica.producer_table()?;
            Some((replica.id(), index, bytes))
        };
        data.filter_map(table).collect()
    }

    /// Those of [`Host::producer_tables`] whose replicas have applied an entry since the last call.
    pub fn take_changed_tables(&mut self) -> Vec<(ReplicaId, LogIndex, Bytes)> {
        let changed = self
            .replicas
            .values_mut()
            .filter(|slot| slot.table_taken != Some(slot.replica.table_index()));
        let table = |slot: &mut Slot| {
            let (index, bytes) = slot.replica.producer_table()?;
            slot.table_taken = Some(index);
            Some((slot.replica.id(), index, bytes))
        };
        changed.filter_map(table).collect()
    }

    /// The leaders that can hand over leadership: their logs have another voter.
    pub fn led(&self) -> Vec<ReplicaId> {
        let has_other = |replica: &&Replica| {
            replica.membership().voters.iter().any(|voter| *voter != replica.id())
        };
        let led = self.replicas().filter(|replica| replica.is_leader()).filter(has_other);
        led.map(Replica::id).collect()
    }

    /// Updates the status of every replica in `statuses`. Pass an empty map at first and the same
    /// map afterwards, because only leaders with followers, and replicas that were stepped since
    /// the last call, are written again.
    pub fn collect_statuses(&mut self, statuses: &mut BTreeMap<ReplicaId, Status>) {
        statuses.retain(|id, _| self.contains(*id));
        for (id, place) in &mut self.replicas {
            // A leader's status includes its followers, which change with every tick.
            let has_followers = || place.replica.is_leader() && !place.replica.leads_alone();
            if std::mem::take(&mut place.stepped) || has_followers() {
                statuses.insert(*id, place.replica.status());
            }
        }
        statuses.extend(self.damaged.iter().map(|(id, damaged)| (*id, damaged.status())));
    }
}

#[cfg(test)]
#[path = "host_tests.rs"]
mod tests;
