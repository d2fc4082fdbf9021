//! Reads the topic `orders` as the consumer group `billing`, with at-least-once delivery. Each run
//! continues at the offsets that the previous run committed.
//!
//! Run the example `produce` first, then `cargo run --example group`. `DLOG_SERVER` selects another
//! cluster than that of `dlog dev`.

use dlog_client::{Client, ClientOptions, ConsumerOptions, Error, ReadLevel};

/// After a crash, at most this many records are processed a second time.
const RECORDS_PER_COMMIT: usize = 40;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Error> {
    let servers = std::env::var("DLOG_SERVER").unwrap_or_else(|_| "127.0.0.1:7411".to_owned());
    println!("processed {} new orders", process_new_orders(&servers).await?);
    Ok(())
}

/// Returns the number of records processed. `servers` is a comma-separated list of `host:port`.
pub async fn process_new_orders(servers: &str) -> Result<usize, Error> {
    let client = Client::connect(ClientOptions::new(servers.split(','))).await?;
    // This read ends at the current end of the topic. A service would set `follow: true` instead.
    let options =
        ConsumerOptions { read: ReadLevel::Linearizable, ..ConsumerOptions::new("orders") };
    // Without `by_hand`, offsets are committed in the background once a second.
    let mut consumer = client.group_consumer("billing", options).await?.by_hand();

    let mut processed = 0;
    while let Some(order) = consumer.next().await {
        let order = order?;
        let value = order.record.value.unwrap_or_default();
        println!("{}/{}: {}", order.partition, order.offset, String::from_utf8_lossy(&value));
        processed += 1;
        // Commit after processing, so that a crash repeats records and never skips them.
        if processed % RECORDS_PER_COMMIT == 0 {
            consumer.commit().await?;
        }
    }
    consumer.mark_done();
    // This commits the rest and leaves the group, so that the next run can join at once.
    consumer.close().await?;
    Ok(processed)
}
