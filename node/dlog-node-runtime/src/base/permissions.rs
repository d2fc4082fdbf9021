//! The permissions of a node's directories: the node may write there, and other users can't read.

use crate::base::config::NodeConfig;
use anyhow::bail;
use rustix::fs::{Access, access};
use rustix::io::Errno;
use rustix::process::{getgid, getuid};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// Closes the data directory and the journal's folder to other users. Call it once they are known
/// to be the node's, so that a mistyped path keeps its mode.
pub fn close_to_others(config: &NodeConfig) {
    for dir in std::iter::once(&config.data_dir).chain(&config.journal_dir) {
        // Some file systems have no modes, and their mount decides who may read.
        if let Err(error) = dlog_store::privacy::close_folder(dir) {
            tracing::warn!(%error, "can't take other users' rights from {}", dir.display());
        }
    }
}

/// Checks a directory, or the one in which it would be made. Other failures show when it is used.
/// The error names the process's user, which people rarely know in a container.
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
