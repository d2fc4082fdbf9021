//! `GroupWeight`: the size of queued writes in the journal, so that a group never exceeds a file.

use super::format::group_bytes;
use dlog_core::Frame;
use dlog_core::frame::FRAME_HEADER_BYTES;
use dlog_core::write::{ReplicaWrite, WriteOp};

/// The most bytes of a write's record in a group's table, without its frames.
const WRITE_BYTES: u64 = 256;
/// The approximate size of an operation without frames.
const OP_BYTES: usize = 64;

/// The size of some writes in the journal. Sizes add up to that of a group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct GroupWeight {
    /// The bytes of the frames with their headers, plus an estimate for all other operations.
    pub bytes: usize,
    /// The number of frames.
    pub frames: u64,
    /// The number of writes.
    pub writes: u64,
}

impl GroupWeight {
    /// The weight of one write.
    pub fn of(write: &ReplicaWrite) -> GroupWeight {
        let one = GroupWeight { writes: 1, ..GroupWeight::default() };
        write.ops.iter().fold(one, |sum, op| match op {
            WriteOp::Append(frames) => {
                let bytes = frames.iter().map(Frame::encoded_bytes).sum::<usize>();
                GroupWeight {
                    bytes: sum.bytes + bytes,
                    frames: sum.frames + frames.len() as u64,
                    ..sum
                }
            }
            // The table has a header and a timestamp for each frame. The timestamp counts as a
            // second header, which is larger.
            WriteOp::Direct { frames, .. } => GroupWeight {
                bytes: sum.bytes + OP_BYTES,
                frames: sum.frames + 2 * frames.len() as u64,
                ..sum
            },
            WriteOp::Configuration { membership, .. } => {
                GroupWeight { bytes: sum.bytes + OP_BYTES + 2 * membership.len(), ..sum }
            }
            _ => GroupWeight { bytes: sum.bytes + OP_BYTES, ..sum },
        })
    }

    /// The sum of both weights.
    pub fn plus(self, other: GroupWeight) -> GroupWeight {
        GroupWeight {
            bytes: self.bytes + other.bytes,
            frames: self.frames + other.frames,
            writes: self.writes + other.writes,
        }
    }

    /// The most bytes of a group with these writes. Its table is written twice.
    pub fn journal_bytes(self) -> u64 {
        group_bytes(
            self.frames * FRAME_HEADER_BYTES as u64 + self.writes * WRITE_BYTES,
            self.bytes as u64,
        )
    }
}

/// Chooses how many of the queued writes form the next group: at least one, and more as long as
/// they have at most `target` bytes and `fits` holds.
pub(crate) fn choose(
    queued: impl Iterator<Item = GroupWeight>,
    target: usize,
    fits: impl Fn(GroupWeight) -> bool,
) -> (usize, GroupWeight) {
    let mut count = 0;
    let mut sum = GroupWeight::default();
    for weight in queued {
        let with = sum.plus(weight);
        if count > 0 && (with.bytes > target || !fits(with)) {
            break;
        }
        (count, sum) = (count + 1, with);
    }
    (count, sum)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::journal::format::GroupKind;
    use crate::journal::format::tests::any_writes;
    use crate::journal::group::{GroupBuilder, GroupContext, GroupPlace};
    use dlog_core::ClusterId;
    use dlog_core::{LogIndex, ShardId};
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn no_group_takes_more_than_its_weight(writes in any_writes()) {
            let mut builder = GroupBuilder::default();
            builder.clear();
            writes.iter().for_each(|write| builder.push(write, LogIndex(1)));
            let weight = writes.iter().map(GroupWeight::of).fold(GroupWeight::default(), GroupWeight::plus);
            prop_assert!(builder.bytes() <= weight.journal_bytes(), "{} of {weight:?}", builder.bytes());
            prop_assert_eq!(weight.writes, writes.len() as u64);
            let context = GroupContext { cluster: ClusterId([1; 16]), shard: ShardId(0), generation: 1 };
            let place = GroupPlace { position: 4096, number: 1, previous_crc: 0 };
            builder.finish(context, place, GroupKind::Group);
            let written: usize = builder.parts(&writes).iter().map(|part| part.len()).sum();
            prop_assert!(written as u64 <= weight.journal_bytes());
        }
    }

    #[test]
    fn many_small_writes_are_cut_into_groups_that_fit() {
        let one = GroupWeight { bytes: 100, frames: 5, writes: 1 };
        let fits = |weight: GroupWeight| weight.journal_bytes() <= 64 << 10;
        let (count, weight) = choose(std::iter::repeat_n(one, 1000), 1 << 20, fits);
        assert!(count < 1000 && fits(weight) && !fits(weight.plus(one)));
        assert_eq!(
            choose(std::iter::repeat_n(one, 1000), 950, fits).0,
            9,
            "the target bounds it too"
        );
        let huge = GroupWeight { bytes: 1 << 20, frames: 1, writes: 1 };
        assert_eq!(choose([huge, one].into_iter(), 950, fits), (1, huge), "at least one is taken");
        assert_eq!(choose(std::iter::empty(), 950, fits).0, 0);
    }
}
