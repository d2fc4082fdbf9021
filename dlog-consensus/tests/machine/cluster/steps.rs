//! The cluster without chance: a test says which disk syncs and which message arrives.

use super::{Cluster, TICK};
use dlog_consensus::{Input, PeerMessage};
use dlog_core::ReplicaId;

impl Cluster {
    /// The first `count` jobs of a disk become durable, and the machine hears of it.
    pub fn sync(&mut self, id: ReplicaId, count: usize) {
        let log = self.log;
        self.node_mut(id).sync(log, count, false);
        self.tell_all(id);
    }

    /// All jobs of a disk become durable and readable, and the machine hears of it.
    pub fn flush(&mut self, id: ReplicaId) {
        self.sync(id, usize::MAX);
        if self.node(id).flushed < self.node(id).durable.last().index {
            self.node_mut(id).write_out();
            self.tell_all(id);
        }
    }

    /// The machine hears all that its disk has to tell.
    pub fn tell_all(&mut self, id: ReplicaId) {
        while let Some(input) = self.node_mut(id).told.pop_front() {
            self.step(id, input);
        }
    }

    pub fn arrive(&mut self, message: PeerMessage) {
        self.step(message.to, Input::Peer(message));
    }

    pub fn tick_all(&mut self) {
        self.now = self.now.plus(TICK);
        self.ids().into_iter().for_each(|id| self.tick(id));
    }

    /// Disks and network work until nothing is left to do. No clock ticks.
    pub fn settle(&mut self) {
        self.settle_but(&[], &[]);
    }

    /// The same while the `slow` disks do nothing, and all messages from and to `cut_off` are lost.
    pub fn settle_but(&mut self, slow: &[ReplicaId], cut_off: &[ReplicaId]) {
        for _ in 0..10_000 {
            let mut idle = true;
            for id in self.ids() {
                if !slow.contains(&id) {
                    idle &= self.node(id).jobs.is_empty();
                    self.flush(id);
                }
                idle &= self.node(id).reads.is_empty();
                self.read(id);
            }
            if idle && self.network.is_empty() {
                return;
            }
            self.network.retain(|message| !cut_off.contains(&message.from) && !cut_off.contains(&message.to));
            self.deliver();
        }
        panic!("the cluster never comes to rest");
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
