//! `seek`, `pause` and `resume` of the three consumers, and a producer's `finish`.

use crate::gaps::run;
use crate::wire;
use dlog_client::{
    Client, ClientOptions, ConsumedRecord, ConsumerOptions, Error, ErrorCode, Event, Offset,
};
use dlog_client::{ProducerOptions, Record, SharedConsumer, SharedOptions, Start};
use dlog_cluster_tests::{Cluster, Turn, wait};
use futures_util::stream::unfold;
use std::time::Duration;
use tokio_stream::{Stream, StreamExt};

/// The next records, as `partition/offset`.
async fn take(
    stream: impl Stream<Item = Result<ConsumedRecord, Error>>,
    count: usize,
) -> Result<String, Error> {
    let places =
        stream.take(count).map(|found| found.map(|it| format!("{}/{} ", it.partition, it.offset)));
    Ok(places.collect::<Result<String, Error>>().await?.trim_end().to_owned())
}

fn records(member: &mut SharedConsumer) -> impl Stream<Item = Result<ConsumedRecord, Error>> {
    let events = unfold(member, async |member| Some((member.next().await?, member)));
    Box::pin(events).filter_map(|event| match event {
        Ok(Event::Record { record, .. }) => Some(Ok(record)),
        other => other.err().map(Err),
    })
}

async fn is_silent(next: impl Future) -> bool {
    tokio::time::timeout(Duration::from_millis(200), next).await.is_err()
}

async fn committed(client: &Client, group: &str) -> Result<Vec<u64>, Error> {
    let positions = client.admin().describe_group(group).await?.positions;
    Ok(positions.into_iter().filter_map(|at| Some(at.position?.offset)).collect())
}

async fn plain_and_group(client: &Client) -> Result<(), Error> {
    let mut consumer = client.consumer(ConsumerOptions::new("t")).await?;
    consumer.pause(0);
    assert_eq!(take(&mut consumer, 2).await?, "1/0 1/1");
    consumer.pause(1);
    consumer.resume(0);
    assert_eq!(take(&mut consumer, 3).await?, "0/0 0/1 0/2");
    assert!(is_silent(consumer.next()).await, "a paused partition keeps the stream from ending");
    consumer.resume(1);
    assert_eq!(take(&mut consumer, 9).await?, "1/2");
    assert_eq!(consumer.seek(0, Start::Last(2)).await?, Offset(1));
    assert_eq!(take(&mut consumer, 9).await?, "0/1 0/2");
    for (partition, code) in [(0, ErrorCode::OffsetOutOfRange), (2, ErrorCode::UnknownPartition)] {
        assert_eq!(
            consumer
                .seek(partition, Start::Offset(Offset(9)))
                .await
                .expect_err("no such place")
                .code(),
            code
        );
    }

    let mut group = client.group_consumer("whole", ConsumerOptions::new("t")).await?;
    group.pause(1);
    let records = unfold(&mut group, async |group| Some((group.next().await?, group)));
    assert_eq!(take(Box::pin(records), 3).await?, "0/0 0/1 0/2");
    group.seek(0, Start::Offset(Offset(1))).await?;
    group.close().await?;
    assert_eq!(committed(client, "whole").await?, [1]);
    Ok(())
}

async fn shared(client: &Client) -> Result<(), Error> {
    let mut member = client.shared_consumer("shared", SharedOptions::new(["t"])).await?;
    let Some(Event::Assigned(own)) = member.next().await.transpose()? else {
        panic!("no partitions")
    };
    member.pause(&own[0]);
    assert_eq!(take(records(&mut member), 2).await?, "1/0 1/1");
    member.pause(&own[1]);
    assert!(is_silent(member.next()).await);
    member.seek(&own[0], Start::Last(1)).await?;
    assert!(is_silent(member.next()).await, "a seek ends no pause");
    member.resume(&own[1]);
    assert_eq!(take(records(&mut member), 1).await?, "1/2");
    member.resume(&own[0]);
    assert_eq!(take(records(&mut member), 1).await?, "0/2");
    member.seek(&own[1], Start::Earliest).await?;
    member.close().await?;
    assert_eq!(committed(client, "shared").await?, [3, 0]);
    Ok(())
}

async fn finish_counts_failures(client: &Client) -> Result<(), Error> {
    let producer = client.producer(ProducerOptions::default())?;
    assert_eq!(
        producer.write("keyed", Record::from("first").with_key("k")).await?.offset,
        Offset(0)
    );
    drop(producer.send_all("keyed", vec![(None, "no key".into()); 3]).await?);
    let failed = producer.finish().await.expect_err("a table needs keys");
    assert!(failed.count == 3 && failed.to_string().contains("needs a key"), "{failed}");
    Ok(())
}

#[test]
fn consumers_seek_and_pause_and_a_producer_tells_its_failures() {
    let turn = Turn::take("steering");
    let cluster = Cluster::start(&turn, 1);
    run(&cluster, "topic create t --partitions 2");
    run(&cluster, "kv create keyed");
    let all = async {
        let client =
            Client::connect(ClientOptions::new([cluster.servers()]).with_timeout(wait::LONG))
                .await?;
        let producer = client.producer(ProducerOptions::default())?;
        drop(
            producer
                .send_all("t", (0..6).map(|at| (Some(at % 2), "value".into())).collect())
                .await?,
        );
        producer.finish().await?;
        plain_and_group(&client).await?;
        shared(&client).await?;
        finish_counts_failures(&client).await
    };
    wire::run(all).expect("no request fails");
    cluster.finish();
}
