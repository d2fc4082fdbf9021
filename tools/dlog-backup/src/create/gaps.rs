//! Keeps a topic's gaps true: a run adds those that it leaves, and removes those that it fills.

use super::origin::Origin;
use crate::archive::batches::{BatchWriter, Extent};
use crate::archive::gaps::Gap;
use crate::archive::{Archive, TopicFile};
use crate::missing::Why;
use std::ops::Range;

/// What a run has done to a partition's file.
#[derive(Clone, Copy)]
pub struct Progress {
    /// The offset at which the file ended before.
    pub before: u64,
    /// The offset up to which the partition has been read.
    pub reached: u64,
}

/// Adds the gaps that are certain before the copy. They must be stored before the records, because
/// a run that resumes can't tell what an interrupted one has skipped.
///
/// # Errors
/// If a file of batches can't be read.
pub fn foresee(archive: &Archive, topic: &mut TopicFile, origins: &[Origin]) -> anyhow::Result<()> {
    for (origin, known) in origins.iter().zip(&topic.partitions) {
        let Some(held) = &origin.held else { continue };
        let partition = known.partition;
        if held.local.replica.is_none() {
            let is_saved =
                |node: &String| *node != held.survivor.name && topic.survivors.contains(node);
            let gap = Gap { partition, why: Why::NotHeld, offsets: None };
            if !held.local.nodes.iter().any(is_saved) && !topic.gaps.contains(&gap) {
                topic.gaps.push(gap);
            }
        } else if !in_store(origin, known.next_offset).is_empty() {
            let next = file_end(archive, &topic.name, *known)?;
            add(&mut topic.gaps, partition, Why::InStore, in_store(origin, next));
        }
    }
    Ok(())
}

/// The offset at which a partition's file ends. An interrupted backup may have saved more than
/// `known`.
///
/// # Errors
/// If the file can't be read.
pub fn file_end(archive: &Archive, topic: &str, known: Extent) -> anyhow::Result<u64> {
    let path = archive.partition_path(topic, known.partition);
    let has = if path.exists() {
        tokio::task::block_in_place(|| BatchWriter::open(&path, known))?.has
    } else {
        known
    };
    Ok(has.next_offset)
}

/// The gaps of a partition after a copy from this origin, which has `skipped` damage.
pub fn after_copy(
    mut gaps: Vec<Gap>,
    origin: &Origin,
    progress: Progress,
    skipped: Vec<Range<u64>>,
) -> Vec<Gap> {
    let Some(held) = &origin.held else {
        // A leader knows the true end, so only skipped records can still be missing.
        gaps.retain_mut(|gap| is_passed(gap, progress));
        return gaps;
    };
    let Some(replica) = &held.local.replica else { return gaps };
    gaps.retain_mut(|gap| shrink(gap, progress));
    let partition = origin.replicas.partition;
    let reached = progress.reached;
    let end = origin.end();
    add(&mut gaps, partition, Why::InStore, in_store(origin, progress.before));
    skipped.into_iter().for_each(|offsets| add(&mut gaps, partition, Why::Unreadable, offsets));
    add(&mut gaps, partition, Why::Unreadable, reached.max(origin.start())..end);
    add(&mut gaps, partition, Why::Unconfirmed, reached.max(end)..replica.log_end);
    gaps
}

/// The offsets that `--without-store` skips, for a file that ends at `saved`.
fn in_store(origin: &Origin, saved: u64) -> Range<u64> {
    saved.max(origin.marks.log_start)..origin.start()
}

/// Whether the file had records behind a gap before this run. Backup files are append-only.
fn is_passed(gap: &Gap, progress: Progress) -> bool {
    gap.offsets.as_ref().is_some_and(|offsets| match gap.why {
        Why::InStore => progress.before > offsets.start,
        Why::Unreadable => progress.before > offsets.end,
        Why::OpenTransaction => true,
        _ => false,
    })
}

/// Removes from a gap what a copy from a replica has read. Returns whether anything is left.
fn shrink(gap: &mut Gap, progress: Progress) -> bool {
    let is_passed = is_passed(gap, progress);
    let Some(offsets) = &mut gap.offsets else { return false };
    if !is_passed {
        offsets.start = offsets.start.max(progress.reached);
    }
    offsets.start < offsets.end
}

/// Adds a gap unless it is empty, or widens one of the same cause that it overlaps.
fn add(gaps: &mut Vec<Gap>, partition: u32, why: Why, new: Range<u64>) {
    if new.is_empty() {
        return;
    }
    let same = gaps.iter_mut().filter(|gap| gap.partition == partition && gap.why == why);
    for old in same.filter_map(|gap| gap.offsets.as_mut()) {
        if old.start < new.end && new.start < old.end {
            *old = old.start.min(new.start)..old.end.max(new.end);
            return;
        }
    }
    gaps.push(Gap { partition, why, offsets: Some(new) });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gap_shrinks_unless_the_file_has_passed_it() {
        let left = |why, before, reached| {
            let mut gap = Gap { partition: 0, why, offsets: Some(10..20) };
            if shrink(&mut gap, Progress { before, reached }) { gap.offsets } else { None }
        };
        assert_eq!(left(Why::Unconfirmed, 10, 15), Some(15..20));
        assert_eq!(left(Why::Unreadable, 12, 20), None);
        assert_eq!(left(Why::Unreadable, 25, 30), Some(10..20));
        assert_eq!(left(Why::InStore, 10, 30), None);
        assert_eq!(left(Why::InStore, 25, 30), Some(10..20));
    }
}
