//! All that version 0.1.0 had for programs, used once as they use it: what is missing or changed
//! fails to compile. So a struct is written with every field and an enum matched with every
//! variant. What later versions add has no place here.

use bytes::Bytes;
use dlog_client::{
    Acks, Admin, Client, ClientOptions, ClusterId, Codec, ConsumedRecord, Consumer,
    ConsumerOptions, Delivered, Deliveries, Delivery, End, Error, ErrorCode, Header, NewTopic,
    Offset, OffsetsQuery, OnGap, Outcome, Producer, ProducerOptions, ReadLevel, Record, Stage,
    Start, TimestampMs, histogram, partitioner, v1,
};
use std::collections::BTreeMap;
use std::fmt::{Debug, Display};
use std::hash::Hash;
use std::str::FromStr;
use std::time::Duration;

/// Asks that a type has what programs rely on.
macro_rules! has {
    ($($type:ty),+: $($bound:tt)+) => {{
        fn has<T: $($bound)+>() {}
        $(has::<$type>();)+
    }};
}
pub(crate) use has;

fn types() {
    has!(Client, ClientOptions, Admin, Producer, ProducerOptions, ConsumerOptions, NewTopic: Clone + Debug + Send + Sync + 'static);
    has!(Consumer, Delivery, Deliveries: Debug + Send + Unpin + 'static);
    has!(Consumer: tokio_stream::Stream<Item = Result<ConsumedRecord, Error>>);
    has!(Delivery: Future<Output = Result<Delivered, Error>>);
    has!(Deliveries: Future<Output = Vec<Result<Delivered, Error>>>);
    has!(Error: Clone + PartialEq + Eq + std::error::Error + Send + Sync + 'static);
    has!(ConsumedRecord, Record, Header: Clone + Debug + Eq + Send + Sync);
    has!(NewTopic, ProducerOptions, Record, Start, OnGap, ReadLevel, OffsetsQuery, Acks, Codec, Offset, TimestampMs: Default);
    has!(Start, End, OnGap, ReadLevel, OffsetsQuery, Delivered: Copy + Debug + Eq);
    has!(Acks, Codec, ErrorCode, Stage, Outcome, Offset, TimestampMs, ClusterId: Copy + Debug + Eq + Hash);
    has!(ErrorCode, Stage, Outcome, Offset, TimestampMs, ClusterId: Ord + Display);
    has!(Codec, ClusterId: Display + FromStr);
}

fn options(cluster_id: ClusterId) -> (ClientOptions, ProducerOptions, ConsumerOptions, NewTopic) {
    let wait = Duration::from_secs(10);
    let client = ClientOptions {
        servers: vec!["127.0.0.1:7411".to_owned()],
        timeout: wait,
        connect_timeout: wait,
        keep_alive: wait,
        cluster_id: Some(cluster_id),
    };
    let producer = ProducerOptions {
        acks: Acks::Quorum,
        codec: Codec::None,
        linger: Duration::ZERO,
        batch_bytes: 256 << 10,
        idempotent: true,
        in_flight_bytes: 32 << 20,
        timeout: wait,
        create_missing: false,
    };
    let consumer = ConsumerOptions {
        topic: "t".to_owned(),
        partitions: vec![0],
        from: Start::Earliest,
        to: None,
        follow: false,
        node: None,
        prefer_rack: None,
        rack_recheck: wait,
        read: ReadLevel::Committed,
        on_gap: OnGap::Fail,
        max_bytes: 1 << 20,
        timeout: wait,
    };
    let config = BTreeMap::from([("retention.ms".to_owned(), "1".to_owned())]);
    let topic = NewTopic {
        name: "t".to_owned(),
        partitions: 1,
        replicas: 1,
        config,
        if_not_exists: true,
        dry_run: true,
    };
    (client, producer, consumer, topic)
}

async fn admin(admin: Admin, topic: NewTopic) -> Result<(), Error> {
    let query = OffsetsQuery { at: Some(TimestampMs(0)), last_records: Some(1) };
    let config: BTreeMap<String, String> = topic.config.clone();
    let _: v1::CreateTopicResponse = admin.create_topic(topic).await?;
    let _: Vec<v1::TopicSummary> = admin.list_topics().await?;
    let _: v1::TopicDescription = admin.describe_topic("t").await?;
    let _: u32 = admin.partition_count("t").await?;
    let _: Vec<v1::PartitionOffsets> = admin.offsets("t", &[0], query).await?;
    let (first, count) = admin.allocate_producer_ids(1).await?;
    let _: (i64, u32) = (first.0, count);
    let _: v1::MetadataResponse = admin.metadata(&["t"], false).await?;
    let _: v1::HealthResponse = admin.health().await?;
    let _: v1::StatusResponse = admin.status().await?;
    let _: Vec<v1::NodeStatus> = admin.nodes().await?;
    let _: v1::NodeStatsResponse = admin.node_stats("n1").await?;
    let _: u64 = admin.topic_id("t").await?.0;
    let _: v1::DeleteTopicResponse = admin.delete_topic("t", true).await?;
    let _: BTreeMap<String, String> = admin.alter_topic("t", config, true).await?;
    let _: v1::TransferLeadershipResponse = admin.transfer_leadership("t", 0, "n1", true).await?;
    let _: Vec<v1::TopicDescription> = admin.list_partitions(Some("t")).await?;
    let _: v1::ChangeNodeResponse = admin.change_node("n1", v1::NodeChange::Drain, true).await?;
    let _: v1::MovePartitionResponse =
        admin.move_partition("t", 0, &["n1".to_owned()], true).await?;
    let _: v1::PlacementResponse = admin.placement().await?;
    Ok(())
}

async fn program(cluster_id: ClusterId) -> Result<(), Error> {
    let (client_options, producer_options, consumer_options, topic) = options(cluster_id);
    let client: Client = Client::connect(client_options).await?;
    let _: Option<ClusterId> = client.cluster_id();
    admin(client.admin(), topic).await?;

    let producer: Producer = client.producer(producer_options)?;
    let record = Record::new(TimestampMs(1), "value")
        .with_key("key")
        .with_header("name", Some(Bytes::new()));
    let delivery: Delivery = producer.send("t", None, record.clone()).await?;
    let Delivered { partition, offset } = delivery.await?;
    let deliveries: Deliveries = producer.send_all("t", vec![(Some(partition), record)]).await?;
    let _: Vec<Result<Delivered, Error>> = deliveries.await;
    producer.flush().await;
    let _: usize = producer.bytes_in_flight();
    producer.close().await;

    let mut consumer: Consumer = client.consumer(consumer_options).await?;
    let _: Vec<String> = consumer.take_warnings();
    while let Some(found) = consumer.next().await {
        let ConsumedRecord { partition: _, offset: at, record } = found?;
        let Record { timestamp: TimestampMs(_), key: _, value: _, headers } = record;
        headers.into_iter().for_each(|Header { key: _, value: _ }| ());
        assert!(at <= offset);
    }
    Ok(())
}

/// Every variant, and nothing else.
fn variants(
    from: Start,
    to: End,
    gap: OnGap,
    read: ReadLevel,
    acks: Acks,
    codec: Codec,
    outcome: Outcome,
) {
    match from {
        Start::Earliest
        | Start::Latest
        | Start::Offset(Offset(_))
        | Start::Last(_)
        | Start::Time(TimestampMs(_)) => {}
    }
    match to {
        End::Offset(Offset(_)) | End::Time(TimestampMs(_)) => {}
    }
    match (gap, read) {
        (
            OnGap::Fail | OnGap::Earliest | OnGap::Latest,
            ReadLevel::Committed | ReadLevel::Linearizable,
        ) => {}
    }
    match (acks, codec) {
        (
            Acks::Quorum | Acks::Leader | Acks::All,
            Codec::None | Codec::Gzip | Codec::Snappy | Codec::Lz4 | Codec::Zstd,
        ) => {}
    }
    match outcome {
        Outcome::Rejected | Outcome::Unknown => {}
    }
}

fn errors(error: &Error) {
    use ErrorCode as C;
    let _: (Option<&str>, bool, Option<&'static str>) =
        (error.node(), error.is_retryable(), error.hint());
    let _: Outcome = error.outcome();
    let detail = error.detail();
    let _: (C, Stage, Outcome, &String) =
        (detail.code, detail.stage, detail.outcome, &detail.message);
    let _: (Option<u32>, &Option<String>) =
        (detail.leader.map(|node| node.0), &detail.leader_address);
    let _: (Option<u32>, &Option<String>) = (detail.retry_after_ms, &detail.node);
    let _: [Error; 2] = [Error::new(detail.clone()), detail.clone().into()];
    #[allow(unreachable_patterns, reason = "new codes may come: programs must expect them")]
    match error.code() {
        C::Internal
        | C::NotLeader
        | C::NoLeader
        | C::UnknownTopic
        | C::UnknownPartition
        | C::TopicExists => {}
        C::InvalidTopicName
        | C::InvalidArgument
        | C::InvalidBatch
        | C::BatchTooLarge
        | C::OffsetOutOfRange => {}
        C::NotYetAvailable
        | C::Overloaded
        | C::OutOfOrderSequence
        | C::InvalidProducerEpoch
        | C::UnknownProducerId => {}
        C::Timeout
        | C::Unavailable
        | C::ShuttingDown
        | C::DiskFull
        | C::CorruptData
        | C::UnsafeRefused => {}
        C::WrongCluster | C::Unsupported | C::NotInSync | C::SingleNotAllowed | C::UnknownNode => {}
        _ => {}
    }
    match error.stage() {
        Stage::Client | Stage::Connection | Stage::Service | Stage::Admission => {}
        Stage::Replication | Stage::Storage | Stage::Apply | Stage::Bootstrap => {}
    }
}

#[tokio::test]
async fn programs_written_for_version_0_1_0_still_compile_and_mean_the_same() {
    types();
    let cluster_id = ClusterId([7; 16]);
    assert_eq!(ClusterId::from_bytes(&cluster_id.to_bytes()), Ok(cluster_id));
    // Never run: it would need a cluster.
    drop(Box::new(program(cluster_id)) as Box<dyn Future<Output = _> + Send>);
    variants(
        Start::Latest,
        End::Offset(Offset::MAX),
        OnGap::Fail,
        ReadLevel::Committed,
        Acks::All,
        Codec::Lz4,
        Outcome::Unknown,
    );

    let (client, producer, consumer, _) = options(cluster_id);
    let defaults = ClientOptions::new(["127.0.0.1:7411"]).with_timeout(client.timeout);
    assert_eq!((defaults.servers, defaults.cluster_id), (client.servers, None));
    let shown = |options: &dyn Debug| format!("{options:?}");
    assert_eq!(shown(&ProducerOptions::default()), shown(&producer));
    let defaults = ConsumerOptions::new("t");
    assert_eq!(
        (defaults.from, defaults.on_gap, defaults.read),
        (consumer.from, consumer.on_gap, consumer.read)
    );

    let refused = Client::connect(ClientOptions::new([""; 0])).await.expect_err("no server");
    errors(&refused);
    assert_eq!((refused.code(), refused.stage()), (ErrorCode::InvalidArgument, Stage::Client));
    assert!(ErrorCode::ALL.len() >= 27);
    assert_eq!(ErrorCode::from_number(27), ErrorCode::from_name("unknown_node"));
    assert_eq!(
        (Stage::ALL.len(), Stage::Bootstrap.number(), Outcome::Unknown.name()),
        (8, 8, "unknown")
    );

    assert_eq!((Offset::ZERO.plus(3).since(Offset(1)), TimestampMs::NONE), (2, TimestampMs(-1)));
    assert!(Record::new(TimestampMs::NONE, "v").check().is_ok());
    let mut packed = Vec::new();
    for codec in Codec::ALL {
        packed.clear();
        codec.compress(b"bytes", &mut packed).expect("it fits");
        assert_eq!(codec.decompress(&packed, 5).expect("its own"), b"bytes");
        assert_eq!(
            (Codec::from_number(codec.number()), codec.name().parse()),
            (Some(codec), Ok(codec))
        );
    }
    assert_eq!(
        partitioner::partition_for_key(b"key", 7),
        (partitioner::murmur2(b"key") & 0x7fff_ffff) % 7
    );
    let counts = v1::Histogram { bounds_us: vec![1, 2], counts: vec![0, 5], max_us: 2 };
    let since = histogram::between(&v1::Histogram::default(), &counts);
    assert_eq!(histogram::quantile_us(&since, 0.5), histogram::quantile_us(&counts, 0.5));
}
