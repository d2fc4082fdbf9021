//! The Rust examples in the manual of 0.9.0, as they stood there. Programs that follow that manual
//! must keep compiling, so nothing here is ever edited to suit the library.

#![expect(dead_code, reason = "the examples are only compiled")]

mod readme {
    use dlog_client::{Client, ClientOptions, ConsumerOptions, Error, NewTopic};
    use dlog_client::{ProducerOptions, Record, TimestampMs};

    #[tokio::main(flavor = "current_thread")]
    async fn main() -> Result<(), Error> {
        let client = Client::connect(ClientOptions::new(["127.0.0.1:7411"])).await?;
        let topic =
            NewTopic { name: "greetings".into(), if_not_exists: true, ..NewTopic::default() };
        client.admin().create_topic(topic).await?;

        // The first await queues the record, and the second waits for its acknowledgement.
        let producer = client.producer(ProducerOptions::default())?;
        let record = Record::new(TimestampMs::NONE, "hello");
        let written = producer.send("greetings", None, record).await?.await?;
        println!("wrote offset {}", written.offset);

        let mut consumer = client.consumer(ConsumerOptions::new("greetings")).await?;
        while let Some(consumed) = consumer.next().await {
            let value = consumed?.record.value.unwrap_or_default();
            println!("read {}", String::from_utf8_lossy(&value));
        }
        Ok(())
    }
}

mod producer_and_worker {
    use dlog_client::{Client, Error, Message, ProducerOptions, SharedOptions};
    use futures_util::TryStreamExt;

    async fn bill(order: Message) -> Result<(), Error> {
        println!("{}/{}: {:?}", order.partition(), order.offset(), order.value());
        order.done();
        Ok(())
    }

    async fn run() -> Result<(), Error> {
        let client = Client::from_login("shop.login").await?;
        let producer = client.producer(ProducerOptions::default())?;
        producer.write("orders", "3 apples").await?;

        let orders = client.shared_consumer("billing", SharedOptions::new(["orders"])).await?;
        orders.messages().try_for_each_concurrent(16, bill).await
    }
}

mod connect {
    use dlog_client::{Client, ClientOptions, Error};
    use std::time::Duration;

    async fn connect() -> Result<Client, Error> {
        let servers = ["10.0.0.1:7411", "10.0.0.2:7411"];
        Client::connect(ClientOptions::new(servers).with_timeout(Duration::from_secs(30))).await
    }
}

mod login {
    use dlog_client::{Client, ClientOptions, Error, Login};

    async fn connect_securely(options: ClientOptions) -> Result<Client, Error> {
        Client::connect_with(options, Login::read("shop.login")?).await
    }
}

mod create_topic {
    use dlog_client::{Client, Error, NewTopic};

    async fn create_topic(client: &Client) -> Result<(), Error> {
        let topic = NewTopic {
            name: "orders".to_owned(),
            partitions: 6,
            replicas: 3,
            config: [("retention.ms".to_owned(), "7d".to_owned())].into(),
            if_not_exists: true,
            ..NewTopic::default()
        };
        let response = client.admin().create_topic(topic).await?;
        println!("newly created: {}", response.created);
        Ok(())
    }
}

mod encrypt {
    use dlog_client::encryption::{Decryption, Encryption, PrivateKey, PublicKey};
    use dlog_client::{Client, ConsumerOptions, Error, ProducerOptions, Record, TimestampMs};

    async fn write(client: &Client, billing: PublicKey) -> Result<(), Error> {
        let encryption = Encryption::to([billing])?.signed_with(PrivateKey::read("shop.key")?);
        let producer = client.encrypting_producer(ProducerOptions::default(), encryption)?;
        producer.send("orders", None, Record::new(TimestampMs::NONE, "3 apples")).await?.await?;
        Ok(())
    }

    async fn read(client: &Client, shop: PublicKey) -> Result<(), Error> {
        let decryption = Decryption::with([PrivateKey::read("billing.key")?])?.trust([shop]);
        let mut consumer =
            client.consumer(ConsumerOptions::new("orders")).await?.decrypting(decryption)?;
        while let Some(found) = consumer.next().await {
            println!("{:?}", found?.record.value);
        }
        Ok(())
    }
}

mod errors {
    use dlog_client::{Delivered, Error, ErrorCode, Outcome, Producer, Record};

    enum WriteResult {
        Written(Delivered),
        NotWritten(Error),
        MaybeWritten(Error),
    }

    async fn write(producer: &Producer, record: Record) -> WriteResult {
        let result = match producer.send("orders", None, record).await {
            Ok(delivery) => delivery.await,
            Err(error) => Err(error),
        };
        match result {
            Ok(delivered) => WriteResult::Written(delivered),
            Err(error) if error.outcome() == Outcome::Unknown => WriteResult::MaybeWritten(error),
            Err(error) => {
                if error.code() == ErrorCode::Timeout {
                    eprintln!("{error}; {}", error.hint().unwrap_or("try again later"));
                }
                WriteResult::NotWritten(error)
            }
        }
    }
}

mod produce {
    use dlog_client::{Acks, Client, Codec, Delivery, Error, ProducerOptions, Record, TimestampMs};

    async fn produce(client: &Client) -> Result<(), Error> {
        let producer = client.producer(ProducerOptions {
            acks: Acks::Quorum,
            codec: Codec::Zstd,
            in_flight_bytes: 8 << 20,
            ..ProducerOptions::default()
        })?;
        let mut deliveries: Vec<Delivery> = Vec::new();
        for (customer, order) in [("ada", "3 apples"), ("grace", "1 pear"), ("ada", "2 plums")] {
            let record = Record::new(TimestampMs::NONE, order).with_key(customer);
            deliveries.push(producer.send("orders", None, record).await?);
        }
        for delivery in deliveries {
            let at = delivery.await?;
            println!("partition {} offset {}", at.partition, at.offset);
        }
        producer.close().await;
        Ok(())
    }
}

mod send_all {
    use dlog_client::{Error, Producer, Record, TimestampMs};

    async fn produce_lines(producer: &Producer, lines: Vec<String>) -> Result<usize, Error> {
        let records = lines.into_iter().map(|line| (None, Record::new(TimestampMs::NONE, line)));
        let results = producer.send_all("lines", records.collect()).await?.await;
        Ok(results.iter().filter(|result| result.is_ok()).count())
    }
}

mod shared_consumer {
    use dlog_client::{Client, Error, Event, SharedOptions};

    async fn bill(client: &Client) -> Result<(), Error> {
        let options = SharedOptions::new(["orders", "refunds"]);
        let mut consumer = client.shared_consumer("billing", options).await?;
        while let Some(event) = consumer.next().await {
            match event? {
                Event::Record { topic, record } => println!("{topic}: {:?}", record.record.value),
                Event::Revoked(partitions) => println!("finishing {partitions:?}"),
                _ => {}
            }
        }
        consumer.close().await
    }
}

mod group_consumer {
    use dlog_client::{Client, ConsumerOptions, Error};

    async fn bill(client: &Client) -> Result<(), Error> {
        let options = ConsumerOptions { follow: true, ..ConsumerOptions::new("orders") };
        let mut consumer = client.group_consumer("billing", options).await?;
        while let Some(found) = consumer.next().await {
            println!("{:?}", found?.record.value);
        }
        consumer.close().await
    }
}

mod range {
    use dlog_client::{Client, ConsumerOptions, End, Error, Start, TimestampMs};

    async fn read_a_day(client: &Client, midnight: TimestampMs) -> Result<u64, Error> {
        let mut consumer = client
            .consumer(ConsumerOptions {
                from: Start::Time(midnight),
                to: Some(End::Time(TimestampMs(midnight.0 + 24 * 3600 * 1000))),
                ..ConsumerOptions::new("orders")
            })
            .await?;
        let mut count = 0;
        while let Some(found) = consumer.next().await {
            let found = found?;
            println!("{}/{}: {:?}", found.partition, found.offset, found.record.value);
            count += 1;
        }
        Ok(count)
    }
}

mod own_offsets {
    use dlog_client::{Client, Consumer, ConsumerOptions, Error, Offset, OnGap, Start};

    async fn resume(client: &Client, partition: u32, next: u64) -> Result<Consumer, Error> {
        client
            .consumer(ConsumerOptions {
                partitions: vec![partition],
                from: Start::Offset(Offset(next)),
                follow: true,
                on_gap: OnGap::Earliest,
                ..ConsumerOptions::new("orders")
            })
            .await
    }
}

mod filter {
    use dlog_client::{Client, ConsumerOptions, Filter, Selection};

    async fn late_flights(client: &Client) -> Result<(), Box<dyn std::error::Error>> {
        let late = Selection::new(Filter::parse(["/origin=JFK", "/delay>60"])?);
        let options = ConsumerOptions { follow: true, ..ConsumerOptions::new("flights") };
        let mut consumer =
            client.clone().with_selection(late).group_consumer("alerts", options).await?;
        while let Some(found) = consumer.next().await {
            println!("{:?}", found?.record.value);
        }
        Ok(())
    }
}

mod transaction {
    use dlog_client::{Client, Error, Record, TransactionOptions};

    async fn sell(client: &Client, sale: Record, invoice: Record) -> Result<(), Error> {
        let mut producer =
            client.transactional_producer("shop-1", TransactionOptions::default()).await?;
        let mut transaction = producer.begin();
        transaction.send("sales", None, sale).await?;
        transaction.send("invoices", None, invoice).await?;
        transaction.commit().await?;
        Ok(())
    }
}
