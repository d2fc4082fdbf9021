//! Creates, alters and describes queues. They are listed, moved and deleted as groups.

use super::Admin;
use super::queue_description::{QueueDescription, QueueSettings};
use crate::client::Retry;
use crate::connection::Connection;
use crate::error::Error;
use dlog_protocol::{message, services, v1};
use std::time::Duration;

/// The most ranges that a node takes in one request.
pub(super) const RANGES_AT_ONCE: usize = 10_000;

impl Admin {
    /// Creates a [queue](crate::queue) of the records of some topics. A group of this name without
    /// members becomes the queue, which then begins at its committed offsets.
    ///
    /// # Errors
    /// `invalid_argument`, `unknown_topic`; `group_in_use` if the queue exists, or a group with
    /// members does.
    pub async fn create_queue(
        &self,
        queue: &str,
        topics: &[&str],
        settings: &QueueSettings,
    ) -> Result<(), Error> {
        self.change_queue(v1::QueueMode::Create, queue, topics, settings.texts()?).await
    }

    /// Adds topics to a queue, and changes its settings. [`Admin::delete_group`] removes topics.
    ///
    /// # Errors
    /// `invalid_argument`, `unknown_topic`, `unknown_group`, or the reason `not_a_queue`.
    pub async fn alter_queue(
        &self,
        queue: &str,
        topics: &[&str],
        settings: &QueueSettings,
    ) -> Result<(), Error> {
        self.change_queue(v1::QueueMode::Alter, queue, topics, settings.texts()?).await
    }

    /// Alters a queue, or creates it if it doesn't exist.
    ///
    /// # Errors
    /// As [`Admin::create_queue`].
    pub async fn ensure_queue(
        &self,
        queue: &str,
        topics: &[&str],
        settings: &QueueSettings,
    ) -> Result<(), Error> {
        self.change_queue(v1::QueueMode::Unspecified, queue, topics, settings.texts()?).await
    }

    /// The same with settings as the cluster stores them. This is for dlog's own commands.
    #[doc(hidden)]
    pub async fn change_queue(
        &self,
        mode: v1::QueueMode,
        queue: &str,
        topics: &[&str],
        settings: std::collections::BTreeMap<String, String>,
    ) -> Result<(), Error> {
        let request = v1::ConfigureQueueRequest {
            queue: queue.to_owned(),
            mode: mode.into(),
            topics: topics
                .iter()
                .map(|topic| super::topic_name(topic).map(|name| name.to_string()))
                .collect::<Result<_, _>>()?,
            settings,
            ..v1::ConfigureQueueRequest::default()
        };
        self.configure_queue(request).await.map(drop)
    }

    /// Any change of a queue. This is for dlog's own commands.
    #[doc(hidden)]
    pub async fn configure_queue(
        &self,
        request: v1::ConfigureQueueRequest,
    ) -> Result<v1::QueueDefinition, Error> {
        // A second attempt to create it would find it there.
        let retry = if request.mode() == v1::QueueMode::Create {
            Retry::IfRejected
        } else {
            Retry::Patiently
        };
        ask!(self, "changing the queue", retry, queues_client.configure(request))
    }

    /// A queue's topics, settings and numbers of jobs.
    ///
    /// # Errors
    /// `unknown_group`, the reason `not_a_queue`, `timeout`.
    pub async fn describe_queue(&self, queue: &str) -> Result<QueueDescription, Error> {
        let request = v1::DescribeQueueRequest { queue: queue.to_owned(), definition_only: false };
        let details =
            ask!(self, "describing the queue", Retry::Always, dead_jobs_client.describe(request));
        QueueDescription::new(details.map_err(Error::of_read)?)
    }

    /// A page of the offsets at which a queue's letters may wait. This is for dlog's own commands.
    #[doc(hidden)]
    pub async fn list_letters(
        &self,
        queue: &str,
        from: Option<v1::JobRange>,
    ) -> Result<v1::ListLettersResponse, Error> {
        let request = message!(ListLettersRequest { queue: queue.to_owned(), from: from });
        ask!(self, "listing the letters", Retry::Always, dead_jobs_client.list_letters(request))
            .map_err(Error::of_read)
    }

    /// Changes letters and their jobs. This is for dlog's own commands.
    #[doc(hidden)]
    pub async fn change_letters(
        &self,
        queue: &str,
        change: v1::LetterChange,
        ranges: &[v1::LetterRange],
    ) -> Result<v1::ChangeLettersResponse, Error> {
        let mut all = v1::ChangeLettersResponse::default();
        for some in ranges.chunks(RANGES_AT_ONCE) {
            let request = message!(ChangeLettersRequest {
                queue: queue.to_owned(),
                change: change.into(),
                ranges: some.to_vec()
            });
            let answer = ask!(
                self,
                "changing the letters",
                Retry::Always,
                dead_jobs_client.change_letters(request)
            )?;
            all.changed += answer.changed;
            all.claimed.extend(answer.claimed);
        }
        Ok(all)
    }

    /// One page of [`Admin::list_jobs`]. This is for dlog's own commands.
    #[doc(hidden)]
    pub async fn page_of_jobs(
        &self,
        queue: &str,
        state: v1::JobState,
        from: Option<v1::JobRange>,
    ) -> Result<v1::ListJobsResponse, Error> {
        let request = v1::ListJobsRequest { queue: queue.to_owned(), state: state.into(), from };
        let page = ask!(self, "listing the jobs", Retry::Always, jobs_client.list_jobs(request));
        page.map_err(Error::of_read)
    }

    /// A queue's topics and settings as they are stored. This is for dlog's own commands.
    #[doc(hidden)]
    pub async fn queue_definition(&self, queue: &str) -> Result<v1::QueueDefinition, Error> {
        Ok(self.ask_for_queue(queue, true).await?.definition.unwrap_or_default())
    }

    /// A queue's jobs in one state, in ranges of offsets. Dead ones are those without letters.
    ///
    /// # Errors
    /// As [`Admin::describe_queue`].
    pub async fn list_jobs(
        &self,
        queue: &str,
        state: v1::JobState,
    ) -> Result<v1::ListJobsResponse, Error> {
        let mut all = v1::ListJobsResponse::default();
        loop {
            let mut page = self.page_of_jobs(queue, state, all.next.take()).await?;
            all.jobs.append(&mut page.jobs);
            all = v1::ListJobsResponse { jobs: all.jobs, hidden: all.hidden + page.hidden, ..page };
            if all.next.is_none() {
                return Ok(all);
            }
        }
    }

    /// Retries or discards those of these jobs that are dead, and returns their number. After an
    /// error, some may have changed, and the call can be repeated.
    ///
    /// # Errors
    /// As [`Admin::list_jobs`].
    pub async fn change_dead_jobs(
        &self,
        queue: &str,
        change: v1::DeadJobsChange,
        jobs: &[v1::JobRange],
    ) -> Result<u64, Error> {
        let mut changed = 0;
        for some in jobs.chunks(RANGES_AT_ONCE) {
            let jobs = unnamed(some);
            let request =
                v1::ChangeDeadJobsRequest { queue: queue.to_owned(), change: change.into(), jobs };
            let answer = ask!(
                self,
                "changing the dead jobs",
                Retry::Always,
                jobs_client.change_dead_jobs(request)
            );
            changed += answer?.changed;
        }
        Ok(changed)
    }

    async fn ask_for_queue(
        &self,
        queue: &str,
        definition_only: bool,
    ) -> Result<v1::DescribeQueueResponse, Error> {
        let request = v1::DescribeQueueRequest { queue: queue.to_owned(), definition_only };
        let answer =
            ask!(self, "describing the queue", Retry::Always, queues_client.describe(request));
        answer.map_err(Error::of_read)
    }
}

/// Requests need no names of topics.
pub(super) fn unnamed(jobs: &[v1::JobRange]) -> Vec<v1::JobRange> {
    jobs.iter().map(|jobs| v1::JobRange { topic: String::new(), ..jobs.clone() }).collect()
}
