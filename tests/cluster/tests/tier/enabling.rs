//! When tiering may be turned on, what `dlog tier check` finds, and what turning it off does.

use super::{Folder, TOPIC};
use crate::gaps::run;
use crate::tier;
use dlog_cluster_tests::{Cluster, Input, Ran, Turn};
use serde_json::json;

/// Exit codes: a check has failed, and a command is refused as unsafe.
const UNHEALTHY: i32 = 10;
const UNSAFE: i32 = 11;

fn alter(cluster: &Cluster, topic: &str, setting: &str) -> Ran {
    cluster.dlog(["topic", "alter", topic, "--config", setting]).run()
}

fn enable(cluster: &Cluster, topic: &str) -> Ran {
    alter(cluster, topic, "remote.storage.enable=true")
}

/// The nodes that fail `dlog tier check`.
#[track_caller]
fn failing_nodes(cluster: &Cluster) -> Vec<String> {
    let ran = cluster.dlog(["tier", "check", "-o", "json"]).run();
    let lines = ran.json().as_array().cloned().expect("a list");
    assert!(
        lines.len() == 3 && lines.iter().all(|line| line["ok"] == line["error"].is_null()),
        "{ran}"
    );
    let failed =
        lines.iter().filter(|line| line["ok"] == false).filter_map(|line| line["node"].as_str());
    let failed = Vec::from_iter(failed.map(str::to_owned));
    ran.expect_code(if failed.is_empty() { 0 } else { UNHEALTHY });
    failed
}

#[test]
fn needs_one_store_on_all_nodes_and_no_compaction() {
    let turn = Turn::take("tier-refusals");
    let (url, other) =
        (Folder::new(turn.dir()).url(), Folder::new(&turn.dir().join("other")).url());
    let mut cluster =
        Cluster::start_each(turn.dir(), &[&tier::flags(&url), &tier::flags(&url), &[]]);
    cluster.create_topic(TOPIC, 1, &[]);
    let assert_refused = |cluster: &Cluster, why| {
        enable(cluster, TOPIC).expect_code(UNSAFE).expect_says(&["unsafe_refused", "n3", why]);
        assert!(failing_nodes(cluster).contains(&"n3".to_owned()), "{why}");
    };
    assert_refused(&cluster, "--tier");
    cluster.dlog(["topic", "create", "new"]).args(tier::settings()).run().expect_code(UNSAFE);
    cluster.wait_healthy();

    assert_eq!(cluster.nodes[2].terminate(), 0);
    assert_refused(&cluster, "does not answer");
    cluster.nodes[2].set_flags(&tier::flags(&other));
    cluster.restart(2);
    cluster.wait_healthy();
    assert_refused(&cluster, "another store");
    assert_eq!(run(&cluster, &format!("tier status {TOPIC} -o json")).json(), json!([]));

    assert_eq!(cluster.nodes[2].terminate(), 0);
    cluster.nodes[2].set_flags(&tier::flags(&url));
    cluster.restart(2);
    cluster.wait_healthy();
    assert_eq!(failing_nodes(&cluster), [""; 0]);
    enable(&cluster, TOPIC).expect_code(0);

    // What a topic once was counts too.
    alter(&cluster, TOPIC, "remote.storage.enable=false").expect_code(0);
    alter(&cluster, TOPIC, "cleanup.policy=compact")
        .expect_code(1)
        .expect_says(&["invalid_argument", "tier"]);
    run(&cluster, "topic create compacted --config cleanup.policy=compact");
    alter(&cluster, "compacted", "cleanup.policy=delete").expect_code(0);
    enable(&cluster, "compacted").expect_code(1).expect_says(&["invalid_argument", "compact"]);
    cluster.finish();
}

#[test]
fn turning_it_off_stops_uploads_and_keeps_old_records_readable() {
    const OTHER: &str = "other";
    let turn = Turn::take("tier-off");
    let (cluster, _folder) = tier::start(&turn);
    let input = Input::sample().first(4_000);
    tier::create_topic(&cluster, TOPIC, 1, &[]);
    tier::produce(&cluster, TOPIC, &input.part(0..2_000));
    tier::wait_tiered(&cluster, TOPIC);

    alter(&cluster, TOPIC, "remote.storage.enable=false").expect_code(0);
    tier::wait_status(&cluster, TOPIC, "it is off", |status| !status.enabled);
    tier::produce(&cluster, TOPIC, &input.part(2_000..4_000));
    // By the time that another topic is tiered on every node, this one would have been too.
    tier::create_topic(&cluster, OTHER, 3, &[]);
    tier::produce(&cluster, OTHER, &input);
    tier::wait_tiered(&cluster, OTHER);
    let status = tier::status(&cluster, TOPIC)[0];
    assert!(status.tiered_end <= 2_000 && status.behind_bytes == 0, "{status:?}");
    input.assert_exact("while it is off", &cluster.consume(TOPIC, None));

    enable(&cluster, TOPIC).expect_code(0);
    tier::wait_status(&cluster, TOPIC, "the rest is tiered", |status| status.local_start > 2_000);
    input.assert_exact("when it is on again", &cluster.consume(TOPIC, None));
    cluster.finish();
}
