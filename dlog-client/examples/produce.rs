//! Writes 100 keyed records to the topic `orders`, and handles the result of each.
//!
//! Start `dlog dev`, then run `cargo run --example produce`. `DLOG_SERVER` selects another cluster.

use dlog_client::{
    Client, ClientOptions, Codec, Error, NewTopic, Outcome, ProducerOptions, Record, TimestampMs,
};

const TOPIC: &str = "orders";

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Error> {
    let servers = std::env::var("DLOG_SERVER").unwrap_or_else(|_| "127.0.0.1:7411".to_owned());
    println!("wrote {} orders", produce(&servers).await?);
    Ok(())
}

/// Returns the number of acknowledged records. `servers` is a comma-separated list of `host:port`.
pub async fn produce(servers: &str) -> Result<usize, Error> {
    let client = Client::connect(ClientOptions::new(servers.split(','))).await?;
    let topic = NewTopic {
        name: TOPIC.to_owned(),
        partitions: 3,
        if_not_exists: true,
        ..NewTopic::default()
    };
    client.admin().create_topic(topic).await?;
    let producer =
        client.producer(ProducerOptions { codec: Codec::Lz4, ..ProducerOptions::default() })?;

    // `send` only queues a record. Queueing all of them first lets the producer form batches.
    let mut deliveries = Vec::new();
    for number in 0..100 {
        // Records with the same key go to the same partition, and so stay in order.
        let key = format!("customer-{}", number % 7);
        let record = Record::new(TimestampMs::NONE, format!("order {number}")).with_key(key);
        deliveries.push(producer.send(TOPIC, None, record).await?);
    }

    // The producer has already retried until its timeout when it reports an error.
    let mut acknowledged = 0;
    for (number, delivery) in deliveries.into_iter().enumerate() {
        match delivery.await {
            Ok(_) => acknowledged += 1,
            Err(error) => match error.outcome() {
                Outcome::Rejected => {
                    eprintln!("order {number} was not written, and can be sent again: {error}")
                }
                Outcome::Unknown => eprintln!("order {number} may have been written: {error}"),
            },
        }
    }
    producer.close().await;
    Ok(acknowledged)
}
