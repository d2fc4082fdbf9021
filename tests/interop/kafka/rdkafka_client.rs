//! The crate rdkafka, with the arguments and lines of JavaClient.java. scripts/fetch/kafka-rust.sh
//! builds it outside the workspace.

use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::message::{Header, Headers, OwnedHeaders};
use rdkafka::producer::{FutureProducer, FutureRecord};
use rdkafka::{ClientConfig, Message, Offset, TopicPartitionList};
use std::time::Duration;

type Done = Result<(), Box<dyn std::error::Error>>;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Done {
    let words: Vec<String> = std::env::args().skip(1).collect();
    let mut settings = ClientConfig::new();
    for (name, value) in words.iter().filter_map(|word| word.split_once('=')) {
        settings.set(name, value);
    }
    if words[0] == "write" {
        return write(&settings.create()?, &words[1]).await;
    }
    let consumer = settings.set("group.id", "unused").set("enable.auto.commit", "false").create()?;
    read(&consumer, &words[1], &words[2], words[3].parse()?)
}

async fn write(producer: &FutureProducer, topic: &str) -> Done {
    let mut sent = Vec::new();
    for line in std::io::stdin().lines() {
        let line = line?;
        let parts: Vec<&str> = line.split('\t').collect();
        let mut headers = OwnedHeaders::new();
        for (key, value) in parts[3..].iter().filter_map(|part| part.split_once('=')) {
            headers = headers.insert(Header { key, value: Some(value) });
        }
        let record = FutureRecord::to(topic).partition(0).key(parts[1]).payload(parts[2]).headers(headers);
        sent.push(producer.send_result(record.timestamp(parts[0].parse()?)).map_err(|(error, _)| error)?);
    }
    for delivery in sent {
        if let Err((error, _)) = delivery.await? {
            println!("{error}");
        }
    }
    Ok(())
}

fn read(consumer: &BaseConsumer, topic: &str, start: &str, count: u32) -> Done {
    let offset = match start {
        "earliest" => Offset::Beginning,
        "latest" => Offset::OffsetTail(count.into()),
        number => Offset::Offset(number.trim_start_matches('@').parse()?),
    };
    let mut place = TopicPartitionList::new();
    place.add_partition_offset(topic, 0, offset)?;
    if start.starts_with('@') {
        place = consumer.offsets_for_times(place, Duration::from_secs(60))?;
    }
    consumer.assign(&place)?;
    let text = |bytes: Option<&[u8]>| String::from_utf8_lossy(bytes.unwrap_or_default()).into_owned();
    for message in consumer.iter().take(count as usize) {
        let message = message?;
        print!("{}\t{}\t{}", message.offset(), text(message.key()), text(message.payload()));
        for header in message.headers().into_iter().flat_map(Headers::iter) {
            print!("\t{}={}", header.key, text(header.value));
        }
        println!();
    }
    Ok(())
}
