//! Keeps `--dev` away from real data, which it would open to everybody. A file marks the
//! directories that it has made, and a folder beside it has the certificates that `--dev-users`
//! needs.

use anyhow::Context;
use dlog_format::cli::local_node::{DEV_CERTS, DEV_FILE, LocalNode};
use dlog_node::lifecycle::has_identity;
use dlog_node_runtime::base::config::NodeConfig;
use dlog_node_runtime::base::errors::StartError;
use dlog_node_runtime::base::permissions::check_writable;
use dlog_tools::cert::folder::{FIRST_ADMIN, Folder};
use std::fs::{self, File};
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};

/// A directory with other files and no identity is refused later, as for every node.
///
/// # Errors
/// If a node without `--dev` has run on the directory, or one that differed in having users.
pub fn check(dir: &Path, has_users: bool) -> anyhow::Result<()> {
    if !has_identity(dir) {
        return Ok(());
    }
    let shown = dir.display();
    let had_users = dir.join(DEV_CERTS).exists();
    let why = if !dir.join(DEV_FILE).exists() {
        "belongs to a node without --dev, and --dev would open its records to everybody: start \
         that node with its own settings"
    } else if has_users && !had_users {
        "has no logins, and would stay open to everybody: leave --dev-users out"
    } else if had_users && !has_users {
        "has logins: set --dev-users again"
    } else {
        return Ok(());
    };
    Err(StartError::needs_operator(format!(
        "the data directory {shown} {why}, or give --data-dir an empty directory"
    )))
}

/// Returns the folder for `--certs`. The CA stays, so that clients with TLS keep their `ca.crt`.
///
/// # Errors
/// As [`check`], and if the directory can't be written.
pub fn make_certificates(dir: &Path, node: &str, hosts: &[String]) -> anyhow::Result<PathBuf> {
    check(dir, true)?;
    check_writable(dir)?;
    Folder::certify_single_node(&dir.join(DEV_CERTS), node, hosts)
}

/// Call it once the ports are bound. The mark is durable before the node's identity is.
pub fn mark(config: &NodeConfig) -> anyhow::Result<()> {
    let node = LocalNode {
        address: config.clients[0].listen.on_own_machine().to_string(),
        advertised: config.clients.iter().map(|client| client.advertise.clone()).collect(),
    };
    settle_logins(config, &node.address)?;
    let path = config.data_dir.join(DEV_FILE);
    let created = File::create(&path)
        .and_then(|file| File::open(&config.data_dir)?.sync_all().map(|()| file));
    let mut file = created.with_context(|| format!("can't create {}", path.display()))?;
    // Only commands read the content, and a full disk must not stop the start.
    if let Err(error) = file.write_all(&serde_json::to_vec(&node)?) {
        tracing::warn!(%error, "can't write {}", path.display());
    }
    Ok(())
}

/// Writes the admin's login, which has the node's present address, and warns of what is open.
fn settle_logins(config: &NodeConfig, address: &str) -> anyhow::Result<()> {
    let certs = config.data_dir.join(DEV_CERTS);
    if config.create_users.is_some() {
        let folder = Folder::open(&certs)?;
        folder.write_admin_at(FIRST_ADMIN, &[address.to_owned()])?;
        tracing::warn!(
            "this is a development broker (--dev): it takes logins without TLS, and keeps only one \
             copy of each record; for dlog's commands, set DLOG_LOGIN={}",
            folder.login_path(FIRST_ADMIN).display()
        );
        return Ok(());
    }
    // A failed start with `--dev-users` left certificates. Remove them, or the next start assumes
    // that authentication is on.
    if certs.exists() {
        fs::remove_dir_all(&certs).with_context(|| format!("can't remove {}", certs.display()))?;
    }
    tracing::warn!(
        "this is a development broker (--dev): it is open to all who reach {}, without a login or \
         TLS, and keeps only one copy of each record",
        config.clients[0].listen
    );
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
