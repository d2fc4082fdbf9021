//! Carrying out what replicas say, and the rules that hold in every scenario: one leader a term,
//! one offset a value, no stale end.

use super::node::Fetch;
use super::requests::Asked;
use super::stage::{Sort, Stage};
use super::words;
use dlog_consensus::{Input, MessageKind, Output, PeerMessage, Replica, ReplicaProgress, Reply};
use dlog_core::error::ErrorDetail;
use dlog_core::{Frame, MonotonicTime, ReplicaId};
use dlog_shard::{CommitterMessage, Replicator, ReplicatorOutput};

impl Stage {
    /// One turn of a node's replicator: `act` gives it its input, and what it says is carried out.
    pub(super) fn turn<T>(
        &mut self,
        node: u32,
        act: impl FnOnce(&mut Replicator<Asked>, MonotonicTime) -> T,
    ) -> Result<T, String> {
        let (now, mut outputs) = (self.now(), Vec::new());
        let replicator = &mut self.process(node)?.replicator;
        let result = act(replicator, now);
        replicator.end_turn(now, &mut |output| outputs.push(output));
        replicator.host().replicas().for_each(Replica::assert_invariants);
        // Writes first: a command is applied at once here, and its turn must not overtake them.
        outputs.sort_by_key(|output| !matches!(output, ReplicatorOutput::Disk(_)));
        for output in outputs {
            match output {
                ReplicatorOutput::Disk(message) => self.queue_for_disk(node, message)?,
                ReplicatorOutput::Reply { caller, result, .. } => self.reply(node, caller, result),
                ReplicatorOutput::FromReplica(replica, output) => self.execute(node, replica, output),
                ReplicatorOutput::Load { .. } => return Err("scenarios repair no replica".to_owned()),
                ReplicatorOutput::Received(_) | ReplicatorOutput::StateEnded { .. } => {}
            }
        }
        Ok(result)
    }

    fn execute(&mut self, node: u32, replica: ReplicaId, output: Output) {
        let who = words::replica(replica);
        match output {
            Output::Send { message } => self.send(node, message),
            Output::ReadEntries { fetch, from, to, max_bytes, peer } => {
                if let Some(process) = self.nodes.get_mut(&node).and_then(|node| node.process.as_mut()) {
                    process.fetches.push(Fetch { replica, fetch, from, to, max_bytes, peer });
                }
                let peer = words::replica(peer);
                self.say(Sort::Disk, format!("{who} wants {}..{} read for {peer}", from.0, to.0));
            }
            Output::Progress(progress) => {
                self.say(Sort::Progress, format!("{who} is at {}", words_of(&progress)));
            }
            Output::Role(change) => self.say(Sort::Event, format!("{who} {}", words::role(&change))),
            Output::Refused { from, refusal } => {
                let from = words::replica(from);
                self.say(Sort::Event, format!("{who} refuses a message of {from}: {refusal}"));
            }
            Output::Fatal { reason } => {
                self.say(Sort::Event, format!("{who} stops: {reason}"));
                self.breaks(format!("{who} stops: {reason}"));
            }
            Output::Confirmed { intent, membership_index, membership } => {
                self.take_confirmation(replica, intent, membership_index, &membership);
            }
            Output::Apply { frames } => self.apply(replica, &frames),
            other => self.say(Sort::Event, format!("{who} says {other:?}")),
        }
    }

    /// The log's state machine takes commands at once.
    fn apply(&mut self, replica: ReplicaId, frames: &[Frame]) {
        for frame in frames {
            let what = words::content(&self.requests, frame.kind, &frame.payload);
            self.say(Sort::Event, format!("{} applies {what}", words::replica(replica)));
            if let Err(what) = self.step(replica, Input::Applied { index: frame.index }) {
                self.breaks(what);
            }
        }
    }

    fn queue_for_disk(&mut self, node: u32, message: CommitterMessage) -> Result<(), String> {
        if let CommitterMessage::Writes { writes, .. } = &message {
            for (_, write) in writes.iter().filter(|(_, write)| !write.ops.is_empty()) {
                let ops: Vec<String> = write.ops.iter().map(|op| words::write_op(&self.requests, op)).collect();
                let who = words::replica(write.replica);
                self.say(Sort::Disk, format!("{who} writes {}, commit {}", ops.join(", "), write.commit.0));
            }
        }
        self.process(node)?.store.to_committer.push_back(message);
        Ok(())
    }

    fn send(&mut self, node: u32, message: PeerMessage) {
        if let Some(Err(what)) = self.nodes.get_mut(&node).map(|node| node.promises.sent(&message)) {
            self.breaks(what);
        }
        self.note_leader(&message);
        let text = words::message(&self.requests, &message);
        let synced = self.synced(node);
        let lost = if self.wire.send(message, synced) { "" } else { " (lost)" };
        self.say(Sort::Message, format!("{text}{lost}"));
    }

    /// A term is led by whoever speaks as its leader: a leadership that ended before its term was
    /// durable was nobody's.
    fn note_leader(&mut self, message: &PeerMessage) {
        let leads = [MessageKind::Append, MessageKind::Heartbeat, MessageKind::Snapshot, MessageKind::TimeoutNow];
        if leads.contains(&message.kind) {
            let life = self.nodes.get(&message.from.node().0).map_or(0, |node| node.lives);
            if let Err(what) = self.leaders.leads(message.log, message.term, message.from, life) {
                self.breaks(what);
            }
        }
    }

    fn reply(&mut self, node: u32, asked: Asked, result: Result<Reply, ErrorDetail>) {
        match (asked, result) {
            (Asked::Append(value), Ok(Reply::Appended(appended))) => {
                let again = if appended.duplicate { ", which was there already" } else { "" };
                self.say(Sort::Event, format!("{node} acks {value} at {}{again}", appended.base_offset.0));
                if let Err(what) = self.requests.acked(&value, appended, node) {
                    self.breaks(what);
                }
            }
            (Asked::Command(value), Ok(Reply::Command { index })) => {
                self.say(Sort::Event, format!("{node} says that {value} is committed as entry {index}"));
                self.requests.committed(&value, index, node);
            }
            (Asked::End(read), Ok(Reply::ReadIndex { high_watermark, index })) => {
                let end = high_watermark.0;
                self.say(Sort::Event, format!("{node} answers {read}: the log ends at {end} (index {})", index.0));
                if let Err(what) = self.requests.ended(&read, high_watermark) {
                    self.breaks(what);
                }
            }
            (Asked::LogStart, Ok(Reply::LogStart { log_start })) => {
                self.say(Sort::Event, format!("{node} says that the log starts at {}", log_start.0));
            }
            (asked, Ok(reply)) => self.breaks(format!("{node} answers {asked} with {reply:?}")),
            (asked, Err(error)) => {
                let leader = error.leader.map_or(String::new(), |leader| format!(", {} leads", leader.0));
                let text = format!("{node} refuses {asked}: {} ({}{leader})", error.code, error.outcome);
                self.say(Sort::Event, text);
                self.requests.refused(&asked, &error);
            }
        }
    }
}

fn words_of(progress: &ReplicaProgress) -> String {
    let ReplicaProgress { high_watermark, commit, read_bound, log_end, log_start, .. } = progress;
    let start = if log_start.0 > 0 { format!(", starts at {}", log_start.0) } else { String::new() };
    format!(
        "commit {}, high watermark {}, readable to {}, ends at {}{start}",
        commit.0, high_watermark.0, read_bound.0, log_end.0
    )
}
