//! A [`SharedConsumer`]'s offsets in transactions.

use super::SharedConsumer;
use super::member::Offsets;
use crate::Transaction;
use crate::error::Error;
use crate::group::reader::lost;
use dlog_core::{ErrorCode, Outcome};

/// What a transactional consumer knows of the program's next commit.
#[derive(Debug, Default)]
pub(super) struct NextCommit {
    /// The ends of gaps. Unlike records, they don't delay a partition's release.
    pub(super) passed: Offsets,
    /// Whether records were returned that the member may no longer commit.
    pub(super) must_abort: bool,
}

impl SharedConsumer {
    /// Commits a transaction together with the offsets of all records that were returned so far.
    /// Its records and these offsets take effect together or not at all.
    ///
    /// Call it after [`Event::Revoked`](super::Event::Revoked) too, since partitions with
    /// uncommitted records move only then. If the future is dropped, call
    /// [`SharedConsumer::rewind`].
    ///
    /// # Errors
    /// Those of [`Transaction::commit`], and `group_in_use` if the member has lost partitions whose
    /// records it had returned. The consumer then rewinds, so the program can go on whatever the
    /// outcome was. `invalid_argument` without
    /// [`SharedOptions::transactional`](super::SharedOptions::transactional).
    pub async fn commit_in(&mut self, mut transaction: Transaction<'_>) -> Result<(), Error> {
        let Some(next) = &mut self.next_commit else {
            return Err(Error::rejected(
                ErrorCode::InvalidArgument,
                "`commit_in` needs the option `transactional`",
            ));
        };
        // If this future is dropped, the next commit must not skip these records.
        let staged = if std::mem::replace(&mut next.must_abort, true) {
            Err(lost(
                "the transaction is aborted, since the member has lost partitions or a commit was \
                 cancelled",
            ))
        } else {
            next.passed.extend(self.read.clone());
            self.link.stage(&mut transaction, &next.passed).await
        };
        let result = match staged {
            Ok(()) => transaction.commit().await,
            Err(error) => {
                // If the abort fails, the transaction's timeout ends it.
                drop(transaction.abort().await);
                Err(error.with_outcome(Outcome::Rejected))
            }
        };
        result.inspect(|()| self.forget_read()).inspect_err(|_| self.rewind())
    }

    /// Goes back to the committed offsets. Call it when you abort or drop a transaction yourself.
    /// The member's partitions come in [`Event::Assigned`](super::Event::Assigned) again.
    pub fn rewind(&mut self) {
        self.readers.stop(&self.link.member().rewind());
        self.has_ended = false;
        self.forget_read();
    }

    fn forget_read(&mut self) {
        self.read.clear();
        self.next_commit.iter_mut().for_each(|next| *next = NextCommit::default());
        self.release_revoked();
    }
}
