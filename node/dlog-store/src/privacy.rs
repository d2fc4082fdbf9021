//! Keeps a machine's other users out of the folders that hold records.
//!
//! The group keeps its rights: Kubernetes gives a volume to a group, and so do machines that share
//! a store.

use rustix::fs::Mode;
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;

/// The modes of new files and folders, before the umask.
pub(crate) const FILE_MODE: u32 = 0o660;
pub(crate) const FOLDER_MODE: u32 = 0o770;
const OTHERS: u32 = 0o007;
/// Marks a folder that is meant for all users, such as `/tmp`.
const STICKY: u32 = 0o1000;

/// Closes all that this process creates from now on, also through libraries.
pub fn close_new_files() {
    let before = rustix::process::umask(Mode::RWXG | Mode::RWXO);
    rustix::process::umask(before | Mode::RWXO);
}

/// Closes a folder that is dlog's alone. If it has another owner, this closes the entries in it.
///
/// # Errors
/// If the folder can't be listed, or an entry of this user can't be closed.
pub fn close_folder(dir: &Path) -> io::Result<()> {
    if close(dir)? {
        return Ok(());
    }
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        if !entry.file_type()?.is_symlink() {
            close(&entry.path())?;
        }
    }
    Ok(())
}

/// Takes other users' rights from a file or folder of this user. Returns whether it is closed.
pub(crate) fn close(path: &Path) -> io::Result<bool> {
    let found = path.metadata()?;
    if found.mode() & OTHERS == 0 {
        return Ok(true);
    }
    if found.uid() != rustix::process::geteuid().as_raw() || found.mode() & STICKY != 0 {
        return Ok(false);
    }
    fs::set_permissions(path, Permissions::from_mode(found.mode() & !OTHERS))?;
    Ok(true)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The modes of a folder and of a file in it, after the folder was closed.
    fn modes_after(folder_mode: u32) -> [u32; 2] {
        let dir = tempfile::tempdir().expect("a folder");
        let file = dir.path().join("records");
        fs::write(&file, "secret").expect("a file");
        for (path, mode) in [(dir.path(), folder_mode), (&*file, 0o664)] {
            fs::set_permissions(path, Permissions::from_mode(mode)).expect("a mode");
        }
        close_folder(dir.path()).expect("it is closed");
        [dir.path(), &file].map(|path| path.metadata().expect("it exists").mode() & 0o7777)
    }

    #[test]
    fn the_group_keeps_its_rights() {
        assert_eq!(modes_after(0o755), [0o750, 0o664]);
        assert_eq!(modes_after(0o2777), [0o2770, 0o664]);
    }

    #[test]
    fn in_a_folder_of_all_users_the_entries_are_closed() {
        assert_eq!(modes_after(0o1777), [0o1777, 0o660]);
    }
}
