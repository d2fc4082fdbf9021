//! [`NewFile`]: writes a file, such as a key or a login, atomically.

use anyhow::Context;
use std::fs::OpenOptions;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

/// A temporary file, written and synced next to its final path. Dropping it removes it.
pub struct NewFile {
    draft: PathBuf,
    path: PathBuf,
}

impl NewFile {
    /// Writes the content. Only its owner can read a secret file.
    ///
    /// # Errors
    /// If the directory can't be written.
    pub fn write(
        path: &Path,
        content: impl AsRef<[u8]>,
        is_secret: bool,
    ) -> anyhow::Result<NewFile> {
        let new = NewFile {
            draft: path
                .with_added_extension(format!("{:x}", dlog_format::cli::runtime::random().u64(..))),
            path: path.to_owned(),
        };
        let file = OpenOptions::new()
            .write(true)
            .create_new(true)
            .mode(if is_secret { 0o600 } else { 0o644 })
            .open(&new.draft);
        let written = file
            .and_then(|mut file| file.write_all(content.as_ref()).and_then(|()| file.sync_all()));
        written.with_context(|| format!("can't write {}", path.display())).map(|()| new)
    }

    /// Renames the file to its final path, replacing any existing file.
    pub fn keep(self) -> anyhow::Result<()> {
        std::fs::rename(&self.draft, &self.path)
            .with_context(|| format!("can't write {}", self.path.display()))
    }
}

impl Drop for NewFile {
    fn drop(&mut self) {
        let _ = std::fs::remove_file(&self.draft);
    }
}
