//! [`NewFile`]: writes a file, such as a key or a login, atomically.

use anyhow::Context;
use std::fs::Permissions;
use std::io::Write;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

/// A temporary file, written and synced next to its final path. Dropping it removes it.
pub struct NewFile {
    draft: tempfile::NamedTempFile,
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
        let write = || {
            let mut draft = tempfile::Builder::new()
                .permissions(Permissions::from_mode(if is_secret { 0o600 } else { 0o644 }))
                .tempfile_in(path.parent().unwrap_or(path))?;
            draft.write_all(content.as_ref())?;
            draft.as_file().sync_all().map(|()| draft)
        };
        let draft = write().with_context(|| format!("can't write {}", path.display()))?;
        Ok(NewFile { draft, path: path.to_owned() })
    }

    /// Renames the file to its final path, replacing any existing file.
    pub fn keep(self) -> anyhow::Result<()> {
        let kept = self.draft.persist(&self.path).map(drop).map_err(|failure| failure.error);
        kept.with_context(|| format!("can't write {}", self.path.display()))
    }
}
