//! `cluster health` names what may become a trouble as a warning, with the command that helps, and
//! the cluster stays healthy.

use dlog_cluster_tests::trace::Tracer;
use dlog_cluster_tests::{Cluster, Producing, Scrape, Turn, skip, wait};
use serde_json::Value;
use std::path::PathBuf;
use std::time::Duration;

/// Waits until `health` warns with this code, and gives what it says. It must stay healthy.
fn warning(cluster: &Cluster, code: &str) -> Value {
    wait::until_ok(&format!("health warns of {code}"), wait::LONG, || {
        let ran = cluster.dlog(["cluster", "health", "-o", "json"]).ok();
        let reasons = ran.json()["reasons"].as_array().cloned().unwrap_or_default();
        reasons.into_iter().find(|reason| reason["code"] == code).ok_or_else(|| ran.to_string())
    })
}

#[test]
fn warns_of_low_disk_and_unreachable_address() {
    let turn = Turn::take("health-warnings");
    let mut cluster = Cluster::start(&turn, 1);
    let text = cluster.dlog(["cluster", "health"]).ok();
    assert_eq!(text.text(), "HEALTHY\n", "nothing to tell of");
    // So much in reserve that half as much again is free: nearly full.
    let free = Scrape::of(&cluster.nodes[0]).value("dlog_disk_free_bytes");
    assert_eq!(cluster.nodes[0].terminate(), 0);
    let mut options = cluster.nodes[0].options().clone();
    let reserve = format!("{}B", (free / 2.0) as u64);
    options.flags =
        ["--disk-reserve", &reserve, "--advertise", "127.0.0.1:1"].map(str::to_string).to_vec();
    cluster.nodes[0] = dlog_cluster_tests::Node::new(options);
    cluster.restart(0);

    let full = warning(&cluster, "disk_nearly_full");
    assert!(full["subject"] == "n1" && full["warning"] == true, "{full}");
    assert!(full["next"].as_str().is_some_and(|next| next.contains("retention")), "{full}");
    let address = warning(&cluster, "address_unreachable");
    assert!(
        address["detail"].as_str().is_some_and(|detail| detail.contains("127.0.0.1:1")),
        "{address}"
    );
    assert!(address["next"].as_str().is_some_and(|next| next.contains("--advertise")), "{address}");
    let text = cluster.dlog(["cluster", "health"]).ok();
    assert!(text.text().starts_with("HEALTHY\nWARNING "), "{text}");
    cluster.finish();
}

#[test]
fn a_dead_node_fits_on_one_screen() {
    let turn = Turn::take("health-one-screen");
    let mut cluster = Cluster::start(&turn, 3);
    cluster.create_topic("t", 30, &[]);
    cluster.nodes[2].kill();
    let ran = wait::until_ok("the other nodes lead everything", wait::LONG, || {
        let ran = cluster.dlog(["cluster", "health"]).run();
        let is_settled =
            ran.text().starts_with("UNHEALTHY\nWrites go on; one more failure may stop them.\n");
        if is_settled && ran.text().contains("node_down n3") {
            Ok(ran)
        } else {
            Err(ran.to_string())
        }
    });
    // A busy machine may add warnings of its own.
    assert!(ran.text().lines().filter(|line| !line.starts_with("WARNING")).count() <= 6, "{ran}");
    assert!(ran.code == Some(10) && ran.text().contains("REASON under_replicated t/"), "{ran}");
    // Just after the kill, one answer may list fewer partitions than the one before.
    wait::until_ok("--verbose lists the partitions", wait::LONG, || {
        let verbose = cluster.dlog(["cluster", "health", "--verbose"]).run().expect_code(10);
        if verbose.text().lines().count() > 40 { Ok(()) } else { Err(verbose.to_string()) }
    });
    cluster.restart(2);
    cluster.finish();
}

#[test]
fn warns_of_a_slow_disk() {
    let turn = Turn::take("health-slow-disk");
    let mut cluster = Cluster::start(&turn, 1);
    cluster.create_topic("slow", 1, &[]);
    let journal =
        std::fs::read_dir(cluster.data_dir(0).join("shard-0/journal")).expect("a journal");
    let files: Vec<PathBuf> = journal.map(|file| file.expect("an entry").path()).collect();
    let pid = cluster.nodes[0].process().pid();
    let tracer =
        match Tracer::inject(pid, &turn.dir().join("injected.trace"), &files, "delay_enter=250000")
        {
            Ok(tracer) => tracer,
            Err(why) => {
                skip("health::warns_of_a_slow_disk", &why);
                return cluster.finish();
            }
        };
    // Enough for as many syncs as say what is usual.
    let lines: Vec<String> = (0..4_000).map(|line| format!("line {line}")).collect();
    let producing = Producing::lines(&cluster, "slow", lines, 200, &[]);
    let slow = warning(&cluster, "disk_slow");
    assert!(slow["subject"] == "n1" && slow["warning"] == true, "{slow}");
    assert!(
        Scrape::of(&cluster.nodes[0]).sum("dlog_stalls_total", r#"cause="journal_sync""#) >= 10.0
    );
    wait::until("the log names the stall", wait::LONG, || {
        cluster.nodes[0].stderr().contains("writes stalled cause=journal_sync").then_some(())
    });
    drop(tracer);
    let bundle = turn.dir().join("bundle.tar.gz");
    cluster.dlog(["cluster", "bundle"]).args([&bundle]).ok();
    assert!(
        crate::bundle::unpack(&bundle)["stalls/n1.json"].contains(r#""cause": "journal_sync""#)
    );
    producing.finish(Duration::from_secs(120)).assert_all_acked(4_000);
    cluster.finish();
}

#[test]
fn does_not_warn_of_the_address_that_the_node_had_before_its_start() {
    let turn = Turn::take("health-moved");
    let mut cluster = Cluster::start(&turn, 3);
    cluster.nodes.iter_mut().for_each(|node| node.kill());
    // Without a majority, the node can't register its new address.
    let mut options = cluster.nodes[0].options().clone();
    options.client = cluster.nodes[1].options().client;
    cluster.nodes[0] = dlog_cluster_tests::Node::new(options);
    cluster.nodes[0].start();
    let health = wait::until("the node answers", wait::LONG, || {
        let ran = cluster.dlog(["cluster", "health"]).run();
        ran.text().contains("node_down").then_some(ran)
    });
    assert!(!health.text().contains("address_unreachable"), "{health}");
}

/// No write is queued during this pause, so no shard notices it.
#[test]
fn a_node_that_was_stopped_names_the_pause() {
    let turn = Turn::take("health-paused");
    let mut cluster = Cluster::start(&turn, 1);
    let node = &mut cluster.nodes[0];
    // The watch begins just after the node is ready, so the first pause may come too early.
    wait::until("the pause is counted", wait::LONG, || {
        if Scrape::of(node).sum("dlog_stalls_total", r#"cause="paused""#) >= 1.0 {
            return Some(());
        }
        node.pause();
        std::thread::sleep(Duration::from_millis(500));
        node.resume();
        None
    });
    wait::until("the log names the pause", wait::LONG, || {
        node.stderr().contains("requests stalled cause=paused").then_some(())
    });
    cluster.finish();
}
