//! `--with-unconfirmed`. Another replica may have other records at those offsets, and backup files
//! are append-only. So a file has the unconfirmed records of one survivor at most, and ends with
//! them.

use super::origin::Origin;
use crate::archive::{TopicFile, Unconfirmed};
use anyhow::ensure;

/// Decides which partitions are read beyond their last known commit, and notes that in the topic.
///
/// # Errors
/// If an origin has committed records where a file has unconfirmed ones.
pub fn plan(topic: &mut TopicFile, origins: &mut [Origin]) -> anyhow::Result<()> {
    for (origin, known) in origins.iter_mut().zip(&topic.partitions) {
        let end = origin.end();
        if let Some(Unconfirmed { node, from }) = topic.unconfirmed.get(&known.partition) {
            ensure!(
                end <= *from,
                "the backup of {} has unconfirmed records of {node} from offset {from} on, and \
                 others may be committed there; use another directory, and give --with-unconfirmed \
                 only after all survivors are saved",
                origin.name()
            );
        }
        let Some(held) = origin.held.as_mut().filter(|held| held.survivor.with_unconfirmed) else {
            continue;
        };
        let node = held.survivor.name.clone();
        let from = end.max(known.next_offset);
        let has_more = held.local.replica.as_ref().is_some_and(|replica| replica.log_end > from);
        if has_more
            && topic.unconfirmed.entry(known.partition).or_insert(Unconfirmed { node, from }).node
                == held.survivor.name
        {
            held.with_unconfirmed = true;
            // The markers of open transactions may be among those records.
            origin.set_end(
                origin.open_transactions().iter().map(|open| open.first_offset).fold(end, u64::min),
            );
        }
    }
    Ok(())
}
