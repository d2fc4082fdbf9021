//! Situations in which one seed among tens of thousands showed a bug. They are built step by step,
//! because a seed plays another run after every change of the simulator.

use crate::cluster::{others, three, three_at_rest};
use crate::retention::{append, drop_segments, move_log_start};
use dlog_consensus::{Acks, MessageKind, ReplicaOptions};
use dlog_sim::harness::cluster::named;

/// The follower refuses the new leader's snapshots, which are older than its own. The leader needs
/// that follower to commit anything, so it must learn the commit index from it.
#[test]
fn a_new_leader_learns_the_commit_from_a_follower_with_a_newer_snapshot() {
    let (mut cluster, old) = three_at_rest(1);
    let [away, new] = others(old)[..] else { panic!("two others") };
    cluster.crash(away);
    append(&mut cluster, old, 0..20);
    move_log_start(&mut cluster, old, 10);
    drop_segments(&mut cluster);

    // Only the next leader drops more segments, so the first snapshot won't reach its log.
    move_log_start(&mut cluster, old, 30);
    cluster.settle();
    for _ in 0..2 {
        cluster.checkpoint(new);
        cluster.settle();
    }

    // The next leader has the last entry, and never hears that it is committed.
    let request = cluster.propose(old, named("last", None), Acks::Quorum);
    cluster.run_until("the last entry is acked", |cluster| cluster.answer(request).is_some());
    let commit = cluster.node(old).progress.commit;
    cluster.network.clear();
    cluster.node_mut(new).paused = true;

    // The other follower gets the snapshot, and none of the entries behind it.
    let start = cluster.machine(old).status().local_start;
    cluster.start(away);
    for _ in 0..200 {
        if cluster.machine(away).status().installed_snapshots > 0 {
            break;
        }
        cluster.round_losing(|message| {
            message.to == new || (message.kind == MessageKind::Append && message.index == start)
        });
    }
    cluster.crash(old);
    cluster.network.clear();
    cluster.node_mut(new).paused = false;
    assert_eq!(cluster.machine(away).status().as_of, commit);
    assert!(cluster.node(new).progress.commit < commit);
    assert!(cluster.node(away).durable.last().index < cluster.machine(new).status().local_start);

    assert_eq!(cluster.elect(), new);
    append(&mut cluster, new, 20..21);
    cluster.heal_and_check();
}

/// With each heartbeat the raft crate sends one more append, however many wait for the disk.
#[test]
fn a_follower_whose_disk_stands_still_holds_no_more_than_its_bound() {
    let options = ReplicaOptions {
        append_bytes_max: 400,
        in_flight_bytes_max: 800,
        uncommitted_bytes_max: 1000,
        pinned_bytes_max: 1000,
        ..ReplicaOptions::default()
    };
    let (mut cluster, leader) = three(2, options.clone());
    cluster.settle();
    let slow = others(leader)[0];
    let mut most = 0;
    for number in 0..100 {
        let request = cluster.propose(leader, named(&format!("{number:100}"), None), Acks::Quorum);
        cluster.tick_all();
        cluster.settle_but(&[slow], &[]);
        cluster.appended(request);
        most = most.max(cluster.machine(slow).status().pinned_bytes);
    }
    let bound = options.pinned_bytes_max;
    assert!((bound / 2..=bound + options.append_bytes_max).contains(&most), "{most} bytes");
    cluster.heal_and_check();
}
