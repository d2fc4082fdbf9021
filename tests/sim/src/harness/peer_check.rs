//! [`PeerCheck`]: each start of a node begins a boot, and its peers judge that boot, as the
//! server's peer streams judge hellos.

use super::SHARD;
use dlog_consensus::PeerMessage;
use dlog_core::{GroupNumber, Identity, NodeId};
use dlog_replication::{PeerIdentity, PeerRefused, PeerTable};
use dlog_storage::directory::{boots, identity};
use dlog_storage::{SimDisk, StorageError};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

/// A message with what its sender's stream said first.
#[derive(Clone, Debug)]
pub struct Bundle {
    /// What is said.
    pub message: PeerMessage,
    /// By which start of which directory.
    pub claim: Rc<PeerIdentity>,
    /// The last group that its journal had synced.
    pub synced: GroupNumber,
}

impl std::ops::Deref for Bundle {
    type Target = PeerMessage;

    fn deref(&self) -> &PeerMessage {
        &self.message
    }
}

/// What a process says of itself, and whom it believes.
#[derive(Debug)]
pub struct PeerCheck {
    identity: Identity,
    /// What it knows of the others.
    pub peers: PeerTable,
    /// What it says.
    pub claim: Rc<PeerIdentity>,
    /// The starts that this process has admitted: their streams stay open.
    admitted: BTreeSet<(NodeId, u64, u64)>,
    /// When it last saved what it was told, in nanoseconds.
    pub saved_at: u64,
}

impl PeerCheck {
    /// A new start of the directory on `disk`, which gets the `fresh` identity if it has none. Its
    /// boot is durable.
    ///
    /// # Errors
    /// The disk's.
    pub fn open(disk: &SimDisk, fresh: Identity, random: u64) -> Result<PeerCheck, StorageError> {
        let mut identity = identity::load(disk, "")?.unwrap_or(fresh);
        identity.begin_boot(random);
        identity::save(disk, "", &identity)?;
        let peers = PeerTable::new(boots::load(disk, "")?);
        let claim = Rc::new(PeerIdentity::of(&identity, BTreeMap::new()));
        Ok(PeerCheck { identity, peers, claim, admitted: BTreeSet::new(), saved_at: 0 })
    }

    /// The journal is recovered up to this group: what it says is complete.
    pub(super) fn recovered(&mut self, group: GroupNumber) {
        self.claim =
            Rc::new(PeerIdentity::of(&self.identity, BTreeMap::from([(SHARD.shard, group)])));
    }

    /// Whether this process has admitted that start.
    pub fn has_admitted(&self, claim: &PeerIdentity) -> bool {
        self.admitted.contains(&(claim.node, claim.boot.number, claim.boot.random))
    }

    /// Judges a start.
    ///
    /// # Errors
    /// The disk's, on which a new start is noted.
    pub fn admit(
        &mut self,
        disk: &SimDisk,
        claim: &PeerIdentity,
    ) -> Result<Result<(), PeerRefused>, StorageError> {
        if self.has_admitted(claim) {
            return Ok(Ok(()));
        }
        let verdict =
            self.peers.admit(&self.identity, claim, |next| boots::save(disk, "", next.peers()))?;
        if verdict.is_ok() {
            self.admitted.insert((claim.node, claim.boot.number, claim.boot.random));
        }
        Ok(verdict)
    }
}
