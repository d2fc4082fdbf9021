//! All that version 0.3.0 added for programs, used once as they use it: what is missing or changed
//! fails to compile. What later versions add has no place here.

use crate::released::has;
use dlog_client::encryption::{
    self, Cause, Decryption, Encryption, Opener, PrivateKey, PublicKey, Sealer, Unverified,
};
use dlog_client::{
    Admin, Client, Condition, ConsumedRecord, Consumer, ConsumerOptions, Delivered, Delivery,
    Error, ErrorReason, Filter, FilterError, GroupConsumer, IdParts, Isolation, Login, Offset,
    Producer, ProducerOptions, Record, Selection, Sent, Test, TimestampMs, Transaction,
    TransactionOptions, TransactionalProducer, v1,
};
use std::collections::BTreeMap;
use std::fmt::{Debug, Display};
use std::hash::Hash;
use std::str::FromStr;
use std::time::Duration;

fn types() {
    has!(PrivateKey, Encryption, Decryption, TransactionOptions: Clone + Debug + Send + Sync + 'static);
    has!(PublicKey: Copy + Debug + Display + FromStr + Ord + Hash + Send + Sync + 'static);
    has!(Sealer, Opener, TransactionalProducer, Transaction<'static>, Sent: Debug + Send);
    has!(Sent: Future<Output = Result<Delivered, Error>> + Into<Delivery> + Unpin + 'static);
    has!(Unverified, FilterError: Clone + Eq + std::error::Error + Send + Sync + 'static);
    has!(Cause, Condition, Filter: Clone + Debug + Display + Eq + Send + Sync + 'static);
    has!(Condition: FromStr<Err = FilterError>);
    has!(Selection: Clone + Debug + Eq + Send + Sync + 'static);
    has!(Filter, Selection, Isolation, TransactionOptions: Default);
    has!(Test, IdParts, Isolation, ErrorReason: Copy + Debug + Eq + Send + Sync + 'static);
    has!(ErrorReason: Display + Hash);
}

async fn admin(admin: Admin) -> Result<(), Error> {
    let _: v1::ChangeReplicasResponse =
        admin.change_replicas("t", 3u32, BTreeMap::new(), true).await?;
    let _: BTreeMap<u32, v1::CompactPartitionResponse> = admin.compact("t", &[0u32], true).await?;
    let _: Vec<v1::GroupSummary> = admin.list_groups_of("t").await?;
    let _: Vec<v1::TierCheck> = admin.check_tier().await?;
    let _: Vec<v1::PartitionTier> = admin.describe_tier(Some("t")).await?;
    let _: Vec<v1::TransactionDescription> = admin.list_transactions(true).await?;
    let _: v1::TransactionDescription = admin.describe_transaction("id").await?;
    let _: v1::TransactionDescription = admin.abort_transaction("id").await?;
    Ok(())
}

async fn transactions(
    client: &Client,
    encryption: Encryption,
    record: Record,
) -> Result<(), Error> {
    let options = TransactionOptions::default()
        .with_timeout(Duration::ZERO)
        .with_producer(ProducerOptions::default());
    let options: TransactionOptions = options.with_encryption(encryption);
    let _: (&Duration, &ProducerOptions, &Option<Encryption>) =
        (&options.timeout, &options.producer, &options.encryption);
    let _: TransactionalProducer = client.unnamed_transactional_producer(options.clone()).await?;
    let mut producer: TransactionalProducer = client.transactional_producer("id", options).await?;
    let _: &str = producer.id();
    let mut transaction: Transaction<'_> = producer.begin();
    let _sent: Sent = transaction.send("t", Some(0u32), record).await?;
    let () = transaction.flush().await?;
    let () = transaction.commit().await?;
    producer.begin().abort().await
}

fn key_files(key: &PrivateKey) -> Result<(), Error> {
    let () = key.write_new("a.key")?;
    let _: [PrivateKey; 2] = [PrivateKey::read("a.key")?, PrivateKey::parse(b"")?];
    let _: [Vec<PublicKey>; 3] =
        [PublicKey::parse_all(b"")?, PublicKey::read_all("a.pub")?, PublicKey::resolve("")?];
    Ok(())
}

async fn program(login: Login, key: PrivateKey, record: Record) -> Result<(), Error> {
    let _: Option<&str> = login.root();
    key_files(&key)?;
    let client =
        Client::connect_with(dlog_client::ClientOptions::new(login.servers().to_vec()), login)
            .await?;
    let client: Client =
        client.with_isolation(Isolation::Uncommitted).with_selection(Selection::default());
    let _: (Isolation, &Selection) = (client.isolation(), client.selection());
    admin(client.admin()).await?;
    if let Err(error) = client.next_ids(1u32).await.map(|ids: Vec<i64>| ids) {
        let _: (Option<ErrorReason>, Option<&Unverified>) = (error.reason(), error.unverified());
    }

    let encryption: Encryption = Encryption::to([key.public()])?.uncompressed();
    let _: Producer = client.encrypting_producer(ProducerOptions::default(), encryption.clone())?;
    transactions(&client, encryption, record).await?;
    let decryption =
        Decryption::with([key])?.allow_gaps().from_topic("t")?.filter(Filter::default());
    let decryption: Decryption = decryption.skip_unverified(|_: &Unverified| {});
    let consumer: Consumer =
        client.consumer(ConsumerOptions::new("t")).await?.decrypting(decryption.clone())?;
    let _: u64 = consumer.topic_id().0;
    let _: GroupConsumer =
        client.group_consumer("g", ConsumerOptions::new("t")).await?.decrypting(decryption)?;
    Ok(())
}

fn causes(cause: &Cause) {
    match cause {
        Cause::Plain | Cause::NotForKey => {}
        Cause::Malformed(why) | Cause::Changed(why) => drop::<String>((*why).to_owned()),
        Cause::Untrusted { is_signed: true | false } => {}
        Cause::Misplaced { topic, partition: 0u32.. } => drop::<String>(topic.clone()),
        Cause::Repeated { number: 0u32.. } => {}
        Cause::OutOfOrder { number: 0u32.., after: 0u32.. }
        | Cause::Gap { number: 0u32.., expected: 0u32.. } => {}
        _ => {}
    }
}

fn record() -> Record {
    Record { key: Some("k".into()), value: Some(r#"{"n":2}"#.into()), ..Record::default() }
}

#[test]
fn programs_written_for_version_0_3_0_still_compile_and_mean_the_same() {
    types();
    // Never called: it would need a cluster.
    let _ =
        |login, key| Box::new(program(login, key, record())) as Box<dyn Future<Output = _> + Send>;

    let reasons = [
        ErrorReason::TopicFull,
        ErrorReason::Unverified,
        ErrorReason::ClockWrong,
        ErrorReason::NodeIdTooHigh,
    ];
    assert_eq!(ErrorReason::ALL[..4], reasons);
    assert_eq!(
        reasons.map(ErrorReason::name),
        ["topic_full", "unverified", "clock_wrong", "node_id_too_high"]
    );
    assert_eq!(reasons.map(ErrorReason::number), [1u8, 2, 3, 4]);
    assert_eq!(ErrorReason::from_name("topic_full"), ErrorReason::from_number(1));
    assert_eq!(Isolation::default().to_message(), Isolation::Committed.to_message());
    let IdParts { time, node, sequence, .. } = IdParts::of(1 << 22 | 2 << 12 | 3).expect("an id");
    assert_eq!((time, node, sequence), (TimestampMs(1_767_225_600_001), 2u32, 3u32));
}

#[test]
fn filters_of_version_0_3_0_mean_the_same() {
    let texts = ["key=k", "key^=k", "header.h", "header.h=a", "header.h^=a", "value*=n"];
    let fields = ["/n=2", "/n!=2", "/n<2", "/n<=2", "/n>2", "/n>=2"];
    let test = |text: &str| text.parse::<Condition>().expect("a condition").test();
    use Test::*;
    assert_eq!(
        texts.map(test),
        [KeyEquals, KeyPrefix, HeaderExists, HeaderEquals, HeaderPrefix, ValueContains]
    );
    assert_eq!(
        fields.map(test),
        [FieldEqual, FieldNotEqual, FieldLess, FieldLessOrEqual, FieldGreater, FieldGreaterOrEqual]
    );
    let header = Condition::header_prefix("h", "a");
    assert_eq!((header.name(), header.operand(), header.check_size()), ("h", &b"a"[..], Ok(())));
    assert_eq!(Condition::new(HeaderPrefix, "h", "a"), Ok(header));
    match Filter::parse(["word"]).expect_err("no condition") {
        FilterError::Invalid { condition, reason } => {
            assert!(condition == "word" && !reason.is_empty())
        }
        other @ (FilterError::TooLong(0usize..) | FilterError::TooMany) => panic!("{other}"),
        other => panic!("{other}"),
    }

    let filter = Filter::new([
        Condition::key_equals("k"),
        Condition::key_prefix(""),
        Condition::value_contains("n"),
    ]);
    let filter = filter.expect("a filter");
    assert!(filter.conditions().len() == 3 && !filter.is_empty() && filter.matches(&record()));
    let selection = Selection::new(filter.clone()).without_values();
    assert!(selection.filter == filter && selection.omits_values && !selection.is_everything());
    assert_eq!(
        selection.value_bytes(&selection.apply(record()).expect("it matches")),
        Some(7usize)
    );
    assert!(Selection::offsets_only().is_offsets_only);
}

#[test]
fn encryption_of_version_0_3_0_means_the_same() -> Result<(), Error> {
    let key = PrivateKey::generate()?;
    let mut sealer =
        Sealer::new(Encryption::to([key.public()])?.signed_with(key.clone()), "t", 0u32)?;
    let sealed = sealer.seal(record())?;
    sealer.rotate();
    assert!(encryption::is_sealed(&sealed));
    assert_eq!(
        [encryption::ENVELOPE_HEADER, encryption::SEAL_HEADER],
        ["dlog-envelope", "dlog-seal"]
    );

    let mut opener = Opener::new(Decryption::with([key.clone()])?.trust([key.public()]), "t");
    opener.begins_at_zero(0u32);
    let found = |offset, record| ConsumedRecord { partition: 0, offset: Offset(offset), record };
    assert_eq!(
        opener.open(found(0, sealed)).expect("it opens").expect("a record").record.value,
        record().value
    );
    opener.moved(0u32);
    let Unverified { topic, partition, offset, cause, .. } =
        opener.open(found(1, record())).expect_err("it is plain");
    assert_eq!((topic.as_str(), partition, offset, cause.name()), ("t", 0u32, Offset(1), "plain"));
    causes(&cause);
    Ok(())
}
