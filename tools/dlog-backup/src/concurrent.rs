//! Runs jobs with limited concurrency.

use anyhow::Context;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

/// Partitions that are copied at once. Each costs a connection and a few batches in memory.
const AT_ONCE: usize = 8;
/// Topics that are in progress at once. A small one mostly waits for syncs, which they then share.
const TOPICS_AT_ONCE: usize = 32;

/// Keeps the partitions of all topics in progress to [`AT_ONCE`].
static COPYING: Semaphore = Semaphore::const_new(AT_ONCE);

/// Runs the jobs, and returns their results in the same order. The first error cancels the rest.
pub async fn run<T: Send + 'static>(
    jobs: impl IntoIterator<Item = impl Future<Output = anyhow::Result<T>> + Send + 'static>,
) -> anyhow::Result<Vec<T>> {
    up_to(AT_ONCE, jobs).await
}

/// As [`run`], with one job for each topic or group. They copy records only through [`partitions`].
pub(super) async fn topics<T: Send + 'static>(
    jobs: Vec<impl Future<Output = anyhow::Result<T>> + Send + 'static>,
) -> anyhow::Result<Vec<T>> {
    up_to(TOPICS_AT_ONCE, jobs).await
}

/// As [`run`], with one job for each partition of a topic. All calls share one limit, so memory and
/// connections don't grow with the number of topics in progress.
pub(super) async fn partitions<T: Send + 'static>(
    jobs: Vec<impl Future<Output = anyhow::Result<T>> + Send + 'static>,
) -> anyhow::Result<Vec<T>> {
    let mut in_turn = Vec::with_capacity(jobs.len());
    for job in jobs {
        in_turn.push(async move {
            let _permit = COPYING.acquire().await?;
            job.await
        });
    }
    run(in_turn).await
}

async fn up_to<T: Send + 'static>(
    limit: usize,
    jobs: impl IntoIterator<Item = impl Future<Output = anyhow::Result<T>> + Send + 'static>,
) -> anyhow::Result<Vec<T>> {
    let mut running = JoinSet::new();
    let mut results = Vec::new();
    let mut jobs = jobs.into_iter().enumerate();
    loop {
        while running.len() < limit
            && let Some((number, job)) = jobs.next()
        {
            running.spawn(async move { job.await.map(|result| (number, result)) });
        }
        let Some(ended) = running.join_next().await else { break };
        results.push(ended.context("a copy task failed")??);
    }
    results.sort_by_key(|(number, _)| *number);
    Ok(results.into_iter().map(|(_, result)| result).collect())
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
        assert_eq!(run((0..50).map(job)).await.expect("all are good"), Vec::from_iter(0..50));
        run((80..120).map(job)).await.expect_err("one isn't");
    }

    #[tokio::test]
    async fn the_partitions_of_all_topics_share_one_limit() {
        let (running, most) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicUsize::new(0)));
        let partition = |number: usize| {
            let (running, most) = (Arc::clone(&running), Arc::clone(&most));
            async move {
                most.fetch_max(running.fetch_add(1, SeqCst) + 1, SeqCst);
                tokio::task::yield_now().await;
                running.fetch_sub(1, SeqCst);
                anyhow::Ok(number)
            }
        };
        let topic =
            |number: usize| partitions(vec![partition(2 * number), partition(2 * number + 1)]);
        let results = topics(Vec::from_iter((0..50).map(topic))).await.expect("all are good");
        assert_eq!((results.concat(), most.load(SeqCst)), (Vec::from_iter(0..100), AT_ONCE));
    }
}
