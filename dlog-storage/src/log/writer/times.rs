//! The arrival times of a [`Log`]'s records. The modification time of each segment's file is the
//! arrival time of its last records, independent of the records' own timestamps.
//!
//! This replica's opinion about their age follows from it ([`crate::log::ages`]). So after a write
//! without new records (an election, a replay, a repair), the file's earlier time is restored.
//! Records that are copied from another replica get the arrival time that it passes on
//! ([`Arrival`]).

use super::{Live, Log};
use crate::disk::Disk;
use crate::error::StorageError;
use crate::log::reader::LogReader;
use dlog_core::{LogIndex, Offset, Term, TimestampMs};

/// The time of a segment without a file. It is so high that retention by age never removes the
/// segment.
pub(crate) const TIME_UNKNOWN: TimestampMs = TimestampMs(i64::MAX);

/// The time by which some replica had all records up to an entry. Another replica with the same
/// entry has the same records, so the time is right for it too.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Arrival {
    /// The entry's index.
    pub index: LogIndex,
    pub term: Term,
    /// The time by which the records had arrived.
    pub at: TimestampMs,
}

impl<D: Disk> Log<D> {
    /// Sets the arrival time of the records that a replay appends next. `None` ends the replay:
    /// later records arrive when they are appended.
    pub fn set_replayed_at(&mut self, at: Option<TimestampMs>) {
        self.replayed_at = at;
    }

    /// Updates the last segment's time after frames were written to it. `records` tells whether any
    /// of them has records.
    pub(super) fn note_write(&mut self, records: bool) {
        let Some(live) = self.segments.last_mut().filter(|live| live.open.is_some()) else {
            return;
        };
        match self.replayed_at {
            Some(at) => {
                live.time_owed = true;
                live.at.written = if records { at } else { live.at.written };
            }
            // Not the file's time: once that is read, Linux stamps the next writes finely, also
            // those of the journal. Without ext4's own journal, each sync then writes an inode too.
            None if records => (live.at.written, live.time_owed) = (self.shared.disk.now(), false),
            None => live.restore_time(&self.shared.disk),
        }
    }

    /// Does what [`Log::note_write`] does, for frames that are in the file already. If the file's
    /// time was set back after their write, no other write will correct it.
    pub(super) fn note_adoption(&mut self, records: bool) {
        self.note_write(records);
        let is_behind = |live: &&mut Live<D>| records && live.time_was_set && !live.time_owed;
        if let Some(live) = self.segments.last_mut().filter(is_behind) {
            live.restore_time(&self.shared.disk);
            live.time_was_set = false;
        }
    }

    /// Adopts the arrival time of another replica. Records up to this entry that arrived here later
    /// were copied, so they get the earlier time. No effect unless this log has the same entry.
    pub fn note_arrival(&mut self, arrival: &Arrival) {
        let after = self.term_starts.partition_point(|start| start.index <= arrival.index);
        let is_same = after > 0 && self.term_starts[after - 1].term == arrival.term;
        if !is_same || arrival.index > self.last.index {
            return;
        }
        let copied =
            |live: &&mut Live<D>| live.records_to <= arrival.index && live.at.written > arrival.at;
        let mut changed = false;
        for live in self.segments.iter_mut().filter(copied) {
            live.at.written = arrival.at;
            live.restore_time(&self.shared.disk);
            changed = true;
        }
        if changed {
            self.renew_ended();
            self.publish();
        }
    }

    /// Corrects arrival times after the system's wall clock has jumped by `by_ms` milliseconds to
    /// `now`. Records that were appended after `since` have times of the old clock.
    /// [`Log::restore_times`] later corrects the times of the files.
    pub fn note_clock_jump(&mut self, since: TimestampMs, by_ms: i64, now: TimestampMs) {
        let right = |written: TimestampMs| {
            let shifted = TimestampMs(written.0.saturating_add(by_ms));
            // Records that were appended after the jump have the right time already.
            let of_old_clock =
                written >= since && if by_ms > 0 { shifted <= now } else { written > now };
            if of_old_clock { shifted } else { written }
        };
        let segments = self.segments.iter_mut().filter(|live| live.at.written != TIME_UNKNOWN);
        for live in segments {
            let right = right(live.at.written);
            live.time_owed |= right != live.at.written;
            live.at.written = right;
        }
        self.renew_ended();
        self.publish();
    }

    /// Writes corrected times to the files.
    pub fn restore_times(&mut self) {
        let owed = self.segments.iter_mut().filter(|live| live.time_owed);
        owed.for_each(|live| live.restore_time(&self.shared.disk));
    }
}

impl<D: Disk> LogReader<D> {
    /// The arrival times of the entries from `first` to `last`, one for each segment that has some
    /// of them. Entries that are in no segment yet are left out. Never waits for the disk.
    ///
    /// `vouch` gets a segment's end and time, and returns the time to pass on, if any.
    pub fn arrivals(
        &self,
        first: LogIndex,
        last: (LogIndex, Term),
        vouch: impl Fn(Offset, TimestampMs) -> Option<TimestampMs>,
    ) -> Vec<Arrival> {
        let view = self.shared.view();
        let mut arrivals = Vec::new();
        let mut at = None;
        for segment in
            view.segments_from(|_| false).take_while(|segment| segment.segment.start.index < last.0)
        {
            if segment.segment.start.next_offset < segment.last.next_offset {
                at = vouch(segment.last.next_offset, segment.written)
                    .filter(|written| *written != TIME_UNKNOWN);
            }
            let end = segment.last;
            if let Some(at) = at
                && end.index >= first
            {
                let (index, term) = if end.index <= last.0 { (end.index, end.term) } else { last };
                arrivals.push(Arrival { index, term, at });
            }
        }
        arrivals
    }
}

impl<D: Disk> Live<D> {
    /// Reads the file's time.
    pub(super) fn read_time(&mut self, disk: &D) -> Result<(), StorageError> {
        let path = self.at.segment.path();
        self.at.written = disk
            .modified(&path)
            .map_err(|error| StorageError::io("read the time of", &path, error))?;
        self.time_owed = false;
        Ok(())
    }

    /// Sets the file's modification time to `at.written`. If this fails, retention removes the
    /// segment too late, but never too early.
    pub(super) fn restore_time(&mut self, disk: &D) {
        (self.time_owed, self.time_was_set) = (false, true);
        let path = self.at.segment.path();
        if self.at.written != TIME_UNKNOWN
            && let Err(error) = disk.set_modified(&path, self.at.written)
        {
            tracing::debug!(
                %path,
                %error,
                "a segment's time could not be set; its records may stay longer"
            );
        }
    }
}
