//! Two histories never pass for one.

use super::{kill_all, recover, rescue, values};
use dlog_cluster_tests::{Cluster, Ran, Turn, wait};
use serde_json::Value;

fn run_at(cluster: &Cluster, node: usize, line: &str, input: &str) -> Ran {
    let address = cluster.nodes[node].options().client_address();
    cluster.dlog(line.split(' ')).args(["--server", &address]).stdin(input).run()
}

/// Waits until a node's own health has this code, and returns its entry.
fn wait_code(cluster: &Cluster, node: usize, code: &str) -> Value {
    wait::until(code, wait::LONG, || {
        let health: Value =
            serde_json::from_str(run_at(cluster, node, "cluster health -o json", "").text())
                .ok()?;
        health["reasons"].as_array()?.iter().find(|reason| reason["code"] == code).cloned()
    })
}

#[test]
fn survivors_that_were_recovered_apart_find_each_other() {
    let turn = Turn::take("recover-apart");
    let mut cluster = Cluster::start_closed(turn.dir(), 3, &[]);
    cluster.create_topic("t", 1, &[]);
    cluster.dlog(["produce", "t", "--acks", "all"]).stdin("common").ok();
    kill_all(&mut cluster);
    (0..2).for_each(|node| drop(recover(&cluster, &[node], "").expect_code(0)));
    for (node, value) in [(0, "first"), (1, "second")] {
        cluster.restart(node);
        run_at(&cluster, node, "produce t --timeout 60s", value).expect_code(0);
    }
    for node in 0..2 {
        let reason = wait_code(&cluster, node, "recovered_apart");
        assert!(
            reason["warning"].is_null() && reason["next"].to_string().contains("--as NEW"),
            "{reason}"
        );
    }

    kill_all(&mut cluster);
    let [both, second] = ["both", "second"].map(|name| turn.dir().join(name));
    rescue(&cluster, &[0, 1], &both).expect_code(1).expect_says(&["recovered apart", "each side"]);
    assert!(!both.exists());
    // Without their metadata, the records themselves tell the histories apart.
    let state = cluster.data_dir(1).join("state");
    std::fs::rename(&state, turn.dir().join("state")).expect("our own");
    rescue(&cluster, &[0, 1], &both).expect_code(1).expect_says(&["t/0", "histories differ"]);
    std::fs::rename(turn.dir().join("state"), state).expect("our own");

    rescue(&cluster, &[1], &second).expect_code(0);
    cluster.restart(0);
    cluster.dlog(["cluster", "restore", "--topic", "t", "--as", "saved"]).args([&second]).ok();
    assert_eq!(
        [values(&cluster, "t"), values(&cluster, "saved")],
        [["common", "first"], ["common", "second"]]
    );
}

#[test]
fn a_lost_node_that_runs_is_a_warning() {
    let turn = Turn::take("recover-lost-runs");
    let mut cluster = Cluster::start(&turn, 3);
    kill_all(&mut cluster);
    recover(&cluster, &[0], "").expect_code(0);
    // At its old address the survivor would refuse the lost node, which would then exit.
    cluster.restart_moved(&[0], dlog_cluster_tests::cluster::Moved::PeerPort);
    cluster.nodes[1].start();
    assert_eq!(wait_code(&cluster, 0, "lost_node_runs")["warning"], true);
    run_at(&cluster, 0, "cluster health --wait", "").expect_code(0);
}
