//! [`Balancer`]: decides when a leader hands its leadership to the replica that should lead. A node
//! that restarts loses all its leaderships, and gets them back after some time, so that the load is
//! distributed again. If an operator has just chosen a leader or drains a node, the transfer begins
//! at once. [`LeaderRacks`] come before the balance.

use crate::catalogue::{Catalogue, PartitionInfo};
use crate::leader_racks::LeaderRacks;
use dlog_core::{LogId, ReplicaId};
use std::collections::{BTreeMap, BTreeSet};

/// Number of consecutive checks at which the preferred replica must be in sync before the transfer,
/// since a node that has just restarted must catch up first.
const CHECKS_BEFORE_TRANSFER: u32 = 5;
/// The most transfers that one check begins. During each, the partition has no leader for some
/// milliseconds.
const TRANSFERS_PER_CHECK: usize = 8;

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

/// The replica that should lead a partition now: the preferred one, or a substitute while the
/// preferred one's node is drained. So the leaders from before a drain need not be stored.
pub fn wanted(catalogue: &Catalogue, partition: &PartitionInfo) -> ReplicaId {
    let preferred = preferred(catalogue, partition);
    if may_lead(catalogue, preferred) {
        return preferred;
    }
    stand_ins(catalogue, partition, preferred).first().copied().unwrap_or(preferred)
}

fn may_lead(catalogue: &Catalogue, replica: ReplicaId) -> bool {
    catalogue.may_lead(replica.node())
}

/// The substitutes for the preferred replica, with the best first.
fn stand_ins(
    catalogue: &Catalogue,
    partition: &PartitionInfo,
    preferred: ReplicaId,
) -> Vec<ReplicaId> {
    let others = partition.intended.iter().copied().filter(|replica| *replica != preferred);
    let others = others.filter(|replica| may_lead(catalogue, *replica)).collect();
    in_order(LeaderRacks::of(catalogue, partition), partition.log, others)
}

/// Sorts replicas by their racks. Among equals the order differs from log to log, so that one
/// node's leaderships go to all others.
fn in_order(racks: LeaderRacks<'_>, log: LogId, mut replicas: Vec<ReplicaId>) -> Vec<ReplicaId> {
    fastrand::Rng::with_seed(log.0).shuffle(&mut replicas);
    replicas.sort_by_key(|replica| racks.place(replica.node()));
    replicas
}

/// The metadata group has no preferred replica, so its leadership moves only to a better rack.
fn metadata_successor(
    catalogue: &Catalogue,
    leader: ReplicaId,
    in_sync: impl Fn(ReplicaId) -> bool,
) -> Option<ReplicaId> {
    let racks = LeaderRacks::of_cluster(catalogue);
    let voters = in_order(racks, LogId::GROUP_ZERO, catalogue.metadata_voters().replicas());
    let mut better =
        voters.into_iter().filter(|voter| racks.place(voter.node()) < racks.place(leader.node()));
    better.find(|voter| may_lead(catalogue, *voter) && in_sync(*voter))
}

/// A transfer from a replica that leads to another one that should lead and is in sync.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WantedTransfer {
    pub log: LogId,
    /// The replica that leads.
    pub replica: ReplicaId,
    /// The replica that should lead.
    pub preferred: ReplicaId,
}

impl WantedTransfer {
    /// The wanted transfer from `replica`, which leads `log`, if there is one.
    pub fn of(
        catalogue: &Catalogue,
        log: LogId,
        replica: ReplicaId,
        in_sync: impl Fn(ReplicaId) -> bool,
    ) -> Option<WantedTransfer> {
        let wanted_transfer = |preferred| Some(WantedTransfer { log, replica, preferred });
        if log == LogId::GROUP_ZERO {
            return metadata_successor(catalogue, replica, in_sync).and_then(wanted_transfer);
        }
        let partition = catalogue.partition_of_log(log)?;
        let preferred = preferred(catalogue, partition);
        if may_lead(catalogue, preferred) && (preferred == replica || in_sync(preferred)) {
            return if preferred == replica { None } else { wanted_transfer(preferred) };
        }
        let racks = LeaderRacks::of(catalogue, partition);
        let is_better = |other: ReplicaId| {
            !may_lead(catalogue, replica) || racks.place(other.node()) < racks.place(replica.node())
        };
        let mut others = stand_ins(catalogue, partition, preferred).into_iter();
        others.find(|other| is_better(*other) && in_sync(*other)).and_then(wanted_transfer)
    }
}

/// Counts for each transfer the checks at which it was wanted.
#[derive(Clone, Debug, Default)]
pub struct Balancer {
    steady: BTreeMap<ReplicaId, u32>,
}

impl Balancer {
    /// The transfers to begin now: those of `chosen` logs, for which an operator has just chosen a
    /// leader, and those that were wanted at enough checks. `counts` is the number of checks that
    /// this call counts as.
    pub fn look(
        &mut self,
        wanted_transfers: &[WantedTransfer],
        chosen: &BTreeSet<LogId>,
        counts: u32,
    ) -> Vec<WantedTransfer> {
        self.steady.retain(|replica, _| {
            wanted_transfers.iter().any(|wanted_transfer| wanted_transfer.replica == *replica)
        });
        let mut due = Vec::new();
        for wanted_transfer in wanted_transfers {
            let looks = self.steady.entry(wanted_transfer.replica).or_default();
            *looks += counts;
            let is_due = *looks >= CHECKS_BEFORE_TRANSFER || chosen.contains(&wanted_transfer.log);
            if is_due && due.len() < TRANSFERS_PER_CHECK {
                *looks = 0;
                due.push(*wanted_transfer);
            }
        }
        due
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::{AlterTopic, CommandBody, SetNodeState, SetTopicDefaults};
    use crate::node_state::NodeState;
    use crate::settings::{LEADER_RACKS, TopicSettings};
    use crate::support_tests::{apply, cluster, create_topic};
    use dlog_core::NodeId;

    fn set(catalogue: &mut Catalogue, node: NodeId, state: NodeState) {
        let set = SetNodeState { node: node.0, state: state.number(), ..SetNodeState::default() };
        apply(catalogue, CommandBody::SetNodeState(set));
        assert_eq!(catalogue.node_state(node), state);
    }

    #[test]
    fn a_drained_node_leads_nothing_and_gets_everything_back() {
        let mut catalogue = cluster(&["", "", "", ""]);
        create_topic(&mut catalogue, "a", 24, 3);
        let before = catalogue.clone();
        let leaders = |catalogue: &Catalogue, node: u32| {
            catalogue
                .partitions()
                .filter(|partition| wanted(catalogue, partition).node() == NodeId(node))
                .count()
        };
        set(&mut catalogue, NodeId(1), NodeState::Draining);
        let counts: Vec<usize> = (1..=4).map(|node| leaders(&catalogue, node)).collect();
        assert!(
            counts[0] == 0 && counts[1..].iter().all(|count| *count > 6),
            "all others take some: {counts:?}"
        );
        for partition in catalogue.partitions() {
            let (log, preferred) = (partition.log, partition.preferred);
            let wanted_transfer = |replica: ReplicaId, fit: &[ReplicaId]| {
                WantedTransfer::of(&catalogue, log, replica, |other| fit.contains(&other))
                    .map(|wanted_transfer| wanted_transfer.preferred)
            };
            if preferred.node() != NodeId(1) {
                assert_eq!(wanted_transfer(preferred, &partition.intended), None);
                continue;
            }
            let others: Vec<ReplicaId> =
                partition.intended.iter().copied().filter(|r| *r != preferred).collect();
            assert_eq!(
                wanted_transfer(preferred, &partition.intended),
                Some(wanted(&catalogue, partition))
            );
            assert_eq!(
                wanted_transfer(preferred, &others[..1]),
                Some(others[0]),
                "whoever is in sync"
            );
            assert_eq!(wanted_transfer(preferred, &[]), None, "nobody is");
            assert_eq!(
                wanted_transfer(others[0], &partition.intended),
                None,
                "it may stay where it went"
            );
        }
        set(&mut catalogue, NodeId(1), NodeState::Active);
        assert!(catalogue.partitions().eq(before.partitions()) && leaders(&catalogue, 1) == 6);
    }

    /// Two nodes in rack a, one in b and one in c. Topic `a` has a replica of 48 partitions on
    /// each.
    fn with_leader_racks(of_cluster: &str) -> Catalogue {
        let mut catalogue = cluster(&["a", "a", "b", "c"]);
        create_topic(&mut catalogue, "a", 48, 4);
        let set = SetTopicDefaults::requested(&[(LEADER_RACKS.into(), of_cluster.into())].into())
            .expect("valid");
        apply(&mut catalogue, CommandBody::SetTopicDefaults(set));
        catalogue
    }

    /// How many partitions each node should lead.
    fn leaders(catalogue: &Catalogue) -> [usize; 4] {
        let of = |node| {
            catalogue.partitions().filter(|it| wanted(catalogue, it).node() == NodeId(node)).count()
        };
        [1, 2, 3, 4].map(of)
    }

    #[test]
    fn leaders_share_the_first_rack_that_can_lead_and_a_topics_own_racks_win() {
        let mut catalogue = with_leader_racks("x,a,c");
        assert!(
            matches!(leaders(&catalogue), [18..=30, 18..=30, 0, 0]),
            "{:?}",
            leaders(&catalogue)
        );
        assert_eq!(
            LeaderRacks::of_cluster(&catalogue).note().as_deref(),
            Some("no node is in rack x")
        );
        for (own, counts) in [("b", [0, 0, 48, 0]), ("none", [12; 4])] {
            let mut catalogue = catalogue.clone();
            let settings =
                Some(TopicSettings::parse([format!("{LEADER_RACKS}={own}")]).expect("valid"));
            let alter = CommandBody::AlterTopic(AlterTopic {
                name: "a".into(),
                settings,
                ..AlterTopic::default()
            });
            assert_eq!(alter.level(), 9);
            apply(&mut catalogue, alter);
            assert_eq!(leaders(&catalogue), counts);
        }
        set(&mut catalogue, NodeId(1), NodeState::Draining);
        assert_eq!(leaders(&catalogue), [0, 48, 0, 0]);
        set(&mut catalogue, NodeId(2), NodeState::Draining);
        assert_eq!(leaders(&catalogue), [0, 0, 0, 48]);
    }

    #[test]
    fn one_transfer_reaches_the_best_rack_that_is_in_sync_and_none_follows() {
        let catalogue = with_leader_racks("a,c");
        let racks = LeaderRacks::of_cluster(&catalogue);
        for (partition, in_sync) in
            catalogue.partitions().flat_map(|it| (1..16).map(move |nodes: u32| (it, nodes)))
        {
            let is_fit = |replica: ReplicaId| in_sync >> (replica.node().0 - 1) & 1 == 1;
            let fit = || partition.intended.iter().copied().filter(|replica| is_fit(*replica));
            let next = |leader| {
                WantedTransfer::of(&catalogue, partition.log, leader, is_fit).map(|it| it.preferred)
            };
            for leader in fit() {
                let last = next(leader).unwrap_or(leader);
                assert_eq!(
                    Some(racks.place(last.node())),
                    fit().map(|it| racks.place(it.node())).min()
                );
                assert!(is_fit(last) && next(last).is_none());
            }
        }
    }

    fn wanted_transfer(number: u64) -> WantedTransfer {
        let replica = |node| ReplicaId::new(NodeId(node), number as u32);
        WantedTransfer { log: LogId(number), replica: replica(1), preferred: replica(2) }
    }

    #[test]
    fn a_wish_must_stand_for_some_looks_in_a_row() {
        let mut balancer = Balancer::default();
        let none = BTreeSet::new();
        for _ in 1..CHECKS_BEFORE_TRANSFER {
            assert_eq!(balancer.look(&[wanted_transfer(1)], &none, 1), []);
        }
        assert_eq!(balancer.look(&[], &none, 1), [], "it fell behind");
        for _ in 1..CHECKS_BEFORE_TRANSFER {
            assert_eq!(balancer.look(&[wanted_transfer(1)], &none, 1), []);
        }
        assert_eq!(balancer.look(&[wanted_transfer(1)], &none, 1), [wanted_transfer(1)]);
        assert_eq!(balancer.look(&[wanted_transfer(1)], &none, 1), [], "it begins anew");
    }

    #[test]
    fn what_an_operator_chose_goes_at_once_and_a_look_begins_few() {
        let mut balancer = Balancer::default();
        assert_eq!(
            balancer.look(
                &[wanted_transfer(1), wanted_transfer(2)],
                &BTreeSet::from([LogId(2)]),
                0
            ),
            [wanted_transfer(2)]
        );
        let many: Vec<WantedTransfer> = (0..20).map(wanted_transfer).collect();
        let chosen = (0..20).map(LogId).collect();
        assert_eq!(balancer.look(&many, &chosen, 0).len(), TRANSFERS_PER_CHECK);
    }
}
