//! [`Retries`]: whether a batch may repeat one whose producer a full table has forgotten.
//!
//! It can't if all forgotten batches are too old to be repeated. Nor can it if its first timestamp
//! is greater than theirs, since a repeated batch has the same one. No clock has to be right for
//! that.

use dlog_core::{LogIndex, TimestampMs};
use std::collections::VecDeque;

/// Well below the entries that lie between a forgotten batch and the end of the log.
const SPAN_ENTRIES: u64 = 2048;

pub(crate) struct Retries {
    /// See [`crate::Input::RetriesEnded`].
    ended: LogIndex,
    /// The timestamps up to this entry are unknown.
    loaded: LogIndex,
    /// The first entry of each span, and the greatest first timestamp of its batches.
    spans: VecDeque<(LogIndex, TimestampMs)>,
}

impl Retries {
    pub(crate) fn new(loaded: LogIndex) -> Retries {
        Retries { ended: LogIndex::ZERO, loaded, spans: VecDeque::new() }
    }

    pub(crate) fn note_snapshot(&mut self, as_of: LogIndex) {
        self.loaded = self.loaded.max(as_of);
    }

    pub(crate) fn note_batch(&mut self, index: LogIndex, timestamp: TimestampMs) {
        match self.spans.back_mut() {
            Some((first, greatest)) if index.0 < first.0 + SPAN_ENTRIES => {
                *greatest = timestamp.max(*greatest)
            }
            _ => self.spans.push_back((index, timestamp)),
        }
    }

    pub(crate) fn end(&mut self, through: LogIndex) {
        self.ended = through;
        self.spans.retain(|(first, _)| first.0 + SPAN_ENTRIES > through.0);
    }

    /// Whether no batch up to this entry is repeated any more.
    pub(crate) fn have_ended(&self, forgotten: LogIndex) -> bool {
        forgotten <= self.ended
    }

    /// Whether a batch with this first timestamp repeats none up to the entry `forgotten`.
    pub(crate) fn is_new(&self, timestamp: TimestampMs, forgotten: LogIndex) -> bool {
        let mut spans = self.spans.iter().take_while(|(first, _)| *first <= forgotten);
        self.have_ended(forgotten)
            || (self.have_ended(self.loaded) && spans.all(|(_, greatest)| *greatest < timestamp))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_is_new_if_it_is_later_than_all_that_may_be_repeated() {
        let mut retries = Retries::new(LogIndex(10));
        retries.note_batch(LogIndex(11), TimestampMs(i64::MAX));
        (12..20_000)
            .for_each(|index| retries.note_batch(LogIndex(index), TimestampMs(index as i64)));
        for (ended, forgotten, timestamp, is_new) in [
            (0, 0, 0, true),
            (0, 5, 20_000, false),
            (10, 5_000, 20_000, false),
            (3_000, 5_000, 20_000, true),
            (3_000, 5_000, 5_000, false),
            (5_000, 5_000, 0, true),
        ] {
            retries.end(LogIndex(ended));
            assert_eq!(
                retries.is_new(TimestampMs(timestamp), LogIndex(forgotten)),
                is_new,
                "{ended} {timestamp}"
            );
        }
    }
}
