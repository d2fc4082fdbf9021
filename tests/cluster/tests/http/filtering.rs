//! Conditions and `no_values` in pages, exports and event streams.

use super::ask::{EVENTS, Http, json_of};
use dlog_cluster_tests::scrape::Scrape;
use dlog_cluster_tests::{Cluster, Node, Turn};
use serde_json::{Value, json};

/// `/late>96` and `/from=JFK`, which hold for the numbers that end in 98.
const WHERE: &str = "where=/late%3E96&where=/from+=+JFK";
const TIME: u64 = 4_000_000_000_000;

/// Writes these numbers to two partitions in turn, 100 to each. Each is its record's key and time.
fn write(node: &Node, numbers: std::ops::Range<u64>) {
    let record = |number: u64| {
        let flight = json!({
            "late": number % 100,
            "from": if number.is_multiple_of(2) { "JFK" } else { "EWR" },
        });
        json!({
            "partition": number / 100 % 2,
            "key": number.to_string(),
            "json": flight,
            "timestamp": TIME + number,
        })
    };
    json_of(
        node,
        "POST /v1/topics/t/records",
        &numbers.map(record).collect::<Value>().to_string(),
        200,
    );
}

fn keys(records: &Value) -> Vec<u64> {
    let key = |record: &Value| record["key"].as_str().expect("text").parse().expect("a number");
    records.as_array().expect("a list").iter().map(key).collect()
}

fn page(node: &Node, query: &str) -> Value {
    json_of(node, &format!("GET /v1/topics/t/records?{query}"), "", 200)
}

fn follow(node: &Node, last_id: &str) -> Http {
    let mut events = Http::to(node);
    events.send(
        &format!("GET /v1/topics/t/records?{WHERE}&no_values"),
        &format!("{EVENTS}Last-Event-ID: {last_id}\r\n"),
        "",
    );
    assert_eq!(events.head().status, 200);
    events
}

/// The keys in the next events, up to the one with this id.
fn keys_until(events: &mut Http, last_id: &str) -> Vec<u64> {
    let mut found = Vec::new();
    loop {
        let (id, records) = events.event();
        found.extend(keys(&records));
        if id == last_id {
            return found;
        }
    }
}

fn pages_and_exports(node: &Node) {
    let sent = || Scrape::of(node).sum("dlog_consume_records_total", "");
    let (before, matches) = (sent(), Vec::from_iter((98..2000).step_by(100)));
    let all = page(node, WHERE);
    assert_eq!(keys(&all["records"]), matches);
    assert_eq!(all["searched"], json!({"records": 2000, "until": TIME + 1998, "complete": true}));
    // After a slow fetch, a page reads ahead in the other partitions, and so reads some twice.
    assert!((20.0..=40.0).contains(&(sent() - before)), "the leader sends only the matches");

    let newest = page(node, &format!("{WHERE}&newest=3"));
    assert_eq!(keys(&newest["records"]), [1998, 1898, 1798]);
    let older =
        page(node, &format!("{WHERE}&newest=100&to={}", newest["next"].as_str().expect("text")));
    assert_eq!(keys(&older["records"]), Vec::from_iter(matches[..17].iter().rev().copied()));
    assert_eq!(keys(&page(node, &format!("{WHERE}&key_prefix=2"))["records"]), [298]);
    // The second is too long for a node, so the gateway applies it.
    for nothing in ["where=key=none".to_owned(), format!("no_values&contains={}", "x".repeat(2000))]
    {
        let none = page(node, &nothing);
        assert_eq!((&none["records"], &none["next"]), (&json!([]), &json!(cursor(node, 1000))));
    }

    let lines = Http::to(node).ask(
        &format!("GET /v1/topics/t/records?{WHERE}&no_values"),
        "Accept: application/x-ndjson\r\n",
        "",
    );
    let listed: Value =
        serde_json::Deserializer::from_slice(&lines.body).into_iter::<Value>().flatten().collect();
    assert_eq!((keys(&listed), lines.header("dlog-records")), (matches, None));
    let bytes = all["records"][0]["value"].as_str().expect("text").len();
    assert_eq!((listed[0].get("value"), &listed[0]["value_bytes"]), (None, &json!(bytes)));
    assert_eq!(json_of(node, "GET /v1/topics/t/records/0/98?no_values", "", 200), listed[0]);
    assert_eq!(
        keys(&page(node, "no_values&newest=150")["records"]),
        Vec::from_iter((1850..2000).rev())
    );
}

/// The cursor at this offset of partition 0, and at the end of partition 1.
fn cursor(node: &Node, offset: u64) -> String {
    format!("0:{offset},1:1000,*@{}", json_of(node, "GET /v1/topics/t", "", 200)["id"])
}

fn refusals(node: &Node) {
    let too_many = "where=key=a&".repeat(17);
    for (query, says) in [
        ("where=late", "header.NAME^=TEXT"),
        (&too_many, "at most 16"),
        ("no_values&value_max=1", "give one"),
    ] {
        for accept in ["", EVENTS, "Accept: application/x-ndjson\r\n"] {
            let problem = Http::to(node)
                .ask(&format!("GET /v1/topics/t/records?{query}"), accept, "")
                .json(400);
            assert!(problem["detail"].as_str().expect("text").contains(says), "{problem}");
        }
    }
}

fn events(node: &Node) {
    let mut events = follow(node, "");
    assert_eq!(events.event().0, cursor(node, 1000));
    write(node, 2000..2050);
    assert_eq!(
        keys_until(&mut events, &cursor(node, 1050)),
        [0; 0],
        "the id moves on without a match"
    );
    write(node, 2050..2099);
    for mut events in [events, follow(node, &cursor(node, 1050))] {
        assert_eq!(keys_until(&mut events, &cursor(node, 1099)), [2098]);
    }
}

#[test]
fn every_read_takes_conditions_and_leaves_out_values() {
    let turn = Turn::take("http-filters");
    let cluster = Cluster::start(&turn, 1);
    let node = &cluster.nodes[0];
    cluster.create_topic("t", 2, &[]);
    write(node, 0..2000);
    pages_and_exports(node);
    refusals(node);
    events(node);
    cluster.finish();
}
