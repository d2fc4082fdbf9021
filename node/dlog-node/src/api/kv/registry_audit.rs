//! Describes a change of the schema registry for the audit.
//!
//! The registry's API and its commands both append at a known end, with their caller's login. So
//! the topic's leader sees every change, and takes the words from the records themselves.

use bytes::Bytes;
use dlog_core::Record;
use dlog_core::batch::decode_records;
use dlog_core::registry::{FLOOR, PLACE_HEADER};

/// `None` unless the batch is a registry's, and does more than use up ids.
pub fn describe(batch: &Bytes) -> Option<String> {
    // The registry never compresses, so most other batches are passed over without decoding them.
    let header = dlog_core::BatchHeader::decode(batch).ok()?;
    if header.codec() != dlog_core::Codec::None {
        return None;
    }
    let records = decode_records(batch).ok()?.map_while(Result::ok).map(|found| found.record);
    let own =
        records.take_while(|record| record.headers.iter().any(|header| header.key == PLACE_HEADER));
    let mut changes = Vec::from_iter(own.filter_map(|record| change_of(&record)));
    changes.dedup();
    (!changes.is_empty()).then(|| changes.join("; "))
}

/// The members that a registry's keys and values may have. A schema's text is passed over.
#[derive(Default, serde::Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Members {
    keytype: String,
    subject: Option<String>,
    version: u32,
    id: u32,
    deleted: bool,
    mode: String,
}

fn change_of(record: &Record) -> Option<String> {
    let Members { keytype, subject, version, .. } =
        serde_json::from_slice(record.key.as_ref()?).ok()?;
    let scope =
        subject.as_ref().map_or("the registry".to_owned(), |subject| format!("subject {subject}"));
    let text = record.value.as_ref();
    let value = text.map(|text| serde_json::from_slice::<Members>(text).unwrap_or_default());
    Some(match (keytype.as_str(), value) {
        _ if subject.as_deref() == Some(FLOOR) => return None,
        ("SCHEMA", None) => format!("permanently delete version {version} of {scope}"),
        ("SCHEMA", Some(Members { deleted: true, .. })) => {
            format!("delete version {version} of {scope}")
        }
        ("SCHEMA", Some(Members { id, .. })) => {
            format!("add version {version} of {scope} with schema {id}")
        }
        ("CONFIG", Some(_)) => {
            format!("set the config of {scope} to {:.300}", String::from_utf8_lossy(text?))
        }
        ("MODE", Some(Members { mode, .. })) => format!("set the mode of {scope} to {mode}"),
        ("CONFIG" | "MODE", None) => format!("reset the {} of {scope}", keytype.to_lowercase()),
        ("DELETE_SUBJECT", Some(_)) => format!("delete {scope}"),
        _ => return None,
    })
}
