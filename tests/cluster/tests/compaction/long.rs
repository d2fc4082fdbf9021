//! Removed values leave the disks in the time that the manual states.

use super::{Written, update};
use dlog_cluster_tests::{Cluster, Turn, wait};
use std::process::Command;
use std::time::{Duration, Instant};

const SECRET: &str = "a-value-to-be-forgotten";

#[test]
fn no_file_keeps_a_removed_value_though_a_node_is_killed() {
    let turn = Turn::take("compaction-erasure");
    let mut cluster = Cluster::start(&turn, 3);
    let files = || {
        Command::new("grep")
            .args(["-rlsF", SECRET])
            .arg(turn.dir())
            .output()
            .expect("grep runs")
            .stdout
    };
    let mut topic = Written::create(&cluster, "people", "compact", &[]);
    topic.write(&cluster, [update("key", SECRET)]);
    topic.write(&cluster, [update("key", "replaced")]);
    topic.compact_all(&cluster);
    let compacted = Instant::now();
    assert!(String::from_utf8_lossy(&files()).contains(".journal"));
    cluster.nodes[0].kill();
    cluster.restart(0);

    wait::until_ok("no file has the value", Duration::from_secs(15 * 60), || {
        // Each search reads all journals.
        std::thread::sleep(Duration::from_secs(10));
        let files = files();
        if files.is_empty() { Ok(()) } else { Err(String::from_utf8_lossy(&files).into_owned()) }
    });
    eprintln!("no file had the value {:.0?} after the pass", compacted.elapsed());
    cluster.nodes[1].kill();
    cluster.restart(1);
    topic.wait_compacted(&cluster);
    cluster.finish();
}
