//! What version 0.4 made: a table, mirrored topics, a group of the new protocol, a password, a
//! backup and an export.

use super::{
    assert_holds, committed, digest, fields, finish_and_verify, lock_ports, sha256, start_closed,
};
use crate::gaps::run;
use dlog_client::Login;
use dlog_cluster_tests::kafka::Kafka;
use dlog_cluster_tests::{Cluster, Turn};
use serde_json::json;
use std::fs;

const COMMIT: &str = "7605ddb7";

#[test]
fn its_directories_and_backup_hold_all_that_they_held() {
    let _ports = lock_ports();
    let turn = Turn::take("released-directories");
    let backup = turn.dir().join("backup");
    let (cluster, expected) = start_closed(COMMIT, turn.dir());
    assert_holds(&cluster, &expected);
    assert_eq!(digest_of_table(&cluster), expected["table"]);
    assert_eq!(
        run(&cluster, "kv get config lock -o json").json()["revision"],
        expected["revision_of_lock"]
    );
    assert_the_password_works(&cluster);

    let restored = Cluster::start_closed(&turn.dir().join("restored"), 1, &[]);
    restored.dlog(["cluster", "restore", "--keep-offsets"]).args([&backup]).ok();
    for (topic, wanted) in expected["records"].as_object().expect("an object") {
        assert_eq!(&digest(&restored, topic), wanted, "{topic}");
    }
    assert_eq!(digest_of_table(&restored), expected["table"]);
    assert_eq!(committed(&restored, "team"), expected["groups"]["team"]);
    assert!(run(&restored, "user describe shop.eu").text().contains("flights"));
    restored.finish();

    // The new version goes on with the old revision, mirror, group and backup.
    let swap = format!("kv put config lock mine --if-revision {}", expected["revision_of_lock"]);
    run(&cluster, &swap);
    cluster.dlog(swap.split(' ')).run().expect_code(5);
    cluster
        .dlog(["produce", "standby", "--key", "k"])
        .stdin("one\n")
        .run()
        .expect_code(1)
        .expect_says(&["mirror"]);
    cluster.dlog(["produce", "moved", "--key", "k"]).stdin("one\n").ok();
    assert_eq!(
        run(&cluster, "consume flights --group team --share").text().lines().count(),
        3_000 - 1_200
    );
    let saved = cluster.dlog(["cluster", "backup", "-o", "json"]).args([&backup]).ok().json();
    assert_eq!(saved["new_records"], 2, "{saved}");
    finish_and_verify(cluster);
}

#[test]
fn its_export_goes_on_with_the_same_columns() {
    let _ports = lock_ports();
    let turn = Turn::take("released-export");
    let lake = turn.dir().join("lake");
    let (cluster, _) = start_closed(COMMIT, turn.dir());
    let old_files = || {
        let names = [
            "_export.json",
            "00001-00000000000000000000.parquet",
            "00002-00000000000000000000.parquet",
        ];
        names.map(|name| fs::read(lake.join(name)).expect("it is there"))
    };
    let before = old_files();
    let export =
        || cluster.dlog(["sql", "export", "flights", "-o", "json"]).args([&lake]).ok().json();

    let first = export();
    assert_eq!(first["records"], 1_000, "{first}");
    assert_eq!(
        fields(&first["partitions"], &["next_offset"]),
        json!([[875], [1250], [875]]),
        "{first}"
    );
    assert_eq!(export()["records"], 0);
    assert!(old_files() == before, "the columns and the old files stay as they are");
    cluster.finish();
}

fn digest_of_table(cluster: &Cluster) -> String {
    sha256(run(cluster, "kv list config --values").text())
}

fn assert_the_password_works(cluster: &Cluster) {
    let admin =
        Login::read(cluster.login.as_ref().expect("the cluster is closed")).expect("a login");
    let anonymous = Login::new(admin.ca(), None).expect("a CA");
    for (node, mechanism) in cluster.nodes.iter().zip(["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"]) {
        let mut kafka = Kafka::with_login(node, Some(&anonymous));
        kafka.log_in(mechanism, "shop.eu", "made for this file").expect("the password is known");
        assert_eq!(kafka.topics().expect("an answer"), ["flights"], "{mechanism}");
    }
}
