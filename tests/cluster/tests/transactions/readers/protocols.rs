//! HTTP, and gRPC as a generated client speaks it.

use super::STABLE;
use crate::wire;
use dlog_cluster_tests::Cluster;
use dlog_cluster_tests::http::{EVENTS, Http, Reply};
use dlog_core::BatchHeader;
use dlog_protocol::v1::{ConsumeRequest, TrimPartitionRequest};
use serde_json::Value;

pub fn grpc(cluster: &Cluster) {
    let address = cluster.nodes[0].options().client_address();
    wire::run(async {
        let mut log = wire::log(&address).await;
        for (from, wanted) in [(0, &STABLE[..]), (16, &[])] {
            let request =
                ConsumeRequest { topic: wire::topic("t"), from, ..ConsumeRequest::default() };
            let mut answers = log.consume(request).await.expect("a stream").into_inner();
            let (mut offsets, mut ends) = (Vec::new(), None);
            while let Some(answer) = answers.message().await.expect("it ends well") {
                let headers =
                    answer.batches.iter().map(|batch| BatchHeader::decode(batch).expect("a batch"));
                offsets.extend(
                    headers.flat_map(|header| header.base_offset.0..header.next_offset().0),
                );
                ends = Some((answer.next_offset, answer.high_watermark, answer.uncommitted_end));
            }
            assert_eq!((&offsets[..], ends), (wanted, Some((20, 20, 24))));
        }
        let (topic, until) = (wire::topic("t"), Some(21));
        let behind =
            ConsumeRequest { topic, from: 20, until, max_wait_ms: 1, ..ConsumeRequest::default() };
        let failed = log
            .consume(behind)
            .await
            .expect("a stream")
            .into_inner()
            .message()
            .await
            .expect_err("held back");
        assert!(failed.message().contains("open transaction"), "{failed}");
        let trim =
            TrimPartitionRequest { topic: wire::topic("t"), to: Some(21), ..Default::default() };
        let refused = wire::admin(&address)
            .await
            .trim_partition(trim)
            .await
            .expect_err("beyond the stable records");
        assert_eq!(refused.code(), tonic::Code::OutOfRange, "{refused}");
    });
}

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

#[track_caller]
pub fn page(cluster: &Cluster, query: &str) -> Vec<u64> {
    offsets(&get(cluster, query, "").json(200)["records"])
}

pub fn http(cluster: &Cluster) {
    assert_eq!(page(cluster, ""), STABLE);
    let export = get(cluster, "?summary", "Accept: application/x-ndjson\r\n");
    assert!(String::from_utf8_lossy(&export.body).contains(r#""held_back":[0]"#));
    assert!(export.header("dlog-warning").is_some_and(|it| it.contains("open transaction")));
    assert_eq!(page(cluster, "?newest=5"), [15, 14, 11, 10, 3]);
    assert_eq!(page(cluster, "?from=-3"), STABLE[5..]);
    assert_eq!(page(cluster, "?contains=1"), [1, 10, 11, 14, 15]);
    assert_eq!(page(cluster, "?read=linearizable&to=20"), STABLE);
    let first = get(cluster, "?count=4", "").json(200);
    assert_eq!(first["compacted"], true, "`left` is an upper bound");
    assert_eq!(
        page(cluster, &format!("?from={}", first["next"].as_str().expect("a cursor"))),
        STABLE[4..]
    );

    assert_eq!(get(cluster, "/0/10/value", "").body, b"10");
    for hidden in [4, 6, 20, 22] {
        assert_eq!(
            get(cluster, &format!("/0/{hidden}"), "").json(404)["code"],
            "offset_out_of_range"
        );
    }
    let export = get(cluster, "", "Accept: application/x-ndjson\r\n");
    let lines = export.body.split_inclusive(|byte| *byte == b'\n');
    let records =
        lines.map(|line| serde_json::from_slice::<Value>(line).expect("a record")).collect();
    assert_eq!((export.header("dlog-records"), &offsets(&records)[..]), (None, &STABLE[..]));
}

/// Sends a linearizable read, and opens a stream of events at `latest`.
pub fn begin_waiting(cluster: &Cluster) -> [Http; 2] {
    let [mut page, mut events] = [(); 2].map(|()| Http::to(&cluster.nodes[0]));
    page.send("GET /v1/topics/t/records?from=15&read=linearizable", "", "");
    events.send("GET /v1/topics/t/records", EVENTS, "");
    assert_eq!(events.head().status, 200);
    [page, events]
}

/// Both get the records of the transaction that has been committed meanwhile.
pub fn end_waiting([mut page, mut events]: [Http; 2]) {
    assert_eq!(offsets(&page.reply().json(200)["records"]), [15, 20, 21, 22]);
    let mut followed = Vec::new();
    while followed.len() < 3 {
        followed.extend(offsets(&events.event().1));
    }
    assert_eq!(followed, [20, 21, 22]);
}
