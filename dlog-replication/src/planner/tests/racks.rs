//! Every log gets the best spread over the racks, from any state.

use super::*;
use crate::catalogue::placement::copysets;
use crate::command::{CreateTopic, NodeSet, RaiseLevel, SetMetadataVoters};
use crate::health::health;
use crate::level::past;
use crate::quorum::majority;
use crate::support_tests::create;
use crate::voters::{Observed, improve};

/// How many racks a log can lose, whichever they are. It shares no code with the rule.
pub(super) fn survived(catalogue: &Catalogue, set: &[NodeId]) -> usize {
    let mut sizes: BTreeMap<String, usize> = BTreeMap::new();
    for node in set {
        let rack = catalogue.node(*node).and_then(|info| info.rack.clone());
        *sizes.entry(rack.unwrap_or_else(|| node.to_string())).or_default() += 1;
    }
    let mut sizes = Vec::from_iter(sizes.into_values());
    sizes.sort_unstable();
    (1..sizes.len())
        .filter(|kept| sizes[..*kept].iter().sum::<usize>() >= majority(set.len()))
        .count()
}

/// Compares a set with every other one of its size.
#[track_caller]
fn assert_best(catalogue: &Catalogue, set: &[NodeId]) {
    let (racks, nodes) = (catalogue.racks(), catalogue.nodes().len() as u32);
    for mask in (0u32..1 << nodes).filter(|mask| mask.count_ones() as usize == set.len()) {
        let other = Vec::from_iter(
            (0..nodes).filter(|bit| mask & (1 << bit) != 0).map(|bit| NodeId(bit + 1)),
        );
        assert!(
            survived(catalogue, set) >= survived(catalogue, &other),
            "{other:?} beats {set:?} in {racks:?}"
        );
        assert!(racks.shared(set) <= racks.shared(&other), "{other:?} beats {set:?} in {racks:?}");
    }
}

/// Changes the voters until they rest. Returns the number of steps.
fn settle_voters(catalogue: &mut Catalogue) -> usize {
    let observed =
        Observed { fit: catalogue.nodes().map(|info| info.node).collect(), lost: BTreeSet::new() };
    for steps in 0..20 {
        confirm_all(catalogue, |_| true);
        let Some(set) = improve(catalogue, &observed) else { return steps };
        let before = catalogue.metadata_voters().intended.clone();
        apply(catalogue, CommandBody::SetMetadataVoters(set));
        assert!(
            survived(catalogue, &catalogue.metadata_voters().intended)
                >= survived(catalogue, &before)
        );
    }
    panic!("the voters change for ever");
}

/// The subject and the advice of each warning about racks.
fn warnings(catalogue: &Catalogue) -> Vec<(String, String)> {
    let all = health(catalogue, &BTreeMap::new()).warnings.into_iter();
    all.filter(|warning| warning.code == "rack_crowded")
        .map(|warning| (warning.subject, warning.next))
        .collect()
}

pub(super) fn join(catalogue: &mut Catalogue, rack: &str) {
    let node = catalogue.nodes().len() as u32 + 1;
    apply(catalogue, CommandBody::AdmitNode(admit(node)));
    apply(catalogue, CommandBody::RegisterNode(register(node, rack)));
    confirm_all(catalogue, |_| true);
}

/// Puts every log on random nodes.
fn scatter(catalogue: &mut Catalogue, random: &mut fastrand::Rng) {
    let nodes = 1..=catalogue.nodes().len() as u32;
    for info in Vec::from_iter(catalogue.partitions().cloned()) {
        let nodes = random.choose_multiple(nodes.clone(), info.intended.len());
        let (topic, partition) = (info.topic.0, info.index.0);
        apply(catalogue, CommandBody::Rearrange(Rearrange { topic, partition, nodes, intent: 0 }));
    }
    let nodes = random.choose_multiple(nodes, catalogue.metadata_voters().intended.len());
    apply(catalogue, CommandBody::SetMetadataVoters(SetMetadataVoters { nodes, intent: 0 }));
    confirm_all(catalogue, |_| true);
}

#[test]
fn every_log_ends_at_the_best_spread_and_no_step_makes_it_worse() {
    for seed in 0..120 {
        println!("seed {seed}");
        let mut random = fastrand::Rng::with_seed(seed);
        let names = &["a", "b", "c", "", "d"][..random.usize(2..=5)];
        let racks =
            Vec::from_iter((0..random.usize(3..=9)).map(|_| names[random.usize(..names.len())]));
        let mut catalogue = founded(&racks);
        for name in ["t", "u"] {
            create_topic(
                &mut catalogue,
                name,
                random.u32(1..8),
                random.u32(1..=racks.len().min(6) as u32),
            );
        }
        catalogue.partitions().for_each(|partition| assert_best(&catalogue, &partition.nodes()));
        if seed % 10 == 0 {
            apply(&mut catalogue, CommandBody::CreateCoordinators(CreateCoordinators {}));
        }
        scatter(&mut catalogue, &mut random);
        settle_voters(&mut catalogue);
        settle(&mut catalogue, &[]);
        assert_best(&catalogue, &catalogue.metadata_voters().intended);
        catalogue.partitions().for_each(|partition| assert_best(&catalogue, &partition.nodes()));
        assert_eq!(warnings(&catalogue), []);
    }
}

#[test]
fn a_new_rack_gets_one_replica_of_each_partition_but_not_while_a_node_is_down() {
    let mut catalogue = founded(&["a", "a", "b", "b"]);
    create_topic(&mut catalogue, "t", 12, 3);
    assert_eq!(warnings(&catalogue), [], "nothing better is possible");
    ["c", "c"].into_iter().for_each(|rack| join(&mut catalogue, rack));
    assert!(
        warnings(&catalogue)
            .iter()
            .any(|(subject, next)| subject == "t" && next.starts_with("wait"))
    );
    assert_eq!(settle(&mut catalogue, &[6]), 0);
    let intents =
        |catalogue: &Catalogue| Vec::from_iter(catalogue.partitions().map(PartitionInfo::nodes));
    let before = intents(&catalogue);
    settle(&mut catalogue, &[]);
    for (before, after) in before.iter().zip(intents(&catalogue)) {
        assert_eq!(
            (survived(&catalogue, &after), after.iter().filter(|it| !before.contains(it)).count()),
            (1, 1)
        );
    }
    assert_eq!(replicas(&catalogue), [6; 6]);
    assert_eq!(settle(&mut catalogue, &[5, 6]), 0, "a rack that is down keeps its replicas");
}

#[test]
fn replicas_follow_a_node_that_changes_its_rack() {
    let mut catalogue = founded(&["a", "b", "c", "c"]);
    create_topic(&mut catalogue, "t", 6, 3);
    apply(
        &mut catalogue,
        CommandBody::RegisterNode(crate::RegisterNode { boot: 2, ..register(3, "a") }),
    );
    assert!(settle(&mut catalogue, &[]) >= 3);
    assert!(catalogue.partitions().all(|partition| survived(&catalogue, &partition.nodes()) == 1));
}

#[test]
fn what_an_operator_placed_stays_with_a_warning() {
    let mut catalogue = founded(&["a", "b", "c", "a"]);
    let assignment = vec![NodeSet { nodes: vec![1, 2, 4] }];
    apply(
        &mut catalogue,
        CommandBody::CreateTopic(CreateTopic { assignment, ..create("t", 1, 3) }),
    );
    assert_eq!(settle(&mut catalogue, &[]), 0);
    let [(subject, next)] = &warnings(&catalogue)[..] else { panic!("one warning") };
    assert!(subject == "t" && next.ends_with("dlog partition move t/0 --replicas NODES"), "{next}");
}

#[test]
fn an_old_command_places_as_it_did_and_the_planner_then_spreads() {
    let mut catalogue = founded_at(past::RACKS - 1, &["a", "a", "a", "b", "c", "b", "c", "d", "d"]);
    let sets = |catalogue: &Catalogue| {
        let numbers =
            |set: &Vec<NodeId>| String::from_iter(set.iter().map(|node| node.0.to_string()));
        Vec::from_iter(copysets(catalogue, 5).sets().iter().map(numbers)).join(" ")
    };
    assert_eq!(
        sets(&catalogue),
        "12479 23568 13567 12489 45679 23458 13789 12568 34679",
        "the sets of version 0.7"
    );
    create_topic(&mut catalogue, "t", 1, 3);
    apply(
        &mut catalogue,
        CommandBody::Rearrange(Rearrange {
            topic: 1,
            partition: 0,
            nodes: vec![1, 2, 4],
            intent: 0,
        }),
    );
    confirm_all(&mut catalogue, |_| true);
    settle_voters(&mut catalogue);
    apply(&mut catalogue, CommandBody::RaiseLevel(RaiseLevel { level: past::RACKS }));
    assert_eq!(settle(&mut catalogue, &[]), 1);
    copysets(&catalogue, 5).sets().iter().for_each(|set| assert_best(&catalogue, set));
}

#[test]
fn five_voters_in_three_racks_are_two_two_and_one() {
    let mut catalogue = founded(&["a", "a", "a", "b", "b", "b", "c", "c", "c"]);
    settle_voters(&mut catalogue);
    let nodes = vec![1, 2, 3, 4, 7];
    apply(&mut catalogue, CommandBody::SetMetadataVoters(SetMetadataVoters { nodes, intent: 0 }));
    assert_eq!(warnings(&catalogue).len(), 1);
    assert_eq!(settle_voters(&mut catalogue), 1);
    assert_eq!(survived(&catalogue, &catalogue.metadata_voters().intended), 1);
}
