//! Commit notices: a leader sends its followers a new commit index alone, if no append has carried
//! it to them in time.
//!
//! The raft crate would send it at once after each commit. On three nodes that would be four of the
//! eight messages for a record. A follower doesn't answer a notice, which saves two more.

use super::Driver;
use raft_proto::eraftpb::MessageType;

impl Driver {
    /// Notes that every follower is being sent an append with the current commit index.
    pub(crate) fn note_commit_sent(&mut self) {
        self.sent_commit = self.raw.raft.raft_log.committed;
    }

    /// Whether the newest commit index still has to be sent to followers.
    pub(crate) fn needs_commit_notice(&self) -> bool {
        let raft = &self.raw.raft;
        self.is_leader()
            && !raft.should_bcast_commit()
            && raft.raft_log.committed > self.sent_commit
    }

    /// Takes back the crate's answer to an empty append that has raised the commit index. If the
    /// leader lacks an earlier answer, it sends another append with its next heartbeat, which
    /// raises nothing.
    pub(crate) fn drop_answer_to_notice(&mut self) {
        self.raw.raft.msgs.pop_if(|answer| {
            answer.get_msg_type() == MessageType::MsgAppendResponse && !answer.reject
        });
    }

    /// Sends the commit index in an append, which is empty if no entries are due.
    pub(crate) fn send_commit_notice(&mut self) {
        if self.needs_commit_notice() {
            self.call(|raw| raw.raft.bcast_append());
            self.note_commit_sent();
        }
    }
}
