//! Tells the histories of a log apart. A cluster that is started from snapshots of its disks writes
//! other records at the same offsets, and its folder then has the objects of both. After a forced
//! recovery the earlier history's records lie in a gap of the later one, and collide with nothing.

use super::logs::{StoredLog, Unusable, span};
use super::order::{History, HistoryId};
use dlog_core::recovery_gaps::GAP_MIN;
use dlog_core::tier::Point;
use dlog_core::{BatchHeader, FrameKind, Offset, copy};
use dlog_tier::Object;
use std::collections::BTreeSet;
use std::ops::Range;

/// Offsets in a gap, and the objects of the earlier history that has them.
pub struct Filling {
    pub gap: Range<Offset>,
    pub objects: Vec<Object>,
}

/// The gap of a recovery, and the point at which its log was forced.
struct Gap {
    offsets: Range<Offset>,
    after: Point,
}

/// Divides the abandoned objects into those that fill the gaps of the `kept` ones, in the order of
/// their offsets, and the offsets that are left out.
pub async fn fill_gaps(
    log: &StoredLog,
    kept: &[Object],
    mut abandoned: Vec<Object>,
) -> anyhow::Result<(Vec<Filling>, Option<Range<Offset>>)> {
    let mut fillings = Vec::new();
    let mut left_out = Vec::new();
    let mut free = if abandoned.is_empty() { Vec::new() } else { gaps(log, kept).await? };
    while !abandoned.is_empty() {
        let earlier = split_off_abandoned(log, &mut abandoned, &[]).await?.objects;
        let objects = std::mem::replace(&mut abandoned, earlier);
        let (Some(offsets), Some(last)) = (span(&objects), objects.last()) else { continue };
        let Some(at) = free
            .iter()
            .position(|gap| gap.offsets.start < offsets.end && offsets.end <= gap.offsets.end)
        else {
            left_out.push(offsets);
            continue;
        };
        let gap = free.remove(at);
        let is_continued = offsets.start >= gap.offsets.start
            || is_on_the_way(log, &objects, gap.after, last.name.last).await? == Some(true);
        left_out.extend((!is_continued).then_some(offsets.start..gap.offsets.start));
        // It may have been recovered itself, and so have a gap for a still earlier history.
        free.extend(
            gaps(log, &objects)
                .await?
                .into_iter()
                .filter(|inner| inner.offsets.start >= gap.offsets.start),
        );
        // The first records of an emptied partition may have expired, and are then not missing.
        let start =
            if gap.offsets.start == Offset::ZERO { offsets.start } else { gap.offsets.start };
        fillings.push(Filling { gap: start..gap.offsets.end, objects });
    }
    fillings.sort_by_key(|it| (it.gap.start, std::cmp::Reverse(it.gap.end)));
    Ok((fillings, left_out.into_iter().reduce(|a, b| a.start.min(b.start)..a.end.max(b.end))))
}

/// The gaps in a history. Only blocks with that many offsets are read.
async fn gaps(log: &StoredLog, objects: &[Object]) -> anyhow::Result<Vec<Gap>> {
    let is_wide =
        |before: Point, last: Point| last.next_offset.since(before.next_offset) >= GAP_MIN / 2;
    let mut gaps = Vec::<Gap>::new();
    for object in objects.iter().filter(|object| is_wide(object.name.before, object.name.last)) {
        let read = async {
            let mut frames = Vec::new();
            for block in log
                .summary(object)
                .await?
                .blocks
                .iter()
                .filter(|block| is_wide(block.before, block.last))
            {
                frames.extend(
                    block
                        .frames(log.id, &log.get(object, block.bytes.clone()).await?)
                        .map_err(Unusable::from)?,
                );
            }
            Ok(frames)
        };
        let frames =
            read.await.or_else(|error| log.pass_over(object, error).map(|()| Vec::new()))?;
        let is_closer = |payload| {
            BatchHeader::decode(payload).is_ok_and(|header| header.producer_id == copy::CLOSER.0)
        };
        for frame in frames
            .iter()
            .filter(|frame| frame.kind == FrameKind::Records && is_closer(&frame.payload))
        {
            let after = Point {
                index: frame.index.previous(),
                next_offset: frame.base_offset,
                crc: frame.previous_crc,
            };
            match gaps.last_mut().filter(|gap| gap.offsets.end >= frame.base_offset) {
                Some(gap) => gap.offsets.end = gap.offsets.end.max(frame.next_offset()),
                None => gaps.push(Gap { offsets: frame.base_offset..frame.next_offset(), after }),
            }
        }
    }
    Ok(gaps)
}

/// What [`split_off_abandoned`] has removed.
#[derive(Default)]
pub struct Abandoned {
    pub objects: Vec<Object>,
    /// The histories of which each may be the latest; empty if that is known, or one was chosen.
    pub undecided: Vec<History>,
}

/// Removes the objects that only an earlier history has, or one that isn't `chosen`. `objects` is
/// sorted.
pub async fn split_off_abandoned(
    log: &StoredLog,
    objects: &mut Vec<Object>,
    chosen: &[HistoryId],
) -> anyhow::Result<Abandoned> {
    let continued = BTreeSet::from_iter(objects.iter().map(|object| object.name.before));
    let tips = &BTreeSet::from_iter(objects.iter().map(|object| object.name.last)) - &continued;
    let arrival =
        |tip: Point| ancestors(objects, [tip]).iter().map(|object| object.name.arrival).max();
    // Most tips are no history of their own, but the upload of a deposed leader. This one is none
    // of those.
    let Some(first) = tips.iter().copied().max_by_key(|tip| (arrival(*tip), *tip)) else {
        return Ok(Abandoned::default());
    };
    let mut foreign = foreign_tips(log, objects, &tips, first).await?;
    if foreign.is_empty() {
        return Ok(Abandoned::default());
    }
    let choice = tips.iter().copied().find(|tip| chosen.contains(&HistoryId::of(*tip)));
    let history = |tip: Point| History::new(ancestors(objects, [tip]));
    let later = |a: Point, b: &Point| if history(*b).is_later_than(&history(a)) { *b } else { a };
    let latest = choice.unwrap_or_else(|| foreign.iter().fold(first, later));
    if latest != first {
        foreign = foreign_tips(log, objects, &tips, latest).await?;
    }
    let mut undecided = Vec::from_iter(foreign.iter().copied().map(history));
    undecided.retain(|other| choice.is_none() && !history(latest).is_later_than(other));
    if !undecided.is_empty() {
        undecided.push(history(latest));
    }
    let kept = BTreeSet::from_iter(
        ancestors(objects, &tips - &foreign).into_iter().map(|object| object.name),
    );
    Ok(Abandoned {
        objects: objects.extract_if(.., |object| !kept.contains(&object.name)).collect(),
        undecided,
    })
}

/// The tips that belong to another history than `own`.
async fn foreign_tips(
    log: &StoredLog,
    objects: &[Object],
    tips: &BTreeSet<Point>,
    own: Point,
) -> anyhow::Result<BTreeSet<Point>> {
    let mut foreign = BTreeSet::new();
    let mut unknown = Vec::new();
    for tip in tips.iter().copied().filter(|tip| *tip != own) {
        match is_on_the_way(log, objects, tip.min(own), tip.max(own)).await? {
            Some(false) => drop(foreign.insert(tip)),
            None if tip > own => unknown.push(tip),
            _ => {}
        }
    }
    if !foreign.is_empty() {
        // These are older than the own history and still end later.
        foreign.extend(unknown);
    }
    Ok(foreign)
}

/// The objects that lead to these points without a gap, from new to old.
fn ancestors(objects: &[Object], tips: impl IntoIterator<Item = Point>) -> Vec<Object> {
    let mut points = BTreeSet::from_iter(tips);
    let mut found = Vec::new();
    for object in objects.iter().rev() {
        if points.contains(&object.name.last) {
            points.insert(object.name.before);
            found.push(*object);
        }
    }
    found
}

/// Whether the history that ends at `tip` has this point; `None` if no intact object tells.
async fn is_on_the_way(
    log: &StoredLog,
    objects: &[Object],
    point: Point,
    tip: Point,
) -> anyhow::Result<Option<bool>> {
    let has_index =
        |before: Point, last: Point| before.index < point.index && point.index <= last.index;
    for object in ancestors(objects, [tip])
        .iter()
        .filter(|object| has_index(object.name.before, object.name.last))
    {
        let compare = async {
            let summary = log.summary(object).await?;
            let block = summary.blocks.iter().find(|block| has_index(block.before, block.last));
            let block = block.expect("the blocks cover their object");
            let frames = block
                .frames(log.id, &log.get(object, block.bytes.clone()).await?)
                .map_err(Unusable::from)?;
            Ok(frames.iter().any(|frame| Point::after(frame) == point))
        };
        match compare.await {
            Ok(is_same) => return Ok(Some(is_same)),
            Err(error) => log.pass_over(object, error)?,
        }
    }
    Ok(None)
}
