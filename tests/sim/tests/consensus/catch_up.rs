//! A replica that lags, or has an old leader's entries, gets the log.

use crate::cluster::{others, start, three_at_rest};
use dlog_consensus::{Acks, FetchError, Input, ReplicaOptions};
use dlog_core::LogId;
use dlog_sim::harness::Fetch;
use dlog_sim::harness::cluster::named;

#[test]
fn a_full_tail_of_an_old_leader_can_be_replaced() {
    let options = ReplicaOptions {
        append_bytes_max: 400,
        uncommitted_bytes_max: 1000,
        pinned_bytes_max: 1000,
        ..ReplicaOptions::default()
    };
    let mut cluster = start(22, LogId(5), 3, 0, options.clone());
    let leader = cluster.elect_and_settle();
    for number in 0..20 {
        cluster.propose(leader, named(&format!("lost {number:010}"), None), Acks::Quorum);
    }
    let pinned = cluster.machine(leader).status().pinned_bytes;
    assert!(pinned > options.pinned_bytes_max, "{pinned}: even an empty entry is too much");
    for _ in 0..80 {
        cluster.tick_all();
        cluster.settle_but(&[], &[leader]);
    }
    let new = others(leader).into_iter().find(|id| cluster.leads(*id)).expect("another leads");
    let parts: String = "x".repeat(150);
    cluster.propose(new, named(&format!("kept {parts}"), None), Acks::Quorum);
    cluster.heal_and_check();
}

#[test]
fn wrong_frames_are_not_sent_to_a_lagging_peer() {
    let (mut cluster, leader) = three_at_rest(23);
    let lagging = others(leader)[0];
    cluster.crash_with(lagging, 0);
    for number in 0..5 {
        cluster.propose(leader, named(&format!("{number}"), None), Acks::Quorum);
        cluster.settle();
    }
    cluster.start(lagging);
    cluster.run_until_fetch(leader);
    let Fetch { fetch, from, .. } = cluster.node_mut(leader).reads.pop_front().expect("a fetch");
    let wrong: Vec<_> = cluster
        .node(leader)
        .durable
        .frames
        .iter()
        .filter(|frame| frame.index > from)
        .cloned()
        .collect();
    cluster.network.clear();
    cluster.step(leader, Input::EntriesRead { fetch, result: Ok(wrong) });
    assert!(cluster.network.is_empty(), "{:?}", cluster.network);
    cluster.run_until_fetch(leader);
    let Fetch { fetch, .. } =
        cluster.node_mut(leader).reads.pop_front().expect("it is asked for again");
    let broken = FetchError { reason: "a damaged segment".to_owned() };
    cluster.step(leader, Input::EntriesRead { fetch, result: Err(broken) });
    assert_eq!(cluster.machine(leader).status().failed_fetches, 2);
    cluster.heal_and_check();
}

#[test]
fn a_lagging_follower_catches_up_by_reads() {
    let options = ReplicaOptions {
        append_bytes_max: 500,
        in_flight_bytes_max: 1000,
        ..ReplicaOptions::default()
    };
    let mut cluster = start(9, LogId(5), 3, 0, options);
    let leader = cluster.elect_and_settle();
    let lagging = others(leader)[0];
    cluster.crash_with(lagging, 0);
    for number in 0..60 {
        cluster.propose(leader, named(&format!("record {number}"), None), Acks::Quorum);
        cluster.settle();
    }
    assert_eq!(cluster.machine(leader).status().pinned_bytes, 0, "nothing old is held in memory");
    cluster.start(lagging);
    let mut reads = 0;
    for _ in 0..60 {
        cluster.tick_all();
        for _ in 0..10 {
            assert!(cluster.node(leader).reads.len() <= 1, "one read for one peer");
            reads += cluster.node(leader).reads.len();
            for id in cluster.ids() {
                cluster.flush(id);
                cluster.read(id);
            }
            cluster.deliver();
        }
    }
    assert!(reads > 5, "{reads} reads");
    assert_eq!(cluster.node(lagging).durable.last(), cluster.node(leader).durable.last());
    cluster.heal_and_check();
}
