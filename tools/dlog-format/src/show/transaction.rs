//! Transactions as JSON and as text.

use crate::units;
use dlog_client::v1::{TransactionDescription, TransactionPartition, TransactionState};
use dlog_core::text::escape;
use serde_json::{Value, json};
use std::time::Duration;

pub const LIST_HEADINGS: [&str; 6] = ["ID", "STATE", "AGE", "TIMEOUT", "PARTITIONS", "GROUPS"];

pub fn state_name(state: TransactionState) -> &'static str {
    match state {
        TransactionState::Unspecified => "unknown",
        TransactionState::Empty => "empty",
        TransactionState::Open => "open",
        TransactionState::Committing => "committing",
        TransactionState::Aborting => "aborting",
        TransactionState::Committed => "committed",
        TransactionState::Aborted => "aborted",
    }
}

pub fn json(transaction: &TransactionDescription) -> Value {
    let producer = transaction.producer.unwrap_or_default();
    let partition =
        |it: &TransactionPartition| json!({"topic": it.topic, "partition": it.partition});
    json!({
        "id": transaction.transactional_id,
        "producer_id": producer.id,
        "epoch": producer.epoch,
        "state": state_name(transaction.state()),
        "age_ms": transaction.age_ms,
        "timeout_ms": transaction.timeout_ms,
        "partitions": Value::from_iter(transaction.partitions.iter().map(partition)),
        "groups": transaction.groups,
    })
}

pub fn list_row(transaction: &TransactionDescription) -> Vec<String> {
    vec![
        transaction.transactional_id.clone(),
        state_name(transaction.state()).to_owned(),
        time(transaction.age_ms),
        time(Some(transaction.timeout_ms.into())),
        transaction.partitions.len().to_string(),
        transaction.groups.len().to_string(),
    ]
}

pub fn describe_text(transaction: &TransactionDescription) -> String {
    let producer = transaction.producer.unwrap_or_default();
    let joined =
        |names: Vec<String>| if names.is_empty() { "-".to_owned() } else { names.join(", ") };
    let partitions =
        transaction.partitions.iter().map(|it| format!("{}/{}", it.topic, it.partition));
    let lines = [
        ("id", transaction.transactional_id.clone()),
        ("producer", format!("{}, epoch {}", producer.id, producer.epoch)),
        ("state", state_name(transaction.state()).to_owned()),
        ("age", time(transaction.age_ms)),
        ("timeout", time(Some(transaction.timeout_ms.into()))),
        ("partitions", joined(partitions.collect())),
        ("groups", joined(transaction.groups.clone())),
    ];
    lines.map(|(name, value)| format!("{name:<12}{}\n", escape(&value))).concat()
}

fn time(ms: Option<u64>) -> String {
    ms.map_or_else(|| "-".to_owned(), |ms| units::show_duration(Duration::from_millis(ms)))
}
