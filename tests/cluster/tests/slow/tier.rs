//! Tiered storage when a cluster is copied, and when disks fill while the store is away.

use crate::gaps::{numbers, run};
use crate::misuse_start::Tmpfs;
use crate::put_back::copy;
use crate::tier::{self, DELAY, Folder, TOPIC};
use dlog_cluster_tests::{Cluster, Input, Node, NodeOptions, Turn, skip};
use std::time::Instant;

/// A snapshot of a disk that is started elsewhere, with the same flags.
#[test]
fn a_copy_of_a_cluster_deletes_nothing() {
    let turn = Turn::take("tier-copy");
    let (url, input) = (Folder::new(turn.dir()).url(), Input::sample().first(2_000));
    let mut original = Cluster::start_with(&turn, 1, &tier::flags(&url));
    for topic in ["trimmed", "deleted"] {
        tier::create_topic(&original, topic, 1, &[]);
        tier::produce(&original, topic, &input);
        tier::wait_tiered(&original, topic);
    }
    assert_eq!(original.nodes[0].terminate(), 0);
    let mut options = NodeOptions::new(&turn.dir().join("copy"), "n1");
    options.flags.clone_from(&original.nodes[0].options().flags);
    copy(original.data_dir(0), &options.data_dir).expect("our own folders");
    let mut copied = Cluster { nodes: vec![Node::new(options)], login: None };
    original.restart(0);
    copied.restart(0);

    run(&copied, "topic trim trimmed --to latest --yes");
    run(&copied, "topic delete deleted --yes");
    let asked = Instant::now();
    for cluster in [&original, &copied] {
        assert_eq!(cluster.wait_reason("tier_shared")["subject"], "n1");
    }
    // Objects go within three delays, if they go.
    std::thread::sleep((4 * DELAY).saturating_sub(asked.elapsed()));
    copied.finish();
    for topic in ["trimmed", "deleted"] {
        input.assert_exact(topic, &original.consume(topic, None));
    }
    original.wait_healthy();
    original.finish();
}

#[test]
fn a_disk_that_fills_while_the_store_is_away_empties_when_it_is_back() {
    const LINES: usize = 400;
    let turn = Turn::take("tier-disk-full");
    let (folder, disk) = (Folder::new(turn.dir()), turn.dir().join("n1"));
    std::fs::create_dir(&disk).expect("our own folder");
    if let Err(why) = Tmpfs::mount(&disk, "size=192m") {
        return skip(
            "tiering with a full disk",
            &format!("a small file system can't be mounted: {why}"),
        );
    }
    let _mounted = Tmpfs(&disk);
    let url = folder.url();
    let cluster = Cluster::start_with(
        &turn,
        1,
        &[&tier::flags(&url)[..], &["--disk-reserve", "32MiB"]].concat(),
    );
    tier::create_topic(&cluster, TOPIC, 1, &[]);
    run(&cluster, &format!("topic alter {TOPIC} --config segment.bytes=4MiB"));
    let lines = format!("{:10000}\n", 0).repeat(LINES);
    let produce = |timeout| {
        cluster.dlog(["produce", TOPIC, "--timeout", timeout, "-o", "json"]).stdin(&*lines).run()
    };

    folder.unmount();
    let mut acknowledged = 0;
    let refused = loop {
        let ran = produce("3s");
        acknowledged += ran.json()["records"].as_u64().expect("a count");
        if ran.code != Some(0) {
            break ran;
        }
    };
    refused.expect_code(1).expect_says(&["disk_full"]);
    assert_eq!(
        tier::status(&cluster, TOPIC)[0].local_start,
        0,
        "a full disk is no reason to drop the only copy"
    );

    folder.mount();
    produce("60s").expect_code(0);
    let offsets = numbers(&run(&cluster, &format!("consume {TOPIC} --format %o\\n")));
    assert!(
        offsets.iter().copied().eq(0..acknowledged + LINES as u64),
        "{} records",
        offsets.len()
    );
    cluster.wait_healthy();
    cluster.finish();
}
