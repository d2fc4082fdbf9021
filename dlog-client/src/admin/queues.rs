//! Creates, alters and describes queues. They are listed, moved and deleted as groups.

use super::Admin;
use super::queue_description::{QueueDescription, QueueSettings};
use crate::client::Retry;
use crate::connection::Connection;
use crate::error::Error;
use dlog_protocol::{services, v1};
use std::time::Duration;

impl Admin {
    /// Creates a [queue](crate::queue) of the records of some topics. A group of this name without
    /// members becomes the queue, which then begins at its committed offsets.
    ///
    /// # Errors
    /// `invalid_argument`, `unknown_topic`; `group_in_use` if the queue exists, or a group with
    /// members does; `unsupported` until the upgrade to version 0.5 is finished.
    pub async fn create_queue(&self, queue: &str, topics: &[&str], settings: &QueueSettings) -> Result<(), Error> {
        self.change_queue(v1::QueueMode::Create, queue, topics, settings).await
    }

    /// Adds topics to a queue, and changes its settings. [`Admin::delete_group`] removes topics.
    ///
    /// # Errors
    /// `invalid_argument`, `unknown_topic`, `unknown_group`, or the reason `not_a_queue`.
    pub async fn alter_queue(&self, queue: &str, topics: &[&str], settings: &QueueSettings) -> Result<(), Error> {
        self.change_queue(v1::QueueMode::Alter, queue, topics, settings).await
    }

    /// Alters a queue, or creates it if it doesn't exist.
    ///
    /// # Errors
    /// As [`Admin::create_queue`].
    pub async fn ensure_queue(&self, queue: &str, topics: &[&str], settings: &QueueSettings) -> Result<(), Error> {
        self.change_queue(v1::QueueMode::Unspecified, queue, topics, settings).await
    }

    async fn change_queue(
        &self,
        mode: v1::QueueMode,
        queue: &str,
        topics: &[&str],
        settings: &QueueSettings,
    ) -> Result<(), Error> {
        let request = v1::ConfigureQueueRequest {
            queue: queue.to_owned(),
            mode: mode.into(),
            topics: topics
                .iter()
                .map(|topic| super::topic_name(topic).map(|name| name.to_string()))
                .collect::<Result<_, _>>()?,
            settings: settings.texts()?,
            ..v1::ConfigureQueueRequest::default()
        };
        self.configure_queue(request).await.map(drop)
    }

    /// Any change of a queue. This is for dlog's own commands.
    #[doc(hidden)]
    pub async fn configure_queue(&self, request: v1::ConfigureQueueRequest) -> Result<v1::QueueDefinition, Error> {
        // A second attempt to create it would find it there.
        let retry = if request.mode() == v1::QueueMode::Create { Retry::IfRejected } else { Retry::Patiently };
        ask!(self, "changing the queue", retry, queues_client.configure(request)).map_err(of_old_node)
    }

    /// A queue's topics, settings and numbers of jobs.
    ///
    /// # Errors
    /// `unknown_group`, the reason `not_a_queue`, `timeout`.
    pub async fn describe_queue(&self, queue: &str) -> Result<QueueDescription, Error> {
        QueueDescription::new(self.ask_for_queue(queue, false).await?)
    }

    /// A queue's topics and settings as they are stored. This is for dlog's own commands.
    #[doc(hidden)]
    pub async fn queue_definition(&self, queue: &str) -> Result<v1::QueueDefinition, Error> {
        Ok(self.ask_for_queue(queue, true).await?.definition.unwrap_or_default())
    }

    async fn ask_for_queue(&self, queue: &str, definition_only: bool) -> Result<v1::DescribeQueueResponse, Error> {
        let request = v1::DescribeQueueRequest { queue: queue.to_owned(), definition_only };
        let answer = ask!(self, "describing the queue", Retry::Always, queues_client.describe(request));
        answer.map_err(|error| of_old_node(error).of_read())
    }
}

pub(crate) fn of_old_node(error: Error) -> Error {
    error.of_version("without queues")
}
