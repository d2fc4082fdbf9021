//! Reads a replica's folder without a checkpoint that says which of its frames belong to the log.

use super::readable::Readable;
use super::{FrameAt, Span, read_header};
use crate::log::segment::{SEGMENT_HEADER_BYTES, SegmentHeader};
use crate::recovery::list;
use crate::{Disk, DiskFile, SegmentName, StorageError};
use dlog_core::frame::{FRAME_HEADER_BYTES, FrameHeader};
use dlog_core::write::LogPoint;
use dlog_core::{Frame, LogId, LogIndex, Offset};
use std::collections::VecDeque;

pub(super) struct SegmentFile {
    name: SegmentName,
    path: String,
    pub(super) header: Option<SegmentHeader>,
    /// Its checksum isn't verified.
    first_frame: Option<FrameHeader>,
}

/// The segments in a folder, by their first indexes. Generations give no order, because directly
/// written segments count theirs separately.
pub(super) fn files<D: Disk>(disk: &D, dir: &str) -> Result<Vec<SegmentFile>, StorageError> {
    let mut files = Vec::new();
    for name in list(disk, dir)?
        .iter()
        .filter_map(|file| SegmentName::parse(file).filter(|it| it.file() == *file))
    {
        let path = format!("{dir}/{}", name.file());
        let file = Readable::open(disk, &path)?.ok();
        let header = file.as_ref().and_then(|file| read_header(file, &path).ok()?.ok());
        let bytes = file
            .and_then(|file| file.read_vec(FRAME_HEADER_BYTES, SEGMENT_HEADER_BYTES as u64).ok());
        let first_frame = bytes.and_then(|bytes| FrameHeader::decode(&bytes).ok());
        files.push(SegmentFile { name, path, header, first_frame });
    }
    files.sort_by_key(|file| {
        (file.name.first_index, file.first_frame.map(|frame| frame.term), file.name.generation)
    });
    Ok(files)
}

/// Shows the log's intact frames, from the segment that holds the offset `from`.
pub(super) fn scan_folder<D: Disk>(
    disk: &D,
    dir: &str,
    log: LogId,
    from: Offset,
    visit: &mut dyn FnMut(FrameAt<'_>),
) -> Result<(), StorageError> {
    let mut files = VecDeque::from(files(disk, dir)?);
    let first = files
        .iter()
        .rposition(|file| file.header.is_some_and(|header| header.start.next_offset < from));
    files.drain(..first.unwrap_or(0));
    let mut shown = LogIndex::ZERO;
    while let Some(SegmentFile { name, path, header, .. }) = files.pop_front() {
        let Ok(file) = Readable::open(disk, &path)? else { continue };
        let start = header
            .map_or(LogPoint { index: name.first_index.previous(), ..LogPoint::default() }, |it| {
                it.start
            });
        let end =
            file.len().map_err(|error| StorageError::io("read the length of", &path, error))?;
        let mut has_ended = false;
        Span { log, start, end, last: LogIndex::MAX }.scan(
            &file,
            &path,
            &mut Vec::new(),
            &mut |at| {
                if !has_ended && at.frame.index > shown {
                    has_ended = is_replaced(at.frame, shown, &mut files);
                    if !has_ended {
                        shown = at.frame.index;
                        visit(at);
                    }
                }
            },
        )?;
    }
    Ok(())
}

/// Whether the log goes on in one of the `later` files, instead of with this frame. A truncation
/// leaves its frames in their file, and begins a segment at their indexes.
fn is_replaced(frame: &Frame, shown: LogIndex, later: &mut VecDeque<SegmentFile>) -> bool {
    if later.front().is_none_or(|file| file.name.first_index > frame.index) {
        return false;
    }
    // A power loss can bring back a file that a truncation has removed. It follows another frame.
    later.retain(|it| {
        it.name.first_index != frame.index
            || it.header.is_none_or(|it| it.start.crc == frame.previous_crc)
    });
    let mut begun =
        later.iter().filter(|file| (shown.next()..=frame.index).contains(&file.name.first_index));
    // A direct write that failed leaves a file with the same frame.
    begun.any(|file| file.first_frame != Some(frame.header()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::SimDisk;
    use crate::log::log_state::DIRECT_GENERATIONS_FROM as DIRECT;
    use crate::log::segment::write_frames;
    use crate::testing::{FrameMaker, IDENTITY};
    use dlog_core::Term;
    use std::ops::Range;

    /// Twelve frames. From the fifth on, they have this term.
    fn history(term: u64) -> Vec<Frame> {
        let mut maker = FrameMaker::new(LogPoint::default());
        Vec::from_iter((0..12).map(|number| {
            maker.term = Term(if number < 4 { 1 } else { term });
            maker.filled(10_000)
        }))
    }

    /// Each segment is a generation, the term of its history, and its frames.
    fn folder(segments: &[(u64, u64, Range<usize>)]) -> SimDisk {
        let disk = SimDisk::with_seed(1);
        disk.create_dir("log").expect("created");
        for (generation, term, part) in segments.iter().cloned() {
            let frames = history(term);
            let start = frames[..part.start].last().map(Frame::point).unwrap_or_default();
            let path = format!(
                "log/{}",
                SegmentName { first_index: start.index.next(), generation }.file()
            );
            let header = SegmentHeader { identity: IDENTITY, generation, start };
            write_frames(&disk.create(&path).expect("new"), &path, &header, frames[part].iter(), 0)
                .expect("written");
        }
        disk
    }

    fn found(disk: &SimDisk) -> Vec<LogPoint> {
        let mut found = Vec::new();
        scan_folder(disk, "log", IDENTITY.log, Offset::ZERO, &mut |at| {
            found.push(at.frame.point())
        })
        .expect("read");
        found
    }

    #[test]
    fn segments_of_both_kinds_give_the_log() {
        for (case, segments) in [
            (
                "in turn",
                &[(1, 2, 0..2), (DIRECT, 2, 2..5), (2, 2, 5..9), (DIRECT + 1, 2, 9..12)][..],
            ),
            ("a truncated direct one", &[(DIRECT, 1, 0..7), (1, 2, 4..12)]),
            ("a truncated ordinary one", &[(1, 3, 0..7), (DIRECT, 2, 4..12)]),
            ("a removed one is back", &[(1, 1, 0..7), (DIRECT, 1, 7..10), (2, 2, 4..12)]),
            ("at the same index", &[(1, 1, 0..4), (DIRECT, 1, 4..10), (2, 2, 4..12)]),
            ("a failed direct write", &[(1, 2, 0..12), (DIRECT, 2, 5..7)]),
        ] {
            assert_eq!(
                found(&folder(segments)),
                Vec::from_iter(history(2).iter().map(Frame::point)),
                "{case}"
            );
        }
    }

    #[test]
    fn an_unreadable_sector_costs_one_frame() {
        let disk = folder(&[(1, 2, 0..6), (2, 2, 6..12)]);
        disk.make_unreadable(&files(&disk, "log").expect("listed")[0].path, 25_000);
        assert!(
            found(&disk).iter().map(|point| point.index.0).eq((1..=12).filter(|index| *index != 3))
        );
    }
}
