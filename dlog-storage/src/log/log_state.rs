//! [`LogState`]: the state of one replica's log in a checkpoint.
//! [`Log::open`](crate::log::writer::Log::open) continues from it.
//!
//! Encoding (all integers little-endian; it is part of the checkpoint, whose checksum covers it):
//!
//! ```text
//! size  field
//!    2  version, 1
//!   28  local start: index u64, term u64, next offset u64, crc u32
//!    8  log start
//!   28  last (as local start)
//!    8  next generation
//!    4  count of segments, then for each:
//!         28 start point, 8 generation, 8 bytes, 28 last point, 8 greatest time i64, 1 ended (0 or 1)
//!    4  count of term starts, then for each: 8 term, 8 index, 8 offset
//! ```

use dlog_core::write::{LogPoint, TermStart};
use dlog_core::{ClusterId, Fault, LogId, LogIndex, Offset, ReplicaId, Term, TimestampMs, limits};

/// The log's identity. Every segment's header has it, so that a misplaced file is found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogIdentity {
    pub cluster: ClusterId,
    /// The log, shared by all replicas.
    pub log: LogId,
    /// The replica that these files belong to.
    pub replica: ReplicaId,
}

/// The sizes of a log's files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogOptions {
    /// The most bytes of a segment. A larger frame gets a segment of its own. Smaller segments make
    /// retention more precise, but need more files.
    pub segment_bytes: u64,
    /// Bytes between two index entries. An entry of the active segment needs 32 bytes of memory. A
    /// read that isn't cached skips at most this many bytes.
    pub index_interval_bytes: u64,
}

impl Default for LogOptions {
    fn default() -> LogOptions {
        LogOptions {
            segment_bytes: limits::SEGMENT_BYTES_DEFAULT,
            index_interval_bytes: limits::INDEX_INTERVAL_BYTES,
        }
    }
}

/// The first generation of segments that the journal's side creates. It adds the number of the
/// segment's first group to this. The log numbers its own segments from 1 and never reaches this
/// value. So both sides can create segments independently without using a name twice.
pub const DIRECT_GENERATIONS_FROM: u64 = 1 << 40;

/// Identifies a segment file within its log, and gives it its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SegmentName {
    /// Index of the first frame in it.
    pub first_index: LogIndex,
    /// The number of the segment in the order of creation, or one from [`DIRECT_GENERATIONS_FROM`]
    /// on. It distinguishes segments with the same first index.
    pub generation: u64,
}

impl From<&Fault> for SegmentName {
    /// The segment that has the fault.
    fn from(fault: &Fault) -> SegmentName {
        SegmentName { first_index: fault.segment, generation: fault.generation }
    }
}

/// One segment as of a checkpoint.
///
/// Invariants: `last.index > start.index` or the segment is empty and both are equal; `bytes` ends
/// after a complete frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SegmentState {
    /// The point before its first frame.
    pub start: LogPoint,
    /// See [`SegmentName::generation`].
    pub generation: u64,
    /// The logical end of the segment. Later bytes are not part of the log, although the file of a
    /// truncated segment still has them.
    pub bytes: u64,
    /// The last frame in it.
    pub last: LogPoint,
    /// The greatest timestamp of its records; [`TimestampMs::NONE`] if it has none.
    pub greatest_time: TimestampMs,
    /// Whether the segment is closed for appends.
    pub ended: bool,
}

impl SegmentState {
    /// The file's name.
    pub fn name(&self) -> SegmentName {
        SegmentName { first_index: self.start.index.next(), generation: self.generation }
    }
}

/// The state from which a log is opened again.
///
/// Invariants (checked by [`LogState::check`]): segments are in order and each begins where the one
/// before ends, the first at `local_start`; only the last may be open; `last` is the last
/// segment's, or `local_start` without one; generations are below `next_generation`, or from
/// [`DIRECT_GENERATIONS_FROM`] on; term starts rise strictly and lie in the log.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct LogState {
    /// The point before the first frame kept here.
    pub local_start: LogPoint,
    /// The first readable offset.
    pub log_start: Offset,
    /// The last frame; `local_start` in an empty log.
    pub last: LogPoint,
    /// The generation of the next new segment.
    pub next_generation: u64,
    /// The segments from old to new.
    pub segments: Vec<SegmentState>,
    /// Where each term begins.
    pub term_starts: Vec<TermStart>,
}

const VERSION: u16 = 1;

impl LogState {
    /// The state of an empty log that continues after `start`.
    pub fn empty(start: LogPoint) -> LogState {
        LogState {
            local_start: start,
            log_start: start.next_offset,
            last: start,
            next_generation: 1,
            ..LogState::default()
        }
    }

    /// The term of the entry at `index`; `None` outside of `local_start.index` to `last.index`.
    pub fn term_at(&self, index: LogIndex) -> Option<Term> {
        if index == self.local_start.index {
            return Some(self.local_start.term);
        }
        if index < self.local_start.index || index > self.last.index {
            return None;
        }
        let after = self.term_starts.partition_point(|start| start.index <= index);
        after.checked_sub(1).map(|at| self.term_starts[at].term)
    }

    /// Prepares a truncation at `from`: drops whole segments that begin at or above it, so that
    /// they needn't be opened. [`Log::truncate`](crate::log::writer::Log::truncate) does the rest.
    pub fn trim(&mut self, from: LogIndex) {
        while self.segments.last().is_some_and(|segment| segment.start.index.next() >= from) {
            self.segments.pop();
        }
        self.last = self.segments.last().map_or(self.local_start, |segment| segment.last);
        self.term_starts.retain(|start| start.index <= self.last.index);
    }

    /// Checks the invariants.
    ///
    /// # Errors
    /// A text that names the broken invariant.
    pub fn check(&self) -> Result<(), String> {
        let mut point = self.local_start;
        for (number, segment) in self.segments.iter().enumerate() {
            if segment.start != point {
                return Err(format!(
                    "segment {number} begins after {:?}, not {point:?}",
                    segment.start
                ));
            }
            if segment.last.index < segment.start.index
                || segment.last.next_offset < segment.start.next_offset
            {
                return Err(format!("segment {number} ends before it begins"));
            }
            if (self.next_generation..DIRECT_GENERATIONS_FROM).contains(&segment.generation) {
                return Err(format!("segment {number} is of a generation that was not given yet"));
            }
            if !segment.ended && number + 1 != self.segments.len() {
                return Err(format!("segment {number} is open though it is not the last"));
            }
            point = segment.last;
        }
        if point != self.last {
            return Err(format!("the segments end at {point:?}, the log at {:?}", self.last));
        }
        if !self
            .term_starts
            .windows(2)
            .all(|two| two[0].term < two[1].term && two[0].index < two[1].index)
        {
            return Err("term starts do not rise".to_string());
        }
        let inside = |start: &TermStart| {
            start.index > self.local_start.index && start.index <= self.last.index
        };
        if !self.term_starts.iter().all(inside) {
            return Err("a term start lies outside the log".to_string());
        }
        if self.last.index > self.local_start.index
            && self.term_starts.first().map(|start| start.index)
                != Some(self.local_start.index.next())
        {
            return Err("the term of the first frame is not known".to_string());
        }
        Ok(())
    }

    /// Appends the encoding.
    pub fn encode_into(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&VERSION.to_le_bytes());
        put_point(out, &self.local_start);
        put_u64(out, self.log_start.0);
        put_point(out, &self.last);
        put_u64(out, self.next_generation);
        put_count(out, self.segments.len());
        for segment in &self.segments {
            put_point(out, &segment.start);
            put_u64(out, segment.generation);
            put_u64(out, segment.bytes);
            put_point(out, &segment.last);
            out.extend_from_slice(&segment.greatest_time.0.to_le_bytes());
            out.push(u8::from(segment.ended));
        }
        put_count(out, self.term_starts.len());
        for start in &self.term_starts {
            put_u64(out, start.term.0);
            put_u64(out, start.index.0);
            put_u64(out, start.offset.0);
        }
    }

    /// Decodes a state at the beginning of `bytes`, and removes it from `bytes`.
    ///
    /// # Errors
    /// A text that says what is wrong: too short, another version, a broken invariant.
    pub fn decode(bytes: &mut &[u8]) -> Result<LogState, String> {
        let version = u16::from_le_bytes(take(bytes)?);
        if version != VERSION {
            return Err(format!(
                "log state version {version} is not known; use the dlog that wrote it"
            ));
        }
        let mut state = LogState {
            local_start: take_point(bytes)?,
            log_start: Offset(take_u64(bytes)?),
            last: take_point(bytes)?,
            next_generation: take_u64(bytes)?,
            ..LogState::default()
        };
        for _ in 0..take_count(bytes)? {
            state.segments.push(SegmentState {
                start: take_point(bytes)?,
                generation: take_u64(bytes)?,
                bytes: take_u64(bytes)?,
                last: take_point(bytes)?,
                greatest_time: TimestampMs(i64::from_le_bytes(take(bytes)?)),
                ended: match take::<1>(bytes)? {
                    [0] => false,
                    [1] => true,
                    [other] => return Err(format!("a segment's ended mark is {other}")),
                },
            });
        }
        for _ in 0..take_count(bytes)? {
            let term = Term(take_u64(bytes)?);
            let index = LogIndex(take_u64(bytes)?);
            state.term_starts.push(TermStart { term, index, offset: Offset(take_u64(bytes)?) });
        }
        state.check()?;
        Ok(state)
    }
}

fn put_u64(out: &mut Vec<u8>, value: u64) {
    out.extend_from_slice(&value.to_le_bytes());
}

fn put_count(out: &mut Vec<u8>, count: usize) {
    let count = u32::try_from(count).expect("fewer than 2^32 segments or terms");
    out.extend_from_slice(&count.to_le_bytes());
}

fn put_point(out: &mut Vec<u8>, point: &LogPoint) {
    put_u64(out, point.index.0);
    put_u64(out, point.term.0);
    put_u64(out, point.next_offset.0);
    out.extend_from_slice(&point.crc.to_le_bytes());
}

fn take<const N: usize>(bytes: &mut &[u8]) -> Result<[u8; N], String> {
    let (head, rest) = bytes.split_first_chunk::<N>().ok_or("the log state is too short")?;
    *bytes = rest;
    Ok(*head)
}

fn take_u64(bytes: &mut &[u8]) -> Result<u64, String> {
    Ok(u64::from_le_bytes(take(bytes)?))
}

fn take_count(bytes: &mut &[u8]) -> Result<u32, String> {
    Ok(u32::from_le_bytes(take(bytes)?))
}

fn take_point(bytes: &mut &[u8]) -> Result<LogPoint, String> {
    let point = LogPoint {
        index: LogIndex(take_u64(bytes)?),
        term: Term(take_u64(bytes)?),
        next_offset: Offset(take_u64(bytes)?),
        crc: u32::from_le_bytes(take(bytes)?),
    };
    if point.can_be_followed() { Ok(point) } else { Err(format!("nothing can follow {point:?}")) }
}

#[cfg(test)]
#[path = "log_state_tests.rs"]
mod tests;
