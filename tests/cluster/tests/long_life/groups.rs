//! No group expires unasked or unannounced, and abandoned groups hide no running one.

use super::calendar::{Calendar, DAY};
use super::{QUICK_EXPIRY, dlog};
use dlog_cluster_tests::kafka::{Kafka, text};
use dlog_cluster_tests::process::Process;
use dlog_cluster_tests::{Cluster, Scrape, Turn, verb, wait};
use kafka_protocol::messages::OffsetCommitRequest;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};

/// Commits offset 0 of these topics, as a client outside the group.
fn commit(kafka: &mut Kafka, group: &str, topics: &[String], retention_ms: i64) {
    let of = OffsetCommitRequestTopic::default()
        .with_partitions(vec![OffsetCommitRequestPartition::default()]);
    let topics = topics.iter().map(|topic| of.clone().with_name(text(topic).into())).collect();
    let request = OffsetCommitRequest::default()
        .with_group_id(text(group).into())
        .with_topics(topics)
        .with_retention_time_ms(retention_ms);
    wait::until("it commits", wait::LONG, || {
        (kafka.ask(2, &request).topics[0].partitions[0].error_code == 0).then_some(())
    });
}

fn wait_groups(cluster: &Cluster, wanted: &[&str]) {
    wait::until_ok("just these groups are left", wait::LONG, || {
        let listed = dlog(cluster, "group list").ok();
        let names = listed.text().lines().skip(1).filter_map(|line| line.split(' ').next());
        if names.eq(wanted.iter().copied()) { Ok(()) } else { Err(listed.to_string()) }
    });
}

#[test]
fn expire_after_a_warning_by_the_setting_or_their_own_retention() {
    let Some(mut calendar) = Calendar::new("expiring groups") else { return };
    let turn = Turn::take("expiring-groups");
    let mut cluster = Cluster::start_with(&turn, 1, &QUICK_EXPIRY);
    cluster.create_topic("t", 1, &[]);
    for group in ["monthly", "done"] {
        dlog(&cluster, "produce t").stdin("1\n2\n3\n").ok();
        dlog(&cluster, &format!("consume t --group {group}")).ok();
    }
    commit(
        &mut Kafka::to(&cluster.nodes[0]),
        "patient",
        &["t".into()],
        (90 * DAY).as_millis() as i64,
    );
    commit(&mut Kafka::to(&cluster.nodes[0]), "hasty", &["t".into()], DAY.as_millis() as i64);

    // The search that deletes this group has looked at the others too.
    calendar.restart_after(&mut cluster, 8 * DAY);
    wait_groups(&cluster, &["done", "monthly", "patient"]);
    let trim = dlog(&cluster, "topic trim t --finished --dry-run").ok();
    trim.expect_says(&["records stay for group patient", "dlog group delete patient --topic t"]);
    assert_eq!(cluster.reasons("group_expires").len(), 0);
    dlog(&cluster, "cluster defaults --config offsets.retention.minutes=40d --yes").ok();

    calendar.restart_after(&mut cluster, 30 * DAY);
    assert!(
        cluster.wait_reason("group_expires")["detail"].to_string().contains("has 3 unread records")
    );
    assert_eq!(dlog(&cluster, "consume t --group monthly").ok().text(), "1\n2\n3\n");
    calendar.restart_after(&mut cluster, 7 * DAY);
    wait_groups(&cluster, &["monthly", "patient"]);
    let is_logged = || {
        cluster.nodes[0]
            .stderr()
            .lines()
            .any(|line| line.contains("expired") && line.contains("\"done\""))
    };
    wait::until("the log names it", wait::LONG, || is_logged().then_some(()));
    cluster.finish();
}

#[test]
fn that_are_abandoned_hide_no_running_one() {
    let turn = Turn::take("abandoned-groups");
    let cluster = Cluster::start(&turn, 1);
    let topics = Vec::from_iter((0..5).map(|number| format!("t{number}")));
    for topic in &topics {
        cluster.create_topic(topic, 1, &[]);
        dlog(&cluster, &format!("produce {topic}")).stdin("1\n2\n").ok();
        dlog(&cluster, &format!("topic trim {topic} --to 1 --yes")).ok();
    }
    let mut consume = verb::command(&cluster.servers());
    let _billing = Process::start(
        consume.args(["consume", "t0", "--group", "billing", "--follow"]),
        &turn.dir().join("billing"),
    );
    wait_groups(&cluster, &["billing"]);
    let mut kafka = Kafka::to(&cluster.nodes[0]);
    (0..220).for_each(|number| commit(&mut kafka, &format!("console-{number}"), &topics, -1));

    // A list measures the lags.
    dlog(&cluster, "group list").ok();
    let metrics = Scrape::of(&cluster.nodes[0]);
    assert!(
        metrics
            .series()
            .any(|series| series.starts_with("dlog_group_lag_seconds{group=\"billing\""))
    );
    wait::until("the others are counted", wait::LONG, || {
        (Scrape::of(&cluster.nodes[0]).value("dlog_group_lags_unlisted") == 101.0).then_some(())
    });
    let warnings = cluster.reasons("group_lost_records");
    assert!(
        warnings.len() == 20 && warnings[19]["detail"].to_string().contains("1080 more"),
        "{warnings:?}"
    );
    let advice = "group delete console-219 --topic t0";
    assert!(
        warnings.iter().any(|warning| warning["next"].to_string().contains(advice)),
        "{warnings:?}"
    );
    dlog(&cluster, advice).args(["--yes"]).ok();
    cluster.finish();
}

#[test]
fn have_no_sample_of_a_lag_that_is_unknown() {
    let turn = Turn::take("unknown-lag");
    let mut cluster = Cluster::start(&turn, 3);
    cluster.create_topic("t", 1, &["--replicas", "1"]);
    dlog(&cluster, "produce t").stdin("1\n").ok();
    dlog(&cluster, "consume t --group g").ok();
    dlog(&cluster, "produce t").stdin("2\n").ok();
    let holder = cluster.index_of(&cluster.leader_of("t", 0));
    cluster.nodes[holder].kill();
    wait::until("the lag is counted as unknown", wait::LONG, || {
        let pages =
            Vec::from_iter(cluster.nodes.iter().filter(|node| node.is_started()).map(Scrape::of));
        let has_lag = pages
            .iter()
            .flat_map(Scrape::series)
            .any(|series| series.starts_with("dlog_group_lag_"));
        (!has_lag && pages.iter().any(|page| page.value("dlog_group_lags_unknown") == 1.0))
            .then_some(())
    });
    cluster.finish();
}
