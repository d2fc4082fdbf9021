//! Lists, retries and discards the jobs that wait for a delivery, and saves and restores them.

use super::Admin;
use super::queues::{RANGES_AT_ONCE, unnamed};
use crate::client::Retry;
use crate::connection::Connection;
use crate::error::Error;
use dlog_core::queue::SAVED_RANGES_MAX;
use dlog_protocol::{message, services, v1};
use std::time::Duration;

impl Admin {
    /// Makes those of these jobs due that wait for a delivery, and returns their number. The times
    /// that their producers have set no longer count. After an error, some may be due, and the call
    /// can be repeated.
    ///
    /// # Errors
    /// As [`Admin::describe_queue`].
    pub async fn retry_delayed_jobs(
        &self,
        queue: &str,
        jobs: &[v1::JobRange],
    ) -> Result<u64, Error> {
        self.hurry_jobs(queue, jobs, false).await
    }

    /// The same, perhaps also for jobs that were never handed out. This is for dlog's own commands.
    #[doc(hidden)]
    pub async fn hurry_jobs(
        &self,
        queue: &str,
        jobs: &[v1::JobRange],
        includes_new: bool,
    ) -> Result<u64, Error> {
        let mut hurried = 0;
        for some in jobs.chunks(RANGES_AT_ONCE) {
            let request = message!(HurryRequest {
                queue: queue.to_owned(),
                jobs: unnamed(some),
                includes_new: includes_new
            });
            let answer = ask!(
                self,
                "retrying the jobs",
                Retry::Always,
                unfinished_jobs_client.hurry(request)
            );
            hurried += answer?.hurried;
        }
        Ok(hurried)
    }

    /// Finishes those of these jobs that wait for a delivery, and returns their number. After an
    /// error, some may be finished, and the call can be repeated. A job that its producer has
    /// delayed waits only once a worker has asked for it.
    ///
    /// # Errors
    /// As [`Admin::describe_queue`].
    pub async fn discard_delayed_jobs(
        &self,
        queue: &str,
        jobs: &[v1::JobRange],
    ) -> Result<u64, Error> {
        self.discard_jobs(queue, jobs, false).await
    }

    /// The same, perhaps also for jobs that were never handed out. This is for dlog's own commands.
    #[doc(hidden)]
    pub async fn discard_jobs(
        &self,
        queue: &str,
        jobs: &[v1::JobRange],
        includes_new: bool,
    ) -> Result<u64, Error> {
        let mut discarded = 0;
        for some in jobs.chunks(RANGES_AT_ONCE) {
            let request = message!(DiscardDelayedRequest {
                queue: queue.to_owned(),
                jobs: unnamed(some),
                includes_new: includes_new
            });
            let answer = ask!(
                self,
                "discarding the jobs",
                Retry::Always,
                delayed_jobs_client.discard(request)
            );
            discarded += answer?.discarded;
        }
        Ok(discarded)
    }

    /// The jobs that have come back, and are ready, until it has `enough` ranges. This is for dlog's
    /// own commands.
    #[doc(hidden)]
    pub async fn list_ready_jobs(
        &self,
        queue: &str,
        enough: usize,
    ) -> Result<Vec<v1::JobRange>, Error> {
        let mut all = Vec::new();
        let mut from = None;
        loop {
            let request =
                v1::ListJobsRequest { queue: queue.to_owned(), from, ..Default::default() };
            let page = ask!(
                self,
                "listing the jobs",
                Retry::Always,
                delayed_jobs_client.list_ready(request)
            );
            let page = page.map_err(Error::of_read)?;
            all.extend(page.jobs);
            from = page.next;
            if from.is_none() || all.len() >= enough {
                return Ok(all);
            }
        }
    }

    /// So many ranges of delayed jobs, by their times. This is for dlog's own commands.
    #[doc(hidden)]
    pub async fn list_soonest_jobs(
        &self,
        queue: &str,
        count: u32,
    ) -> Result<v1::ListJobsResponse, Error> {
        let request = message!(ListSoonestRequest { queue: queue.to_owned(), count: count });
        ask!(self, "listing the jobs", Retry::Always, unfinished_jobs_client.list_soonest(request))
            .map_err(Error::of_read)
    }

    /// The newest failed deliveries, the newest first. This is for dlog's own commands.
    #[doc(hidden)]
    pub async fn list_failures(&self, queue: &str) -> Result<Vec<v1::Death>, Error> {
        let request = message!(ListFailuresRequest { queue: queue.to_owned() });
        let answer = ask!(
            self,
            "listing the failures",
            Retry::Always,
            unfinished_jobs_client.list_failures(request)
        );
        Ok(answer.map_err(Error::of_read)?.failures)
    }

    /// A page of the jobs in all states. This is for dlog's own commands.
    #[doc(hidden)]
    pub async fn save_jobs(
        &self,
        queue: &str,
        from: Option<v1::JobRange>,
    ) -> Result<v1::SaveJobsResponse, Error> {
        let request = message!(SaveJobsRequest { queue: queue.to_owned(), from: from });
        ask!(self, "listing the jobs", Retry::Always, unfinished_jobs_client.save(request))
            .map_err(Error::of_read)
    }

    /// Returns how many of the ranges were new to the queue. Without any, it only checks that the
    /// cluster can restore jobs. This is for dlog's own commands.
    #[doc(hidden)]
    pub async fn restore_jobs(&self, queue: &str, ranges: &[v1::SavedJobs]) -> Result<u64, Error> {
        let mut restored = 0;
        for some in ranges.chunks(SAVED_RANGES_MAX).chain(ranges.is_empty().then_some(ranges)) {
            let request =
                message!(RestoreJobsRequest { queue: queue.to_owned(), ranges: some.to_vec() });
            let answer = ask!(
                self,
                "restoring the jobs",
                Retry::Always,
                unfinished_jobs_client.restore(request)
            );
            restored += answer?.restored;
        }
        Ok(restored)
    }
}
