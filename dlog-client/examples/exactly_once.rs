//! Copies each record of the topic `orders` to `copies` exactly once, however many instances run or
//! die.
//!
//! Create both topics, and run `cargo run --example exactly_once NAME` with another name for each
//! instance. `DLOG_SERVER` selects another cluster than that of `dlog dev`.

use dlog_client::{
    Client, ClientOptions, Error, ErrorCode, Event, SharedOptions, TransactionOptions,
};
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Error> {
    let servers = std::env::var("DLOG_SERVER").unwrap_or_else(|_| "127.0.0.1:7411".to_owned());
    copy(&servers, &std::env::args().nth(1).unwrap_or_else(|| "copier-1".to_owned())).await
}

/// After an error, it is safe to start again.
pub async fn copy(servers: &str, name: &str) -> Result<(), Error> {
    let client = Client::connect(ClientOptions::new(servers.split(','))).await?;
    // This aborts the transaction in which the last instance of this name has died.
    let mut producer = client.transactional_producer(name, TransactionOptions::default()).await?;
    let mut options = SharedOptions::new(["orders"]);
    options.transactional = true;
    let mut consumer = client.shared_consumer("copiers", options).await?;
    loop {
        let mut transaction = producer.begin();
        let end = Instant::now() + Duration::from_millis(100);
        while Instant::now() < end
            && let Ok(Some(event)) = timeout_at(end, consumer.next()).await
        {
            // Any other event ends the transaction, since partitions may be waiting to move.
            let Event::Record { record, .. } = event? else { break };
            transaction.send("copies", None, record.record).await?;
        }
        match consumer.commit_in(transaction).await {
            // The consumer has gone back to the committed offsets.
            Err(error) if error.is_retryable() || error.code() == ErrorCode::GroupInUse => {
                eprintln!("{error}")
            }
            committed => committed?,
        }
    }
}
