//! Encryption in the Rust client, where it needs a real node: transactions and groups.

use crate::wire;
use dlog_client::encryption::{Decryption, Encryption, PrivateKey};
use dlog_client::{Client, ClientOptions, ConsumerOptions, Error, Isolation, ProducerOptions};
use dlog_client::{Record, TimestampMs, TransactionOptions};
use dlog_cluster_tests::{Cluster, Turn, wait};
use dlog_core::filter::Filter;
use std::collections::BTreeSet;

fn record(value: &str) -> Record {
    Record::new(TimestampMs::NONE, value.to_owned())
}

fn text(record: Record) -> String {
    String::from_utf8_lossy(&record.value.unwrap_or_default()).into_owned()
}

async fn read(client: &Client, decryption: Decryption) -> Result<String, Error> {
    let mut consumer = client.consumer(ConsumerOptions::new("t")).await?.decrypting(decryption)?;
    let mut values = Vec::new();
    while let Some(found) = consumer.next().await {
        values.push(text(found?.record));
    }
    Ok(values.join(" "))
}

async fn transactions(client: &Client, key: &PrivateKey) -> Result<(), Error> {
    let encryption = Encryption::to([key.public()])?.signed_with(key.clone());
    let mut producer = client
        .transactional_producer("w", TransactionOptions::default().with_encryption(encryption))
        .await?;
    for value in ["a", "b", "aborted", "c", "dropped", "forgotten", "d", "e"] {
        let mut transaction = producer.begin();
        transaction.send("t", None, record(value)).await?.await?;
        match value {
            "aborted" => transaction.abort().await?,
            "dropped" => drop(transaction),
            "forgotten" => std::mem::forget(transaction),
            _ => transaction.commit().await?,
        }
    }
    let decryption = Decryption::with([key.clone()])?.trust([key.public()]);
    assert_eq!(read(client, decryption.clone()).await?, "a b c d e");
    let uncommitted = client.clone().with_isolation(Isolation::Uncommitted);
    assert_eq!(read(&uncommitted, decryption).await?, "a b aborted c dropped forgotten d e");

    let (mut sealed, mut envelopes) =
        (client.consumer(ConsumerOptions::new("t")).await?, BTreeSet::new());
    while let Some(found) = sealed.next().await {
        envelopes.insert(found?.record.headers.remove(0).value);
    }
    assert_eq!(
        envelopes.len(),
        3,
        "a data key outlasts a commit, so that a missing transaction is noticed"
    );
    Ok(())
}

/// What one run of a group gets: values, and the cause that ends it.
async fn run_group(client: &Client, group: &str, decryption: Decryption) -> Result<String, Error> {
    let mut consumer =
        client.group_consumer(group, ConsumerOptions::new("t")).await?.decrypting(decryption)?;
    let mut told = Vec::new();
    while let Some(found) = consumer.next().await {
        told.push(match found {
            Ok(found) => text(found.record),
            Err(error) => error.unverified().ok_or(error.clone())?.cause.name().to_owned(),
        });
    }
    consumer.close().await?;
    Ok(told.join(" "))
}

async fn groups(client: &Client, key: &PrivateKey) -> Result<(), Error> {
    let plain = client.producer(ProducerOptions::default())?;
    let encrypting =
        client.encrypting_producer(ProducerOptions::default(), Encryption::to([key.public()])?)?;
    for (producer, value) in [(&encrypting, "f"), (&plain, "x"), (&encrypting, "g"), (&plain, "y")]
    {
        producer.send("t", None, record(value)).await?.await?;
    }
    let strict = Decryption::with([key.clone()])?.any_producer();
    assert_eq!(run_group(client, "all", strict.clone()).await?, "a b c d e f plain");
    assert_eq!(
        run_group(client, "all", strict.clone()).await?,
        "plain",
        "it has not committed past the record"
    );
    assert_eq!(run_group(client, "all", strict.clone().skip_unverified(|_| {})).await?, "g");
    assert_eq!(
        run_group(client, "all", strict.clone()).await?,
        "",
        "it has committed past what it skipped"
    );

    let only_b = strict.clone().filter(Filter::parse(["value*=b"]).expect("a condition"));
    assert_eq!(run_group(client, "some", only_b).await?, "b plain");
    assert_eq!(
        run_group(client, "some", strict).await?,
        "plain",
        "it has committed past what didn't match"
    );
    Ok(())
}

#[test]
fn aborts_leave_no_gap_and_groups_stop_at_a_bad_record() {
    let turn = Turn::take("sealed-library");
    let cluster = Cluster::start(&turn, 1);
    cluster.create_topic("t", 1, &[]);
    let all = async {
        let client = Client::connect(
            ClientOptions::new(cluster.servers().split(',')).with_timeout(wait::LONG),
        )
        .await?;
        let key = PrivateKey::generate()?;
        transactions(&client, &key).await?;
        groups(&client, &key).await
    };
    wire::run(all).expect("no request fails");
    cluster.finish();
}
