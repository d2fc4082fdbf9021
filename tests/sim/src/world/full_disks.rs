//! Disks that fill up and stay full: for seconds, over restarts, until somebody makes room; and
//! what nodes make of it, and of disks that don't answer.

use super::{Event, Phase, World};
use crate::node::{DiskWatch, Inbound, Process};
use crate::schedule::MILLISECOND;
use dlog_core::{DiskState, Space, SpaceLevel};
use dlog_storage::{
    Disk, LoseUnsynced, SimDiskOptions, Stall, StallBounds, StallWatch, StorageError,
};
use std::time::Duration;

/// The longest time without room.
const FULL_MS_MAX: u64 = 8_000;
/// Below this records are refused: some of the files that a short run writes.
pub(super) const RESERVE_BYTES: u64 = 256 << 10;
/// What is held back.
const BALLAST: &str = "shard-0/ballast";
/// Short, as the runs are.
const STALL: StallBounds = StallBounds {
    stuck_after: Duration::from_millis(400),
    hopeless_after: Duration::from_millis(1_200),
};

/// Watches a node's disk.
pub(crate) fn watch() -> DiskWatch {
    DiskWatch { stall: StallWatch::new(STALL), told: DiskState::default() }
}

impl World {
    /// All but a little of the node's disk is taken.
    pub(crate) fn fill_disk(&mut self, node: usize) {
        let little = [0, 4 << 10, 64 << 10, 512 << 10][self.fault_random.usize(0..4)];
        let length = self.fault_random.u64(200..=FULL_MS_MAX) * MILLISECOND;
        let one = &mut self.nodes[node];
        one.disk.set_capacity(one.disk.used_bytes() + self.fault_random.u64(0..=little));
        one.full_until = self.schedule.now() + length;
        self.counts.full_disks += 1;
        self.schedule.after(length, Event::Room { node });
    }

    /// Somebody made room, if the disk wasn't filled again since.
    pub(crate) fn on_room(&mut self, node: usize) {
        if self.nodes[node].full_until <= self.schedule.now() && self.phase == Phase::Safety {
            self.make_room(node);
        }
    }

    /// There is room again.
    pub(crate) fn make_room(&mut self, node: usize) {
        self.note(format_args!("node {node} has room on its disk"));
        self.nodes[node].full_until = 0;
        self.nodes[node].disk.set_capacity(SimDiskOptions::default().capacity_bytes);
    }

    /// Counts an error that is for want of room.
    pub(crate) fn count_full(&mut self, error: &StorageError) {
        self.counts.no_room += u64::from(error.is_full());
    }

    /// Whether what a node's store says may be because of its disk.
    pub(crate) fn is_disk_bad(&self, node: usize) -> bool {
        self.nodes[node].disk_faulted || self.nodes[node].full_until > 0
    }

    /// Whether there are bytes that its disk can give back.
    pub(crate) fn has_ballast(&self, node: usize) -> bool {
        self.nodes[node].disk.modified(BALLAST).is_ok()
    }

    /// Replicas are told how much room there is.
    pub(crate) fn tell_room(&mut self, node: usize, process: &mut Process, space: Space) {
        let before = process.watch.told.space;
        process.watch.told.space = space;
        self.counts.less_room += u64::from(space.level > before.level);
        self.counts.room_again += u64::from(space.level == SpaceLevel::Ample && before.is_full());
        process.inbox.push_back(Inbound::Disk(process.watch.told));
        self.note(format_args!("node {node}'s disk is {:?}", space.level));
    }

    /// With every tick of a process that runs: does its disk answer?
    pub(crate) fn watch_disk(&mut self, node: usize) {
        if self.nodes[node].paused_until > self.schedule.now() {
            return;
        }
        let now = self.nodes[node].clock(self.schedule.now());
        let Some(process) = &mut self.nodes[node].process else { return };
        let stall = process.watch.stall.look(now, process.disk.in_flight);
        if let Stall::Hopeless(time) = stall {
            self.note(format_args!("node {node} ends: its disk hasn't answered for {time:?}"));
            self.counts.hopeless += 1;
            return self.kill(node, LoseUnsynced::Nothing);
        }
        let is_stuck = stall != Stall::Well;
        if std::mem::replace(&mut process.watch.told.stuck, is_stuck) != is_stuck {
            process.inbox.push_back(Inbound::Disk(process.watch.told));
            self.counts.stuck += u64::from(is_stuck);
            self.note(format_args!("node {node}'s disk is stuck: {is_stuck}"));
        }
    }
}
