//! HTTP: pages, searches, single records and streams.

use dlog_cluster_tests::http::{EVENTS, Http, Reply};
use dlog_cluster_tests::{Cluster, Scrape};
use serde_json::Value;

const LINES: &str = "Accept: application/x-ndjson\r\n";

fn get(cluster: &Cluster, rest: &str, headers: &str) -> Reply {
    Http::to(&cluster.nodes[0]).ask(&format!("GET /v1/topics/t/records{rest}"), headers, "")
}

fn offsets(records: &Value) -> Vec<u64> {
    records
        .as_array()
        .expect("a list")
        .iter()
        .map(|record| record["offset"].as_u64().expect("an offset"))
        .collect()
}

/// The offsets on each page, and the number of records that were searched.
fn pages(cluster: &Cluster, query: &str, side: &str) -> (Vec<Vec<u64>>, u64) {
    let (mut next, mut pages, mut searched) = (String::new(), Vec::new(), 0);
    loop {
        let page = get(cluster, &format!("?{query}{next}"), "").json(200);
        pages.push(offsets(&page["records"]));
        searched += page["searched"]["records"].as_u64().unwrap_or(0);
        assert_eq!(page["compacted"] == true, page["left"].is_u64(), "{page}");
        if page["left"].is_null() {
            return (pages, searched);
        }
        next = format!("&{side}={}", page["next"].as_str().expect("a cursor"));
    }
}

pub fn in_both_directions(cluster: &Cluster, existing: &[u64]) {
    let newest_first = Vec::from_iter(existing.iter().rev().copied());
    for (name, side, all) in [("count", "from", existing), ("newest", "to", &newest_first)] {
        for size in [1, 4, 100] {
            let (mut found, _) = pages(cluster, &format!("{name}={size}"), side);
            // `left` may count nothing but the gap at the start.
            found.pop_if(|last| last.is_empty());
            assert_eq!(found, Vec::from_iter(all.chunks(size)), "{name}={size}");
        }
        let (found, searched) = pages(cluster, &format!("{name}=2&contains=00"), side);
        let wanted =
            Vec::from_iter(all.iter().copied().filter(|offset| offset.to_string().contains("00")));
        assert_eq!((found.concat(), searched), (wanted, all.len() as u64));
    }
    assert_eq!(pages(cluster, "from=-2", "from").0, [&existing[existing.len() - 2..]]);
    assert_eq!(pages(cluster, "from=6&to=1000", "from").0, [[0; 0]]);
}

pub fn single_records_and_streams(cluster: &Cluster, existing: &[u64]) {
    assert_eq!(get(cluster, "/0/1000/value", "").body, b"1000");
    for removed in ["/0/0", "/0/4", "/0/999/value"] {
        assert_eq!(get(cluster, removed, "").json(404)["code"], "offset_out_of_range");
    }

    let sent = || Scrape::of(&cluster.nodes[0]).sum("dlog_consume_records_total", "");
    let before = sent();
    let export = get(cluster, "", LINES);
    let lines = export.body.split_inclusive(|byte| *byte == b'\n');
    let records =
        lines.map(|line| serde_json::from_slice::<Value>(line).expect("a record")).collect();
    assert_eq!((export.header("dlog-records"), &offsets(&records)[..]), (None, existing));
    assert_eq!(sent() - before, existing.len() as f64, "fillers are no records");

    let (mut http, mut followed) = (Http::to(&cluster.nodes[0]), Vec::new());
    http.send("GET /v1/topics/t/records?from=4", EVENTS, "");
    assert_eq!(http.head().status, 200);
    while followed.len() < existing.len() - 2 {
        followed.extend(offsets(&http.event().1));
    }
    assert_eq!(followed, existing[2..]);
}
