//! Who leads a log. The catalogue and [`LeaderRacks`] name the [`preferred`] replica, [`Fitness`]
//! compares the replicas as they are now, and the [`Balancer`] says when a transfer begins.

mod balancer;
mod conditions;
mod fitness;
mod reason;
mod waits;

pub use balancer::Balancer;
pub use conditions::{Condition, Conditions};
pub use fitness::{Fitness, Follower, Leadership, Transfer, Verdict};
pub use reason::Reason;

use crate::catalogue::{Catalogue, PartitionInfo};
use crate::leader_racks::LeaderRacks;
use dlog_core::{LogId, ReplicaId};

/// The replica that should lead while its node isn't drained: the catalogue's choice, unless
/// another one is in a better rack. The catalogue ignores `leader.racks`, so the balance returns
/// with its removal.
pub fn preferred(catalogue: &Catalogue, partition: &PartitionInfo) -> ReplicaId {
    let racks = LeaderRacks::of(catalogue, partition);
    let own = racks.place(partition.preferred.node());
    if partition.intended.iter().all(|replica| racks.place(replica.node()) >= own) {
        return partition.preferred;
    }
    in_order(racks, partition.log, partition.intended.clone())[0]
}

/// The substitutes for the preferred replica, with the best first.
fn stand_ins(
    catalogue: &Catalogue,
    partition: &PartitionInfo,
    preferred: ReplicaId,
) -> Vec<ReplicaId> {
    let others = partition.intended.iter().copied().filter(|replica| *replica != preferred);
    let others = others.filter(|replica| catalogue.may_lead(replica.node())).collect();
    in_order(LeaderRacks::of(catalogue, partition), partition.log, others)
}

/// Sorts replicas by their racks. Among equals the order differs from log to log, so that one
/// node's leaderships go to all others.
fn in_order(racks: LeaderRacks<'_>, log: LogId, mut replicas: Vec<ReplicaId>) -> Vec<ReplicaId> {
    fastrand::Rng::with_seed(log.0).shuffle(&mut replicas);
    replicas.sort_by_key(|replica| racks.place(replica.node()));
    replicas
}

#[cfg(test)]
mod tests;
