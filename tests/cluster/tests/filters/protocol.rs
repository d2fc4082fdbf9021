//! What a client in another language gets for a request with conditions.

use crate::wire;
use dlog_client::{Filter, Selection};
use dlog_cluster_tests::Cluster;
use dlog_core::batch::{decode_records, validate_records};
use dlog_protocol::v1::{self, ConsumeRequest, ConsumeResponse};

/// A request for the first partition of a topic.
pub fn request(topic: &str, selection: &Selection) -> ConsumeRequest {
    let mut request = ConsumeRequest {
        topic: wire::topic(topic),
        accepts_gaps: true,
        ..ConsumeRequest::default()
    };
    request.select(selection);
    request
}

/// All answers of a stream that ends.
pub async fn read(address: &str, request: ConsumeRequest) -> Vec<ConsumeResponse> {
    let mut stream =
        wire::log(address).await.consume(request).await.expect("a stream").into_inner();
    let mut answers = Vec::new();
    while let Some(answer) = stream.message().await.expect("no error") {
        answers.push(answer);
    }
    answers
}

/// The offsets and values of the answers' records, after a check of their batches.
fn records(answers: &[ConsumeResponse]) -> Vec<String> {
    let batches = answers.iter().flat_map(|answer| &answer.batches);
    let records = batches.flat_map(|batch| {
        validate_records(batch).and_then(|_| decode_records(batch)).expect("valid")
    });
    let show = |found: dlog_core::batch::OffsetRecord| {
        format!(
            "{}:{}",
            found.offset,
            String::from_utf8_lossy(&found.record.value.expect("a value"))
        )
    };
    records.map(|found| show(found.expect("a record"))).collect()
}

pub fn answers(cluster: &Cluster) {
    cluster.create_topic("raw", 1, &[]);
    let (address, stored) = (cluster.servers(), wire::batch(&["a", "b", "aa", "ab", "b"]));
    let selection = |condition| Selection::new(Filter::parse([condition]).expect("valid"));
    wire::run(async {
        let mut log = wire::log(&address).await;
        let append = async || {
            wire::log(&address).await.produce_once(wire::once("raw", 0, stored.clone())).await
        };
        append().await.expect("acked");
        let answers = read(
            &address,
            ConsumeRequest { until: Some(5), ..request("raw", &selection("value*=a")) },
        )
        .await;
        assert_eq!(records(&answers), ["0:a", "2:aa", "3:ab"]);
        let [answer] = &answers[..] else { panic!("{answers:?}") };
        assert_eq!((answer.filtered, answer.batches.len(), answer.next_offset), (true, 2, 5));
        assert_eq!(answer.scanned_bytes, stored.len() as u64);

        let small = ConsumeRequest {
            max_bytes: 1,
            ..request("raw", &selection("value*=a").without_values())
        };
        let answers = read(&address, small).await;
        assert_eq!(records(&answers), ["0:1", "2:2", "3:2"]);
        assert_eq!(answers.len(), 1, "a small bound doesn't make the node scan a batch twice");
        assert!(!read(&address, request("raw", &Selection::default())).await[0].filtered);

        // The position comes long before `max_wait_ms`, which the test wouldn't wait for.
        for (selection, from) in [(selection("key=none"), 0), (Selection::offsets_only(), 5)] {
            let idle = ConsumeRequest {
                from,
                follow: true,
                max_wait_ms: 60_000,
                ..request("raw", &selection)
            };
            let mut stream = log.consume(idle).await.expect("a stream").into_inner();
            let end = append().await.expect("acked").into_inner().last_offset + 1;
            let moved = async {
                while let Some(answer) =
                    stream.message().await.expect("no error").filter(|a| a.next_offset < end)
                {
                    assert!(answer.filtered && answer.batches.is_empty());
                }
            };
            tokio::time::timeout(std::time::Duration::from_secs(30), moved)
                .await
                .expect("the position moves");
        }

        let conditions = vec![v1::Condition::default()];
        let refused = log
            .consume(ConsumeRequest { conditions, ..request("raw", &Selection::default()) })
            .await;
        assert_eq!(refused.expect_err("it has no test").code(), tonic::Code::InvalidArgument);
    });
}
