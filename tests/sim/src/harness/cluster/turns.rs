//! A turn of a node's replicator, and where its outputs go.

use super::{Answer, ApplyJob, Checks, Cluster, Job, words};
use crate::harness::{Fetch, Shard};
use dlog_consensus::{
    Input, Membership, Output, PeerMessage, Refusal, ReplicaProgress, Span, WriteId,
};
use dlog_core::transaction::{AbortIndex, Check, CheckId};
use dlog_core::write::{ReplicaWrite, WriteOp};
use dlog_core::{LogIndex, MonotonicTime, ReplicaId, RequestId};
use dlog_shard::{CommitterMessage, ReplicaPort, ReplicatorOutput, StateWork, Tail, dispatch};
use std::convert::Infallible;
use std::sync::Arc;

impl Cluster {
    /// Steps a replica, if it runs.
    pub fn step(&mut self, id: ReplicaId, input: Input) {
        self.turn(id, |shard, now| shard.replicator.step(now, id, input));
    }

    /// Steps a replica, and returns its outputs instead of carrying them out.
    pub fn step_alone(&mut self, id: ReplicaId, input: Input) -> Vec<Output> {
        let (now, mut outputs) = (self.now, Vec::new());
        self.node_mut(id).running().replicator.host_mut().step(now, id, input, &mut outputs);
        outputs.into_iter().map(|(_, output)| output).collect()
    }

    /// One turn of a node that is up: `act` gives it its input.
    pub(super) fn turn(
        &mut self,
        id: ReplicaId,
        act: impl FnOnce(&mut Shard<RequestId>, MonotonicTime),
    ) {
        if !self.is_up(id) {
            return;
        }
        if let Some((_, turns)) = self.doomed.filter(|(doomed, _)| *doomed == id) {
            self.doomed = turns.checked_sub(1).map(|left| (id, left));
            if turns == 0 {
                return self.crash(id);
            }
        }
        let (now, mut outputs) = (self.now, Vec::new());
        let shard = self.node_mut(id).running();
        act(shard, now);
        shard.replicator.end_turn(now, &mut |output| outputs.push(output));
        let (jobs, answers) = (self.node(id).jobs.len(), self.answers.len());
        // The checks of the other outputs need the writes of the same turn.
        outputs.sort_by_key(|output| !matches!(output, ReplicatorOutput::Disk(_)));
        for output in outputs {
            match output {
                ReplicatorOutput::Disk(CommitterMessage::Writes { writes, .. }) => {
                    writes.into_iter().for_each(|(id, write)| self.queue_write(id, write));
                }
                ReplicatorOutput::Reply { caller: request, result, .. } => {
                    let asked =
                        self.asked.remove(&request).expect("every request is answered once");
                    let answer = Answer { request, asked, result };
                    self.transcript.event(|| words::answer(&answer));
                    self.answers.push(answer);
                }
                ReplicatorOutput::FromReplica(..) if self.checks == Checks::Local => {}
                ReplicatorOutput::FromReplica(replica, output) => {
                    let Ok(()) = dispatch(replica, output, &mut OfReplica(self, replica));
                }
                ReplicatorOutput::Disk(_) | ReplicatorOutput::Load { .. } => {
                    panic!("no replica needs a repair here")
                }
                ReplicatorOutput::Received(_) | ReplicatorOutput::StateEnded { .. } => {}
            }
        }
        self.check_turn(id, jobs, answers);
        if self.applies_at_once {
            self.apply(id, usize::MAX);
        }
    }

    fn queue_write(&mut self, id: WriteId, write: ReplicaWrite) {
        if !write.ops.is_empty() {
            self.transcript.detail(|| words::write(&write));
        }
        if self.checks != Checks::Local
            && write.ops.iter().any(|op| matches!(op, WriteOp::Reset(_)))
        {
            self.check_reset(write.replica, &write);
            self.installs += 1;
        }
        let log = self.setup.log;
        let node = self.node_mut(write.replica);
        assert!(std::mem::replace(&mut node.last_write, id) < id, "writes are numbered in order");
        node.said.apply(log, &write);
        node.jobs.push_back(Job::Write(id, write));
    }

    /// The state machine does the next `count` things that it was told.
    pub fn apply(&mut self, id: ReplicaId, count: usize) {
        for _ in 0..count {
            let node = self.node_mut(id);
            let input = match node.apply.pop_front() {
                None => return,
                Some(ApplyJob::Command(frame)) => {
                    node.store.apply(&frame);
                    let what = || words::content(frame.kind, &frame.payload);
                    self.transcript.event(|| format!("{} applies {}", words::replica(id), what()));
                    Input::Applied { index: frame.index }
                }
                Some(ApplyJob::Take) => {
                    Input::StateTaken { index: node.store.now.applied, state: node.store.image() }
                }
                Some(ApplyJob::Install(index, state, origin)) => {
                    node.store.install(index, &state, origin);
                    self.check_state(id);
                    Input::StateInstalled { index, result: Ok(()) }
                }
            };
            self.step(id, input);
        }
    }
}

/// The port of one replica of the cluster.
struct OfReplica<'a>(&'a mut Cluster, ReplicaId);

impl ReplicaPort for OfReplica<'_> {
    type Error = Infallible;

    fn send(&mut self, message: PeerMessage) -> Result<(), Infallible> {
        self.0.check_message(self.1, &message);
        self.0.send(message);
        Ok(())
    }

    fn fetch(&mut self, fetch: Fetch) {
        let Fetch { replica, peer, from, to, .. } = fetch;
        self.0.transcript.detail(|| {
            format!(
                "{} wants {from}..{to} read for {}",
                words::replica(replica),
                words::replica(peer)
            )
        });
        self.0.node_mut(replica).reads.push_back(fetch);
    }

    fn measure(&mut self, span: Span) {
        self.0.node_mut(self.1).measures.push_back(span);
    }

    fn apply(&mut self, work: StateWork) {
        let node = self.0.node_mut(self.1);
        match work {
            StateWork::Commands(frames) => {
                node.check_applied(&frames);
                node.apply.extend(frames.into_iter().map(ApplyJob::Command));
            }
            StateWork::TakeState => node.apply.push_back(ApplyJob::Take),
            StateWork::Install { index, state, origin } => {
                node.apply.push_back(ApplyJob::Install(index, state, origin));
            }
            StateWork::Forget => {}
        }
    }

    fn tail(&mut self) -> Option<&Tail> {
        None
    }

    fn progress(&mut self, now: ReplicaProgress) -> Result<(), Infallible> {
        let OfReplica(cluster, id) = self;
        cluster
            .transcript
            .detail(|| format!("{} is at {}", words::replica(*id), words::progress(&now)));
        cluster.check_told(*id, now);
        cluster.node_mut(*id).progress = now;
        cluster.check_progress(*id);
        Ok(())
    }

    fn role(&mut self, now: ReplicaProgress) {
        self.0.transcript.event(|| format!("{} {}", words::replica(self.1), words::role(&now)));
    }

    fn aborts(&mut self, aborts: Arc<AbortIndex>) {
        self.0.node_mut(self.1).aborts = aborts;
    }

    fn check_transaction(&mut self, id: CheckId, check: Check) {
        self.0.transaction_checks.push((id, check));
    }

    fn confirmed(&mut self, intent: LogIndex, index: LogIndex, membership: Membership) {
        let members = words::members(&membership);
        self.0.transcript.event(|| {
            format!("{} confirms intent {intent}: {members}, as of {index}", words::replica(self.1))
        });
        self.0.check_confirmed(intent, index, &membership);
    }

    fn refused(&mut self, from: ReplicaId, refusal: Refusal) {
        self.0.transcript.event(|| {
            format!(
                "{} refuses a message of {}: {refusal}",
                words::replica(self.1),
                words::replica(from)
            )
        });
        self.0.refusals.push((self.1, refusal));
    }

    fn fatal(&mut self, reason: String) -> Result<(), Infallible> {
        panic!("{} stops: {reason}", words::replica(self.1))
    }
}
