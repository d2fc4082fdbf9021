//! Disks that come back from snapshots.

use super::{copy_folder, in_segment, kill_all, offsets, put, recover, start, values};
use dlog_cluster_tests::{Cluster, Turn};

#[test]
fn snapshots_of_different_moments_become_one_cluster() {
    let turn = Turn::take("rollback-all");
    let (mut cluster, snapshot) =
        (Cluster::start(&turn, 3), |node: usize| turn.dir().join(format!("snapshot-{node}")));
    cluster.create_topic("t", 1, &[]);
    for node in 0..3 {
        put(&cluster, "t", &format!("before-{node}"));
        in_segment(cluster.data_dir(node), &format!("before-{node}"));
        cluster.nodes[node].kill();
        copy_folder(cluster.data_dir(node), &snapshot(node));
        cluster.restart(node);
    }
    put(&cluster, "t", "lost");
    kill_all(&mut cluster);
    (0..3).for_each(|node| copy_folder(&snapshot(node), cluster.data_dir(node)));
    recover(&cluster, &[0, 1, 2], "").expect_code(11).expect_says(&["--rolled-back"]);
    recover(&cluster, &[0, 1, 2], "--rolled-back").expect_code(0);
    start(&mut cluster, &[0, 1, 2]);
    put(&cluster, "t", "after");
    assert_eq!(offsets(&cluster, "t"), [0, 1, 2, 2_000_000_000]);
    cluster.wait_healthy();
    cluster.finish();
}

#[test]
fn a_fork_is_named_and_each_side_can_be_saved() {
    let turn = Turn::take("rollback-fork");
    let (mut cluster, snapshot) = (Cluster::start(&turn, 3), turn.dir().join("snapshot"));
    cluster.create_topic("t", 1, &[]);
    cluster.nodes[1..].iter_mut().for_each(|node| node.kill());
    copy_folder(cluster.data_dir(1), &snapshot);
    cluster.restart(1);
    (0..3).for_each(|_| put(&cluster, "t", "first"));
    cluster.dlog(["consume", "t", "--node", "n1", "--follow", "--count", "3"]).ok();
    assert_eq!(cluster.nodes[0].terminate(), 0);
    kill_all(&mut cluster);
    copy_folder(&snapshot, cluster.data_dir(1));
    start(&mut cluster, &[1, 2]);
    // The second side comes to a higher term, so that it wins.
    for _ in 0..3 {
        kill_all(&mut cluster);
        start(&mut cluster, &[1, 2]);
        put(&cluster, "t", "second");
    }
    cluster.nodes[1].kill();
    cluster.nodes[0].start();
    assert!(cluster.wait_reason("replicas_differ").to_string().contains("--rolled-back"));
    let saved = cluster.dlog([
        "cluster",
        "backup",
        "--node",
        "n1",
        "-o",
        "json",
        "-s",
        &cluster.nodes[0].options().client_address(),
    ]);
    assert_eq!(saved.args([turn.dir().join("backup")]).ok().json()["new_records"], 3);
    kill_all(&mut cluster);
    recover(&cluster, &[0], "--rolled-back").expect_code(0);
    cluster.restart(0);
    assert_eq!(values(&cluster, "t"), ["first"; 3]);
}
