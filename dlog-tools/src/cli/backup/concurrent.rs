//! Runs jobs with limited concurrency.

use anyhow::Context;
use tokio::task::JoinSet;

/// Partitions that are copied at once. Each costs a connection and a few batches in memory.
const AT_ONCE: usize = 8;

/// Runs the jobs, and returns their results in order of completion. The first error cancels the
/// rest.
pub async fn run<T: Send + 'static>(
    jobs: impl IntoIterator<Item = impl Future<Output = anyhow::Result<T>> + Send + 'static>,
) -> anyhow::Result<Vec<T>> {
    let (mut running, mut results) = (JoinSet::new(), Vec::new());
    let mut jobs = jobs.into_iter();
    loop {
        while running.len() < AT_ONCE
            && let Some(job) = jobs.next()
        {
            running.spawn(job);
        }
        match running.join_next().await {
            Some(ended) => results.push(ended.context("a copy task failed")??),
            None => return Ok(results),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

    #[tokio::test]
    async fn all_are_run_and_never_too_many() {
        let running = Arc::new(AtomicUsize::new(0));
        let job = |number: usize| {
            let running = Arc::clone(&running);
            async move {
                assert!(running.fetch_add(1, SeqCst) < AT_ONCE);
                tokio::task::yield_now().await;
                running.fetch_sub(1, SeqCst);
                if number == 100 { Err(anyhow::anyhow!("no")) } else { Ok(number) }
            }
        };
        let mut results = run((0..50).map(job)).await.expect("all are good");
        results.sort_unstable();
        assert_eq!(results, (0..50).collect::<Vec<_>>());
        run((80..120).map(job)).await.expect_err("one isn't");
    }
}
