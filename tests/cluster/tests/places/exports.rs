//! An export that was cut can be told from a complete one, even over HTTP/1.0.

use super::{get, run, write};
use dlog_cluster_tests::{Cluster, Turn, wait};
use serde_json::{Value, json};
use std::io::{BufRead, BufReader, ErrorKind, Read, Write};
use std::net::TcpStream;

const LINES: &str = "Accept: application/x-ndjson\r\n";

fn parsed(body: &[u8]) -> Result<Vec<Value>, serde_json::Error> {
    body.split_inclusive(|byte| *byte == b'\n').map(serde_json::from_slice).collect()
}

/// Begins an export as nginx does. Returns the announced number of records, and the body.
fn export_by_http_1_0(cluster: &Cluster, query: &str) -> (Option<usize>, BufReader<TcpStream>) {
    let mut stream =
        TcpStream::connect(cluster.nodes[0].options().client_address()).expect("it listens");
    stream.set_read_timeout(Some(wait::LONG)).expect("a valid timeout");
    write!(stream, "GET /v1/topics/t/records?{query} HTTP/1.0\r\n{LINES}\r\n").expect("sent");
    let mut body = BufReader::new(stream);
    let head: Vec<String> =
        (&mut body).lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
    assert!(head[0].contains(" 200 "), "{head:?}");
    (head.iter().find_map(|line| line.strip_prefix("dlog-records: ")?.parse().ok()), body)
}

#[test]
fn a_complete_export_has_the_records_that_it_announces() {
    let turn = Turn::take("exports-whole");
    let cluster = Cluster::start(&turn, 1);
    cluster.create_topic("t", 2, &[]);
    write(&cluster, 0, 0..6000);
    write(&cluster, 1, 6000..12_000);
    for (query, count) in
        [("", 12_000), ("count=3", 3), ("from=latest", 0), ("partition=1&to=10", 10)]
    {
        let reply = get(&cluster, query, LINES);
        let records = parsed(&reply.body).expect("JSON in each line");
        assert_eq!(
            (reply.header("dlog-records"), records.len()),
            (Some(&*count.to_string()), count),
            "{query}"
        );
        assert!(records.iter().all(|record| record["offset"].is_u64()));
        assert!(count == 0 || reply.body.ends_with(b"\n"));
    }
    let search = get(&cluster, "contains=1199&summary", LINES);
    let lines = parsed(&search.body).expect("JSON in each line");
    assert_eq!((search.header("dlog-records"), lines.len()), (None, 13));
    let next = format!("0:6000,1:6000,*@{}", cluster.describe("t")["id"]);
    assert_eq!(lines[12], json!({"summary": {"records": 12, "next": next}}));
    cluster.finish();
}

#[test]
fn an_export_that_is_cut_does_not_look_complete() {
    const RECORDS: usize = 60;
    let turn = Turn::take("exports-cut");
    let mut cluster = Cluster::start(&turn, 1);
    cluster.create_topic("t", 1, &[]);
    // More than the sockets' buffers and a page hold, so an unread export stands still.
    let line = "x".repeat(500_000) + "\n";
    cluster.dlog(["produce", "t", "--compression", "lz4"]).stdin(line.repeat(RECORDS)).ok();
    let assert_cut = |(announced, mut rest): (Option<usize>, BufReader<TcpStream>)| {
        let mut body = Vec::new();
        assert_eq!(
            rest.read_to_end(&mut body).map_err(|error| error.kind()),
            Err(ErrorKind::ConnectionReset)
        );
        // A proxy may hide the reset.
        assert_eq!(announced, Some(RECORDS));
        assert!(body.iter().filter(|byte| **byte == b'\n').count() < RECORDS);
        assert!(parsed(&body).is_err(), "the last line is complete");
    };
    let begun = |cluster: &Cluster| {
        let mut export = export_by_http_1_0(cluster, "summary");
        export.1.fill_buf().expect("the first bytes");
        export
    };

    let export = begun(&cluster);
    cluster.nodes[0].kill();
    assert_cut(export);

    cluster.restart(0);
    let export = begun(&cluster);
    run(&cluster, "topic trim t --to latest --yes");
    assert_cut(export);
    cluster.finish();
}
