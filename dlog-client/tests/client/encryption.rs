//! Encrypting producers and decrypting consumers, while the cluster fails in its ordinary ways.

use crate::fake::{Action, Fake, TOPIC, text};
use dlog_client::encryption::{Cause, Decryption, Encryption, PrivateKey, Sealer};
use dlog_client::{Acks, Codec, Consumer, ConsumerOptions, Error, ErrorCode, Offset, OnGap, Start};
use dlog_client::{Producer, ProducerOptions, Record, Selection, TimestampMs};
use dlog_core::{BatchBuilder, BatchHeader, ErrorDetail, Stage};
use std::time::Duration;
use tonic::Status;

struct Setup {
    fake: Fake,
    key: PrivateKey,
}

fn record(value: impl ToString) -> Record {
    Record::new(TimestampMs(1), value.to_string())
}

fn options() -> ProducerOptions {
    ProducerOptions { timeout: Duration::from_secs(20), ..ProducerOptions::default() }
}

fn reading() -> ConsumerOptions {
    ConsumerOptions { timeout: Duration::from_secs(20), ..ConsumerOptions::new(TOPIC) }
}

impl Setup {
    async fn new(partitions: usize) -> Setup {
        Setup {
            fake: Fake::start(2, partitions).await,
            key: PrivateKey::generate().expect("a key"),
        }
    }

    fn encryption(&self) -> Encryption {
        Encryption::to([self.key.public()]).expect("a reader")
    }

    async fn producer(&self, options: ProducerOptions) -> Producer {
        self.fake
            .client()
            .await
            .encrypting_producer(options, self.encryption())
            .expect("valid options")
    }

    async fn consumer(&self, options: ConsumerOptions) -> Consumer {
        let consumer = self.fake.client().await.consumer(options).await.expect("the topic exists");
        consumer
            .decrypting(Decryption::with([self.key.clone()]).expect("a key").any_producer())
            .expect("it gets all")
    }

    /// Records 0 to 9 of a new data key of partition 0.
    fn sealed(&self) -> Vec<Record> {
        let mut sealer = Sealer::new(self.encryption(), TOPIC, 0).expect("a name");
        (0..10).map(|number| sealer.seal(record(number)).expect("sealed")).collect()
    }

    fn append(&self, records: &[Record]) {
        let mut builder = BatchBuilder::new(Codec::None);
        records.iter().for_each(|record| builder.push(record).expect("it fits"));
        let batch = builder.build().expect("records");
        self.fake.set(|state| _ = state.logs[0].append(&batch).expect("no sequence"));
    }
}

/// The values, and the error that ends them.
async fn read(consumer: &mut Consumer) -> (Vec<String>, Option<Error>) {
    let (mut values, mut error) = (Vec::new(), None);
    while let Some(found) = consumer.next().await {
        assert_eq!(error, None, "nothing follows an error");
        match found {
            Ok(found) => values.push(text(found.record.value)),
            Err(found) => error = Some(found),
        }
    }
    (values, error)
}

fn numbers(range: std::ops::Range<u32>) -> Vec<String> {
    range.map(|number| number.to_string()).collect()
}

#[tokio::test]
async fn retries_new_epochs_and_reconnects_keep_the_numbers() {
    let setup = Setup::new(1).await;
    let mut requests = 0;
    setup.fake.on_produce(move |_, _| {
        requests += 1;
        match requests {
            1 => Action::Refuse(ErrorDetail::rejected(
                ErrorCode::UnknownProducerId,
                Stage::Admission,
                "forgotten",
            )),
            4 => Action::AppendAndCut,
            9 => Action::Cut,
            _ => Action::Serve,
        }
    });
    let producer = setup.producer(ProducerOptions { batch_bytes: 1024, ..options() }).await;
    producer.send(TOPIC, None, record(0)).await.expect("queued").await.expect("acknowledged");
    let rest = producer.send_all(TOPIC, (1..100).map(|number| (None, record(number))).collect());
    assert!(rest.await.expect("queued").await.iter().all(Result::is_ok));
    for batch in &setup.fake.state().logs[0].batches[1..10] {
        let header = BatchHeader::decode(batch).expect("a batch");
        assert_eq!((header.attributes.codec, header.producer_epoch), (Codec::Lz4, 1));
        assert!(header.record_count < 7, "envelopes count towards the batch's size");
    }
    let mut batches = 0;
    setup.fake.on_consume(move |_, batch| {
        batches += 1;
        if batches == 3 { Err(Status::unavailable("cut")) } else { Ok(batch) }
    });
    assert_eq!(read(&mut setup.consumer(reading()).await).await, (numbers(0..100), None));
}

#[tokio::test]
async fn a_refused_batch_stops_the_producer_and_leaves_no_gap() {
    let setup = Setup::new(1).await;
    let mut requests = 0;
    setup.fake.on_produce(move |_, _| {
        requests += 1;
        let refusal = ErrorDetail::rejected(ErrorCode::BatchTooLarge, Stage::Admission, "refused");
        if requests == 2 { Action::Refuse(refusal) } else { Action::Serve }
    });
    let producer = setup.producer(ProducerOptions { batch_bytes: 1024, ..options() }).await;
    let sealed =
        producer.send(TOPIC, None, setup.sealed().remove(0)).await.expect_err("it has an envelope");
    assert_eq!(sealed.code(), ErrorCode::InvalidArgument);
    let all = producer.send_all(TOPIC, (0..100).map(|number| (None, record(number))).collect());
    let results = all.await.expect("queued").await;
    let written = results.iter().take_while(|result| result.is_ok()).count();
    assert!(written > 0 && written < 100 && results[written..].iter().all(Result::is_err));
    let later = async { producer.send(TOPIC, None, record("later")).await?.await };
    assert_eq!(later.await.expect_err("it has stopped").code(), ErrorCode::BatchTooLarge);

    let next = setup.producer(options()).await;
    next.send(TOPIC, None, record(written)).await.expect("queued").await.expect("acknowledged");
    assert_eq!(
        read(&mut setup.consumer(reading()).await).await,
        (numbers(0..written as u32 + 1), None)
    );
}

#[tokio::test]
async fn records_without_keys_are_sealed_for_their_partition_even_an_added_one() {
    let setup = Setup::new(2).await;
    let producer = setup.producer(ProducerOptions { batch_bytes: 1024, ..options() }).await;
    let spread = producer.send_all(TOPIC, (0..200).map(|number| (None, record(number))).collect());
    assert!(spread.await.expect("queued").await.iter().all(Result::is_ok));
    setup.fake.set(|state| state.logs.push(Default::default()));
    producer.send(TOPIC, Some(2), record(200)).await.expect("queued").await.expect("acknowledged");
    assert!(setup.fake.state().logs.iter().all(|log| log.end() > 0));
    let (values, error) = read(&mut setup.consumer(reading()).await).await;
    assert_eq!((values.len(), error), (201, None));
}

#[tokio::test]
async fn options_that_allow_gaps_are_refused_and_envelopes_count_as_memory() {
    let setup = Setup::new(1).await;
    let client = setup.fake.client().await;
    for wrong in [
        ProducerOptions { acks: Acks::Leader, ..options() },
        ProducerOptions { idempotent: false, ..options() },
    ] {
        let error = client.encrypting_producer(wrong, setup.encryption()).expect_err("refused");
        assert_eq!(error.code(), ErrorCode::InvalidArgument);
    }
    setup.fake.on_produce(|_, _| Action::Ignore);
    let (plain, encrypting) =
        (client.producer(options()).expect("valid"), setup.producer(options()).await);
    for producer in [&plain, &encrypting] {
        drop(producer.send(TOPIC, None, record(0)).await.expect("queued"));
    }
    assert_eq!(
        encrypting.bytes_in_flight() - plain.bytes_in_flight(),
        20 + "dlog-envelope".len() + 125
    );
}

#[tokio::test]
async fn a_consumer_ends_at_a_bad_record_and_stays_there() {
    let setup = Setup::new(1).await;
    let sealed = setup.sealed();
    setup.append(&[&sealed[..2], &sealed[3..6]].concat());
    setup.append(&sealed[6..]);
    let mut consumer = setup.consumer(reading()).await;
    let (values, error) = read(&mut consumer).await;
    let error = error.expect("a record is missing");
    assert_eq!(
        (values, error.code(), error.detail().name()),
        (numbers(0..2), ErrorCode::CorruptData, "unverified")
    );
    let unverified = error.unverified().expect("it says which");
    assert_eq!(
        (unverified.offset, &unverified.cause),
        (Offset(2), &Cause::Gap { number: 3, expected: 2 })
    );
    assert!(error.to_string().contains("offset 2 of partition 0 of t"), "{error}");
    assert!(error.hint().is_some_and(|hint| hint.contains("--allow-gaps")));
    assert_eq!(consumer.positions()[&0], Offset(2));

    let selective = setup.fake.client().await.with_selection(Selection::default().without_values());
    let consumer = selective.consumer(reading()).await.expect("the topic exists");
    let refused = consumer
        .decrypting(Decryption::with([setup.key]).expect("a key").any_producer())
        .expect_err("it gets no values");
    assert_eq!(refused.code(), ErrorCode::InvalidArgument);
}

#[tokio::test]
async fn only_a_reader_from_offset_0_needs_the_first_number() {
    let setup = Setup::new(1).await;
    setup.append(&setup.sealed()[1..]);
    let (values, error) = read(&mut setup.consumer(reading()).await).await;
    assert_eq!(
        (values.len(), error.expect("a gap").unverified().map(|it| it.cause.name())),
        (0, Some("gap"))
    );
    let middle = ConsumerOptions { from: Start::Offset(Offset(4)), ..reading() };
    assert_eq!(read(&mut setup.consumer(middle).await).await, (numbers(5..10), None));
    setup.fake.set(|state| state.log_start = 1);
    assert_eq!(read(&mut setup.consumer(reading()).await).await, (numbers(2..10), None));
}

#[tokio::test]
async fn a_reader_that_retention_overtakes_goes_on() {
    let setup = Setup::new(1).await;
    let sealed = setup.sealed();
    setup.append(&sealed[..1]);
    let mut consumer = setup
        .consumer(ConsumerOptions { follow: true, on_gap: OnGap::Earliest, ..reading() })
        .await;
    assert_eq!(text(consumer.next().await.expect("a record").expect("genuine").record.value), "0");
    // The reader's task doesn't run between these two lines.
    setup.append(&sealed[1..]);
    setup.fake.set(|state| state.log_start = 7);
    assert_eq!(text(consumer.next().await.expect("a record").expect("genuine").record.value), "7");
    assert_eq!(consumer.take_warnings().len(), 1);
}
