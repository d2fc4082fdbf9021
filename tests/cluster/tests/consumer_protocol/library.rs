//! `SharedConsumer`: its events, and topics and offsets that change under it.

use crate::wire;
use dlog_client::v1::transactions_client::TransactionsClient;
use dlog_client::{
    Client, ClientOptions, Error, Event, SharedConsumer, SharedOptions, Start, TopicPartition, v1,
};
use dlog_cluster_tests::{Cluster, Turn, wait};

/// Checks the next events, in any order: a record's value, or `+` or `-` with a topic and a
/// partition.
async fn expect(consumer: &mut SharedConsumer, expected: &str) {
    let mut seen = Vec::new();
    while seen.len() < expected.split(' ').count() {
        let named = |sign| move |it: TopicPartition| format!("{sign}{}{}", it.topic, it.partition);
        match tokio::time::timeout(wait::LONG, consumer.next()).await {
            Ok(Some(Ok(Event::Record { record, .. }))) => {
                seen.push(
                    String::from_utf8_lossy(&record.record.value.unwrap_or_default()).into_owned(),
                );
            }
            Ok(Some(Ok(Event::Assigned(partitions)))) => {
                seen.extend(partitions.into_iter().map(named('+')))
            }
            Ok(Some(Ok(Event::Revoked(partitions)))) => {
                seen.extend(partitions.into_iter().map(named('-')))
            }
            other => panic!("{other:?} after {seen:?}, instead of {expected}"),
        }
    }
    seen.sort_unstable();
    assert_eq!(seen.join(" "), expected);
}

async fn topics_change(cluster: &Cluster, client: &Client) -> Result<(), Error> {
    ["a", "b"].into_iter().for_each(|topic| cluster.create_topic(topic, 1, &[]));
    cluster.produce("a -p 0", "old");
    let mut options = SharedOptions::new(["a", "b"]);
    options.from = Start::Latest;
    let mut first = client.shared_consumer("changes", options.clone()).await?;
    expect(&mut first, "+a0 +b0").await;
    first.close().await?;
    cluster.produce("b -p 0", "meanwhile");
    let mut consumer = client.shared_consumer("changes", options).await?;
    expect(&mut consumer, "+a0 +b0 meanwhile").await;

    client.admin().add_partitions("a", 2, false).await?;
    cluster.produce("a -p 1", "added");
    expect(&mut consumer, "+a1 added").await;
    cluster.produce("b -p 0", "uncommitted");
    expect(&mut consumer, "uncommitted").await;
    cluster.dlog(["topic", "delete", "b", "--yes"]).ok();
    cluster.create_topic("b", 1, &[]);
    cluster.produce("b -p 0", "reborn");
    expect(&mut consumer, "+b0 -b0 reborn").await;
    consumer.close().await
}

async fn only_marked_records_are_handed_over(
    cluster: &Cluster,
    client: &Client,
) -> Result<(), Error> {
    cluster.create_topic("m", 2, &[]);
    cluster.produce("m -p 1", "marked\nunmarked");
    let join = || client.shared_consumer("marks", SharedOptions::new(["m"]));
    let mut first = join().await?.by_hand();
    expect(&mut first, "+m0 +m1 marked").await;
    first.mark_done();
    expect(&mut first, "unmarked").await;
    let mut second = join().await?;
    expect(&mut first, "-m1").await;
    cluster.produce("m -p 0", "stays");
    expect(&mut first, "stays").await;
    first.commit().await?;
    expect(&mut second, "+m1 unmarked").await;
    drop(first);
    cluster.produce("m -p 0", "next");
    expect(&mut second, "+m0 next").await;
    second.close().await
}

async fn a_staged_offset_holds_back_only_its_partition(
    cluster: &Cluster,
    client: &Client,
) -> Result<(), Error> {
    cluster.create_topic("s", 2, &[]);
    cluster.produce("s -p 0", "copied\nwaits");
    cluster.produce("s -p 1", "free");
    let mut node = TransactionsClient::connect(format!("http://{}", cluster.servers()))
        .await
        .expect("connected");
    let init =
        node.init(v1::InitTransactionsRequest { timeout_ms: 120_000, ..Default::default() }).await;
    let v1::InitTransactionsResponse { transactional_id, producer, .. } =
        init.expect("an id").into_inner();
    let end = v1::EndTransactionRequest {
        transactional_id: transactional_id.clone(),
        producer,
        commit: true,
    };
    let (group, positions) = (
        "staged".into(),
        vec![v1::GroupPosition { topic: "s".into(), offset: 1, ..Default::default() }],
    );
    let stage = v1::AddPositionsRequest {
        transactional_id,
        producer,
        group,
        positions,
        ..Default::default()
    };
    node.add_positions(stage).await.expect("staged");
    let mut consumer = client.shared_consumer("staged", SharedOptions::new(["s"])).await?;
    expect(&mut consumer, "+s1 free").await;
    node.end(end).await.expect("committed");
    expect(&mut consumer, "+s0 waits").await;
    consumer.close().await
}

async fn offsets_count_only_with_their_transaction(
    cluster: &Cluster,
    client: &Client,
) -> Result<(), Error> {
    cluster.create_topic("x", 2, &[]);
    cluster.produce("x -p 1", "one");
    let mut producer = client.unnamed_transactional_producer(Default::default()).await?;
    let mut options = SharedOptions::new(["x"]);
    options.transactional = true;
    let mut first = client.shared_consumer("once", options.clone()).await?;
    expect(&mut first, "+x0 +x1 one").await;
    let mut failing = producer.begin();
    failing.send("x", Some(9), Default::default()).await.expect_err("there is no such partition");
    first.commit_in(failing).await.expect_err("a record has failed");
    expect(&mut first, "+x0 +x1 one").await;
    let mut second = client.shared_consumer("once", options).await?;
    expect(&mut first, "-x1").await;
    cluster.produce("x -p 0", "two");
    expect(&mut first, "two").await;
    cluster.produce("x -p 1", "three");
    first.commit_in(producer.begin()).await?;
    expect(&mut second, "+x1 three").await;
    second.close().await?;
    expect(&mut first, "+x1 three").await;
    first.close().await
}

fn the_command_reads_several_topics(cluster: &Cluster) {
    let consume = |flags: &str| {
        cluster.dlog(["consume", "a", "b", "a", "-f", "%t:%v\\n"]).args(flags.split_whitespace())
    };
    for flags in ["", "-g several --share"] {
        let mut lines = Vec::from_iter(consume(flags).ok().text().lines().map(str::to_owned));
        lines.sort_unstable();
        assert_eq!(lines, ["a:added", "a:old", "b:reborn"]);
    }
    ["-p 0", "-g several"].into_iter().for_each(|flags| _ = consume(flags).run().expect_code(2));
}

#[test]
fn a_member_follows_its_topics_and_continues_at_the_right_offsets() {
    let turn = Turn::take("shared-library");
    let cluster = Cluster::start(&turn, 1);
    let all = async {
        let client =
            Client::connect(ClientOptions::new([cluster.servers()]).with_timeout(wait::LONG))
                .await?;
        topics_change(&cluster, &client).await?;
        the_command_reads_several_topics(&cluster);
        offsets_count_only_with_their_transaction(&cluster, &client).await?;
        only_marked_records_are_handed_over(&cluster, &client).await?;
        a_staged_offset_holds_back_only_its_partition(&cluster, &client).await
    };
    wire::run(all).expect("no request fails");
    cluster.finish();
}
