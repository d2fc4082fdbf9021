//! Logs that refuse records when they are full: one rule at a time, and then seeds.

use crate::chaos::{fault, options, weather};
use crate::cluster::{others, start_long, three_at_rest};
use crate::retention::{drop_segments, move_log_start};
use dlog_consensus::{Acks, Input, Proposal, Reply, SizeLimit};
use dlog_core::{
    ErrorCode, ErrorReason, Frame, FrameKind, LogId, LogIndex, Offset, Outcome, ReplicaId,
    RequestId,
};
use dlog_sim::harness::cluster::{Cluster, batch_of, named, proposal, words};

/// Seeds of the last test. Each takes some milliseconds.
const SEEDS: u64 = 40;

fn bound(as_of: u64, bytes: Option<u64>) -> SizeLimit {
    SizeLimit { as_of: LogIndex(as_of), bytes }
}

/// The batches of producer 9 with these sequence numbers arrive in one turn. Each takes about 400
/// bytes.
fn send(
    cluster: &mut Cluster,
    leader: ReplicaId,
    bound: SizeLimit,
    sequences: std::ops::Range<i32>,
) -> Vec<RequestId> {
    let batch = |sequence| named(&format!("{sequence:300}"), Some((9, 0, sequence)));
    cluster.propose_all(
        leader,
        sequences.map(|at| Proposal { bound, ..proposal(batch(at), Acks::Quorum) }).collect(),
    )
}

/// The offset of each batch, or `None` if the log was full.
#[track_caller]
fn offsets(cluster: &mut Cluster, requests: Vec<RequestId>) -> Vec<Option<u64>> {
    let offset = |request| match cluster.await_answer(request) {
        Ok(Reply::Appended(at)) => Some(at.base_offset.0),
        Err(error)
            if (error.reason, error.outcome)
                == (Some(ErrorReason::TopicFull), Outcome::Rejected) =>
        {
            None
        }
        other => panic!("{other:?}"),
    };
    requests.into_iter().map(offset).collect()
}

#[track_caller]
fn write(
    cluster: &mut Cluster,
    leader: ReplicaId,
    bound: SizeLimit,
    sequences: std::ops::Range<i32>,
) -> Vec<Option<u64>> {
    let requests = send(cluster, leader, bound, sequences);
    offsets(cluster, requests)
}

/// The bytes from the batch that has the log start to the end of these frames.
fn held(frames: &[Frame]) -> u64 {
    let moves = frames.iter().filter(|frame| frame.kind == FrameKind::LogStart);
    let start = moves
        .map(|frame| <u64 as prost::Message>::decode(frame.payload.clone()).expect("an offset"))
        .max();
    let kept = frames.iter().filter(|frame| frame.next_offset() > Offset(start.unwrap_or(0)));
    kept.map(|frame| frame.encoded_bytes() as u64).sum()
}

#[test]
fn a_full_log_answers_retries_and_goes_on_after_a_trim() {
    let ((mut cluster, leader), bound) = (three_at_rest(1), bound(3, Some(1024)));
    assert_eq!(write(&mut cluster, leader, bound, 0..5), [Some(0), Some(1), Some(2), None, None]);
    assert_eq!(write(&mut cluster, leader, bound, 2..4), [Some(2), None]);
    move_log_start(&mut cluster, leader, 1);
    cluster.settle();
    let behind_a_gap = send(&mut cluster, leader, bound, 4..5)[0];
    assert_eq!(
        cluster.await_answer(behind_a_gap).expect_err("3 is missing").code,
        ErrorCode::OutOfOrderSequence
    );
    assert_eq!(write(&mut cluster, leader, bound, 3..5), [Some(3), None]);
    move_log_start(&mut cluster, leader, 4);
    cluster.settle();
    assert_eq!(
        cluster.machine(leader).status().held_bytes,
        Some(0),
        "other entries alone never fill a log"
    );
}

#[test]
fn batches_wait_in_order_while_storage_measures() {
    let ((mut cluster, leader), bound) = (three_at_rest(2), bound(3, Some(1500)));
    write(&mut cluster, leader, SizeLimit::default(), 0..2);
    cluster.settle();
    let mut requests = send(&mut cluster, leader, bound, 2..3);
    requests.push(cluster.propose(leader, named("plain", None), Acks::Quorum));
    requests.extend(send(&mut cluster, leader, bound, 3..5));
    assert!(requests.iter().all(|request| cluster.answer(*request).is_none()));
    assert_eq!(offsets(&mut cluster, requests), [Some(2), Some(3), Some(4), None]);
}

#[test]
fn a_failed_measurement_refuses_for_now_and_is_repeated() {
    let ((mut cluster, leader), bound) = (three_at_rest(3), bound(3, Some(1024)));
    write(&mut cluster, leader, SizeLimit::default(), 0..1);
    cluster.settle();
    let request = send(&mut cluster, leader, bound, 1..2)[0];
    let span = cluster.node_mut(leader).measures.pop_front().expect("storage is asked");
    cluster.step(leader, Input::Measured { span, result: Err("bad sector".into()) });
    let error = cluster.error(request);
    assert!(error.is_retryable() && error.message.contains("bad sector"), "{error}");
    cluster.run_until("a measurement", |cluster| {
        cluster.machine(leader).status().held_bytes.is_some()
    });
    assert_eq!(write(&mut cluster, leader, bound, 1..2), [Some(1)]);
}

#[test]
fn a_leader_with_an_older_catalogue_goes_by_the_bound_in_the_log() {
    let ((mut cluster, leader), new) = (three_at_rest(4), bound(7, Some(1024)));
    write(&mut cluster, leader, bound(2, None), 0..1);
    assert!(
        cluster.ledger.iter().all(|frame| frame.kind != FrameKind::Bound),
        "older versions can read this log"
    );
    let away = others(leader)[0];
    cluster.crash(away);
    assert_eq!(write(&mut cluster, leader, new, 1..3), [Some(1), Some(2)]);
    // The entry of the bound is dropped. One replica gets a snapshot, and the others restart.
    move_log_start(&mut cluster, leader, 3);
    drop_segments(&mut cluster);
    cluster.start(away);
    cluster.converge();
    cluster.ids().into_iter().for_each(|id| cluster.crash(id));
    cluster.heal();
    let leader = cluster.elect_and_settle();
    assert!(cluster.installs > 0 && cluster.machines().all(|machine| machine.bound() == new));
    assert_eq!(
        write(&mut cluster, leader, bound(2, None), 3..7),
        [Some(3), Some(4), Some(5), None]
    );
    assert_eq!(write(&mut cluster, leader, bound(8, None), 6..7), [Some(6)]);
    assert_eq!(write(&mut cluster, leader, new, 7..8), [Some(7)], "the bound was lifted later");
}

/// The bound of a version of the catalogue. Every fourth has none.
fn bound_of(as_of: u64) -> SizeLimit {
    bound(as_of, (as_of % 4 != 3).then_some(2000 + as_of % 3 * 1500))
}

/// Proposes a batch on a node whose catalogue may lag. The batch's first value names the version.
fn propose_some(cluster: &mut Cluster, node: ReplicaId, newest: u64, number: usize) {
    let as_of = newest - u64::from(newest > 1 && cluster.random.u32(0..4) == 0);
    let rest = (0..cluster.random.u32(0..3)).map(|_| vec![b'x'; 100]);
    let batch = batch_of(None, [format!("{as_of} {number}").into_bytes()].into_iter().chain(rest));
    cluster.propose_all(
        node,
        vec![Proposal { bound: bound_of(as_of), ..proposal(batch, Acks::Quorum) }],
    );
}

/// Checks that no batch was appended to a log that was full by the newest settings that any batch
/// up to it was accepted under.
fn check_ledger(ledger: &[Frame]) {
    let mut newest = 0;
    for (at, frame) in
        ledger.iter().enumerate().filter(|(_, frame)| frame.kind == FrameKind::Records)
    {
        let name = words::content(frame.kind, &frame.payload);
        newest = newest
            .max(name.split(' ').next().and_then(|as_of| as_of.parse().ok()).expect("a version"));
        let before = &ledger[..at - usize::from(ledger[at - 1].kind == FrameKind::Bound)];
        let (held, bound) = (held(before), bound_of(newest).bytes);
        assert!(
            bound.is_none_or(|bound| held < bound),
            "entry {} follows {held} bytes of {bound:?}",
            frame.index
        );
    }
}

#[test]
fn no_fault_lets_a_log_exceed_its_bound_by_more_than_a_batch() {
    let (mut acked, mut full) = (0, 0);
    for seed in 9000..9000 + SEEDS {
        println!("seed {seed}");
        let mut cluster = start_long(seed, LogId(5), 3, 0, options());
        cluster.weather = weather(&mut cluster);
        let mut newest = 1;
        for number in 0..400 {
            if cluster.random.u32(0..12) == 0 {
                let trims = cluster.random.bool();
                fault(&mut cluster, trims);
            }
            newest += u64::from(cluster.random.u32(0..60) == 0);
            // A deposed leader gets batches too.
            for node in Vec::from_iter(cluster.ids().into_iter().filter(|id| cluster.leads(*id))) {
                propose_some(&mut cluster, node, newest, number);
            }
            cluster.round();
        }
        cluster.heal_and_check();
        check_ledger(&cluster.ledger);
        let leader = cluster.elect_and_settle();
        cluster.step(leader, Input::CountBytes(true));
        cluster.run_until("the exact count", |cluster| {
            cluster.machine(leader).status().held_bytes == Some(held(&cluster.ledger))
        });
        for answer in &cluster.answers {
            acked += usize::from(matches!(answer.result, Ok(Reply::Appended(_))));
            full += usize::from(answer.result.as_ref().is_err_and(|error| error.reason.is_some()));
        }
    }
    assert!(acked > 1000 && full > 1000, "{acked} batches were acked, {full} found the log full");
}
