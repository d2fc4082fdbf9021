//! Pages, searches and streams miss no record and have none twice.

use super::ask::{EVENTS, Http, follow, json_of, numbers};
use dlog_cluster_tests::{Cluster, Turn};
use serde_json::{Value, json};

/// Reads all pages, each from another node. Returns their numbers, and how many were searched.
fn pages(cluster: &Cluster, query: &str) -> (Vec<usize>, u64) {
    let (mut next, mut seen, mut searched) = (String::new(), Vec::new(), 0);
    for node in cluster.nodes.iter().cycle() {
        let page = json_of(node, &format!("GET /v1/topics/t/records?{query}{next}"), "", 200);
        seen.extend(numbers(&page["records"]));
        searched += page["searched"]["records"].as_u64().unwrap_or(0);
        next = format!(
            "&{}={}",
            if query.contains("newest") { "to" } else { "from" },
            page["next"].as_str().expect("text")
        );
        if page["left"].is_null() {
            break;
        }
    }
    (seen, searched)
}

#[test]
fn records_come_back_by_their_time_in_both_directions() {
    let turn = Turn::take("http-pages");
    let mut cluster = Cluster::start(&turn, 3);
    let nodes = &cluster.nodes;
    json_of(&nodes[0], "POST /v1/topics", r#"{"name":"t","partitions":4,"replicas":3}"#, 201);
    json_of(&nodes[1], "POST /v1/topics", r#"{"name":"t"}"#, 409);
    // Those of one key are so large that they fit neither one fetch nor one page.
    let value = |number: usize| {
        number.to_string() + &" ".repeat(if number % 50 == 3 { 900_000 } else { 0 })
    };
    let record = |number| {
        json!({
            "key": format!("k{}", number % 50),
            "value": value(number),
            "timestamp": 4_000_000_000_000 + number,
        })
    };
    json_of(
        &nodes[1],
        "POST /v1/topics/t/records",
        &(0..500).map(record).collect::<Value>().to_string(),
        200,
    );

    for query in ["count=77&value_max=3", "count=1000"] {
        assert_eq!(pages(&cluster, query).0, (0..500).collect::<Vec<_>>(), "{query}");
    }
    assert_eq!(pages(&cluster, "newest=300&value_max=3").0, (0..500).rev().collect::<Vec<_>>());
    assert_eq!(pages(&cluster, "count=2&key=k7&contains=5"), (vec![57, 157, 257, 357, 457], 500));
    assert_eq!(pages(&cluster, "newest=2&key=k7&contains=5"), (vec![457, 357, 257, 157, 57], 500));

    let mut http = Http::to(&nodes[2]);
    let lines = http
        .ask("GET /v1/topics/t/records?value_max=3", "Accept: application/x-ndjson\r\n", "")
        .body;
    let all: Value =
        serde_json::Deserializer::from_slice(&lines).into_iter::<Value>().flatten().collect();
    assert_eq!((numbers(&all), &all[3]["value_bytes"]), ((0..500).collect(), &json!(900_001)));
    let path = format!("/v1/topics/t/records/{}/{}/value", all[3]["partition"], all[3]["offset"]);
    http.send(&format!("HEAD {path}"), "", "");
    let head = http.head();
    assert_eq!(
        ["content-length", "dlog-timestamp"].map(|name| head.header(name)),
        [Some("900001"), Some("4000000000003")]
    );
    assert!(http.ask(&format!("GET {path}"), "", "").body == value(3).as_bytes());
    follow_across_a_death(&mut cluster);
    cluster.finish();
}

/// An event stream goes on when the leader of a partition dies.
fn follow_across_a_death(cluster: &mut Cluster) {
    let leader =
        json_of(&cluster.nodes[0], "GET /v1/topics/t/partitions?fresh", "", 200)[0]["leader"]
            .clone();
    let dying = ["n1", "n2", "n3"].iter().position(|name| leader == *name).expect("a leader");
    let other = (dying + 1) % 3;
    let mut events = follow(&cluster.nodes[other], "");
    for number in [500, 501] {
        json_of(
            &cluster.nodes[other],
            "POST /v1/topics/t/records?raw&partition=0",
            &number.to_string(),
            200,
        );
        assert_eq!(
            std::iter::repeat_with(|| numbers(&events.event().1)).flatten().next(),
            Some(number)
        );
        if number == 500 {
            cluster.nodes[dying].kill();
        }
    }
}

#[test]
fn a_follower_resumes_after_its_last_event() {
    let turn = Turn::take("http-follow");
    let cluster = Cluster::start(&turn, 1);
    let node = &cluster.nodes[0];
    cluster.create_topic("t", 2, &[]);
    let mut stream = Http::to(node);
    stream.send("GET /v1/topics/t/records", EVENTS, "");
    assert_eq!(stream.head().header("x-accel-buffering"), Some("no"));
    let page = Http::to(node).ask(
        "GET /v1/topics/t/records",
        "Accept: */*, text/event-stream;q=0.1\r\n",
        "",
    );
    assert!(numbers(&page.json(200)["records"]).is_empty());
    let (mut last, mut seen) = (follow(node, "").event().0, Vec::new());
    assert_eq!(
        last,
        format!("0:0,1:0,*@{}", cluster.describe("t")["id"]),
        "it has a position before its first record"
    );
    let write = |number: usize| {
        json_of(
            node,
            &format!("POST /v1/topics/t/records?raw&partition={}", number % 2),
            &number.to_string(),
            200,
        )
    };
    for round in 0..3 {
        write(2 * round);
        let mut events = follow(node, &format!("Last-Event-ID: {last}\r\n"));
        write(2 * round + 1);
        while seen.len() < 2 * round + 2 {
            let (id, records) = events.event();
            seen.extend(numbers(&records));
            last = id;
        }
    }
    assert_eq!(seen, [0, 1, 2, 3, 4, 5]);
    let mut events = follow(node, "");
    events.event();
    json_of(node, "DELETE /v1/topics/t", "", 200);
    assert_eq!(events.event().1["code"], "unknown_topic");
    cluster.finish();
}
