//! Connects with TLS and a user's login file, and writes one record to the topic `orders`.
//!
//! It needs a cluster with certificates. An administrator creates the topic and the user, and the
//! second command writes the file `shop.login`:
//!
//! ```text
//! dlog topic create orders
//! dlog user create shop --write orders
//! cargo run --example tls -- shop.login
//! ```

use dlog_client::{
    Client, ClientOptions, Delivered, Error, Login, ProducerOptions, Record, TimestampMs,
};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let login_file = std::env::args().nth(1).ok_or("usage: tls LOGIN_FILE")?;
    let written = write_one(&login_file).await?;
    println!("wrote offset {} of partition {}", written.offset, written.partition);
    Ok(())
}

/// Fails with the code `unauthenticated` if the cluster refuses the login, and with
/// `permission_denied` if the user may not write to the topic.
pub async fn write_one(login_file: &str) -> Result<Delivered, Error> {
    // The file holds the nodes' addresses, the certificate of the cluster's CA and the user's
    // token. If a secret store holds these instead, use `Login::parse` or `Login::new`.
    let login = Login::read(login_file)?;
    let client = Client::connect_with(ClientOptions::new(login.servers()), login).await?;

    let producer = client.producer(ProducerOptions::default())?;
    let record = Record::new(TimestampMs::NONE, "an order sent over TLS");
    let written = producer.send("orders", None, record).await?.await;
    producer.close().await;
    written
}
