//! The apply thread of the coordinators' logs: a shell around the production
//! [`coordinator_state`], which writes entries and snapshots to the store of their replica.

use super::metadata::broken_store;
use super::{Event, World};
use crate::node::{Inbound, Process};
use crate::options::Shape;
use crate::report::Failure;
use crate::schedule::{MICROSECOND, MILLISECOND};
use dlog_core::{LogIndex, ReplicaId};
use dlog_groups::changes;
use dlog_shard::StateWork;
use dlog_shard::{CommitterMessage, SegmentCommand, coordinator_state};
use dlog_storage::{StateStore, StorageError};

impl World {
    /// Work for the thread.
    pub(crate) fn queue_for_states(&mut self, node: usize, replica: ReplicaId, message: StateWork) {
        if let Some(process) = &mut self.nodes[node].process {
            process.states.queue.push_back((replica, message));
            self.want_apply_states(node);
        }
    }

    fn want_apply_states(&mut self, node: usize) {
        let life = self.nodes[node].life;
        let Some(process) = &mut self.nodes[node].process else { return };
        if !std::mem::replace(&mut process.states.due, true) {
            // A slow thread leaves acked commits out of the state for longer than a fetch takes.
            let is_slow = self.options.shape == Shape::Groups && self.random.u8(0..8) == 0;
            let delay = self.random.u64(10..if is_slow { 100_000 } else { 3_000 }) * MICROSECOND;
            self.schedule.after(delay, Event::ApplyStates { node, life });
        }
    }

    /// It syncs from time to time, also when nothing has come.
    pub(crate) fn tick_states(&mut self, node: usize) {
        let every = self.options.state_sync_ms * MILLISECOND;
        let due = |process: &Process| self.schedule.now() >= process.states.synced_at + every;
        if self.options.has_coordinators() && self.nodes[node].process.as_ref().is_some_and(due) {
            self.want_apply_states(node);
        }
    }

    pub(crate) fn on_apply_states(&mut self, node: usize, life: u64) -> Result<(), Failure> {
        if !self.is_alive(node, life) {
            return Ok(());
        }
        let (now, paused) = (self.schedule.now(), self.nodes[node].paused_until);
        if paused > now {
            self.schedule.after(paused - now, Event::ApplyStates { node, life });
            return Ok(());
        }
        let Some(mut process) = self.nodes[node].process.take() else { return Ok(()) };
        process.states.due = false;
        let mut done = Ok(());
        while let (Ok(()), Some((replica, message))) = (&done, process.states.queue.pop_front()) {
            done = self.carry_out_on_state(node, &mut process, replica, message);
        }
        if now >= process.states.synced_at + self.options.state_sync_ms * MILLISECOND {
            process.states.synced_at = now;
            let synced =
                self.nodes[node].states.sync().map_err(|error| broken_store(node, &error))?;
            self.tell_disk(node, &mut process, states_synced(synced));
        }
        self.nodes[node].process = Some(process);
        self.want_turn(node);
        self.want_coordinate(node);
        done
    }

    fn carry_out_on_state(
        &mut self,
        node: usize,
        process: &mut Process,
        replica: ReplicaId,
        message: StateWork,
    ) -> Result<(), Failure> {
        let broken = |error: StorageError| broken_store(node, &error);
        match message {
            StateWork::Commands(frames) => {
                let Some(last) = frames.last().map(|frame| frame.index) else { return Ok(()) };
                let store = self.nodes[node].states.of(replica);
                if coordinator_state::apply(&store, &frames, changes::decode).map_err(broken)? {
                    self.check_state(node, replica)?;
                }
                process.inbox.push_back(Inbound::Applied(replica, last));
            }
            StateWork::TakeState => {
                let (index, image) = coordinator_state::take(&self.nodes[node].states.of(replica))
                    .map_err(broken)?;
                process.inbox.push_back(Inbound::StateTaken(replica, index, image));
            }
            StateWork::Install { index, state, origin } => {
                let store = self.nodes[node].states.of(replica);
                let before = store.applied();
                let installed =
                    coordinator_state::install(&store, index, &state, origin).map_err(broken)?;
                self.counts.group_states_installed += u64::from(store.applied() > before);
                process.inbox.push_back(Inbound::StateInstalled(replica, index, installed.result));
                self.tell_disk(node, process, states_synced(vec![(replica, installed.synced)]));
                self.check_state(node, replica)?;
            }
            StateWork::Forget => {
                self.nodes[node].states.forget(replica);
                self.counts.group_states_forgotten += 1;
            }
        }
        Ok(())
    }

    /// Shows the checkers what a replica's state is.
    pub(crate) fn check_state(&mut self, node: usize, replica: ReplicaId) -> Result<(), Failure> {
        let Some(log) = self.directory.log_of(replica).filter(|_| !self.is_lost(node)) else {
            return Ok(());
        };
        let Some(store) = self.nodes[node].states.get(replica) else { return Ok(()) };
        let entries = store.scan(b"").map_err(|error| broken_store(node, &error))?;
        let told = self.checkers.of(log).states.told(store.applied(), &entries);
        told.map_err(|what| Failure::correctness(format!("replica {replica}: {what}")).about(log))
    }
}

fn states_synced(states: Vec<(ReplicaId, LogIndex)>) -> CommitterMessage {
    CommitterMessage::Segments(SegmentCommand::StatesSynced(states))
}
