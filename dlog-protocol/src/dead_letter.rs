//! The headers that say where a dead letter is from. Their names are Kafka's.

use dlog_core::{Header, Record};

const PREFIX: &str = "__dlq.errors.";
const NAMES: [&str; 6] = ["topic", "partition", "offset", "group", "delivery.count", "message"];
/// Only a letter that lacks its job's key, value and headers has this header. Kafka has no such
/// name.
const MISSING: &str = "record.missing";
/// The end of such a letter's message. Before version 0.8, nothing else marked it.
const NOT_COPIED: &str = "; its record could not be copied";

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
    /// False if the letter lacks the job's key, value and headers.
    pub has_record: bool,
}

impl Origin {
    /// `None` if the record is no dead letter.
    pub fn of(record: &Record) -> Option<Origin> {
        let [topic, partition, offset, queue, deliveries, message] = NAMES.map(|name| {
            let header = record
                .headers
                .iter()
                .rfind(|header| header.key.strip_prefix(PREFIX) == Some(name))?;
            str::from_utf8(header.value.as_deref()?).ok()
        });
        let message = message?;
        let is_marked =
            record.headers.iter().any(|header| header.key.strip_prefix(PREFIX) == Some(MISSING));
        let is_empty =
            record.key.is_none() && record.value.is_none() && record.headers.len() == NAMES.len();
        let is_marked_by_text = is_empty && message.ends_with(NOT_COPIED);
        Some(Origin {
            topic: topic?.to_owned(),
            partition: partition?.parse().ok()?,
            offset: offset?.parse().ok()?,
            queue: queue?.to_owned(),
            deliveries: deliveries?.parse().ok()?,
            message: message.to_owned(),
            has_record: !is_marked && !is_marked_by_text,
        })
    }

    /// Makes a record this job's dead letter. One that was sent back may have the headers of its
    /// last death.
    pub fn add_to(self, record: &mut Record) {
        let Origin { topic, partition, offset, queue, deliveries, message, has_record } = self;
        let values = [
            topic,
            partition.to_string(),
            offset.to_string(),
            queue,
            deliveries.to_string(),
            message,
        ];
        let header = |(name, value): (&str, String)| Header {
            key: format!("{PREFIX}{name}"),
            value: Some(value.into()),
        };
        strip(record);
        record.headers.extend(NAMES.into_iter().zip(values).map(header));
        if !has_record {
            record.headers.push(header((MISSING, "true".to_owned())));
        }
    }
}

/// Makes a dead letter its job's record again.
pub fn strip(record: &mut Record) {
    let is_added = |name: &str| NAMES.contains(&name) || name == MISSING;
    record.headers.retain(|header| !header.key.strip_prefix(PREFIX).is_some_and(is_added));
}

#[cfg(test)]
mod tests {
    use super::*;

    fn has_record(value: Option<&'static str>, message: &str, has_record: bool) -> bool {
        let (topic, queue, message) = ("t".to_owned(), "q".to_owned(), message.to_owned());
        let job = Record { value: value.map(Into::into), ..Record::default() };
        let mut letter = job.clone();
        Origin { topic, partition: 0, offset: 1, queue, deliveries: 2, message, has_record }
            .add_to(&mut letter);
        let origin = Origin::of(&letter).expect("it is a letter");
        strip(&mut letter);
        assert_eq!(letter, job);
        origin.has_record
    }

    #[test]
    fn the_text_counts_only_for_an_empty_letter_without_the_header() {
        let old = format!("no good{NOT_COPIED}");
        assert!(!has_record(None, "no good", false));
        assert!(!has_record(None, &old, true));
        assert!(has_record(Some("v"), &old, true));
        assert!(has_record(None, "no good", true));
    }
}
