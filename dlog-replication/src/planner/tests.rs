//! The planner on clusters that nodes leave and come to: each step is small and safe, and the steps
//! come to an end.

mod leaders;
mod racks;
mod resizing;
mod shares;

use super::*;
use crate::bootstrap::BootstrapSet;
use crate::command::{ConfirmReplicas, CreateCoordinators, SetReplicas};
use crate::outcome::CommandOutcome;
use crate::support_tests::{admit, apply, create_topic, register};
use proptest::prelude::*;

/// Whether there is a destination for every replica.
fn is_complete(forecast: &Forecast) -> bool {
    forecast.moves.iter().all(|planned| planned.to.is_some())
}

/// A founded cluster whose nodes stand in these racks.
pub(crate) fn founded(racks: &[&str]) -> Catalogue {
    founded_at(crate::LEVEL, racks)
}

pub(crate) fn founded_at(level: u32, racks: &[&str]) -> Catalogue {
    let members = (1u8..).zip(racks).map(|(node, _)| (format!("n{node}"), [node; 16]));
    let mut catalogue = Catalogue::new();
    let found = BootstrapSet::new(members).expect("valid").found_command();
    apply(&mut catalogue, CommandBody::FoundCluster(crate::FoundCluster { level, ..found }));
    for (node, rack) in (1u32..).zip(racks) {
        apply(&mut catalogue, CommandBody::RegisterNode(register(node, rack)));
    }
    catalogue
}

fn set(catalogue: &mut Catalogue, node: u32, state: NodeState) -> bool {
    let lost = state == NodeState::Removed;
    let set = SetNodeState { node, state: state.number(), from: None, lost };
    matches!(apply(catalogue, CommandBody::SetNodeState(set)), CommandOutcome::NodeStateSet { .. })
}

/// All is well, but for these nodes: nobody hears of them.
fn seen(catalogue: &Catalogue, down: &[u32]) -> Seen {
    let is_up = |node: NodeId| !down.contains(&node.0) && catalogue.node(node).is_some();
    let led = catalogue.partitions().filter_map(|partition| {
        let in_sync: BTreeSet<ReplicaId> =
            partition.confirmed.iter().copied().filter(|replica| is_up(replica.node())).collect();
        let quorum = crate::quorum::majority(partition.confirmed.len());
        (in_sync.len() >= quorum)
            .then_some((partition.log, Led { in_sync, bytes: partition.log.0 }))
    });
    Seen {
        alive: catalogue.nodes().map(|info| info.node).filter(|node| is_up(*node)).collect(),
        away: down.iter().copied().map(NodeId).collect(),
        led: led.collect(),
        ..Seen::default()
    }
}

fn confirm_all(catalogue: &mut Catalogue, arrives: impl Fn(NodeId) -> bool) {
    let open: Vec<PartitionInfo> =
        catalogue.partitions().filter(|info| !info.is_confirmed()).cloned().collect();
    for info in open.iter().filter(|info| {
        info.intended
            .iter()
            .all(|replica| info.confirmed.contains(replica) || arrives(replica.node()))
    }) {
        let voters = info.intended.iter().map(|replica| replica.0).collect();
        let membership = info.confirmed_membership.0 + 1;
        let confirm =
            ConfirmReplicas { log: info.log.0, intent: info.intent.0, membership, voters };
        apply(catalogue, CommandBody::ConfirmReplicas(confirm));
    }
    let voters = catalogue.metadata_voters().clone();
    if !voters.is_confirmed() {
        let (intent, membership) = (voters.intent.0, voters.confirmed_membership.0 + 1);
        let voters = voters.replicas().iter().map(|replica| replica.0).collect();
        apply(
            catalogue,
            CommandBody::ConfirmReplicas(ConfirmReplicas { log: 0, intent, membership, voters }),
        );
    }
}

/// Looks and follows until nothing is left to do; checks each step. Gives how many there were.
pub(crate) fn settle(catalogue: &mut Catalogue, down: &[u32]) -> usize {
    settle_with(catalogue, down, |_| {})
}

/// The same, with a change of what the planner sees.
fn settle_with(catalogue: &mut Catalogue, down: &[u32], change: impl Fn(&mut Seen)) -> usize {
    let mut steps = 0;
    let most = 4 * catalogue.partitions().len() * catalogue.nodes().len() + 20;
    loop {
        let mut seen = seen(catalogue, down);
        change(&mut seen);
        let next = next_steps(catalogue, &seen);
        if next.is_empty() {
            return steps;
        }
        steps += next.len();
        assert!(steps < most, "{steps} steps, and no end: {next:?}");
        for step in next {
            check(catalogue, &seen, &step);
            let outcome = apply(catalogue, step);
            assert!(!matches!(outcome, CommandOutcome::Rejected(_)), "{outcome:?}");
        }
        let copies =
            |info: &&PartitionInfo| info.intended.iter().any(|it| !info.confirmed.contains(it));
        assert!(catalogue.partitions().filter(copies).count() <= MOVES_AT_ONCE);
        if let Some(voters) = crate::voters::improve(
            catalogue,
            &crate::voters::Observed { fit: seen.alive.clone(), lost: seen.away.clone() },
        ) {
            apply(catalogue, CommandBody::SetMetadataVoters(voters));
        }
        confirm_all(catalogue, |node| !down.contains(&node.0));
    }
}

/// A step gives a partition its number of replicas, or changes at most one replica for another. New
/// replicas are on nodes that answer and take them.
fn check(catalogue: &Catalogue, seen: &Seen, step: &CommandBody) {
    let CommandBody::Rearrange(step) = step else { return };
    let info = catalogue
        .partition(dlog_core::TopicId(step.topic), dlog_core::PartitionIndex(step.partition))
        .expect("known");
    let before: BTreeSet<NodeId> = info.intended.iter().map(|replica| replica.node()).collect();
    let after: BTreeSet<NodeId> = step.nodes.iter().copied().map(NodeId).collect();
    let comes: Vec<&NodeId> = after.difference(&before).collect();
    assert!(
        comes.iter().all(|node| seen.alive.contains(node) && catalogue.takes_replicas(**node)),
        "{after:?}"
    );
    if before.len() != after.len() {
        let wanted = catalogue.replicas_wanted(catalogue.topic(info.topic).expect("known"));
        assert!(after.len() == wanted as usize || info.log.has_state(), "{before:?} to {after:?}");
        assert!(before.is_subset(&after) || after.is_subset(&before), "{before:?} to {after:?}");
        return;
    }
    assert!(comes.len() <= 1, "{before:?} to {after:?}");
    let leaves = before
        .difference(&after)
        .find(|node| catalogue.takes_replicas(**node) && !seen.away.contains(node));
    if leaves.is_some() {
        assert!(
            info.intended.iter().all(|replica| seen.led[&info.log].in_sync.contains(replica)),
            "it wasn't needed"
        );
    }
    if leaves.is_some_and(|node| info.confirmed.iter().any(|replica| replica.node() == *node)) {
        let survived = |set: &BTreeSet<NodeId>| {
            racks::survived(catalogue, &Vec::from_iter(set.iter().copied()))
        };
        assert!(survived(&after) >= survived(&before), "{before:?} to {after:?}");
    }
}

fn replicas(catalogue: &Catalogue) -> Vec<usize> {
    catalogue.nodes().map(|info| catalogue.replicas_on(info.node).count()).collect()
}

#[test]
fn a_node_that_is_decommissioned_is_let_go_when_it_is_empty() {
    let mut catalogue = founded(&["", "", "", ""]);
    create_topic(&mut catalogue, "a", 12, 3);
    assert_eq!(settle(&mut catalogue, &[]), 0, "all is as it should be");
    assert!(set(&mut catalogue, 1, NodeState::Decommissioning));
    let held = catalogue.replicas_on(NodeId(1)).count();
    let planned = forecast(catalogue.clone(), &seen(&catalogue, &[]));
    assert!(
        is_complete(&planned) && planned.moves.len() == held && planned.bytes() > 0,
        "{planned:?}"
    );
    assert_eq!(settle(&mut catalogue, &[]), held + 1, "each replica moves once, and the node goes");
    assert!(catalogue.was_removed(NodeId(1)) && replicas(&catalogue) == [12, 12, 12]);
    assert!(!catalogue.metadata_voters().intended.contains(&NodeId(1)));
}

#[test]
fn what_is_lost_is_rebuilt_once_somebody_can_take_it() {
    let mut catalogue = founded(&["", "", ""]);
    create_topic(&mut catalogue, "a", 5, 3);
    assert!(set(&mut catalogue, 3, NodeState::Removed));
    assert_eq!(settle(&mut catalogue, &[]), 0, "nobody can");
    let planned = forecast(catalogue.clone(), &seen(&catalogue, &[]));
    assert!(planned.moves.len() == 5 && planned.moves.iter().all(|planned| planned.to.is_none()));
    let mut catalogue = founded(&["", "", "", ""]);
    create_topic(&mut catalogue, "a", 5, 3);
    assert!(set(&mut catalogue, 3, NodeState::Removed));
    assert!(settle(&mut catalogue, &[]) >= 3);
    assert_eq!(replicas(&catalogue), [5, 5, 5]);
}

#[test]
fn a_move_goes_elsewhere_when_its_newcomer_is_away() {
    let mut catalogue = founded(&["", "", "", "", ""]);
    create_topic(&mut catalogue, "a", 1, 3);
    let info = catalogue.partitions().next().expect("one").clone();
    let home: Vec<u32> = info.intended.iter().map(|replica| replica.node().0).collect();
    let others: Vec<u32> = (1..=5).filter(|node| !home.contains(node)).collect();
    let nodes = vec![home[0], home[1], others[0]];
    apply(
        &mut catalogue,
        CommandBody::SetReplicas(SetReplicas { topic: 1, partition: 0, nodes, intent: 0 }),
    );
    assert_eq!(next_steps(&catalogue, &seen(&catalogue, &[])), [], "it is on its way");
    let steps = next_steps(&catalogue, &seen(&catalogue, &[others[0]]));
    let [CommandBody::Rearrange(step)] = &steps[..] else { panic!("{steps:?}") };
    assert!(!step.nodes.contains(&others[0]) && step.nodes.len() == 3, "{step:?}");
}

#[test]
fn a_new_node_gets_its_share_and_what_an_operator_placed_stays() {
    let mut catalogue = founded(&["", "", "", ""]);
    assert!(set(&mut catalogue, 4, NodeState::Decommissioning), "as if it weren't there yet");
    create_topic(&mut catalogue, "a", 30, 3);
    assert!(set(&mut catalogue, 4, NodeState::Active));
    confirm_all(&mut catalogue, |_| true);
    let placed = catalogue.partitions().next().expect("many").clone();
    let prefer = crate::PreferLeader { topic: 1, partition: 0, node: placed.preferred.node().0 };
    apply(&mut catalogue, CommandBody::PreferLeader(prefer));
    settle(&mut catalogue, &[]);
    let counts = replicas(&catalogue);
    assert!(
        counts.iter().max().expect("four") - counts.iter().min().expect("four") <= 2,
        "{counts:?}"
    );
    let load = Load::of(&catalogue);
    let leads: Vec<u64> = (1..=4).map(|node| load.leaderships(NodeId(node))).collect();
    assert!(
        leads.iter().max().expect("four") - leads.iter().min().expect("four") <= 2,
        "{leads:?}"
    );
    assert_eq!(catalogue.partition_of_log(placed.log).expect("there").intended, placed.intended);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    /// Whatever nodes leave, are lost, drained or down: every step is small and safe, and there is
    /// an end, with nothing left on nodes that leave if others can take it.
    #[test]
    fn steps_are_small_and_end(
        racks in proptest::collection::vec(prop::sample::select(vec!["", "a", "b", "c"]), 3..8),
        topics in proptest::collection::vec((1u32..12, 1u32..4), 1..4),
        states in proptest::collection::vec((1u32..8, 0u32..4), 0..4),
        down in prop::option::of(1u32..8),
    ) {
        let mut catalogue = founded(&racks);
        for (number, (partitions, replicas)) in topics.into_iter().enumerate() {
            create_topic(&mut catalogue, &format!("t{number}"), partitions, replicas);
        }
        let down: Vec<u32> = down.into_iter().collect();
        for (node, state) in states {
            set(&mut catalogue, node, NodeState::from_number(state).expect("one of four"));
            settle(&mut catalogue, &down);
        }
        settle(&mut catalogue, &down);
        let seen = seen(&catalogue, &down);
        for partition in catalogue.partitions().filter(|partition| seen.led.contains_key(&partition.log)) {
            let free = seen.alive.iter().any(|node| {
                catalogue.takes_replicas(*node) && partition.replica_on(*node).is_none()
            });
            let stays = |replica: &ReplicaId| catalogue.takes_replicas(replica.node());
            prop_assert!(!free || partition.intended.iter().all(stays), "{:?}", partition);
        }
    }
}

/// A cluster that began with one node doesn't keep all consumer groups there, and one that has
/// groups can shrink.
#[test]
fn coordinators_have_replicas_as_nodes_come_and_go() {
    let mut catalogue = founded(&[""]);
    apply(&mut catalogue, CommandBody::CreateCoordinators(CreateCoordinators {}));
    create_topic(&mut catalogue, "a", 2, 1);
    for node in 2..=4 {
        apply(&mut catalogue, CommandBody::AdmitNode(admit(node)));
        apply(&mut catalogue, CommandBody::RegisterNode(register(node, "")));
    }
    for _ in 0..200 {
        let steps = next_steps(&catalogue, &seen(&catalogue, &[]));
        assert!(steps.len() <= MOVES_AT_ONCE);
        steps.into_iter().for_each(|step| drop(apply(&mut catalogue, step)));
        confirm_all(&mut catalogue, |_| true);
    }
    let replicas =
        |has_state| catalogue.partitions().filter(move |info| info.log.has_state() == has_state);
    assert!(replicas(true).all(|info| info.intended.len() == 3 && info.is_confirmed()));
    assert!(
        replicas(false).all(|info| info.intended.len() == 1),
        "a topic has what its maker asked for"
    );
    for (node, left) in [(4, 3), (2, 2), (3, 1)] {
        assert!(set(&mut catalogue, node, NodeState::Decommissioning));
        assert!(is_complete(&forecast(catalogue.clone(), &seen(&catalogue, &[]))));
        settle(&mut catalogue, &[]);
        let logs: Vec<_> = catalogue.partitions().filter(|info| info.log.has_state()).collect();
        assert!(
            catalogue.was_removed(NodeId(node))
                && logs.iter().all(|info| info.intended.len() == left)
        );
    }
}
