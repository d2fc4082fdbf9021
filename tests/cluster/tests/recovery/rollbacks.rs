//! Disks that come back from snapshots.

use super::{copy_folder, flip, in_segment, kill_all, offsets, put, recover, start, values};
use dlog_cluster_tests::{Cluster, Turn, wait};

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

/// Each stop begins a term, so the replicas end with different numbers of empty entries.
#[test]
fn replicas_that_lack_only_empty_entries_stay_and_repair_the_longest() {
    let turn = Turn::take("rollback-damage");
    let mut cluster = Cluster::start(&turn, 3);
    cluster.create_topic("t", 6, &["--config", "segment.bytes=64KiB"]);
    let mark = |partition| format!("the first record of {partition}");
    for partition in 0..6 {
        let to = format!("t -p {partition} --compression none --timeout 60s");
        cluster.produce(&to, mark(partition));
        // A recovery reads only the end of a log.
        cluster.produce(&format!("{to} --batch-bytes 1KiB"), format!("{:900}\n", "").repeat(300));
    }
    let places = [0, 1, 2, 3, 4, 5].map(|it| in_segment(cluster.data_dir(it % 3), &mark(it)));
    cluster.nodes.iter_mut().for_each(|node| assert_eq!(node.terminate(), 0));
    places.into_iter().for_each(flip);
    recover(&cluster, &[0, 1, 2], "--rolled-back").expect_code(0);
    for node in 0..3 {
        let aside = super::segments(&cluster.data_dir(node).join("shard-0/aside"));
        assert_eq!(aside, [] as [std::path::PathBuf; 0]);
    }
    start(&mut cluster, &[0, 1, 2]);
    for partition in 0..6 {
        let first = format!("consume t -p {partition} -n 1 --node n{}", partition % 3 + 1);
        wait::until_ok("the damaged record is read again", wait::LONG, || {
            let ran = cluster.dlog(first.split(' ')).run();
            if ran.text().contains(&mark(partition)) { Ok(()) } else { Err(ran.to_string()) }
        });
    }
    cluster.wait_healthy();
    cluster.finish();
}
