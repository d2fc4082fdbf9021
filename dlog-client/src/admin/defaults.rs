//! The cluster's defaults for new topics.

use super::{Admin, changes};
use crate::client::Retry;
use crate::connection::Connection;
use crate::error::Error;
use dlog_protocol::{services, v1};
use std::collections::BTreeMap;
use std::time::Duration;

impl Admin {
    /// What a new topic gets where its creator chooses nothing.
    ///
    /// # Errors
    /// `permission_denied` without a role.
    pub async fn topic_defaults(&self) -> Result<v1::TopicDefaults, Error> {
        let request = v1::DescribeDefaultsRequest::default();
        ask!(
            self,
            "reading the defaults",
            Retry::Always,
            defaults_client.describe_defaults(request)
        )
        .map_err(Error::of_read)
    }

    /// Changes the defaults of `partitions`, `replicas` or topic settings, and returns all of them.
    /// An empty value removes a default. Existing topics stay as they are.
    ///
    /// # Errors
    /// `invalid_argument`; `permission_denied` below an operator.
    pub async fn alter_topic_defaults(
        &self,
        config: BTreeMap<String, String>,
        dry_run: bool,
    ) -> Result<v1::TopicDefaults, Error> {
        let request =
            v1::AlterDefaultsRequest { config, dry_run, request_id: Some(changes::request_id()) };
        ask!(self, "changing the defaults", Retry::Always, defaults_client.alter_defaults(request))
    }
}
