//! Turns tiered storage on before a topic gets its records, so that a history larger than the disks
//! fits. A cluster that refuses it still gets the records.

use super::plan::TopicPlan;
use dlog_client::{Client, Error, ErrorCode, NewTopic};
use dlog_format::out;
use std::collections::BTreeMap;

const LOCAL_BYTES: &str = "local.retention.bytes";
pub const SETTINGS: [&str; 3] = ["remote.storage.enable", LOCAL_BYTES, "local.retention.ms"];

/// `local.retention.bytes` during the restore. A limit in time would free no disk, since all
/// restored records have just arrived.
const LOCAL_BYTES_MEANWHILE: &str = "64MiB";

/// Sets what the backup has of [`SETTINGS`]. Returns their values for the end of the restore; none
/// if they were refused.
pub async fn enable(
    client: &Client,
    plan: &TopicPlan,
    dry_run: bool,
) -> Result<BTreeMap<String, String>, Error> {
    let admin = client.admin();
    let name = &plan.name;
    let mut own = plan.topic.own_settings();
    own.retain(|key, _| SETTINGS.contains(&key.as_str()));
    if own.is_empty() || plan.is_done() {
        return Ok(BTreeMap::new());
    }
    let config = meanwhile(own.clone());
    let set = if dry_run && plan.there.is_none() {
        admin.create_topic(NewTopic { config, dry_run, ..plan.new_topic() }).await.map(drop)
    } else {
        admin.alter_topic(name, config, dry_run).await.map(drop)
    };
    match set {
        Err(error) if is_refusal(&error) => {
            out::note(format!("warning: topic {name} is restored without tiered storage: {error}"));
            Ok(BTreeMap::new())
        }
        set => set.map(|()| {
            own.entry(LOCAL_BYTES.to_owned()).or_default();
            own
        }),
    }
}

fn meanwhile(mut own: BTreeMap<String, String>) -> BTreeMap<String, String> {
    // A limit reads back as a number of bytes, and no limit as a word or a negative number.
    if own.get(LOCAL_BYTES).is_none_or(|bytes| bytes.parse::<u64>().is_err()) {
        own.insert(LOCAL_BYTES.to_owned(), LOCAL_BYTES_MEANWHILE.to_owned());
    }
    own
}

fn is_refusal(error: &Error) -> bool {
    matches!(error.code(), ErrorCode::InvalidArgument | ErrorCode::UnsafeRefused)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_disks_have_a_limit_during_the_restore() {
        let limit = |own: Option<&str>| {
            let own = own.map(|bytes| (LOCAL_BYTES.to_owned(), bytes.to_owned()));
            meanwhile(own.into_iter().collect())[LOCAL_BYTES].clone()
        };
        assert_eq!([None, Some("unlimited"), Some("-2")].map(limit), [LOCAL_BYTES_MEANWHILE; 3]);
        assert_eq!(limit(Some("131072")), "131072");
    }
}
