//! A file system runs out of inodes while it has plenty of bytes.

use dlog_cluster_tests::{Cluster, Hosts, Turn, hosts, wait};
use std::path::Path;
use std::process::Command;

/// Takes every free inode, as another program may.
fn take_all(dir: &Path) {
    std::fs::create_dir_all(dir).expect("a folder");
    let first = std::fs::read_dir(dir).expect("just made").count();
    (first..)
        .take_while(|number| std::fs::File::create(dir.join(number.to_string())).is_ok())
        .for_each(drop);
}

#[test]
fn are_named_and_the_way_back_works() {
    if !hosts::enter("slow::half_broken::inodes::are_named_and_the_way_back_works") {
        return;
    }
    let turn = Turn::take("inodes");
    let _network = Hosts::new(turn.dir(), 0);
    let small = turn.dir().join("small");
    std::fs::create_dir(&small).expect("a folder");
    let mounted = Command::new("mount")
        .args(["-t", "tmpfs", "-o", "size=1g,nr_inodes=300", "tmpfs"])
        .arg(&small)
        .status();
    assert!(mounted.is_ok_and(|status| status.success()), "no tmpfs");
    let mut cluster = Cluster::start_in(&small, 1, &["--shards", "1"]);
    let too_many = cluster.dlog(["topic", "create", "wide", "--partitions", "120"]).run();
    too_many.expect_code(11).expect_says(&["inodes"]);
    cluster.create_topic("wide", 30, &[]);
    cluster.create_topic("kept", 1, &[]);
    cluster.dlog(["produce", "kept"]).stdin("before\n").ok();
    let spares = cluster.data_dir(0).join("shard-0/spares");
    wait::until("inodes are held back", wait::LONG, || {
        std::fs::read_dir(&spares).ok()?.flatten().nth(23)
    });

    take_all(&small.join("other"));
    let full = cluster.wait_reason("disk_full");
    assert!(full["detail"].as_str().is_some_and(|detail| detail.contains("inodes")), "{full}");
    // Neither a stop nor a start may use up what the next start needs.
    for _ in 0..3 {
        assert_eq!(cluster.nodes[0].terminate(), 0);
        cluster.nodes[0].start();
        assert_eq!(cluster.dlog(["consume", "kept", "--timeout", "30s"]).ok().text(), "before\n");
    }
    cluster.dlog(["topic", "delete", "wide", "--yes"]).ok();
    cluster.dlog(["produce", "kept", "--timeout", "60s"]).stdin("after\n").ok();
    assert_eq!(cluster.dlog(["consume", "kept"]).ok().text(), "before\nafter\n");
    wait::until("no folder of it is left", wait::LONG, || {
        (cluster.log_dirs().len() == 2).then_some(())
    });
    cluster.finish();
    assert!(Command::new("umount").arg(&small).status().is_ok_and(|status| status.success()));
}
