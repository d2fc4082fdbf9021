//! [`Fitness`]: the one rule for who should lead a log.
//!
//! Replicas are compared by a list of [`Reason`]s, the gravest first, and the first difference
//! decides. The list is the same on every node, and each transfer goes to a fitter replica. So
//! leaderships come to rest while the faults stay the same, and a fault of all nodes moves nothing.

use super::conditions::{Condition, Conditions};
use super::{Reason, in_order, preferred, stand_ins};
use crate::catalogue::{Catalogue, PartitionInfo};
use crate::connectivity::Check;
use crate::leader_racks::LeaderRacks;
use crate::quorum::majority;
use dlog_core::mutants::{self, Mutant};
use dlog_core::{LogId, LogIndex, ReplicaId, Term};

/// A drained node may keep the metadata group, which has no preferred replica either.
const OF_METADATA: &[Reason] = &[Reason::MetadataBehind, Reason::LinkDown, Reason::Rack];
/// A leader at one end of a cut link still serves its partition, so links count last.
const OF_PARTITIONS: &[Reason] = &[
    Reason::Drained,
    Reason::MetadataBehind,
    Reason::IndexFailed,
    Reason::StoreUnreachable,
    Reason::ClockDiffers,
    Reason::LinkDown,
    Reason::Rack,
    Reason::NotPreferred,
];
/// A coordinator calls the leaders of partitions, and can do without the agreed time.
const OF_COORDINATORS: &[Reason] = &[
    Reason::Drained,
    Reason::MetadataBehind,
    Reason::MissesLeaders,
    Reason::LinkDown,
    Reason::ClockDiffers,
    Reason::Rack,
    Reason::NotPreferred,
];

/// A log as its leader sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leadership {
    pub log: LogId,
    pub leader: ReplicaId,
    pub term: Term,
    /// The other voters.
    pub followers: Vec<Follower>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Follower {
    pub replica: ReplicaId,
    pub in_sync: bool,
    pub has_room: bool,
    pub matched: LogIndex,
}

/// A transfer to a fitter replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Transfer {
    pub log: LogId,
    pub from: ReplicaId,
    pub to: ReplicaId,
    /// What speaks against the present leader.
    pub reason: Reason,
}

/// How a follower compares with its leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// It should lead, because of this reason against the leader.
    Fitter(Reason),
    /// It should not, because of this reason against itself.
    Follows(Reason),
}

/// Compares the replicas of one log.
pub struct Fitness<'a> {
    catalogue: &'a Catalogue,
    conditions: &'a Conditions,
    leadership: &'a Leadership,
    /// `None` for the metadata group.
    partition: Option<&'a PartitionInfo>,
    preferred: Option<ReplicaId>,
    racks: LeaderRacks<'a>,
    reasons: &'static [Reason],
    is_table: bool,
    is_tiered: bool,
}

impl<'a> Fitness<'a> {
    /// `None` if the catalogue doesn't have the log.
    pub fn of(
        catalogue: &'a Catalogue,
        conditions: &'a Conditions,
        leadership: &'a Leadership,
    ) -> Option<Fitness<'a>> {
        let log = leadership.log;
        let partition = catalogue.partition_of_log(log);
        let reasons = match partition {
            None if log == LogId::GROUP_ZERO => OF_METADATA,
            None => return None,
            Some(_) if log.has_state() => OF_COORDINATORS,
            Some(_) => OF_PARTITIONS,
        };
        let topic = partition.and_then(|partition| catalogue.topic(partition.topic));
        let own_racks = partition.and_then(|partition| LeaderRacks::own(catalogue, partition));
        Some(Fitness {
            catalogue,
            conditions,
            leadership,
            partition,
            preferred: partition.map(|partition| preferred(catalogue, partition)),
            racks: own_racks.unwrap_or_else(|| LeaderRacks::of_cluster(catalogue)),
            reasons,
            is_table: topic.is_some_and(|topic| topic.settings.partitioner().is_some()),
            is_tiered: topic.is_some_and(|topic| topic.was_tiered),
        })
    }

    /// The replica that leads if all are equally fit. The metadata group has none.
    pub fn preferred(&self) -> Option<ReplicaId> {
        self.preferred
    }

    /// The transfer to the fittest follower, if one is fitter than the leader.
    pub fn transfer(&self) -> Option<Transfer> {
        let Leadership { log, leader, followers, .. } = self.leadership;
        let to_fitter = |follower: &Follower| match self.judge(follower.replica) {
            Verdict::Fitter(reason) => {
                Some(Transfer { log: *log, from: *leader, to: follower.replica, reason })
            }
            Verdict::Follows(_) => None,
        };
        followers.iter().filter_map(to_fitter).min_by_key(|transfer| self.rank(transfer.to))
    }

    /// Whether a replica should take over from the leader, and why.
    pub fn judge(&self, replica: ReplicaId) -> Verdict {
        if let Some(reason) = self.inability(replica) {
            return Verdict::Follows(reason);
        }
        match self.compare(replica) {
            Verdict::Fitter(reason) => {
                self.objection(replica, reason).map_or(Verdict::Fitter(reason), Verdict::Follows)
            }
            follows => follows,
        }
    }

    /// Why a replica can't take over, however bad the leader is.
    fn inability(&self, replica: ReplicaId) -> Option<Reason> {
        let follower = self.leadership.followers.iter().find(|it| it.replica == replica);
        let is_connected = self.conditions.nodes.contains_key(&replica.node());
        if !is_connected || !follower.is_some_and(|it| it.in_sync) {
            return Some(Reason::NotInSync);
        }
        if !follower.is_some_and(|it| it.has_room) {
            return Some(Reason::DiskFull);
        }
        if !self.reaches_majority(replica) {
            return Some(Reason::LinkDown);
        }
        let is_drained = self.partition.is_some() && !self.catalogue.may_lead(replica.node());
        is_drained.then_some(Reason::Drained)
    }

    /// A replica that doesn't would lose its election, and each attempt would stop the writes.
    fn reaches_majority(&self, replica: ReplicaId) -> bool {
        let Some(reaches) = self.conditions.reaches.get(&replica.node()) else { return true };
        let Leadership { leader, followers, .. } = self.leadership;
        let voters = followers.iter().map(|it| it.replica).chain([*leader]);
        voters.filter(|voter| reaches.contains(&voter.node())).count()
            >= majority(followers.len() + 1)
    }

    /// A doubt is enough to keep a leadership from a replica, but not to take one away.
    fn compare(&self, replica: ReplicaId) -> Verdict {
        let leader = self.leadership.leader;
        for &reason in self.reasons {
            let own = self.weight(reason, replica);
            let of_leader = self.weight(reason, leader);
            let is_ignored = reason == Reason::LinkDown && mutants::is(Mutant::BalanceIgnoresLinks);
            if own > of_leader && !is_ignored {
                let is_doubt = self.check(reason, replica) == Some(Check::Unknown);
                return Verdict::Follows(if is_doubt { Reason::Unchecked } else { reason });
            }
            if own < of_leader && self.is_certain(reason, replica) {
                return Verdict::Fitter(reason);
            }
        }
        Verdict::Follows(Reason::NotPreferred)
    }

    /// Whether it is certain that `replica` is fitter than the leader in this respect. When a store
    /// fails for all, each node is in doubt before the first one is sure.
    fn is_certain(&self, reason: Reason, replica: ReplicaId) -> bool {
        if matches!(reason, Reason::LinkDown | Reason::MissesLeaders) {
            return self.conditions.has_cut_link;
        }
        let checks = [replica, self.leadership.leader].map(|it| self.check(reason, it));
        !checks.contains(&Some(Check::Unknown))
    }

    /// Why a fitter replica isn't worth a transfer for this reason.
    fn objection(&self, replica: ReplicaId, reason: Reason) -> Option<Reason> {
        if self.condition(replica).is_blocked && reason != Reason::Drained {
            return Some(Reason::LinkBlocked);
        }
        if !reason.is_balance() {
            return None;
        }
        // Two nodes with old catalogues may each prefer the other.
        if self.condition(replica).is_behind {
            return Some(Reason::MetadataBehind);
        }
        if !self.catalogue.may_lead(replica.node()) {
            return Some(Reason::Drained);
        }
        let stays = match self.partition {
            Some(partition) => partition.intended.contains(&replica),
            None => self.catalogue.metadata_voters().intended.contains(&replica.node()),
        };
        (!stays).then_some(Reason::Leaving)
    }

    /// The fittest replica has the lowest rank. Among equals the order differs from log to log.
    fn rank(&self, replica: ReplicaId) -> (Vec<usize>, usize) {
        let equals = match self.partition.zip(self.preferred) {
            Some((partition, preferred)) => stand_ins(self.catalogue, partition, preferred),
            None => {
                in_order(self.racks, LogId::GROUP_ZERO, self.catalogue.metadata_voters().replicas())
            }
        };
        let weights = self.reasons.iter().map(|reason| self.weight(*reason, replica)).collect();
        (weights, equals.iter().position(|it| *it == replica).unwrap_or(equals.len()))
    }

    /// How much a reason speaks against a replica.
    fn weight(&self, reason: Reason, replica: ReplicaId) -> usize {
        let condition = self.condition(replica);
        match reason {
            Reason::Drained => usize::from(!self.catalogue.may_lead(replica.node())),
            Reason::MetadataBehind => usize::from(condition.is_behind),
            Reason::MissesLeaders => condition.missed_leaders,
            Reason::LinkDown => condition.missed_nodes,
            Reason::Rack => self.racks.place(replica.node()),
            Reason::NotPreferred => usize::from(self.preferred != Some(replica)),
            _ => self.check(reason, replica).unwrap_or_default() as usize,
        }
    }

    /// The node's own check behind a reason, if the log depends on it.
    fn check(&self, reason: Reason, replica: ReplicaId) -> Option<Check> {
        let checks = self.condition(replica).checks;
        match reason {
            Reason::IndexFailed if self.is_table => Some(checks.index),
            Reason::StoreUnreachable if self.is_tiered => Some(checks.store),
            Reason::ClockDiffers if !mutants::is(Mutant::FitnessIgnoresClock) => Some(checks.clock),
            _ => None,
        }
    }

    fn condition(&self, replica: ReplicaId) -> Condition {
        self.conditions.nodes.get(&replica.node()).copied().unwrap_or_default()
    }
}
