//! When a request is answered, and with what.

use crate::cluster::{others, start, three_at_rest};
use dlog_consensus::{Acks, ReplicaOptions, Reply};
use dlog_core::error::{ErrorCode, Outcome};
use dlog_core::{LogId, Offset};
use dlog_sim::harness::cluster::{named, replica};

#[test]
fn three_replicas_elect_and_append() {
    let (mut cluster, leader) = three_at_rest(1);
    let requests = [(Acks::Quorum, "a"), (Acks::Leader, "b"), (Acks::All, "c")]
        .map(|(acks, text)| cluster.propose(leader, named(text, None), acks));
    cluster.settle();
    assert_eq!(requests.map(|request| cluster.appended(request).base_offset.0), [0, 1, 2]);
    let status = cluster.machine(leader).status();
    assert_eq!(status.progress.high_watermark, Offset(3));
    assert!(status.peers.iter().all(|peer| peer.in_sync), "{:?}", status.peers);
    cluster.heal_and_check();
}

#[test]
fn a_lone_voter_acks_after_its_sync() {
    let mut cluster = start(4, LogId(5), 1, 0, ReplicaOptions::default());
    cluster.elect_and_settle();
    let request = cluster.propose(replica(1), named("a", None), Acks::Quorum);
    assert!(cluster.answer(request).is_none(), "not before the sync");
    cluster.sync(replica(1), usize::MAX);
    assert_eq!(cluster.appended(request).base_offset, Offset(0));
    // A slow disk is no reason for a lone voter to step down.
    let request = cluster.propose(replica(1), named("b", None), Acks::Quorum);
    for _ in 0..100 {
        cluster.tick(replica(1));
    }
    assert!(cluster.leads(replica(1)));
    cluster.crash_with(replica(1), 0);
    cluster.start(replica(1));
    assert!(cluster.answer(request).is_none(), "it was never durable");
    cluster.heal_and_check();
}

#[test]
fn a_leaders_slow_disk_does_not_delay_acks() {
    let (mut cluster, leader) = three_at_rest(2);
    let request = cluster.propose(leader, named("a", None), Acks::Quorum);
    let own = cluster.propose(leader, named("b", None), Acks::Leader);
    cluster.settle_but(&[leader], &[]);
    assert_eq!(cluster.appended(request).base_offset, Offset(0));
    assert!(cluster.answer(own).is_none(), "acks=leader means the leader's own sync");
    let progress = cluster.machine(leader).progress();
    assert_eq!(
        (progress.high_watermark, progress.read_bound),
        (Offset(2), Offset(0)),
        "readable here once it is here"
    );
    cluster.settle();
    assert_eq!(cluster.appended(own).base_offset, Offset(1));
    assert_eq!(cluster.machine(leader).progress().read_bound, Offset(2));
    cluster.heal_and_check();
}

#[test]
fn nothing_is_acked_without_a_majority() {
    let (mut cluster, leader) = three_at_rest(3);
    let request = cluster.propose(leader, named("a", None), Acks::Quorum);
    cluster.settle_but(&others(leader), &[]);
    assert!(cluster.answer(request).is_none(), "one sync of three");
    let id = others(leader)[0];
    cluster.settle_but(&[others(leader)[1]], &[]);
    assert_eq!(cluster.node(id).durable.last().next_offset, Offset(1));
    assert_eq!(cluster.appended(request).base_offset, Offset(0));
}

#[test]
fn acks_of_a_partition_keep_their_order() {
    let (mut cluster, leader) = three_at_rest(5);
    let strong = cluster.propose(leader, named("a", None), Acks::Quorum);
    let weak = cluster.propose(leader, named("b", None), Acks::Leader);
    cluster.sync(leader, usize::MAX);
    assert!(cluster.answer(weak).is_none(), "it waits behind the stronger one");
    cluster.settle();
    assert_eq!(cluster.appended(strong).base_offset, Offset(0));
    assert_eq!(cluster.appended(weak).base_offset, Offset(1));
}

#[test]
fn a_cut_off_leader_fails_its_requests_as_unknown() {
    let (mut cluster, leader) = three_at_rest(6);
    let request = cluster.propose(leader, named("lost", None), Acks::Quorum);
    for _ in 0..80 {
        cluster.tick_all();
        cluster.settle_but(&[], &[leader]);
    }
    let error = cluster.error(request);
    assert_eq!((error.code, error.outcome), (ErrorCode::NotLeader, Outcome::Unknown));
    let new = cluster
        .ids()
        .into_iter()
        .find(|id| *id != leader && cluster.leads(*id))
        .expect("another leads");
    let kept = cluster.propose(new, named("kept", None), Acks::Quorum);
    cluster.settle_but(&[], &[leader]);
    assert_eq!(cluster.appended(kept).base_offset, Offset(0));
    let refused = cluster.propose(leader, named("refused", None), Acks::Quorum);
    assert_eq!(cluster.error(refused).outcome, Outcome::Rejected);
    // The old leader cuts its tail and takes the new one's.
    cluster.heal_and_check();
    assert_eq!(cluster.node(leader).durable.last().next_offset, Offset(1));
}

#[test]
fn bounds_answer_overloaded_and_nothing_is_dropped_silently() {
    let options = ReplicaOptions {
        append_bytes_max: 100,
        uncommitted_bytes_max: 400,
        pinned_bytes_max: 800,
        ..ReplicaOptions::default()
    };
    let mut cluster = start(10, LogId(5), 3, 0, options);
    let leader = cluster.elect_and_settle();
    let requests: Vec<_> = (0..20)
        .map(|n| cluster.propose(leader, named(&format!("{n}"), None), Acks::Quorum))
        .collect();
    let refused: Vec<_> =
        requests.iter().filter(|id| matches!(cluster.answer(**id), Some(Err(_)))).collect();
    assert!(!refused.is_empty() && refused.len() < 20);
    for id in refused {
        let error = cluster.error(*id);
        assert_eq!(
            (error.code, error.outcome, error.is_retryable()),
            (ErrorCode::Overloaded, Outcome::Rejected, true)
        );
    }
    cluster.settle();
    let request = cluster.propose(leader, named("later", None), Acks::Quorum);
    cluster.settle();
    cluster.appended(request);
    cluster.heal_and_check();
}

#[test]
fn reads_are_confirmed_by_a_majority_from_any_replica() {
    let (mut cluster, leader) = three_at_rest(11);
    cluster.propose(leader, named("a", None), Acks::Quorum);
    cluster.settle();
    let on_leader = cluster.read_index(leader);
    let on_follower = cluster.read_index(others(leader)[0]);
    assert!(cluster.answer(on_leader).is_none());
    cluster.settle();
    for read in [on_leader, on_follower] {
        assert!(
            matches!(
                cluster.answer(read),
                Some(Ok(Reply::ReadIndex { high_watermark: Offset(1), .. }))
            ),
            "{:?}",
            cluster.answer(read)
        );
    }
    // A leader that reaches nobody confirms nothing.
    let alone = cluster.read_index(leader);
    for _ in 0..60 {
        cluster.tick(leader);
        cluster.network.clear();
    }
    assert_eq!(cluster.error(alone).outcome, Outcome::Rejected);
}
