//! The loads by Kafka's clients that two systems are compared under, and their goals against Kafka.

use crate::report::Target::{self, AtLeast, AtMost};

/// The program that makes a load.
#[derive(Clone, Copy, PartialEq)]
pub enum Client {
    /// librdkafka, with this many records in flight for each producer.
    Producers { count: u32, window: u32 },
    /// One record at a time by librdkafka, while the leader is killed.
    Failover,
    /// librdkafka reads what a bulk load has written.
    Consumer,
    /// Kafka's `kafka-producer-perf-test`.
    JavaProducer,
    /// Kafka's `kafka-consumer-perf-test` reads what a bulk load has written.
    JavaConsumer,
}

impl Client {
    pub fn reads(self) -> bool {
        matches!(self, Client::Consumer | Client::JavaConsumer)
    }
}

#[derive(Clone, Copy)]
pub struct Load {
    pub name: &'static str,
    pub label: &'static str,
    pub client: Client,
    pub partitions: i32,
    /// The partitions of a second topic, which nothing uses.
    pub idle_partitions: i32,
    /// The client's settings. Each system tries all lines, and is measured with its best.
    pub settings: &'static [&'static str],
    /// The field of the client's output that counts, and its unit.
    pub figure: (&'static str, &'static str),
    pub goal: Target,
}

impl Load {
    pub fn is_rate(&self) -> bool {
        self.figure.1.ends_with("/s")
    }
}

const ONE: Load = Load {
    name: "one",
    label: "One record at a time, p50",
    client: Client::Producers { count: 1, window: 1 },
    partitions: 1,
    idle_partitions: 0,
    settings: &["linger.ms=0"],
    figure: ("p50_ms", "ms"),
    goal: AtMost(0.4),
};

const PRODUCERS: Load = Load {
    name: "producers",
    label: "32 producers, each awaiting its ack",
    client: Client::Producers { count: 32, window: 1 },
    partitions: 6,
    figure: ("records_per_s", "records/s"),
    goal: AtLeast(3.0),
    ..ONE
};

const IN_FLIGHT: Load = Load {
    name: "flight",
    label: "256 records in flight",
    client: Client::Producers { count: 1, window: 256 },
    partitions: 1,
    settings: &[
        "linger.ms=0 enable.idempotence=true",
        "linger.ms=5 batch.num.messages=256",
        "linger.ms=5 batch.num.messages=64",
    ],
    goal: AtLeast(2.0),
    ..PRODUCERS
};

/// Each record goes to a random partition.
pub const TO_ALL_PARTITIONS: &str = "linger.ms=20 sticky.partitioning.linger.ms=0";

pub const BULK: Load = Load {
    name: "bulk",
    label: "Bulk, 6 partitions",
    client: Client::Producers { count: 1, window: 16_384 },
    settings: &["linger.ms=5", TO_ALL_PARTITIONS],
    goal: AtLeast(2.0),
    ..PRODUCERS
};

const READING: Load = Load {
    name: "reading",
    label: "Reading",
    client: Client::Consumer,
    settings: &["max.partition.fetch.bytes=1048576", "max.partition.fetch.bytes=4194304"],
    figure: ("mb_per_s", "MB/s"),
    goal: AtLeast(1.2),
    ..BULK
};

pub const STEADY: &[Load] = &[
    ONE,
    Load {
        name: "idle",
        label: "The same beside 200 idle partitions",
        idle_partitions: 200,
        goal: AtMost(0.25),
        ..ONE
    },
    PRODUCERS,
    IN_FLIGHT,
    Load {
        name: "partitions",
        label: "Bulk, 200 partitions",
        partitions: 200,
        goal: AtLeast(1.5),
        ..BULK
    },
    BULK,
];

/// These also run against a Kafka that syncs.
pub const SYNCED: &[Load] = &[ONE, PRODUCERS, BULK];

/// A reader is done with a topic within seconds, which is too short for the published rates.
pub const CACHED_READS: &[Load] = &[READING];

/// It comes last, because a restarted JVM is cold.
pub const FAILOVER: Load = Load {
    name: "failover",
    label: "Pause after kill -9 of the leader",
    client: Client::Failover,
    settings: &["linger.ms=0 enable.idempotence=true"],
    figure: ("longest_pause_s", "s"),
    goal: Target::None,
    ..ONE
};

pub const SLOW_SYNCS: Load =
    Load { name: "slow-one", label: "One at a time, syncs 2 ms slower", goal: Target::None, ..ONE };

pub const JAVA: &[Load] = &[
    Load {
        name: "java-bulk",
        client: Client::JavaProducer,
        settings: &["batch.size=16384", "batch.size=524288 linger.ms=20"],
        goal: Target::None,
        ..BULK
    },
    Load {
        name: "java-reading",
        client: Client::JavaConsumer,
        settings: &["max.poll.records=5000"],
        goal: Target::None,
        ..READING
    },
];

/// What warms Kafka up, and for how many milliseconds in each pass. A JVM compiles the code that is
/// called often, so small requests get most of the time.
pub const WARM_UP: [(Load, u64); 5] =
    [(ONE, 12_000), (PRODUCERS, 15_000), (IN_FLIGHT, 3000), (BULK, 2000), (READING, 2000)];
