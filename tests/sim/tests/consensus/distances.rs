//! Replicas that are far apart, or that are preferred as leaders.

use crate::cluster::{large, others, start, three, three_at_rest};
use dlog_consensus::{Acks, Input, ReplicaOptions, Topology};
use dlog_core::{LogId, ReplicaId};
use dlog_sim::harness::cluster::{Cluster, batch_of, named};
use dlog_sim::harness::peer_check::Bundle;
use std::sync::Arc;

/// 400 ms on a node.
const ROUND_TRIP: u32 = 8;

/// A cluster in which each message from or to a far replica takes half a round trip.
struct Regions {
    cluster: Cluster,
    far: Vec<ReplicaId>,
    /// Each message with the ticks until it arrives.
    flying: Vec<(u32, Bundle)>,
}

impl Regions {
    fn new(mut cluster: Cluster, far: Vec<ReplicaId>) -> Regions {
        for id in cluster.ids() {
            let peers =
                cluster.ids().into_iter().filter(|peer| far.contains(peer) || far.contains(&id));
            let round_trips = peers.map(|peer| (peer.node(), ROUND_TRIP)).collect();
            cluster.step(
                id,
                Input::Topology(Arc::new(Topology { round_trips, ..Topology::default() })),
            );
        }
        Regions { cluster, far, flying: Vec::new() }
    }

    fn tick(&mut self) {
        self.exchange();
        self.flying.iter_mut().for_each(|(ticks, _)| *ticks -= 1);
        self.cluster.tick_all();
        self.exchange();
    }

    /// Syncs the disks, and delivers what is due, until nothing more is.
    fn exchange(&mut self) {
        loop {
            self.cluster.ids().into_iter().for_each(|id| self.cluster.disk(id));
            for bundle in std::mem::take(&mut self.cluster.network) {
                let is_far = self.far.contains(&bundle.from) || self.far.contains(&bundle.to);
                self.flying.push((if is_far { ROUND_TRIP / 2 } else { 0 }, bundle));
            }
            let due = Vec::from_iter(self.flying.extract_if(.., |(ticks, _)| *ticks == 0));
            if due.is_empty() {
                return;
            }
            due.into_iter().for_each(|(_, bundle)| self.cluster.arrive(bundle));
        }
    }
}

#[test]
fn far_voters_replace_a_leader_in_one_term() {
    for seed in 0..20 {
        let (mut cluster, leader) = three(seed, ReplicaOptions::of_node());
        cluster.settle();
        let term = cluster.machine(leader).progress().term;
        let mut regions = Regions::new(cluster, others(leader));
        (0..seed + 20).for_each(|_| regions.tick());
        regions.cluster.crash_with(leader, 0);
        (0..ROUND_TRIP / 2).for_each(|_| regions.tick());
        if seed % 2 == 0 {
            others(leader)
                .into_iter()
                .for_each(|id| regions.cluster.step(id, Input::Ended { peer: leader }));
        }
        // The longest timeout, the election, and two checks for a majority.
        (0..20 + 2 * ROUND_TRIP + 20).for_each(|_| regions.tick());
        let successor =
            regions.cluster.leader().unwrap_or_else(|| panic!("seed {seed}: nobody leads"));
        assert_eq!(regions.cluster.machine(successor).progress().term.0, term.0 + 1, "seed {seed}");
        regions.cluster.heal_and_check();
    }
}

#[test]
fn a_far_follower_stays_in_sync_with_a_near_pair() {
    let (mut cluster, leader) = three(1, ReplicaOptions::of_node());
    cluster.settle();
    let mut regions = Regions::new(cluster, vec![others(leader)[0]]);
    for tick in 0..60 {
        let request =
            regions.cluster.propose(leader, named(&format!("record {tick}"), None), Acks::Quorum);
        regions.tick();
        assert!(regions.cluster.answer(request).is_some(), "it waits for the far one");
        let peers = regions.cluster.machine(leader).status().peers;
        assert!(
            tick < 2 * ROUND_TRIP || peers.iter().all(|peer| peer.in_sync),
            "tick {tick}: {peers:?}"
        );
    }
}

#[test]
fn many_small_writes_take_one_round_trip_each() {
    let (cluster, leader) = large(2, 3);
    let (mut regions, mut requests) = (Regions::new(cluster, others(leader)), Vec::new());
    for tick in 0..40 {
        for number in 0..15 {
            let batch = named(&format!("record {tick} {number}"), None);
            requests.push((tick, regions.cluster.propose(leader, batch, Acks::Quorum)));
        }
        regions.tick();
        requests.retain(|(_, request)| regions.cluster.answer(*request).is_none());
        assert!(requests.iter().all(|(sent, _)| tick - sent < ROUND_TRIP), "tick {tick}");
    }
}

#[test]
fn large_appends_after_many_small_ones_keep_to_the_bytes_in_flight() {
    let options = ReplicaOptions {
        append_bytes_max: 1000,
        in_flight_bytes_max: 8000,
        ..ReplicaOptions::default()
    };
    let mut cluster = start(3, LogId(5), 3, 0, options);
    let leader = cluster.elect_and_settle();
    let (mut regions, mut most) = (Regions::new(cluster, others(leader)), 0);
    for tick in 0..120 {
        for number in 0..if tick < 12 { 5 } else { 0 } {
            let value =
                format!("{tick} {number}").repeat(if tick < 6 { 1 } else { 400 }).into_bytes();
            regions.cluster.propose(leader, batch_of(None, [value]), Acks::Quorum);
        }
        regions.tick();
        let to_one = regions.flying.iter().filter(|(_, bundle)| bundle.to == others(leader)[0]);
        most = most.max(
            to_one.flat_map(|(_, bundle)| &bundle.entries).map(|entry| entry.payload.len()).sum(),
        );
    }
    // One batch of 2,000 bytes may exceed it, and a heartbeat lets the raft crate send another.
    assert!((6000..=12_500).contains(&most), "{most}");
    regions.cluster.heal_and_check();
}

/// Lets the first leader die, and returns who follows it. `preferred` chooses among the two others.
fn successor(seed: u64, preferred: usize, is_preferred_behind: bool) -> usize {
    let (mut cluster, leader) = three_at_rest(seed);
    let heirs = others(leader);
    let places = [(leader.node(), 0), (heirs[preferred].node(), 0)].into();
    let topology = Arc::new(Topology { places, ..Topology::default() });
    cluster
        .ids()
        .into_iter()
        .for_each(|id| cluster.step(id, Input::Topology(Arc::clone(&topology))));
    cluster.propose(leader, named("last", None), Acks::Quorum);
    cluster.settle_but(&[], &heirs[preferred..preferred + usize::from(is_preferred_behind)]);
    if seed % 3 == 2 && !is_preferred_behind {
        cluster.step(leader, Input::TransferLeadership { to: None });
        cluster.settle();
    }
    cluster.crash_with(leader, 0);
    for tick in 0..40 {
        // The other one is farther away, and notices the end after the first request for its vote.
        if seed % 3 == 1 && [0, 2].contains(&tick) {
            cluster.step(
                heirs[if tick == 0 { preferred } else { 1 - preferred }],
                Input::Ended { peer: leader },
            );
        }
        cluster.tick_all();
        cluster.settle();
    }
    heirs.iter().position(|id| cluster.leads(*id)).expect("one of them leads")
}

#[test]
fn the_preferred_replica_follows_a_timeout_an_end_or_a_handover_unless_it_is_behind() {
    for (seed, preferred) in (0..15).flat_map(|seed| [(seed, 0), (seed, 1)]) {
        assert_eq!(successor(seed, preferred, false), preferred, "seed {seed}");
        assert_eq!(successor(seed, preferred, true), 1 - preferred, "seed {seed}");
    }
}

#[test]
fn a_lagging_voter_can_be_throttled_only_while_the_others_commit() {
    let (mut cluster, leader) = three_at_rest(4);
    let [lagging, other] = others(leader)[..] else { panic!("two followers") };
    let mut write = |slow: &[ReplicaId], cut_off: &[ReplicaId]| {
        for _ in 0..14 {
            cluster.propose(leader, named(&format!("at {:?}", cluster.now), None), Acks::Quorum);
            cluster.tick_all();
            cluster.settle_but(slow, cut_off);
        }
        [lagging, other].map(|peer| cluster.machine(leader).can_throttle(peer))
    };
    assert_eq!(write(&[], &[]), [false, false], "acks=all waits for both");
    assert_eq!(write(&[lagging], &[]), [true, false]);
    assert_eq!(write(&[lagging, other], &[]), [false, false], "the other's disk hangs");
    assert_eq!(write(&[lagging], &[]), [true, false]);
    assert_eq!(write(&[lagging], &[other]), [false, false], "the other is gone");
}
