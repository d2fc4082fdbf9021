//! HTTP on the port for clients: hand-written requests to real nodes.

pub mod ask;
mod filtering;
mod reading;
mod shipping;
mod writing;

use ask::{Http, json_of};
use dlog_cluster_tests::usage::Memory;
use dlog_cluster_tests::{Cluster, Turn, scrape, wait};
use dlog_core::Codec;
use serde_json::{Value, json};
use std::time::Duration;
use tonic::codegen::{Service, http};

#[test]
fn one_port_speaks_every_version_and_bad_clients_block_nobody() {
    let turn = Turn::take("http-port");
    let mut cluster = Cluster::start_with(&turn, 1, &["--http-origins", "https://app.example.com"]);
    let pid = cluster.nodes[0].process().pid();
    let (node, before) = (&cluster.nodes[0], Memory::of(pid).resident);
    let halves = [
        "GET /v1/he",
        "POST \0\u{ff}\r\n\r\n",
        "POST /v1/topics HTTP/1.1\r\nContent-Length: 16000000\r\n\r\n{",
    ];
    let mut strangers = Vec::new();
    for half in halves.iter().cycle().take(300) {
        strangers.push(Http::to(node));
        strangers.last_mut().expect("just added").write(half);
    }
    json_of(node, "POST /v1/topics", r#"{"name":"t"}"#, 201);
    assert!(cluster.dlog(["topic", "list"]).ok().text().contains("\nt "), "gRPC");
    let mut old = Http::to(node);
    old.write("GET / HTTP/1.0\r\n\r\n");
    assert!(old.reply().body.starts_with(b"<!doctype html>"));
    tokio::runtime::Runtime::new().expect("a runtime").block_on(async {
        let endpoint =
            tonic::transport::Endpoint::new(format!("http://{}", node.options().client_address()));
        let mut channel = endpoint.expect("an address").connect().await.expect("HTTP/2");
        std::future::poll_fn(|context| channel.poll_ready(context)).await.expect("ready");
        let request =
            http::Request::get("/v1/topics").body(tonic::body::Body::empty()).expect("a request");
        assert_eq!(channel.call(request).await.expect("an answer").headers()["x-total-count"], "1");
    });
    assert!(
        scrape::get(node.options().ops, "/", "*/*")
            .expect("an answer")
            .body
            .contains(&node.options().client_address())
    );

    let ask = |request, headers| Http::to(node).ask(request, headers, "");
    let packed = ask("GET /v1/openapi.json", "Accept-Encoding: gzip\r\n").body;
    assert_eq!(
        Codec::Gzip.decompress(&packed, 1 << 20).expect("gzip"),
        ask("GET /v1/openapi.json", "").body
    );
    let (friend, stranger) =
        ("Origin: https://app.example.com\r\n", "Origin: https://evil.example\r\n");
    for (request, headers, status) in [
        ("OPTIONS /v1/topics", friend, 204),
        ("GET /v1/topics/nosuch", friend, 404),
        ("OPTIONS /v1/topics", stranger, 403),
        ("GET /v1/topics", stranger, 403),
        ("POST /v1/topics/t/records", "Content-Encoding: br\r\n", 415),
        ("GET /v1/topics/t/records/0/99999999", "", 416),
        ("GET /v1/topics/t/records?form=1", "", 400),
        ("POST /v1/health", "", 405),
        ("GET /v1/nodes/nosuch", "", 404),
        ("GET /metrics", "", 404),
    ] {
        let reply = ask(request, headers);
        let is_shared = reply.header("access-control-allow-origin").is_some();
        assert_eq!((reply.status, is_shared), (status, headers == friend), "{request}");
    }
    let grown = Memory::of(pid).resident.saturating_sub(before);
    assert!(grown < 64 << 20, "{grown} bytes");
    drop(strangers);
    cluster.finish();
}

#[test]
fn lists_come_in_pages_and_say_what_is_in_trouble() {
    let turn = Turn::take("http-lists");
    let mut cluster =
        Cluster::start_each(turn.dir(), &[&["--http", "api"], &["--http", "off"], &[]]);
    for topic in ["ab", "ac", "ad", "b"] {
        cluster.create_topic(topic, 3, &[]);
    }
    assert!(json_of(&cluster.nodes[0], "GET /", "", 404).to_string().contains("--http api"));
    assert!(
        json_of(&cluster.nodes[1], "GET /v1/health", "", 404).to_string().contains("--http off")
    );
    cluster.dlog(["produce", "ad"]).stdin("x".repeat(10_000)).ok();
    let mut http = Http::to(&cluster.nodes[0]);
    let mut shows = |path: &str, key: &str, wanted: Value, total: &str| {
        wait::until_ok(path, Duration::from_secs(30), || {
            let reply = http.ask(&format!("GET /v1/{path}"), "", "");
            let found: Value = reply
                .json(200)
                .as_array()
                .expect("a list")
                .iter()
                .map(|row| row[key].clone())
                .collect();
            (found == wanted && reply.header("x-total-count") == Some(total))
                .then_some(())
                .ok_or(found.to_string())
        });
    };
    shows("topics?prefix=a&after=ab&limit=1", "name", json!(["ac"]), "3");
    shows("topics?contains=B", "name", json!(["ab", "b"]), "2");
    shows("topics?contains=a&after=ab&limit=1", "name", json!(["ac"]), "3");
    shows("topics?prefix=a", "records", json!([0, 0, 1]), "3");
    shows("topics?sort=size&limit=1&fresh", "name", json!(["ad"]), "4");
    shows("partitions?skip=2&limit=3", "topic", json!(["ab", "ac", "ac"]), "12");
    shows("partitions?troubled", "topic", json!([]), "0");
    cluster.nodes[2].kill();
    shows("topics/b/partitions?troubled&skip=1", "partition", json!([1, 2]), "3");
    shows("topics?prefix=b", "under_replicated", json!([3]), "1");
    let nodes = http.ask("GET /v1/nodes?fresh", "", "").json(200);
    assert_eq!([0, 1, 2].map(|at| nodes[at]["down_ms"].is_u64()), [false, false, true], "{nodes}");
    cluster.finish();
}
