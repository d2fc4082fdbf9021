//! What the cluster must hold.

use dlog_client::encryption::{ENVELOPE_HEADER, SEAL_HEADER};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// A record and its place. Bytes that the model can't know are [`unknown`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row {
    pub partition: u32,
    pub offset: u64,
    pub timestamp: i64,
    pub key: Option<String>,
    /// `None` in a tombstone.
    pub value: Option<String>,
    pub headers: Vec<(String, String)>,
}

/// What only a reader with a key learns of an encrypted record.
#[derive(Clone, Debug)]
pub struct Sealed {
    pub plain: Row,
    /// The offset of the first record under its data key.
    pub data_key: u64,
    /// Its number under that key.
    pub number: u64,
}

#[derive(Clone, Debug, Default)]
pub struct Partition {
    /// Every record that was acknowledged, deleted ones too: the index is the offset.
    pub rows: Vec<Row>,
    pub log_start: u64,
    /// The offsets that compaction has removed.
    pub removed: BTreeSet<u64>,
    /// The tombstones among them that were the newest record of their key.
    pub purged: Vec<Row>,
    /// The offsets of markers and aborted records.
    pub hidden: BTreeSet<u64>,
    /// The encrypted records, by offset.
    pub sealed: BTreeMap<u64, Sealed>,
    /// By the group's name.
    pub committed: BTreeMap<&'static str, u64>,
    /// The next sequence number of the one producer that speaks Kafka's protocol.
    pub kafka_sequence: i32,
}

#[derive(Clone, Debug)]
pub struct Topic {
    pub name: &'static str,
    /// Tells it from earlier and later topics of its name.
    pub id: u64,
    pub replicas: usize,
    /// The settings that were given.
    pub settings: BTreeMap<&'static str, u64>,
    /// `remote.storage.enable`; `None` if it was never on.
    pub tiering: Option<bool>,
    pub was_compacted: bool,
    /// `retention.discard=new`.
    pub discards_new: bool,
    pub partitions: Vec<Partition>,
}

/// Stands for so many bytes that are encrypted, or that a reader didn't ask for.
pub fn unknown(bytes: usize) -> String {
    "#".repeat(bytes)
}

impl Row {
    /// From a record as the command line and HTTP print it.
    #[track_caller]
    pub fn from_json(record: &Value) -> Row {
        let text = |value: &Value| match value["base64"].as_str() {
            Some(encoded) => Some(unknown(encoded.trim_end_matches('=').len() * 3 / 4)),
            None => value.as_str().map(str::to_owned),
        };
        let left_out = record["value_bytes"].as_u64().map(|bytes| unknown(bytes as usize));
        let header = |header: &Value| text(&header["key"]).zip(text(&header["value"]));
        let row = || {
            Some(Row {
                partition: record["partition"].as_u64()?.try_into().ok()?,
                offset: record["offset"].as_u64()?,
                timestamp: record["timestamp"].as_i64()?,
                key: text(&record["key"]),
                value: text(&record["value"]).or(left_out),
                headers: record["headers"].as_array()?.iter().map(header).collect::<Option<_>>()?,
            })
        };
        row().unwrap_or_else(|| panic!("this is no record: {record}")).masked()
    }

    /// Forgets the random bytes of an encrypted record, which may be valid text by chance.
    pub fn masked(mut self) -> Row {
        for (_, value) in
            self.headers.iter_mut().filter(|(key, _)| key == ENVELOPE_HEADER || key == SEAL_HEADER)
        {
            value.clear();
            self.value = self.value.map(|value| unknown(value.len()));
        }
        self
    }

    /// As the command line and HTTP take it.
    pub fn to_json(&self) -> Value {
        let headers = Value::from_iter(
            self.headers.iter().map(|(key, value)| json!({"key": key, "value": value})),
        );
        let Row { partition, timestamp, key, value, .. } = self;
        json!({
            "partition": partition,
            "timestamp": timestamp,
            "key": key,
            "value": value,
            "headers": headers,
        })
    }
}

impl Partition {
    pub fn end(&self) -> u64 {
        self.rows.len() as u64
    }

    /// The records that are kept, from this offset on.
    pub fn from(&self, offset: u64) -> Vec<Row> {
        let rows = self.rows[offset.max(self.log_start) as usize..].iter();
        rows.filter(|row| !self.removed.contains(&row.offset) && !self.hidden.contains(&row.offset))
            .cloned()
            .collect()
    }

    /// Whether retention or a trim has deleted a record from this offset on.
    pub fn has_lost(&self, next: u64) -> bool {
        (next..self.log_start)
            .any(|offset| !self.removed.contains(&offset) && !self.hidden.contains(&offset))
    }

    /// The offset of the first encrypted record that is kept.
    pub fn first_sealed(&self) -> Option<u64> {
        self.from(0).iter().map(|row| row.offset).find(|offset| self.sealed.contains_key(offset))
    }

    /// Where a group reads on.
    pub fn next_of(&self, group: &str) -> u64 {
        self.committed.get(group).copied().unwrap_or(0).max(self.log_start)
    }

    /// The first record that is kept and not older than `time`.
    pub fn offset_at(&self, time: i64) -> Option<u64> {
        self.from(0).iter().find(|row| row.timestamp >= time).map(|row| row.offset)
    }
}

impl Topic {
    pub fn numbered(&self) -> impl Iterator<Item = (u32, &Partition)> {
        (0..).zip(&self.partitions)
    }

    /// All records that are kept.
    pub fn rows(&self) -> Vec<Row> {
        self.partitions.iter().flat_map(|partition| partition.from(0)).collect()
    }
}

/// Compares what a reader gave with what it must give. Partitions may interleave in any way.
#[track_caller]
pub fn assert_rows(what: &str, mut got: Vec<Row>, mut wanted: Vec<Row>) {
    got.sort_by_key(|row| row.partition);
    wanted.sort_by_key(|row| row.partition);
    if got != wanted {
        let at = got.iter().zip(&wanted).take_while(|(got, wanted)| got == wanted).count();
        let show =
            |rows: &[Row]| rows.get(at).map_or("nothing".to_owned(), |row| format!("{row:.40?}"));
        panic!(
            "{what}: {} records instead of {}, first {} instead of {}",
            got.len(),
            wanted.len(),
            show(&got),
            show(&wanted)
        );
    }
}
