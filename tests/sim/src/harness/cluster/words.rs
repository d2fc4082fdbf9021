//! How messages, writes and answers are written in a transcript.

use super::Answer;
use bytes::Bytes;
use dlog_consensus::{
    Membership, MessageKind, PeerMessage, ReplicaProgress, Reply, Role, decode_membership,
};
use dlog_core::batch::decode_records;
use dlog_core::write::{ReplicaState, ReplicaWrite, RestoredReplica, WriteOp};
use dlog_core::{Frame, FrameKind, LogIndex, ReplicaId, Term};

/// A replica: its node, with its number there if that isn't the first.
pub fn replica(id: ReplicaId) -> String {
    match id.number() {
        1 => id.node().0.to_string(),
        number => format!("{}.{number}", id.node().0),
    }
}

/// Replicas in a row.
pub fn replicas<'a>(ids: impl IntoIterator<Item = &'a ReplicaId>) -> String {
    ids.into_iter().map(|id| replica(*id)).collect::<Vec<_>>().join(" ")
}

/// A place in a log: term and index.
pub fn place(term: Term, index: LogIndex) -> String {
    format!("{}:{}", term.0, index.0)
}

/// What an entry holds.
pub fn content(kind: FrameKind, payload: &Bytes) -> String {
    match kind {
        FrameKind::Records => first_value(payload).unwrap_or_else(|| "an unknown batch".to_owned()),
        FrameKind::NoOp => "no-op".to_owned(),
        FrameKind::LogStart => "log start".to_owned(),
        FrameKind::Configuration => "configuration".to_owned(),
        FrameKind::Command => String::from_utf8_lossy(payload).into_owned(),
        FrameKind::Compaction => "compaction".to_owned(),
        FrameKind::ProducerExpiry => "producer expiry".to_owned(),
        FrameKind::Transaction => "transaction".to_owned(),
        FrameKind::Tier => "tier".to_owned(),
        FrameKind::Bound => "bound".to_owned(),
    }
}

fn first_value(batch: &Bytes) -> Option<String> {
    let value = decode_records(batch).ok()?.next()?.ok()?.record.value?;
    Some(String::from_utf8_lossy(&value).into_owned())
}

/// A frame.
pub fn frame(frame: &Frame) -> String {
    let at =
        if frame.record_count > 0 { format!(" @{}", frame.base_offset.0) } else { String::new() };
    format!("[{} {}{at}]", place(frame.term, frame.index), content(frame.kind, &frame.payload))
}

/// A message.
pub fn message(message: &PeerMessage) -> String {
    let PeerMessage { kind, term, index, log_term, commit, .. } = message;
    let mut text = format!("{}->{} {kind:?}", replica(message.from), replica(message.to));
    if term.0 > 0 {
        text.push_str(&format!(" term {}", term.0));
    }
    match kind {
        MessageKind::Append => {
            text.push_str(&format!(" after {} commit {}", place(*log_term, *index), commit.0));
            for entry in &message.entries {
                let what = content(entry.kind, &entry.payload);
                text.push_str(&format!(" [{} {what}]", place(entry.term, entry.index)));
            }
        }
        MessageKind::AppendResponse if message.reject => {
            text.push_str(&format!(
                " no: not after {}, look at {}",
                index.0,
                place(*log_term, message.reject_hint)
            ));
        }
        MessageKind::AppendResponse => {
            text.push_str(&format!(" up to {} commit {}", index.0, commit.0))
        }
        MessageKind::RequestVote | MessageKind::RequestPreVote => {
            text.push_str(&format!(" last {} commit {}", place(*log_term, *index), commit.0));
        }
        MessageKind::RequestVoteResponse | MessageKind::RequestPreVoteResponse => {
            text.push_str(if message.reject { " no" } else { " yes" });
        }
        MessageKind::RepairRequest => {
            text.push_str(&format!(" what is after {} up to {}", index.0, commit.0))
        }
        MessageKind::RepairResponse if message.reject => {
            text.push_str(&format!(" no: not after {}", index.0))
        }
        MessageKind::RepairResponse => {
            text.push_str(&format!(" {} after {}", message.entries.len(), index.0));
        }
        MessageKind::Heartbeat => text.push_str(&format!(" commit {}", commit.0)),
        MessageKind::ReadIndexResponse => text.push_str(&format!(" index {}", index.0)),
        MessageKind::Snapshot => {
            if let Some(snapshot) = &message.snapshot {
                text.push_str(&format!(" go on after {}", place(snapshot.term, snapshot.index)));
            }
        }
        MessageKind::SnapshotResponse => {
            let no = if message.reject { " no," } else { "" };
            text.push_str(&format!(
                "{no} has {} bytes of the state as of {}",
                message.reject_hint.0, index.0
            ));
        }
        MessageKind::HeartbeatResponse | MessageKind::TimeoutNow | MessageKind::ReadIndex => {}
    }
    if !message.context.is_empty() {
        let votes = [MessageKind::RequestVote, MessageKind::RequestPreVote];
        text.push_str(if votes.contains(kind) { " (handed over)" } else { " (read)" });
    }
    text
}

/// A write.
pub fn write(write: &ReplicaWrite) -> String {
    let ops: Vec<String> = write.ops.iter().map(write_op).collect();
    format!("{} writes {}, commit {}", replica(write.replica), ops.join(", "), write.commit.0)
}

fn write_op(op: &WriteOp) -> String {
    match op {
        WriteOp::Create(create) => format!("create for intent {}", create.intent.0),
        WriteOp::Append(frames) => frames.iter().map(frame).collect::<Vec<_>>().join(" "),
        WriteOp::Direct { frames, .. } => format!("{} frames in their segment", frames.len()),
        WriteOp::HardState { term, vote } => {
            let vote = vote.map_or("nobody".to_owned(), replica);
            format!("term {} vote {vote}", term.0)
        }
        WriteOp::Configuration { index, membership } => {
            let members = decode_membership(membership)
                .map_or_else(|error| error.to_string(), |known| members(&known));
            format!("configuration of {}: {members}", index.0)
        }
        WriteOp::Truncate { from } => format!("cut from {}", from.0),
        WriteOp::LogStart(offset) => format!("log start {}", offset.0),
        WriteOp::Reset(point) => {
            format!("reset to {} @{}", place(point.term, point.index), point.next_offset.0)
        }
        WriteOp::Producers { index, .. } => format!("producers as of {}", index.0),
        WriteOp::Delete { .. } => "delete".to_owned(),
    }
}

/// The members of a log.
pub fn members(membership: &Membership) -> String {
    let lists = [
        ("voters", &membership.voters),
        ("learners", &membership.learners),
        ("outgoing", &membership.voters_outgoing),
        ("then learners", &membership.learners_next),
    ];
    let some = lists.iter().filter(|(_, list)| !list.is_empty());
    let lists = some
        .map(|(name, list)| format!("{name} {}", replicas(*list)))
        .collect::<Vec<_>>()
        .join(" ");
    match membership.intent.0 {
        0 => lists,
        intent => format!("{lists} (intent {intent})"),
    }
}

/// A role.
pub fn role(now: &ReplicaProgress) -> String {
    let term = now.term.0;
    match (now.role, now.leader) {
        (Role::Leader, _) => format!("leads term {term}"),
        (Role::Candidate, _) => format!("asks for votes, term {term}"),
        (Role::Follower, Some(leader)) => format!("follows {}, term {term}", replica(leader)),
        (Role::Follower, None) => format!("follows nobody, term {term}"),
    }
}

/// How far a replica is.
pub fn progress(progress: &ReplicaProgress) -> String {
    let ReplicaProgress { high_watermark, commit, read_bound, log_end, log_start, .. } = progress;
    let start =
        if log_start.0 > 0 { format!(", starts at {}", log_start.0) } else { String::new() };
    format!(
        "commit {}, high watermark {}, readable to {}, ends at {}{start}",
        commit.0, high_watermark.0, read_bound.0, log_end.0
    )
}

/// What a start finds of a replica.
pub fn restored(restored: &RestoredReplica) -> String {
    let RestoredReplica { last, local_start, .. } = restored;
    let ReplicaState { replica: id, term, vote, commit, .. } = &restored.state;
    let vote = vote.map_or("nobody".to_owned(), replica);
    let start = match local_start.index.0 {
        0 => String::new(),
        _ => format!(", kept after {}", place(local_start.term, local_start.index)),
    };
    let last = place(last.term, last.index);
    format!(
        "{} had term {} vote {vote} commit {} last {last}{start}",
        replica(*id),
        term.0,
        commit.0
    )
}

/// An answer to a client.
pub fn answer(answer: &Answer) -> String {
    let (node, name) = (answer.asked.node.node().0, &answer.asked.name);
    match &answer.result {
        Ok(Reply::Appended(appended)) => {
            let again = if appended.duplicate { ", which was there already" } else { "" };
            format!("{node} acks {name} at {}{again}", appended.base_offset.0)
        }
        Ok(Reply::Command { index }) => {
            format!("{node} says that {name} is committed as entry {index}")
        }
        Ok(Reply::ReadIndex { high_watermark, index }) => {
            format!(
                "{node} answers {name}: the log ends at {} (index {})",
                high_watermark.0, index.0
            )
        }
        Ok(Reply::NotAppended { .. }) => format!("{node} keeps {name} out by its guard"),
        Ok(Reply::LogStart { log_start }) => {
            format!("{node} says that the log starts at {}", log_start.0)
        }
        Err(error) => {
            let leader =
                error.leader.map_or(String::new(), |leader| format!(", {} leads", leader.0));
            format!("{node} refuses {name}: {} ({}{leader})", error.code, error.outcome)
        }
    }
}
