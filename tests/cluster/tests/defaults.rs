//! The cluster's defaults go into new topics, and never into existing ones or copies.

use crate::gaps::run;
use crate::tier;
use dlog_cluster_tests::http::Http;
use dlog_cluster_tests::kafka::{Kafka, text};
use dlog_cluster_tests::{Cluster, Node, Turn, Verb, wait};
use kafka_protocol::messages::IncrementalAlterConfigsRequest;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use rustix::process::Signal;
use serde_json::{Value, json};

fn defaults(cluster: &Cluster) -> Value {
    run(cluster, "cluster defaults -o json --timeout 60s").json()["config"].take()
}

/// A topic's partitions, replicas, `retention.ms` and `segment.bytes`.
fn shape(cluster: &Cluster, topic: &str) -> Value {
    let it = wait::until_ok("the topic is known", wait::LONG, || cluster.try_describe(topic));
    let count = |list: &Value| list.as_array().map(Vec::len);
    let [retention, segment] = ["retention.ms", "segment.bytes"].map(|key| &it["config"][key]);
    json!([count(&it["partitions"]), count(&it["partitions"][0]["replicas"]), retention, segment])
}

/// The request by which Kafka's tools remove a topic's own `retention.ms`.
pub fn removal_of_retention(topic: &str) -> IncrementalAlterConfigsRequest {
    let (of_topic, delete) = (2, 1);
    let config =
        AlterableConfig::default().with_name(text("retention.ms")).with_config_operation(delete);
    let resource = AlterConfigsResource::default()
        .with_resource_type(of_topic)
        .with_resource_name(text(topic));
    IncrementalAlterConfigsRequest::default()
        .with_resources(vec![resource.with_configs(vec![config])])
}

/// Returns the error code.
fn remove_retention(node: &Node, topic: &str) -> i16 {
    Kafka::to(node).ask(1, &removal_of_retention(topic)).responses[0].error_code
}

#[test]
fn kafkas_reset_takes_the_present_default_also_at_a_node_that_is_behind() {
    let turn = Turn::take("defaults-reset");
    let mut cluster = Cluster::start(&turn, 3);
    run(&cluster, "cluster defaults --config retention.ms=1h");
    run(&cluster, "topic create own protected --config retention.ms=90d");
    run(&cluster, "topic alter protected --config protected=true");
    run(&cluster, "topic create inherits");
    let backup = turn.dir().join("backup");
    cluster.dlog(["cluster", "backup", "--topic", "own"]).args([&backup]).ok();
    cluster.dlog(["cluster", "restore", "--topic", "own", "--as", "restored"]).args([&backup]).ok();

    // The request waits in the socket of a node that misses the new default.
    let (mut behind, others) =
        (Kafka::to(&cluster.nodes[2]), cluster.nodes[0].options().client_address());
    assert!(behind.topics().is_some());
    cluster.nodes[2].process().signal(Signal::STOP);
    let raise = ["cluster", "defaults", "--config", "retention.ms=30d", "--timeout", "60s"];
    Verb::new(&others, raise).ok();
    behind.send(1, &removal_of_retention("own"));
    cluster.nodes[2].process().signal(Signal::CONT);
    assert_eq!(behind.receive::<IncrementalAlterConfigsRequest>(1).responses[0].error_code, 0);

    let invalid_config = 40;
    for (topic, error) in [("inherits", 0), ("restored", 0), ("protected", invalid_config)] {
        assert_eq!(remove_retention(&cluster.nodes[2], topic), error, "{topic}");
    }
    let described = cluster.describe("own");
    assert_eq!(described["config_inherited"], serde_json::json!(["retention.ms"]));
    assert_eq!(described["config"]["inherited.keys"], "retention.ms");
    assert_eq!(described["config"]["inherited.values"], "retention.ms=2592000000");
    let retention = |topic| cluster.describe(topic)["config"]["retention.ms"].take();
    let wanted = ["2592000000", "3600000", "3600000", "7776000000"];
    wait::until_ok("each has its retention", wait::LONG, || {
        let found = ["own", "inherits", "restored", "protected"].map(retention);
        if found == wanted { Ok(()) } else { Err(format!("{found:?}")) }
    });
    cluster.finish();
}

#[test]
fn every_way_to_create_a_topic_takes_them() {
    let turn = Turn::take("defaults");
    let first = "num.partitions=2,replicas=1,log.retention.hours=3,segment.bytes=1MiB";
    let flags = ["--auto-create-topics", "--create-topics", "declared", "--topic-defaults", first];
    let mut cluster = Cluster::start_with(&turn, 3, &flags);
    run(&cluster, "topic create asked _schemas");
    run(&cluster, "kv create table");
    cluster.dlog(["produce", "used"]).stdin("one\n").ok();
    let body = r#"{"name":"posted"}"#;
    Http::to(&cluster.nodes[0])
        .ask("POST /v1/topics", "Content-Type: application/json\r\n", body)
        .json(201);

    run(&cluster, "cluster defaults --config retention.ms=1s --config replicas=");
    run(&cluster, "cluster defaults --config partitions=9 --dry-run");
    for (pair, says) in [("replicas=4", "3 nodes"), ("remote.storage.enable=true", "--tier")] {
        cluster
            .dlog(["cluster", "defaults", "--config", pair])
            .run()
            .expect_code(1)
            .expect_says(&[says]);
    }
    cluster.nodes.iter_mut().for_each(|node| node.kill());
    cluster.nodes.iter_mut().for_each(|node| node.start());
    cluster.nodes.iter_mut().for_each(|node| node.wait_ready());
    assert!(cluster.nodes[0].stderr().contains("--topic-defaults is ignored"));
    assert_eq!(
        defaults(&cluster),
        json!({"partitions": "2", "retention.ms": "1000", "segment.bytes": "1048576"})
    );

    run(&cluster, "topic create later --partitions 1 --timeout 60s");
    assert_eq!(shape(&cluster, "later"), json!([1, 3, "1000", "1048576"]));
    for topic in ["declared", "asked", "used", "posted"] {
        assert_eq!(shape(&cluster, topic), json!([2, 1, "10800000", "1048576"]), "{topic}");
    }
    for topic in ["_schemas", "table"] {
        assert_eq!(shape(&cluster, topic), json!([1, 3, "unlimited", "67108864"]), "{topic}");
    }
    cluster.finish();
}

#[test]
fn copies_take_none_and_backups_and_checks_carry_them() {
    let turn = Turn::take("defaults-copies");
    let [source, target] =
        ["source", "target"].map(|name| Cluster::start_in(&turn.dir().join(name), 1, &[]));
    run(&source, "topic create restored");
    run(&source, "cluster defaults --config partitions=3 --config retention.ms=1d");
    let remove_all =
        "cluster defaults --config partitions= --config retention.ms= --config segment.bytes=";
    for (name, flags) in [("whole", &[][..]), ("survivor", &["--node", "n1"])] {
        let folder = turn.dir().join(name);
        source.dlog(["cluster", "backup"]).args([&folder]).args(flags).ok();
        let restore = || target.dlog(["cluster", "restore"]).args([&folder]).ok();
        run(&target, "cluster defaults --config retention.ms=1 --config segment.bytes=1MiB --yes");
        restore().expect_says(&["the cluster has its own", "--config partitions=3"]);
        assert_eq!(shape(&target, "restored"), shape(&source, "restored"));
        run(&target, remove_all);
        restore();
        assert_eq!(defaults(&target), defaults(&source));
        run(&target, "topic delete restored --yes");
    }
    run(&target, "cluster defaults --config segment.bytes=1MiB");
    run(&target, &format!("mirror run --once --source {}", source.servers()));
    assert_eq!(shape(&target, "restored"), shape(&source, "restored"));

    run(&target, remove_all);
    let checked =
        run(&target, &format!("mirror check -o json --source {}", source.servers())).json();
    run(
        &target,
        checked["commands"][0]
            .as_str()
            .and_then(|line| line.strip_prefix("dlog "))
            .expect("a command"),
    );
    assert_eq!(defaults(&target), defaults(&source));
    [source, target].into_iter().for_each(Cluster::finish);
}

#[test]
fn a_default_tiers_the_first_topic_and_spares_compacted_ones() {
    let turn = Turn::take("defaults-tier");
    let cluster =
        Cluster::start_closed(turn.dir(), 1, &tier::flags(&tier::Folder::new(turn.dir()).url()));
    run(&cluster, "cluster defaults --config remote.storage.enable=true");
    for (topic, policy, is_tiered) in
        [("compacted", "compact", "false"), ("tiered", "delete", "true")]
    {
        run(&cluster, &format!("topic create {topic} --config cleanup.policy={policy}"));
        assert_eq!(cluster.describe(topic)["config"]["remote.storage.enable"], is_tiered);
    }
    assert!(
        run(&cluster, "audit").text().contains("defaults of topics: remote.storage.enable=true")
    );
    cluster.finish();
}

#[test]
fn a_reset_needs_no_other_change_after_an_election() {
    let turn = Turn::take("defaults-election");
    let mut cluster = Cluster::start(&turn, 3);
    cluster.create_topic("own", 1, &["--config", "retention.ms=90d"]);
    let status = run(&cluster, "cluster status -o json").json();
    let leader = cluster.index_of(status["metadata_leader"].as_str().expect("there is one"));
    cluster.nodes[leader].kill();
    // The metadata group's last entry will be that of its election.
    assert_eq!(remove_retention(&cluster.nodes[(leader + 1) % 3], "own"), 0);
    cluster.finish();
}
