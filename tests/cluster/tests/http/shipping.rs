//! Bodies as log shippers send them and as people save them become the records that they mean, or
//! get a refusal that names the cure.

use super::ask::{Http, json_of};
use dlog_client::Login;
use dlog_cluster_tests::socket::Socket;
use dlog_cluster_tests::{Cluster, Node, Turn};
use dlog_core::Codec;
use serde_json::json;
use std::io::{Read, Write};

const WRITE: &str = "POST /v1/topics/t/records";
const GZIP: &str = "Content-Encoding: gzip\r\n";

/// A query, a content type and a body; and the values that come of it, or what the refusal says.
type Case<'a> = (&'a str, &'a str, &'a [u8], &'a [&'a str]);

const STORED: [Case<'_>; 11] = [
    ("lines", "application/x-ndjson", b"{\"m\":1}\n\n  \n{\"m\":2}", &["{\"m\":1}", "{\"m\":2}"]),
    (
        "lines",
        "application/json",
        b"\xef\xbb\xbf{\"m\":1}\r\n{\"m\":2}\r\n",
        &["{\"m\":1}", "{\"m\":2}"],
    ),
    ("lines", "text/plain", b"a\rb\r", &["a", "b"]),
    ("lines", "text/plain", b"10%\r20%\nM\xfcller\n", &["10%\r20%", "M\u{fffd}ller"]),
    ("", "application/ndjson", b"{\"value\":\"a\"}\r{\"value\":\"b\"}\r", &["a", "b"]),
    (
        "",
        "application/jsonlines",
        b"\xef\xbb\xbf{\"value\":\"a\"}\r\n{\"value\":\"b\"}",
        &["a", "b"],
    ),
    ("", "Application/JSON; charset=utf-8", b"\xef\xbb\xbf[{\"value\":\"a\"}]", &["a"]),
    ("", "application/json", b"{\"value\":\"a\"}\n{\"value\":\"b\"}\n", &["a", "b"]),
    ("", "text/plain", b"\xef\xbb\xbfa\rb\n", &["\u{feff}a\rb\n"]),
    ("raw", "application/ndjson", b"a\nb\n", &["a\nb\n"]),
    ("raw", "application/vnd.kafka.json.v2+json", b"{\"records\":[]}", &["{\"records\":[]}"]),
];

const REFUSED: [Case<'_>; 13] = [
    ("", "application/x-ndjson", b"{\"m\":1}\n{\"m\":2}\n", &["line 1:", "add ?lines"]),
    ("", "application/json", b"{\"m\":1}\n{\"m\":2}\n", &["add ?lines"]),
    ("lines", "application/x-www-form-urlencoded", b"{\"m\":1}{\"m\":2}", &["--data-binary"]),
    (
        "",
        "application/vnd.kafka.json.v2+json",
        b"{\"records\":[]}",
        &["as application/json", "?raw"],
    ),
    ("", "multipart/form-data; boundary=x", b"--x--", &["--data-binary"]),
    ("lines", "text/plain", b"\xff\xfea\0\n\0", &["iconv -f UTF-16 "]),
    ("", "application/json", b"[{\"json\":\"M\xfcller\"}]", &["iconv -f CP1252"]),
    ("", "application/x-ndjson", b"{\"value\":\"M\xfcller\"}\n", &["line 1:", "iconv -f CP1252"]),
    ("lines", "text/plain", b"\x1f\x8b\x08", &["Content-Encoding: gzip"]),
    (
        "",
        "application/json",
        b"{\"value\":\"a\",\"timestamp\":1766400000}",
        &["seconds", "?timestamp_unit=s"],
    ),
    ("", "application/x-ndjson", b"{\"value\":\"a\",\"timestamp\":-5}", &["timestamp is -5"]),
    ("timestamp=1766400000000000", "text/plain", b"a", &["?timestamp_unit=us"]),
    ("", "application/json", b"{\"value\":{\"a\":1}}", &["`json` in place of `value`"]),
];

fn pack(plain: &[u8]) -> Vec<u8> {
    let mut packed = Vec::new();
    Codec::Gzip.compress(plain, &mut packed).expect("any bytes can be packed");
    packed
}

/// Follows the topic's one partition.
struct Written<'a> {
    node: &'a Node,
    next: usize,
}

impl Written<'_> {
    /// The values that were written since the last call.
    fn values(&mut self) -> Vec<String> {
        let page =
            json_of(self.node, &format!("GET /v1/topics/t/records?from={}", self.next), "", 200);
        let offsets = self.next..self.next + page["records"].as_array().expect("a list").len();
        self.next = offsets.end;
        let value = |offset| {
            Http::to(self.node).ask(&format!("GET /v1/topics/t/records/0/{offset}/value"), "", "")
        };
        offsets.map(|offset| String::from_utf8_lossy(&value(offset).body).into_owned()).collect()
    }
}

#[test]
fn bodies_are_stored_as_they_are_meant_or_refused_readably() {
    let turn = Turn::take("http-shipping");
    let cluster = Cluster::start(&turn, 1);
    cluster.create_topic("t", 1, &[]);
    let node = &cluster.nodes[0];
    let mut written = Written { node, next: 0 };
    let post = |query: &str, headers: &str, body: &[u8]| {
        Http::to(node).ask_bytes(&format!("{WRITE}?{query}"), headers, body)
    };
    for (query, kind, body, values) in STORED {
        post(query, &format!("Content-Type: {kind}\r\n"), body).json(200);
        post(query, &format!("Content-Type: {kind}\r\n{GZIP}"), &pack(body)).json(200);
        assert_eq!(written.values(), values.repeat(2), "{kind} with {query:?}");
    }
    for (query, kind, body, named) in REFUSED {
        let status = if kind.contains("multipart") || kind.contains("kafka") { 415 } else { 400 };
        let problem = post(query, &format!("Content-Type: {kind}\r\n"), body).json(status);
        assert!(named.iter().all(|part| problem["detail"].to_string().contains(part)), "{problem}");
    }
    let (megabyte, cut) = (pack(&b"a\n".repeat(1 << 19)), pack(b"a\nb\n"));
    assert_eq!(post("lines", GZIP, &megabyte.repeat(1000)).json(413)["outcome"], "rejected");
    assert_eq!(post("lines", GZIP, &cut[..cut.len() - 1]).json(400)["outcome"], "rejected");
    // This client sends all before it reads, and the sockets can't buffer so much.
    let problem = post("", "", &vec![b'x'; 32 << 20]).json(413);
    assert!(
        problem["detail"].to_string().contains("16 MiB") && problem["next"].is_null(),
        "{problem}"
    );
    assert!(written.values().is_empty(), "what is refused is not there");
    let long = [&b"{\"value\":\"a\"}\nwrong\n"[..], &vec![b'\n'; 32 << 20]].concat();
    let problem = post("", "Content-Type: application/x-ndjson\r\n", &long).json(400);
    assert_eq!(
        (&problem["report"]["missing"], written.values()),
        (&json!([[2, null]]), vec!["a".to_owned()])
    );

    let producer = json_of(node, "POST /v1/producers", "", 201)["producer"].clone();
    let once = format!(
        "lines&key=k&timestamp=1766400000.5&timestamp_unit=s&partition=0&producer={producer}&sequence=0"
    );
    let first = post(&once, "", b"a\rb").json(200);
    assert_eq!(first["results"], post(&once, GZIP, &pack(b"a\rb")).json(200)["results"]);
    let last = json_of(node, "GET /v1/topics/t/records?newest=1", "", 200)["records"][0].clone();
    assert_eq!(written.values(), ["a", "b"]);
    assert_eq!((&last["key"], &last["timestamp"]), (&json!("k"), &json!(1_766_400_000_500_u64)));
    // More lines than are appended at once.
    assert_eq!(post("lines", GZIP, &pack(&b"a\n".repeat(10_001))).json(200)["records"], 10_001);
    cluster.finish();
}

#[test]
fn basic_authentication_takes_a_token_and_never_asks_a_browser() {
    let turn = Turn::take("http-basic");
    let cluster = Cluster::start_closed(turn.dir(), 1, &[]);
    let path = turn.dir().join("shop.login");
    cluster.create_topic("t", 1, &[]);
    cluster.dlog(["user", "create", "shop", "--write", "t", "--save"]).args([&path]).ok();
    let login = Login::read(&path).expect("a login");
    let token = login.token().expect("a token").reveal();
    let post = |login: Option<&Login>, pair: &str, headers: &str| {
        let mut socket = Socket::connect(&cluster.nodes[0].options().client_address(), login);
        let basic = format!("Authorization: Basic {}", crate::backup::base64(pair.as_bytes()));
        write!(socket, "{WRITE} HTTP/1.0\r\n{basic}\r\n{headers}Content-Length: 1\r\n\r\nx")
            .expect("sent");
        let mut reply = String::new();
        socket.read_to_string(&mut reply).expect("a reply");
        reply
    };
    let right = format!("shop:{token}");
    assert!(post(Some(&login), &right, "").starts_with("HTTP/1.0 200"));
    for (reply, says) in [
        (post(Some(&login), &format!("other:{token}"), ""), "belongs to user shop"),
        (post(Some(&login), "shop:password", ""), "a token begins with"),
        (post(None, &right, ""), "TLS"),
    ] {
        assert!(reply.starts_with("HTTP/1.0 401") && reply.contains(says), "{reply}");
        assert!(
            reply.contains("www-authenticate: Bearer\r\n")
                && !reply.contains("authenticate: Basic"),
            "{reply}"
        );
    }
    assert!(
        post(Some(&login), &right, "Sec-Fetch-Site: cross-site\r\n").starts_with("HTTP/1.0 403")
    );
    assert_eq!(cluster.dlog(["consume", "t"]).ok().text(), "x\n");
    cluster.finish();
}
