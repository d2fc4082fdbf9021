//! Unique ids: from a node without a majority, also after its start and with logins, by every
//! protocol; and from a node whose clock jumps.

mod long;

use crate::clocks;
use dlog_client::{IdParts, Login};
use dlog_cluster_tests::http::Http;
use dlog_cluster_tests::{Cluster, Node, NodeOptions, Ran, Turn, Verb, skip};
use serde_json::{Value, json};
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

fn lines(ran: &Ran) -> Vec<i64> {
    ran.text().lines().map(|line| line.parse().expect("an id")).collect()
}

fn of_json(json: &Value) -> Vec<i64> {
    json["ids"]
        .as_array()
        .expect("a list")
        .iter()
        .map(|id| id.as_str().expect("text").parse().expect("an id"))
        .collect()
}

fn parts(id: i64) -> IdParts {
    IdParts::of(id).expect("ids are positive")
}

fn now_ms() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).expect("after 1970").as_millis() as i64
}

/// A command that is given only this node's address.
fn at(node: &Node, line: &str) -> Verb {
    Verb::new(&node.options().client_address(), line.split(' '))
}

#[track_caller]
fn assert_rising(ids: &[i64]) {
    assert_eq!(ids.windows(2).find(|pair| pair[0] >= pair[1]), None);
}

#[test]
fn one_node_of_three_gives_them_even_after_its_start() {
    let turn = Turn::take("ids");
    let mut cluster = Cluster::start_closed(turn.dir(), 3, &[]);
    let [user, gone] = ["user", "gone"].map(|name| turn.dir().join(name));
    cluster.dlog(["user", "create", "user", "--save"]).args([&user]).ok();
    cluster.dlog(["user", "create", "gone", "--save"]).args([&gone]).ok();
    cluster.dlog(["user", "delete", "gone", "--yes"]).ok();
    let by = |cluster: &Cluster, login: &Path, line: &str| {
        cluster.dlog(line.split(' ')).env("DLOG_LOGIN", login)
    };
    let ceiling = cluster.data_dir(2).join("id-ceiling");
    assert!(!ceiling.exists(), "it is made on first use");

    let before = now_ms();
    let first = lines(&by(&cluster, &user, "id").ok());
    let shown = by(&cluster, &user, &format!("id show {} -o json", first[0])).ok().json();
    // A client leaves a node that is slow for a moment, so any node may have answered.
    assert_eq!(
        shown,
        json!({"time": parts(first[0]).time.0, "node": parts(first[0]).node, "sequence": 0})
    );
    assert!(first.len() == 1 && parts(first[0]).time.0 >= before, "{first:?}");
    by(&cluster, &gone, "id").run().expect_code(1).expect_says(&["is not valid"]);
    cluster.nodes[0].kill();
    cluster.nodes[1].kill();
    let mut ids = lines(&by(&cluster, &user, "id -n 100000").ok());

    cluster.nodes[2].kill();
    cluster.nodes[2].start();
    ids.extend(of_json(&by(&cluster, &user, "id -n 5 -o json --timeout 60s").ok().json()));
    ids.extend(lines(&cluster.dlog(["id"]).ok()));
    let login = Login::read(&user).expect("a login");
    let mut http = Http::with_login(&cluster.nodes[2], Some(&login));
    ids.extend(of_json(&http.ask("POST /v1/ids?count=5000", "", "").json(200)));
    ids.extend(of_json(&http.ask("POST /v1/ids", "", "").json(200)));
    assert_eq!(ids.len(), 105_007);
    assert_rising(&ids);
    assert!(ids.iter().all(|id| parts(*id).node == 3));
    let inspected = cluster.dlog(["inspect", "ids", "-o", "json"]).args([&ceiling]).ok().json();
    assert!(inspected["time"].as_i64() > Some(parts(ids[105_006]).time.0), "{inspected}");

    for (request, status) in
        [("POST /v1/ids?count=0", 400), ("POST /v1/ids?count=100001", 400), ("GET /v1/ids", 405)]
    {
        http.ask(request, "", "").json(status);
    }
    // The node may have missed a revocation, so the token gets nothing else.
    assert!(http.ask("GET /v1/topics", "", "").json(503).to_string().contains("only admins"));
    let only_here = |login: &Path, line| {
        at(&cluster.nodes[2], line).env("DLOG_LOGIN", login).run().expect_code(1)
    };
    only_here(&user, "topic list --timeout 500ms");
    only_here(&gone, "id --timeout 500ms");
    only_here(Path::new(""), "id").expect_says(&["requires authentication"]);
    cluster.finish();
}

#[test]
fn rise_while_the_clock_jumps_and_a_clock_that_is_decades_wrong_is_refused() {
    let Some(library) = clocks::library() else {
        return skip("clocks", "libfaketime is missing (package faketime)");
    };
    let turn = Turn::take("ids-clock");
    let file = turn.dir().join("clock");
    clocks::set_clock(&file, "+0");
    let options = NodeOptions {
        env: clocks::variables(&library, &file),
        ..NodeOptions::new(turn.dir(), "n1")
    };
    let mut cluster = Cluster::form(vec![options]);
    let mut ids = Vec::new();
    for off in ["+0", "-3600", "+3600", "-3600"] {
        clocks::set_clock(&file, off);
        ids.extend(lines(&cluster.dlog(["id", "-n", "5000"]).ok()));
    }
    for (off, said) in [("+30y", "decades after"), ("-30y", "ids begin in 2026")] {
        clocks::set_clock(&file, off);
        cluster.dlog(["id"]).run().expect_code(1).expect_says(&[said, "correct the clock"]);
    }
    let refused = Http::to(&cluster.nodes[0]).ask("POST /v1/ids", "", "").json(503);
    assert_eq!(refused["code"], "clock_wrong");
    clocks::set_clock(&file, "+0");
    cluster.nodes[0].kill();
    cluster.nodes[0].start();
    ids.extend(lines(&cluster.dlog(["id", "--timeout", "60s"]).ok()));
    assert_rising(&ids);
    let hours = (parts(ids[20_000]).time.0 - parts(ids[0]).time.0) / 3_600_000;
    assert_eq!(hours, 1, "the refused clocks left no trace");
    cluster.finish();
}
