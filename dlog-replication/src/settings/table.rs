//! All topic settings. Names, types and ranges are those of Kafka 4.4, except that segments may be
//! smaller, and that Kafka lacks some ([`Setting::is_of_kafka`]). Defaults are Kafka's too,
//! unless dlog behaves differently.

use super::values::{Number, Unit, Values};
use super::{
    COMPRESSION, DISCARD, LEADER_RACKS, MIN_IN_SYNC, PROTECTED, REMOTE_STORAGE, SettingError,
};
use dlog_core::limits::{
    BATCH_BYTES_DEFAULT, BATCH_BYTES_MAX, BATCH_BYTES_MIN, SEGMENT_BYTES_DEFAULT,
    SEGMENT_BYTES_MAX, SEGMENT_BYTES_MIN,
};
use dlog_core::table::PARTITIONER;
use dlog_core::{copy, inherited};

/// One topic setting.
#[derive(Clone, Copy, Debug)]
pub struct Setting {
    pub name: &'static str,
    /// Its name in Kafka's protocol. dlog's own protocol accepts both.
    pub kafka_name: &'static str,
    /// Kafka's broker setting for its default.
    pub broker_name: Option<&'static str>,
    pub values: Values,
    /// Why it has no effect; `None` if it has one.
    pub ignored: Option<&'static str>,
    /// Whether Kafka's protocol lists it only if it is set.
    pub is_hidden: bool,
    /// The protobuf tag of a field of its own, which versions before 0.3 know.
    pub(super) field: Option<usize>,
}

const INT: i64 = i32::MAX as i64;
const LONG: i64 = i64::MAX;
const DAY: i64 = 86_400_000;
const CENTURY: i64 = 36_500 * DAY;

const ONE_LEVEL: &str = "dlog compresses at the default level";
pub(super) const SYNCED: &str = "every record is synced before it counts as committed";
const OWN_FILES: &str = "dlog manages its segment and index files itself";
const ONE_FORMAT: &str = "dlog has one record format";
const ANY_TIME: &str = "every timestamp is accepted";
const OWN_RATE: &str = "`replication.throttled.rate` limits all replicas that catch up";
const ONE_SWITCH: &str = "`remote.storage.enable=false` stops uploads, and keeps objects";
const NO_LAG: &str = "dlog uploads each segment once it has ended";

const CODECS: [(&str, &str); 6] = [
    ("producer", "producer"),
    ("uncompressed", "uncompressed"),
    ("gzip", "gzip"),
    ("snappy", "snappy"),
    ("lz4", "lz4"),
    ("zstd", "zstd"),
];

const PARTITIONERS: [(&str, &str); 4] =
    [("none", "none"), ("murmur2", "murmur2"), ("crc32", "crc32"), ("fnv1a", "fnv1a")];

/// Those with an effect come first. The arguments of a number are its least value, its greatest
/// value and its default.
pub static SETTINGS: [Setting; 51] = [
    new("cleanup.policy", Values::Policy).field(6).broker("log.cleanup.policy"),
    new(COMPRESSION, Values::Word(&CODECS)).broker(COMPRESSION),
    new(LEADER_RACKS, Values::Racks),
    size("max.batch.bytes", 0, INT, BATCH_BYTES_DEFAULT as i64)
        .limits(BATCH_BYTES_MIN as i64, BATCH_BYTES_MAX as i64)
        .field(2)
        .kafka("max.message.bytes")
        .broker("message.max.bytes"),
    switch(PROTECTED, false),
    size("retention.bytes", i64::MIN, LONG, -1)
        .unlimited(-1)
        .limits(1 << 10, 1 << 50)
        .field(4)
        .broker("log.retention.bytes"),
    new(DISCARD, Values::Word(&[("old", "old"), ("new", "new")])),
    time("retention.ms", -1, LONG, -1)
        .unlimited(-1)
        .limits(1, CENTURY)
        .field(5)
        .broker("log.retention.ms"),
    size("segment.bytes", SEGMENT_BYTES_MIN as i64, INT, SEGMENT_BYTES_DEFAULT as i64)
        .limits(SEGMENT_BYTES_MIN as i64, SEGMENT_BYTES_MAX as i64)
        .field(1)
        .broker("log.segment.bytes"),
    time("segment.ms", 1, LONG, LONG).unlimited(LONG).limits(1, CENTURY).broker("log.roll.ms"),
    new("timestamp.type", Values::Word(&[("create", "CreateTime"), ("append", "LogAppendTime")]))
        .field(3)
        .kafka("message.timestamp.type")
        .broker("log.message.timestamp.type"),
    // Compaction.
    time("delete.retention.ms", 0, LONG, DAY)
        .limits(0, CENTURY)
        .field(7)
        .broker("log.cleaner.delete.retention.ms"),
    time("max.compaction.lag.ms", 1, LONG, LONG)
        .unlimited(LONG)
        .limits(1, CENTURY)
        .broker("log.cleaner.max.compaction.lag.ms"),
    new("min.cleanable.dirty.ratio", Values::Ratio("0.5"))
        .broker("log.cleaner.min.cleanable.ratio"),
    time("min.compaction.lag.ms", 0, LONG, 0)
        .limits(0, CENTURY)
        .field(8)
        .broker("log.cleaner.min.compaction.lag.ms"),
    new(PARTITIONER, Values::Word(&PARTITIONERS)),
    // Mirroring.
    new(copy::SOURCE, Values::Text(copy::NO_SOURCE)),
    switch(copy::PROMOTED, false),
    new(copy::OWN, Values::Text(copy::NONE_OWN)),
    switch(copy::PROTECTED, false),
    // The cluster's defaults.
    new(inherited::VALUES, Values::Text(inherited::NONE)),
    new(inherited::KEYS, Values::Text(inherited::NONE)),
    // Tiered storage.
    switch(REMOTE_STORAGE, false),
    size("local.retention.bytes", -2, LONG, -1)
        .unlimited(-1)
        .limits(1 << 10, 1 << 50)
        .broker("log.local.retention.bytes"),
    time("local.retention.ms", -2, LONG, DAY)
        .unlimited(-1)
        .limits(1, CENTURY)
        .broker("log.local.retention.ms"),
    switch("remote.log.copy.disable", false).ignored(ONE_SWITCH),
    switch("remote.log.delete.on.disable", false).ignored(ONE_SWITCH),
    size("remote.copy.lag.bytes", -1, LONG, -1).broker("log.remote.copy.lag.bytes").ignored(NO_LAG),
    time("remote.copy.lag.ms", -1, LONG, 0).broker("log.remote.copy.lag.ms").ignored(NO_LAG),
    // Queues.
    switch("errors.deadletterqueue.group.enable", false)
        .ignored("whoever may write to a topic may make it a dead-letter topic"),
    // Replication and durability.
    count(MIN_IN_SYNC, 1, INT, 1)
        .broker(MIN_IN_SYNC)
        .ignored("a majority of the replicas acknowledges each record"),
    switch("unclean.leader.election.enable", false)
        .broker("unclean.leader.election.enable")
        .ignored("a replica that lacks committed records never leads"),
    count("flush.messages", 1, LONG, 1).broker("log.flush.interval.messages").ignored(SYNCED),
    time("flush.ms", 0, LONG, 0).broker("log.flush.interval.ms").ignored(SYNCED),
    new("follower.replication.throttled.replicas", Values::Replicas).ignored(OWN_RATE),
    new("leader.replication.throttled.replicas", Values::Replicas).ignored(OWN_RATE),
    // Records.
    count("compression.gzip.level", -1, 9, -1).broker("compression.gzip.level").ignored(ONE_LEVEL),
    count("compression.lz4.level", 1, 17, 9).broker("compression.lz4.level").ignored(ONE_LEVEL),
    count("compression.zstd.level", -131_072, 22, 3)
        .broker("compression.zstd.level")
        .ignored(ONE_LEVEL),
    size("max.decompressed.message.bytes", 1, INT - 8, INT - 8)
        .broker("max.decompressed.message.bytes")
        .ignored("dlog has fixed limits on the size of decompressed records"),
    time("message.timestamp.after.max.ms", 0, LONG, LONG)
        .broker("log.message.timestamp.after.max.ms")
        .ignored(ANY_TIME),
    time("message.timestamp.before.max.ms", 0, LONG, LONG)
        .broker("log.message.timestamp.before.max.ms")
        .ignored(ANY_TIME),
    // Files.
    time("file.delete.delay.ms", 0, LONG, 60_000)
        .broker("log.segment.delete.delay.ms")
        .ignored(OWN_FILES),
    size("index.interval.bytes", 0, INT, 4096)
        .broker("log.index.interval.bytes")
        .ignored(OWN_FILES),
    size("internal.segment.bytes", i32::MIN as i64, INT, 0).ignored(OWN_FILES).hidden(),
    switch("preallocate", false).broker("log.preallocate").ignored(OWN_FILES),
    size("segment.index.bytes", 4, INT, 10 << 20)
        .broker("log.index.size.max.bytes")
        .ignored(OWN_FILES),
    time("segment.jitter.ms", 0, LONG, 0).broker("log.roll.jitter.ms").ignored(OWN_FILES),
    // Only Kafka 3 has these.
    switch("message.downconversion.enable", true).ignored(ONE_FORMAT).hidden(),
    new("message.format.version", Values::Text("3.0-IV1")).ignored(ONE_FORMAT).hidden(),
    time("message.timestamp.difference.max.ms", 0, LONG, LONG).ignored(ANY_TIME).hidden(),
];

/// The names of the settings that have an effect.
pub(super) fn effective_names() -> String {
    let effective = SETTINGS.iter().filter(|setting| setting.ignored.is_none());
    Vec::from_iter(effective.map(|setting| setting.name)).join(", ")
}

const fn new(name: &'static str, values: Values) -> Setting {
    Setting {
        name,
        kafka_name: name,
        broker_name: None,
        values,
        ignored: None,
        is_hidden: false,
        field: None,
    }
}

const fn number(name: &'static str, unit: Unit, range: (i64, i64), default: i64) -> Setting {
    new(name, Values::Number(Number { unit, range, limits: range, unlimited: None, default }))
}

const fn size(name: &'static str, least: i64, most: i64, default: i64) -> Setting {
    number(name, Unit::Bytes, (least, most), default)
}

const fn time(name: &'static str, least: i64, most: i64, default: i64) -> Setting {
    number(name, Unit::Milliseconds, (least, most), default)
}

const fn count(name: &'static str, least: i64, most: i64, default: i64) -> Setting {
    number(name, Unit::None, (least, most), default)
}

const fn switch(name: &'static str, default: bool) -> Setting {
    new(name, Values::Switch(default))
}

impl Setting {
    /// Finds a setting by dlog's name or by Kafka's.
    ///
    /// # Errors
    /// [`SettingError::Unknown`].
    pub fn named(key: &str) -> Result<&'static Setting, SettingError> {
        let known =
            SETTINGS.iter().find(|setting| setting.name == key || setting.kafka_name == key);
        known.ok_or_else(|| SettingError::Unknown { key: key.to_owned() })
    }

    /// Finds a setting by the name of Kafka's broker setting for its default.
    pub fn of_broker(key: &str) -> Option<&'static Setting> {
        SETTINGS.iter().find(|setting| setting.broker_name == Some(key))
    }

    /// Whether Kafka has it. Kafka's protocol neither shows nor changes the others, since tools
    /// copy what they read to other clusters, and reset what they don't know.
    pub fn is_of_kafka(&self) -> bool {
        ![DISCARD, PROTECTED, LEADER_RACKS].contains(&self.name) && !self.marks_kind()
    }

    /// Whether only the topics that have a value for it list it. These are the settings of tables
    /// and mirrors, and the notes on inherited values.
    pub(crate) fn marks_kind(&self) -> bool {
        self.name == PARTITIONER || self.is_of_mirror() || inherited::SETTINGS.contains(&self.name)
    }

    /// Whether it describes a mirror.
    pub fn is_of_mirror(&self) -> bool {
        copy::SETTINGS.contains(&self.name)
    }

    const fn kafka(self, kafka_name: &'static str) -> Setting {
        Setting { kafka_name, ..self }
    }

    const fn broker(self, name: &'static str) -> Setting {
        Setting { broker_name: Some(name), ..self }
    }

    const fn ignored(self, why: &'static str) -> Setting {
        Setting { ignored: Some(why), ..self }
    }

    const fn hidden(self) -> Setting {
        Setting { is_hidden: true, ..self }
    }

    const fn field(self, tag: usize) -> Setting {
        Setting { field: Some(tag), ..self }
    }

    const fn limits(self, least: i64, most: i64) -> Setting {
        let Values::Number(number) = self.values else { panic!("only numbers have limits") };
        Setting { values: Values::Number(Number { limits: (least, most), ..number }), ..self }
    }

    const fn unlimited(self, in_kafka: i64) -> Setting {
        let Values::Number(number) = self.values else { panic!("only numbers have limits") };
        Setting { values: Values::Number(Number { unlimited: Some(in_kafka), ..number }), ..self }
    }
}
