//! Disks that have no room, or don't answer.

use crate::cluster::{others, start, three_at_rest};
use dlog_consensus::{Acks, Input, ReplicaOptions, Reply};
use dlog_core::error::{ErrorCode, Outcome};
use dlog_core::{
    DiskState, FrameKind, LogId, LogIndex, Offset, ReplicaId, RequestId, Space, SpaceLevel,
};
use dlog_sim::harness::cluster::{Cluster, named, replica};

const STUCK: DiskState = DiskState {
    space: Space { level: SpaceLevel::Ample, free_bytes: 0, reserve_bytes: 0, inodes: None },
    stuck: true,
};

fn room(level: SpaceLevel) -> DiskState {
    DiskState {
        space: Space { level, free_bytes: 700, reserve_bytes: 1000, inodes: None },
        stuck: false,
    }
}

fn three(seed: u64) -> (Cluster, ReplicaId, [ReplicaId; 2]) {
    let (cluster, leader) = three_at_rest(seed);
    (cluster, leader, [others(leader)[0], others(leader)[1]])
}

/// Tells nodes of their disks, and lets two heartbeats pass so that the leader knows.
fn set(cluster: &mut Cluster, nodes: &[ReplicaId], level: SpaceLevel) {
    for id in nodes {
        cluster.step(*id, Input::Disk(room(level)));
    }
    beat(cluster);
}

fn beat(cluster: &mut Cluster) {
    for _ in 0..4 {
        cluster.tick_all();
        cluster.settle();
    }
}

fn produce(cluster: &mut Cluster, leader: ReplicaId, text: &str) -> RequestId {
    let request = cluster.propose(leader, named(text, None), Acks::Quorum);
    cluster.settle();
    request
}

fn last(cluster: &Cluster, node: ReplicaId) -> LogIndex {
    cluster.node(node).durable.last().index
}

#[test]
fn full_disks_refuse_records_with_the_figures_and_nothing_else() {
    let (mut cluster, leader, _) = three(31);
    let first = cluster.propose(leader, named("a", Some((1, 0, 0))), Acks::Quorum);
    cluster.settle();
    cluster.appended(first);
    set(&mut cluster, &[1, 2, 3].map(replica), SpaceLevel::Full);
    assert!(cluster.leads(leader), "nobody has more room");
    let next = named("b", Some((1, 0, 1)));
    let refused = cluster.propose(leader, next.clone(), Acks::Quorum);
    let error = cluster.error(refused);
    assert_eq!(
        (error.code, error.outcome, error.is_retryable()),
        (ErrorCode::DiskFull, Outcome::Rejected, true)
    );
    assert!(
        error.message.contains("700 bytes are free, 1000 bytes are kept in reserve"),
        "{error}"
    );
    assert!(error.retry_after_ms.is_some());
    let again = cluster.propose(leader, named("a", Some((1, 0, 0))), Acks::Quorum);
    assert!(cluster.appended(again).duplicate, "what is there already takes no room");
    let read = cluster.read_index(leader);
    cluster.settle();
    assert!(matches!(cluster.answer(read), Some(Ok(Reply::ReadIndex { .. }))));
    set(&mut cluster, &[1, 2, 3].map(replica), SpaceLevel::Exhausted);
    cluster.move_log_start(leader, Offset(1));
    cluster.settle();
    assert!(
        cluster.nodes.values().all(|node| node.durable.log_start == Offset(1)),
        "retention goes on, and makes room"
    );
    set(&mut cluster, &[1, 2, 3].map(replica), SpaceLevel::Ample);
    let taken = cluster.propose(leader, next, Acks::Quorum);
    cluster.settle();
    let taken = cluster.appended(taken);
    assert_eq!(
        (taken.base_offset, taken.duplicate),
        (Offset(1), false),
        "what was refused isn't remembered"
    );
    cluster.heal_and_check();
}

#[test]
fn a_leader_without_room_hands_over_to_one_that_has_room() {
    let (mut cluster, leader, [full, roomy]) = three(32);
    set(&mut cluster, &[full], SpaceLevel::Full);
    set(&mut cluster, &[leader], SpaceLevel::Full);
    cluster.run_until("a leader with room", |cluster| cluster.leader() == Some(roomy));
    beat(&mut cluster);
    let request = produce(&mut cluster, roomy, "a");
    assert_eq!(cluster.error(request).code, ErrorCode::DiskFull, "a majority has no room");
    // Nobody is sent there to find the disk full again.
    cluster.step(roomy, Input::TransferLeadership { to: Some(full) });
    beat(&mut cluster);
    assert_eq!(cluster.leader(), Some(roomy));
    set(&mut cluster, &[full], SpaceLevel::Ample);
    let request = produce(&mut cluster, roomy, "b");
    cluster.appended(request);
    cluster.step(roomy, Input::TransferLeadership { to: Some(full) });
    beat(&mut cluster);
    assert_eq!(cluster.leader(), Some(full));
    cluster.heal_and_check();
}

#[test]
fn a_follower_without_room_acks_nothing_stops_nobody_and_catches_up() {
    let (mut cluster, leader, [full, _]) = three(33);
    produce(&mut cluster, leader, "before");
    let end = last(&cluster, full);
    set(&mut cluster, &[full], SpaceLevel::Exhausted);
    let mut sent = 0;
    for number in 0..20 {
        let request = cluster.propose(leader, named(&format!("{number}"), None), Acks::All);
        let to_full = cluster.network.iter().filter(|message| message.to == full);
        sent += to_full
            .filter(|message| message.entries.iter().any(|e| e.kind == FrameKind::Records))
            .count();
        cluster.run_until("acked", |cluster| cluster.answer(request).is_some());
        cluster.appended(request);
        assert!(cluster.node(leader).reads.is_empty());
    }
    assert_eq!(sent, 0, "records that would be refused aren't sent");
    assert_eq!(last(&cluster, full), end, "nor written");
    assert!(cluster.leads(leader), "it goes on answering heartbeats, and asks for no votes");
    let peers = cluster.machine(leader).status().peers;
    let peer = peers.iter().find(|peer| peer.replica == full).expect("a member");
    assert!(!peer.in_sync && peer.silent_ticks.is_some_and(|ticks| ticks < 5), "{peer:?}");
    set(&mut cluster, &[full], SpaceLevel::Ample);
    assert_eq!(last(&cluster, full), last(&cluster, leader), "it catches up by itself");
    cluster.heal_and_check();
}

/// A leader that doesn't know yet sends records, and a new one always does.
#[test]
fn records_that_come_all_the_same_are_refused() {
    let (mut cluster, leader, [full, _]) = three(34);
    let end = last(&cluster, full);
    cluster.step(full, Input::Disk(room(SpaceLevel::Exhausted)));
    let refused = cluster.refusals.len();
    let request = produce(&mut cluster, leader, "a");
    cluster.appended(request);
    assert!(cluster.refusals.len() > refused && last(&cluster, full) == end);
    // What is not a record and stands before the first one is taken.
    set(&mut cluster, &[full], SpaceLevel::Ample);
    cluster.step(full, Input::Disk(room(SpaceLevel::Exhausted)));
    let end = last(&cluster, full);
    cluster.move_log_start(leader, Offset(1));
    cluster.propose(leader, named("b", None), Acks::Quorum);
    let mut appends: Vec<_> =
        cluster.network.extract_if(.., |message| message.to == full).collect();
    let mut both = appends.remove(0);
    both.message.entries.extend(appends.remove(0).message.entries);
    cluster.arrive(both);
    beat(&mut cluster);
    assert_eq!(last(&cluster, full), end.next());
    assert_eq!(cluster.node(full).durable.log_start, Offset(1));
    cluster.step(full, Input::Disk(room(SpaceLevel::Ample)));
    cluster.heal_and_check();
}

/// What a leader appended before it was told must not stand in the way of the moves that make room.
#[test]
fn a_full_disk_still_takes_what_was_appended_before_it_said_so() {
    let (mut cluster, leader, others) = three(35);
    let request = cluster.propose(leader, named("a", None), Acks::Quorum);
    for id in others {
        cluster.step(id, Input::Disk(room(SpaceLevel::Full)));
    }
    cluster.settle();
    cluster.appended(request);
    beat(&mut cluster);
    let request = produce(&mut cluster, leader, "b");
    assert!(cluster.error(request).message.contains("a majority"), "{}", cluster.error(request));
    cluster.move_log_start(leader, Offset(1));
    beat(&mut cluster);
    assert!(cluster.nodes.values().all(|node| node.durable.log_start == Offset(1)));
    cluster.heal_and_check();
}

#[test]
fn the_metadata_group_takes_commands_on_full_disks() {
    let mut cluster = start(36, LogId::GROUP_ZERO, 3, 0, ReplicaOptions::default());
    let leader = cluster.elect_and_settle();
    set(&mut cluster, &[1, 2, 3].map(replica), SpaceLevel::Exhausted);
    let request = cluster.command(leader, bytes::Bytes::from_static(b"delete a topic"));
    cluster.settle();
    assert!(matches!(cluster.answer(request), Some(Ok(Reply::Command { .. }))));
    set(&mut cluster, &[others(leader)[0]], SpaceLevel::Ample);
    beat(&mut cluster);
    assert_eq!(cluster.leader(), Some(leader), "and its leader stays");
}

#[test]
fn a_leader_that_is_told_of_its_stuck_disk_hands_over_at_once() {
    let (mut cluster, leader, _) = three(37);
    let quorum = cluster.propose(leader, named("a", None), Acks::Quorum);
    let own = cluster.propose(leader, named("b", None), Acks::Leader);
    cluster.settle_but(&[leader], &[]);
    cluster.step(leader, Input::Disk(STUCK));
    for _ in 0..4 {
        cluster.tick_all();
        cluster.settle_but(&[leader], &[]);
    }
    assert!(cluster.leader().is_some_and(|new| new != leader), "{:?}", cluster.leader());
    cluster.appended(quorum);
    assert_eq!(cluster.error(own).outcome, Outcome::Unknown, "its own sync never came");
    // It answers again, and follows.
    cluster.step(leader, Input::Disk(DiskState::default()));
    cluster.heal_and_check();
}

#[test]
fn a_replica_with_a_stuck_disk_neither_campaigns_nor_takes_over() {
    let (mut cluster, leader, [stuck, _]) = three(38);
    cluster.step(stuck, Input::Disk(STUCK));
    cluster.network.clear();
    for _ in 0..100 {
        cluster.tick(stuck);
    }
    cluster.step(stuck, Input::Campaign);
    assert_eq!(cluster.network.len(), 0, "nobody is asked for a vote");
    beat(&mut cluster);
    let before = cluster.refusals.len();
    cluster.step(leader, Input::TransferLeadership { to: Some(stuck) });
    beat(&mut cluster);
    assert!(cluster.refusals.len() > before && cluster.leads(leader));
    cluster.step(stuck, Input::Disk(DiskState::default()));
    cluster.run_until("the handover", |cluster| cluster.leader() == Some(stuck));
    cluster.heal_and_check();
}
