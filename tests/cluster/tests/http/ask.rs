//! Requests that the tests of HTTP share.

use dlog_cluster_tests::Node;
pub use dlog_cluster_tests::http::{EVENTS, Http, JSON};
use serde_json::Value;

/// Begins to follow the topic `t`.
pub fn follow(node: &Node, headers: &str) -> Http {
    let mut events = Http::to(node);
    events.send("GET /v1/topics/t/records", &format!("{EVENTS}{headers}"), "");
    assert_eq!(events.head().status, 200);
    events
}

#[track_caller]
pub fn json_of(node: &Node, request: &str, body: &str, status: u16) -> Value {
    Http::to(node).ask(request, JSON, body).json(status)
}

/// The values of a list of records, which are numbers.
pub fn numbers(records: &Value) -> Vec<usize> {
    let number =
        |record: &Value| record["value"].as_str().expect("text").trim().parse().expect("a number");
    records.as_array().expect("a list").iter().map(number).collect()
}
