//! Finds a group's first unread record if its committed offset is only in the object store. Lag is
//! measured every few seconds and mustn't depend on the store. So a search runs in the background,
//! and its result is kept.

use super::ReplicaHandle;
use super::visible::{LAG_BYTES_MAX, STEP_BYTES, bound};
use crate::tier::Flight;
use dlog_core::Offset;
use dlog_protocol::Isolation;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// How long a result is kept that no measurement asks for.
const UNUSED_KEPT: Duration = Duration::from_secs(60);

/// The searches of one replica, by the offset at which they began.
pub(super) type Searches = BTreeMap<Offset, Search>;

pub(super) struct Search {
    /// Ends with the offset after the hidden ones, or with nothing if a read has failed.
    flight: Flight<Option<Offset>>,
    /// Where it stops at the latest.
    end: Offset,
    used_at: Instant,
}

impl Search {
    /// Whether it has failed, or has found no record and the store has more batches by now.
    fn is_outdated(&self, local_start: Offset) -> bool {
        self.flight.result().is_some_and(|found| found.is_none_or(|next| (self.end..local_start).contains(&next)))
    }
}

impl ReplicaHandle {
    /// Starts to pass the hidden offsets from `offset` on, if that one is only in the store. The
    /// future gives the offset after them, or `offset` if the store hasn't answered by the deadline.
    pub(crate) fn pass_hidden_tiered(
        self: &Arc<Self>,
        offset: Offset,
        deadline: Instant,
    ) -> impl Future<Output = Offset> + use<> {
        let is_needed = self.progress().has_transactions && (self.log_start()..self.local_start()).contains(&offset);
        let flight = is_needed.then(|| self.search_from(offset));
        let found = async move { tokio::time::timeout_at(deadline, flight?.wait()).await.ok()?? };
        async move { found.await.unwrap_or(offset) }
    }

    fn search_from(self: &Arc<Self>, offset: Offset) -> Flight<Option<Offset>> {
        let (local_start, end) = (self.local_start(), bound(&self.progress(), Isolation::Committed));
        let mut searches = self.tiering.searches.lock().expect("no holder panics");
        if let Some(search) = searches.get_mut(&offset).filter(|search| !search.is_outdated(local_start)) {
            search.used_at = Instant::now();
            return search.flight.clone();
        }
        searches.retain(|_, search| search.used_at.elapsed() < UNUSED_KEPT);
        let (flight, task) = Flight::of(Arc::clone(self).first_visible(offset..end));
        tokio::spawn(task);
        searches.insert(offset, Search { flight: flight.clone(), end, used_at: Instant::now() });
        flight
    }

    /// As [`ReplicaHandle::blocking_first_visible`], through the store and on into the segments.
    async fn first_visible(self: Arc<Self>, Range { start: mut next, end }: Range<Offset>) -> Option<Offset> {
        let _turn = self.tiering.objects.background_turn().await?;
        for _ in 0..LAG_BYTES_MAX / STEP_BYTES {
            if next >= end {
                break;
            }
            let (visible, after) = self.read_visible(next..end, Isolation::Committed, Instant::now()).await.ok()?;
            if let Some(first) = visible.first() {
                return Some(first.start);
            }
            next = after.min(end);
        }
        Some(next)
    }
}
