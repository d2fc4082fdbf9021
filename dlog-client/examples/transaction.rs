//! Writes a sale and its invoice to two topics in one transaction, so that readers get both or
//! neither.
//!
//! Run it with `cargo run --example transaction`. `DLOG_SERVER` selects another cluster than that
//! of `dlog dev`.

use dlog_client::{
    Client, ClientOptions, Error, NewTopic, Outcome, Record, TimestampMs, TransactionOptions,
};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Error> {
    let servers = std::env::var("DLOG_SERVER").unwrap_or_else(|_| "127.0.0.1:7411".to_owned());
    let result = sell(&servers, "apples").await;
    match result.as_ref().map_err(Error::outcome) {
        Ok(()) => println!("both records are committed"),
        Err(Outcome::Rejected) => {
            eprintln!("neither record is committed, so it is safe to try again")
        }
        Err(Outcome::Unknown) => eprintln!("either both records are committed, or neither"),
    }
    result
}

/// `servers` is a comma-separated list of `host:port`.
pub async fn sell(servers: &str, item: &str) -> Result<(), Error> {
    let client = Client::connect(ClientOptions::new(servers.split(','))).await?;
    for name in ["sales", "invoices"] {
        let topic = NewTopic { name: name.to_owned(), if_not_exists: true, ..NewTopic::default() };
        client.admin().create_topic(topic).await?;
    }
    // If the previous run died in a transaction, taking over its id aborts that transaction.
    let mut producer =
        client.transactional_producer("shop-1", TransactionOptions::default()).await?;

    // An early return drops the transaction, which aborts it.
    let mut transaction = producer.begin();
    transaction.send("sales", None, Record::new(TimestampMs::NONE, format!("sold {item}"))).await?;
    transaction
        .send("invoices", None, Record::new(TimestampMs::NONE, format!("invoice for {item}")))
        .await?;
    transaction.commit().await
}
