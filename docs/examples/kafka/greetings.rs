//! Writes three records and reads them as a member of a consumer group: `cargo run [HOST:PORT]`,
//! after `cargo add rdkafka` and `cargo add tokio --features macros,rt`.

use rdkafka::config::ClientConfig;
use rdkafka::consumer::{CommitMode, Consumer, StreamConsumer};
use rdkafka::message::Message;
use rdkafka::producer::{FutureProducer, FutureRecord};
use std::borrow::Cow;
use std::error::Error;
use std::time::Duration;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let server = std::env::args().nth(1).unwrap_or("127.0.0.1:7411".to_owned());

    let producer: FutureProducer = ClientConfig::new().set("bootstrap.servers", &server).create()?;
    for text in ["good morning", "good day", "good night"] {
        let record = FutureRecord::to("greetings").key("ada").payload(text);
        producer.send(record, Duration::from_secs(30)).await.map_err(|(error, _)| error)?;
    }

    // With automatic commits, a consumer that is dropped also commits what it has fetched and
    // nobody has seen.
    let consumer: StreamConsumer = ClientConfig::new()
        .set("bootstrap.servers", &server)
        .set("group.id", "readers")
        .set("auto.offset.reset", "earliest")
        .set("enable.auto.commit", "false")
        .create()?;
    consumer.subscribe(&["greetings"])?;
    for _ in 0..3 {
        let message = consumer.recv().await?;
        println!("{}: {}", text(message.key()), text(message.payload()));
    }
    consumer.commit_consumer_state(CommitMode::Sync)?;
    Ok(())
}

fn text(bytes: Option<&[u8]>) -> Cow<'_, str> {
    String::from_utf8_lossy(bytes.unwrap_or_default())
}
