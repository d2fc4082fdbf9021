//! The cluster's answers as JSON and as text. The commands and the HTTP API show the same.
//!
//! A type whose name ends with `Json` defines a JSON document and its schema in `openapi.json`. Its
//! doc comments are published there. A field that is always sent but may be null is marked
//! `required`; one that is left out when it has no value is marked `nullable = false`.

pub mod cluster;
pub mod compaction;
pub mod group;
pub mod health;
pub mod id;
pub mod kv;
pub mod log;
pub mod node;
pub mod problem;
pub mod queue;
pub mod racks;
pub mod series;
pub mod table;
pub mod tier;
pub mod topic;
pub mod transaction;

/// Converts a document to a tree with the same order of keys.
pub fn to_value(document: impl serde::Serialize) -> serde_json::Value {
    serde_json::to_value(document).expect("all keys are strings")
}
