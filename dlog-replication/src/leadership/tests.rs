//! A cluster of balancers whose transfers succeed at once.

use super::*;
use crate::command::{
    AlterTopic, CommandBody, CreateCoordinators, CreateTopic, PreferLeader, SetNodeState,
    SetTierStore, SetTopicDefaults,
};
use crate::connectivity::{Check, Checks, Connectivity, PeerState};
use crate::node_state::NodeState;
use crate::planner::tests::{founded, settle};
use crate::settings::{LEADER_RACKS, TopicSettings};
use crate::support_tests::{apply, cluster, create, create_topic};
use dlog_core::{LogIndex, MonotonicTime, NodeId, Term};
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

struct Cluster {
    catalogue: Catalogue,
    cuts: Vec<(u32, u32)>,
    checks: BTreeMap<u32, Checks>,
    leaders: BTreeMap<LogId, (ReplicaId, Term)>,
    balancers: BTreeMap<NodeId, Balancer>,
    now: MonotonicTime,
}

impl Cluster {
    /// The preferred replicas lead.
    fn of(catalogue: Catalogue) -> Cluster {
        let leaders = catalogue.partitions().map(|it| (it.log, (it.preferred, Term(1)))).collect();
        let balancers = catalogue.nodes().map(|info| (info.node, Balancer::default())).collect();
        let now = MonotonicTime(0);
        Cluster { catalogue, cuts: Vec::new(), checks: BTreeMap::new(), leaders, balancers, now }
    }

    /// With coordinators, and the topics `plain`, `table` and `tiered` of `count` partitions.
    fn with_nodes(count: u32) -> Cluster {
        let mut catalogue = founded(&vec![""; count as usize]);
        apply(&mut catalogue, CommandBody::CreateCoordinators(CreateCoordinators::default()));
        apply(&mut catalogue, CommandBody::SetTierStore(SetTierStore::new(7)));
        for (name, settings) in [
            ("plain", &[][..]),
            ("table", &["cleanup.policy=compact", "kv.partitioner=murmur2"]),
            ("tiered", &["remote.storage.enable=true"]),
        ] {
            let settings = Some(TopicSettings::parse(settings.iter().copied()).expect("valid"));
            let topic = CreateTopic { settings, ..create(name, count, 3) };
            apply(&mut catalogue, CommandBody::CreateTopic(topic));
            assert!(catalogue.topic_by_name(name).is_some(), "{name}");
        }
        settle(&mut catalogue, &[]);
        Cluster::of(catalogue)
    }

    fn reaches(&self, node: NodeId) -> BTreeSet<NodeId> {
        let is_cut = |other: NodeId| {
            other != node
                && [(node.0, other.0), (other.0, node.0)].iter().any(|it| self.cuts.contains(it))
        };
        self.balancers.keys().copied().filter(|other| !is_cut(*other)).collect()
    }

    fn conditions(&self, node: NodeId) -> Conditions {
        let has_majority = |log| self.leadership(log).followers.iter().any(|it| it.in_sync);
        let of_topics =
            self.leaders.iter().filter(|(log, _)| !log.has_state() && has_majority(**log));
        let leaders = BTreeSet::from_iter(of_topics.map(|(_, (leader, _))| leader.node()));
        let state = |of: NodeId| PeerState {
            reaches: self.reaches(of),
            leaders: &leaders & &self.reaches(of),
            checks: self.checks.get(&of.0).copied().unwrap_or_default(),
            ..PeerState::default()
        };
        let peers = self.reaches(node).into_iter().filter(|peer| *peer != node);
        let connectivity = Connectivity {
            node,
            own: state(node),
            peers: peers.map(|peer| (peer, state(peer))).collect(),
            nodes: self.balancers.keys().copied().collect(),
        };
        Conditions::of(&connectivity, !connectivity.missed().is_empty(), &[])
    }

    fn leadership(&self, log: LogId) -> Leadership {
        let (leader, term) = self.leaders[&log];
        let reached = self.reaches(leader.node());
        let replicas = &self.catalogue.partition_of_log(log).expect("a partition").intended;
        let followers = replicas.iter().filter(|it| **it != leader).map(|&replica| Follower {
            replica,
            in_sync: reached.contains(&replica.node()),
            has_room: true,
            matched: LogIndex(1),
        });
        Leadership { log, leader, term, followers: followers.collect() }
    }

    fn elect(&mut self, log: LogId, replica: ReplicaId) {
        let term = Term(self.leaders[&log].1.0 + 1);
        self.leaders.insert(log, (replica, term));
    }

    /// Returns the number of transfers.
    fn run(&mut self, seconds: u64) -> usize {
        let mut count = 0;
        for _ in 0..seconds {
            self.now = self.now.plus(Duration::from_secs(1));
            for node in Vec::from_iter(self.balancers.keys().copied()) {
                let here = self.leaders.iter().filter(|(_, (leader, _))| leader.node() == node);
                let led = Vec::from_iter(here.map(|(log, _)| self.leadership(*log)));
                let conditions = self.conditions(node);
                let balancer = self.balancers.get_mut(&node).expect("a node");
                for transfer in balancer.look(&self.catalogue, &conditions, &led, self.now) {
                    self.elect(transfer.log, transfer.to);
                    count += 1;
                }
            }
        }
        count
    }

    /// How many partitions of a topic each node leads.
    fn led(&self, topic: &str) -> Vec<usize> {
        let topic = self.catalogue.topic_by_name(topic).expect("a topic").topic;
        let count = |node: &NodeId| {
            let all = self.catalogue.partitions_of(topic);
            all.filter(|it| self.leaders[&it.log].0.node() == *node).count()
        };
        self.balancers.keys().map(count).collect()
    }

    fn fail(&mut self, node: u32, checks: Checks) {
        self.checks.insert(node, checks);
    }

    /// The partition of `plain` that prefers node 1, and its replica on a node.
    fn of_first(&self, node: u32) -> (LogId, ReplicaId) {
        let topic = self.catalogue.topic_by_name("plain").expect("a topic").topic;
        let mut all = self.catalogue.partitions_of(topic);
        let partition = all.find(|it| it.preferred.node() == NodeId(1)).expect("one for each node");
        (partition.log, partition.replica_on(NodeId(node)).expect("a replica"))
    }

    /// Node 1 loses that partition to node 2.
    fn lose(&mut self) -> LogId {
        let (log, replica) = self.of_first(2);
        self.elect(log, replica);
        log
    }

    fn seconds_until_transfer(&mut self) -> usize {
        (1..1000).find(|_| self.run(1) > 0).expect("a transfer")
    }

    fn second(&mut self) -> &mut Balancer {
        self.balancers.get_mut(&NodeId(2)).expect("a node")
    }
}

const WELL: Checks = Checks { index: Check::Passed, store: Check::Passed, clock: Check::Passed };
const NO_INDEX: Checks = Checks { index: Check::Failed, ..WELL };
const NO_STORE: Checks = Checks { store: Check::Failed, ..WELL };
const WRONG_CLOCK: Checks = Checks { clock: Check::Failed, ..WELL };
const COORDINATORS: &str = "__coordinator";

fn set(catalogue: &mut Catalogue, node: u32, state: NodeState) {
    let set = SetNodeState { node, state: state.number(), ..SetNodeState::default() };
    apply(catalogue, CommandBody::SetNodeState(set));
    assert_eq!(catalogue.node_state(NodeId(node)), state);
}

#[test]
fn a_fault_takes_the_logs_that_depend_on_it_and_they_return() {
    for (checks, kept) in [
        (NO_INDEX, [true, false, true, true]),
        (NO_STORE, [true, true, false, true]),
        (WRONG_CLOCK, [false; 4]),
    ] {
        let mut cluster = Cluster::with_nodes(3);
        cluster.fail(1, checks);
        let moved = cluster.run(2);
        let leads = ["plain", "table", "tiered", COORDINATORS].map(|it| cluster.led(it)[0] > 0);
        assert_eq!((leads, cluster.run(60)), (kept, 0), "{checks:?}");
        let now = cluster.now;
        let displaced = cluster.balancers.values().flat_map(|it| it.displaced(now));
        assert_eq!(BTreeSet::from_iter(displaced).len(), moved.min(1));
        cluster.fail(1, WELL);
        assert_eq!((cluster.run(4), cluster.run(60)), (0, moved));
    }
}

#[test]
fn a_store_that_is_down_for_all_moves_nothing() {
    let mut cluster = Cluster::with_nodes(3);
    for store in [Check::Unknown, Check::Failed, Check::Unknown, Check::Passed] {
        for node in 1..=3 {
            cluster.fail(node, Checks { store, ..WELL });
            assert_eq!(cluster.run(10), 0, "{:?}", cluster.checks);
        }
    }
}

#[test]
fn a_wrong_clock_loses_all_its_logs_at_once() {
    let mut cluster = Cluster::with_nodes(3);
    cluster.fail(1, WRONG_CLOCK);
    assert!(cluster.run(1) > 8);
    assert_eq!(cluster.led(COORDINATORS)[0], 0);
}

#[test]
fn a_cut_link_gives_a_wrong_clock_only_the_coordinators() {
    let mut cluster = Cluster::with_nodes(3);
    cluster.cuts = vec![(1, 2)];
    cluster.run(1);
    assert_eq!(cluster.led("plain"), [0, 0, 3]);
    cluster.fail(3, WRONG_CLOCK);
    cluster.run(10);
    assert_eq!((cluster.led("plain")[2], cluster.led(COORDINATORS)), (0, vec![0, 0, 32]));
}

#[test]
fn the_coordinators_of_a_chain_go_to_the_node_that_reaches_all_leaders() {
    let mut cluster = Cluster::with_nodes(5);
    cluster.cuts = vec![(1, 3), (1, 4), (1, 5), (2, 4), (2, 5), (3, 5)];
    cluster.run(10);
    assert_eq!(cluster.led(COORDINATORS), [0, 0, 32, 0, 0]);
}

#[test]
fn a_node_that_is_only_slow_to_notice_an_end_gets_no_leadership() {
    let cluster = Cluster { cuts: vec![(1, 3)], ..Cluster::with_nodes(3) };
    let leadership = cluster.leadership(cluster.of_first(1).0);
    for (has_cut_link, reason) in [(false, None), (true, Some(Reason::LinkDown))] {
        let conditions = Conditions { has_cut_link, ..cluster.conditions(NodeId(1)) };
        let fitness = Fitness::of(&cluster.catalogue, &conditions, &leadership).expect("a log");
        assert_eq!(fitness.transfer().map(|transfer| transfer.reason), reason);
    }
}

#[test]
fn each_repeated_loss_doubles_the_wait_until_the_node_has_been_stable() {
    let mut cluster = Cluster::with_nodes(3);
    let wait = |cluster: &mut Cluster| {
        cluster.lose();
        cluster.seconds_until_transfer() - 1
    };
    assert_eq!([(); 8].map(|()| wait(&mut cluster)), [4, 10, 20, 40, 80, 160, 320, 320]);
    cluster.run(900);
    assert_eq!(wait(&mut cluster), 4);
}

#[test]
fn the_first_loss_of_a_leadership_that_was_given_is_no_repeat() {
    let mut cluster = Cluster::with_nodes(3);
    cluster.run(1);
    let (log, first) = cluster.of_first(1);
    let partition = cluster.catalogue.partition_of_log(log).expect("a partition");
    let prefer = PreferLeader { topic: partition.topic.0, partition: partition.index.0, node: 2 };
    apply(&mut cluster.catalogue, CommandBody::PreferLeader(prefer));
    assert_eq!(cluster.run(2), 1);
    cluster.elect(log, first);
    assert_eq!(cluster.seconds_until_transfer() - 1, 4);
}

#[test]
fn a_flapping_link_stops_moving_leaderships() {
    let mut cluster = Cluster::with_nodes(3);
    let flaps = [(); 10].map(|()| {
        cluster.cuts = vec![(1, 3)];
        let away = cluster.run(8);
        cluster.cuts.clear();
        away + cluster.run(12)
    });
    assert!(flaps[0] > 0 && flaps[3..] == [0; 7], "{flaps:?}");
}

#[test]
fn a_new_address_delays_the_balance_but_no_order_and_no_drain() {
    let with_new_address = || {
        let mut cluster = Cluster::with_nodes(3);
        for last in [1, 2] {
            cluster.second().note_address(NodeId(1), [10, 0, 0, last].into(), MonotonicTime(0));
        }
        let log = cluster.lose();
        (cluster, log)
    };
    assert_eq!(with_new_address().0.seconds_until_transfer(), 35);

    let (mut cluster, log) = with_new_address();
    cluster.second().order(log, NodeId(1), MonotonicTime(0));
    assert_eq!(cluster.seconds_until_transfer(), 1);
    cluster.lose();
    assert_eq!(cluster.seconds_until_transfer(), 34, "an order counts once");

    let (mut cluster, log) = with_new_address();
    cluster.run(1);
    let partition = cluster.catalogue.partition_of_log(log).expect("a partition");
    let prefer = PreferLeader { topic: partition.topic.0, partition: partition.index.0, node: 1 };
    apply(&mut cluster.catalogue, CommandBody::PreferLeader(prefer));
    assert_eq!(cluster.seconds_until_transfer(), 1);

    let (mut cluster, log) = with_new_address();
    set(&mut cluster.catalogue, 2, NodeState::Draining);
    cluster.run(3);
    assert_eq!(cluster.leaders[&log].0.node(), NodeId(1));
}

#[test]
fn a_node_that_catches_up_waits_only_while_it_advances() {
    let cluster = Cluster::with_nodes(3);
    let (log, leader) = cluster.of_first(2);
    let first = cluster.of_first(1).1;
    let follower = Follower { replica: first, in_sync: true, has_room: true, matched: LogIndex(1) };
    let led = Leadership { log, leader, term: Term(1), followers: vec![follower] };
    let conditions = Conditions::well(&cluster.catalogue);
    let mut balancer = Balancer::default();
    let begins = (0..20).position(|second| {
        let lagging = Follower { in_sync: false, matched: LogIndex(second.min(9)), ..follower };
        let other = Leadership { log: LogId(999), followers: vec![lagging], ..led.clone() };
        let now = MonotonicTime(0).plus(Duration::from_secs(second));
        !balancer.look(&cluster.catalogue, &conditions, &[led.clone(), other], now).is_empty()
    });
    assert_eq!(begins, Some(10));
}

#[test]
fn a_drained_node_leads_nothing_and_gets_everything_back() {
    let mut catalogue = cluster(&["", "", "", ""]);
    create_topic(&mut catalogue, "a", 48, 3);
    let mut cluster = Cluster::of(catalogue);
    set(&mut cluster.catalogue, 1, NodeState::Draining);
    assert_eq!([1, 1, 10].map(|seconds| cluster.run(seconds)), [8, 4, 0]);
    let led = cluster.led("a");
    assert!(led[0] == 0 && led[1..].iter().all(|count| *count > 12), "all take some: {led:?}");
    set(&mut cluster.catalogue, 1, NodeState::Active);
    assert_eq!((cluster.run(10), cluster.led("a")), (12, vec![12; 4]));
}

#[test]
fn the_rate_of_a_drain_grows_with_its_leaderships() {
    let mut catalogue = cluster(&["", "", ""]);
    create_topic(&mut catalogue, "a", 1200, 3);
    let mut cluster = Cluster::of(catalogue);
    set(&mut cluster.catalogue, 1, NodeState::Draining);
    assert_eq!([1, 1, 6, 10].map(|seconds| cluster.run(seconds)), [200, 100, 100, 0]);
}

#[test]
fn leaders_share_the_first_rack_that_can_lead_and_a_topics_own_racks_win() {
    let mut catalogue = cluster(&["a", "a", "b", "c"]);
    create_topic(&mut catalogue, "a", 48, 4);
    let racks = SetTopicDefaults::requested(&[(LEADER_RACKS.into(), "x,a,c".into())].into());
    apply(&mut catalogue, CommandBody::SetTopicDefaults(racks.expect("valid")));
    assert_eq!(LeaderRacks::of_cluster(&catalogue).note().as_deref(), Some("no node is in rack x"));
    let settled = |catalogue: &Catalogue| {
        let mut cluster = Cluster::of(catalogue.clone());
        assert!(cluster.run(20) <= 48, "one transfer reaches the best rack");
        cluster.led("a")
    };
    assert!(matches!(settled(&catalogue)[..], [18..=30, 18..=30, 0, 0]));
    for (own, counts) in [("b", [0, 0, 48, 0]), ("none", [12; 4])] {
        let mut catalogue = catalogue.clone();
        let settings = TopicSettings::parse([format!("{LEADER_RACKS}={own}")]).ok();
        let alter = AlterTopic { name: "a".into(), settings, ..AlterTopic::default() };
        let alter = CommandBody::AlterTopic(alter);
        apply(&mut catalogue, alter);
        assert_eq!(settled(&catalogue), counts);
    }
    set(&mut catalogue, 1, NodeState::Draining);
    assert_eq!(settled(&catalogue), [0, 48, 0, 0]);
    set(&mut catalogue, 2, NodeState::Draining);
    assert_eq!(settled(&catalogue), [0, 0, 0, 48]);
}

fn any_checks() -> impl Strategy<Value = Checks> {
    let check = || prop::sample::select(&[Check::Passed, Check::Unknown, Check::Failed][..]);
    (check(), check(), check()).prop_map(|(index, store, clock)| Checks { index, store, clock })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn leaderships_come_to_rest_under_any_faults(
        cuts in prop::collection::vec((1..=5u32, 1..=5u32), 0..6),
        checks in prop::collection::btree_map(1..=5u32, any_checks(), 0..5),
        drained in prop::option::of(1..=5u32),
    ) {
        let mut cluster = Cluster { cuts, checks, ..Cluster::with_nodes(5) };
        drained.into_iter().for_each(|node| set(&mut cluster.catalogue, node, NodeState::Draining));
        cluster.run(30);
        prop_assert_eq!(cluster.run(30), 0);
    }
}
