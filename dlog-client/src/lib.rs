//! The client library of dlog: a producer, a consumer and an admin client. It runs on the caller's
//! tokio runtime.
//!
//! [`Client::connect`] needs the address of any one node and finds the others. A [`Producer`]
//! returns a future for each record, which resolves to the record's partition and offset. A
//! [`Consumer`] is a stream of records. [`Admin`] has all other operations. The library repeats a
//! request that may succeed later or on another node, until the request's deadline. An [`Error`]
//! says what failed, where, and whether the request may have been applied. A program may drop any
//! future at any time; the documentation of each method says what happens then.
//!
//! ```no_run
//! use dlog_client::{Client, ClientOptions, ConsumerOptions, Error, NewTopic, ProducerOptions, Record, TimestampMs};
//!
//! #[tokio::main(flavor = "current_thread")]
//! async fn main() -> Result<(), Error> {
//!     let client = Client::connect(ClientOptions::new(["127.0.0.1:7411"])).await?;
//!     let topic = NewTopic { name: "greetings".to_owned(), if_not_exists: true, ..NewTopic::default() };
//!     client.admin().create_topic(topic).await?;
//!
//!     let producer = client.producer(ProducerOptions::default())?;
//!     let record = Record::new(TimestampMs::NONE, "hello").with_key("ada");
//!     let at = producer.send("greetings", None, record).await?.await?;
//!     println!("partition {} offset {}", at.partition, at.offset);
//!     producer.close().await;
//!
//!     let mut consumer = client.consumer(ConsumerOptions::new("greetings")).await?;
//!     while let Some(found) = consumer.next().await {
//!         println!("{:?}", found?.record.value);
//!     }
//!     Ok(())
//! }
//! ```
//!
//! To continue where a previous run stopped, read with [`Client::group_consumer`]. For a cluster
//! with TLS and authentication, connect with [`Client::connect_with`] and a [`Login`]. To write
//! several records atomically, use [`Client::transactional_producer`]. The crate's `examples`
//! folder has a program for each, and the full guide begins in `GUIDE.md`. To hide values from the
//! cluster, see [`encryption`]. To divide a topic among the instances of a program, use
//! [`Client::shared_consumer`], and to handle many records at once, its [`Messages`]. For jobs that
//! any number of workers share, see [`queue`].

#![deny(missing_docs)]
// Users read these pages without private items.
#![deny(rustdoc::private_intra_doc_links)]

#[macro_use]
mod admin;
mod backoff;
mod batch_stream;
mod bookmark;
mod client;
mod clock;
mod connection;
mod consumed;
mod consumer;
mod cut;
mod cut_off;
mod deadline;
mod direct;
pub mod encryption;
mod error;
mod group;
pub mod histogram;
mod ids;
mod isolation;
mod login;
mod messages;
mod metadata;
mod offsets;
mod options;
pub mod partitioner;
mod producer;
pub mod queue;
#[doc(hidden)]
pub mod quota;
mod retry;
mod router;
mod security;
mod selection;
mod shared;
mod stream_permits;
pub mod table;
mod tokens;
mod turns;

/// The state machines of this crate, without sockets, tasks and clocks, so that the simulator runs
/// the same code. The module is hidden because it isn't part of the stable interface: it changes
/// with the library's internals.
#[doc(hidden)]
pub mod machines {
    pub use crate::consumer::position::Position;
    pub use crate::producer::queue::{
        Caller, Find, FoundLeader, NewId, Output, PartitionQueue, PartitionQueueOptions, Placed,
        QueuedRecords, Refused, Send,
    };
    pub use crate::retry::{Next, Retry, Tries};
    pub use crate::shared::member::{Change, Member, Sent};
    pub use crate::turns::{Choice, Turns};
}

#[doc(hidden)]
pub use admin::batches::{Batches, StoredBatches};
#[doc(hidden)]
pub use admin::copying::CopyTarget;
pub use admin::{Admin, NewTopic};
#[doc(hidden)]
pub use batch_stream::{BatchStream, CheckedBatches};
#[doc(hidden)]
pub use bookmark::Bookmark;
pub use bytes::Bytes;
pub use client::Client;
pub use consumer::{ConsumedRecord, Consumer, ConsumerOptions, End, OnGap, ReadLevel, Start};
pub use cut::Cut;
pub use dlog_core::filter::{Condition, Filter, FilterError, Selection, Test};
pub use dlog_core::unique_id::IdParts;
pub use dlog_core::{
    Codec, ErrorCode, ErrorReason, Header, Offset, Outcome, Record, Stage, TimestampMs, TopicId,
};
pub use dlog_protocol::token::{NotAToken, Token};
pub use dlog_protocol::{Acks, ClusterId, Isolation, v1};
pub use error::Error;
pub use group::GroupConsumer;
#[doc(hidden)]
pub use isolation::HeldBack;
pub use login::Login;
pub use messages::{Message, Messages};
pub use offsets::OffsetsQuery;
pub use options::ClientOptions;
pub use producer::transactional::{Sent, Transaction, TransactionOptions, TransactionalProducer};
pub use producer::{
    BatchResult, Delivered, Deliveries, Delivery, Producer, ProducerOptions, Undelivered,
};
#[doc(hidden)]
pub use router::Router;
pub use security::Security;
pub use shared::{Event, SharedConsumer, SharedOptions, TopicPartition};

/// Includes the guide, so that the documentation tests compile its code. In the repository the file
/// is a link to `docs/client.md`, which `cargo package` replaces with a copy.
#[cfg(doctest)]
#[doc = include_str!("../GUIDE.md")]
struct Guide;

/// The guide's page on producing.
#[cfg(doctest)]
#[doc = include_str!("../PRODUCING.md")]
struct Producing;

/// The guide's page on consuming.
#[cfg(doctest)]
#[doc = include_str!("../CONSUMING.md")]
struct Consuming;

/// Does the same for the README's example.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
