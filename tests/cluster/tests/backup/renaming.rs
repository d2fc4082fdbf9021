//! A restore under another name, and one of more topics than are in progress at once.

use super::{dlog, run};
use crate::tier::{self, Folder};
use dlog_cluster_tests::{Cluster, Turn};
use serde_json::json;
use std::path::Path;

#[test]
fn a_topic_comes_back_under_another_name_and_many_come_back_together() {
    let turn = Turn::take("backup-renaming");
    let store = Folder::new(turn.dir()).url();
    let cluster = Cluster::start_closed(turn.dir(), 1, &tier::flags(&store));
    records_and_groups_follow_the_name(&cluster, &turn.dir().join("orders"));
    encrypted_records_need_their_first_name(&cluster, turn.dir());
    many_topics_keep_their_own_records_and_settings(&cluster, &turn.dir().join("many"));
    cluster.finish();
}

fn records_and_groups_follow_the_name(cluster: &Cluster, dir: &Path) {
    let text = |line: &str| dlog(cluster, line).ok().text().to_owned();
    let restore = |flags: &str| run(cluster, "restore", dir, &Vec::from_iter(flags.split(' ')));
    text("topic create orders --config retention.ms=7d --config remote.storage.enable=true");
    dlog(cluster, "produce orders").stdin("a\nb\nc\nd\n").ok();
    text("consume orders --group billing -n 2");
    text("topic trim orders --to 1 --yes");
    run(cluster, "backup", dir, &[]).expect_code(0);
    assert_eq!(text("consume orders --group billing -n 1"), "c\n");

    restore("--as copy").expect_code(2).expect_says(&["--topic"]);
    restore("--topic orders --topic other --as copy").expect_code(2).expect_says(&["one topic"]);
    restore("--topic orders --as copy --check").expect_code(2);
    restore("--topic orders --as __coordinator").expect_code(1).expect_says(&["__coordinator"]);
    let plan =
        restore("--topic orders --as copy --dry-run -o json").expect_code(0).json()["topics"][0]
            .take();
    assert_eq!(
        json!([plan["name"], plan["name_in_backup"], plan["action"]]),
        json!(["copy", "orders", "create"])
    );
    let restored = restore("--topic orders --as copy")
        .expect_code(0)
        .expect_says(&["restored 3 records of 1 topic"]);
    assert!(!restored.stderr.contains("encrypted"), "{restored}");
    assert_eq!(text("consume copy"), "b\nc\nd\n");
    assert_eq!(cluster.describe("copy")["config"], cluster.describe("orders")["config"]);
    assert_eq!(text("consume copy --group billing"), "c\nd\n", "where it was at the backup");
    assert_eq!(text("consume orders --group billing"), "d\n", "the original's offset stays");

    // Like any restore, it goes on where it was, and leaves other content alone.
    dlog(cluster, "produce orders").stdin("e\n").ok();
    run(cluster, "backup", dir, &["--topic", "orders"]).expect_code(0);
    text("topic delete orders --yes");
    text("topic create orders taken");
    for topic in ["orders", "taken"] {
        dlog(cluster, "produce").args([topic]).stdin("new\n").ok();
    }
    restore("--topic orders").expect_code(11).expect_says(&["--as NEW"]);
    restore("--topic orders --as taken")
        .expect_code(11)
        .expect_says(&["topic taken already exists"]);
    restore("--topic orders --as copy").expect_code(0).expect_says(&["restored 1 records"]);
    assert_eq!(
        [text("consume copy"), text("consume orders"), text("consume taken")],
        ["b\nc\nd\ne\n", "new\n", "new\n"]
    );
    text("topic delete orders copy taken --yes");
}

fn encrypted_records_need_their_first_name(cluster: &Cluster, dir: &Path) {
    let (key, dir) = (dir.join("shop.key").display().to_string(), dir.join("payments"));
    let public = dlog(cluster, "key new").args([&key]).ok().text().trim_end().to_owned();
    dlog(cluster, "topic create payments").ok();
    dlog(cluster, "produce payments")
        .args(["--encrypt-to", &public, "--sign-with", &key])
        .stdin("12\n250\n")
        .ok();
    run(cluster, "backup", &dir, &[]).expect_code(0);
    let restored = run(cluster, "restore", &dir, &["--topic", "payments", "--as", "recovered"]);
    restored.expect_code(0).expect_says(&["encrypted", "--from-topic payments"]);
    let read =
        || dlog(cluster, "consume recovered").args(["--decrypt-with", &key, "--trust", &public]);
    read().run().expect_code(1).expect_says(&["--from-topic"]);
    assert_eq!(read().args(["--from-topic", "payments"]).ok().text(), "12\n250\n");
    dlog(cluster, "topic delete payments recovered --yes").ok();
}

fn many_topics_keep_their_own_records_and_settings(cluster: &Cluster, dir: &Path) {
    let names = Vec::from_iter((10..50).map(|number| format!("t{number}")));
    // Each of these could be the first tiered topic, which chooses the store.
    let (tiered, plain) = names.split_at(3);
    dlog(cluster, "topic create --config remote.storage.enable=true").args(tiered).ok();
    dlog(cluster, "topic create --config retention.ms=7d").args(plain).ok();
    let samples = ["t10", "t12", "t30", "t49"];
    for name in samples {
        dlog(cluster, "produce").args([name]).stdin(format!("{name}\n")).ok();
    }
    let settings = || samples.map(|name| cluster.describe(name)["config"].take());
    let before = settings();
    run(cluster, "backup", dir, &[]).expect_code(0).expect_says(&["40 topics"]);
    dlog(cluster, "topic delete --yes").args(&names).ok();
    let restored = run(cluster, "restore", dir, &["-o", "json"]).expect_code(0).json();
    let listed = restored["topics"].as_array().expect("topics").iter().map(|topic| &topic["name"]);
    assert_eq!(json!(Vec::from_iter(listed)), json!(names));
    assert_eq!(settings(), before);
    for name in samples {
        assert_eq!(dlog(cluster, "consume").args([name]).ok().text(), format!("{name}\n"));
    }
    tier::wait_status(cluster, "t10", "the store can be listed", |status| {
        status.enabled && status.objects.is_some()
    });
}
