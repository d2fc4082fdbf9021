//! Reads one journal file: its groups and its damage.

use super::Damage;
use crate::disk::Disk;
use crate::error::StorageError;
use crate::journal::GroupAt;
use crate::journal::file::{FIRST_GROUP_AT, HeaderRead, generation_of, read_header, read_whole};
use crate::journal::format::{GROUP_ALIGN, GroupKind};
use crate::journal::group::{GroupContext, GroupCopy, damaged_payload, frame_indexes};
use bytes::Bytes;
use dlog_core::write::ReplicaWrite;
use dlog_core::{ClusterId, ShardId};

/// The content of one journal file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JournalReport {
    /// The file's generation.
    pub generation: u64,
    /// The number of intact groups.
    pub groups: u64,
    /// The numbers of the first and the last intact group.
    pub numbers: Option<(u64, u64)>,
    /// The number of frames in these groups.
    pub frames: u64,
    /// The position after the last intact group.
    pub end: u64,
    /// Whether a seal follows the last group, which proves that its sync had returned.
    pub sealed: bool,
    /// The damaged ranges. The rest of a torn group at the end isn't damage.
    pub damage: Vec<Damage>,
}

/// Reads one journal file, `…/shard-<n>/journal/<generation>.journal`; Calls `visit` with each
/// intact group. If `cluster` is `None`, the cluster id in the file's header is used.
///
/// # Errors
/// [`StorageError::Invalid`] if the path isn't such a file's; [`StorageError::Io`]. Damage is not
/// an error.
pub fn journal<D: Disk>(
    disk: &D,
    path: &str,
    shard: ShardId,
    cluster: Option<ClusterId>,
    visit: &mut dyn FnMut(GroupAt, &[ReplicaWrite]),
) -> Result<JournalReport, StorageError> {
    let name = path.rsplit('/').next().unwrap_or(path);
    let Some(generation) = generation_of(name) else {
        return Err(StorageError::Invalid {
            detail: format!("{path} is not named like a journal file"),
        });
    };
    let bytes = read_whole(disk, path)?;
    let groups = 0;
    let numbers = None;
    let frames = 0;
    let end = FIRST_GROUP_AT;
    let mut report = JournalReport {
        generation,
        groups,
        numbers,
        frames,
        end,
        sealed: false,
        damage: Vec::new(),
    };
    let in_header = match read_header(&bytes) {
        HeaderRead::Good(header) => Some(header.cluster),
        HeaderRead::OtherVersion(_) | HeaderRead::Bad => None,
    };
    let Some(cluster) = cluster.or(in_header) else {
        report.damage.push(damage(
            path,
            0,
            FIRST_GROUP_AT,
            "the header is not that of a journal file".to_string(),
        ));
        return Ok(report);
    };
    let context = GroupContext { cluster, shard, generation };
    let mut at = FIRST_GROUP_AT;
    while let Some(copy) = next_group(context, &bytes, at) {
        if copy.header.kind == GroupKind::Seal {
            report.sealed = report.numbers.is_some_and(|(_, last)| last == copy.header.number);
            at = copy.header.position + GROUP_ALIGN;
        } else {
            report.take(path, &bytes, (context, &copy), visit);
            at = copy.end();
        }
    }
    Ok(report)
}

impl JournalReport {
    fn take(
        &mut self,
        path: &str,
        bytes: &Bytes,
        (context, copy): (GroupContext, &GroupCopy),
        visit: &mut dyn FnMut(GroupAt, &[ReplicaWrite]),
    ) {
        let header = copy.header;
        // Groups are contiguous, so a gap before this one is a damaged group that was synced.
        if header.position > self.end {
            let detail =
                format!("there is no intact group here, but group {} follows", header.number);
            self.damage.push(damage(path, self.end, header.position - self.end, detail));
        }
        (self.end, self.sealed) = (copy.end(), false);
        let writes = match copy.writes(bytes) {
            Ok(writes) => writes,
            Err(detail) => {
                return self.damage.push(damage(path, header.position, header.bytes, detail));
            }
        };
        if let Some(bad) = damaged_payload(&writes) {
            let detail = format!(
                "a frame of replica {} (log {}) does not match its checksum",
                bad.replica, bad.log
            );
            let place = damage(path, header.position, header.bytes, detail);
            return self.damage.push(Damage { index: Some(bad.index), ..place });
        }
        let copies = [
            GroupCopy::at_head(context, bytes, header.position),
            GroupCopy::at_tail(context, bytes, header.position + header.bytes),
        ];
        if copies.iter().any(Option::is_none) {
            let detail = format!(
                "one of the two tables of group {} is damaged; the other is good",
                header.number
            );
            self.damage.push(damage(path, header.position, header.bytes, detail));
        }
        self.groups += 1;
        self.frames += frame_indexes(&writes).count() as u64;
        self.numbers =
            Some((self.numbers.map_or(header.number, |(first, _)| first), header.number));
        visit(
            GroupAt {
                generation: header.generation,
                position: header.position,
                bytes: header.bytes,
                number: header.number,
            },
            &writes,
        );
    }
}

/// An intact copy of the header and table of the first group from `at` on: the first copy, or else
/// the one at the group's end. It looks at each block once, since most of a file may be unused.
fn next_group(context: GroupContext, bytes: &Bytes, at: u64) -> Option<GroupCopy> {
    let whole = |copy: &GroupCopy| copy.header.position >= at && copy.end() <= bytes.len() as u64;
    (at + GROUP_ALIGN..=bytes.len() as u64).step_by(GROUP_ALIGN as usize).find_map(|end| {
        let head = GroupCopy::at_head(context, bytes, end - GROUP_ALIGN).filter(whole);
        head.or_else(|| GroupCopy::at_tail(context, bytes, end).filter(whole))
    })
}

fn damage(path: &str, position: u64, bytes: u64, detail: String) -> Damage {
    Damage { path: path.to_string(), position, bytes, index: None, offset: None, detail }
}
