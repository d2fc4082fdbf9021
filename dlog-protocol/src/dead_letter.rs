//! The headers that say where a dead letter is from. Their names are Kafka's.

use dlog_core::{Header, Record};

const PREFIX: &str = "__dlq.errors.";
const NAMES: [&str; 6] = ["topic", "partition", "offset", "group", "delivery.count", "message"];
/// The end of the message of a letter that lacks its job's key, value and headers.
pub const NOT_COPIED: &str = "; its record could not be copied";

/// The header in which a leader tells the offset of the first letter that it has appended.
pub const BASE_OFFSET_HEADER: &str = "dlog-base-offset";

/// The job of a dead letter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Origin {
    /// The name of its topic.
    pub topic: String,
    /// Its partition.
    pub partition: u32,
    /// Its offset.
    pub offset: u64,
    /// The queue in which it died.
    pub queue: String,
    /// How often it was delivered.
    pub deliveries: u32,
    /// Why it died.
    pub message: String,
}

impl Origin {
    /// `None` if the record is no dead letter.
    pub fn of(record: &Record) -> Option<Origin> {
        let [topic, partition, offset, queue, deliveries, message] = NAMES.map(|name| {
            let header = record.headers.iter().rfind(|header| header.key.strip_prefix(PREFIX) == Some(name))?;
            str::from_utf8(header.value.as_deref()?).ok()
        });
        Some(Origin {
            topic: topic?.to_owned(),
            partition: partition?.parse().ok()?,
            offset: offset?.parse().ok()?,
            queue: queue?.to_owned(),
            deliveries: deliveries?.parse().ok()?,
            message: message?.to_owned(),
        })
    }

    /// Makes a record this job's dead letter. One that was sent back may have the headers of its last death.
    pub fn add_to(self, record: &mut Record) {
        let Origin { topic, partition, offset, queue, deliveries, message } = self;
        let values = [topic, partition.to_string(), offset.to_string(), queue, deliveries.to_string(), message];
        let header =
            |(name, value): (&str, String)| Header { key: format!("{PREFIX}{name}"), value: Some(value.into()) };
        strip(record);
        record.headers.extend(NAMES.into_iter().zip(values).map(header));
    }
}

/// Makes a dead letter its job's record again.
pub fn strip(record: &mut Record) {
    record.headers.retain(|header| header.key.strip_prefix(PREFIX).is_none_or(|name| !NAMES.contains(&name)));
}
