//! Uploads ended segments, and frames whose object has gone missing.

use super::checking::Flaw;
use super::{Failure, Work};
use crate::format;
use crate::object::Object;
use crate::store::{Store, StoreError};
use dlog_core::limits::MIB;
use dlog_core::mutants::{self, Mutant};
use dlog_core::tier::Point;
use dlog_core::{Frame, LogIndex, Offset, TimestampMs};
use dlog_storage::Disk;
use dlog_storage::log::reader::LocalSegment;

/// A round ends after so many objects or bytes, so that the floor follows and other logs get a
/// turn.
pub(super) const ROUND_OBJECTS: usize = 16;
pub(super) const ROUND_BYTES: u64 = 60 * MIB as u64;
/// A time that no clock has: storage gives it to a segment whose file's time can't be read.
const TIME_UNKNOWN: TimestampMs = TimestampMs(i64::MAX);

/// The ended segments with records after `covered`, which is the tiered end or a later log start.
pub fn waiting_segments(
    segments: &[LocalSegment],
    covered: Offset,
) -> impl DoubleEndedIterator<Item = &LocalSegment> + Clone {
    segments.iter().filter(move |segment| segment.facts.ended && segment.facts.end > covered)
}

impl<S: Store, D: Disk> Work<'_, S, D> {
    pub(super) fn upload_ended_segments(&mut self) -> Result<(), Failure> {
        if self.next_end(self.state.end).is_none() {
            return Ok(());
        }
        // Without its mount, a folder is on the node's own disk. So it is verified before and
        // after.
        self.store.verify()?;
        let mut uploaded = Vec::new();
        // What was uploaded before a failure counts, or an unreliable store would never get far.
        self.attempt(|work| work.upload_some(&mut uploaded));
        let (Some(first), Some(last)) = (uploaded.first(), uploaded.last()) else { return Ok(()) };
        self.store.verify()?;
        let entry = self.entry();
        (entry.from, entry.to) = (first.name.before, last.name.last);
        entry.greatest_time =
            uploaded.iter().map(|object| object.name.greatest_time).fold(TimestampMs(0), Ord::max);
        self.round.has_more = true;
        Ok(())
    }

    fn upload_some(&mut self, uploaded: &mut Vec<Object>) -> Result<(), Failure> {
        let mut at = self.state.end;
        let mut bytes = 0;
        while uploaded.len() < ROUND_OBJECTS
            && bytes < ROUND_BYTES
            && let Some(through) = self.next_end(at)
            && let Some(object) = self.upload(at, through)?
        {
            (at, bytes) = (object.name.last, bytes + object.bytes);
            uploaded.push(object);
        }
        Ok(())
    }

    /// The last index of the next ended segment with records, if it is committed and stable.
    fn next_end(&self, after: Point) -> Option<LogIndex> {
        let covered = after.next_offset.max(self.leader.log_start);
        let last = waiting_segments(&self.segments, covered).next()?.last;
        let is_stable =
            last.next_offset <= self.leader.bound || mutants::is(Mutant::UploadAboveStable);
        (last.index <= self.leader.commit && is_stable).then_some(last.index)
    }

    /// Uploads what the store lacks and the segments still have. Returns whether nothing is left.
    pub(super) fn fill_local_gaps(&mut self) -> Result<bool, Failure> {
        let Some(local_start) = self.segments.first().map(|first| Point::from(first.before)) else {
            return Ok(true);
        };
        let chain = self.chain();
        let Some(gap) = chain.gap_in(&(local_start.next_offset..Offset::MAX)) else {
            return Ok(true);
        };
        self.round.has_more |=
            self.upload(gap.from.unwrap_or_default().max(local_start), gap.to.index)?.is_some();
        Ok(false)
    }

    /// Uploads the first frames after a point. `None` if their aborts aren't known at the moment.
    fn upload(&mut self, after: Point, through: LogIndex) -> Result<Option<Object>, Failure> {
        let earlier = self.settle_unconfirmed()?;
        let frames = self.read(after, through)?;
        let (Some(first), Some(last)) = (frames.first(), frames.last()) else { return Ok(None) };
        if earlier.is_some_and(|Object { name, .. }| {
            name.before == Point::before(first) && name.last.index <= through
        }) {
            return Ok(earlier);
        }
        assert!(last.index <= self.leader.commit, "only committed frames are uploaded");
        let offsets = first.base_offset.max(self.leader.log_start)..last.next_offset();
        let Some(aborts) = self.log.aborts_of(self.leader.aborts, &offsets)? else {
            return Ok(None);
        };
        let stamps = (self.arrival(last.next_offset()), self.keeper.random.u64(..));
        let (name, bytes) = format::encode(&self.settings.origin, &frames, aborts, stamps);
        drop(frames);
        // The next listing has the store's time. Until then, the object doesn't expire by that.
        let object = Object { name, bytes: bytes.len() as u64, modified: TIME_UNKNOWN };
        if let Err(error) = self.store.put_verified(&self.key(&name), &bytes) {
            // It may be there, with other bytes.
            self.keeper.listing.exclude(name);
            self.keeper.unconfirmed = Some((object, self.leader.term));
            return Err(error.into());
        }
        self.keeper.listing.insert(object);
        self.note_intact(&object);
        Ok(Some(object))
    }

    /// Repeats the read-back of a failed upload, so that the store doesn't fill up with copies.
    /// Returns the object if it is intact, and deletes it otherwise.
    fn settle_unconfirmed(&mut self) -> Result<Option<Object>, StoreError> {
        // Another leader may rely on an upload of an earlier term.
        self.keeper.unconfirmed.take_if(|(_, term)| *term != self.leader.term);
        let Some((object, _)) = self.keeper.unconfirmed else { return Ok(None) };
        match self.flaw_of(&object)? {
            None => {
                self.keeper.listing.insert(object);
                self.note_intact(&object);
                return Ok(Some(object));
            }
            Some(Flaw::Missing) => {}
            // A store that refuses deletions must still get uploads.
            Some(Flaw::Damaged(_)) => drop(self.store.delete(&self.key(&object.name))),
            // The next upload may be refused too, so this one must go first.
            Some(Flaw::Refused(_)) => self.store.delete(&self.key(&object.name))?,
        }
        self.keeper.unconfirmed = None;
        Ok(None)
    }

    /// The frames for one object. Deleted records are left out: their aborts are forgotten.
    fn read(&self, after: Point, through: LogIndex) -> Result<Vec<Frame>, Failure> {
        let log_start = self.leader.log_start;
        let starts = self.segments.iter().map(|segment| segment.before);
        let deleted =
            starts.take_while(|before| before.next_offset <= log_start).last().unwrap_or_default();
        let mut next = after.index.max(deleted.index).next();
        let mut frames = Vec::new();
        let mut bytes = 0;
        while next <= through && bytes < self.settings.object_bytes_max {
            let read = self.log.read_frames(
                next,
                through.next(),
                self.settings.object_bytes_max - bytes,
            )?;
            let Some(last) = read.last() else { break };
            next = last.index.next();
            for frame in read.into_iter().filter(|frame| frame.next_offset() > log_start) {
                bytes += frame.encoded_bytes();
                frames.push(frame);
            }
        }
        Ok(frames)
    }

    /// When the records before an offset had arrived, or 0.
    fn arrival(&self, end: Offset) -> TimestampMs {
        let written = self
            .segments
            .iter()
            .find(|segment| segment.facts.end >= end)
            .map(|segment| segment.facts.written);
        written
            .filter(|at| self.leader.wall.is_some() && at.0 > 0 && *at != TIME_UNKNOWN)
            .unwrap_or_default()
    }
}
