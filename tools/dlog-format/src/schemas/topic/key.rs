//! [`Key`]: what a record of the topic is about.

use serde::Deserialize;
use serde_json::json;

/// A setting without a subject is the global one.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Key {
    Schema(String, u32),
    Config(Option<String>),
    Mode(Option<String>),
    /// Softly deletes the subject's versions.
    DeleteSubject(String),
    /// Drops the versions that are softly deleted.
    ClearSubject(Option<String>),
    /// It ties a topic to a subject. This is its whole key.
    Association(String),
}

#[derive(Deserialize)]
struct Members {
    keytype: String,
    subject: Option<String>,
    version: Option<u32>,
    seq: Option<u64>,
}

impl Key {
    /// Also returns the offset that Redpanda expected the record to get.
    pub(super) fn parse(text: &str) -> Option<(Key, Option<u64>)> {
        let Members { keytype, subject, version, seq } = serde_json::from_str(text).ok()?;
        let key = match keytype.as_str() {
            "SCHEMA" => Key::Schema(subject?, version?),
            "CONFIG" => Key::Config(subject),
            "MODE" => Key::Mode(subject),
            "DELETE_SUBJECT" => Key::DeleteSubject(subject?),
            "CLEAR_SUBJECT" => Key::ClearSubject(subject),
            other if other.starts_with("ASSOC") => Key::Association(text.to_owned()),
            _ => return None,
        };
        Some((key, seq))
    }

    /// Compaction compares the bytes of keys, so the members have the order of other registries.
    pub fn text(&self) -> String {
        let plain = |kind: &str, subject: Option<&String>| match subject {
            Some(subject) => json!({"keytype": kind, "subject": subject, "magic": 0}),
            None => json!({"keytype": kind, "magic": 0}),
        };
        let json = match self {
            Key::Schema(subject, version) => {
                json!({"keytype": "SCHEMA", "subject": subject, "version": version, "magic": 1})
            }
            Key::Config(subject) => plain("CONFIG", subject.as_ref()),
            Key::Mode(subject) => plain("MODE", subject.as_ref()),
            Key::DeleteSubject(subject) => plain("DELETE_SUBJECT", Some(subject)),
            Key::ClearSubject(subject) => plain("CLEAR_SUBJECT", subject.as_ref()),
            Key::Association(text) => return text.clone(),
        };
        json.to_string()
    }
}
