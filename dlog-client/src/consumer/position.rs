//! [`Position`]: how far a partition is read, and which records of a replica's response are new.
//!
//! This module does no I/O, so that the simulator's readers can use it too.

use crate::batch_stream::check_batch;
use bytes::Bytes;
use dlog_core::batch::{BatchHeader, OffsetRecord, Records, Undecodable, decode_records};
use dlog_core::{Offset, TimestampMs};

/// The range of one partition that is still to be read.
///
/// Invariant: everything before `next` (and at or after the start) was taken, in order, once.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Position {
    /// The next offset to read.
    pub next: Offset,
    /// Where to end (exclusive); `None` never.
    pub until: Option<Offset>,
    /// Ends before the first record with this timestamp or a later one. Set only if the log had no
    /// such record at the start.
    pub until_time: Option<TimestampMs>,
}

/// A batch whose records are taken one by one. All of them together may take gigabytes.
pub(crate) struct OpenBatch {
    records: Records,
    end: Offset,
}

impl Position {
    /// Whether nothing is left to read.
    pub fn is_at_end(&self) -> bool {
        self.until.is_some_and(|until| self.next >= until)
    }

    /// Checks batches as a [`BatchStream`](crate::BatchStream) does, and takes each of them.
    ///
    /// # Errors
    /// Why a batch or a record can't be read.
    pub fn take(
        &mut self,
        batches: &[Bytes],
        records: &mut Vec<OffsetRecord>,
    ) -> Result<(), String> {
        for (at, batch) in batches.iter().enumerate() {
            let header = check_batch(batch, self.next, Offset::MAX, at == 0)?;
            let mut open = self.open(&header, batch).map_err(|record| record.to_string())?;
            while let Some(open) = &mut open
                && let Some(found) = self.next_record(open).map_err(|record| record.to_string())?
            {
                records.push(found);
            }
        }
        Ok(())
    }

    /// Moves past the gap before a batch. `None` if the batch has no records for this reader.
    pub(crate) fn open(
        &mut self,
        header: &BatchHeader,
        batch: &Bytes,
    ) -> Result<Option<OpenBatch>, Undecodable> {
        let end = header.next_offset();
        // A control batch has no records for consumers.
        self.skip_to(if header.is_control() { end } else { header.base_offset });
        if self.is_at_end() || header.is_control() {
            return Ok(None);
        }
        let undecodable = |error| Undecodable { offset: self.next, next: end, error };
        let mut records = decode_records(batch).map_err(undecodable)?;
        records.skip_to(self.next).map_err(undecodable)?;
        Ok(Some(OpenBatch { records, end }))
    }

    /// Takes a batch's next new record. On an error, the position is at the record that can't be
    /// decoded.
    pub(crate) fn next_record(
        &mut self,
        batch: &mut OpenBatch,
    ) -> Result<Option<OffsetRecord>, Undecodable> {
        if self.is_at_end() {
            return Ok(None);
        }
        let undecodable = |error| Undecodable { offset: self.next, next: batch.end, error };
        let Some(found) = batch.records.next().transpose().map_err(undecodable)? else {
            return Ok(None);
        };
        if self.until_time.is_some_and(|at| found.record.timestamp >= at) {
            self.until = Some(found.offset);
            return Ok(None);
        }
        self.next = found.offset.plus(1);
        Ok(Some(found))
    }

    /// Passes offsets that have no records, but not the end.
    pub fn skip_to(&mut self, offset: Offset) {
        self.next = self.next.max(self.until.map_or(offset, |until| until.min(offset)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dlog_core::batch::stamp;
    use dlog_core::{BatchBuilder, Codec, Record, Term};

    /// Batches of three records from offset 0 on, the time of each its offset.
    fn batches(count: u64) -> Vec<Bytes> {
        let batch = |number: u64| {
            let mut builder = BatchBuilder::new(Codec::None);
            for at in number * 3..number * 3 + 3 {
                builder.push(&Record::new(TimestampMs(at as i64), "value")).expect("fits");
            }
            stamp(&builder.build().expect("a batch"), Offset(number * 3), Term(1), None)
        };
        (0..count).map(batch).collect()
    }

    fn taken(position: &mut Position, batches: &[Bytes]) -> Result<Vec<u64>, String> {
        let mut records = Vec::new();
        position.take(batches, &mut records)?;
        Ok(records.iter().map(|found| found.offset.0).collect())
    }

    #[test]
    fn what_was_taken_is_not_taken_again_and_nothing_is_left_out() {
        let all = batches(3);
        let mut position = Position { next: Offset(1), ..Position::default() };
        assert_eq!(
            taken(&mut position, &all[..1]),
            Ok(vec![1, 2]),
            "it begins in the middle of a batch"
        );
        taken(&mut position, &all[..1]).expect_err("nothing of it is new");
        assert_eq!(taken(&mut position, &all[1..]), Ok((3..9).collect()));
        assert!(position.next == Offset(9) && !position.is_at_end());
    }

    #[test]
    fn gaps_are_passed_up_to_the_end() {
        let all = batches(4);
        let some = [all[1].clone(), all[3].clone()];
        for (from, until, wanted) in [
            (0, 12, vec![3, 4, 5, 9, 10, 11]),
            (0, 2, vec![]),
            (4, 7, vec![4, 5]),
            (1, 10, vec![3, 4, 5, 9]),
        ] {
            let mut position =
                Position { next: Offset(from), until: Some(Offset(until)), until_time: None };
            assert_eq!(taken(&mut position, &some), Ok(wanted));
            position.skip_to(Offset(12));
            assert_eq!(position.next, Offset(until));
        }
    }

    #[test]
    fn it_ends_at_an_offset_or_before_a_time() {
        let until = Position { until: Some(Offset(4)), ..Position::default() };
        let until_time = Position { until_time: Some(TimestampMs(4)), ..Position::default() };
        for mut position in [until, until_time] {
            assert_eq!(taken(&mut position, &batches(3)), Ok((0..4).collect()));
            assert!(position.is_at_end() && position.next == Offset(4));
        }
    }

    #[test]
    fn what_is_before_the_damage_is_taken() {
        let mut all = batches(2);
        let mut damaged = all[1].to_vec();
        *damaged.last_mut().expect("bytes") ^= 1;
        all[1] = damaged.into();
        let (mut position, mut records) = (Position::default(), Vec::new());
        position.take(&all, &mut records).expect_err("damaged");
        assert_eq!((position.next, records.len()), (Offset(3), 3));
    }
}
