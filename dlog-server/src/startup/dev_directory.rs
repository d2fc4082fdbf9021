//! Keeps `--dev` away from real data, which it would open to everybody. A file marks the directories
//! that it has made.

use anyhow::Context;
use dlog_format::cli::local_node::{DEV_FILE, LocalNode};
use dlog_node::base::config::NodeConfig;
use dlog_node::base::errors::StartError;
use dlog_node::lifecycle::has_identity;
use std::fs::{self, File};
use std::io::{ErrorKind, Write};
use std::path::Path;

/// A directory with other files and no identity is refused later, as for every node.
///
/// # Errors
/// If a node without `--dev` has run on the directory.
pub fn check(dir: &Path) -> anyhow::Result<()> {
    if has_identity(dir) && !dir.join(DEV_FILE).exists() {
        return Err(StartError::needs_operator(format!(
            "the data directory {} belongs to a node without --dev, and --dev would open its records to everybody: \
             start that node with its own settings, or give --data-dir an empty directory",
            dir.display()
        )));
    }
    Ok(())
}

/// Call it once the ports are bound. The mark is durable before the node's identity is.
pub fn mark(config: &NodeConfig) -> anyhow::Result<()> {
    let node = LocalNode {
        address: config.clients[0].listen.on_own_machine().to_string(),
        advertised: config.clients.iter().map(|client| client.advertise.clone()).collect(),
    };
    let path = config.data_dir.join(DEV_FILE);
    let created = File::create(&path).and_then(|file| File::open(&config.data_dir)?.sync_all().map(|()| file));
    let mut file = created.with_context(|| format!("can't create {}", path.display()))?;
    // Only commands read the content, and a full disk must not stop the start.
    if let Err(error) = file.write_all(&serde_json::to_vec(&node)?) {
        tracing::warn!(%error, "can't write {}", path.display());
    }
    Ok(())
}

/// A directory may get real data once a node without `--dev` runs on it.
pub fn unmark(dir: &Path) {
    if let Err(error) = fs::remove_file(dir.join(DEV_FILE))
        && error.kind() != ErrorKind::NotFound
    {
        tracing::warn!(%error, "can't remove {DEV_FILE} from the data directory");
    }
}
