//! The leaders of each topic stay spread while nodes join.

use super::racks::join;
use super::*;

/// How many partitions of a topic each node should lead.
fn leaders(catalogue: &Catalogue, topic: &str) -> Vec<usize> {
    let topic = catalogue.topic_by_name(topic).expect("a topic").topic;
    let of = |node| catalogue.partitions_of(topic).filter(|it| it.preferred.node() == node).count();
    catalogue.nodes().map(|info| of(info.node)).collect()
}

fn gap(counts: &[usize]) -> usize {
    counts.iter().max().expect("a node") - counts.iter().min().expect("a node")
}

/// Three nodes with the coordinators and a topic of 12 partitions become five.
fn grown() -> Catalogue {
    let mut catalogue = founded(&["", "", ""]);
    create_topic(&mut catalogue, "orders", 12, 3);
    apply(&mut catalogue, CommandBody::CreateCoordinators(CreateCoordinators::default()));
    confirm_all(&mut catalogue, |_| true);
    (0..2).for_each(|_| join(&mut catalogue, ""));
    settle(&mut catalogue, &[]);
    catalogue
}

#[test]
fn new_nodes_get_their_share_of_each_topic() {
    let catalogue = grown();
    for topic in ["orders", "__coordinator"] {
        assert!(gap(&leaders(&catalogue, topic)) <= 1, "{:?}", leaders(&catalogue, topic));
    }
}

#[test]
fn topics_of_one_partition_are_spread_by_the_totals() {
    let mut catalogue = founded(&["", "", ""]);
    for number in 0..40 {
        create_topic(&mut catalogue, &format!("t{number}"), 1, 3);
    }
    confirm_all(&mut catalogue, |_| true);
    join(&mut catalogue, "");
    settle(&mut catalogue, &[]);
    let load = Load::of(&catalogue);
    let totals = Vec::from_iter((1..=4).map(|node| load.leaderships(NodeId(node)) as usize));
    assert!(gap(&totals) <= 2, "{totals:?}");
}

#[test]
fn neither_a_new_topic_nor_an_operators_choice_makes_a_leader_move() {
    for nodes in [3, 4, 5, 6] {
        let mut catalogue = founded(&vec![""; nodes]);
        for partitions in [3, 1, 7, 12, 2, 5] {
            create_topic(&mut catalogue, &format!("t{partitions}"), partitions, 3);
            confirm_all(&mut catalogue, |_| true);
            assert!(gap(&leaders(&catalogue, &format!("t{partitions}"))) <= 1);
        }
    }
    let mut catalogue = founded(&["", "", ""]);
    create_topic(&mut catalogue, "t", 3, 3);
    confirm_all(&mut catalogue, |_| true);
    let second = catalogue.partitions().nth(1).expect("three").preferred.node();
    let prefer = crate::PreferLeader { topic: 1, partition: 0, node: second.0 };
    apply(&mut catalogue, CommandBody::PreferLeader(prefer));
    assert_eq!(settle(&mut catalogue, &[]), 0);
}
