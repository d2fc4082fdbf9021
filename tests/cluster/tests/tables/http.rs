//! Keys and `if_end` over HTTP.

use super::run;
use dlog_cluster_tests::Cluster;
use dlog_cluster_tests::http::Http;
use serde_json::{Value, json};

pub fn keys(cluster: &Cluster) {
    run(cluster, "kv create web");
    let ask = |method: &str, headers: &str, body: &str| {
        Http::to(&cluster.nodes[0]).ask(
            &format!("{method} /v1/topics/web/keys/a/%FF+"),
            headers,
            body,
        )
    };
    assert_eq!(ask("GET", "", "").json(404)["code"], "key_not_found");
    assert_eq!(ask("PUT", "if-match: *\r\n", "v").json(412).get("revision"), Some(&Value::Null));
    let created = ask("PUT", "if-none-match: *\r\n", "one");
    assert_eq!(
        created.json(200),
        json!({"key": {"base64": "YS//Kw=="}, "partition": 0, "revision": 0})
    );
    let (tag, read) = (created.header("etag").expect("a tag"), ask("GET", "", ""));
    assert_eq!(
        (read.header("etag"), read.header("dlog-partition"), &read.body[..]),
        (Some(tag), Some("0"), &b"one"[..])
    );
    assert_eq!(ask("GET", &format!("if-none-match: \"9\", W/{tag}\r\n"), "").status, 304);
    for bad in [
        "if-match: 0",
        "if-match: W/\"0\"",
        "if-match: \"0\", \"1\"",
        "if-none-match: \"0\"",
        "if-match: *\r\nif-none-match: *",
    ] {
        ask("PUT", &format!("{bad}\r\n"), "bad").json(400);
    }
    let unchanged = format!("if-match: {tag}\r\n");
    assert_eq!(ask("PUT", &unchanged, "two").json(200)["revision"], 1);
    let stale = ask("DELETE", &unchanged, "").json(412);
    assert_eq!((&stale["code"], &stale["revision"]), (&json!("condition_failed"), &json!(1)));
    ask("DELETE", "if-match: \"1\"\r\n", "").json(200);

    run(cluster, "topic delete web --yes");
    run(cluster, "kv create web");
    assert_eq!(ask("PUT", "", "of another table").json(200)["revision"], 0);
    assert_eq!(ask("PUT", &unchanged, "v").json(412)["revision"], 0);
    for (request, status) in [
        ("PUT /v1/topics/plain/keys/k", 409),
        ("PUT /v1/topics/web/keys/", 400),
        ("PUT /v1/topics/no/keys/k", 404),
    ] {
        Http::to(&cluster.nodes[0]).ask(request, "", "v").json(status);
    }
}

pub fn pages_and_events(cluster: &Cluster) {
    let page = |target: &str| {
        Http::to(&cluster.nodes[1]).ask(&format!("GET /v1/topics/{target}"), "", "").json(200)
    };
    let first = page("old/keys?prefix=001&limit=5");
    assert_eq!((&first["next"], first["entries"][0].get("value")), (&json!("0014"), None));
    let last = page("old/keys?prefix=001&limit=5&after=0014&values");
    assert_eq!((last.get("next"), &last["entries"][4]["value"]), (None, &json!("19")));
    assert_eq!(page("web/keys?prefix=a/%FF")["entries"][0]["revision"], 0);

    let events = |last_id: &str, count: usize| {
        let mut http = Http::to(&cluster.nodes[2]);
        http.send(
            "GET /v1/topics/old/keys?prefix=0007",
            &format!("accept: text/event-stream\r\nlast-event-id: {last_id}\r\n"),
            "",
        );
        assert_eq!(http.head().status, 200);
        (0..count)
            .map(|_| http.event())
            .map(|(id, event)| (id, event["op"].clone()))
            .collect::<(Vec<_>, Vec<_>)>()
    };
    let (ids, operations) = events("", 2);
    assert_eq!(operations, ["put", "synced"]);
    run(cluster, "kv delete old 0007");
    assert_eq!(events(&ids[1], 2).1, ["delete", "synced"]);
    assert_eq!(
        events(&ids[0], 3).1,
        ["reset", "reset", "synced"],
        "a half snapshot must be forgotten"
    );
}

pub fn one_append_wins(cluster: &Cluster) {
    let post = |node: usize, target: &str| {
        Http::to(&cluster.nodes[node % 3]).ask(
            &format!("POST /v1/{target}"),
            "content-type: text/plain\r\n",
            "v",
        )
    };
    let targets = Vec::from_iter((0..16).map(|node| {
        format!(
            "topics/plain/records?partition=0&if_end=3&sequence=0&producer={}",
            post(node, "producers").json(201)["producer"]
        )
    }));
    let replies = std::thread::scope(|scope| {
        let racing = Vec::from_iter(
            targets
                .iter()
                .enumerate()
                .map(|(node, target)| scope.spawn(move || post(node, target))),
        );
        Vec::from_iter(racing.into_iter().map(|thread| thread.join().expect("a reply")))
    });
    let (won, lost): (Vec<_>, Vec<_>) =
        targets.iter().zip(&replies).partition(|(_, reply)| reply.status == 200);
    assert!(won.len() == 1 && lost.iter().all(|(_, reply)| reply.json(412)["end"] == 4));
    assert_eq!(
        post(0, won[0].0).json(200)["results"][0]["offset"],
        3,
        "a repeat gets its first offset"
    );
    assert_eq!(
        post(0, "topics/plain/records?partition=0&if_end=4&lines").json(200)["results"][0]["offset"],
        4
    );
    post(0, "topics/plain/records?if_end=5").json(400);
}
