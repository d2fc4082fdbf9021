//! [`Readable`]: a segment on a failing disk. A block that can't be read gives zeros, so it counts
//! as damage, and the frames after it are still found.

use crate::error::lacks_handles;
use crate::{Disk, DiskFile, StorageError};
use std::io::{self, ErrorKind};

const BLOCK_BYTES: u64 = 4096;

pub(super) struct Readable<F> {
    file: F,
    path: String,
}

impl<F> Readable<F> {
    /// The inner error says why the file is lost. The outer one is of a kind that the operator can
    /// mend.
    pub(super) fn open(
        disk: &impl Disk<File = F>,
        path: &str,
    ) -> Result<Result<Self, String>, StorageError> {
        match disk.open(path) {
            Ok(file) => Ok(Ok(Readable { file, path: path.to_owned() })),
            Err(error) if error.kind() == ErrorKind::NotFound => {
                Ok(Err("the file is missing".to_owned()))
            }
            Err(error) if error.kind() == ErrorKind::PermissionDenied || lacks_handles(&error) => {
                Err(StorageError::io("open", path, error))
            }
            Err(error) => Ok(Err(format!("the file can't be opened: {error}"))),
        }
    }
}

impl<F: DiskFile> DiskFile for Readable<F> {
    fn read_at(&self, into: &mut [u8], position: u64) -> io::Result<usize> {
        match self.file.read_at(into, position) {
            Ok(count) => return Ok(count),
            Err(error) => {
                tracing::warn!(
                    path = self.path,
                    position,
                    %error,
                    "a read failed; trying block by block"
                )
            }
        }
        let mut at = position;
        let end = self.len()?.min(position + into.len() as u64);
        while at < end {
            let next = (at + 1).next_multiple_of(BLOCK_BYTES).min(end);
            let block = &mut into[(at - position) as usize..(next - position) as usize];
            if self.file.read_at(block, at).is_err() {
                block.fill(0);
            }
            at = next;
        }
        Ok((at - position) as usize)
    }

    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn write_at(&self, _parts: &[&[u8]], _position: u64) -> io::Result<()> {
        Err(ErrorKind::Unsupported.into())
    }

    fn sync_data(&self) -> io::Result<()> {
        Err(ErrorKind::Unsupported.into())
    }

    fn set_len(&self, _bytes: u64) -> io::Result<()> {
        Err(ErrorKind::Unsupported.into())
    }
}
