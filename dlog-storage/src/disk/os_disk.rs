//! [`OsDisk`]: the operating system's files below one folder. No other file of this crate uses
//! `std::fs`.

use crate::disk::bounded_disk::BoundedDisk;
use crate::disk::{Disk, DiskFile};
use dlog_core::{Inodes, TimestampMs};
use smallvec::SmallVec;
use std::fs::{self, File, OpenOptions};
use std::io::{self, IoSlice};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// Where a node's journals are.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Place {
    #[default]
    DataDir,
    /// An absolute path.
    Folder(String),
}

/// The most parts per `pwritev`. Linux refuses calls with more than 1024.
const PARTS_PER_CALL_MAX: usize = 1024;
/// The most threads of [`Disk::sync_each`].
const SYNCS_AT_ONCE_MAX: usize = 16;
/// While this folder exists, [`Disk::remove_gently`] moves large files into it. Whoever creates the
/// folder must empty it.
pub const TRASH: &str = "trash";
/// A file of more bytes than this is large.
pub const TRASH_ABOVE_BYTES: u64 = 1 << 20;
/// A file's name in the trash is its former path, with this in place of each `/`.
pub const TRASH_SEPARATOR: &str = "+";

/// The files below one folder of the operating system. The number of open files is bounded.
pub type OsDisk = BoundedDisk<OsFolder>;

/// The files below one folder of the operating system. Clones share only the folder's path.
#[derive(Clone, Debug)]
pub struct OsFolder {
    root: Arc<PathBuf>,
    /// The folder that has `shard-N/journal`, if it is another one.
    journals: Option<Arc<PathBuf>>,
}

/// An open file of the operating system.
#[derive(Debug)]
pub struct OsFile {
    file: File,
}

impl OsDisk {
    /// The files below `root`, which is created if it is missing. The number of open files isn't
    /// bounded.
    ///
    /// # Errors
    /// The system's error if the folder can't be created.
    pub fn new(root: impl AsRef<Path>) -> io::Result<OsDisk> {
        OsDisk::bounded(root, usize::MAX)
    }

    /// Does what [`OsDisk::new`] does, but keeps at most `open_max` files open.
    ///
    /// # Errors
    /// The system's error if the folder can't be created.
    pub fn bounded(root: impl AsRef<Path>, open_max: usize) -> io::Result<OsDisk> {
        fs::create_dir_all(root.as_ref())?;
        Ok(BoundedDisk::over(OsFolder::at(root), open_max))
    }

    /// The same disk with its journals in this place. No file may be open yet.
    pub fn with_journals(self, place: &Place) -> OsDisk {
        let journals =
            if let Place::Folder(path) = place { Some(Arc::new(path.into())) } else { None };
        BoundedDisk::over(OsFolder { journals, ..self.inner().clone() }, self.open_max())
    }

    /// The journals' folder, unless they are below the root.
    pub fn journal_dir(&self) -> Option<&Path> {
        self.inner().journals.as_deref().map(PathBuf::as_path)
    }

    /// The folder that paths are relative to.
    pub fn root(&self) -> &Path {
        &self.inner().root
    }
}

impl OsFolder {
    /// The files below `root`, which needn't exist.
    pub fn at(root: impl AsRef<Path>) -> OsFolder {
        OsFolder { root: Arc::new(root.as_ref().to_owned()), journals: None }
    }

    /// An empty path is the root itself. Absolute paths and `..` are errors, because they would
    /// leave the root.
    fn path(&self, relative: &str) -> io::Result<PathBuf> {
        if relative.starts_with('/') || relative.split('/').any(|part| part == "..") {
            return Err(io::Error::new(
                io::ErrorKind::InvalidInput,
                format!("path {relative} leaves the folder"),
            ));
        }
        let is_journal =
            || relative.starts_with("shard-") && relative.split('/').nth(1) == Some("journal");
        match &self.journals {
            Some(journals) if is_journal() => Ok(journals.join(relative)),
            _ => Ok(self.root.join(relative)),
        }
    }
}

impl Disk for OsFolder {
    type File = OsFile;

    fn open(&self, path: &str) -> io::Result<OsFile> {
        let file = match OpenOptions::new().read(true).write(true).open(self.path(path)?) {
            // A file system turns read-only after an error, and its records must still be saved.
            Err(error) if error.kind() == io::ErrorKind::ReadOnlyFilesystem => {
                File::open(self.path(path)?)
            }
            opened => opened,
        }?;
        Ok(OsFile { file })
    }

    fn create(&self, path: &str) -> io::Result<OsFile> {
        let file =
            OpenOptions::new().read(true).write(true).create_new(true).open(self.path(path)?)?;
        Ok(OsFile { file })
    }

    fn create_dir(&self, path: &str) -> io::Result<()> {
        fs::create_dir_all(self.path(path)?)
    }

    fn list(&self, path: &str) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(self.path(path)?)? {
            let name = entry?.file_name().into_string();
            names.push(name.map_err(|name| {
                let what = format!(
                    "the name {} is not UTF-8, so it is not ours: move it away",
                    name.display()
                );
                io::Error::new(io::ErrorKind::InvalidData, what)
            })?);
        }
        names.sort();
        Ok(names)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        fs::rename(self.path(from)?, self.path(to)?)
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        fs::remove_file(self.path(path)?)
    }

    fn remove_gently(&self, path: &str) -> io::Result<()> {
        let from = self.path(path)?;
        let to = self.root.join(TRASH).join(path.replace('/', TRASH_SEPARATOR));
        let found = fs::symlink_metadata(&from)?;
        // The move fails without a trash, across file systems, and on a full disk.
        let moved =
            found.is_file() && found.len() > TRASH_ABOVE_BYTES && fs::rename(&from, to).is_ok();
        if moved { Ok(()) } else { fs::remove_file(from) }
    }

    fn remove_dir(&self, path: &str) -> io::Result<()> {
        fs::remove_dir(self.path(path)?)
    }

    fn sync_dir(&self, path: &str) -> io::Result<()> {
        File::open(self.path(path)?)?.sync_all()
    }

    fn sync_each<T: Sync, E: Send>(
        &self,
        items: &[T],
        sync: impl Fn(&T) -> Result<(), E> + Sync,
    ) -> Result<(), E> {
        let next = AtomicUsize::new(0);
        let work = || {
            std::iter::from_fn(|| items.get(next.fetch_add(1, Ordering::Relaxed)))
                .try_for_each(&sync)
        };
        std::thread::scope(|scope| {
            // If the system has no threads left, this one does more of the work.
            let spawn = |_| std::thread::Builder::new().spawn_scoped(scope, work).ok();
            let helpers = Vec::from_iter((1..items.len().min(SYNCS_AT_ONCE_MAX)).map_while(spawn));
            work()?;
            helpers.into_iter().try_for_each(|helper| helper.join().expect("a sync doesn't panic"))
        })
    }

    fn free_bytes(&self) -> io::Result<u64> {
        let space = rustix::fs::statvfs(self.root.as_path())?;
        Ok(space.f_bavail.saturating_mul(space.f_frsize))
    }

    fn inodes(&self) -> io::Result<Option<Inodes>> {
        let space = rustix::fs::statvfs(self.root.as_path())?;
        Ok(Inodes::of(space.f_favail, space.f_files))
    }

    /// It asks only for the inode's number: once a file's time is read, its next sync costs more.
    #[cfg(target_os = "linux")]
    fn is_named(&self, file: &OsFile, path: &str) -> io::Result<bool> {
        use rustix::fs::{AtFlags, CWD, StatxFlags, statx};
        use rustix::io::Errno;
        let named = match statx(CWD, self.path(path)?, AtFlags::empty(), StatxFlags::INO) {
            Err(Errno::NOENT) => return Ok(false),
            Err(Errno::NOSYS) => return Ok(true),
            named => named?,
        };
        Ok(statx(&file.file, "", AtFlags::EMPTY_PATH, StatxFlags::INO)?.stx_ino == named.stx_ino)
    }

    fn now(&self) -> TimestampMs {
        milliseconds(SystemTime::now())
    }

    fn modified(&self, path: &str) -> io::Result<TimestampMs> {
        fs::metadata(self.path(path)?)?.modified().map(milliseconds)
    }

    fn set_modified(&self, path: &str, at: TimestampMs) -> io::Result<()> {
        let since = Duration::from_millis(at.0.try_into().unwrap_or(0));
        let at = UNIX_EPOCH.checked_add(since).ok_or(io::ErrorKind::InvalidInput)?;
        File::open(self.path(path)?)?.set_modified(at)
    }
}

/// Converts a time. Times before 1970 become 1970.
fn milliseconds(time: SystemTime) -> TimestampMs {
    let since = time.duration_since(UNIX_EPOCH).unwrap_or_default();
    TimestampMs(since.as_millis().try_into().unwrap_or(i64::MAX))
}

impl DiskFile for OsFile {
    fn read_at(&self, into: &mut [u8], position: u64) -> io::Result<usize> {
        let mut done = 0;
        while done < into.len() {
            match self.file.read_at(&mut into[done..], position + done as u64) {
                Ok(0) => break,
                Ok(count) => done += count,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(done)
    }

    fn read_vec(&self, bytes: usize, position: u64) -> io::Result<Vec<u8>> {
        let mut into = Vec::with_capacity(bytes);
        while into.len() < bytes {
            let at = position + into.len() as u64;
            match rustix::io::pread(&self.file, rustix::buffer::spare_capacity(&mut into), at) {
                Ok(0) => break,
                Ok(_) | Err(rustix::io::Errno::INTR) => {}
                Err(error) => return Err(error.into()),
            }
        }
        // The buffer's capacity may be larger than requested.
        into.truncate(bytes);
        Ok(into)
    }

    fn write_at(&self, parts: &[&[u8]], position: u64) -> io::Result<()> {
        let mut position = position;
        for chunk in parts.chunks(PARTS_PER_CALL_MAX) {
            let mut slices: SmallVec<IoSlice<'_>, 8> =
                chunk.iter().map(|part| IoSlice::new(part)).collect();
            let mut rest = slices.as_mut_slice();
            IoSlice::advance_slices(&mut rest, 0);
            while !rest.is_empty() {
                match rustix::io::pwritev(&self.file, rest, position) {
                    Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                    Ok(count) => {
                        position += count as u64;
                        IoSlice::advance_slices(&mut rest, count);
                    }
                    Err(rustix::io::Errno::INTR) => {}
                    Err(error) => return Err(error.into()),
                }
            }
        }
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        self.file.sync_data()
    }

    #[cfg(target_os = "linux")]
    fn evict(&self, bytes: std::ops::Range<u64>) {
        // To the system, a length of 0 means the rest of the file.
        if let length @ Some(_) = std::num::NonZero::new(bytes.end.saturating_sub(bytes.start)) {
            // It is only advice, which a file system may refuse.
            let _ =
                rustix::fs::fadvise(&self.file, bytes.start, length, rustix::fs::Advice::DontNeed);
        }
    }

    fn set_len(&self, bytes: u64) -> io::Result<()> {
        self.file.set_len(bytes)
    }

    #[cfg(target_os = "linux")]
    fn allocate(&self, bytes: u64) -> io::Result<()> {
        let flags = rustix::fs::FallocateFlags::empty();
        match rustix::io::retry_on_intr(|| rustix::fs::fallocate(&self.file, flags, 0, bytes)) {
            Err(rustix::io::Errno::OPNOTSUPP) => Err(io::ErrorKind::Unsupported.into()),
            done => Ok(done?),
        }
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keeps_the_promises_of_a_disk() {
        let folder = tempfile::tempdir().expect("a folder for the test");
        crate::disk::disk_conformance::check(
            &OsDisk::new(folder.path()).expect("the folder is there"),
        );
    }

    #[test]
    fn syncs_run_at_the_same_time_and_each_failure_counts() {
        let folder = tempfile::tempdir().expect("a folder for the test");
        let (disk, all) =
            (OsDisk::new(folder.path()).expect("the folder is there"), std::sync::Barrier::new(4));
        for failing in 0..4 {
            let synced = disk.sync_each(&[0, 1, 2, 3], |number| {
                all.wait();
                if *number == failing { Err(failing) } else { Ok(()) }
            });
            assert_eq!(synced, Err(failing));
        }
    }

    #[test]
    fn a_path_stays_below_the_root() {
        let folder = tempfile::tempdir().expect("a folder for the test");
        let disk = OsDisk::new(folder.path()).expect("the folder is there");
        for path in ["/etc/x", "../x", "a/../../x"] {
            assert_eq!(
                disk.create(path).err().expect("leaves the root").kind(),
                io::ErrorKind::InvalidInput
            );
        }
    }

    #[test]
    fn more_parts_than_one_call_takes() {
        let folder = tempfile::tempdir().expect("a folder for the test");
        let disk = OsDisk::new(folder.path()).expect("the folder is there");
        let file = disk.create("parts").expect("created");
        let bytes: Vec<[u8; 2]> = (0..3000u16).map(u16::to_le_bytes).collect();
        let parts: Vec<&[u8]> = bytes.iter().map(|part| part.as_slice()).collect();
        file.write_at(&parts, 7).expect("written");
        let mut back = vec![0u8; 6007];
        assert_eq!(file.read_at(&mut back, 0).expect("read"), 6007);
        assert_eq!(&back[7..], bytes.concat());
    }
}
