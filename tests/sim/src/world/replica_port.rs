//! Where the outputs of a simulated replica go, and what the checkers see of them.

use super::{Event, World};
use crate::checkers::progress;
use crate::node::Process;
use crate::report::Failure;
use crate::schedule::MICROSECOND;
use dlog_consensus::{Membership, PeerMessage, Refusal, ReplicaProgress, Span};
use dlog_core::transaction::{AbortIndex, Check, CheckId};
use dlog_core::{LogIndex, ReplicaId};
use dlog_shard::{Fetch, ReplicaPort, StateWork, Tail};
use dlog_storage::LoseUnsynced;
use std::sync::Arc;

/// The port of a replica whose node runs.
pub(super) struct OfReplica<'a> {
    pub world: &'a mut World,
    pub node: usize,
    pub replica: ReplicaId,
}

impl OfReplica<'_> {
    fn process(&mut self) -> &mut Process {
        self.world.nodes[self.node].process.as_mut().expect("only a running node has outputs")
    }

    fn note(&mut self, what: std::fmt::Arguments<'_>) {
        self.world.note_of(self.replica, format_args!("{} {what}", self.replica));
    }
}

impl ReplicaPort for OfReplica<'_> {
    type Error = Failure;

    fn send(&mut self, message: PeerMessage) -> Result<(), Failure> {
        self.world.post(self.node, message)
    }

    fn fetch(&mut self, fetch: Fetch) {
        let life = self.world.nodes[self.node].life;
        let delay = self.world.random.u64(50..3_000) * MICROSECOND;
        self.world.schedule.after(delay, Event::Read { node: self.node, life, fetch });
    }

    fn measure(&mut self, span: Span) {
        self.world.measure_later(self.node, self.replica, span);
    }

    fn apply(&mut self, work: StateWork) {
        self.world.queue_for_apply(self.node, self.replica, work);
    }

    fn tail(&mut self) -> Option<&Tail> {
        let replica = self.replica;
        Some(self.process().tails.entry(replica).or_default())
    }

    fn progress(&mut self, now: ReplicaProgress) -> Result<(), Failure> {
        let replica = self.replica;
        self.world.tail(self.node, replica).drop_below(now.read_bound);
        let before = self.process().progress.insert(replica, now).unwrap_or_default();
        progress::moved(&before, &now).map_err(|what| {
            Failure::correctness(format!("replica {replica}: {what}"))
                .about(self.world.directory.log_of(replica))
        })?;
        self.note(format_args!("progress {now:?}"));
        self.world.observe(self.node, replica)
    }

    fn role(&mut self, now: ReplicaProgress) {
        let replica = self.replica;
        self.note(format_args!("role {now:?}"));
        if self.process().has_groups(replica) {
            self.process().progress.insert(replica, now);
            self.world.resume_transactions(replica);
            self.world.want_coordinate(self.node);
        }
    }

    fn aborts(&mut self, aborts: Arc<AbortIndex>) {
        let replica = self.replica;
        self.process().aborts.insert(replica, aborts);
    }

    fn check_transaction(&mut self, id: CheckId, check: Check) {
        self.world.send_partition_check(self.replica, id, check);
    }

    fn confirmed(&mut self, intent: LogIndex, index: LogIndex, membership: Membership) {
        if !self.world.is_lost(self.node) {
            self.note(format_args!("confirms {intent} as of {index}: {membership:?}"));
            self.world.confirm(self.node, self.replica, intent, index, &membership);
        }
    }

    fn refused(&mut self, from: ReplicaId, refusal: Refusal) {
        self.note(format_args!("refuses a message of {from}: {refusal}"));
    }

    fn fatal(&mut self, reason: String) -> Result<(), Failure> {
        if self.world.is_lost(self.node) {
            // The node got what it should not have been given, and noticed.
            self.world.kill(self.node, LoseUnsynced::Nothing);
            return Ok(());
        }
        let log = self.world.directory.log_of(self.replica);
        Err(Failure::crash(format!("replica {}: {reason}", self.replica)).about(log))
    }
}
