//! Leaderships that have come to rest lie with the fittest replicas that their leaders reach. This
//! follows the manual's list of reasons, and shares no code with the rule.

use dlog_core::{LogId, NodeId, ReplicaId};
use dlog_replication::Catalogue;
use dlog_replication::leader_racks::LeaderRacks;
use dlog_replication::leadership::{Leadership, preferred};
use std::collections::BTreeSet;

/// What is true of a node.
pub struct Facts {
    pub is_behind: bool,
    pub has_wrong_clock: bool,
    pub reaches: BTreeSet<NodeId>,
    pub leaders_reached: usize,
}

/// # Errors
/// If a follower should lead.
pub fn check(
    catalogue: &Catalogue,
    leadership: &Leadership,
    facts: impl Fn(NodeId) -> Facts,
) -> Result<(), String> {
    let Leadership { log, leader, followers, .. } = leadership;
    let partition = catalogue.partition_of_log(*log);
    let racks = LeaderRacks::of_cluster(catalogue);
    let faults = |replica: ReplicaId| {
        let it = facts(replica.node());
        let drained = i64::from(!catalogue.may_lead(replica.node()));
        let [behind, clock] = [it.is_behind, it.has_wrong_clock].map(i64::from);
        let [links, leaders] = [it.reaches.len(), it.leaders_reached].map(|count| -(count as i64));
        match *log {
            LogId::GROUP_ZERO => vec![behind, links],
            log if log.has_state() => vec![drained, behind, leaders, links, clock],
            _ => vec![drained, behind, clock, links],
        }
    };
    let balance = |replica: ReplicaId| {
        let is_other = partition.is_some_and(|it| preferred(catalogue, it) != replica);
        (racks.place(replica.node()), is_other)
    };
    let voters = Vec::from_iter(followers.iter().map(|it| it.replica).chain([*leader]));
    for other in followers.iter().map(|it| it.replica) {
        let Facts { reaches, is_behind, .. } = facts(other.node());
        let reached = voters.iter().filter(|it| reaches.contains(&it.node())).count();
        let is_active = catalogue.may_lead(other.node());
        let can_lead = reaches.contains(&leader.node())
            && 2 * reached > voters.len()
            && (is_active || partition.is_none());
        let may_balance =
            is_active && !is_behind && partition.is_none_or(|it| it.intended.contains(&other));
        let is_fitter = faults(other) < faults(*leader)
            || (faults(other) == faults(*leader)
                && may_balance
                && balance(other) < balance(*leader));
        if can_lead && is_fitter {
            return Err(format!("{other} is fitter to lead than {leader}"));
        }
    }
    Ok(())
}
