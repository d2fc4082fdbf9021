//! [`Stamp`]: the file by which a data directory and its journals' folder name each other. Its
//! bytes are described in docs/developers/format.md.

use super::Place;
use crate::disk::whole_file::{self, take};
use crate::log::quarantine::remove_if_there;
use crate::recovery::sync_up;
use crate::{Disk, StorageError};
use dlog_core::{Boot, DirectoryId};

/// A stamp's two copies. The second is changed first, and is read only if the first is lost.
type Names = [&'static str; 2];
pub(super) const IN_DATA: Names = ["journal-dir", "journal-dir.spare"];
pub(super) const IN_JOURNALS: Names = ["data-dir", "data-dir.spare"];
const MAGIC: &[u8; 8] = b"DLOGJDR\0";
const VERSION: u32 = 1;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Stamp {
    pub(super) directory: DirectoryId,
    /// They differ only while a start replaces the first by the second.
    pub(super) boots: [Boot; 2],
    /// Where the journals are; in their own stamp, the data directory.
    pub(super) other: Place,
    /// Where a move may have left journal files that don't count.
    pub(super) leftover: Option<Place>,
}

impl Stamp {
    pub(super) fn exists(disk: &impl Disk, names: Names) -> bool {
        names.iter().any(|name| disk.modified(name).is_ok())
    }

    pub(super) fn load(disk: &impl Disk, names: Names) -> Result<Option<Stamp>, StorageError> {
        let read = |name| {
            let stamp = whole_file::read(disk, name)?.map(|bytes| Stamp::decode(&bytes));
            stamp.transpose().map_err(|why| StorageError::corrupt(name, 0, why))
        };
        match names.map(read) {
            [Ok(Some(stamp)), _] | [_, Ok(Some(stamp))] => Ok(Some(stamp)),
            [first, second] => first.and(second),
        }
    }

    pub(super) fn save(&self, disk: &impl Disk, names: Names) -> Result<(), StorageError> {
        names.iter().rev().try_for_each(|name| whole_file::replace(disk, "", name, &self.encode()))
    }

    pub(super) fn remove(disk: &impl Disk, names: Names) -> Result<(), StorageError> {
        names
            .iter()
            .rev()
            .try_for_each(|name| remove_if_there(disk, name).and_then(|()| sync_up(disk, "")))
    }

    fn encode(&self) -> Vec<u8> {
        let mut bytes = [&MAGIC[..], &VERSION.to_le_bytes(), &self.directory.0].concat();
        bytes.extend(
            self.boots
                .iter()
                .flat_map(|boot| [boot.number, boot.random])
                .flat_map(u64::to_le_bytes),
        );
        for place in [&self.other].into_iter().chain(&self.leftover) {
            if let Place::Folder(path) = place {
                bytes.extend(path.bytes());
            }
            bytes.push(0);
        }
        whole_file::seal(bytes)
    }

    fn decode(bytes: &[u8]) -> Result<Stamp, String> {
        let mut rest = &whole_file::open(bytes, MAGIC, VERSION)?[12..];
        let directory = DirectoryId(take(&mut rest)?);
        let mut next = || take(&mut rest).map(u64::from_le_bytes);
        let boots =
            [Boot { number: next()?, random: next()? }, Boot { number: next()?, random: next()? }];
        let paths = str::from_utf8(rest).map_err(|_| "a path is not UTF-8")?.split_terminator('\0');
        let mut places = paths.map(|path| {
            if path.is_empty() { Place::DataDir } else { Place::Folder(path.to_owned()) }
        });
        Ok(Stamp {
            directory,
            boots,
            other: places.next().ok_or("it names no folder")?,
            leftover: places.next(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn golden_bytes() {
        let boots = [Boot { number: 1, random: 2 }, Boot { number: 3, random: 4 }];
        let stamp = Stamp {
            directory: DirectoryId([b'd'; 16]),
            boots,
            other: Place::Folder("/j".into()),
            leftover: Some(Place::DataDir),
        };
        let numbers = [1u64, 2, 3, 4].map(u64::to_le_bytes).concat();
        let bytes = whole_file::seal(
            [&b"DLOGJDR\0\x01\0\0\0dddddddddddddddd"[..], &numbers, b"/j\0\0"].concat(),
        );
        assert_eq!((stamp.encode(), Stamp::decode(&bytes)), (bytes, Ok(stamp)));
    }
}
