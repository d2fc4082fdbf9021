//! Many steps at once: until nothing is left to do, or in rounds that the seed shuffles.

use super::Cluster;
use dlog_consensus::PeerMessage;
use dlog_core::ReplicaId;
use std::time::Duration;

/// A tick of the production clock.
const TICK: Duration = Duration::from_millis(50);

/// How bad the network and the disks are, in percent.
#[derive(Clone, Copy, Debug, Default)]
pub struct Weather {
    pub drop: u32,
    pub double: u32,
    pub delay: u32,
    pub slow_disk: u32,
    pub late_segments: u32,
}

impl Cluster {
    /// A node's clock ticks. The cluster's time stays.
    pub fn tick(&mut self, id: ReplicaId) {
        self.turn(id, |shard, now| shard.replicator.tick(now));
        self.tell_synced(id);
    }

    /// The time of a tick passes, and the clocks of these nodes notice it.
    pub fn tick_on(&mut self, ids: &[ReplicaId]) {
        self.now = self.now.plus(TICK);
        ids.iter().for_each(|id| self.tick(*id));
    }

    pub fn tick_all(&mut self) {
        self.tick_on(&self.awake());
    }

    /// Disks and network work until nothing is left to do, or until the transcript has the text
    /// that it awaits. No clock ticks.
    pub fn settle(&mut self) {
        self.settle_but(&[], &[]);
    }

    /// The same while the `slow` disks do nothing, and all messages from and to `cut_off` are lost.
    pub fn settle_but(&mut self, slow: &[ReplicaId], cut_off: &[ReplicaId]) {
        for _ in 0..10_000 {
            let mut moved = false;
            while !self.transcript.has_seen()
                && let Some(at) =
                    self.network.iter().position(|message| !self.is_paused(message.to))
            {
                let message = self.network.remove(at);
                if !cut_off.contains(&message.from) && !cut_off.contains(&message.to) {
                    self.arrive(message);
                }
                moved = true;
            }
            for id in self.awake() {
                if self.transcript.has_seen() {
                    return;
                }
                if !slow.contains(&id) && !self.stuck.contains(&id) {
                    moved |= !self.node(id).jobs.is_empty();
                    self.flush(id);
                }
                moved |= !self.node(id).reads.is_empty() || !self.node(id).measures.is_empty();
                self.read(id);
                self.measure(id);
            }
            if !moved && self.network.iter().all(|message| self.is_paused(message.to)) {
                return;
            }
        }
        panic!("the cluster never comes to rest");
    }

    /// Messages to a paused node wait in its socket.
    pub fn is_paused(&self, id: ReplicaId) -> bool {
        self.nodes.get(&id.node()).is_some_and(|node| node.paused)
    }

    fn chance(&mut self, percent: u32) -> bool {
        self.random.u32(0..100) < percent
    }

    /// The disk does as much as the weather allows, and the replica hears of some of it.
    pub fn disk(&mut self, id: ReplicaId) {
        let Weather { slow_disk, late_segments, .. } = self.weather;
        let some = |cluster: &mut Cluster, all| {
            if slow_disk > 0 { cluster.random.usize(0..=all) } else { all }
        };
        if !self.stuck.contains(&id) && !self.chance(slow_disk) {
            let jobs = some(self, self.node(id).jobs.len());
            self.commit(id, jobs);
            if !self.chance(late_segments) {
                self.write_out(id);
            }
        }
        let heard = some(self, self.node(id).told.len());
        self.tell(id, heard);
        self.read(id);
        self.measure(id);
    }

    /// Delivers what is on the way, in a drawn order; some of it is lost, doubled or late.
    pub fn deliver(&mut self) {
        let mut messages = std::mem::take(&mut self.network);
        if self.weather.delay > 0 {
            self.random.shuffle(&mut messages);
        }
        for message in messages {
            if self.chance(self.weather.drop) || self.is_blocked(message.from, message.to) {
                continue;
            }
            if self.chance(self.weather.delay) {
                self.network.push(message);
                continue;
            }
            if self.chance(self.weather.double) {
                self.network.push(message.clone());
            }
            self.arrive(message);
        }
    }

    /// One round: every disk and the network do something, and about every other clock ticks.
    pub fn round(&mut self) {
        self.round_losing(|_| false);
    }

    /// The same, but these messages are lost.
    pub fn round_losing(&mut self, is_lost: impl Fn(&PeerMessage) -> bool) {
        self.now = self.now.plus(TICK / 2);
        for id in self.ids() {
            if self.random.bool() {
                self.tick(id);
            }
            self.disk(id);
        }
        self.network.retain(|message| !is_lost(message));
        self.deliver();
    }

    /// Rounds until `done`, or the test fails.
    pub fn run_until(&mut self, what: &str, mut done: impl FnMut(&mut Cluster) -> bool) {
        for _ in 0..2000 {
            if done(self) {
                return;
            }
            self.round();
        }
        panic!("never came: {what}");
    }

    /// Good weather, everything runs, nothing is blocked.
    pub fn heal(&mut self) {
        self.weather = Weather::default();
        self.blocked.clear();
        self.stuck.clear();
        for id in self.ids() {
            if !self.is_up(id) {
                self.start(id);
            }
        }
    }

    /// A leader whose own entry is committed.
    pub fn elect(&mut self) -> ReplicaId {
        self.run_until("a leader", |cluster| {
            cluster.leader().is_some_and(|id| {
                let term = cluster.machine(id).progress().term;
                let commit = cluster.node(id).progress.commit;
                cluster.node(id).said.frame(commit).is_some_and(|frame| frame.term == term)
                    && cluster.machine(id).status().applied == commit
            })
        });
        self.leader().expect("one leads")
    }

    /// Ticks until a machine asks for old frames, and leaves it without an answer.
    pub fn run_until_fetch(&mut self, id: ReplicaId) {
        for _ in 0..200 {
            self.tick_all();
            self.ids().into_iter().for_each(|id| self.flush(id));
            self.deliver();
            if !self.node(id).reads.is_empty() {
                return;
            }
        }
        panic!("never came: a fetch");
    }

    /// A leader whose followers have all that it has, with nothing on the way.
    pub fn elect_and_settle(&mut self) -> ReplicaId {
        let leader = self.elect();
        self.settle();
        leader
    }
}
