//! A turn of a node's replicator, and where its outputs go.

use super::{Answer, ApplyJob, Checks, Cluster, Job, words};
use crate::harness::{Fetch, Shard};
use dlog_consensus::{Input, Output, WriteId};
use dlog_core::write::{ReplicaWrite, WriteOp};
use dlog_core::{MonotonicTime, ReplicaId, RequestId};
use dlog_shard::{CommitterMessage, ReplicatorOutput};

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
                ReplicatorOutput::FromReplica(replica, output) => self.carry_out(replica, output),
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

    fn carry_out(&mut self, id: ReplicaId, output: Output) {
        let who = || words::replica(id);
        match output {
            Output::Send { message } => {
                self.check_message(id, &message);
                self.send(message);
            }
            Output::ReadEntries { fetch, from, to, max_bytes, peer } => {
                self.transcript.detail(|| {
                    format!("{} wants {from}..{to} read for {}", who(), words::replica(peer))
                });
                self.node_mut(id).reads.push_back(Fetch {
                    replica: id,
                    fetch,
                    from,
                    to,
                    max_bytes,
                    peer,
                });
            }
            Output::Progress(progress) => {
                self.transcript
                    .detail(|| format!("{} is at {}", who(), words::progress(&progress)));
                self.check_told(id, progress);
                self.node_mut(id).progress = progress;
                self.check_progress(id);
            }
            Output::Unwritten(_) => {}
            Output::Measure { span } => self.node_mut(id).measures.push_back(span),
            Output::Aborts(aborts) => self.node_mut(id).aborts = aborts,
            Output::CheckTransaction { check, ask } => self.transaction_checks.push((check, ask)),
            Output::Role(change) => {
                self.transcript.event(|| format!("{} {}", who(), words::role(&change)))
            }
            Output::Apply { frames } => {
                self.node(id).check_applied(&frames);
                self.node_mut(id).apply.extend(frames.into_iter().map(ApplyJob::Command));
            }
            Output::TakeState => self.node_mut(id).apply.push_back(ApplyJob::Take),
            Output::InstallState { index, state, origin } => {
                self.node_mut(id).apply.push_back(ApplyJob::Install(index, state, origin));
            }
            Output::Confirmed { intent, membership_index: index, membership } => {
                let members = words::members(&membership);
                self.transcript.event(|| {
                    format!("{} confirms intent {intent}: {members}, as of {index}", who())
                });
                self.check_confirmed(intent, index, &membership);
            }
            Output::Refused { from, refusal } => {
                self.transcript.event(|| {
                    format!("{} refuses a message of {}: {refusal}", who(), words::replica(from))
                });
                self.refusals.push((id, refusal));
            }
            Output::Fatal { reason } => panic!("{} stops: {reason}", who()),
            Output::Write { .. }
            | Output::Reply { .. }
            | Output::Repair { .. }
            | Output::Compacted(_)
            | Output::Tiered(_)
            | Output::Intact => {
                unreachable!("the replicator sees to it")
            }
        }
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
