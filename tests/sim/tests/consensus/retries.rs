//! What producers send again, and what a leader knows of it.

use crate::cluster::{others, three_at_rest};
use bytes::Bytes;
use dlog_consensus::{Acks, Input};
use dlog_core::Offset;
use dlog_core::error::{ErrorCode, Outcome};
use dlog_sim::harness::cluster::named;

#[test]
fn a_retry_returns_the_first_offset_across_leaders() {
    let (mut cluster, leader) = three_at_rest(7);
    let batches: Vec<Bytes> = (0..3).map(|n| named(&format!("p{n}"), Some((1, 0, n)))).collect();
    let first = cluster.propose(leader, batches[0].clone(), Acks::Quorum);
    let in_flight = cluster.propose(leader, batches[0].clone(), Acks::Quorum);
    assert!(cluster.answer(in_flight).is_none(), "a duplicate waits for the original");
    cluster.settle();
    let second = cluster.propose(leader, batches[1].clone(), Acks::Quorum);
    cluster.settle();
    assert!(!cluster.appended(first).duplicate && cluster.appended(in_flight).duplicate);
    assert_eq!(cluster.appended(in_flight).base_offset, Offset(0));
    assert_eq!(cluster.appended(second).base_offset, Offset(1));
    // The leader dies; its successor knows.
    cluster.crash_with(leader, 0);
    let new = cluster.elect_and_settle();
    assert_ne!(new, leader);
    let retry = cluster.propose(new, batches[1].clone(), Acks::Quorum);
    let next = cluster.propose(new, batches[2].clone(), Acks::Quorum);
    let gap = cluster.propose(new, named("gap", Some((1, 0, 9))), Acks::Quorum);
    let old = cluster.propose(new, named("unknown", Some((2, 0, 4))), Acks::Quorum);
    let epoch = cluster.propose(new, named("newer", Some((1, 3, 0))), Acks::Quorum);
    let fenced = cluster.propose(new, named("older", Some((1, 2, 0))), Acks::Quorum);
    cluster.settle();
    assert_eq!(
        (cluster.appended(retry).base_offset, cluster.appended(retry).duplicate),
        (Offset(1), true)
    );
    assert_eq!(cluster.appended(next).base_offset, Offset(2));
    assert_eq!(cluster.error(gap).code, ErrorCode::OutOfOrderSequence);
    assert_eq!(cluster.error(old).code, ErrorCode::UnknownProducerId);
    assert_eq!(cluster.appended(epoch).base_offset, Offset(3));
    assert_eq!(cluster.error(fenced).code, ErrorCode::InvalidProducerEpoch);
    cluster.heal_and_check();
}

/// A new leader knows what producers have sent only with its first entry; what comes before that
/// waits for it.
#[test]
fn a_batch_that_comes_early_waits_until_it_can_be_judged() {
    for is_cut_off in [false, true] {
        let (mut cluster, leader) = three_at_rest(26);
        let batches: Vec<Bytes> =
            (0..2).map(|n| named(&format!("p{n}"), Some((1, 0, n)))).collect();
        cluster.propose(leader, batches[0].clone(), Acks::Quorum);
        cluster.settle();
        let heir = others(leader)[0];
        cluster.step(leader, Input::TransferLeadership { to: Some(heir) });
        while !cluster.leads(heir) {
            cluster.ids().into_iter().for_each(|id| cluster.sync(id, usize::MAX));
            let message = cluster.network.remove(0);
            cluster.arrive(message);
        }
        let retry = cluster.propose(heir, batches[0].clone(), Acks::Quorum);
        let next = cluster.propose(heir, batches[1].clone(), Acks::Quorum);
        assert!(matches!((cluster.answer(retry), cluster.answer(next)), (None, None)));
        if is_cut_off {
            for _ in 0..80 {
                cluster.tick_all();
                cluster.settle_but(&[], &[heir]);
            }
            assert_eq!(cluster.error(next).outcome, Outcome::Rejected, "it was never appended");
        } else {
            cluster.settle();
            assert_eq!(
                (cluster.appended(retry).base_offset, cluster.appended(retry).duplicate),
                (Offset(0), true)
            );
            assert_eq!(cluster.appended(next).base_offset, Offset(1));
        }
        cluster.heal_and_check();
    }
}

/// A batch that was in flight when leadership was lost, and is gone, is no original of a later
/// retry.
#[test]
fn what_was_lost_with_leadership_is_not_remembered() {
    let (mut cluster, leader) = three_at_rest(20);
    let lost = named("lost at first", Some((1, 0, 0)));
    let first = cluster.propose(leader, lost.clone(), Acks::Quorum);
    for _ in 0..80 {
        cluster.tick_all();
        cluster.settle_but(&[], &[leader]);
    }
    assert_eq!(cluster.error(first).outcome, Outcome::Unknown);
    let new = others(leader).into_iter().find(|id| cluster.leads(*id)).expect("another leads");
    for text in ["other", "one more"] {
        cluster.propose(new, named(text, None), Acks::Quorum);
    }
    for _ in 0..10 {
        cluster.tick(new);
        cluster.settle();
    }
    cluster.step(new, Input::TransferLeadership { to: Some(leader) });
    cluster.settle();
    assert!(cluster.leads(leader), "the old leader leads again");
    let retry = cluster.propose(leader, lost, Acks::Quorum);
    cluster.settle();
    assert!(!cluster.appended(retry).duplicate);
    cluster.heal_and_check();
}

#[test]
fn a_deposed_leader_does_not_blame_a_producer_for_batches_that_it_has_missed() {
    let (mut cluster, old) = crate::cluster::three_at_rest(7);
    let first = cluster.propose(old, named("a", Some((1, 0, 0))), Acks::Quorum);
    cluster.await_answer(first).expect("appended");
    cluster.settle();
    // The old leader is paused: it gets neither ticks nor messages.
    let others = crate::cluster::others(old);
    while !others.iter().any(|id| cluster.leads(*id)) {
        cluster.tick_on(&others);
        cluster.settle_but(&[], &[old]);
    }
    let new = *others.iter().find(|id| cluster.leads(**id)).expect("a leader");
    let second = cluster.propose(new, named("b", Some((1, 0, 1))), Acks::Quorum);
    cluster.settle_but(&[], &[old]);
    assert_eq!(cluster.appended(second).base_offset, Offset(1));

    assert!(cluster.leads(old));
    let third = cluster.propose(old, named("c", Some((1, 0, 2))), Acks::Quorum);
    let error = cluster.await_answer(third).expect_err("it doesn't lead");
    assert!(error.is_retryable() && error.code != ErrorCode::OutOfOrderSequence, "{error:?}");
    cluster.heal_and_check();
}
