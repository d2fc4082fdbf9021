//! A queue hands out exactly the records that a reader gets, whatever the topic has lived through.

use super::life::Life;
use super::{nodes, topics};
use dlog_client::queue::{QueueSettings, Settled, Verdict};
use dlog_client::{Client, ClientOptions, Error};
use dlog_cluster_tests::wait;
use std::time::Duration;

/// A queue that the user owns.
const QUEUE: &str = "app.jobs";

/// Holds some jobs while a leader moves, releases them, and then accepts all.
pub fn finish_a_topic(life: &mut Life) {
    life.start_all();
    let topic = topics::some_where(life, |_| true);
    life.note(format!("a queue hands out {}", topic.name));
    let options = ClientOptions::new(life.cluster().servers().split(',')).with_timeout(wait::LONG);
    let wanted = Vec::from_iter(
        topic.rows().into_iter().map(|row| (row.partition, row.offset, row.timestamp)),
    );
    // An ordered queue needs two synced steps for each job.
    let is_ordered = wanted.len() <= 200;
    let work = async {
        let client = Client::lazy(options, life.user_login())?;
        let mut settings = QueueSettings::default();
        settings.lock = Some(10 * wait::LONG);
        settings.ordered = is_ordered.then_some(true);
        client.admin().create_queue(QUEUE, &[topic.name], &settings).await?;
        let queue = client.queue(QUEUE);
        let held = queue.take(5, Duration::ZERO).await?;
        nodes::move_leader(life);
        let released = queue
            .settle(held.iter().map(|job| (&job.receipt, Verdict::ReleaseAfter(Duration::ZERO))))
            .await?;
        assert!(released.iter().all(|settled| *settled == Settled::Ok), "a lock was lost");
        let mut finished = Vec::new();
        while let jobs @ [_, ..] = &queue.take(7, Duration::ZERO).await?[..] {
            queue.settle(jobs.iter().map(|job| (&job.receipt, Verdict::Accept))).await?;
            finished.extend(
                jobs.iter().map(|job| (job.partition, job.offset.0, job.record.timestamp.0)),
            );
        }
        Ok::<_, Error>(finished)
    };
    let mut finished =
        tokio::runtime::Runtime::new().expect("a runtime").block_on(work).expect("the queue works");
    if is_ordered {
        finished.sort_by_key(|(partition, ..)| *partition);
    } else {
        finished.sort_unstable();
    }
    assert_eq!(finished, wanted);
    let left = life.user(&format!("queue describe {QUEUE} -o json --timeout 60s")).ok().json();
    assert!(["ready", "locked", "delayed", "dead"].iter().all(|state| left[state] == 0), "{left}");
    assert!(left["lost"] == 0 || topic.was_compacted, "{left}");
    life.step(format!("queue delete {QUEUE} --yes"));
}
