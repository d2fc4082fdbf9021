//! Moves a backup from one moment to the next in one step.
//!
//! A run writes the new `topic.json` and `groups.json` under other names. They count once
//! `cluster.json` says that the backup is switching to them, and are then renamed.

use super::{Archive, groups, sync_dir};
use anyhow::Context;
use std::fs;
use std::path::{Path, PathBuf};

/// Where the next version of a JSON file waits.
pub(super) fn staged(path: &Path) -> PathBuf {
    path.with_extension("next.json")
}

impl Archive {
    fn is_switching(&self) -> bool {
        self.contents().as_ref().is_some_and(|contents| contents.is_switching)
    }

    /// The version of a JSON file that counts.
    pub(super) fn current(&self, path: PathBuf) -> PathBuf {
        if self.is_switching() && staged(&path).exists() { staged(&path) } else { path }
    }

    /// Renames the staged files if they count, and else removes them.
    ///
    /// # Errors
    /// If it can't be read or written.
    pub fn settle_staged(&self) -> anyhow::Result<()> {
        let is_switching = self.is_switching();
        let mut paths = Vec::from_iter(self.topic_names()?.iter().map(|it| self.topic_path(it)));
        paths.push(self.dir.join(groups::FILE));
        paths.retain(|path| staged(path).exists());
        for path in &paths {
            let next = staged(path);
            let settled = if is_switching { fs::rename(next, path) } else { fs::remove_file(next) };
            settled.with_context(|| format!("can't write {}", path.display()))?;
        }
        paths.iter().filter_map(|path| path.parent()).try_for_each(sync_dir)?;
        if is_switching {
            let mut contents = self.contents().clone().unwrap_or_default();
            contents.is_switching = false;
            self.write_contents(contents)?;
        }
        Ok(())
    }
}
