//! What a step costs: it follows from the number of batches and peers, never from what waits.

use crate::clients::batch;
use crate::cluster::large;
use dlog_consensus::Acks;
use dlog_sim::harness::cluster::{Checks, proposal};

/// Requests that wait at once. Work that grows with them for each step would take minutes here.
const WAITING: u64 = 30_000;

#[test]
fn proposals_of_one_step_share_one_write_and_one_message_a_peer() {
    let (mut cluster, leader) = large(1, 3);
    let batches = (0..1000).map(|number| batch(Some((9, 0, number)), number as u64 + 1, 1));
    cluster.propose_all(leader, batches.map(|batch| proposal(batch, Acks::Quorum)).collect());
    assert_eq!(cluster.node(leader).jobs.len(), 1);
    assert_eq!(cluster.network.len(), 2);
    cluster.run_until("all acked", |cluster| cluster.asked.is_empty());
    assert!(cluster.answers.iter().all(|answer| answer.result.is_ok()));
}

#[test]
fn what_waits_does_not_slow_a_step() {
    let (mut cluster, leader) = large(2, 1);
    cluster.checks = Checks::Quick;
    for number in 0..WAITING {
        let sequence = i32::try_from(number).expect("small");
        cluster.propose(leader, batch(Some((9, 0, sequence)), number + 1, 1), Acks::Quorum);
    }
    assert_eq!(cluster.machine(leader).status().pending_requests as u64, WAITING);
    // Repeats and refusals look at the producer's window alone.
    for _ in 0..WAITING {
        cluster.propose(leader, batch(Some((9, 0, 7)), 8, 1), Acks::Quorum);
    }
    assert_eq!(cluster.answers.len() as u64, WAITING);
    cluster.flush(leader);
    assert!(cluster.asked.is_empty());
    assert_eq!(cluster.machine(leader).status().pinned_bytes, 0);
}
