//! The status of a write is accurate, and a retry with a sequence number creates no duplicate.

use super::ask::{Http, JSON, json_of, numbers};
use dlog_cluster_tests::{Cluster, Node, Turn, short_or_full, wait};
use serde_json::json;
use std::time::Duration;

const WRITE: &str = "POST /v1/topics/t/records";

fn stored(node: &Node) -> Vec<usize> {
    numbers(&json_of(node, "GET /v1/topics/t/records?count=1000", "", 200)["records"])
}

#[test]
fn acknowledged_writes_survive_the_death_of_leaders() {
    let turn = Turn::take("http-deaths");
    let mut cluster = Cluster::start(&turn, 3);
    cluster.create_topic("t", 1, &["--replicas", "3"]);
    let producer = json_of(&cluster.nodes[0], "POST /v1/producers", "", 201)["producer"].clone();
    let counted =
        |number: usize| format!("{WRITE}?partition=0&producer={producer}&sequence={number}");
    let (mut statuses, mut offsets) = (Vec::new(), Vec::new());
    for round in 0..short_or_full(2, 10) {
        let leader = cluster.index_of(&cluster.leader_of("t", 0));
        let [mut plain, mut first, mut again] =
            [1, 1, 2].map(|next| Http::to(&cluster.nodes[(leader + next) % 3]));
        for number in round * 30..(round + 1) * 30 {
            plain.send(WRITE, "", &(1000 + number).to_string());
            first.send(&counted(number), "", &number.to_string());
            if number % 30 == 10 {
                cluster.nodes[leader].kill();
            }
            statuses.push(plain.reply().status);
            let first = first.reply();
            let repeat = again.ask(&counted(number), "", &number.to_string()).json(200);
            if first.status == 200 {
                assert_eq!(first.json(200)["results"], repeat["results"]);
                assert_eq!(repeat["duplicate"], true);
            }
            offsets.push(repeat["results"][0]["offset"].as_u64().expect("a number") as usize);
        }
        cluster.restart(leader);
        cluster.wait_in_sync("t");
    }
    assert_eq!(
        Http::to(&cluster.nodes[0]).ask(&counted(999), "", "0").json(409)["code"],
        "out_of_order_sequence"
    );
    for condition in ["If-Match: \"7\"\r\n", "If-None-Match: *\r\n"] {
        let refused = Http::to(&cluster.nodes[0]).ask(WRITE, condition, "0").json(400);
        assert!(refused.to_string().contains("if_end"), "{refused}");
    }
    let all = stored(&cluster.nodes[0]);
    let copies = |wanted: usize| all.iter().filter(|number| **number == wanted).count();
    for (number, status) in statuses.iter().enumerate() {
        assert_eq!((copies(number), all[offsets[number]]), (1, number));
        assert!(
            matches!((status, copies(1000 + number)), (200, 1) | (503, 0) | (504, 0 | 1)),
            "{number}: {status}"
        );
    }
    assert!(
        statuses.iter().filter(|status| **status != 200).count() < statuses.len() / 6,
        "{statuses:?}"
    );
    cluster.nodes[1..].iter_mut().for_each(Node::kill);
    assert_eq!(
        json_of(&cluster.nodes[0], &format!("{WRITE}?raw&timeout=50ms"), "1", 504)["outcome"],
        "unknown"
    );
    cluster.nodes[0].kill();
    cluster.finish();
}

#[test]
fn a_request_that_was_written_in_part_does_not_look_refused() {
    let turn = Turn::take("http-part");
    let cluster = Cluster::start(&turn, 1);
    cluster.create_topic("t", 2, &["--config", "max.batch.bytes=1024"]);
    let records =
        json!([{"partition": 0, "value": "1"}, {"partition": 1, "value": "2".repeat(2000)}]);
    let problem = json_of(&cluster.nodes[0], WRITE, &records.to_string(), 413);
    assert_eq!(problem["outcome"], "partial");
    let results = &problem["results"];
    assert_eq!(
        (&results[0]["offset"], &results[1]["error"]["outcome"]),
        (&json!(0), &json!("rejected"))
    );
    cluster.finish();
}

#[test]
fn a_topic_that_was_made_anew_is_found_at_once() {
    let turn = Turn::take("http-anew");
    let cluster = Cluster::start(&turn, 1);
    let node = &cluster.nodes[0];
    for number in 0..3 {
        cluster.create_topic("t", 1, &[]);
        assert!(number == 1 || stored(node).is_empty());
        Http::to(node).ask(WRITE, JSON, &json!({"json": number}).to_string()).json(200);
        assert_eq!(stored(node), [number]);
        cluster.dlog(["topic", "delete", "t", "--yes"]).ok();
    }
    // Several batches are in flight to the old topic.
    cluster.create_topic("t", 1, &[]);
    let lines = format!("{}\n", "x".repeat(999)).repeat(2000);
    assert_eq!(
        Http::to(node).ask(&format!("{WRITE}?lines"), "", &lines).json(200)["records"],
        2000
    );
    assert_eq!(
        json_of(node, "GET /v1/topics/t/records?newest=1", "", 200)["records"][0]["offset"],
        1999
    );
    cluster.finish();
}

#[test]
fn lines_are_written_while_they_come_and_end_at_a_wrong_one() {
    let turn = Turn::take("http-lines");
    let cluster = Cluster::start(&turn, 1);
    let (node, kind) = (&cluster.nodes[0], "Content-Type: application/x-ndjson\r\n");
    cluster.create_topic("t", 1, &[]);
    let (first, rest) = ("{\"json\":1}\n\n{\"js", "on\":2}\nwrong\n{\"json\":3}");
    let mut http = Http::to(node);
    http.write(&format!(
        "{WRITE} HTTP/1.1\r\n{kind}Content-Length: {}\r\n\r\n{first}",
        first.len() + rest.len()
    ));
    wait::until("the first line is written", Duration::from_secs(30), || {
        (stored(node) == [1]).then_some(())
    });
    http.write(rest);
    let problem = http.reply().json(400);
    assert!(problem["detail"].to_string().contains("line 4"), "{problem}");
    assert_eq!((stored(node), &problem["report"]["records"]), (vec![1, 2], &json!(2)));
    assert_eq!(
        (&problem["outcome"], &problem["report"]["missing"]),
        (&json!("partial"), &json!([[4, null]]))
    );
    // More than all bodies may have in memory together.
    let many = format!("{{\"value\":\"{}\"}}\n", "x".repeat(100_000)).repeat(700);
    assert_eq!(Http::to(node).ask(WRITE, kind, many.trim_end()).json(200)["records"], 700);
    cluster.finish();
}
