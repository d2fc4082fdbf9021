//! Topics that get more or fewer replicas.

use super::*;
use crate::catalogue::placement::copysets;
use crate::command::{CreateTopic, NodeSet};
use crate::support_tests::{change_replicas, create};

fn change(catalogue: &mut Catalogue, replicas: u32) {
    let outcome = apply(catalogue, change_replicas("a", replicas));
    assert!(matches!(outcome, CommandOutcome::TopicAltered { .. }), "{outcome:?}");
}

/// A cluster in these racks with a topic `a`, whose only partition an operator has put on `nodes`.
fn placed(racks: &[&str], nodes: &[u32]) -> Catalogue {
    let mut catalogue = founded(racks);
    let assignment = vec![NodeSet { nodes: nodes.to_vec() }];
    apply(
        &mut catalogue,
        CommandBody::CreateTopic(CreateTopic { assignment, ..create("a", 1, nodes.len() as u32) }),
    );
    catalogue
}

fn nodes_of(partition: &PartitionInfo) -> Vec<u32> {
    partition.intended.iter().map(|replica| replica.node().0).collect()
}

/// Takes the planner's next steps without completing them. Returns the first partition's nodes.
fn step(catalogue: &mut Catalogue, down: &[u32]) -> Vec<u32> {
    for step in next_steps(catalogue, &seen(catalogue, down)) {
        let outcome = apply(catalogue, step);
        assert!(!matches!(outcome, CommandOutcome::Rejected(_)), "{outcome:?}");
    }
    nodes_of(catalogue.partitions().next().expect("there is one"))
}

#[test]
fn new_replicas_form_copysets_over_all_racks_and_leaders_stay() {
    let mut catalogue = founded(&["a", "b", "c", "a", "b", "c", "a", "b", "c"]);
    create_topic(&mut catalogue, "a", 27, 1);
    let before = Vec::from_iter(catalogue.partitions().map(nodes_of));
    change(&mut catalogue, 3);
    let planned = destined(catalogue.clone(), &seen(&catalogue, &[]));
    while catalogue.partitions().any(|info| info.intended.len() == 1) {
        step(&mut catalogue, &[]);
        assert!(
            catalogue.partitions().filter(|info| !info.is_confirmed()).count() <= MOVES_AT_ONCE
        );
        confirm_all(&mut catalogue, |_| true);
    }
    assert!(
        catalogue.partitions().map(nodes_of).eq(planned.partitions().map(nodes_of)),
        "the forecast holds"
    );
    let sets = copysets(&catalogue, 3);
    for (mut nodes, before) in catalogue.partitions().map(nodes_of).zip(&before) {
        assert_eq!(nodes[..1], before[..], "the leader comes first");
        assert_eq!(
            BTreeSet::from_iter(nodes.iter().map(|node| node % 3)).len(),
            3,
            "racks of {nodes:?}"
        );
        nodes.sort_unstable();
        assert!(
            sets.sets().contains(&Vec::from_iter(nodes.iter().copied().map(NodeId))),
            "{nodes:?}"
        );
    }
    change(&mut catalogue, 1);
    settle(&mut catalogue, &[]);
    assert_eq!(Vec::from_iter(catalogue.partitions().map(nodes_of)), before);
}

#[test]
fn surplus_replicas_go_in_few_rounds() {
    let mut catalogue = founded(&["a", "b", "c"]);
    create_topic(&mut catalogue, "a", 300, 3);
    change(&mut catalogue, 2);
    for left in [300 - REMOVALS_AT_ONCE, 0] {
        step(&mut catalogue, &[]);
        assert_eq!(catalogue.partitions().filter(|info| info.intended.len() == 3).count(), left);
        confirm_all(&mut catalogue, |_| true);
    }
}

#[test]
fn a_partition_grows_in_one_step_or_not_at_all() {
    let mut catalogue = placed(&["", "", ""], &[2]);
    change(&mut catalogue, 3);
    assert_eq!(step(&mut catalogue, &[3]), [2], "two voters would need both");
    assert_eq!(step(&mut catalogue, &[]), [2, 1, 3]);
    change(&mut catalogue, 1);
    assert_eq!(step(&mut catalogue, &[3]), [2], "the old number cancels a change that is stuck");
}

#[test]
fn the_least_useful_replicas_go() {
    let kept = |down: &[u32], state: Option<(u32, NodeState)>, replicas| {
        let mut catalogue = placed(&["a", "b", "a", "c"], &[1, 2, 3]);
        change(&mut catalogue, replicas);
        assert!(state.is_none_or(|(node, state)| set(&mut catalogue, node, state)));
        step(&mut catalogue, down)
    };
    assert_eq!(kept(&[], None, 2), [1, 2], "3 shares the leader's rack");
    assert_eq!(kept(&[2], None, 2), [1, 3]);
    assert_eq!(kept(&[1], None, 2), [2, 3], "even the preferred leader");
    assert_eq!(
        kept(&[], Some((2, NodeState::Decommissioning)), 2),
        [1, 3],
        "nothing is copied to 4"
    );
    assert_eq!(
        kept(&[2], Some((3, NodeState::Decommissioning)), 2),
        [1, 3],
        "one that leaves still has the records"
    );
    assert_ne!(kept(&[], Some((1, NodeState::Draining)), 1), [1]);
    assert_eq!(kept(&[2, 3], None, 1), [1, 2, 3], "nothing changes without a leader");
}

#[test]
fn another_replica_stays_if_the_chosen_one_dies() {
    let mut catalogue = placed(&["", "", ""], &[1, 2, 3]);
    change(&mut catalogue, 1);
    assert_eq!(step(&mut catalogue, &[]), [1]);
    let mut back = catalogue.clone();
    assert!(matches!(step(&mut catalogue, &[1])[..], [2 | 3]));
    change(&mut back, 3);
    assert_eq!(step(&mut back, &[1]), [1, 2, 3]);
}

#[test]
fn a_damaged_partition_keeps_its_replicas_until_it_is_repaired() {
    let mut catalogue = founded(&["", "", ""]);
    create_topic(&mut catalogue, "a", 2, 3);
    change(&mut catalogue, 1);
    let sizes = |catalogue: &Catalogue| {
        Vec::from_iter(catalogue.partitions().map(|info| info.intended.len()))
    };
    let first = catalogue.partitions().next().expect("there are two").log;
    let damaged = Seen { damaged: BTreeSet::from([first]), ..seen(&catalogue, &[]) };
    assert_eq!(
        sizes(&destined(catalogue.clone(), &damaged)),
        [1, 1],
        "the forecast expects the repair"
    );
    for planned in next_steps(&catalogue, &damaged) {
        apply(&mut catalogue, planned);
    }
    assert_eq!(sizes(&catalogue), [3, 1]);
    step(&mut catalogue, &[]);
    assert_eq!(sizes(&catalogue), [1, 1]);
}

#[test]
fn a_running_move_ends_before_replicas_are_added() {
    let mut catalogue = placed(&["", "", "", ""], &[1]);
    apply(
        &mut catalogue,
        CommandBody::SetReplicas(SetReplicas { topic: 1, partition: 0, nodes: vec![4], intent: 0 }),
    );
    change(&mut catalogue, 3);
    assert_eq!(step(&mut catalogue, &[]), [4]);
    confirm_all(&mut catalogue, |_| true);
    assert!(matches!(step(&mut catalogue, &[])[..], [4, _, _]));
}

#[test]
fn a_lower_number_lets_a_node_leave_at_once() {
    let mut catalogue = placed(&["", "", ""], &[1, 2, 3]);
    assert!(!set(&mut catalogue, 1, NodeState::Decommissioning));
    change(&mut catalogue, 2);
    assert!(set(&mut catalogue, 1, NodeState::Decommissioning));
    assert_eq!(forecast(catalogue.clone(), &seen(&catalogue, &[])).moves, []);
    settle(&mut catalogue, &[]);
    assert!(catalogue.was_removed(NodeId(1)));
}

#[test]
fn coordinators_keep_a_leaving_replica_while_its_successor_is_down() {
    let mut catalogue = founded(&["", "", ""]);
    apply(&mut catalogue, CommandBody::CreateCoordinators(CreateCoordinators {}));
    assert!(set(&mut catalogue, 3, NodeState::Decommissioning));
    assert!(!is_complete(&forecast(catalogue.clone(), &seen(&catalogue, &[2]))));
    for (down, nodes) in [(vec![2], [1, 3]), (Vec::new(), [1, 2])] {
        settle(&mut catalogue, &down);
        for mut held in catalogue.partitions().map(nodes_of) {
            held.sort_unstable();
            assert_eq!(held, nodes, "with {down:?} down");
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    /// Whatever numbers follow each other, with nodes down and changes half done: the last one is
    /// reached.
    #[test]
    fn the_last_number_is_reached(
        racks in proptest::collection::vec(prop::sample::select(vec!["", "a", "b"]), 5..8),
        partitions in 1u32..12,
        changes in proptest::collection::vec((1u32..6, 0u32..8, any::<bool>()), 1..6),
    ) {
        let mut catalogue = founded(&racks);
        create_topic(&mut catalogue, "a", partitions, 3);
        for (replicas, down, is_completed) in &changes {
            change(&mut catalogue, *replicas);
            step(&mut catalogue, &[*down]);
            if *is_completed {
                confirm_all(&mut catalogue, |node| node.0 != *down);
            }
        }
        confirm_all(&mut catalogue, |_| true);
        settle(&mut catalogue, &[]);
        let last = changes[changes.len() - 1].0 as usize;
        prop_assert!(catalogue.partitions().all(|info| info.is_confirmed() && info.intended.len() == last));
    }
}
