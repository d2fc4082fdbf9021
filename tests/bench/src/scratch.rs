//! [`Scratch`]: a temporary folder on the disk that is measured.

use crate::Result;
use std::fs::{self, File};
use std::path::{Path, PathBuf};

/// The magic numbers of tmpfs and ramfs in `statfs`. A sync costs nothing there.
const IN_MEMORY: [u64; 2] = [0x0102_1994, 0x8584_58f6];

/// The folder is removed when this is dropped. A process can have only one at a time.
#[derive(Debug)]
pub struct Scratch(PathBuf);

impl Scratch {
    pub fn new(base: &Path) -> Result<Scratch> {
        fs::create_dir_all(base)
            .map_err(|error| format!("can't create {}: {error}", base.display()))?;
        if IN_MEMORY.contains(&(rustix::fs::statfs(base)?.f_type as u64)) {
            return Err(format!(
                "{} is in memory: name a folder on a disk with --dir",
                base.display()
            )
            .into());
        }
        let folder = base.join(format!("run-{}", std::process::id()));
        fs::create_dir(&folder)?;
        Ok(Scratch(folder))
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.0.join(name)
    }

    /// Syncs the whole file system, so that a measurement doesn't pay for earlier writes.
    pub fn settle(&self) -> Result<()> {
        Ok(rustix::fs::syncfs(File::open(&self.0)?)?)
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir_all(&self.0) {
            eprintln!("can't remove {}: {error}", self.0.display());
        }
    }
}
