//! The lag and the list of consumer groups.

use super::{recreate, run, write};
use dlog_cluster_tests::http::Http;
use dlog_cluster_tests::kafka::{Kafka, text};
use dlog_cluster_tests::{Cluster, Node, Turn, wait};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::{
    DeleteGroupsRequest, DescribeGroupsRequest, ListGroupsRequest, ListGroupsResponse,
    OffsetCommitRequest,
};
use serde_json::Value;
use std::collections::BTreeSet;
use std::time::Instant;

/// The description of the group `g`, after a check that all places show the same lag.
#[track_caller]
fn described(cluster: &Cluster, lag: u64) -> Value {
    let described = cluster.dlog(["group", "describe", "g", "-o", "json"]).ok().json();
    let listed = cluster.dlog(["group", "list", "-o", "json"]).ok().json();
    let by_http = Http::to(&cluster.nodes[0]).ask("GET /v1/groups/g", "", "").json(200);
    assert_eq!(
        [&described["lag"], &listed[0]["lag"], &by_http["lag"]],
        [lag; 3].each_ref(),
        "{described}"
    );
    described
}

fn commit(node: &Node, group: &str, partition: i32, offset: i64) -> i16 {
    let partition = OffsetCommitRequestPartition::default()
        .with_partition_index(partition)
        .with_committed_offset(offset);
    let topic = OffsetCommitRequestTopic::default()
        .with_name(text("t").into())
        .with_partitions(vec![partition]);
    let request =
        OffsetCommitRequest::default().with_group_id(text(group).into()).with_topics(vec![topic]);
    Kafka::to(node).ask(8, &request).topics[0].partitions[0].error_code
}

#[test]
fn lag_counts_the_partitions_that_a_group_has_not_begun() {
    let turn = Turn::take("places-lag");
    let cluster = Cluster::start(&turn, 1);
    cluster.create_topic("t", 2, &[]);
    write(&cluster, 0, 0..100);
    write(&cluster, 1, 100..200);
    run(&cluster, "consume t --group g -p 0 --count 10");
    let group = described(&cluster, 190);
    let listed = |query| {
        Http::to(&cluster.nodes[0]).ask(&format!("GET /v1/groups?{query}"), "", "").json(200)
    };
    assert_eq!(listed("topic=t&contains=G")[0]["lag"], 190);
    assert_eq!(
        [listed("topic=other"), listed("contains=x")].map(|none| none.to_string()),
        ["[]", "[]"]
    );
    assert_eq!(
        (group["positions"].as_array().map(Vec::len), &group["unstarted"][0]["lag"]),
        (Some(1), &100.into())
    );
    assert_eq!(group["unstarted"][0]["committed"], Value::Null);
    assert!(
        run(&cluster, "group describe g")
            .lines()
            .any(|row| row.split_whitespace().take(5).eq(["t", "1", "-", "100", "100"]))
    );

    run(&cluster, "topic alter t --partitions 3 --yes");
    write(&cluster, 2, 200..205);
    run(&cluster, "topic trim t -p 1 --to 40 --yes");
    assert_eq!(commit(&cluster.nodes[0], "g", 1, -1), 0);
    assert_eq!(described(&cluster, 90 + 60 + 5)["unstarted"][0]["lost"], 0);
    let metrics =
        dlog_cluster_tests::scrape::get(cluster.nodes[0].options().ops, "/metrics", "*/*")
            .expect("an answer")
            .body;
    assert!(metrics.contains("dlog_group_lag_records{group=\"g\",topic=\"t\"} 155\n"), "{metrics}");
    assert_eq!(run(&cluster, "consume t --group g").lines().count(), 155);
    described(&cluster, 0);

    recreate(&cluster, 1);
    write(&cluster, 0, 0..3);
    assert_eq!(described(&cluster, 0)["positions"], Value::Array(Vec::new()));
    assert_eq!(run(&cluster, "consume t --group g --from latest"), "");
    write(&cluster, 0, 3..4);
    described(&cluster, 1);
    assert_eq!(
        run(&cluster, "consume t --group g --from latest"),
        "3\n",
        "its start was committed"
    );

    let twice = vec![text("g").into(); 2];
    let mut kafka = Kafka::to(&cluster.nodes[0]);
    assert_eq!(
        kafka.ask(5, &DescribeGroupsRequest::default().with_groups(twice.clone())).groups.len(),
        1
    );
    assert_eq!(
        kafka.ask(2, &DeleteGroupsRequest::default().with_groups_names(twice)).results.len(),
        1
    );
    cluster.finish();
}

#[test]
fn a_list_of_groups_is_complete_or_an_error() {
    const GROUPS: usize = 20;
    let turn = Turn::take("places-lists");
    let mut cluster = Cluster::start(&turn, 3);
    cluster.create_topic("t", 1, &[]);
    run(&cluster, "group seek g0 --topic t --to 0");
    for group in 1..GROUPS {
        let is_committed =
            || cluster.nodes.iter().any(|node| commit(node, &format!("g{group}"), 0, 0) == 0);
        wait::until("a coordinator takes the commit", wait::LONG, || is_committed().then_some(()));
    }
    let list = |node: &Node| Kafka::to(node).ask(4, &ListGroupsRequest::default());
    let joined = |lists: Vec<ListGroupsResponse>| {
        let names = BTreeSet::from_iter(
            lists.iter().flat_map(|list| &list.groups).map(|group| &group.group_id),
        );
        lists.iter().all(|list| list.error_code == 0).then_some(names.len())
    };
    let count = |nodes: &[Node]| joined(nodes.iter().map(list).collect());
    wait::until("all groups are listed", wait::LONG, || {
        count(&cluster.nodes).filter(|count| *count == GROUPS)
    });

    // The third node's coordinators move to nodes that have answered already.
    let (mut lists, began) = (Vec::from_iter(cluster.nodes[..2].iter().map(list)), Instant::now());
    run(&cluster, "node drain n3");
    wait::until("they have moved", wait::LONG, || {
        count(&cluster.nodes[..2]).filter(|count| *count == GROUPS)
    });
    lists.push(list(&cluster.nodes[2]));
    // The promise holds for requests within five seconds.
    let count_if_in_time = joined(lists).filter(|_| began.elapsed().as_secs() < 5);
    assert_eq!(count_if_in_time.unwrap_or(GROUPS), GROUPS);

    // No group is listed twice for long, although n3 has just led some.
    let entries =
        |lists: &[ListGroupsResponse]| lists.iter().map(|list| list.groups.len()).sum::<usize>();
    let mut twice_since = None;
    wait::until("each group is listed once", wait::LONG, || {
        let (asked, lists) = (Instant::now(), Vec::from_iter(cluster.nodes.iter().map(list)));
        if entries(&lists) > GROUPS {
            assert!(
                (asked - *twice_since.get_or_insert(asked)).as_secs() < 3,
                "groups are listed twice for seconds"
            );
        }
        (entries(&lists) == GROUPS && joined(lists) == Some(GROUPS)).then_some(())
    });

    cluster.nodes[2].kill();
    assert_eq!(
        wait::until("a list without an error", wait::LONG, || count(&cluster.nodes[..2])),
        GROUPS
    );

    cluster.nodes[1].kill();
    assert_eq!(list(&cluster.nodes[0]).error_code, ResponseError::CoordinatorNotAvailable.code());
    Http::to(&cluster.nodes[0]).ask("GET /v1/groups?timeout=200ms", "", "").json(503);
    cluster.dlog(["group", "list", "--timeout", "200ms"]).run().expect_code(1);
    cluster.nodes[0].kill();
    cluster.finish();
}
