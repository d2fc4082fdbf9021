//! Data directories that a release made (`tests/data/directories`) are opened, whether their
//! node was stopped or killed: nothing in them is lost, and they go on.

use dlog_cluster_tests::{Cluster, NodeOptions, Turn, wait};
use serde_json::Value;
use sha2::{Digest, Sha256};
use std::fs::{self, File};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

fn archives() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../data/directories")
}

/// Starts the three nodes of the last release's directories: their catalogue names these ports.
#[track_caller]
fn start_released(dir: &Path) -> Cluster {
    let options = (1u16..=3).map(|number| {
        let client = 27_001 + 10 * number;
        NodeOptions { client, peer: client + 1, ops: client + 2, ..NodeOptions::new(dir, &format!("n{number}")) }
    });
    let options: Vec<NodeOptions> = options.collect();
    let ports: Vec<u16> = options.iter().flat_map(|node| [node.client, node.peer, node.ops]).collect();
    wait::until("nobody else uses the ports", wait::LONG, || {
        ports.iter().all(|port| TcpListener::bind(("127.0.0.1", *port)).is_ok()).then_some(())
    });
    Cluster::form(options)
}

/// SHA-256 of everything in a topic as JSON, its lines sorted by bytes.
#[track_caller]
fn digest(cluster: &Cluster, topic: &str) -> String {
    let read = cluster.dlog(["consume", topic, "-f", "json"]).ok();
    let mut lines: Vec<&str> = read.text().lines().collect();
    lines.sort_unstable();
    let digest = Sha256::digest(lines.iter().map(|line| format!("{line}\n")).collect::<String>());
    digest.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// The directories of a cluster of three, two nodes stopped in order and one killed; beside them
/// `expect.txt`: for each topic the digest of its records, and its offsets.
#[test]
fn of_the_last_release_hold_all_that_they_held() {
    let turn = Turn::take("released-directories");
    let mut tar =
        Command::new("tar").arg("-x").arg("-C").arg(turn.dir()).stdin(Stdio::piped()).spawn().expect("tar runs");
    let archive = File::open(archives().join("released-10476b0.tar.zst")).expect("it is there");
    zstd::stream::copy_decode(archive, tar.stdin.take().expect("piped")).expect("an archive");
    assert!(tar.wait().expect("it ends").success());
    let expected = fs::read_to_string(turn.dir().join("expect.txt")).expect("it is there");
    let expected: Vec<&str> = expected.lines().collect();

    let mut cluster = start_released(turn.dir());
    cluster.wait_healthy();
    for (topic, expected) in ["plain", "small"].into_iter().zip(expected.chunks(2)) {
        let offsets = || cluster.dlog(["offsets", topic, "-o", "json"]).ok().json();
        let before: Value = serde_json::from_str(expected[1]).expect("offsets");
        assert_eq!(offsets(), before, "{topic}");
        assert_eq!(expected[0].split(' ').next(), Some(digest(&cluster, topic).as_str()), "{topic}");
        cluster.dlog(["produce", topic, "--partition", "1"]).stdin("one\ntwo\n").ok();
        let end = |offsets: &Value| offsets[1]["high_watermark"].as_u64().expect("a number");
        assert_eq!(end(&offsets()), end(&before) + 2, "{topic}");
    }
    cluster.nodes.iter_mut().for_each(|node| assert_eq!(node.terminate(), 0));
    for node in 0..3 {
        let data = cluster.data_dir(node).display().to_string();
        cluster.dlog(["verify", "--data-dir", &data]).ok();
    }
}
