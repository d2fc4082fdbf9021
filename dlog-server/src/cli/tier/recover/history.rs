//! Tells the histories of a log apart. A cluster that is started from snapshots of its disks writes
//! other records at the same offsets, and its folder then has the objects of both.

use super::logs::{StoredLog, Unusable};
use dlog_core::tier::Point;
use dlog_tier::Object;
use std::collections::BTreeSet;

/// Removes the objects that only an earlier history has, and returns them. `objects` is sorted.
pub async fn split_off_abandoned(log: &StoredLog, objects: &mut Vec<Object>) -> anyhow::Result<Vec<Object>> {
    let continued = BTreeSet::from_iter(objects.iter().map(|object| object.name.before));
    let tips = &BTreeSet::from_iter(objects.iter().map(|object| object.name.last)) - &continued;
    let written = |tip: Point| ancestors(objects, [tip]).iter().map(|object| object.name.arrival).max();
    let Some(newest) = tips.iter().copied().max_by_key(|tip| (written(*tip), *tip)) else { return Ok(Vec::new()) };
    let (mut foreign, mut unknown) = (BTreeSet::new(), Vec::new());
    for tip in tips.iter().copied().filter(|tip| *tip != newest) {
        match is_on_the_way(log, objects, tip.min(newest), tip.max(newest)).await? {
            Some(false) => drop(foreign.insert(tip)),
            None if tip > newest => unknown.push(tip),
            _ => {}
        }
    }
    if foreign.is_empty() {
        return Ok(Vec::new());
    }
    // These are older than the newest history and still end later.
    foreign.extend(unknown);
    let kept = BTreeSet::from_iter(ancestors(objects, &tips - &foreign).into_iter().map(|object| object.name));
    Ok(objects.extract_if(.., |object| !kept.contains(&object.name)).collect())
}

/// The objects that lead to these points without a gap, from new to old.
fn ancestors(objects: &[Object], tips: impl IntoIterator<Item = Point>) -> Vec<Object> {
    let (mut points, mut found) = (BTreeSet::from_iter(tips), Vec::new());
    for object in objects.iter().rev() {
        if points.contains(&object.name.last) {
            points.insert(object.name.before);
            found.push(*object);
        }
    }
    found
}

/// Whether the history that ends at `tip` has this point; `None` if no intact object tells.
async fn is_on_the_way(log: &StoredLog, objects: &[Object], point: Point, tip: Point) -> anyhow::Result<Option<bool>> {
    let has_index = |before: Point, last: Point| before.index < point.index && point.index <= last.index;
    for object in ancestors(objects, [tip]).iter().filter(|object| has_index(object.name.before, object.name.last)) {
        let compare = async {
            let summary = log.summary(object).await?;
            let block = summary.blocks.iter().find(|block| has_index(block.before, block.last));
            let block = block.expect("the blocks cover their object");
            let frames = block.frames(log.id, &log.get(object, block.bytes.clone()).await?).map_err(Unusable::from)?;
            Ok(frames.iter().any(|frame| Point::after(frame) == point))
        };
        match compare.await {
            Ok(is_same) => return Ok(Some(is_same)),
            Err(error) => log.pass_over(object, error)?,
        }
    }
    Ok(None)
}
