//! Says how far a replica is tiered.

use super::ReplicaHandle;
use crate::shard::read::{Fetches, Searches};
use crate::tier::Tier;
use crate::tier::objects::{Damage, LogObjects, Tiered};
use dlog_consensus::Role;
use dlog_core::{LogId, Offset};
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use tokio::time::Instant;

/// The tiering of one replica.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TierStatus {
    /// The first offset on the disk. Like the next one, it is at least the log start.
    pub local_start: Offset,
    pub tiered_end: Offset,
    /// The size of the ended segments that wait for their upload. Only a leader knows.
    pub behind_bytes: u64,
    /// How long one of them has waited.
    pub waited: Duration,
    /// Which records are missing or wrong in the store.
    pub damage: Option<String>,
}

/// What a replica's handle knows about its tiering.
pub struct Tiering {
    pub objects: LogObjects,
    pub fetches: Mutex<Fetches>,
    keeping: Mutex<Keeping>,
    pub(crate) searches: Mutex<Searches>,
    /// Long runs of aborted records that a measurement of lag has passed, the newest first.
    pub(crate) hidden_runs: Mutex<std::collections::VecDeque<Range<Offset>>>,
    pub(crate) first_records: Mutex<crate::shard::read::FirstRecords>,
}

/// What the replica's keeper has told.
#[derive(Debug, Default)]
pub struct Keeping {
    pub uploads: bool,
    /// The first gap of the chain.
    pub gap: Option<Range<Offset>>,
    /// The end of a segment that waits, and since when it does.
    waiting: Option<(Offset, Instant)>,
}

impl Tiering {
    pub fn new(tier: Arc<Tier>, log: LogId) -> Tiering {
        Tiering {
            objects: LogObjects::new(tier, log),
            fetches: Mutex::default(),
            keeping: Mutex::default(),
            searches: Mutex::default(),
            hidden_runs: Mutex::default(),
            first_records: Mutex::default(),
        }
    }

    pub fn keeping(&self) -> MutexGuard<'_, Keeping> {
        self.keeping.lock().expect("no holder panics")
    }
}

impl ReplicaHandle {
    pub fn tiered(&self) -> Tiered {
        Tiered {
            log_start: self.log_start(),
            end: self.reader().map(|reader| reader.tier().end).unwrap_or_default(),
        }
    }

    /// The offsets that the store has. It is empty for a log that was never tiered.
    pub fn tiered_offsets(&self) -> Range<Offset> {
        let Tiered { log_start, end } = self.tiered();
        log_start..end.next_offset.max(log_start)
    }

    /// The first offset that is read from the disk.
    pub fn local_start(&self) -> Offset {
        let dropped =
            self.reader().map(|reader| reader.local_start().next_offset).unwrap_or_default();
        let tiered = self.tiered_offsets();
        // A compacted log has dropped its first frames too, but not their records.
        dropped.clamp(tiered.start, tiered.end)
    }

    /// The present status. It never waits.
    pub fn tier_status(&self) -> TierStatus {
        let tiered = self.tiered();
        let leads = self.progress().role == Role::Leader;
        let tiered_end = self.tiered_offsets().end;
        let mut keeping = self.tiering.keeping();
        let segments = if leads && keeping.uploads {
            self.reader().map(|reader| reader.local_segments())
        } else {
            None
        };
        let mut waiting =
            dlog_tier::waiting_segments(segments.as_deref().unwrap_or_default(), tiered_end);
        let behind_bytes = waiting.clone().map(|segment| segment.facts.bytes).sum();
        let earlier = keeping.waiting.filter(|(end, _)| *end > tiered_end);
        keeping.waiting =
            waiting.next_back().map(|newest| earlier.unwrap_or((newest.facts.end, Instant::now())));
        let gap = keeping.gap.clone().filter(|gap| leads && gap.end > tiered.log_start);
        let damage =
            self.tiering.objects.damage().or(gap.map(|offsets| Damage { offsets, cause: None }));
        TierStatus {
            local_start: self.local_start(),
            tiered_end,
            behind_bytes,
            waited: keeping.waiting.map(|(_, since)| since.elapsed()).unwrap_or_default(),
            damage: damage.map(|damage| damage.to_string()),
        }
    }

    /// The number and the bytes of the chain's objects; `None` if the store can't be listed.
    pub async fn tiered_objects(&self) -> Option<(u64, u64)> {
        let chain = self.tiering.objects.fresh_chain(self.tiered()).await.ok()?;
        Some((chain.objects.len() as u64, chain.objects.iter().map(|object| object.bytes).sum()))
    }
}
