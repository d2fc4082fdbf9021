//! What the commands, the HTTP gateway and SQL share: how records, results, errors and units are
//! read and shown, and also retries, the analysis of racks, and the state of a schema registry.

pub mod addresses;
pub mod base64;
pub mod cli;
pub mod deletion;
pub mod exit;
pub mod out;
pub mod progress;
pub mod queue_losses;
pub mod queue_settings;
pub mod racks;
pub mod records;
pub mod retries;
pub mod schemas;
pub mod show;
pub mod spelling;
pub mod units;
pub mod users;

use dlog_core::text::quote;
use std::collections::BTreeMap;

/// `min.compaction.lag.ms` of a topic that is being restored: a hundred years, which nobody else
/// sets.
pub const RESTORING_MS: &str = "3153600000000";

/// The command that gives a cluster these defaults for new topics.
pub fn defaults_command(config: &BTreeMap<String, String>) -> String {
    let flags =
        config.iter().map(|(key, value)| format!("--config {}={}", quote(key), quote(value)));
    format!("dlog cluster defaults {}", Vec::from_iter(flags).join(" "))
}
