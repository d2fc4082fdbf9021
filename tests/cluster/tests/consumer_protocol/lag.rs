//! What an operator learns of a group, and how its members end.

use super::member;
use crate::gaps::run;
use crate::groups::{GROUP, TOPIC, describe};
use crate::transactions::Writer;
use dlog_client::{Client, ClientOptions, ConsumerOptions};
use dlog_cluster_tests::http::Http;
use dlog_cluster_tests::{Cluster, Turn, wait};
use rustix::process::Signal;
use serde_json::json;

fn lag_of(cluster: &Cluster, group: &str) -> [serde_json::Value; 2] {
    let listed = run(cluster, "group list -o json").json();
    let listed = listed
        .as_array()
        .into_iter()
        .flatten()
        .find(|it| it["group"] == group)
        .cloned()
        .unwrap_or_default();
    [
        listed["lag"].clone(),
        run(cluster, &format!("group describe {group} -o json")).json()["lag"].clone(),
    ]
}

fn a_reader_without_a_commit_has_lag(cluster: &Cluster) {
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let join = async {
        let client = Client::connect(ClientOptions::new([cluster.servers()])).await?;
        client.group_consumer("stuck", ConsumerOptions::new(TOPIC)).await
    };
    let _reader = runtime.block_on(join).expect("it joins");
    assert_eq!(lag_of(cluster, "stuck"), [100, 100]);
}

fn skipped_records_are_told(cluster: &Cluster) {
    run(cluster, "topic create grown");
    let read =
        |flags: &str| cluster.dlog(format!("consume grown --from latest {flags}").split(' ')).ok();
    let groups = ["-g alone", "-g shared --share"];
    groups.map(read).into_iter().for_each(|ran| assert!(!ran.stderr.contains("skips")));
    run(cluster, "topic alter grown --partitions 2 --yes");
    cluster.dlog(["produce", "grown", "-p", "1"]).stdin("early\n").ok();
    groups
        .map(read)
        .into_iter()
        .for_each(|ran| drop(ran.expect_says(&["grown/1, and skips its records below 1"])));
    cluster.dlog(["produce", "grown", "-p", "1"]).stdin("trimmed\n").ok();
    run(cluster, "topic trim grown -p 1 --to 2 --yes");
    let ended = cluster.dlog("consume grown -g shared --share".split(' ')).run();
    ended.expect_code(1).expect_says(&["--on-gap", "dlog group seek shared"]);
}

fn offsets_move_by_http(cluster: &Cluster) {
    let seek = |more: &str| {
        Http::to(&cluster.nodes[0]).ask(
            &format!("POST /v1/group/seek?name={GROUP}&topic={TOPIC}&to=-10{more}"),
            "",
            "",
        )
    };
    assert_eq!(
        seek("&dry_run").json(200)["partitions"],
        json!([{"partition": 0, "from": 100, "to": 90}])
    );
    assert_eq!(lag_of(cluster, GROUP), [0, 0]);
    assert_eq!((seek("").status, seek("&partition=1").status, seek("x").status), (200, 404, 400));
    assert_eq!(lag_of(cluster, GROUP), [10, 10]);
}

#[test]
fn lag_counts_what_is_unread_and_sigterm_commits() {
    let turn = Turn::take("shared-lag");
    let cluster = Cluster::start(&turn, 1);
    cluster.create_topic(TOPIC, 1, &[]);
    cluster.dlog(["produce", TOPIC]).stdin("record\n".repeat(100)).ok();
    a_reader_without_a_commit_has_lag(&cluster);

    let reader = member(&cluster, &turn, 0);
    wait::until("all is printed", wait::LONG, || (reader.lines().len() == 100).then_some(()));
    reader.end_with(Signal::TERM);
    assert_eq!(
        describe(&cluster).map(|group| [group["state"].clone(), group["lag"].clone()]),
        Some([json!("empty"), json!(0)])
    );

    offsets_move_by_http(&cluster);
    run(&cluster, &format!("consume {TOPIC} -g {GROUP}"));
    Writer::new(&cluster, "large").abort(TOPIC, 0, &vec!["x".repeat(10_000); 2_000]);
    wait::until("aborted records are no lag", wait::LONG, || {
        (lag_of(&cluster, GROUP) == [0, 0]).then_some(())
    });
    skipped_records_are_told(&cluster);
    cluster.finish();
}
