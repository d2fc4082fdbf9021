//! Who is believed: the receiver of a message judges the start that it comes from.

use super::World;
use crate::harness::{Bundle, PeerCheck, SHARD};
use crate::node::{Lost, directory_of, id_of, name_of, number_of};
use crate::report::Failure;
use crate::schedule::MILLISECOND;
use dlog_core::{BootstrapMember, DirectoryId, Identity};
use dlog_replication::bootstrap::Member;
use dlog_replication::{PeerIdentity, PeerTable};
use dlog_storage::directory::{boots, identity};
use dlog_storage::{ShardStore, SimDisk, StorageError, StoreOptions};
use std::collections::BTreeMap;
use std::rc::Rc;

/// How often what was told is saved, at most.
const SAVE_EVERY: u64 = 300 * MILLISECOND;

/// A directory that was wiped is that of this many nodes later: of none that there is.
const WIPED: usize = 0x80;

/// What the next start of a copied directory would say; `None` if it can't be started.
pub fn next_claim(copy: &SimDisk, options: StoreOptions, random: u64) -> Option<PeerIdentity> {
    let mut identity = identity::load(copy, "").ok()??;
    identity.begin_boot(random);
    let (store, _) = ShardStore::open(copy.copy(random), "", SHARD, options).ok()?;
    Some(PeerIdentity::of(&identity, BTreeMap::from([(SHARD.shard, store.last_group())])))
}

/// Whether the node of this directory would refuse a claim by what its disk knows.
pub fn would_refuse(disk: &SimDisk, claim: &PeerIdentity) -> bool {
    let (Ok(Some(own)), Ok(boots)) = (identity::load(disk, ""), boots::load(disk, "")) else {
        return false;
    };
    PeerTable::new(boots).check(&own, claim).is_err()
}

impl World {
    /// A new start of a node's directory.
    pub(crate) fn open_peer_check(&mut self, node: usize) -> Result<PeerCheck, StorageError> {
        // A directory that was wiped is another one.
        let wiped = self.nodes[node].lost == Some(Lost::Wiped);
        let directory = DirectoryId(directory_of(if wiped { WIPED + node } else { node }));
        let member = |member: Member| BootstrapMember {
            name: member.name,
            directory: DirectoryId(member.directory),
        };
        let mut fresh = Identity::new(&name_of(node), 1, directory);
        (fresh.cluster, fresh.node) = (SHARD.cluster, id_of(node));
        fresh.bootstrap = self.bootstrap_set().members().map(member).collect();
        PeerCheck::open(&self.nodes[node].disk, fresh, self.random.u64(..))
    }

    /// Whether a bundle's sender and its receiver believe each other, as both ends of a stream ask
    /// before anything is said.
    pub(crate) fn is_admitted(&mut self, bundle: &Bundle) -> Result<bool, Failure> {
        let to = number_of(bundle.message.to.node());
        let Some(claim) = self.nodes[to]
            .process
            .as_ref()
            .map(|process| Rc::clone(&process.shard.peer_check.claim))
        else {
            return Ok(false);
        };
        let from = number_of(bundle.claim.node);
        let sender_lives = self.nodes[from]
            .process
            .as_ref()
            .is_some_and(|process| process.shard.peer_check.claim.boot == bundle.claim.boot);
        let admitted =
            (!sender_lives || self.believes(from, &claim)?) && self.believes(to, &bundle.claim)?;
        if admitted {
            self.hear(to, bundle)?;
        }
        Ok(admitted)
    }

    /// A node hears how far the sender's journal is synced. It saves that from time to time.
    fn hear(&mut self, node: usize, bundle: &Bundle) -> Result<(), Failure> {
        let now = self.schedule.now();
        let one = &mut self.nodes[node];
        let Some(process) = &mut one.process else { return Ok(()) };
        let peer_check = &mut process.shard.peer_check;
        let rises = peer_check.peers.synced(
            bundle.claim.node,
            bundle.claim.boot,
            SHARD.shard,
            bundle.synced,
        );
        if !rises || now < peer_check.saved_at + SAVE_EVERY {
            return Ok(());
        }
        peer_check.saved_at = now;
        match boots::save(&one.disk, "", peer_check.peers.peers()) {
            Ok(()) => Ok(()),
            Err(error) => self.not_saved(node, &error),
        }
    }

    /// The table could not be written: it is tried again, unless a sync failed or the power is out.
    fn not_saved(&mut self, node: usize, error: &StorageError) -> Result<(), Failure> {
        let fatal = matches!(error, StorageError::SyncFailed { .. })
            || self.nodes[node].power_armed.is_some();
        if fatal || !self.is_disk_bad(node) { self.on_store_error(node, error) } else { Ok(()) }
    }

    /// Whether a node believes a start; one that it hasn't seen is noted on its disk.
    fn believes(&mut self, node: usize, claim: &Rc<PeerIdentity>) -> Result<bool, Failure> {
        let one = &mut self.nodes[node];
        let Some(process) = &mut one.process else { return Ok(false) };
        match process.shard.peer_check.admit(&one.disk, claim) {
            Ok(Ok(())) => Ok(true),
            Err(error) => self.not_saved(node, &error).map(|()| false),
            Ok(Err(refused)) => {
                self.note(format_args!(
                    "node {node} refuses a start of node {}: {refused}",
                    number_of(claim.node)
                ));
                self.counts.refused_starts += 1;
                let other = number_of(claim.node);
                let runs =
                    |one: &crate::node::Process| one.shard.peer_check.claim.boot == claim.boot;
                let newest = self.nodes[other].process.as_ref().is_some_and(runs);
                if newest && !self.is_lost(other) && !self.is_lost(node) {
                    return Err(Failure::correctness(format!(
                        "node {node} refuses node {other}: {refused}"
                    )));
                }
                Ok(false)
            }
        }
    }
}
