//! Transactions in one partition. The tests play the coordinator: they answer checks and send
//! markers.

use crate::cluster::{others, three, three_at_rest};
use crate::retention::{drop_segments, move_log_start};
use dlog_consensus::{
    Acks, Chain, Input, Proposal, ReplicaOptions, Reply, SizeLimit, retry_transactional,
};
use dlog_core::error::{ErrorCode, ErrorReason, Outcome};
use dlog_core::transaction::{CheckId, Entry, InTransaction, Marker, ProducerEpoch};
use dlog_core::{
    BatchBuilder, BatchHeader, Codec, DiskState, FrameKind, LogIndex, Offset, ProducerId, Record,
};
use dlog_core::{ReplicaId, RequestId, Space, SpaceLevel, TimestampMs};
use dlog_sim::harness::cluster::{Cluster, named, proposal, words};

/// A producer's id, its epoch, and a sequence number.
type Sequence = (i64, i16, i32);

fn transactional(text: &str, (id, epoch, sequence): Sequence) -> Proposal {
    let mut builder = BatchBuilder::new(Codec::None).producer(ProducerId(id), epoch, sequence);
    builder.set_transactional(true);
    builder.push(&Record::new(TimestampMs(1_000), text.as_bytes().to_vec())).expect("fits");
    let transaction = Some(InTransaction { id: format!("id-{id}").into(), registers: true });
    Proposal { transaction, ..proposal(builder.build().expect("has a record"), Acks::Quorum) }
}

fn send(cluster: &mut Cluster, leader: ReplicaId, text: &str, sequence: Sequence) -> RequestId {
    cluster.propose_all(leader, vec![transactional(text, sequence)])[0]
}

/// The only check that was asked for since the last call.
#[track_caller]
fn check(cluster: &mut Cluster) -> CheckId {
    assert_eq!(cluster.transaction_checks.len(), 1, "{:?}", cluster.transaction_checks);
    cluster.transaction_checks.remove(0).0
}

/// The coordinator answers that the transaction with this number is open.
fn confirm(cluster: &mut Cluster, leader: ReplicaId, check: CheckId, number: u64) {
    cluster.step(leader, Input::TransactionChecked { check, result: Ok(number) });
    cluster.settle();
}

/// A transaction's first batch is acked.
#[track_caller]
fn begin(cluster: &mut Cluster, leader: ReplicaId, text: &str, sequence: Sequence, number: u64) {
    let request = send(cluster, leader, text, sequence);
    let check = check(cluster);
    confirm(cluster, leader, check, number);
    cluster.appended(request);
}

fn mark(
    cluster: &mut Cluster,
    leader: ReplicaId,
    id: i64,
    number: u64,
    commits: bool,
) -> RequestId {
    let marker =
        Marker { producer: ProducerEpoch { id: ProducerId(id), epoch: 0 }, number, commits };
    cluster.ask(leader, "a marker", |request| Input::ProposeMarker {
        request,
        marker,
        at: TimestampMs(1_000),
    })
}

/// A marker is acknowledged.
#[track_caller]
fn end(cluster: &mut Cluster, leader: ReplicaId, id: i64, number: u64, commits: bool) -> Reply {
    let request = mark(cluster, leader, id, number, commits);
    cluster.settle();
    cluster.await_answer(request).expect("the marker is acknowledged")
}

fn plain(cluster: &mut Cluster, leader: ReplicaId, text: &str, producer: Option<Sequence>) {
    let request = cluster.propose(leader, named(text, producer), Acks::Quorum);
    cluster.settle();
    cluster.appended(request);
}

/// What a committed reader gets from a replica, in reads of one batch.
fn visible(cluster: &Cluster, id: ReplicaId) -> Vec<String> {
    let node = cluster.node(id);
    let reader = &node.shard.as_ref().expect("it runs").store.readers[&id];
    let (mut at, mut values) = (node.progress.log_start, Vec::new());
    let bound = node.progress.stable_bound();
    while at < bound {
        let read = reader.read_with_aborts(at, bound, 1, &node.aborts).expect("readable");
        assert!(read.next > at, "nothing at {at}");
        for batch in &read.batches {
            let header = BatchHeader::decode(batch).expect("a batch");
            if !header.is_control() && !read.aborts.iter().any(|abort| abort.covers(&header)) {
                values.push(words::content(FrameKind::Records, batch));
            }
        }
        at = read.next;
    }
    values
}

#[track_caller]
fn assert_visible(cluster: &mut Cluster, values: &[&str]) {
    cluster.converge();
    cluster.settle();
    for id in cluster.ids() {
        assert_eq!(visible(cluster, id), values, "replica {id}");
    }
}

#[track_caller]
fn assert_refused(cluster: &Cluster, request: RequestId, code: ErrorCode) {
    let error = cluster.error(request);
    assert_eq!((error.code, error.outcome), (code, Outcome::Rejected), "{error}");
}

#[test]
fn an_open_transaction_holds_back_readers_and_retention() {
    let (mut cluster, leader) = three_at_rest(1);
    plain(&mut cluster, leader, "before", None);
    begin(&mut cluster, leader, "commits", (1, 0, 0), 1);
    begin(&mut cluster, leader, "aborts", (2, 0, 0), 1);
    plain(&mut cluster, leader, "behind", None);
    assert_visible(&mut cluster, &["before"]);
    let moved = cluster.move_log_start(leader, Offset(2));
    assert_refused(&cluster, moved, ErrorCode::OffsetOutOfRange);
    let outside = cluster.propose(leader, named("outside", Some((1, 0, 1))), Acks::Quorum);
    assert_refused(&cluster, outside, ErrorCode::InvalidArgument);
    end(&mut cluster, leader, 1, 1, true);
    assert_visible(&mut cluster, &["before", "commits"]);
    end(&mut cluster, leader, 2, 1, false);
    assert_visible(&mut cluster, &["before", "commits", "behind"]);
    assert_eq!(
        cluster.node(leader).progress.last_stable(),
        Offset(6),
        "each marker takes an offset"
    );
    cluster.heal_and_check();
}

#[test]
fn a_marker_that_overtakes_a_check_leaves_nothing_open() {
    let (mut cluster, leader) = three_at_rest(2);
    let late = send(&mut cluster, leader, "late", (1, 0, 0));
    let asked = check(&mut cluster);
    assert!(
        matches!(end(&mut cluster, leader, 1, 7, false), Reply::ReadIndex { .. }),
        "nothing is written"
    );
    confirm(&mut cluster, leader, asked, 7);
    assert_refused(&cluster, late, ErrorCode::NotInSync);
    assert_eq!(cluster.node(leader).progress.open_from, None);
    // The marker of the transaction before is no reason to refuse.
    let next = send(&mut cluster, leader, "next", (1, 1, 0));
    let asked = check(&mut cluster);
    end(&mut cluster, leader, 1, 7, false);
    confirm(&mut cluster, leader, asked, 8);
    cluster.appended(next);
    cluster.heal_and_check();
}

#[test]
fn a_marker_that_comes_again_ends_no_later_transaction() {
    let (mut cluster, leader) = three_at_rest(3);
    begin(&mut cluster, leader, "first", (1, 0, 0), 1);
    end(&mut cluster, leader, 1, 1, true);
    begin(&mut cluster, leader, "second", (1, 0, 1), 2);
    end(&mut cluster, leader, 1, 1, true);
    assert_visible(&mut cluster, &["first"]);
    assert_eq!(cluster.node(leader).progress.open_from, Some(Offset(2)));
    end(&mut cluster, leader, 1, 2, false);
    assert_visible(&mut cluster, &["first"]);
    assert_eq!(cluster.node(leader).progress.last_stable(), Offset(4));
}

#[test]
fn a_repeated_marker_is_not_acknowledged_before_the_first_is_committed() {
    let (mut cluster, leader) = three_at_rest(4);
    begin(&mut cluster, leader, "a", (1, 0, 0), 1);
    let [first, again] = [(); 2].map(|()| mark(&mut cluster, leader, 1, 1, true));
    // Heartbeats would still confirm the leader.
    cluster.settle_but(&others(leader), &[]);
    assert!(cluster.answer(first).is_none() && !matches!(cluster.answer(again), Some(Ok(_))));
    cluster.await_answer(first).expect("committed");
    assert_eq!(cluster.node(leader).progress.log_end, Offset(2), "there is one marker");
}

/// Its slow disk keeps the marker before unapplied, so that it seems to be the one in question.
#[test]
fn a_deposed_leader_acknowledges_no_marker() {
    for is_disk_slow in [false, true] {
        let (mut cluster, old) = three_at_rest(5);
        begin(&mut cluster, old, "first", (1, 0, 0), 1);
        cluster.stuck.extend(is_disk_slow.then_some(old));
        end(&mut cluster, old, 1, 1, true);
        cluster.node_mut(old).paused = true;
        for other in others(old) {
            cluster.blocked.extend([(old, other), (other, old)]);
        }
        while cluster.leader() == Some(old) {
            cluster.tick_all();
            cluster.settle();
        }
        let new = cluster.leader().expect("another one leads");
        begin(&mut cluster, new, "second", (1, 0, 1), 2);
        assert!(cluster.leads(old));
        let stray = mark(&mut cluster, old, 1, 2, true);
        cluster.node_mut(old).paused = false;
        cluster.heal();
        cluster.await_answer(stray).expect_err("the transaction is open at the new leader");
    }
}

#[test]
fn batches_behind_a_check_keep_their_order() {
    let (mut cluster, leader) = three_at_rest(6);
    let requests = [("a", 0), ("b", 1), ("a", 0)]
        .map(|(text, at)| send(&mut cluster, leader, text, (1, 0, at)));
    plain(&mut cluster, leader, "other", Some((2, 0, 0)));
    let asked = check(&mut cluster);
    confirm(&mut cluster, leader, asked, 1);
    assert_eq!(requests.map(|request| cluster.appended(request).base_offset.0), [1, 2, 1]);
    cluster.heal_and_check();
}

/// Kafka's producers may begin with any sequence number, so only the chain keeps the order.
#[test]
fn no_batch_overtakes_one_whose_check_has_failed() {
    let ((mut cluster, leader), chain) = (three_at_rest(7), Some(Chain::default()));
    let linked = |text, at| Proposal {
        chain: chain.clone(),
        any_first_sequence: true,
        ..transactional(text, (1, 0, at))
    };
    let first = cluster.propose_all(leader, vec![linked("a", 0)])[0];
    let check = check(&mut cluster);
    cluster.step(
        leader,
        Input::TransactionChecked { check, result: Err(retry_transactional("it is busy")) },
    );
    let second = cluster.propose_all(leader, vec![linked("b", 1)])[0];
    assert_refused(&cluster, first, ErrorCode::NotInSync);
    assert_refused(&cluster, second, ErrorCode::NotInSync);
}

#[test]
fn held_batches_fail_when_the_term_ends() {
    let (mut cluster, leader) = three_at_rest(8);
    let held = [0, 1].map(|at| send(&mut cluster, leader, &format!("held {at}"), (1, 0, at)));
    let old_check = check(&mut cluster);
    for (from, to) in [(leader, others(leader)[0]), (others(leader)[0], leader)] {
        cluster.step(from, Input::TransferLeadership { to: Some(to) });
        cluster.settle();
        assert_eq!(cluster.leader(), Some(to));
    }
    for error in held.map(|request| cluster.error(request)) {
        assert!(error.is_retryable() && error.outcome == Outcome::Rejected, "{error}");
    }
    // A marker may have come to the leader in between, so the old answer counts for nothing.
    let again = send(&mut cluster, leader, "again", (1, 0, 0));
    confirm(&mut cluster, leader, old_check, 1);
    assert!(cluster.answer(again).is_none() && !cluster.node(leader).progress.has_transactions);
}

#[test]
fn held_batches_fail_after_two_seconds_on_an_idle_leader() {
    let (mut cluster, leader) = three(9, ReplicaOptions::of_node());
    let beat = |cluster: &mut Cluster, ticks| {
        for _ in 0..ticks {
            cluster.tick_all();
            cluster.settle();
        }
    };
    beat(&mut cluster, 10);
    let held = send(&mut cluster, leader, "held", (1, 0, 0));
    let asked = check(&mut cluster);
    beat(&mut cluster, 39);
    assert!(cluster.answer(held).is_none());
    beat(&mut cluster, 1);
    assert_refused(&cluster, held, ErrorCode::NotInSync);
    confirm(&mut cluster, leader, asked, 1);
    assert!(!cluster.node(leader).progress.has_transactions, "the late answer begins nothing");
}

/// Producer 1 aborts five transactions and commits one; producer 2 leaves one open.
fn mixed_history(cluster: &mut Cluster, leader: ReplicaId) {
    for number in 0..6 {
        let commits = number == 2;
        begin(
            cluster,
            leader,
            if commits { "committed" } else { "aborted" },
            (1, 0, number),
            number as u64 + 1,
        );
        end(cluster, leader, 1, number as u64 + 1, commits);
    }
    begin(cluster, leader, "open", (2, 0, 0), 1);
    plain(cluster, leader, "behind", None);
}

fn with_short_lists(seed: u64) -> (Cluster, ReplicaId) {
    three(seed, ReplicaOptions { aborts_per_list: 2, ..ReplicaOptions::default() })
}

#[test]
fn aborts_move_into_lists_and_go_with_their_batches() {
    let (mut cluster, leader) = with_short_lists(10);
    mixed_history(&mut cluster, leader);
    assert_visible(&mut cluster, &["committed"]);
    let entries = cluster.ledger.iter().filter(|frame| frame.kind == FrameKind::Transaction);
    let markers = entries.filter_map(|frame| match Entry::decode(&frame.payload).expect("valid") {
        Entry::Aborts(aborts) => {
            Some(aborts.iter().map(|abort| abort.marker.0).collect::<Vec<_>>())
        }
        Entry::Begin { .. } => None,
    });
    assert_eq!(markers.collect::<Vec<_>>(), [[1, 3], [7, 9]]);
    let lists =
        |cluster: &Cluster| cluster.node(leader).aborts.lists_of(&(Offset(0)..Offset(99))).count();
    assert_eq!((lists(&cluster), cluster.node(leader).aborts.recent().len()), (2, 1));
    move_log_start(&mut cluster, leader, 8);
    drop_segments(&mut cluster);
    assert_eq!(lists(&cluster), 1);
    assert_visible(&mut cluster, &[]);
}

#[test]
fn open_and_aborted_transactions_survive_a_power_loss() {
    for has_checkpoint in [false, true] {
        let (mut cluster, leader) = with_short_lists(11);
        mixed_history(&mut cluster, leader);
        cluster.converge();
        if has_checkpoint {
            drop_segments(&mut cluster);
        }
        cluster.ids().into_iter().for_each(|id| cluster.crash_with(id, 0));
        cluster.heal();
        let leader = cluster.elect_and_settle();
        assert_visible(&mut cluster, &["committed"]);
        let more = send(&mut cluster, leader, "more", (2, 0, 1));
        cluster.await_answer(more).expect("it needs no check");
        end(&mut cluster, leader, 2, 1, true);
        assert_visible(&mut cluster, &["committed", "open", "behind", "more"]);
    }
}

#[test]
fn a_replica_behind_a_snapshot_shows_no_open_or_aborted_record() {
    let (mut cluster, leader) = with_short_lists(12);
    let away = others(leader)[0];
    cluster.crash(away);
    (0..10).for_each(|at| plain(&mut cluster, leader, &format!("gone {at}"), None));
    mixed_history(&mut cluster, leader);
    // In the middle of an aborted transaction.
    move_log_start(&mut cluster, leader, 11);
    drop_segments(&mut cluster);
    cluster.start(away);
    cluster.run_until("it has caught up", |cluster| {
        let node = cluster.node(away);
        // Its table is ahead of its log, and may name a list that it lacks.
        if node.progress.read_bound >= Offset(23) {
            assert_eq!(visible(cluster, away), ["committed"]);
        }
        assert!(node.progress.last_stable() <= Offset(22));
        cluster.has_converged()
    });
    assert_eq!(cluster.machine(away).status().installed_snapshots, 1);
    assert_visible(&mut cluster, &["committed"]);
    cluster.step(leader, Input::TransferLeadership { to: Some(away) });
    cluster.run_until("the late one leads", |cluster| cluster.leader() == Some(away));
    cluster.elect_and_settle();
    end(&mut cluster, away, 2, 1, false);
    assert_visible(&mut cluster, &["committed", "behind"]);
}

#[test]
fn a_full_producer_table_keeps_open_transactions_and_room_for_others() {
    let (mut cluster, leader) =
        three(13, ReplicaOptions { producers_max: 4, ..ReplicaOptions::default() });
    begin(&mut cluster, leader, "a", (1, 0, 0), 1);
    begin(&mut cluster, leader, "b", (2, 0, 0), 1);
    let third = send(&mut cluster, leader, "one too many", (3, 0, 0));
    let asked = check(&mut cluster);
    confirm(&mut cluster, leader, asked, 1);
    assert_refused(&cluster, third, ErrorCode::Overloaded);
    (10..20).for_each(|id| plain(&mut cluster, leader, "other", Some((id, 0, 0))));
    let known: Vec<i64> =
        cluster.machine(leader).producers().iter().map(|known| known.producer.id.0).collect();
    assert_eq!(known, [1, 2, 18, 19]);
    let retry = send(&mut cluster, leader, "a", (1, 0, 0));
    assert!(cluster.appended(retry).duplicate);
    end(&mut cluster, leader, 1, 1, true);
    begin(&mut cluster, leader, "fits now", (3, 0, 0), 1);
    cluster.heal_and_check();
}

/// Otherwise the open transaction would stop retention, and the disks would stay full.
#[test]
fn full_disks_take_a_marker() {
    let (mut cluster, leader) = three_at_rest(14);
    begin(&mut cluster, leader, "a", (1, 0, 0), 1);
    let space =
        Space { level: SpaceLevel::Exhausted, free_bytes: 100, reserve_bytes: 1000, inodes: None };
    cluster
        .ids()
        .into_iter()
        .for_each(|id| cluster.step(id, Input::Disk(DiskState { space, stuck: false })));
    for _ in 0..4 {
        cluster.tick_all();
        cluster.settle();
    }
    for sequence in [(1, 0, 1), (2, 0, 0)] {
        let refused = send(&mut cluster, leader, "b", sequence);
        assert_refused(&cluster, refused, ErrorCode::DiskFull);
    }
    end(&mut cluster, leader, 1, 1, true);
    assert_visible(&mut cluster, &["a"]);
    move_log_start(&mut cluster, leader, 2);
}

#[test]
fn a_full_log_takes_markers_and_begins_no_transaction() {
    let ((mut cluster, leader), bound) =
        (three_at_rest(1), SizeLimit { as_of: LogIndex(3), bytes: Some(1024) });
    begin(&mut cluster, leader, &"a".repeat(1024), (1, 0, 0), 1);
    for sequence in [(1, 0, 1), (2, 0, 0)] {
        let request = cluster
            .propose_all(leader, vec![Proposal { bound, ..transactional("b", sequence) }])[0];
        assert_eq!(
            cluster.await_answer(request).expect_err("it is full").reason,
            Some(ErrorReason::TopicFull)
        );
    }
    assert!(cluster.transaction_checks.is_empty());
    end(&mut cluster, leader, 1, 1, true);
    assert_eq!(visible(&cluster, leader).len(), 1);
}
