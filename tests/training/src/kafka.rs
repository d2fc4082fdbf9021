//! Loads over Kafka's protocol, in the versions and shapes that today's clients send.

mod batches;
mod brokers;
mod consumer;
mod producer;
mod progress;
mod share_consumer;

use crate::Training;
use batches::Values;
use brokers::{Brokers, Refused};
use bytes::Bytes;
use dlog_cluster_tests::socket::Login;
use dlog_core::Codec;
use producer::Shape;
use progress::Progress;
use std::time::Duration;

const TOPIC: &str = "events";

/// Many producers with a record or two each: the cost of a request counts.
const SINGLE: Shape = Shape {
    partitions: 20,
    producers: 8,
    batches_per_request: 1,
    records_max: 2,
    values: Values::Random(300),
    codec: Codec::None,
    pause: Duration::from_millis(2),
};
/// Keyed records on many partitions: the cost of a batch counts.
const SPREAD: Shape = Shape {
    partitions: 60,
    producers: 2,
    batches_per_request: 12,
    pause: Duration::from_millis(4),
    ..SINGLE
};
const COMPRESSED: Shape = Shape {
    partitions: 24,
    batches_per_request: 6,
    records_max: 40,
    values: Values::Flights,
    codec: Codec::Lz4,
    ..SPREAD
};
/// Full batches of Java's default size.
const FULL: Shape = Shape {
    partitions: 12,
    producers: 1,
    batches_per_request: 4,
    records_max: 30,
    values: Values::Random(700),
    pause: Duration::from_millis(1),
    ..SINGLE
};
/// Batches that are large enough to skip the journal.
const LARGE: Shape = Shape {
    partitions: 3,
    batches_per_request: 1,
    records_max: 450,
    values: Values::Random(2000),
    pause: Duration::from_millis(10),
    ..FULL
};

pub fn pipelines(training: &mut Training) {
    let login = new_login(training);
    for shape in [SINGLE, SPREAD, COMPRESSED, FULL, LARGE] {
        pipeline(training, login.as_ref(), shape, producer::produce, consumer::consume);
    }
}

pub fn codecs(training: &mut Training) {
    for codec in [Codec::Zstd, Codec::Gzip, Codec::Snappy] {
        let shape = Shape { codec, ..COMPRESSED };
        pipeline(training, None, shape, producer::produce, consumer::consume);
    }
}

pub fn transactions(training: &mut Training) {
    pipeline(training, None, SINGLE, producer::produce_in_transactions, consumer::consume);
}

pub fn share_groups(training: &mut Training) {
    pipeline(training, None, COMPRESSED, producer::produce, share_consumer::consume);
}

/// A user with a token, if the cluster has logins.
fn new_login(training: &Training) -> Option<Login> {
    training.cluster.login.as_ref()?;
    let line = "user create shop --read * --write * --group * --save -";
    let created = training.cluster.dlog(line.split(' ')).ok();
    Some(Login::parse(created.text()).expect("a login file"))
}

/// A client that works until the load is done, or until a request is refused.
type Producer = fn(&mut Brokers, &Shape, &[Bytes], &Progress) -> Result<(), Refused>;
/// The same for a client that reads from the node with this index.
type Consumer = fn(&mut Brokers, usize, &Progress) -> Result<(), Refused>;

/// Runs the shape's producers, and a consumer for each node.
fn pipeline(
    training: &Training,
    login: Option<&Login>,
    shape: Shape,
    produce: Producer,
    consume: Consumer,
) {
    let batches = batches::build(&shape, &training.flights);
    let connect = || Brokers::connect(&training.cluster, login, TOPIC);
    training.on_topic(TOPIC, shape.partitions, || {
        let progress = &Progress::new(training.time);
        std::thread::scope(|scope| {
            for _ in 0..shape.producers {
                scope
                    .spawn(|| progress.run(|| produce(&mut connect(), &shape, &batches, progress)));
            }
            for node in 0..training.cluster.nodes.len() {
                scope.spawn(move || progress.run(|| consume(&mut connect(), node, progress)));
            }
        });
    });
}
