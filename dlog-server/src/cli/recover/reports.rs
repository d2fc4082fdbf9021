//! The folder through which survivors exchange their reports, as `NAME.report`.

use super::refuse;
use anyhow::Context;
use dlog_recovery::Report;
use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

fn path(folder: &Path, name: &str) -> PathBuf {
    folder.join(format!("{name}.report"))
}

/// The report of a node, if the folder has one.
pub fn of_node(folder: &Path, name: &str) -> anyhow::Result<Option<Report>> {
    let path = path(folder, name);
    let report = match fs::read(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        Err(error) => Err(error.into()),
        Ok(bytes) => Report::decode(&bytes).map_err(anyhow::Error::msg),
    };
    report.map(Some).with_context(|| format!("can't read {}", path.display()))
}

/// The reports of the other survivors, and the names of those that have none there.
pub fn read(folder: &Path, own: &Report) -> anyhow::Result<(Vec<Report>, Vec<String>)> {
    // Another survivor may still need that report, and the others there are as old.
    if of_node(folder, &own.name)
        .is_ok_and(|there| there.is_some_and(|there| there.boot != own.boot))
    {
        return Err(refuse(format!(
            "{} has started since its report in {} was written; for a new recovery, use an empty \
             folder on all survivors",
            own.name,
            folder.display()
        )));
    }
    let mut found = Vec::new();
    let mut lacking = Vec::new();
    for name in own.choices.survivors.iter().filter(|name| **name != own.name) {
        match of_node(folder, name)? {
            Some(report) => found.push(report),
            None => lacking.push(name.clone()),
        }
    }
    Ok((found, lacking))
}

/// Stores a report durably. Only its owner may read it, since it has the hashes of all tokens.
pub fn publish(folder: &Path, report: &Report) -> anyhow::Result<()> {
    let path = path(folder, &report.name);
    let write = || -> io::Result<()> {
        DirBuilder::new().recursive(true).mode(0o700).create(folder)?;
        let new = path.with_extension("new");
        let mut file =
            File::options().write(true).create(true).truncate(true).mode(0o600).open(&new)?;
        file.write_all(&report.encode())?;
        file.sync_all()?;
        fs::rename(new, &path)?;
        File::open(folder)?.sync_all()
    };
    write().with_context(|| format!("can't write {}", path.display()))
}

/// Removes a report that is about to be out of date.
pub fn withdraw(folder: &Path, name: &str) -> anyhow::Result<()> {
    match fs::remove_file(path(folder, name)) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed
            .and_then(|()| File::open(folder)?.sync_all())
            .with_context(|| format!("can't remove a report from {}", folder.display())),
    }
}
