//! Tiering to a real S3 server: faults on the way to it, wrong keys and buckets, and secrets.

use crate::tier::{self, TOPIC};
use dlog_cluster_tests::cloud::{self, Cloud};
use dlog_cluster_tests::proxy::{Fault, OBJECTS};
use dlog_cluster_tests::{Cluster, Input, Node, NodeOptions, Turn, Verb, scrape, wait};
use std::path::Path;
use std::process::Command;

const WRONG_SECRET: &str = "a-secret-of-another-store";

/// Three nodes that use this store.
pub fn nodes(turn: &Turn, cloud: &Cloud) -> Vec<NodeOptions> {
    let mut nodes = tier::nodes(turn.dir(), cloud.url);
    for node in &mut nodes {
        node.flags.extend(["--tier-endpoint".to_owned(), cloud.endpoint.clone()]);
        node.env.clone_from(&cloud.env);
    }
    nodes
}

/// Records reach the store in spite of faults, and come back by each replica and by `tier recover`.
pub fn round_trip(turn: &Turn, cloud: &Cloud) {
    let cluster = Cluster::form(nodes(turn, cloud));
    tier::create_topic(&cluster, TOPIC, 1, &[]);
    cluster.dlog(["tier", "check"]).ok();
    let faults = [Fault::Refuse, Fault::LoseAnswer, Fault::ChangeUpload, Fault::ChangeDownload];
    let input = Input::sample().first(faults.len() * 1_000);
    for (fault, events) in faults.into_iter().zip(input.events.chunks(1_000)) {
        cloud.proxy.inject(fault, OBJECTS, 1);
        tier::produce(&cluster, TOPIC, &Input { events: events.to_vec() });
        wait::until(&format!("{fault:?} hits an upload"), wait::LONG, || {
            (cloud.proxy.traffic().hits > 0).then_some(())
        });
        tier::wait_status(&cluster, TOPIC, "the uploads catch up", |status| {
            status.behind_bytes == 0
        });
    }
    tier::wait_tiered(&cluster, TOPIC);
    tier::wait_small_disks(&cluster);
    for (node, fault) in
        cluster.nodes.iter().zip([Fault::Refuse, Fault::LoseAnswer, Fault::ChangeDownload])
    {
        cloud.proxy.inject(fault, OBJECTS, 1);
        input.assert_exact(node.name(), &cluster.consume(TOPIC, Some(node.name())));
        assert_eq!(cloud.proxy.traffic().hits, 1, "{} has read from the store", node.name());
    }
    let tiered_end = tier::status(&cluster, TOPIC)[0].tiered_end;
    cluster.wait_healthy();
    cluster.finish();

    let backup = turn.dir().join("recovered");
    let recover = Verb::new("", ["tier", "recover", cloud.url, "--tier-endpoint", &cloud.endpoint])
        .args([&backup]);
    cloud.env.iter().fold(recover, |verb, (name, value)| verb.env(name, value)).ok();
    let restored = Cluster::start_in(&turn.dir().join("restored"), 1, &[]);
    restored.dlog(["cluster", "restore"]).args([&backup]).ok();
    let rows = restored.consume(TOPIC, None);
    assert!(rows.len() as u64 >= tiered_end, "{} records of {tiered_end} came back", rows.len());
    input.first(rows.len()).assert_exact("restored", &rows);
    restored.finish();
    assert_no_secret(turn.dir(), &[]);
}

#[test]
fn records_come_back_in_spite_of_faults() {
    let turn = Turn::take("s3-round-trip");
    let Some(cloud) = Cloud::s3(&turn) else { return };
    round_trip(&turn, &cloud);
}

#[test]
fn the_first_tiered_topic_is_refused_if_a_node_has_a_wrong_secret_or_bucket() {
    let turn = Turn::take("s3-first-use");
    let Some(cloud) = Cloud::s3(&turn) else { return };
    let mut cluster = Cluster::form(nodes(&turn, &cloud));
    let right = cluster.nodes[2].options().clone();
    for (wrong, says) in [(with_wrong_secret(&right), "n3"), (with_wrong_bucket(&right), "bucket")]
    {
        restart_as(&mut cluster, wrong);
        let create = cluster.dlog(["topic", "create", TOPIC]).args(tier::settings());
        let refused = create.run().expect_code(11).expect_says(&[says]);
        let check = cluster.dlog(["tier", "check"]).run().expect_code(10);
        assert_no_secret(turn.dir(), &[refused.to_string(), check.to_string()]);
    }
    restart_as(&mut cluster, right);
    tier::create_topic(&cluster, TOPIC, 1, &[]);
    cluster.finish();
}

#[test]
fn a_wrong_secret_or_bucket_is_reported_later_and_loses_nothing() {
    let turn = Turn::take("s3-later");
    let Some(cloud) = Cloud::s3(&turn) else { return };
    let mut cluster = Cluster::form(nodes(&turn, &cloud));
    let input = Input::sample().first(9_000);
    let [old, new] = [0..7_000, 7_000..9_000].map(|range| input.part(range));
    tier::create_topic(&cluster, TOPIC, 3, &[]);
    tier::produce(&cluster, TOPIC, &old);
    tier::wait_tiered(&cluster, TOPIC);
    tier::wait_small_disks(&cluster);

    let [n2, n3] = [1, 2].map(|node| cluster.nodes[node].options().clone());
    restart_as(&mut cluster, with_wrong_secret(&n2));
    restart_as(&mut cluster, with_wrong_bucket(&n3));
    tier::produce(&cluster, TOPIC, &new);
    let mut said = Vec::new();
    for (node, says) in [("n2", "credentials"), ("n3", "bucket")] {
        let read = cluster.dlog(["consume", TOPIC, "--node", node, "--timeout", "3s"]).run();
        said.push(read.expect_code(1).expect_says(&[says]).stderr);
        let reason = wait::until(&format!("health names {node}"), wait::LONG, || {
            cluster.reasons("tier_unusable").into_iter().find(|reason| reason["subject"] == node)
        });
        assert!(reason.to_string().contains(says), "{reason}");
        said.push(reason.to_string());
    }
    said.extend(
        cluster
            .nodes
            .iter()
            .map(|node| scrape::get(node.options().ops, "/metrics", "*/*").expect("a page").body),
    );

    restart_as(&mut cluster, n2);
    restart_as(&mut cluster, n3);
    tier::wait_tiered(&cluster, TOPIC);
    for node in &cluster.nodes {
        input.assert_exact(node.name(), &cluster.consume(TOPIC, Some(node.name())));
    }
    cluster.dlog(["cluster", "backup"]).args([turn.dir().join("backup")]).ok();
    cluster.wait_healthy();
    cluster.finish();
    assert_no_secret(turn.dir(), &said);
}

#[test]
fn a_node_without_keys_does_not_start() {
    let turn = Turn::take("s3-no-keys");
    let node = NodeOptions::new(turn.dir(), "n1");
    let serve = Verb::new("", node.args()).args([
        "--tier",
        "s3://history",
        "--tier-endpoint",
        "http://127.0.0.1:1",
    ]);
    let serve = serve.env("AWS_ACCESS_KEY_ID", "").env("AWS_SECRET_ACCESS_KEY", "");
    serve.run().expect_code(2).expect_says(&["AWS_ACCESS_KEY_ID", "--tier-credentials"]);
}

fn with_wrong_secret(right: &NodeOptions) -> NodeOptions {
    let env = right
        .env
        .iter()
        .map(|(name, value)| (name.clone(), value.replace(cloud::SECRET, WRONG_SECRET)));
    NodeOptions { env: env.collect(), ..right.clone() }
}

fn with_wrong_bucket(right: &NodeOptions) -> NodeOptions {
    let flags = right.flags.iter().map(|flag| flag.replace("s3://history", "s3://other"));
    NodeOptions { flags: flags.collect(), ..right.clone() }
}

fn restart_as(cluster: &mut Cluster, options: NodeOptions) {
    let node = cluster.index_of(&options.name);
    assert_eq!(cluster.nodes[node].terminate(), 0);
    cluster.nodes[node] = Node::new(options);
    cluster.restart(node);
    cluster.dlog(["topic", "list"]).ok();
}

/// Searches what was said, and the nodes' logs, data directories and backups below `dir`.
#[track_caller]
fn assert_no_secret(dir: &Path, said: &[String]) {
    for text in said {
        assert!(
            !text.contains(cloud::SECRET) && !text.contains(WRONG_SECRET),
            "a secret stands in: {text}"
        );
    }
    let mut grep = Command::new("grep");
    grep.args(["-rlsF", "-e", cloud::SECRET, "-e", WRONG_SECRET, "--exclude-dir", cloud::FOLDER])
        .arg(dir);
    assert_eq!(
        String::from_utf8_lossy(&grep.output().expect("grep runs").stdout),
        "",
        "files with a secret"
    );
}
