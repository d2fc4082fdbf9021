//! The cursors of HTTP's pages and events.

use super::{get, numbers, recreate, run, write};
use dlog_cluster_tests::http::{EVENTS, Http};
use dlog_cluster_tests::{Cluster, Turn};
use serde_json::Value;

/// The numbers of a page, and its `next`.
#[track_caller]
fn page(cluster: &Cluster, query: &str) -> (Vec<u64>, String) {
    let page = get(cluster, query, "").json(200);
    (numbers(&page["records"]), page["next"].as_str().expect("text").to_owned())
}

fn follow(cluster: &Cluster, query: &str, last_id: &str) -> Http {
    let mut events = Http::to(&cluster.nodes[0]);
    events.send(
        &format!("GET /v1/topics/t/records?{query}"),
        &format!("{EVENTS}Last-Event-ID: {last_id}\r\n"),
        "",
    );
    assert_eq!(events.head().status, 200);
    events
}

/// The data of the next event that has any.
fn next_data(events: &mut Http) -> Value {
    std::iter::repeat_with(|| events.event().1)
        .find(|data| *data != Value::Array(Vec::new()))
        .expect("it is endless")
}

#[test]
fn a_cursor_finds_added_partitions() {
    let turn = Turn::take("cursors-added");
    let cluster = Cluster::start(&turn, 1);
    cluster.create_topic("t", 1, &[]);
    write(&cluster, 0, 0..2);
    let (all, one) = (page(&cluster, "").1, page(&cluster, "partition=0").1);
    let end = get(&cluster, "newest=1", "").json(200)["end"].as_str().expect("text").to_owned();
    let mut running = follow(&cluster, "", "");
    let id = running.event().0;

    run(&cluster, "topic alter t --partitions 2 --yes");
    cluster.dlog(["produce", "t", "-p", "1"]).stdin("7\n").ok();
    assert_eq!(page(&cluster, &format!("from={all}")).0, [7]);
    assert_eq!(page(&cluster, "").0, [0, 1, 7]);
    assert_eq!(page(&cluster, &format!("from={end}&newest=5")).0, [7]);
    assert_eq!(
        page(&cluster, &format!("from=0:0,*&to={end}")).0,
        [0, 1],
        "the partition came after the end"
    );
    for named in [one.as_str(), "0:2"] {
        assert!(page(&cluster, &format!("from={named}")).0.is_empty(), "{named}");
    }
    let resumed = [
        follow(&cluster, "", &id),
        follow(&cluster, "", "0:2"),
        follow(&cluster, &format!("from={all}"), ""),
    ];
    for mut events in resumed.into_iter().chain([running]) {
        assert_eq!(numbers(&next_data(&mut events)), [7]);
    }
    cluster.finish();
}

#[test]
fn a_cursor_of_a_deleted_topic_is_refused_by_its_successor() {
    let turn = Turn::take("cursors-recreated");
    let cluster = Cluster::start(&turn, 1);
    cluster.create_topic("t", 2, &[]);
    write(&cluster, 0, 0..2);
    let (all, one) = (page(&cluster, "").1, page(&cluster, "partition=1").1);
    let mut running = follow(&cluster, "", "");
    let id = running.event().0;

    recreate(&cluster, 1);
    cluster.dlog(["produce", "t"]).stdin("10\n11\n12\n").ok();
    for query in [format!("from={one}"), format!("from={all}"), format!("newest=5&to={all}")] {
        assert_eq!(get(&cluster, &query, "").json(410)["code"], "unknown_topic", "{query}");
    }
    get(&cluster, &format!("from={all}"), "Accept: application/x-ndjson\r\n").json(410);
    get(&cluster, "", &format!("{EVENTS}Last-Event-ID: {id}\r\n")).json(410);
    get(&cluster, "", &format!("{EVENTS}Last-Event-ID: nonsense\r\n")).json(400);
    assert_eq!(next_data(&mut running)["code"], "unknown_topic");
    assert_eq!(page(&cluster, "from=0:1").0, [11, 12], "without an id it means the present topic");
    cluster.finish();
}

#[test]
fn no_reader_sees_a_record_below_a_log_start_inside_a_batch() {
    let turn = Turn::take("places-trimmed");
    let cluster = Cluster::start(&turn, 1);
    cluster.create_topic("t", 1, &[]);
    write(&cluster, 0, 0..10);
    let (early, older) = (page(&cluster, "count=2").1, page(&cluster, "newest=2").1);
    run(&cluster, "topic trim t --to 6 --yes");

    for from in ["earliest", "-8", "@2000-01-01"] {
        assert_eq!(run(&cluster, &format!("consume t --from {from}")), "6\n7\n8\n9\n", "{from}");
        assert_eq!(page(&cluster, &format!("from={from}")).0, [6, 7, 8, 9], "{from}");
        assert_eq!(page(&cluster, &format!("from={from}&newest=8")).0, [9, 8, 7, 6], "{from}");
        assert_eq!(
            numbers(&next_data(&mut follow(&cluster, &format!("from={from}"), ""))),
            [6, 7, 8, 9],
            "{from}"
        );
        assert_eq!(
            run(&cluster, &format!("group seek g --topic t --to {from} --dry-run")),
            "t/0  no offset → 6\n"
        );
    }
    assert_eq!(run(&cluster, "group seek g --topic t --to 2 --dry-run"), "t/0  no offset → 6\n");
    assert_eq!(page(&cluster, &format!("newest=8&to={older}")).0, [7, 6]);
    for search in ["contains=5", "contains=5&newest=8"] {
        let page = get(&cluster, search, "").json(200);
        assert_eq!(
            (numbers(&page["records"]).len(), page["searched"]["records"].as_u64()),
            (0, Some(4)),
            "{search}"
        );
    }
    let export = get(&cluster, "", "Accept: application/x-ndjson\r\n").body;
    assert_eq!(
        numbers(
            &serde_json::Deserializer::from_slice(&export).into_iter::<Value>().flatten().collect()
        ),
        [6, 7, 8, 9]
    );
    get(&cluster, &format!("from={early}"), "").json(416);
    get(&cluster, "", &format!("{EVENTS}Last-Event-ID: {early}\r\n")).json(416);
    Http::to(&cluster.nodes[0]).ask("GET /v1/topics/t/records/0/5", "", "").json(416);
    cluster
        .dlog(["consume", "t", "--from", "5"])
        .run()
        .expect_code(1)
        .expect_says(&["offset_out_of_range"]);
    cluster.finish();
}
