//! The problems of this node's disks.

use crate::state::context::NodeContext;
use dlog_core::limits::{JOURNAL_FILE_BYTES, JOURNAL_FILES_MAX};
use dlog_core::{Inodes, Space};
use dlog_metrics::process;
use dlog_protocol::v1::NodeTrouble;
use std::time::Duration;

/// A disk is nearly full while less than this many reserves are free. So an operator has time to
/// act before records are refused.
const RESERVES_NEARLY_FULL: u64 = 3;
/// A disk whose usual sync takes this long is slow. A good one takes some milliseconds at most, and
/// every ack waits for the syncs of a majority.
const SLOW_SYNC: Duration = Duration::from_millis(200);

pub(super) fn issues(context: &NodeContext) -> impl Iterator<Item = NodeTrouble> {
    [
        disk(context).or_else(|| nearly_full(context)),
        journal_disk(context),
        slow_disk(context),
        saturated(context),
    ]
    .into_iter()
    .flatten()
}

/// The worst disk problem of all shards, which use the same disk.
fn disk(context: &NodeContext) -> Option<NodeTrouble> {
    let health_issues = context
        .shards
        .iter()
        .filter_map(|shard| Some((shard.disk_health.state(), shard.disk_health.issue()?)));
    let (_, worst) = health_issues.max_by_key(|(state, _)| (state.stuck, state.space.level))?;
    Some(NodeTrouble {
        code: worst.code.into(),
        subject: context.config.name.clone(),
        detail: worst.detail,
        next: worst.next.into(),
        warning: false,
    })
}

/// The disk's free space now. The shards publish theirs only when its level changes.
pub fn space(context: &NodeContext) -> Option<Space> {
    let reserve_bytes = context.shards.first()?.disk_health.state().space.reserve_bytes;
    let (free_bytes, _) = process::disk(&context.config.data_dir)?;
    let inodes = dlog_node_runtime::base::limits::inodes(&context.config.data_dir)
        .filter(Inodes::are_scarce);
    Some(Space { free_bytes, reserve_bytes, inodes, ..Space::default() })
}

/// The warning for a disk that is nearly full. Call it only if the disk has no other problem.
fn nearly_full(context: &NodeContext) -> Option<NodeTrouble> {
    let space = space(context)?;
    is_nearly_full(space).then(|| NodeTrouble {
        code: "disk_nearly_full".into(),
        subject: context.config.name.clone(),
        detail: format!("its disk is nearly full: {space}; a full disk accepts no more records"),
        next: "free some space on that disk, shorten retention or delete topics before it is full"
            .into(),
        warning: true,
    })
}

fn is_nearly_full(space: Space) -> bool {
    space.free_bytes < space.reserve_bytes.saturating_mul(RESERVES_NEARLY_FULL)
        || space.inodes.is_some()
}

/// The warning for a journal disk on which the journals can't grow to their bound.
fn journal_disk(context: &NodeContext) -> Option<NodeTrouble> {
    let dir = context.config.journal_dir.as_ref()?;
    let (free, _) = process::disk(dir)?;
    let files = context.shards.iter().map(|shard| shard.sync_times.sizes().journal_files);
    // A start needs one more.
    let wanted = files
        .map(|files| (JOURNAL_FILES_MAX + 1).saturating_sub(files) as u64 * JOURNAL_FILE_BYTES)
        .sum::<u64>();
    (free < wanted).then(|| NodeTrouble {
        code: "journal_disk_full".into(),
        subject: context.config.name.clone(),
        detail: format!(
            "{} has {} MiB free, and the journal may need {} MiB more; without them, writes wait \
             and a start may fail",
            dir.display(),
            free >> 20,
            wanted >> 20
        ),
        next: "enlarge that volume to 1 GiB for each shard, or remove what else is on it; never \
               remove journal files"
            .into(),
        warning: free >= JOURNAL_FILE_BYTES,
    })
}

fn slow_disk(context: &NodeContext) -> Option<NodeTrouble> {
    let usual = context.shards.iter().filter_map(|shard| shard.sync_times.recent_median()).max()?;
    (usual >= SLOW_SYNC).then(|| NodeTrouble {
        code: "disk_slow".into(),
        subject: context.config.name.clone(),
        detail: format!(
            "recent syncs of its journal typically take {} ms, which may delay acks",
            usual.as_millis()
        ),
        next: "check what else uses that disk; dlog bench disk --dir DIR measures its speed".into(),
        warning: true,
    })
}

fn saturated(context: &NodeContext) -> Option<NodeTrouble> {
    let mut loads = context.shards.iter().map(|shard| shard.disk_health.load());
    let mb_per_second = loads.clone().map(|load| load.bytes_per_second).sum::<f64>() / 1e6;
    let journal = if context.config.journal_dir.is_none() {
        ", give the journal its own disk (--journal-dir)"
    } else {
        ""
    };
    loads.any(|load| load.is_the_limit()).then(|| NodeTrouble {
        code: "disk_saturated".into(),
        subject: context.config.name.clone(),
        detail: format!(
            "its disk's throughput is the limit at {mb_per_second:.1} MB/s of records, so acks are \
             delayed"
        ),
        next: format!(
            "turn on compression in the producers{journal}, or use a larger volume with more \
             throughput and IOPS"
        ),
        warning: true,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_is_nearly_full_by_its_reserve() {
        let of =
            |free_bytes, reserve_bytes| Space { free_bytes, reserve_bytes, ..Space::default() };
        assert!(is_nearly_full(of(299, 100)) && !is_nearly_full(of(300, 100)));
        assert!(!is_nearly_full(of(0, 0)), "nothing is kept in reserve: it may be used up");
    }
}
