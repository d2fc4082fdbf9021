//! Checks the node at the other end of a peer stream. Its certificate, if authentication is on, is
//! checked by [`crate::auth`]. In addition, a node is refused if it belongs to another cluster or
//! directory, if it is an earlier boot of the same node, or if it has lost data that it had
//! reported as synced.

use crate::base::version;
use crate::shard::ShardHandle;
use crate::shard::synced::SyncedGroups;
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_core::{
    Boot, ClusterId, DirectoryId, EarlierBoots, GroupNumber, Identity, NodeId, ShardId, limits,
};
use dlog_protocol::v1;
use dlog_replication::{LEVEL_BEFORE, PeerIdentity, PeerRefused, PeerTable};
use dlog_shard::CommitterMessage;
use dlog_storage::directory::boots;
use dlog_storage::{OsDisk, StorageError};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::watch;

/// How often the peers' reports are saved, if they changed. If this process dies, it forgets the
/// reports since then, and doesn't notice a copy of a peer's directory that is older by no more
/// than this. What a peer's start has recovered is saved with its first hello.
const SAVE_INTERVAL: Duration = Duration::from_secs(5);

/// Checks hellos, and remembers the peers' boots and reports.
///
/// Invariant: the lock on `peers` is never held during I/O, since every bundle of every stream may
/// need it. The lock on `saving` is held while the table is saved, so that no older table
/// overwrites a newer one.
pub struct HelloCheck {
    identity: Identity,
    peer_address: String,
    synced: Arc<SyncedGroups>,
    peers: Mutex<PeerTable>,
    /// Whether there are reports that aren't saved.
    unsaved: AtomicBool,
    saving: Mutex<()>,
    disk: OsDisk,
    /// Their threads keep the disk's ballast.
    shards: Vec<ShardHandle>,
    refused: watch::Sender<Option<String>>,
    /// The feature level that every peer must support.
    level: AtomicU32,
}

/// A peer that was admitted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Admitted {
    pub node: NodeId,
    pub boot: Boot,
}

/// Why a hello is refused.
#[derive(Debug)]
pub struct HelloRefusal {
    /// The error for the peer.
    pub error: Box<ErrorDetail>,
    /// The start of the other node that is permanently refused.
    pub start: Option<v1::RefusedStart>,
}

impl HelloCheck {
    /// The check for this node, with the starts known from before. `disk` is the data directory,
    /// and `shards` are all shards on it.
    pub fn new(
        identity: Identity,
        peer_address: String,
        peers: PeerTable,
        disk: OsDisk,
        shards: Vec<ShardHandle>,
        synced: Arc<SyncedGroups>,
    ) -> HelloCheck {
        let peers = Mutex::new(peers);
        let saving = Mutex::default();
        let unsaved = AtomicBool::new(false);
        let refused = watch::Sender::new(None);
        let level = AtomicU32::new(LEVEL_BEFORE);
        HelloCheck {
            identity,
            peer_address,
            synced,
            peers,
            unsaved,
            saving,
            disk,
            shards,
            refused,
            level,
        }
    }

    /// This node's own hello.
    pub fn own(&self, priority: v1::StreamPriority) -> v1::Hello {
        v1::Hello {
            cluster_id: self.identity.cluster.0.to_vec().into(),
            node_id: self.identity.node.0,
            name: self.identity.name.clone(),
            boot_number: self.identity.boot.number,
            boot_value: self.identity.boot.random,
            version: version::VERSION.to_string(),
            priority: priority.into(),
            directory_id: self.identity.directory.0.to_vec().into(),
            peer_address: self.peer_address.clone(),
            earlier_boots: self.identity.earlier.values().to_vec(),
            recovered: self.synced.recovered(),
            level: dlog_replication::LEVEL,
        }
    }

    /// The answer to a hello that was admitted.
    pub fn welcome(&self, peer: Admitted, priority: v1::StreamPriority) -> v1::PeerNotice {
        let reported = self.peers.lock().expect("no holder panics").reported(peer.node).into_iter();
        let reported = reported
            .map(|(shard, group)| v1::SyncedGroup { shard: shard.0.into(), group: group.0 })
            .collect();
        v1::PeerNotice { hello: Some(self.own(priority)), reported, ..v1::PeerNotice::default() }
    }

    /// Ends this node if it has less than it had reported. Only the node itself can judge that
    /// within one boot, since a hello may arrive after a later report.
    ///
    /// # Errors
    /// The reason.
    pub fn check_own_journal(
        &self,
        peer: &str,
        reported: &[v1::SyncedGroup],
    ) -> Result<(), String> {
        if groups_of(reported).all(|(shard, group)| self.synced.has(shard, group)) {
            return Ok(());
        }
        let why = format!(
            "{peer} knows of writes of this process that it no longer has: its machine was resumed \
             from a snapshot. It exits, since it has forgotten acks and votes. Replace the node; \
             or, if all nodes were rolled back, stop them and run `dlog recover --rolled-back`"
        );
        self.end(why.clone());
        Err(why)
    }

    /// How far this node's own shards are synced.
    pub fn synced(&self) -> &SyncedGroups {
        &self.synced
    }

    /// Checks the peer's hello. A new boot of the peer is recorded durably before any of its
    /// messages is accepted.
    ///
    /// # Errors
    /// What doesn't match, and which command helps.
    pub fn check(&self, hello: Option<&v1::Hello>) -> Result<Admitted, HelloRefusal> {
        let refuse = |text: String, start| {
            let error = ErrorDetail::rejected(ErrorCode::WrongCluster, Stage::Connection, text);
            HelloRefusal { error: Box::new(error), start }
        };
        let Some(hello) = hello else {
            return Err(refuse("the stream doesn't begin with a hello".to_string(), None));
        };
        let peer = peer_of(hello).map_err(|text| refuse(text, None))?;
        let level = self.level.load(Ordering::Relaxed);
        if hello.level < level {
            let text = format!(
                "node {} runs dlog {}, which is too old: its peers need feature level {level}, but \
                 that version supports only level {}",
                hello.name, hello.version, hello.level
            );
            return Err(refuse(text, None));
        }
        let verdict = self.admit(&peer).map_err(|error| {
            refuse(format!("can't record the start of node {}: {error}", peer.node), None)
        })?;
        verdict.map_err(|refused| {
            let start = v1::RefusedStart {
                node_id: hello.node_id,
                boot_number: hello.boot_number,
                boot_value: hello.boot_value,
                removed: false,
            };
            refuse(refused.to_string(), refused.is_of_start().then_some(start))
        })?;
        Ok(Admitted { node: peer.node, boot: peer.boot })
    }

    /// Whether [`HelloCheck::check`] would record this hello's start as its node's latest.
    pub fn is_new_start(&self, hello: &v1::Hello) -> bool {
        let peers = self.peers.lock().expect("no holder panics");
        peer_of(hello).is_ok_and(|peer| peers.check(&self.identity, &peer) == Ok(true))
    }

    /// Does what [`PeerTable::admit`] does, without holding the table's lock while it is saved.
    fn admit(&self, peer: &PeerIdentity) -> Result<Result<(), PeerRefused>, StorageError> {
        let peers = || self.peers.lock().expect("no holder panics");
        if matches!(peers().check(&self.identity, peer), Ok(false)) {
            return Ok(Ok(()));
        }
        let saving = self.saving.lock().expect("no holder panics");
        // The node's other stream may have been faster.
        let table = peers();
        let verdict = table.check(&self.identity, peer);
        let mut next = table.clone();
        drop(table);
        if !next.remember(peer, &verdict) {
            return Ok(verdict.map(drop));
        }
        self.save(&next)?;
        // A report of the peer's earlier boot may have arrived meanwhile. The file then has too
        // high a number until the next save.
        let mut table = peers();
        self.unsaved.store(true, Ordering::Release);
        let verdict = table.check(&self.identity, peer);
        table.remember(peer, &verdict);
        drop(saving);
        Ok(verdict.map(drop))
    }

    /// Records the journal groups that an admitted peer reports as synced. Impossible shard numbers
    /// are ignored.
    pub fn note_synced(&self, peer: Admitted, synced: &[v1::SyncedGroup]) {
        if synced.is_empty() {
            return;
        }
        let mut peers = self.peers.lock().expect("no holder panics");
        let mut changed = false;
        for (shard, group) in groups_of(synced) {
            changed |= peers.synced(peer.node, peer.boot, shard, group);
        }
        if changed {
            self.unsaved.store(true, Ordering::Release);
        }
    }

    /// Saves the peers' reports, if they changed. Blocks.
    pub fn save_reports(&self) {
        if !self.unsaved.swap(false, Ordering::AcqRel) {
            return;
        }
        let _saving = self.saving.lock().expect("no holder panics");
        let table = self.peers.lock().expect("no holder panics").clone();
        if let Err(error) = self.save(&table) {
            self.unsaved.store(true, Ordering::Release);
            // A full disk is reported elsewhere.
            if !matches!(error, StorageError::Full { .. }) {
                tracing::warn!(%error, "can't save the peers' sync reports; it will be retried");
            }
        }
    }

    /// After a failed sync the process must end.
    fn save(&self, table: &PeerTable) -> Result<(), StorageError> {
        match boots::save(&self.disk, "", table.peers()) {
            Err(StorageError::SyncFailed { path, source }) => {
                crate::base::fatal::fatal(&format!("sync of {path}: {source}"))
            }
            Err(error @ StorageError::Full { .. }) => {
                // Release the ballast. The peer will reconnect, and the next periodic save retries.
                for shard in &self.shards {
                    let _ = shard.disk.send(CommitterMessage::NoRoom(error.clone()));
                }
                Err(error)
            }
            saved => saved,
        }
    }

    /// Saves the peers' reports periodically. Never returns.
    pub async fn save_reports_periodically(self: Arc<Self>) {
        loop {
            tokio::time::sleep(SAVE_INTERVAL).await;
            let check = Arc::clone(&self);
            let _ = tokio::task::spawn_blocking(move || check.save_reports()).await;
        }
    }

    /// Refuses peers with a lower feature level from now on: their catalogue would differ from the
    /// others'.
    pub fn require(&self, level: u32) {
        self.level.fetch_max(level, Ordering::Relaxed);
    }

    /// This process must end, for this reason.
    pub fn end(&self, why: String) {
        self.refused.send_replace(Some(why));
    }

    /// A peer permanently refuses a start. If it is the present one, this node must end: it may
    /// have lost something that was acked.
    pub fn note_refused(&self, peer: &str, start: &v1::RefusedStart, text: &str) {
        let Identity { node, boot, .. } = &self.identity;
        if (start.node_id, start.boot_number, start.boot_value)
            != (node.0, boot.number, boot.random)
        {
            tracing::warn!(node = peer, ?start, "a peer refused a different start of this node");
            return;
        }
        let reason = if start.removed {
            format!(
                "{text}. This process exits. If the cluster was recovered without it, `dlog \
                 cluster backup DIR --data-dir DATA` saves what only it has; otherwise its data \
                 directory is no longer needed"
            )
        } else {
            format!(
                "{peer} refuses this start of the data directory: {text}. This process exits so \
                 that no acknowledged record is lost; don't start this directory again. If the \
                 original directory still exists as the node left it, restore that; otherwise \
                 replace the node with a new one. If all nodes come from snapshots, stop them and \
                 run `dlog recover --rolled-back`"
            )
        };
        self.refused.send_replace(Some(reason));
    }

    /// Waits until a peer permanently refuses this start, and returns the reason.
    pub async fn refused(&self) -> String {
        let mut seen = self.refused.subscribe();
        let refused = seen.wait_for(Option::is_some).await;
        refused.ok().and_then(|text| text.clone()).unwrap_or_default()
    }
}

/// Reads a hello, if its ids have the right lengths.
fn peer_of(hello: &v1::Hello) -> Result<PeerIdentity, String> {
    let id = |bytes: &[u8], what: &str| -> Result<[u8; 16], String> {
        bytes
            .try_into()
            .map_err(|_| format!("node {} sent a {what} id that is not 16 bytes long", hello.name))
    };
    Ok(PeerIdentity {
        cluster: ClusterId(id(&hello.cluster_id, "cluster")?),
        node: NodeId(hello.node_id),
        name: hello.name.clone(),
        directory: DirectoryId(id(&hello.directory_id, "directory")?),
        boot: Boot { number: hello.boot_number, random: hello.boot_value },
        earlier: EarlierBoots::new(hello.earlier_boots.clone()),
        recovered: groups_of(&hello.recovered).collect::<BTreeMap<_, _>>(),
    })
}

/// The groups of shards that a node may have.
fn groups_of(synced: &[v1::SyncedGroup]) -> impl Iterator<Item = (ShardId, GroupNumber)> {
    let shard =
        |number: u32| u16::try_from(number).ok().filter(|number| *number < limits::SHARDS_MAX);
    synced.iter().filter_map(move |messages| {
        Some((ShardId(shard(messages.shard)?), GroupNumber(messages.group)))
    })
}

#[cfg(test)]
#[path = "hello_tests.rs"]
mod tests;
