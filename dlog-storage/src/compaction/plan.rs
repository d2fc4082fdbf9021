//! Decides whether a log needs a pass of compaction, and what the pass covers. The code is pure.

use super::{CompactionSettings, Leader, is_older};
use crate::log::clean_part::CleanPart;
use crate::log::retention::SegmentFacts;
use dlog_core::compaction::entry::TIME_UNTRUSTED;
use dlog_core::compaction::{CompactionState, Pass};
use dlog_core::mutants::{self, Mutant};
use dlog_core::{LogIndex, Offset};

/// The age at which the active segment is ready if `segment.ms` is unlimited.
const READY_MS_DEFAULT: u64 = 5 * 60_000;

/// Why a pass waits for the last stable offset.
pub(super) const NOT_STABLE: &str = "a transaction is still open; `dlog transaction list` shows it";

/// A log at one moment.
#[derive(Clone, Copy, Debug)]
pub(super) struct LogFacts<'a> {
    pub state: CompactionState,
    pub log_start: Offset,
    /// `None` if it has no readable records.
    pub clean: Option<&'a CleanPart>,
    /// The segments after the clean part, each with the index of its first frame.
    pub segments: &'a [(LogIndex, SegmentFacts)],
    /// How long this replica has had records in the active segment.
    pub active_ms: u64,
    /// How long this replica has had records after the present clean part.
    pub dirty_ms: u64,
    /// Below this many dirty bytes the ratio doesn't count, because a pass has found little to
    /// remove.
    pub dirty_bytes_min: u64,
}

/// Why the log is looked at.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Occasion {
    /// An operator has asked for a pass.
    pub requested: bool,
    /// The roll that the last plan asked for is committed.
    pub rolled: bool,
}

/// The decision for one log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Plan {
    Nothing,
    /// A pass is due, but must wait for this reason.
    Waits(&'static str),
    /// Begin a new segment, and plan again.
    Roll,
    Pass {
        pass: Pass,
        /// Only the share of dirty bytes has made it due.
        by_ratio: bool,
    },
    /// Continue the pass that an earlier leader began.
    Resume(Pass),
}

pub(super) fn plan(
    log: &LogFacts<'_>,
    settings: &CompactionSettings,
    leader: &Leader,
    occasion: Occasion,
) -> Plan {
    let is_old = |segment: &SegmentFacts| {
        settings.min_lag_ms == 0
            || !log.is_dirty(segment)
            || is_older(segment.written, settings.min_lag_ms, leader.wall)
    };
    // The segments before which all records are old enough.
    let boundaries =
        &log.segments[..log.segments.len().min(1 + log.facts().take_while(|s| is_old(s)).count())];
    if let Some(open) = log.state.open
        && log.facts().take_while(|segment| segment.start < open.pass.to).all(is_old)
    {
        return if open.pass.to <= leader.bound {
            Plan::Resume(open.pass)
        } else {
            Plan::Waits(NOT_STABLE)
        };
    }
    let last = log.facts().last().filter(|segment| log.is_dirty(segment));
    let last_is_ready =
        last.is_some_and(|last| occasion.requested || log.is_ready(last, settings, leader));
    let has_ready =
        last_is_ready || log.facts().any(|segment| segment.ended && log.is_dirty(segment));
    let dirty = log.dirty_bytes();
    let clean = log.clean_bytes();
    let by_ratio = has_ready
        && dirty >= log.dirty_bytes_min
        && dirty as f64 >= settings.dirty_ratio * (dirty + clean) as f64;
    let is_urgent = log.facts().any(|s| log.is_dirty(s))
        && (occasion.requested || log.is_overdue(settings, leader));
    let tombstone_limit = log.tombstone_limit(settings, leader);
    let tidies = log.has_trimmed(occasion)
        || log.tombstones_are_due(tombstone_limit, settings, leader, occasion);
    if !by_ratio && !is_urgent && !tidies {
        return Plan::Nothing;
    }
    if settings.min_lag_ms > 0 && leader.wall.is_none() && !tidies {
        return Plan::Waits(
            "min.compaction.lag.ms is set, and the leader's clock can't be trusted",
        );
    }
    let pass_at = |(keep_from, segment): &(LogIndex, SegmentFacts)| Pass {
        to: segment.start,
        keep_from: *keep_from,
        tombstone_limit: if mutants::is(Mutant::TombstoneInFirstPass) {
            segment.start
        } else {
            tombstone_limit
        },
    };
    let needs_roll =
        last_is_ready || !log.segments.last().is_some_and(|last| log.state.accepts(&pass_at(last)));
    if needs_roll && !occasion.rolled && leader.lagging.is_none() {
        return Plan::Roll;
    }
    let is_held = |pass: &Pass| pass.keep_from <= leader.commit && pass.to <= leader.bound;
    let is_replicated = |pass: &Pass| {
        leader.lagging.is_none_or(|last| pass.keep_from <= last && !occasion.requested)
    };
    let gains = |pass: &Pass| pass.to > log.state.to().max(log.log_start) || tidies;
    let mut passes = boundaries.iter().map(pass_at);
    match passes.rfind(|pass| {
        log.state.accepts(pass) && is_held(pass) && is_replicated(pass) && gains(pass)
    }) {
        Some(pass) => Plan::Pass { pass, by_ratio: !is_urgent && !tidies },
        None if leader.lagging.is_some() => Plan::Waits("a replica is catching up"),
        None => Plan::Nothing,
    }
}

impl LogFacts<'_> {
    fn facts(&self) -> impl DoubleEndedIterator<Item = &SegmentFacts> {
        self.segments.iter().map(|(_, segment)| segment)
    }

    fn is_dirty(&self, segment: &SegmentFacts) -> bool {
        segment.start.max(self.log_start) < segment.end
    }

    /// The segments with readable records.
    pub fn dirty(&self) -> impl Iterator<Item = &SegmentFacts> {
        self.facts().filter(|segment| self.is_dirty(segment))
    }

    pub fn dirty_bytes(&self) -> u64 {
        self.dirty().map(|segment| segment.bytes).sum()
    }

    pub fn clean_bytes(&self) -> u64 {
        self.clean.map_or(0, |clean| clean.bytes(self.log_start, clean.to()))
    }

    /// Whether the last segment may be ended for a pass. A long minimum lag would otherwise leave
    /// thousands of small segments.
    fn is_ready(
        &self,
        last: &SegmentFacts,
        settings: &CompactionSettings,
        leader: &Leader,
    ) -> bool {
        let ms = settings
            .segment_ms
            .unwrap_or(READY_MS_DEFAULT)
            .min(settings.max_lag_ms.unwrap_or(u64::MAX));
        let ms = ms.max(settings.min_lag_ms / 100);
        last.ended || self.active_ms >= ms || is_older(last.written, ms, leader.wall)
    }

    fn is_overdue(&self, settings: &CompactionSettings, leader: &Leader) -> bool {
        let first_is_older =
            |ms| self.dirty().next().is_some_and(|first| is_older(first.written, ms, leader.wall));
        settings.max_lag_ms.is_some_and(|ms| self.dirty_ms >= ms || first_is_older(ms))
    }

    /// Whether enough of the clean part lies below the log start. Only a pass frees that space.
    fn has_trimmed(&self, occasion: Occasion) -> bool {
        let Some(finished) = self.state.finished.filter(|finished| finished.outcome.records > 0)
        else {
            return false;
        };
        match self.clean {
            Some(_) if occasion.requested => self.log_start > finished.outcome.from,
            Some(clean) => 3 * clean.bytes(Offset::ZERO, self.log_start) >= self.clean_bytes(),
            // Retention may have dropped its frames already.
            None => self.segments.first().is_some_and(|(first, _)| *first <= finished.index()),
        }
    }

    /// The end of the spans whose tombstones have been visible for long enough.
    fn tombstone_limit(&self, settings: &CompactionSettings, leader: &Leader) -> Offset {
        let spans = match self.clean {
            Some(clean) if leader.all_in_sync => &clean.finish.spans[..],
            _ => &[],
        };
        let old = spans
            .iter()
            .take_while(|span| is_older(span.compacted, settings.delete_retention_ms, leader.wall));
        old.last().map_or(Offset::ZERO, |span| span.end)
    }

    /// Tombstones alone cause at most one pass in `delete.retention.ms`. One more is needed if
    /// their age doesn't count yet, because the last pass had no clock.
    fn tombstones_are_due(
        &self,
        limit: Offset,
        settings: &CompactionSettings,
        leader: &Leader,
        occasion: Occasion,
    ) -> bool {
        let Some(finish) = self.clean.map(|clean| &clean.finish) else {
            return false;
        };
        if leader.wall.is_none() {
            return false;
        }
        let has_rested = occasion.requested
            || finish.at == TIME_UNTRUSTED
            || is_older(finish.at, settings.delete_retention_ms, leader.wall);
        let mut spans =
            finish.spans.iter().filter(|span| span.has_tombstones && span.end > self.log_start);
        spans.any(|span| span.compacted == TIME_UNTRUSTED || (span.end <= limit && has_rested))
    }
}
