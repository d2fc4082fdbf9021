//! The load: writers, followers, readers of the tail, and topics that come and go, all through the
//! client library and none of them ever told of an error.

use dlog_client::partitioner::partition_for_key;
use dlog_client::{
    Client, ClientOptions, Codec, ConsumedRecord, ConsumerOptions, Delivered, Error, NewTopic,
    Outcome, ProducerOptions, ReadLevel, Record, Start, TimestampMs,
};
use dlog_cluster_tests::history::{History, Reading, Told, Value, Write};
use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

/// The topic under load.
pub const TOPIC: &str = "soak";
/// Its partitions.
pub const PARTITIONS: u32 = 4;
/// Those who name the partition of each record. One more writes records with keys.
const WRITERS: u32 = 3;
/// Between two records of one writer.
const PACE: Duration = Duration::from_millis(10);
/// What the producer of records with keys has in flight at most: a second's while a leader is
/// missing, then the writer waits.
const KEYED_ROOM: usize = 32 * 1024;
/// For one record, request or answer, retries included: longer than any restart takes.
const TIMEOUT: Duration = Duration::from_secs(60);
/// Between two looks of a follower whether the load has ended.
const LOOK: Duration = Duration::from_millis(200);
/// Between two reads of the tail by one reader, and two topics that come and go.
const PAUSE: Duration = Duration::from_millis(1500);
/// Records of each partition in a read of the tail.
const TAIL: u64 = 100;
/// Records in a topic that comes and goes.
const CHURN_RECORDS: u32 = 20;
/// Bytes of a record.
const RECORD_BYTES: usize = 200;

/// What the load knows, shared by its tasks and the test.
#[derive(Debug, Default)]
pub struct Load {
    servers: Vec<String>,
    /// Writers stop, then readers once they have everything.
    writers_stop: AtomicBool,
    readers_stop: AtomicBool,
    /// For each partition the offset after the greatest that anybody was told of.
    known: [AtomicU64; PARTITIONS as usize],
    history: Mutex<History>,
    errors: Mutex<Vec<String>>,
    /// Records acked.
    pub acked: AtomicUsize,
    /// Records that followers got.
    pub followed: AtomicUsize,
    /// Linearizable reads of the tail.
    pub linearizable: AtomicUsize,
    /// Other reads of the tail.
    pub committed: AtomicUsize,
    /// Topics that came and went.
    pub churned: AtomicUsize,
}

impl Load {
    /// A load on the cluster at these addresses.
    pub fn new(servers: &str) -> Load {
        Load { servers: servers.split(',').map(str::to_owned).collect(), ..Load::default() }
    }

    /// Lets the writers end after what they have under way.
    pub fn stop_writers(&self) {
        self.writers_stop.store(true, Ordering::Relaxed);
    }

    /// What went wrong so far.
    pub fn errors(&self) -> Vec<String> {
        self.errors.lock().expect("no holder panics").clone()
    }

    /// Everything noted, to be checked.
    pub fn take_history(&self) -> History {
        let mut history = std::mem::take(&mut *self.history.lock().expect("no holder panics"));
        history.writes.sort_by_key(|write| write.value);
        history
    }

    /// Bytes that the notes themselves take in this process.
    pub fn notes_bytes(&self) -> u64 {
        let writes =
            self.history.lock().expect("no holder panics").writes.capacity() * size_of::<Write>();
        let tails =
            self.linearizable.load(Ordering::Relaxed) + self.committed.load(Ordering::Relaxed);
        let read =
            self.followed.load(Ordering::Relaxed) + tails * PARTITIONS as usize * TAIL as usize;
        // A vector that grows by doubling has up to twice the room.
        (writes + read * 2 * size_of::<(u64, Value)>()) as u64
    }

    fn fail(&self, what: &str, error: impl std::fmt::Display) {
        let text = format!("{what}: {error}");
        eprintln!("soak: an error to the caller: {text}");
        self.errors.lock().expect("no holder panics").push(text);
    }

    fn learn(&self, partition: u32, offset: u64) {
        self.known[partition as usize].fetch_max(offset + 1, Ordering::Relaxed);
    }

    fn ends(&self) -> Vec<u64> {
        self.known.iter().map(|known| known.load(Ordering::Relaxed)).collect()
    }

    async fn client(&self) -> Result<Client, Error> {
        Client::connect(ClientOptions::new(self.servers.clone()).with_timeout(TIMEOUT)).await
    }
}

/// Runs the whole load until it was stopped and every follower has everything; then reads all of it
/// from each node. `rack` is that of one node.
///
/// Writers of records with keys, followers and linearizable readers share a client; all others
/// connect anew, again and again.
pub async fn run(load: &'static Load, nodes: Vec<String>, rack: &str) {
    let shared = match load.client().await {
        Ok(client) => client,
        Err(error) => return load.fail("connecting", error),
    };
    let mut writers: Vec<_> =
        (0..WRITERS).map(|writer| tokio::spawn(write(load, writer, None))).collect();
    writers.push(tokio::spawn(write(load, WRITERS, Some(shared.clone()))));

    let mut readers = vec![tokio::spawn(churn(load)), tokio::spawn(read_tails(load, None, None))];
    let all = || ConsumerOptions { follow: true, timeout: TIMEOUT, ..ConsumerOptions::new(TOPIC) };
    let near = ConsumerOptions {
        prefer_rack: Some(rack.to_owned()),
        rack_recheck: Duration::from_secs(1),
        ..all()
    };
    readers.push(tokio::spawn(follow(
        load,
        shared.clone(),
        "a follower of the leaders".into(),
        all(),
    )));
    readers.push(tokio::spawn(follow(
        load,
        shared.clone(),
        format!("a follower of rack {rack}"),
        near,
    )));
    for node in &nodes {
        let options = ConsumerOptions { node: Some(node.clone()), ..all() };
        readers.push(tokio::spawn(follow(
            load,
            shared.clone(),
            format!("a follower of {node}"),
            options,
        )));
    }
    for node in nodes.iter().cloned().map(Some).chain([None]) {
        readers.push(tokio::spawn(read_tails(load, Some(shared.clone()), node)));
    }

    for writer in writers {
        writer.await.expect("a writer doesn't panic");
    }
    load.readers_stop.store(true, Ordering::Relaxed);
    for reader in readers {
        reader.await.expect("a reader doesn't panic");
    }
    for node in nodes {
        let name = format!("the last read from {node}");
        let options =
            ConsumerOptions { node: Some(node), timeout: TIMEOUT, ..ConsumerOptions::new(TOPIC) };
        match read(load, &shared, options).await {
            Ok(notes) => notes.finish(load, &name),
            Err(error) => load.fail(&name, error),
        }
    }
}

/// Writes until the load ends. With a client of others: records with keys, with little room.
async fn write(load: &'static Load, writer: u32, shared: Option<Client>) {
    let name = format!("writer {writer}");
    if let Err(error) = try_write(load, writer, shared).await {
        load.fail(&name, error);
    }
}

async fn try_write(load: &'static Load, writer: u32, shared: Option<Client>) -> Result<(), Error> {
    let options = ProducerOptions { timeout: TIMEOUT, ..ProducerOptions::default() };
    let has_keys = shared.is_some();
    let (client, options) = match shared {
        None => (load.client().await?, options),
        Some(client) => {
            let (in_flight_bytes, batch_bytes) = (KEYED_ROOM, KEYED_ROOM / 8);
            (client, ProducerOptions { in_flight_bytes, batch_bytes, codec: Codec::Lz4, ..options })
        }
    };
    let producer = client.producer(options)?;
    let mut pace = tokio::time::interval(PACE);
    pace.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Skip);
    let mut under_way = tokio::task::JoinSet::new();
    for counter in 0.. {
        if load.writers_stop.load(Ordering::Relaxed) {
            break;
        }
        pace.tick().await;
        let value = Value { writer, counter };
        let key = has_keys.then(|| format!("key-{}", counter % 97));
        let partition = match &key {
            Some(key) => partition_for_key(key.as_bytes(), PARTITIONS),
            // Runs of one partition, so that batches follow each other closely.
            None => (counter / 8).wrapping_mul(7).wrapping_add(writer) % PARTITIONS,
        };
        let known = load.ends()[partition as usize].checked_sub(1);
        let write = Write { value, partition, known, told: Told::Unknown };
        let delivery = match key {
            Some(key) => producer.send(TOPIC, None, record(value).with_key(key)).await,
            None => producer.send(TOPIC, Some(partition), record(value)).await,
        };
        under_way.spawn(async move {
            let told = match delivery {
                Ok(delivery) => delivery.await,
                Err(error) => Err(error),
            };
            note(load, write, told);
        });
        while under_way.try_join_next().is_some() {}
    }
    producer.close().await;
    if producer.bytes_in_flight() != 0 {
        load.fail(
            "a closed producer",
            format!("{} bytes are in flight", producer.bytes_in_flight()),
        );
    }
    while under_way.join_next().await.is_some() {}
    Ok(())
}

fn record(value: Value) -> Record {
    Record::new(TimestampMs::NONE, format!("{:<RECORD_BYTES$}", value.text()))
}

fn note(load: &Load, mut write: Write, told: Result<Delivered, Error>) {
    write.told = match told {
        Ok(at) => {
            if at.partition != write.partition {
                load.fail(
                    "producing",
                    format!("{:?} went to partition {}", write.value, at.partition),
                );
            }
            load.learn(at.partition, at.offset.0);
            load.acked.fetch_add(1, Ordering::Relaxed);
            Told::Acked(at.offset.0)
        }
        Err(error) => {
            load.fail(&format!("producing {:?}", write.value), &error);
            if error.outcome() == Outcome::Rejected { Told::Rejected } else { Told::Unknown }
        }
    };
    load.history.lock().expect("no holder panics").writes.push(write);
}

/// What one reader got, by partition.
#[derive(Default)]
struct Notes(BTreeMap<u32, Vec<(u64, Value)>>);

impl Notes {
    fn add(&mut self, load: &Load, record: &ConsumedRecord) {
        let value = record.record.value.as_deref().and_then(Value::parse);
        let Some(value) = value else {
            return load.fail("reading", format!("a record that nobody wrote: {record:?}"));
        };
        load.learn(record.partition, record.offset.0);
        self.0.entry(record.partition).or_default().push((record.offset.0, value));
    }

    /// The first partition that doesn't reach its end, with where it ends here.
    fn short_of(&self, ends: &[u64]) -> Option<(u32, u64)> {
        let end = |partition| self.0.get(&partition)?.last().map(|(offset, _)| offset + 1);
        let here = (0..)
            .zip(ends)
            .map(|(partition, known)| (partition, end(partition).unwrap_or(0), known));
        here.into_iter()
            .find(|(_, end, known)| end < known)
            .map(|(partition, end, _)| (partition, end))
    }

    fn finish(self, load: &Load, reader: &str) {
        let reading =
            |(partition, records)| Reading { reader: reader.to_owned(), partition, records };
        load.history
            .lock()
            .expect("no holder panics")
            .readings
            .extend(self.0.into_iter().map(reading));
    }
}

/// Follows the whole topic until it has everything that was written.
async fn follow(load: &'static Load, client: Client, name: String, options: ConsumerOptions) {
    let mut consumer = match client.consumer(options).await {
        Ok(consumer) => consumer,
        Err(error) => return load.fail(&name, error),
    };
    let (mut notes, mut heard) = (Notes::default(), Instant::now());
    while !(load.readers_stop.load(Ordering::Relaxed) && notes.short_of(&load.ends()).is_none()) {
        // The wait is short so that the end of the load is seen; silence is counted from the last
        // record.
        match tokio::time::timeout(LOOK, consumer.next()).await {
            Ok(Some(Ok(record))) => {
                load.followed.fetch_add(1, Ordering::Relaxed);
                notes.add(load, &record);
                heard = Instant::now();
            }
            Ok(Some(Err(error))) => {
                load.fail(&name, error);
                break;
            }
            Ok(None) => {
                load.fail(&name, "the stream ended");
                break;
            }
            Err(_) if heard.elapsed() > TIMEOUT => {
                load.fail(&name, format!("nothing came for {TIMEOUT:?}"));
                break;
            }
            Err(_) => {}
        }
    }
    consumer.take_warnings().iter().for_each(|warning| load.fail(&name, warning));
    notes.finish(load, &name);
}

/// Reads the newest records again and again: each time all that was known before must be there.
/// Linearizably with a client of others, from a node or any; else from the leaders, each time with
/// a client of its own.
async fn read_tails(load: &'static Load, shared: Option<Client>, node: Option<String>) {
    let (level, count) = match shared {
        Some(_) => (ReadLevel::Linearizable, &load.linearizable),
        None => (ReadLevel::Committed, &load.committed),
    };
    let name = format!("a {level:?} reader of {}", node.as_deref().unwrap_or("any"));
    while !load.readers_stop.load(Ordering::Relaxed) {
        let known = load.ends();
        let (node, options) = (node.clone(), ConsumerOptions::new(TOPIC));
        let options = ConsumerOptions {
            from: Start::Last(TAIL),
            node,
            read: level,
            timeout: TIMEOUT,
            ..options
        };
        let found = match &shared {
            Some(client) => read(load, client, options).await,
            None => match load.client().await {
                Ok(client) => read(load, &client, options).await,
                Err(error) => Err(error),
            },
        };
        match found {
            Ok(notes) => {
                if let Some((partition, end)) = notes.short_of(&known) {
                    load.fail(
                        &name,
                        format!("partition {partition} ended at {end}; known before: {known:?}"),
                    );
                }
                notes.finish(load, &name);
            }
            Err(error) => load.fail(&name, error),
        }
        count.fetch_add(1, Ordering::Relaxed);
        tokio::time::sleep(PAUSE).await;
    }
}

async fn read(load: &Load, client: &Client, options: ConsumerOptions) -> Result<Notes, Error> {
    let mut notes = Notes::default();
    let mut consumer = client.consumer(options).await?;
    while let Some(record) = consumer.next().await {
        notes.add(load, &record?);
    }
    Ok(notes)
}

/// Topics that come, take records, give them back and go.
async fn churn(load: &'static Load) {
    for count in 0.. {
        if load.readers_stop.load(Ordering::Relaxed) {
            return;
        }
        let name = format!("churn-{count}");
        if let Err(error) = come_and_go(load, &name).await {
            load.fail(&name, error);
        }
        load.churned.fetch_add(1, Ordering::Relaxed);
        tokio::time::sleep(PAUSE).await;
    }
}
async fn come_and_go(load: &Load, name: &str) -> Result<(), Error> {
    let client = load.client().await?;
    let topic = NewTopic {
        name: name.to_owned(),
        partitions: 2,
        if_not_exists: true,
        ..NewTopic::default()
    };
    client.admin().create_topic(topic).await?;
    let producer =
        client.producer(ProducerOptions { timeout: TIMEOUT, ..ProducerOptions::default() })?;
    let mut written = Vec::new();
    for counter in 0..CHURN_RECORDS {
        let value = Value { writer: 0, counter };
        let delivery = producer.send(name, Some(counter % 2), record(value)).await?;
        let at = delivery.await?;
        written.push((at.partition, at.offset.0, value));
    }
    let mut read = Vec::new();
    let options = ConsumerOptions { timeout: TIMEOUT, ..ConsumerOptions::new(name) };
    let mut consumer = client.consumer(options).await?;
    while let Some(record) = consumer.next().await {
        let record = record?;
        let value = record.record.value.as_deref().and_then(Value::parse);
        read.extend(value.map(|value| (record.partition, record.offset.0, value)));
    }
    written.sort_unstable();
    read.sort_unstable();
    if written != read {
        load.fail(name, format!("written: {written:?}; read: {read:?}"));
    }
    client.admin().delete_topic(name, false).await.map(drop)
}
