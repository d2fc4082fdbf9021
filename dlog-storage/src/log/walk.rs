//! [`Walk`]: reads the frames of a segment in sequence, with large reads. It checks each frame's
//! own CRC, its index, its offset, and the CRC of the previous frame.

use crate::disk::DiskFile;
use crate::error::StorageError;
use crate::log::index::IndexEntry;
use crate::log::segment::{SEGMENT_HEADER_BYTES, SegmentHeader};
use bytes::Bytes;
use dlog_core::frame::{FRAME_HEADER_BYTES, FrameHeader};
use dlog_core::limits::FRAME_PAYLOAD_BYTES_MAX;
use dlog_core::write::LogPoint;
use dlog_core::{BatchLimits, Frame, FrameKind, LogId, LogIndex, Offset, batch};

/// A position in a segment, and the expected values of the next frame. After an error the walk must
/// not be used again.
pub(crate) struct Walk<'a, F> {
    file: &'a F,
    path: &'a str,
    log: LogId,
    position: u64,
    end: u64,
    index: LogIndex,
    offset: Offset,
    /// CRC of the previous frame.
    crc: u32,
    /// The header that the file must have. It is checked when the first frame is read.
    header: Option<&'a SegmentHeader>,
    chunk: usize,
    /// The size to which a chunk may grow.
    chunk_max: usize,
    buffer: Bytes,
    buffer_at: u64,
    read_bytes: usize,
}

impl<'a, F: DiskFile> Walk<'a, F> {
    /// A walk from the first frame of a segment that begins after `start`, up to `end`. Each read
    /// has about `chunk` bytes.
    pub(crate) fn new(
        file: &'a F,
        path: &'a str,
        log: LogId,
        start: LogPoint,
        end: u64,
        chunk: usize,
    ) -> Walk<'a, F> {
        Walk {
            file,
            path,
            log,
            position: SEGMENT_HEADER_BYTES as u64,
            end,
            index: start.index.next(),
            offset: start.next_offset,
            crc: start.crc,
            header: None,
            chunk,
            chunk_max: chunk,
            buffer: Bytes::new(),
            buffer_at: 0,
            read_bytes: 0,
        }
    }

    /// A walk from the frame of an index entry.
    pub(crate) fn from_entry(
        file: &'a F,
        path: &'a str,
        log: LogId,
        entry: &IndexEntry,
        start: LogPoint,
        end: u64,
        chunk: usize,
    ) -> Walk<'a, F> {
        let mut walk = Walk::new(file, path, log, start, end, chunk);
        walk.position = u64::from(entry.position);
        walk.crc = entry.previous_crc;
        walk.index = entry.index;
        walk.offset = entry.offset;
        walk
    }

    /// Makes each read twice as large as the one before, up to `chunk_max` bytes. Use it if the
    /// walk will probably stop soon.
    pub(crate) fn growing(mut self, chunk_max: usize) -> Walk<'a, F> {
        self.chunk_max = chunk_max.max(self.chunk);
        self
    }

    /// Sets the header that the file must have. A seek into the middle doesn't check it: the chain
    /// of CRCs identifies the frames there.
    pub(crate) fn behind(mut self, header: &'a SegmentHeader) -> Walk<'a, F> {
        self.header = Some(header);
        self
    }

    /// The position of the next frame.
    pub(crate) fn position(&self) -> u64 {
        self.position
    }

    /// The next frame's index.
    pub(crate) fn index(&self) -> LogIndex {
        self.index
    }

    /// The next frame's base offset.
    pub(crate) fn offset(&self) -> Offset {
        self.offset
    }

    /// Bytes read from the file so far. The returned payloads keep at most this much in memory.
    pub(crate) fn read_bytes(&self) -> usize {
        self.read_bytes
    }

    /// The size of the next frame, if the whole frame is already in memory.
    pub(crate) fn next_in_memory(&self) -> Option<usize> {
        let at = usize::try_from(self.position.checked_sub(self.buffer_at)?).ok()?;
        let rest = self.buffer.get(at..)?;
        // A frame begins with its length. If that is damaged, the next read of the frame reports
        // it.
        let bytes = FRAME_HEADER_BYTES + u32::from_le_bytes(*rest.first_chunk()?) as usize;
        (bytes <= rest.len()).then_some(bytes)
    }

    /// The next frame and its position; `None` at the end.
    pub(crate) fn next(&mut self) -> Result<Option<(u64, Frame)>, StorageError> {
        let position = self.position;
        Ok(self
            .step()?
            .map(|(header, at)| (position, header.with_payload(self.payload(&header, at)))))
    }

    /// Does what [`Walk::next`] does, and also checks the frame's batch if `wanted` holds for the
    /// frame.
    pub(crate) fn next_checked(
        &mut self,
        wanted: impl Fn(&Frame) -> bool,
    ) -> Result<Option<(u64, Frame)>, StorageError> {
        let Some((position, frame)) = self.next()? else { return Ok(None) };
        if wanted(&frame) {
            check_batch(&frame).map_err(|detail| self.damaged_batch(position, &frame, detail))?;
        }
        Ok(Some((position, frame)))
    }

    /// The next batch that ends after `from`, checked, with its frame's header and position; `None`
    /// at the end. Most of the time of a read is spent here. So this function creates no [`Frame`],
    /// because a copy would cost as much as a check. It is inlined with all functions that it
    /// calls, so that the header's fields stay in registers.
    #[inline(always)]
    pub(crate) fn next_batch(
        &mut self,
        from: Offset,
    ) -> Result<Option<(u64, FrameHeader, Bytes)>, StorageError> {
        loop {
            let position = self.position;
            let Some((header, at)) = self.step()? else { return Ok(None) };
            if header.kind != FrameKind::Records || header.next_offset() <= from {
                continue;
            }
            let batch = self.payload(&header, at);
            if !batch::is_intact(&batch, header.base_offset, header.record_count) {
                let frame = header.with_payload(batch.clone());
                check_batch(&frame)
                    .map_err(|detail| self.damaged_batch(position, &frame, detail))?;
            }
            return Ok(Some((position, header, batch)));
        }
    }

    /// Moves past the next frame. Returns its header and its position in the buffer.
    #[inline(always)]
    fn step(&mut self) -> Result<Option<(FrameHeader, usize)>, StorageError> {
        if self.position >= self.end {
            return Ok(None);
        }
        let at = self.have(FRAME_HEADER_BYTES)?;
        let header =
            FrameHeader::decode(&self.buffer[at..]).map_err(|e| self.damaged(e.to_string()))?;
        let payload = header.payload_bytes as usize;
        if payload > FRAME_PAYLOAD_BYTES_MAX {
            return Err(
                self.damaged(format!("a frame of {payload} bytes exceeds the maximum size"))
            );
        }
        let bytes = header.encoded_bytes();
        let at = self.have(bytes)?;
        header
            .check(self.log, &self.buffer[at..at + bytes])
            .map_err(|e| self.damaged(e.to_string()))?;
        if (header.index, header.base_offset, header.previous_crc)
            != (self.index, self.offset, self.crc)
        {
            return Err(self.misplaced(header));
        }
        self.position += bytes as u64;
        self.index = header.index.next();
        self.offset = header.next_offset();
        self.crc = header.crc;
        Ok(Some((header, at)))
    }

    #[inline(always)]
    fn payload(&self, header: &FrameHeader, at: usize) -> Bytes {
        self.buffer.slice(at + FRAME_HEADER_BYTES..at + header.encoded_bytes())
    }

    /// The error for an intact frame that isn't the expected one.
    #[cold]
    fn misplaced(&self, found: FrameHeader) -> StorageError {
        if found.index != self.index {
            return self.damaged(format!("found a frame with index {} here", found.index));
        }
        if found.base_offset != self.offset {
            return self
                .damaged(format!("found a frame with base offset {} here", found.base_offset));
        }
        let follows = found.previous_crc;
        let crc = self.crc;
        self.damaged(format!(
            "it follows a frame with CRC {follows:#010x}, the one before has {crc:#010x}"
        ))
    }

    /// Ensures that the buffer has at least `needed` bytes from the current position on. Returns
    /// that position in the buffer.
    #[inline(always)]
    fn have(&mut self, needed: usize) -> Result<usize, StorageError> {
        let left = usize::try_from(self.end - self.position).unwrap_or(usize::MAX);
        if needed > left {
            return Err(self.damaged(format!(
                "a frame of {needed} bytes doesn't fit before the end at byte {}",
                self.end
            )));
        }
        if self.position >= self.buffer_at {
            let at = usize::try_from(self.position - self.buffer_at).unwrap_or(usize::MAX);
            if at <= self.buffer.len() && self.buffer.len() - at >= needed {
                return Ok(at);
            }
        }
        self.read(needed, left)
    }

    /// Reads `needed` bytes or a chunk from the current position, whichever is larger, but at most
    /// `left` bytes.
    fn read(&mut self, needed: usize, left: usize) -> Result<usize, StorageError> {
        let header = if self.position == SEGMENT_HEADER_BYTES as u64 { self.header } else { None };
        let at = header.map_or(0, |_| SEGMENT_HEADER_BYTES);
        let from = self.position - at as u64;
        let bytes = self.file.read_vec(at + needed.max(self.chunk).min(left), from);
        let bytes = bytes.map_err(|e| StorageError::io("read", self.path, e))?;
        if let Some(header) = header {
            header.check(&bytes, self.path)?;
        }
        self.read_bytes += bytes.len();
        self.chunk = self.chunk.saturating_mul(2).min(self.chunk_max);
        if bytes.len() < at + needed {
            return Err(
                self.damaged(format!("the file ends {} bytes early", at + needed - bytes.len()))
            );
        }
        self.buffer = Bytes::from(bytes);
        self.buffer_at = from;
        Ok(at)
    }

    #[cold]
    fn damaged_batch(&self, position: u64, frame: &Frame, detail: String) -> StorageError {
        let index = Some(frame.index);
        let offset = Some(frame.base_offset);
        StorageError::Corrupt { path: self.path.to_string(), position, index, offset, detail }
    }

    /// The error for damage in the next frame.
    #[cold]
    pub(crate) fn damaged(&self, detail: String) -> StorageError {
        StorageError::Corrupt {
            path: self.path.to_string(),
            position: self.position,
            index: Some(self.index),
            offset: Some(self.offset),
            detail,
        }
    }
}

/// Checks the parts of a frame that its own CRC doesn't cover: the batch must be intact and match
/// the frame's header.
pub(crate) fn check_batch(frame: &Frame) -> Result<(), String> {
    if frame.kind != FrameKind::Records {
        return Ok(());
    }
    let header = batch::validate(&frame.payload, BatchLimits::HARD).map_err(|e| e.to_string())?;
    if dlog_core::copy::end_after(frame.base_offset, &header) != Some(frame.next_offset()) {
        let base = header.base_offset;
        let count = header.record_count;
        return Err(format!(
            "the batch says base offset {base} and {count} records, its frame says otherwise"
        ));
    }
    Ok(())
}
