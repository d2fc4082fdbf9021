//! A client that writes and reads single records by each protocol, and measures how long it takes.

use super::kafka;
use crate::wire;
use dlog_cluster_tests::Node;
use dlog_cluster_tests::http::Http;
use dlog_cluster_tests::kafka::Kafka;
use dlog_protocol::v1::ConsumeRequest;
use std::time::{Duration, Instant};

pub const TOPIC: &str = "small";
const STEPS: [&str; 6] = ["Kafka produce", "fetch", "gRPC produce", "consume", "HTTP post", "get"];
const PAUSE: Duration = Duration::from_millis(5);

/// Goes on until `is_done`, and panics if a request fails. Returns the p99 of each step as text.
pub fn until(node: &Node, is_done: impl Fn() -> bool) -> String {
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    let mut log = runtime.block_on(wire::log(&node.options().client_address()));
    let (mut kafka, mut http) = (Kafka::to(node), Http::to(node));
    let mut rounds: Vec<Vec<Duration>> = Vec::new();
    while rounds.is_empty() || !is_done() {
        let mut marks = vec![Instant::now()];
        let offset = kafka::append(&mut kafka, TOPIC, 0, 100);
        marks.push(Instant::now());
        assert_eq!(kafka::sizes(&kafka.ask(12, &kafka::fetch(TOPIC, 1, offset))).len(), 1);
        marks.push(Instant::now());
        let appended =
            runtime.block_on(log.produce_once(wire::once(TOPIC, 0, wire::batch(&["small"]))));
        let from = appended.expect("appended").into_inner().base_offset;
        marks.push(Instant::now());
        let request = ConsumeRequest {
            topic: wire::topic(TOPIC),
            from,
            until: Some(from + 1),
            ..Default::default()
        };
        let read =
            runtime.block_on(async { log.consume(request).await?.into_inner().message().await });
        assert_eq!(read.expect("a stream").expect("an answer").batches.len(), 1);
        marks.push(Instant::now());
        let posted = http.ask(&format!("POST /v1/topics/{TOPIC}/records"), "", "small").json(200);
        marks.push(Instant::now());
        let path = format!("GET /v1/topics/{TOPIC}/records/0/{}", posted["results"][0]["offset"]);
        assert_eq!(http.ask(&path, "", "").json(200)["value"], "small");
        marks.push(Instant::now());
        rounds.push(marks.windows(2).map(|pair| pair[1] - pair[0]).collect());
        std::thread::sleep(PAUSE);
    }
    let p99 = |(step, name): (usize, &&str)| {
        let mut times: Vec<Duration> = rounds.iter().map(|round| round[step]).collect();
        times.sort_unstable();
        format!("{name} {:.0?}", times[times.len() * 99 / 100])
    };
    format!(
        "p99 of {}: {}",
        rounds.len(),
        STEPS.iter().enumerate().map(p99).collect::<Vec<_>>().join(", ")
    )
}
