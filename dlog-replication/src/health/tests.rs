//! The answer for clusters that are well, and for each thing that can be wrong.

use super::*;
use crate::bootstrap::{BootstrapSet, group_zero_replica};
use crate::command::{CommandBody, CreateTopic, SetNodeState, SetReplicas};
use crate::node_state::NodeState;
use crate::settings::TopicSettings;
use crate::support_tests::{admit, apply, cluster, create_topic};

/// A report of every node of a cluster in which all is well: preferred replicas lead, group 0 is
/// led by node 1.
fn well(catalogue: &Catalogue) -> BTreeMap<NodeId, NodeReport> {
    let nodes: Vec<NodeId> = catalogue.nodes().map(|info| info.node).collect();
    let report = |node: NodeId| {
        let voters = nodes
            .iter()
            .take(voter_count(nodes.len()))
            .map(|&node| group_zero_replica(node))
            .collect();
        let learners = nodes
            .iter()
            .skip(voter_count(nodes.len()))
            .map(|&node| group_zero_replica(node))
            .collect();
        let mut zero = replica(
            group_zero_replica(node),
            LogId::GROUP_ZERO,
            group_zero_replica(nodes[0]),
            voters,
        );
        if node == nodes[0] {
            zero.learners = learners;
        }
        let mut replicas = vec![zero];
        for (id, partition) in catalogue.replicas_on(node) {
            replicas.push(replica(
                id,
                partition.log,
                partition.preferred,
                partition.intended.clone(),
            ));
        }
        NodeReport { alive: true, version: "0.1.0".to_owned(), replicas, ..NodeReport::default() }
    };
    nodes.iter().map(|&node| (node, report(node))).collect()
}

fn replica(
    replica: ReplicaId,
    log: LogId,
    leader: ReplicaId,
    voters: Vec<ReplicaId>,
) -> ReplicaReport {
    let voters = if leader == replica { voters } else { Vec::new() };
    ReplicaReport {
        replica,
        log,
        term: Term(2),
        leader: Some(leader),
        high_watermark: Offset(5),
        in_sync: voters.clone(),
        voters,
        learners: Vec::new(),
        changing: false,
        waits_for: Vec::new(),
    }
}

fn codes(health: &Health) -> Vec<(&str, &str)> {
    health.reasons.iter().map(|reason| (reason.code.as_str(), reason.subject.as_str())).collect()
}

fn leading(reports: &mut BTreeMap<NodeId, NodeReport>, log: LogId) -> &mut ReplicaReport {
    let mut replicas = reports.values_mut().flat_map(|report| &mut report.replicas);
    replicas
        .find(|replica| replica.log == log && replica.leader == Some(replica.replica))
        .expect("it has a leader")
}

#[test]
fn a_cluster_without_a_reason_is_healthy() {
    let mut catalogue = cluster(&["", "", "", "b"]);
    create_topic(&mut catalogue, "events", 4, 3);
    let health = health(&catalogue, &well(&catalogue));
    assert!(health.is_healthy(), "{:?}", health.reasons);
    assert_eq!(
        health.partitions,
        PartitionCounts { total: 4, without_leader: 0, under_replicated: 0 }
    );
    let roles: Vec<&str> = health.nodes.iter().map(|node| node.role.name()).collect();
    assert_eq!(roles, ["leader", "voter", "voter", "learner"]);
    let last = &health.nodes[3];
    assert_eq!(
        (last.name.as_str(), last.address.as_str(), last.rack.as_deref()),
        ("n4", "n4:7411", Some("b"))
    );
    assert!(health.warnings.is_empty());
}

#[test]
fn a_cluster_that_is_being_formed_is_not_healthy_yet() {
    let mut reports = well(&cluster(&["", "", ""]));
    reports.values_mut().for_each(|report| report.level = 9);
    let health = health(&Catalogue::default(), &reports);
    assert_eq!(codes(&health), [("metadata_not_loaded", "group 0")]);
    assert!(health.warnings.is_empty(), "there is nothing to upgrade");
}

#[test]
fn topics_that_should_be_compacted_are_a_warning_until_the_upgrade_is_finished() {
    let mut catalogue = cluster(&["", "", ""]);
    for (name, policy) in [("deleted", "delete"), ("kept", "compact"), ("both", "compact,delete")] {
        let settings = TopicSettings::parse([format!("cleanup.policy={policy}")]).expect("valid");
        let create = CreateTopic {
            name: name.to_owned(),
            settings: Some(settings),
            ..CreateTopic::default()
        };
        apply(&mut catalogue, CommandBody::CreateTopic(create));
    }
    let health = health(&catalogue, &well(&catalogue));
    assert!(health.is_healthy(), "{:?}", health.reasons);
    let told: Vec<(&str, &str)> =
        health.warnings.iter().map(|w| (w.code.as_str(), w.subject.as_str())).collect();
    assert_eq!(told, [("topic_not_compacted", "both"), ("topic_not_compacted", "kept")]);
    apply(
        &mut catalogue,
        CommandBody::RaiseLevel(crate::RaiseLevel { level: crate::level::past::COMPACTION }),
    );
    assert_eq!(super::health(&catalogue, &well(&catalogue)).warnings, []);
}

#[test]
fn a_node_that_is_down_is_named_and_missed() {
    let mut catalogue = cluster(&["", "", ""]);
    create_topic(&mut catalogue, "events", 1, 3);
    let mut reports = well(&catalogue);
    let log = LogId(1);
    let gone = catalogue.partition_of_log(log).expect("made").intended[1];
    reports.remove(&gone.node());
    leading(&mut reports, log).in_sync.retain(|&replica| replica != gone);
    let health = health(&catalogue, &reports);
    let name = catalogue.node_name(gone.node());
    assert!(codes(&health).contains(&("node_down", name.as_str())));
    assert!(codes(&health).contains(&("under_replicated", "events/0")));
    let reason =
        health.reasons.iter().find(|reason| reason.code == "under_replicated").expect("just seen");
    assert_eq!(reason.detail, format!("2 of 3 replicas are in sync; missing: {name}"));
    assert_eq!(
        health.partitions,
        PartitionCounts { total: 1, without_leader: 0, under_replicated: 1 }
    );
    assert!(!health.nodes.iter().find(|node| node.name == name).expect("listed").alive);
}

#[test]
fn a_learner_does_not_count_as_in_sync() {
    let mut catalogue = cluster(&["", "", ""]);
    create_topic(&mut catalogue, "events", 1, 3);
    let mut reports = well(&catalogue);
    leading(&mut reports, LogId(1)).voters.pop();
    let health = health(&catalogue, &reports);
    assert_eq!(codes(&health), [("under_replicated", "events/0"), ("move_under_way", "events/0")]);
}

#[test]
fn a_lost_majority_is_one_reason_that_says_how_to_save_the_rest() {
    let mut catalogue = cluster(&["", "", ""]);
    let set =
        BootstrapSet::new((1u8..=3).map(|node| (format!("n{node}"), [node; 16]))).expect("valid");
    apply(&mut catalogue, CommandBody::FoundCluster(set.found_command()));
    create_topic(&mut catalogue, "events", 30, 3);
    create_topic(&mut catalogue, "single", 3, 1);
    let mut reports = well(&catalogue);
    reports.insert(NodeId(2), NodeReport::default());
    reports.insert(NodeId(3), NodeReport::default());
    for replica in &mut reports.get_mut(&NodeId(1)).expect("it reports").replicas {
        replica.leader = None;
    }
    let health = health(&catalogue, &reports);
    let mut lost = health.reasons.iter().filter(|reason| reason.code == "majority_lost");
    let (reason, None) = (lost.next().expect("one"), lost.next()) else { panic!("{health:?}") };
    assert!(reason.detail.starts_with("without n2, n3, there is no majority for "), "{reason:?}");
    assert!(reason.detail.contains("partitions of events, single"), "{reason:?}");
    assert!(
        reason.next.starts_with("start n2, n3 again")
            && reason.next.ends_with("backup DIR --node n1")
    );
    assert!(
        !codes(&health)
            .iter()
            .any(|(code, subject)| *code == "no_leader" && subject.starts_with("events"))
    );
    assert_eq!(
        health.partitions,
        PartitionCounts { total: 33, without_leader: 33, under_replicated: 33 }
    );
    assert_eq!(health.nodes[0].role, NodeRole::Unknown);
}

#[test]
fn a_partition_of_which_no_replica_is_left_says_whom_to_start() {
    let mut catalogue = cluster(&["", "", ""]);
    create_topic(&mut catalogue, "events", 3, 1);
    let mut reports = well(&catalogue);
    reports.remove(&NodeId(3));
    let health = health(&catalogue, &reports);
    let reason = health.reasons.last().expect("some");
    assert_eq!((reason.code.as_str(), reason.next.as_str()), ("no_leader", "start n3 again"));
}

#[test]
fn a_leader_of_the_past_is_none() {
    let mut catalogue = cluster(&["", "", ""]);
    create_topic(&mut catalogue, "events", 1, 3);
    let log = LogId(1);
    let mut reports = well(&catalogue);
    let old = leading(&mut reports, log).replica;
    let mut others = Vec::new();
    for replica in reports.values_mut().flat_map(|report| &mut report.replicas) {
        if replica.log == log && replica.replica != old {
            replica.term = Term(3);
            replica.leader = None;
            others.push(replica.replica);
        }
    }
    assert!(!leaders(&reports).contains_key(&log), "a majority has gone on to another term");
    let new = others[0];
    for replica in reports.values_mut().flat_map(|report| &mut report.replicas) {
        if replica.replica == new {
            replica.leader = Some(new);
            replica.voters = vec![old, new, others[1]];
        }
    }
    assert_eq!(leaders(&reports)[&log].leader, new);
}

#[test]
fn group_zero_is_watched_too() {
    let catalogue = cluster(&["", "", ""]);
    let mut reports = well(&catalogue);
    leading(&mut reports, LogId::GROUP_ZERO).in_sync.pop();
    assert_eq!(codes(&health(&catalogue, &reports)), [("metadata_under_replicated", "group 0")]);
    leading(&mut reports, LogId::GROUP_ZERO).changing = true;
    assert_eq!(codes(&health(&catalogue, &reports))[1], ("move_under_way", "group 0"));
}

#[test]
fn a_metadata_group_without_a_quorum_says_whom_it_misses() {
    let mut catalogue = cluster(&["", "", ""]);
    let set =
        BootstrapSet::new((1u8..=3).map(|node| (format!("n{node}"), [node; 16]))).expect("valid");
    apply(&mut catalogue, CommandBody::FoundCluster(set.found_command()));
    let mut reports = well(&catalogue);
    reports.values_mut().for_each(|report| report.replicas.clear());
    let reason = |reports: &BTreeMap<NodeId, NodeReport>| {
        let health = health(&catalogue, reports);
        health
            .reasons
            .into_iter()
            .find(|reason| reason.code == "metadata_without_leader")
            .expect("nobody leads")
    };
    assert!(reason(&reports).next.starts_with("wait for an election"));
    reports.remove(&NodeId(1));
    reports.remove(&NodeId(3));
    let told = reason(&reports);
    assert!(told.detail.ends_with("1 of its 3 voters answer"), "{told:?}");
    assert_eq!(
        told.next,
        "start n1, n3 again, or repair the network: a majority of the voters must be up"
    );
}

#[test]
fn a_node_that_is_joining_is_awaited() {
    let mut catalogue = cluster(&[""]);
    let set = BootstrapSet::new([("n1".to_owned(), [1; 16])]).expect("valid");
    apply(&mut catalogue, CommandBody::FoundCluster(set.found_command()));
    let reports = well(&catalogue);
    apply(&mut catalogue, CommandBody::AdmitNode(admit(2)));
    apply(&mut catalogue, CommandBody::AdmitNode(admit(3)));
    let health = health(&catalogue, &reports);
    assert_eq!(
        codes(&health),
        [("node_joining", "n2"), ("node_joining", "n3")],
        "and one voter is enough"
    );
    assert!(health.reasons[0].next.contains("dlog node remove n2 --force"));
}

#[test]
fn nodes_that_never_registered_are_missed() {
    let mut catalogue = cluster(&["", ""]);
    let set =
        BootstrapSet::new((1u8..=3).map(|node| (format!("n{node}"), [node; 16]))).expect("valid");
    apply(&mut catalogue, CommandBody::FoundCluster(set.found_command()));
    let mut reports = well(&catalogue);
    assert_eq!(codes(&health(&catalogue, &reports)), [("node_not_registered", "n3")]);
    reports.remove(&NodeId(3));
    let health = health(&catalogue, &reports);
    assert_eq!(codes(&health), [("node_down", "n3")]);
    assert!(health.reasons[0].detail.contains("never"));
}

#[test]
fn problems_of_nodes_are_reasons_and_risks_are_warnings() {
    let catalogue = cluster(&["", ""]);
    let mut reports = well(&catalogue);
    let report = reports.get_mut(&NodeId(2)).expect("it reports");
    report.warnings.push(Reason::new("disk_slow", "n2", "its disk is slow", "look at it"));
    (report.version, report.level) = ("0.2.0".to_owned(), catalogue.level() + 1);
    let health_with_warnings = health(&catalogue, &reports);
    assert!(health_with_warnings.is_healthy());
    let warned: Vec<&str> =
        health_with_warnings.warnings.iter().map(|warning| warning.code.as_str()).collect();
    assert_eq!(warned, ["versions_differ", "upgrade_unfinished", "disk_slow"]);
    let full = Reason::new("disk_full", "n2", "the disk is full", "make room");
    reports.get_mut(&NodeId(2)).expect("it reports").problems.push(full.clone());
    assert_eq!(health(&catalogue, &reports).reasons, [full]);
}

#[test]
fn many_reasons_of_one_code_are_summed_up() {
    let mut catalogue = cluster(&[""]);
    create_topic(&mut catalogue, "events", 50, 1);
    let mut reports = well(&catalogue);
    reports.values_mut().for_each(|report| report.replicas.truncate(1));
    let health = health(&catalogue, &reports);
    assert_eq!(health.reasons.len(), REASONS_PER_CODE_MAX + 1);
    let last = health.reasons.last().expect("many");
    assert_eq!(
        (last.code.as_str(), last.detail.as_str()),
        ("no_leader", "30 more of these are not shown")
    );
    assert_eq!(health.partitions.without_leader, 50);
}

#[test]
fn a_move_that_waits_for_a_dead_node_is_stuck() {
    let mut catalogue = cluster(&["", "", "", ""]);
    create_topic(&mut catalogue, "events", 1, 3);
    let before = catalogue.partition_of_log(LogId(1)).expect("made").clone();
    let home: Vec<u32> = before.intended.iter().map(|replica| replica.node().0).collect();
    let new = (1..=4).find(|node| !home.contains(node)).expect("one of four");
    let mut reports = well(&catalogue);
    let set = SetReplicas { topic: 1, partition: 0, nodes: vec![home[0], home[1], new], intent: 0 };
    apply(&mut catalogue, CommandBody::SetReplicas(set));
    let newcomer = catalogue.partition_of_log(LogId(1)).expect("made").intended[2];
    leading(&mut reports, LogId(1)).waits_for = vec![newcomer];
    let name = catalogue.node_name(NodeId(new));
    let moving = |health: &Health| {
        health.reasons.iter().find(|reason| reason.subject == "events/0").cloned()
    };
    let reason = moving(&health(&catalogue, &reports)).expect("it moves");
    assert!(
        reason.code == "move_under_way" && reason.detail.ends_with(&format!("it waits for {name}")),
        "{reason:?}"
    );
    reports.insert(NodeId(new), NodeReport::default());
    let reason = moving(&health(&catalogue, &reports)).expect("it should move");
    assert_eq!(reason.code, "move_stuck");
    assert!(
        reason.detail.ends_with(&format!("it waits for {name}, which does not answer")),
        "{reason:?}"
    );
    let full = Reason::new("disk_full", name.as_str(), "the disk is full", "make room");
    reports.insert(
        NodeId(new),
        NodeReport { alive: true, problems: vec![full], ..NodeReport::default() },
    );
    assert_eq!(moving(&health(&catalogue, &reports)).expect("it should move").code, "move_stuck");
}

#[test]
fn nodes_that_leave_or_are_drained_are_told() {
    let mut catalogue = cluster(&["", "", "", ""]);
    create_topic(&mut catalogue, "events", 4, 3);
    let set = |node: u32, state: NodeState| {
        let lost = state == NodeState::Removed;
        CommandBody::SetNodeState(SetNodeState { node, state: state.number(), from: None, lost })
    };
    apply(&mut catalogue, set(1, NodeState::Draining));
    let drained = health(&catalogue, &well(&catalogue));
    assert!(
        drained.is_healthy()
            && drained.warnings.iter().any(|warning| warning.code == "node_drained")
    );
    apply(&mut catalogue, set(1, NodeState::Decommissioning));
    let leaving = health(&catalogue, &well(&catalogue));
    assert_eq!(codes(&leaving), [("node_decommissioning", "n1")]);
    assert!(leaving.reasons[0].detail.contains("still holds 3 replicas"), "{:?}", leaving.reasons);
    apply(&mut catalogue, set(1, NodeState::Removed));
    let mut reports = well(&catalogue);
    reports.remove(&NodeId(1));
    let lost = health(&catalogue, &reports);
    assert!(codes(&lost).contains(&("node_removed", "n1")), "{:?}", lost.reasons);
    assert!(lost.nodes.iter().all(|node| node.name != "n1"));
}
