//! What a replica may do before its writes are durable, and what it finds after a power loss.

use crate::cluster::{large, others, start, three_at_rest};
use bytes::Bytes;
use dlog_consensus::{Acks, Input, MessageKind, Output, PeerMessage, ReplicaOptions, WireEntry};
use dlog_core::error::ErrorCode;
use dlog_core::write::WriteOp;
use dlog_core::{FrameKind, LogId, LogIndex, Offset, Term};
use dlog_sim::harness::cluster::{ApplyJob, Cluster, Job, Node, named, replica};

#[test]
fn a_new_log_begins_above_its_first_term_also_after_a_power_loss() {
    let options = ReplicaOptions { first_term: Term(70), ..ReplicaOptions::default() };
    let mut cluster = start(21, LogId(5), 3, 0, options);
    for id in cluster.ids() {
        cluster.sync(id, usize::MAX);
        cluster.crash_with(id, 0);
        assert_eq!(cluster.node(id).durable.term, Term(70));
        cluster.start(id);
    }
    let leader = cluster.elect_and_settle();
    let term = cluster.machine(leader).progress().term;
    assert!(term > Term(70), "{term}");
    let request = cluster.propose(leader, named("a", None), Acks::Quorum);
    cluster.settle();
    assert_eq!(cluster.appended(request).base_offset, Offset(0));
    cluster.heal_and_check();
}

#[test]
fn the_appends_of_one_sync_get_one_answer() {
    let (mut cluster, leader) = large(22, 3);
    let [follower, absent] = others(leader)[..] else { panic!("there are two") };
    let requests =
        ["a", "b", "c"].map(|text| cluster.propose(leader, named(text, None), Acks::Quorum));
    cluster.settle_but(&[follower], &[absent]);
    cluster.sync(follower, usize::MAX);
    assert_eq!(cluster.network.len(), 1, "{:?}", cluster.network);
    cluster.settle_but(&[follower], &[absent]);
    assert_eq!(
        requests.map(|request| cluster.appended(request).base_offset),
        [0, 1, 2].map(Offset)
    );
    cluster.heal_and_check();
}

/// A lone voter elects itself and could send at once: killed before its sync, it would lead the
/// same term again with other entries. The cluster checks that no leader speaks before its term is
/// durable.
#[test]
fn a_lone_voter_tells_its_learner_nothing_before_its_term_is_durable() {
    let mut cluster = start(18, LogId(5), 1, 1, ReplicaOptions::default());
    for id in cluster.ids() {
        cluster.sync(id, usize::MAX);
    }
    for _ in 0..40 {
        cluster.tick(replica(1));
        cluster.tick(replica(2));
    }
    assert!(cluster.leads(replica(1)) && cluster.network.is_empty(), "{:?}", cluster.network);
    cluster.sync(replica(1), usize::MAX);
    assert!(!cluster.network.is_empty());
    cluster.settle();
    let request = cluster.propose(replica(1), named("a", None), Acks::Quorum);
    assert!(!cluster.network.is_empty(), "in a durable term it speaks before its own sync");
    cluster.settle_but(&[replica(2)], &[]);
    cluster.appended(request);
    cluster.heal_and_check();
}

/// What the disk thread said before a cut was durable may speak of frames that the cut took.
#[test]
fn written_out_before_a_cut_does_not_count_for_the_frames_after_it() {
    let (mut cluster, leader) = large(19, 3);
    for text in ["x", "y", "z"] {
        cluster.propose(leader, named(text, None), Acks::Quorum);
    }
    cluster.sync(leader, usize::MAX);
    cluster.write_out(leader);
    let late = cluster.node_mut(leader).told.pop_front().expect("the report of the segments");
    for _ in 0..80 {
        for id in others(leader) {
            cluster.tick(id);
        }
        cluster.settle_but(&[leader], &[leader]);
    }
    let new = others(leader).into_iter().find(|id| cluster.leads(*id)).expect("another leads");
    let requests =
        ["a", "b", "c"].map(|text| cluster.propose(new, named(text, None), Acks::Quorum));
    cluster.settle_but(&[leader], &[leader]);
    for request in requests {
        cluster.appended(request);
    }
    // The old leader is back. Its disk stands still from the cut on, but it learns that the new
    // frames are committed.
    let has_cut = |job: &Job| job.ops().iter().any(|op| matches!(op, WriteOp::Truncate { .. }));
    for _ in 0..10 {
        cluster.tick(new);
        cluster.settle_but(&[leader], &[]);
        if !cluster.node(leader).jobs.iter().any(has_cut) {
            cluster.sync(leader, usize::MAX);
        }
    }
    cluster.node_mut(leader).told.push_back(late);
    cluster.tell(leader, 1);
    let progress = cluster.machine(leader).progress();
    assert!(
        progress.high_watermark >= Offset(3) && progress.read_bound == Offset(0),
        "{progress:?}"
    );
    cluster.heal_and_check();
}

/// Frames that aren't durable would panic the crate if their replica won an election.
#[test]
fn a_replica_that_writes_does_not_campaign() {
    let mut cluster = start(21, LogId(5), 1, 1, ReplicaOptions::default());
    cluster.elect_and_settle();
    cluster.propose(replica(1), named("a", None), Acks::Quorum);
    let answer = cluster
        .network
        .iter()
        .find(|message| message.to == replica(2))
        .expect("an append")
        .message
        .clone();
    let deposing = PeerMessage {
        from: replica(2),
        to: replica(1),
        kind: MessageKind::AppendResponse,
        term: Term(answer.term.0 + 3),
        index: LogIndex(0),
        entries: Vec::new(),
        log_term: Term(0),
        commit: LogIndex(0),
        ..answer
    };
    cluster.step(replica(1), Input::Peer(deposing.clone()));
    assert!(!cluster.leads(replica(1)));
    for _ in 0..60 {
        cluster.tick(replica(1));
    }
    cluster.step(replica(1), Input::Campaign);
    for kind in [
        MessageKind::TimeoutNow,
        MessageKind::RequestVoteResponse,
        MessageKind::RequestPreVoteResponse,
    ] {
        cluster.step(replica(1), Input::Peer(PeerMessage { kind, ..deposing.clone() }));
    }
    assert_eq!(
        cluster.refusals.len(),
        1,
        "told to campaign; votes that nobody asked for have no effect"
    );
    assert!(!cluster.leads(replica(1)));
    cluster.elect_and_settle();
    cluster.heal_and_check();
}

/// An entry was appended, cut and appended again while one sync was in flight. When the first of
/// these is durable, the last isn't.
#[test]
fn an_entry_that_came_back_is_durable_only_with_its_last_write() {
    let mut cluster = start(25, LogId(5), 3, 0, ReplicaOptions::default());
    cluster.sync(replica(1), usize::MAX);
    let append = |from: u32, term: u64, before: u64, entries: &[(u64, u64)]| PeerMessage {
        log_term: Term(before.min(1)),
        entries: entries.iter().map(|(index, term)| no_op(*index, *term)).collect(),
        ..PeerMessage::blank(
            MessageKind::Append,
            (LogId(5), replica(from), replica(1)),
            Term(term),
            LogIndex(before),
        )
    };
    cluster.step(replica(1), Input::Peer(append(2, 1, 0, &[(1, 1), (2, 1)])));
    cluster.step(replica(1), Input::Peer(append(3, 2, 1, &[(2, 2)])));
    cluster.step(replica(1), Input::Peer(append(2, 3, 1, &[(2, 1)])));
    assert_eq!((cluster.node(replica(1)).jobs.len(), cluster.refusals.len()), (3, 0));
    let persisted = |cluster: &Cluster| cluster.machine(replica(1)).status().persisted;
    for _ in 0..2 {
        cluster.sync(replica(1), 1);
        assert!(persisted(&cluster) < LogIndex(2));
    }
    cluster.sync(replica(1), 1);
    assert_eq!(persisted(&cluster), LogIndex(2));
}

fn no_op(index: u64, term: u64) -> WireEntry {
    WireEntry {
        term: Term(term),
        index: LogIndex(index),
        kind: FrameKind::NoOp,
        payload: Bytes::new(),
    }
}

#[test]
fn the_metadata_group_applies_commands_in_order_and_after_a_restart() {
    let mut cluster = start(16, LogId::GROUP_ZERO, 3, 0, ReplicaOptions::default());
    let leader = cluster.elect_and_settle();
    for text in ["one", "two", "three"] {
        cluster.command(leader, Bytes::from(text));
    }
    let records = cluster.propose(leader, named("a", None), Acks::Quorum);
    assert_eq!(cluster.error(records).code, ErrorCode::InvalidArgument);
    cluster.settle();
    let given = |node: &Node| -> Vec<Bytes> {
        let command = |job: &ApplyJob| match job {
            ApplyJob::Command(frame) => frame.payload.clone(),
            other => panic!("{other:?}"),
        };
        node.apply.iter().map(command).collect()
    };
    for node in cluster.nodes.values() {
        assert_eq!(given(node), ["one", "two", "three"]);
    }
    cluster.tick(leader);
    cluster.settle();
    cluster.checkpoint(leader);
    cluster.flush(leader);
    // A restart whose state store applied nothing is given all of them again.
    cluster.crash_with(leader, 0);
    cluster.start(leader);
    cluster.tick(leader);
    assert_eq!(given(cluster.node(leader)), ["one", "two", "three"]);
}

#[test]
fn a_commit_alone_is_noted_without_a_sync() {
    let (mut cluster, leader) = three_at_rest(17);
    cluster.propose(leader, named("a", None), Acks::Quorum);
    cluster.settle();
    let out = cluster.step_alone(leader, Input::Tick);
    let commit = cluster.machine(leader).progress().commit;
    let noted = out.iter().find_map(|output| match output {
        Output::Write { write, .. } => Some((write.ops.clone(), write.commit)),
        _ => None,
    });
    assert_eq!(noted, Some((Vec::<WriteOp>::new(), commit)));
    let out = cluster.step_alone(leader, Input::Tick);
    assert!(!out.iter().any(|output| matches!(output, Output::Write { .. })), "said once");
}
