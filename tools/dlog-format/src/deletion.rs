//! What a change of a topic's settings would delete, for the command line and the console.

use dlog_client::Admin;
use serde::Serialize;
use std::collections::BTreeMap;
use std::time::Duration;
use utoipa::ToSchema;

/// A change must be possible while a partition has no leader.
const COUNT_WITHIN: Duration = Duration::from_secs(5);

/// The records that a change would delete, or that are older than its limit within a minute.
#[derive(Serialize, ToSchema)]
#[schema(as = Deletion)]
pub struct DeletionJson {
    /// Null if they can't be counted now.
    #[schema(required)]
    records: Option<u64>,
    /// Whether they may be fewer.
    is_upper_bound: bool,
}

impl DeletionJson {
    /// `None` if the change deletes nothing.
    pub async fn of(
        admin: &Admin,
        topic: &str,
        config: &BTreeMap<String, String>,
    ) -> Option<DeletionJson> {
        config.keys().find(|key| {
            ["retention.", "cleanup.", "compaction.", "mirror."]
                .iter()
                .any(|word| key.contains(word))
        })?;
        match tokio::time::timeout(COUNT_WITHIN, admin.deletion_by(topic, config)).await {
            Ok(Ok(it)) => (it.records > 0).then_some(DeletionJson {
                records: Some(it.records),
                is_upper_bound: it.is_upper_bound,
            }),
            _ => Some(DeletionJson { records: None, is_upper_bound: true }),
        }
    }

    pub fn warning(&self, topic: &str) -> String {
        let up_to = if self.is_upper_bound { "up to " } else { "" };
        match self.records {
            Some(records) => {
                format!(
                    "warning: this change permanently deletes {up_to}{records} records of topic \
                     {topic}"
                )
            }
            None => {
                format!(
                    "warning: this change may delete records of topic {topic}; its leaders can't \
                     count them now"
                )
            }
        }
    }
}
