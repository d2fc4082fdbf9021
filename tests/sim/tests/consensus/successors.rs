//! Who leads next: leadership is handed over, or its holder dies.

use crate::cluster::{others, start, three_at_rest};
use dlog_consensus::{Acks, Input, ReplicaOptions};
use dlog_core::error::Outcome;
use dlog_core::{LogId, Offset};
use dlog_sim::harness::cluster::named;

/// Of the two that are left the first in turn leads after a tick, whoever that is.
#[test]
fn a_leader_whose_process_ended_is_followed_at_once() {
    for seed in 30..40 {
        let (mut cluster, leader) = three_at_rest(seed);
        cluster.crash_with(leader, 0);
        for id in others(leader) {
            cluster.step(id, Input::Ended { peer: leader });
        }
        others(leader).into_iter().for_each(|id| cluster.tick(id));
        cluster.settle();
        assert!(others(leader).iter().any(|id| cluster.leads(*id)), "seed {seed}");
        cluster.heal_and_check();
    }
}

/// Whom one follower takes for dead the other still hears: no votes are given, and the follower is
/// back with the next heartbeat.
#[test]
fn a_leader_that_is_taken_for_dead_by_mistake_stays() {
    let (mut cluster, leader) = three_at_rest(21);
    let term = cluster.machine(leader).progress().term;
    for id in others(leader) {
        cluster.step(id, Input::Ended { peer: leader });
        for _ in 0..5 {
            others(leader).into_iter().for_each(|id| cluster.tick(id));
            cluster.settle();
            cluster.tick(leader);
            cluster.settle();
        }
        let role = cluster.machine(id).progress();
        assert_eq!((role.leader, role.term), (Some(leader), term));
    }
    cluster.heal_and_check();
}

#[test]
fn leadership_is_handed_over_after_what_is_in_flight() {
    let (mut cluster, leader) = three_at_rest(12);
    let request = cluster.propose(leader, named("a", None), Acks::Quorum);
    let target = others(leader)[1];
    cluster.step(leader, Input::TransferLeadership { to: Some(target) });
    let meanwhile = cluster.propose(leader, named("b", None), Acks::Quorum);
    assert_eq!(cluster.error(meanwhile).outcome, Outcome::Rejected);
    assert!(cluster.error(meanwhile).is_retryable());
    cluster.settle();
    assert_eq!(cluster.appended(request).base_offset, Offset(0));
    assert!(cluster.leads(target), "no election timeout passed");
    cluster.heal_and_check();
}

#[test]
fn a_handover_waits_for_the_acks_of_what_is_in_flight() {
    let (mut cluster, leader) = three_at_rest(24);
    let (target, silent) = (others(leader)[0], others(leader)[1]);
    let request = cluster.propose(leader, named("a", None), Acks::Quorum);
    cluster.step(leader, Input::TransferLeadership { to: Some(target) });
    // The target has all of it, but with the leader's own disk behind that is no majority yet.
    cluster.settle_but(&[leader], &[silent]);
    assert!(cluster.leads(leader) && cluster.answer(request).is_none());
    // Only what was in flight is answered, then the target is told; it needs a vote of the leader
    // that goes.
    cluster.settle_but(&[], &[silent]);
    cluster.appended(request);
    assert!(!cluster.leads(leader));
}

#[test]
fn a_handover_that_fails_lets_the_leader_go_on() {
    let (mut cluster, leader) = three_at_rest(13);
    let target = others(leader)[0];
    cluster.step(leader, Input::TransferLeadership { to: Some(target) });
    for _ in 0..60 {
        cluster.tick_all();
        cluster.settle_but(&[], &[target]);
    }
    let leader = cluster.leader().expect("a majority is there");
    let request = cluster.propose(leader, named("a", None), Acks::Quorum);
    cluster.settle_but(&[], &[target]);
    cluster.appended(request);
}

#[test]
fn a_leader_with_a_stuck_disk_hands_over() {
    let options = ReplicaOptions {
        stuck_disk: std::time::Duration::from_millis(300),
        ..ReplicaOptions::default()
    };
    let mut cluster = start(15, LogId(5), 3, 0, options);
    let leader = cluster.elect_and_settle();
    let request = cluster.propose(leader, named("a", None), Acks::Quorum);
    for _ in 0..30 {
        cluster.tick_all();
        cluster.settle_but(&[leader], &[]);
    }
    cluster.appended(request);
    assert!(cluster.leader().is_some_and(|new| new != leader), "{:?}", cluster.leader());
}
