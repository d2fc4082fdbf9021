//! Reads with conditions give exactly the matches, and positions move past the other records.

mod groups;
mod long;
mod protocol;
mod reading;

use dlog_client::{Client, ClientOptions, Filter, Selection};
use dlog_cluster_tests::{Cluster, Input, Turn, wait};
use serde_json::Value;

/// The conditions for flights that left JFK more than an hour late.
pub const LATE: [&str; 4] = ["--where", "/origin=JFK", "--where", "/dep_delay>60"];

/// The lines of the input that meet [`LATE`].
pub fn late(input: &Input) -> Vec<String> {
    let is_late = |line: &&str| {
        let flight: Value = serde_json::from_str(line).expect("JSON");
        flight["origin"] == "JFK" && flight["dep_delay"].as_i64() > Some(60)
    };
    let text = String::from_utf8(input.bytes()).expect("text");
    let late = Vec::from_iter(text.lines().filter(is_late).map(str::to_owned));
    assert!(!late.is_empty(), "the input has late flights");
    late
}

/// The committed offsets of a group, added up; 0 if there are none, or no coordinator answers.
pub fn committed(cluster: &Cluster, group: &str) -> u64 {
    let ran = cluster.dlog(["group", "describe", group, "-o", "json"]).run();
    let described = if ran.code == Some(0) { ran.json() } else { Value::Null };
    described["positions"]
        .as_array()
        .into_iter()
        .flatten()
        .filter_map(|at| at["committed"].as_u64())
        .sum()
}

async fn connect(servers: &str, conditions: &[&str]) -> Client {
    let options = ClientOptions::new(servers.split(',')).with_timeout(wait::LONG);
    let selection = Selection::new(Filter::parse(conditions).expect("valid"));
    Client::connect(options).await.expect("connected").with_selection(selection)
}

#[test]
fn every_kind_of_read_gives_exactly_the_matches() {
    let turn = Turn::take("filters");
    let cluster = Cluster::start(&turn, 1);
    reading::every_codec(&cluster);
    reading::compacted(&cluster);
    reading::transactions(&cluster);
    reading::ends_at_a_time_that_only_another_record_reaches(&cluster);
    protocol::answers(&cluster);
    groups::by_hand(&cluster);
    cluster.finish();
}
