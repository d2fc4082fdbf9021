//! The object store, and the partitions that are tiered to it.

use super::{Admin, topic_name};
use crate::client::Retry;
use crate::connection::Connection;
use crate::error::Error;
use dlog_protocol::{TopicRef, services, v1};
use std::collections::BTreeMap;
use std::time::Duration;

impl Admin {
    /// Lets every node write, read, list and delete a probe in the object store, and read that of
    /// another node. Returns the result of each node, sorted by name. It needs the role operator.
    ///
    /// # Errors
    /// `permission_denied`, `timeout`.
    pub async fn check_tier(&self) -> Result<Vec<v1::TierCheck>, Error> {
        Ok(self.ask_check(v1::CheckTierRequest::default()).await.map_err(Error::of_read)?.nodes)
    }

    /// Accepts the nodes' present object store in place of one that is lost for good, if all of
    /// them pass the check. Records that only the lost one had stay unreadable until they are
    /// trimmed. It needs the role operator, and is safe to repeat.
    ///
    /// # Errors
    /// As [`Admin::check_tier`]; `unsafe_refused` if the node that is asked can't use its store.
    pub async fn reset_tier(&self, dry_run: bool) -> Result<v1::CheckTierResponse, Error> {
        self.ask_check(v1::CheckTierRequest { reset: true, dry_run }).await
    }

    async fn ask_check(
        &self,
        request: v1::CheckTierRequest,
    ) -> Result<v1::CheckTierResponse, Error> {
        ask!(self, "checking the object store", Retry::Patiently, admin_client.check_tier(request))
    }

    /// The partitions that are or were tiered, of one topic or of all that the caller may see, as
    /// their leaders report them. Each call lists the partitions' objects in the store.
    ///
    /// # Errors
    /// `unknown_topic`, `timeout`.
    pub async fn describe_tier(
        &self,
        topic: Option<&str>,
    ) -> Result<Vec<v1::PartitionTier>, Error> {
        let name = topic.map(topic_name).transpose()?;
        let request = v1::DescribeTierRequest {
            topic: name.clone().map(|name| (&TopicRef::Name(name)).into()),
        };
        let read = || async {
            ask!(
                self,
                "describing tiered partitions",
                Retry::Patiently,
                admin_client.describe_tier(request.clone())
            )
        };
        Ok(self.read_topic(name.as_ref(), self.client.deadline(), read).await?.partitions)
    }
}

/// How to repeat a request with these topic settings. One that turns tiering on may wait for a
/// check of the store.
pub(super) fn retry_for(config: &BTreeMap<String, String>) -> Retry {
    match config.get("remote.storage.enable") {
        Some(value) if value.trim().eq_ignore_ascii_case("true") => Retry::Patiently,
        _ => Retry::Always,
    }
}
