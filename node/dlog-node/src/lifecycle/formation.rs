//! Turns a data directory into a node of a cluster: loads or generates the identity, forms the
//! cluster if it is new, and numbers this start.

use crate::cluster::bootstrap::{self, BootstrapState};
use crate::cluster::joining;
use crate::cluster::readiness::Readiness;
use anyhow::bail;
use dlog_core::{NodeId, ShardId, text};
use dlog_node_runtime::base::config::NodeConfig;
use dlog_node_runtime::base::errors::StartError;
use dlog_node_runtime::base::random::random_seed;
use dlog_node_runtime::base::{journal_dir, version};
use dlog_storage::directory::{boots, identity};
use dlog_storage::space::space_keeper::with_room;
use dlog_storage::{ClusterId, DirectoryId, Disk, Identity, OsDisk};
use std::sync::Arc;

/// A node that has an identity, but may not belong to a cluster yet.
pub struct Formation {
    identity: Identity,
    state: Arc<BootstrapState>,
}

impl Formation {
    /// Loads or generates the identity.
    ///
    /// # Errors
    /// A directory of another node or cluster, a damaged one, or one that is not empty but has no
    /// identity.
    pub fn begin(config: &NodeConfig, disk: &OsDisk) -> anyhow::Result<Formation> {
        let identity = match identity::load(disk, "")? {
            Some(identity) => {
                check_known(config, disk, &identity)?;
                identity
            }
            None => draw(config, disk)?,
        };
        let state = Arc::new(BootstrapState::new(
            &identity,
            &config.initial_cluster,
            config.tls_to_peers(),
        ));
        Ok(Formation { identity, state })
    }

    /// What other nodes ask while the cluster is formed.
    pub fn bootstrap(&self) -> Arc<BootstrapState> {
        Arc::clone(&self.state)
    }

    /// Forms or joins the cluster if this directory belongs to none, numbers this start, and makes
    /// both durable.
    ///
    /// # Errors
    /// Those of [`bootstrap::form`] and [`joining::join`], and the disk's.
    pub async fn finish(
        mut self,
        config: &NodeConfig,
        disk: &OsDisk,
        readiness: &Readiness,
    ) -> anyhow::Result<Identity> {
        match (self.identity.cluster == ClusterId::default(), config.join.is_empty()) {
            (true, true) => {
                bootstrap::form(&self.state, &mut self.identity, readiness).await?;
                tracing::info!(
                    cluster = %self.identity.cluster,
                    node = %self.identity.node,
                    "the cluster is formed"
                );
            }
            (true, false) => {
                joining::join(&self.state, config, &mut self.identity, readiness).await?;
                tracing::info!(
                    cluster = %self.identity.cluster,
                    node = %self.identity.node,
                    "joined the cluster"
                );
            }
            (false, true) if lists_founders(config, &self.identity) => {}
            // Both flags are allowed after the first start: a service's configuration can keep
            // them, and they say where moved nodes are.
            (false, _) => joining::check_cluster(&self.state, config, &self.identity).await?,
        }
        self.identity.begin_boot(random_seed());
        let shards = (0..self.identity.shards).map(ShardId);
        with_room(disk, shards, || identity::save(disk, "", &self.identity))?;
        self.state.set_formed(&self.identity);
        let start = self.identity.boot.number;
        tracing::info!(node = config.name, version = version::VERSION, start, "starting");
        Ok(self.identity)
    }
}

fn check_known(config: &NodeConfig, disk: &OsDisk, identity: &Identity) -> anyhow::Result<()> {
    let dir = config.data_dir.display();
    if identity.name != config.name {
        return Err(StartError::needs_operator(format!(
            "the data directory {dir} belongs to node {}, not {}: start it with {} or use another \
             --data-dir",
            identity.name,
            config.name,
            text::flag("--name", &identity.name)
        )));
    }
    let formed = identity.cluster != ClusterId::default();
    if formed && !lists_founders(config, identity) && !has_grown(disk, identity)? {
        let names: Vec<&str> = identity.bootstrap.iter().map(|m| m.name.as_str()).collect();
        return Err(StartError::needs_operator(format!(
            "the data directory {dir} belongs to a cluster formed by {}, which isn't the one in \
             --initial-cluster: use the directory of that cluster, or an empty one. If only \
             addresses have changed, list exactly these nodes",
            names.join(", ")
        )));
    }
    Ok(())
}

/// Whether `--initial-cluster`, if it is given, has the names of the nodes that formed the cluster.
fn lists_founders(config: &NodeConfig, identity: &Identity) -> bool {
    let list = &config.initial_cluster;
    let founders = &identity.bootstrap;
    list.is_empty()
        || (list.len() == founders.len()
            && founders.iter().all(|member| list.contains_key(&member.name)))
}

/// Whether this node joined later, or has met one that did. `--initial-cluster` may then list the
/// present nodes instead of the founders.
fn has_grown(disk: &OsDisk, identity: &Identity) -> anyhow::Result<bool> {
    let is_later = |node: &NodeId| node.0 as usize > identity.bootstrap.len();
    Ok(is_later(&identity.node) || boots::load(disk, "")?.keys().any(is_later))
}

fn draw(config: &NodeConfig, disk: &OsDisk) -> anyhow::Result<Identity> {
    let entries = disk.list("")?;
    // Hidden files are left by others in any folder (.gitkeep, .DS_Store, .snapshot); none is
    // dlog's. An incomplete identity comes from a crash, and no other node knows it.
    let expected = |name: &str| {
        name.starts_with('.')
            || matches!(name, "lock" | "lost+found")
            || identity::is_unfinished(name)
    };
    let foreign: Vec<&str> =
        entries.iter().map(String::as_str).filter(|name| !expected(name)).collect();
    if !foreign.is_empty() {
        bail!(StartError::needs_operator(format!(
            "the data directory {} isn't empty ({}) but has no identity file: it is not a dlog \
             data directory, or it is incomplete. Use an empty directory, or save its records with \
             `dlog cluster backup DIR --data-dir DATA`",
            config.data_dir.display(),
            foreign.join(", ")
        )));
    }
    let high = random_seed().to_le_bytes();
    let low = random_seed().to_le_bytes();
    let mut directory = [0; 16];
    directory[..8].copy_from_slice(&high);
    directory[8..].copy_from_slice(&low);
    let identity = Identity::new(&config.name, config.shards, DirectoryId(directory));
    let journals = journal_dir::place(&config.data_dir, config.journal_dir.as_deref())?;
    journal_dir::with_dirs(&config.data_dir, &identity, |dirs| dirs.check_new(&journals))
        .map_err(|error| StartError::needs_operator(error.to_string()))?;
    // The identity is synced before any other node learns it. Otherwise a crash could take it back,
    // and this node would count twice.
    identity::save(disk, "", &identity)?;
    Ok(identity)
}

/// Peer addresses known before the catalogue says anything: those of `--initial-cluster`.
pub fn known_addresses(config: &NodeConfig, identity: &Identity) -> Vec<(NodeId, String)> {
    let numbered = (1u32..).zip(&identity.bootstrap);
    numbered
        .filter_map(|(number, member)| {
            Some((NodeId(number), config.initial_cluster.get(&member.name)?.clone()))
        })
        .collect()
}
