//! The list of partitions with their state.

use super::{Admin, topic_name};
use crate::client::Retry;
use crate::connection::Connection;
use crate::error::Error;
use dlog_protocol::{TopicRef, services, v1};
use std::time::Duration;

impl Admin {
    /// The state of all partitions of `topic`, or of all topics except dlog's internal ones.
    /// Grouped by topic. `request` may select fewer; its own `topic` is ignored.
    ///
    /// # Errors
    /// `unknown_topic`, `timeout`.
    pub async fn list_partitions(
        &self,
        topic: Option<&str>,
        request: v1::ListPartitionsRequest,
    ) -> Result<v1::ListPartitionsResponse, Error> {
        let topic = topic.map(topic_name).transpose()?;
        let client = &self.client;
        let deadline = client.deadline();
        let selector = topic.as_ref().map(|name| (&TopicRef::Name(name.clone())).into());
        let max_age_ms = request.max_age_ms.max(self.max_age_ms);
        let request = v1::ListPartitionsRequest { topic: selector, max_age_ms, ..request };
        let call = |connection: Connection, within: Duration| {
            let request = client.timed_request(request.clone(), within);
            async move { services::admin_client(connection.channel).list_partitions(request).await }
        };
        let read = || client.any_node(0, "listing the partitions", deadline, Retry::Always, call);
        self.read_topic(topic.as_ref(), deadline, read).await
    }
}
