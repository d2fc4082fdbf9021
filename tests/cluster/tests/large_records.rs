//! Records above 8 MiB, on every way that a record can take.

mod slow;

use crate::stored_batches::{built, by_kafka, record};
use crate::tier;
use dlog_cluster_tests::http::Http;
use dlog_cluster_tests::random::Random;
use dlog_cluster_tests::{Cluster, Turn, wait};
use dlog_core::Codec;
use kafka_protocol::ResponseError::MessageTooLarge;

const BYTES: usize = 15_000_000;
const LARGE: &str = "--config max.message.bytes=50000000";

/// Text that stays above 8 MiB when it is compressed.
fn text(seed: u64) -> String {
    let part =
        Random::of_seed(seed).bytes(BYTES / 3).into_iter().map(|byte| char::from(b'#' + byte % 56));
    String::from_iter(part).repeat(3)
}

/// A failed `assert_eq!` would print all of it.
#[track_caller]
fn assert_reads(cluster: &Cluster, flags: &str, wanted: &[&str]) {
    let ran = cluster.command(&format!("consume {flags}")).ok();
    let found = Vec::from_iter(ran.text().lines());
    assert!(
        found == wanted,
        "{flags} gives {:?} bytes",
        Vec::from_iter(found.iter().map(|line| line.len()))
    );
}

#[test]
fn pass_every_protocol_a_backup_a_mirror_a_queue_and_compaction() {
    let turn = Turn::take("large-records");
    let [cluster, standby] =
        ["a", "b"].map(|name| Cluster::start_in(&turn.dir().join(name), 1, &[]));
    let (node, large, same) = (&cluster.nodes[0], text(1), "z".repeat(BYTES));
    cluster.command(&format!("topic create t {LARGE}")).ok();
    cluster.command("produce t --key-separator |").stdin(format!("a|{large}\n")).ok();
    for (codec, key, value) in [(Codec::None, "b", &large), (Codec::Zstd, "c", &same)] {
        let batch = built(
            codec,
            &[record(0, value.clone()).with_key(key), record(0, "small").with_key("s")],
        );
        assert_eq!(by_kafka(node, "t", batch).error_code, 0, "{codec}");
    }
    Http::to(node)
        .ask("POST /v1/topics/t/records?key=a", "Content-Type: text/plain\r\n", &large)
        .json(200);
    let all = [&large, &large, "small", &same, "small", &large];
    assert_reads(&cluster, "t", &all);
    assert_reads(&cluster, "t --where key=b", &[&large]);
    let page =
        Http::to(node).ask("GET /v1/topics/t/records?from=earliest&count=1", "", "").json(200);
    assert!(page["records"][0]["value"] == large);

    standby.command(&format!("mirror run --once --source {}", cluster.servers())).ok();
    assert_reads(&standby, "t", &all);
    standby.command(&format!("mirror run --once --source {}", cluster.servers())).ok();

    cluster.create_topic("dead", 1, &[]);
    cluster.command("queue create q --topic t --dead-letter dead --lock 10m").ok();
    let job = cluster.command("queue take q").ok().json();
    assert!(job["value"] == large);
    cluster.command("queue reject q").args(job["receipt"].as_str()).ok();
    assert_reads(&cluster, "dead --follow -n 1", &[&large]);

    // What is stored outlives the setting.
    cluster
        .command("topic alter t --config cleanup.policy=compact --config max.batch.bytes= --yes")
        .ok();
    cluster.command("topic compact t --wait").ok();
    let kept = [&large, &same, "small", &large];
    assert_reads(&cluster, "t", &kept);
    let backup = turn.dir().join("backup");
    cluster.command("cluster backup --topic t").args([&backup]).ok();
    for (name, flags) in [("packed", ""), ("kept", " --keep-offsets")] {
        standby
            .command(&format!("cluster restore --topic t --as {name}{flags}"))
            .args([&backup])
            .ok();
        assert_reads(&standby, name, &kept);
    }
    [cluster, standby].into_iter().for_each(Cluster::finish);
}

#[test]
fn reach_a_replica_that_was_down_and_the_object_store() {
    let turn = Turn::take("large-replicated");
    let (mut cluster, _store) = tier::start(&turn);
    cluster.command(&format!("topic create t {LARGE}")).ok();
    cluster.wait_in_sync("t");
    cluster.nodes[2].kill();
    // Together they exceed a journal file.
    let large = text(2);
    cluster.command("produce t").stdin(format!("{large}\n").repeat(5)).ok();
    cluster.restart(2);
    cluster.wait_in_sync("t");
    assert_reads(&cluster, "t --node n3 --follow -n 5", &[large.as_str(); 5]);
    cluster.command("topic alter t").args(tier::settings()).ok();
    cluster.command("produce t").stdin("last\n").ok();
    tier::wait_tiered(&cluster, "t");
    assert_reads(&cluster, "t -n 1", &[&large]);
    cluster.finish();
}

#[test]
fn a_refusal_within_the_setting_is_in_the_log_and_in_health() {
    let turn = Turn::take("large-refused");
    let cluster = Cluster::start(&turn, 1);
    cluster.command(&format!("topic create t {LARGE}")).ok();
    cluster.create_topic("usual", 1, &[]);
    let compressed = built(Codec::Zstd, &[record(0, vec![7; 17 << 20])]);
    let mut plain = built(Codec::None, &[record(0, "x")]).to_vec();
    plain.resize(12 + (17 << 20), 0);
    plain[8..12].copy_from_slice(&(17u32 << 20).to_be_bytes());
    for batch in [compressed, plain.into()] {
        for topic in ["t", "usual"] {
            assert_eq!(
                by_kafka(&cluster.nodes[0], topic, batch.clone()).error_code,
                MessageTooLarge.code()
            );
        }
    }
    let warnings = || cluster.command("cluster health -o json").run().json()["reasons"].to_string();
    wait::until("health counts both", wait::LONG, || {
        warnings().contains("were refused: 2,").then_some(())
    });
    assert!(
        !warnings().contains("usual")
            && cluster.nodes[0].stderr().contains("refused a batch for topic t ")
    );
    cluster.command("topic alter t --config max.batch.bytes=16MiB").ok();
    wait::until("the advice ends the warning", wait::LONG, || {
        (!warnings().contains("batches_refused")).then_some(())
    });
    cluster.finish();
}
