//! Batches that Kafka refuses get the same answers here.

use super::*;
use dlog_core::batch::stamp;
use dlog_core::{BatchBuilder, Codec, Offset, Record, Term, TimestampMs};

fn batch(codec: Codec, bytes: usize) -> Bytes {
    let mut builder = BatchBuilder::new(codec);
    builder.push(&Record::new(TimestampMs(1), vec![7; bytes])).expect("fits");
    builder.build().expect("a record")
}

#[tokio::test]
async fn batches_are_refused_with_kafkas_errors() {
    let node = TestNode::start().await;
    let mut client = Client::of(&node).await;
    let mut control = batch_of(1, 1).to_vec();
    control[22] |= 0x20;
    let mut misnamed = produce(9, batch_of(1, 1));
    misnamed.topic_data[0].name = text("a b").into();
    for (version, request, error) in [
        (9, produce(9, control.into()), Some(ResponseError::InvalidRecord)),
        (
            9,
            produce(9, stamp(&batch_of(1, 1), Offset(5), Term(0), None)),
            Some(ResponseError::InvalidRecord),
        ),
        (9, misnamed, Some(ResponseError::UnknownTopicOrPartition)),
        (9, produce(9, batch(Codec::None, 2 << 20)), Some(ResponseError::MessageTooLarge)),
        (6, produce(6, batch(Codec::Zstd, 1000)), Some(ResponseError::UnsupportedCompressionType)),
        (7, produce(7, batch(Codec::Zstd, 1000)), None),
    ] {
        let answer: ProduceResponse = client.ask(ApiKey::Produce, version, &request).await;
        let answer = &answer.responses[0].partition_responses[0];
        assert_eq!(ResponseError::try_from_code(answer.error_code), error);
        assert_eq!(answer.log_start_offset, if error.is_some() { -1 } else { 0 }, "{error:?}");
    }
}
