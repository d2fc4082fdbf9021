//! Applies membership changes to the raft crate in the order of the committed entries, before the
//! crate learns that these entries are applied.

use super::Driver;
use crate::configuration::ChangeEntry;
use crate::membership::Membership;
use crate::output::Output;
use bytes::Bytes;
use dlog_core::mutants::{self, Mutant};
use dlog_core::write::WriteOp;
use dlog_core::{LogIndex, MonotonicTime};
use raft_proto::eraftpb::{Entry, EntryType};

/// The raft crate's id for "no leader".
const NOBODY: u64 = 0;

impl Driver {
    /// The raft crate's membership. While a snapshot is being installed, this is already the
    /// snapshot's.
    pub(crate) fn membership(&self) -> &Membership {
        &self.membership
    }

    /// Whether the log may have a configuration entry that isn't applied. Until it is, the crate
    /// ignores further ones.
    pub(crate) fn is_configuring(&self) -> bool {
        self.raw.raft.has_pending_conf()
    }

    /// Whether a membership is not yet durable.
    pub(crate) fn is_writing_membership(&self) -> bool {
        self.memberships > 0
    }

    /// Writes the membership as of the entry at `index`.
    pub(crate) fn write_membership(
        &mut self,
        now: MonotonicTime,
        index: LogIndex,
        membership: Bytes,
        out: &mut Vec<Output>,
    ) {
        self.write(now, 0, vec![WriteOp::Configuration { index, membership }], None, out);
    }

    /// Applies the membership changes among committed entries. Returns the new membership and the
    /// last change's index.
    pub(super) fn apply_changes(&mut self, committed: &[Entry]) -> Option<(LogIndex, Membership)> {
        let mut changed = None;
        for entry in
            committed.iter().filter(|entry| entry.get_entry_type() == EntryType::EntryConfChangeV2)
        {
            let index = LogIndex(entry.index);
            let is_new = index > self.as_of || mutants::is(Mutant::ChangesBelowState);
            if is_new && self.apply_change(index, &entry.data) {
                changed = Some(index);
            }
        }
        changed.map(|index| (index, self.membership.clone()))
    }

    /// Applies one change. Returns `false` if the change doesn't fit the membership. It then has no
    /// effect on any replica.
    fn apply_change(&mut self, index: LogIndex, payload: &[u8]) -> bool {
        let change = ChangeEntry::decode(payload).expect("checked before it was appended");
        let after = match change.applied_to(&self.membership) {
            Ok(after) => after,
            Err(reason) => {
                tracing::warn!(
                    log = self.log.0,
                    replica = self.replica.0,
                    %index,
                    reason,
                    "a membership change has no effect"
                );
                return false;
            }
        };
        let raft = change.change.to_raft();
        let replica = self.replica;
        self.call(|raw| {
            raw.apply_conf_change(&raft).expect("what fits the membership fits the crate's");
            // Without this the crate would stay leader, drop every proposal, and panic at the next
            // sync.
            if raw.raft.state == raft::StateRole::Leader && !after.is_voter(replica) {
                let term = raw.raft.term;
                raw.raft.become_follower(term, NOBODY);
            }
        });
        self.membership = after;
        true
    }
}
