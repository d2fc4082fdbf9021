//! What a node may become, and what the cluster keeps of it.

use crate::bootstrap::BootstrapSet;
use crate::command::{CommandBody, RegisterNode, SetNodeState, SetReplicas};
use crate::outcome::{CommandOutcome, RejectionCode};
use crate::support_tests::{apply, cluster, create, create_topic, register};
use crate::{Catalogue, Intent, NodeState};
use dlog_core::{LogId, NodeId};

fn set(catalogue: &mut Catalogue, node: u32, state: NodeState) -> CommandOutcome {
    let set = SetNodeState { node, state: state.number(), ..SetNodeState::default() };
    apply(catalogue, CommandBody::SetNodeState(set))
}

fn lose(catalogue: &mut Catalogue, node: u32) -> CommandOutcome {
    let state = NodeState::Removed.number();
    apply(
        catalogue,
        CommandBody::SetNodeState(SetNodeState { node, state, from: None, lost: true }),
    )
}

fn code(outcome: &CommandOutcome) -> RejectionCode {
    match outcome {
        CommandOutcome::Rejected(rejection) => rejection.code,
        done => panic!("{done:?} is no rejection"),
    }
}

fn founded(nodes: u8) -> Catalogue {
    let members = (1..=nodes).map(|node| (format!("n{node}"), [node; 16]));
    let mut catalogue = Catalogue::new();
    let found = BootstrapSet::new(members).expect("valid").found_command();
    apply(&mut catalogue, CommandBody::FoundCluster(found));
    catalogue
}

#[test]
fn a_node_is_drained_and_comes_back() {
    let mut catalogue = cluster(&["", ""]);
    let done = |state| CommandOutcome::NodeStateSet { node: NodeId(1), state };
    assert_eq!(set(&mut catalogue, 1, NodeState::Draining), done(NodeState::Draining));
    assert_eq!(
        set(&mut catalogue, 1, NodeState::Draining),
        done(NodeState::Draining),
        "once is as good as twice"
    );
    assert_eq!(
        code(&set(&mut catalogue, 2, NodeState::Draining)),
        RejectionCode::Unsafe,
        "nobody could lead"
    );
    let late = SetNodeState {
        node: 1,
        from: Some(NodeState::Decommissioning.number()),
        ..SetNodeState::default()
    };
    assert_eq!(
        code(&apply(&mut catalogue, CommandBody::SetNodeState(late))),
        RejectionCode::StaleIntent
    );
    apply(&mut catalogue, CommandBody::RegisterNode(RegisterNode { boot: 2, ..register(1, "") }));
    assert_eq!(
        catalogue.node_state(NodeId(1)),
        NodeState::Draining,
        "a restart changes nothing of it"
    );
    create_topic(&mut catalogue, "a", 4, 2);
    assert!(catalogue.partitions().all(|partition| partition.preferred.node() == NodeId(2)));
    set(&mut catalogue, 1, NodeState::Active);
    assert_eq!(catalogue.node_state(NodeId(1)), NodeState::Active);
    assert_eq!(code(&set(&mut catalogue, 9, NodeState::Active)), RejectionCode::InvalidArgument);
}

#[test]
fn too_few_nodes_are_not_left() {
    let mut catalogue = cluster(&["", "", "", ""]);
    create_topic(&mut catalogue, "a", 1, 3);
    set(&mut catalogue, 1, NodeState::Decommissioning);
    let refused = set(&mut catalogue, 2, NodeState::Decommissioning);
    assert_eq!(code(&refused), RejectionCode::Unsafe);
    let CommandOutcome::Rejected(why) = refused else { unreachable!("just seen") };
    assert!(why.message.contains("topic a has 3") && why.message.contains("2 nodes"), "{why}");
    assert_eq!(code(&set(&mut catalogue, 1, NodeState::Draining)), RejectionCode::InvalidArgument);
    let outcome = apply(&mut catalogue, CommandBody::CreateTopic(create("b", 1, 4)));
    assert_eq!(code(&outcome), RejectionCode::NotEnoughNodes, "who leaves takes nothing new");
    set(&mut catalogue, 1, NodeState::Active);
    set(&mut catalogue, 2, NodeState::Decommissioning);
    let partition = catalogue.partitions().next().expect("one").clone();
    let gone: Vec<u32> =
        (1..=4).filter(|node| partition.replica_on(NodeId(*node)).is_none()).collect();
    if gone == [2] {
        let set =
            SetReplicas { topic: partition.topic.0, partition: 0, nodes: vec![1, 2, 3], intent: 0 };
        assert_eq!(
            code(&apply(&mut catalogue, CommandBody::SetReplicas(set))),
            RejectionCode::Unsafe
        );
    }
}

#[test]
fn a_lost_node_is_forgotten_but_never_comes_back() {
    let mut catalogue = founded(4);
    create_topic(&mut catalogue, "a", 4, 3);
    let before = Intent::of(&catalogue, LogId::GROUP_ZERO).expect("founded");
    assert_eq!(
        code(&set(&mut catalogue, 2, NodeState::Removed)),
        RejectionCode::Unsafe,
        "it holds replicas"
    );
    lose(&mut catalogue, 2);
    let after = Intent::of(&catalogue, LogId::GROUP_ZERO).expect("founded");
    let members = after.voters.iter().chain(&after.learners).map(|replica| replica.node().0);
    assert_eq!(members.collect::<Vec<_>>(), [1, 3, 4]);
    assert!(after.version > before.version && !after.confirmed);
    assert_eq!((catalogue.nodes().len(), catalogue.removed_nodes().count()), (3, 1));
    assert!(catalogue.node_by_name("n2").is_none() && catalogue.node(NodeId(2)).is_none());
    assert!(catalogue.was_removed(NodeId(2)) && catalogue.node_name(NodeId(2)) == "n2 (removed)");
    assert!(catalogue.replicas_on(NodeId(2)).count() > 0, "they are still to be rebuilt");
    assert_eq!(
        lose(&mut catalogue, 2),
        CommandOutcome::NodeStateSet { node: NodeId(2), state: NodeState::Removed }
    );
    assert_eq!(code(&set(&mut catalogue, 2, NodeState::Active)), RejectionCode::NodeConflict);
    let back = apply(&mut catalogue, CommandBody::RegisterNode(register(2, "")));
    assert_eq!(code(&back), RejectionCode::NodeConflict);
    let loaded =
        Catalogue::load(catalogue.applied(), catalogue.entries()).expect("its own entries");
    assert_eq!(loaded, catalogue);
}

#[test]
fn the_last_who_keep_the_metadata_stay() {
    let mut catalogue = founded(1);
    assert_eq!(code(&lose(&mut catalogue, 1)), RejectionCode::Unsafe);
    let mut catalogue = founded(2);
    assert_eq!(catalogue.metadata_voters().intended, [NodeId(1)]);
    assert_eq!(code(&lose(&mut catalogue, 1)), RejectionCode::Unsafe);
    assert_eq!(
        lose(&mut catalogue, 2),
        CommandOutcome::NodeStateSet { node: NodeId(2), state: NodeState::Removed }
    );
}
