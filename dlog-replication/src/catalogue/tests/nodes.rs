//! How nodes found a cluster, join it and register.

use super::*;

#[test]
fn a_node_registers_and_comes_back() {
    let mut catalogue = cluster(&["", "r2"]);
    let info = catalogue.node_by_name("n2").expect("registered");
    assert_eq!((info.node, info.rack.as_deref(), info.boot), (NodeId(2), Some("r2"), 1));
    let moved =
        RegisterNode { boot: 2, client_address: "elsewhere:1".to_owned(), ..register(2, "") };
    apply(&mut catalogue, CommandBody::RegisterNode(moved));
    let info = catalogue.node(NodeId(2)).expect("registered");
    assert_eq!(
        (info.client_address.as_str(), info.rack.as_deref(), info.boot),
        ("elsewhere:1", None, 2)
    );
    assert_eq!(rejection(&mut catalogue, boots(2, 1)), RejectionCode::StaleBoot);
    assert_eq!(catalogue.nodes().len(), 2);
}

#[test]
fn a_node_has_an_address_for_each_listener() {
    let mut catalogue = cluster(&["", ""]);
    let further = vec!["localhost:1".to_owned(), "lan:1".to_owned()];
    let more = RegisterNode { boot: 2, further_client_addresses: further, ..register(2, "") };
    let (more, one) = (CommandBody::RegisterNode(more), boots(2, 3));
    apply(&mut catalogue, more);
    let told = |catalogue: &Catalogue, node| {
        let info = catalogue.node(NodeId(node)).expect("registered").clone();
        [0, 1, 2, 3].map(|listener| info.client_address_at(listener).to_owned())
    };
    assert_eq!(told(&catalogue, 2), ["n2:7411", "localhost:1", "lan:1", "n2:7411"]);
    assert_eq!(told(&catalogue, 1), ["n1:7411"; 4]);
    apply(&mut catalogue, one);
    assert_eq!(told(&catalogue, 2), ["n2:7411"; 4], "it has one listener again");
}

#[test]
fn a_name_an_id_and_a_directory_belong_together() {
    let mut catalogue = cluster(&["", ""]);
    let mut refused =
        |register: RegisterNode| rejection(&mut catalogue, CommandBody::RegisterNode(register));
    let renamed = RegisterNode { name: "other".to_owned(), ..register(1, "") };
    assert_eq!(refused(renamed), RejectionCode::NodeConflict);
    let taken = RegisterNode { name: "n1".to_owned(), ..register(3, "") };
    assert_eq!(refused(taken), RejectionCode::NodeConflict);
    let wiped = RegisterNode { directory: vec![99; 16], boot: 2, ..register(1, "") };
    assert_eq!(refused(wiped), RejectionCode::NodeConflict);
}

#[test]
fn nonsense_nodes_are_refused() {
    let mut catalogue = Catalogue::new();
    let good = register(1, "");
    let bad = [
        RegisterNode { node: 0, ..good.clone() },
        RegisterNode { name: String::new(), ..good.clone() },
        RegisterNode { name: "a b".to_owned(), ..good.clone() },
        RegisterNode { client_address: String::new(), ..good.clone() },
        RegisterNode { peer_address: "x".repeat(1000), ..good.clone() },
        RegisterNode { rack: "\n".to_owned(), ..good.clone() },
        RegisterNode { version: "v".repeat(65), ..good.clone() },
        RegisterNode { shards: 0, ..good.clone() },
        RegisterNode { shards: 100_000, ..good.clone() },
        RegisterNode { boot: 0, ..good.clone() },
        RegisterNode { directory: vec![1; 15], ..good.clone() },
        RegisterNode { further_client_addresses: vec![String::new()], ..good.clone() },
        RegisterNode { further_client_addresses: vec!["h:1".to_owned(); 16], ..good },
    ];
    for register in bad {
        assert_eq!(
            rejection(&mut catalogue, CommandBody::RegisterNode(register)),
            RejectionCode::InvalidNode
        );
    }
}

#[test]
fn a_founded_cluster_knows_its_nodes_at_once() {
    let set =
        BootstrapSet::new((1u8..=3).map(|node| (format!("n{node}"), [node; 16]))).expect("valid");
    let found = || CommandBody::FoundCluster(set.found_command());
    let mut catalogue = cluster(&[""]);
    assert_eq!(apply(&mut catalogue, found()), CommandOutcome::ClusterFounded);
    assert_eq!(catalogue.cluster(), Some(set.cluster_id()));
    assert_eq!(catalogue.nodes().len(), 3);
    assert!(catalogue.node(NodeId(1)).expect("known").is_registered());
    assert!(!catalogue.node(NodeId(3)).expect("known").is_registered());
    assert_eq!(
        apply(&mut catalogue, found()),
        CommandOutcome::ClusterFounded,
        "once is as good as twice"
    );
    create_topic(&mut catalogue, "early", 1, 0);
    assert_eq!(
        catalogue.topic_by_name("early").expect("made").replicas,
        3,
        "not as many as were quick to register"
    );

    let other = BootstrapSet::new([("n1".to_owned(), [1; 16])]).expect("valid");
    let other = CommandBody::FoundCluster(other.found_command());
    assert_eq!(rejection(&mut catalogue, other), RejectionCode::ClusterConflict);
    let stranger = CommandBody::RegisterNode(register(4, ""));
    assert_eq!(rejection(&mut catalogue, stranger), RejectionCode::NodeConflict);
    assert!(matches!(apply(&mut catalogue, boots(3, 1)), CommandOutcome::NodeRegistered { .. }));
}

#[test]
fn a_node_is_let_in_once_and_counts_when_it_has_come() {
    let mut catalogue = founded(1);
    let before = catalogue.metadata_voters().clone();
    let let_in = CommandOutcome::NodeRegistered { node: NodeId(2) };
    assert_eq!(apply(&mut catalogue, CommandBody::AdmitNode(admit(2))), let_in);
    let intent = catalogue.applied();
    let metadata = catalogue.metadata_voters().clone();
    assert_eq!(
        (metadata.intended, metadata.intent),
        (before.intended, intent),
        "the same voters, one more to follow"
    );
    let followers = Intent::of(&catalogue, LogId::GROUP_ZERO).expect("founded").learners;
    assert_eq!(followers, [crate::bootstrap::group_zero_replica(NodeId(2))].into());
    assert_eq!(
        apply(&mut catalogue, CommandBody::AdmitNode(admit(2))),
        let_in,
        "it lost the answer and asks again"
    );
    assert_eq!(catalogue.metadata_voters().intent, intent);

    create_topic(&mut catalogue, "early", 1, 0);
    assert_eq!(
        catalogue.topic_by_name("early").expect("made").replicas,
        1,
        "nothing is placed on who may never come"
    );
    assert_eq!(
        rejection(&mut catalogue, CommandBody::CreateTopic(create("a", 1, 2))),
        RejectionCode::NotEnoughNodes
    );
    assert_eq!(apply(&mut catalogue, boots(2, 1)), let_in);
    create_topic(&mut catalogue, "late", 1, 0);
    assert_eq!(catalogue.topic_by_name("late").expect("made").replicas, 2);
}

#[test]
fn who_is_not_let_in_is_told_why() {
    let lonely = CommandBody::AdmitNode(admit(2));
    assert_eq!(
        rejection(&mut Catalogue::new(), lonely),
        RejectionCode::ClusterConflict,
        "there is no cluster"
    );
    let mut catalogue = founded(2);
    let wiped = AdmitNode { directory: vec![99; 16], ..admit(2) };
    let outcome = apply(&mut catalogue, CommandBody::AdmitNode(wiped.clone()));
    assert!(
        matches!(outcome, CommandOutcome::Rejected(why) if why.message.contains("dlog node remove n2 --force"))
    );
    let mut refused = |admit: AdmitNode| rejection(&mut catalogue, CommandBody::AdmitNode(admit));
    assert_eq!(refused(wiped), RejectionCode::NodeConflict);
    assert_eq!(
        refused(AdmitNode { name: "other".to_owned(), ..admit(2) }),
        RejectionCode::NodeConflict
    );
    assert_eq!(
        refused(AdmitNode { name: "a b".to_owned(), ..admit(3) }),
        RejectionCode::InvalidNode
    );
    assert_eq!(
        refused(AdmitNode { peer_address: String::new(), ..admit(3) }),
        RejectionCode::InvalidNode
    );
    assert_eq!(
        refused(AdmitNode { directory: vec![3; 15], ..admit(3) }),
        RejectionCode::InvalidNode
    );
}

#[test]
fn a_bootstrap_set_that_contradicts_itself_or_a_node_is_refused() {
    let mut catalogue = cluster(&["", ""]);
    let set = |members: &[(&str, u8)]| {
        let members = members.iter().map(|(name, id)| ((*name).to_owned(), [*id; 16]));
        BootstrapSet::new(members).expect("valid").found_command()
    };
    let good = set(&[("n1", 1), ("n2", 2)]);
    let mut refused =
        |found: FoundCluster| rejection(&mut catalogue, CommandBody::FoundCluster(found));
    assert_eq!(refused(set(&[("n1", 1)])), RejectionCode::NodeConflict, "n2 is registered");
    assert_eq!(
        refused(set(&[("n1", 1), ("n2", 9)])),
        RejectionCode::NodeConflict,
        "n2 has another directory"
    );
    assert_eq!(
        refused(FoundCluster { members: Vec::new(), ..good.clone() }),
        RejectionCode::InvalidNode
    );
    assert_eq!(
        refused(FoundCluster { cluster: vec![1], ..good.clone() }),
        RejectionCode::Malformed
    );
    let twice = [good.members.clone(), good.members[..1].to_vec()].concat();
    assert_eq!(refused(FoundCluster { members: twice, ..good }), RejectionCode::NodeConflict);
}
