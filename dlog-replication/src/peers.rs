//! Decides which starts of other nodes are admitted.
//!
//! Certificates are checked before this, if authentication is on. Here a node is refused if it
//! contradicts what is known: if it belongs to another cluster or another directory, if it is an
//! earlier start of the same directory, or if a new start has less than the node had reported as
//! synced. A new start must be durable in the [`PeerTable`] before anything else from its node is
//! accepted, so that no restart forgets it.

use dlog_core::mutants::{self, Mutant};
use dlog_core::{
    Boot, ClusterId, DirectoryId, EarlierBoots, GroupNumber, Identity, NodeId, PeerStarts, ShardId,
};
use std::cmp::Ordering;
use std::collections::BTreeMap;

/// The identity that a node reports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerIdentity {
    pub cluster: ClusterId,
    /// Its number.
    pub node: NodeId,
    pub name: String,
    /// Its data directory.
    pub directory: DirectoryId,
    /// Its start.
    pub boot: Boot,
    /// The starts before it.
    pub earlier: EarlierBoots,
    /// The last journal group that this start recovered for each of its shards. It doesn't change
    /// during a boot.
    pub recovered: BTreeMap<ShardId, GroupNumber>,
}

impl PeerIdentity {
    /// The identity that the node of this directory reports in its latest start, after this
    /// recovery.
    pub fn of(identity: &Identity, recovered: BTreeMap<ShardId, GroupNumber>) -> PeerIdentity {
        PeerIdentity {
            cluster: identity.cluster,
            node: identity.node,
            name: identity.name.clone(),
            directory: identity.directory,
            boot: identity.boot,
            earlier: identity.earlier.clone(),
            recovered,
        }
    }
}

/// The reason why a node isn't admitted.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PeerRefused {
    /// The node belongs to another cluster.
    #[error(
        "node {0} belongs to another cluster; start it with a --data-dir and peers of its own \
         cluster"
    )]
    Cluster(String),
    /// The node has the same identity as this node.
    #[error(
        "node {theirs} claims to be this node ({ours}): is its address in --initial-cluster this \
         node's own, or its directory a copy?"
    )]
    Myself {
        /// Its name.
        theirs: String,
        /// The name of the node that refuses.
        ours: String,
    },
    /// The node has the id of a founding member, but another name or directory.
    #[error(
        "node {0} doesn't have the directory that this cluster was formed with: a wiped or \
         restored node is another node"
    )]
    Directory(String),
    /// The start is earlier than one that was seen.
    #[error(
        "node {node} reports boot {number}, but boot {seen} was already seen: an old copy of its \
         directory was restored"
    )]
    OldCopy {
        /// Its number.
        node: NodeId,
        /// The boot's number.
        number: u64,
        /// The highest one seen.
        seen: u64,
    },
    /// The start has the number of one that was seen, but another random value.
    #[error(
        "node {0} reports a boot number that another process has already used: a second copy of \
         its directory is running, or an old copy was restored"
    )]
    Twin(NodeId),
    /// The start is later than one that was seen, but doesn't follow from it, or it follows from a
    /// refused one.
    #[error(
        "node {node} reports boot {number}, which does not follow its last known boot: an old copy \
         of its directory was restored and started; replace the node with a new one"
    )]
    OtherLine {
        /// Its number.
        node: NodeId,
        /// The boot's number.
        number: u64,
    },
    /// The new start recovered less than an earlier one had reported as synced.
    #[error(
        "node {node} restarted with shard {shard} at journal group {}, but had reported group {} \
         as synced: it lost what it had synced. An old copy of its directory was restored, or its \
         disk lost writes; replace the node with a new one",
        recovered.0,
        told.0
    )]
    RecoveredLess {
        /// Its number.
        node: NodeId,
        /// The first shard that recovered less.
        shard: ShardId,
        /// The last group that it recovered.
        recovered: GroupNumber,
        /// The highest group that it had reported.
        told: GroupNumber,
    },
}

impl PeerRefused {
    /// Whether this start is refused for good, because its directory has lost something that the
    /// node had reported.
    pub fn is_of_start(&self) -> bool {
        matches!(self, PeerRefused::OldCopy { .. }) || self.bars()
    }

    /// Whether the refused start certainly belongs to a copy of the directory, so that no start
    /// that follows from it is accepted either. This isn't certain for a start that is earlier than
    /// the known one, since its hello may only be late.
    fn bars(&self) -> bool {
        matches!(
            self,
            PeerRefused::Twin(_)
                | PeerRefused::OtherLine { .. }
                | PeerRefused::RecoveredLess { .. }
        )
    }
}

/// The known starts of the other nodes. A node that comes back has at least what it had reported as
/// synced, since a start recovers every journal group whose sync had returned.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct PeerTable {
    peers: BTreeMap<NodeId, PeerStarts>,
}

impl PeerTable {
    /// A table with the saved starts.
    pub fn new(peers: BTreeMap<NodeId, PeerStarts>) -> PeerTable {
        PeerTable { peers }
    }

    /// The starts to save.
    pub fn peers(&self) -> &BTreeMap<NodeId, PeerStarts> {
        &self.peers
    }

    /// Checks a peer's start for the node whose identity is `own`, and changes nothing. Returns
    /// `true` if the boot is new. It must then be stored durably before anything else from the peer
    /// is accepted. A new boot must follow the known one, and must have recovered everything that
    /// was reported as synced. For a boot that was admitted already, only the boot number is
    /// checked: its hellos may be late, and have the groups recovered at its start, not those
    /// synced since.
    ///
    /// # Errors
    /// [`PeerRefused`] with the contradiction and advice for the operator.
    pub fn check(&self, own: &Identity, peer: &PeerIdentity) -> Result<bool, PeerRefused> {
        let PeerIdentity { cluster, node, name, directory, boot, .. } = peer;
        if *cluster != own.cluster {
            return Err(PeerRefused::Cluster(name.clone()));
        }
        if *node == own.node {
            return Err(PeerRefused::Myself { theirs: name.clone(), ours: own.name.clone() });
        }
        let member = (node.0 as usize).checked_sub(1).and_then(|at| own.bootstrap.get(at));
        if member.is_some_and(|member| member.name != *name || member.directory != *directory) {
            return Err(PeerRefused::Directory(name.clone()));
        }
        let Some(known) = self.peers.get(node) else { return Ok(true) };
        let node = *node;
        let number = boot.number;
        let seen = known.boot.number;
        match number.cmp(&seen) {
            Ordering::Equal if *boot == known.boot => Ok(false),
            Ordering::Less | Ordering::Equal if mutants::is(Mutant::StaleBootAccepted) => Ok(false),
            Ordering::Less => Err(PeerRefused::OldCopy { node, number, seen }),
            Ordering::Equal => Err(PeerRefused::Twin(node)),
            Ordering::Greater => refusal_of_later(known, peer).map_or(Ok(true), Err),
        }
    }

    /// Stores the result of [`PeerTable::check`]: a new boot, or a start that is refused for good.
    /// Returns `true` if the table changed. It must then be saved before the caller acts on the
    /// result.
    pub fn remember(&mut self, peer: &PeerIdentity, verdict: &Result<bool, PeerRefused>) -> bool {
        match verdict {
            Ok(false) => false,
            Ok(true) => {
                let known = self.peers.entry(peer.node).or_default();
                known.boot = peer.boot;
                for (shard, group) in &peer.recovered {
                    raise(known, *shard, *group);
                }
                true
            }
            Err(refused) if refused.bars() => {
                let known = self.peers.get_mut(&peer.node);
                known.is_some_and(|known| known.barred.replace(peer.boot) != Some(peer.boot))
            }
            Err(_) => false,
        }
    }

    /// Checks a start as [`PeerTable::check`] does. If the table changes, `save` must make it
    /// durable first.
    ///
    /// # Errors
    /// Those of `save`. The table is then unchanged, and the peer isn't admitted.
    pub fn admit<E>(
        &mut self,
        own: &Identity,
        peer: &PeerIdentity,
        save: impl FnOnce(&PeerTable) -> Result<(), E>,
    ) -> Result<Result<(), PeerRefused>, E> {
        let verdict = self.check(own, peer);
        let mut next = self.clone();
        if next.remember(peer, &verdict) {
            save(&next)?;
            *self = next;
        }
        Ok(verdict.map(drop))
    }

    /// The journal groups that a node has reported as synced.
    pub fn reported(&self, node: NodeId) -> BTreeMap<ShardId, GroupNumber> {
        self.peers.get(&node).map(|known| known.synced.clone()).unwrap_or_default()
    }

    /// Notes that `node` reported this journal group of a shard as synced. Returns whether the
    /// table changed. Reports from any boot but the known one are ignored, and so are lower numbers
    /// than the known one.
    pub fn synced(&mut self, node: NodeId, boot: Boot, shard: ShardId, group: GroupNumber) -> bool {
        let known = self.peers.get_mut(&node).filter(|known| known.boot == boot);
        known.is_some_and(|known| raise(known, shard, group))
    }
}

/// Why a later start is refused, if it is. A list of earlier boots that is too short refuses
/// nothing.
///
/// The barred start is checked last, because the first refusal bars this one. A start opens several
/// connections, and each must be told the same reason.
fn refusal_of_later(known: &PeerStarts, peer: &PeerIdentity) -> Option<PeerRefused> {
    let follows = |boot| peer.earlier.follows(peer.boot, boot);
    let other_line = PeerRefused::OtherLine { node: peer.node, number: peer.boot.number };
    if follows(known.boot) == Some(false) {
        return Some(other_line);
    }
    let lost = if mutants::is(Mutant::RecoveredLessAccepted) { None } else { lost(known, peer) };
    lost.or((known.barred.and_then(follows) == Some(true)).then_some(other_line))
}

/// The error for the first shard that recovered less than the node had reported as synced. A start
/// without any recovered groups comes from an older version of dlog and isn't checked. Otherwise a
/// missing shard counts as having recovered nothing.
fn lost(known: &PeerStarts, peer: &PeerIdentity) -> Option<PeerRefused> {
    if peer.recovered.is_empty() {
        return None;
    }
    let recovered = |shard| peer.recovered.get(shard).copied().unwrap_or_default();
    let (&shard, &told) = known.synced.iter().find(|(shard, told)| recovered(shard) < **told)?;
    Some(PeerRefused::RecoveredLess { node: peer.node, shard, recovered: recovered(&shard), told })
}

fn raise(known: &mut PeerStarts, shard: ShardId, group: GroupNumber) -> bool {
    let rises = known.synced.get(&shard).is_none_or(|synced| *synced < group);
    if rises {
        known.synced.insert(shard, group);
    }
    rises
}

#[cfg(test)]
#[path = "peers_tests.rs"]
mod tests;
