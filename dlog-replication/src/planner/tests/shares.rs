//! New nodes take their share of each topic, and of the bytes.

use super::*;
use dlog_core::TopicId;

const GIB: u64 = 1 << 30;

fn add_nodes(catalogue: &mut Catalogue, nodes: impl IntoIterator<Item = u32>) {
    for node in nodes {
        apply(catalogue, CommandBody::AdmitNode(admit(node)));
        apply(catalogue, CommandBody::RegisterNode(register(node, "")));
    }
}

fn with_sizes(size: impl Fn(LogId) -> u64) -> impl Fn(&mut Seen) {
    move |seen| seen.led.iter_mut().for_each(|(log, led)| led.bytes = size(*log))
}

fn by_node(catalogue: &Catalogue, weight: impl Fn(&PartitionInfo) -> u64) -> Vec<u64> {
    let sum = |node| catalogue.replicas_on(node).map(|(_, partition)| weight(partition)).sum();
    catalogue.nodes().map(|info| sum(info.node)).collect()
}

fn gap_in_topic(catalogue: &Catalogue, topic: TopicId) -> u64 {
    let counts = by_node(catalogue, |partition| u64::from(partition.topic == topic));
    counts.iter().max().expect("a node") - counts.iter().min().expect("a node")
}

fn fullest_against_mean(catalogue: &Catalogue, size: impl Fn(LogId) -> u64) -> f64 {
    let bytes = by_node(catalogue, |partition| size(partition.log));
    *bytes.iter().max().expect("a node") as f64 * bytes.len() as f64
        / bytes.iter().sum::<u64>() as f64
}

#[test]
fn a_new_node_gets_its_part_of_a_busy_topic_among_empty_ones() {
    for (level, wanted) in [(crate::LEVEL, 9), (10, 0)] {
        let mut catalogue = founded_at(level, &["", "", ""]);
        create_topic(&mut catalogue, "busy", 12, 3);
        (0..16).for_each(|number| _ = create_topic(&mut catalogue, &format!("t{number}"), 3, 3));
        add_nodes(&mut catalogue, [4]);
        let size = |log: LogId| if log.0 <= 12 { GIB } else { 0 };
        settle_with(&mut catalogue, &[], with_sizes(size));
        assert_eq!(by_node(&catalogue, |it| size(it.log))[3], wanted * GIB, "level {level}");
    }
}

#[test]
fn busy_partitions_are_swapped_for_empty_ones_of_their_topic() {
    let mut catalogue = founded(&["", "", ""]);
    create_topic(&mut catalogue, "t", 100, 3);
    add_nodes(&mut catalogue, [4, 5]);
    let size = |log: LogId| if log.0 % 10 < 3 { GIB + log.0 * 1_000_000 } else { 0 };
    settle_with(&mut catalogue, &[], with_sizes(size));
    let ratio = fullest_against_mean(&catalogue, size);
    assert!(ratio <= 1.25 && gap_in_topic(&catalogue, TopicId(1)) <= 1, "{ratio}");
}

#[test]
fn busy_topics_of_one_partition_are_swapped_for_empty_ones() {
    let mut catalogue = founded(&["", "", ""]);
    (0..100).for_each(|number| _ = create_topic(&mut catalogue, &format!("t{number}"), 1, 3));
    add_nodes(&mut catalogue, [4, 5]);
    let size = |log: LogId| if log.0 % 10 < 3 { GIB } else { 0 };
    settle_with(&mut catalogue, &[], with_sizes(size));
    assert!(fullest_against_mean(&catalogue, size) <= 1.25);
}

#[test]
fn one_large_partition_stays_where_it_is() {
    let mut catalogue = founded(&["", "", "", "", ""]);
    create_topic(&mut catalogue, "t", 10, 3);
    settle(&mut catalogue, &[]);
    let size = |log: LogId| if log.0 == 1 { GIB } else { log.0 };
    assert_eq!(settle_with(&mut catalogue, &[], with_sizes(size)), 0);
}

#[test]
fn a_node_gets_no_more_than_its_disk_and_its_memory_hold() {
    let full_disk = Room { bytes: Some(GIB), ..Room::default() };
    let little_memory = Room { replicas_max: Some(2), ..Room::default() };
    for (room, wanted) in [(full_disk, 0), (little_memory, 2)] {
        let mut catalogue = founded(&["", "", ""]);
        create_topic(&mut catalogue, "t", 12, 3);
        add_nodes(&mut catalogue, [4]);
        settle_with(&mut catalogue, &[], |seen| {
            with_sizes(|_| GIB)(seen);
            seen.rooms.insert(NodeId(4), room);
        });
        assert_eq!(catalogue.replica_count(NodeId(4)), wanted);
    }
}

#[test]
fn a_new_topic_is_mostly_spread_as_it_is_placed() {
    let mut moved = Vec::new();
    for nodes in 3..=7 {
        for partitions in [1, 2, 3, 6, 12, 50] {
            for replicas in 1..=3 {
                let mut catalogue = founded(&vec![""; nodes]);
                create_topic(&mut catalogue, "t", partitions, replicas);
                let gap = gap_in_topic(&catalogue, TopicId(1));
                moved.extend((gap > 1).then_some((nodes, partitions, replicas, gap)));
            }
        }
    }
    // The planner mends the few in which the copysets leave no even choice.
    assert!(moved.len() <= 2 && moved.iter().all(|(.., gap)| *gap == 2), "{moved:?}");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn moves_for_any_sizes_end_and_keep_the_racks(
        racks in proptest::collection::vec(prop::sample::select(vec!["", "a", "b", "c"]), 3..7),
        topics in proptest::collection::vec((1u32..20, 1u32..4), 1..5),
        sizes in proptest::collection::vec(prop::sample::select(vec![0, 0, 1, 2, 9, 40]), 80),
    ) {
        let mut catalogue = founded(&racks);
        for (number, (partitions, replicas)) in topics.into_iter().enumerate() {
            create_topic(&mut catalogue, &format!("t{number}"), partitions, replicas);
        }
        add_nodes(&mut catalogue, [racks.len() as u32 + 1]);
        let size = |log: LogId| sizes[log.0 as usize % sizes.len()] * GIB;
        settle_with(&mut catalogue, &[], with_sizes(size));
        if racks.iter().all(|rack| rack.is_empty()) {
            prop_assert!(catalogue.topics().all(|it| gap_in_topic(&catalogue, it.topic) <= 1));
        }
    }
}
