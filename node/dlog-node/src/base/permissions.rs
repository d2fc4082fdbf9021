//! Explains a directory that the process may not write to. In a container, people rarely know its
//! user.

use anyhow::bail;
use rustix::fs::{Access, access};
use rustix::io::Errno;
use rustix::process::{getgid, getuid};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// Checks a directory, or the one in which it would be made. Other failures show when it is used.
///
/// # Errors
/// If its permissions keep this process out.
pub fn check_writable(dir: &Path) -> anyhow::Result<()> {
    let dir = std::path::absolute(dir).unwrap_or_else(|_| dir.to_owned());
    let Some((nearest, found)) =
        dir.ancestors().find_map(|path| Some((path, path.metadata().ok()?)))
    else {
        return Ok(());
    };
    if !found.is_dir() || access(nearest, Access::WRITE_OK | Access::EXEC_OK) != Err(Errno::ACCESS)
    {
        return Ok(());
    }
    let user = getuid().as_raw();
    let group = getgid().as_raw();
    let shown = dir.display();
    bail!(
        "can't write to {shown}: Permission denied. This process runs as user {user} and group \
         {group}, and {} belongs to user {} and group {}, with mode {:04o}\n\
         next: as root, `install -d -m 0700 -o {user} {shown}` gives it to this user; in \
         Kubernetes, set fsGroup",
        nearest.display(),
        found.uid(),
        found.gid(),
        found.mode() & 0o7777,
    )
}
