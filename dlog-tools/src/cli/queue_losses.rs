//! Says which jobs of queues a command takes away, since no count of a queue shows them afterwards.

use crate::format::out;
use dlog_client::queue::{JobCounts, QueueDescription};
use dlog_client::{Admin, Error};
use dlog_core::text::escape;
use futures_util::future::try_join_all;
use std::collections::BTreeMap;
use std::time::Duration;

/// The queues only decide on a warning, so a cluster that is slow to tell isn't awaited.
const WAIT: Duration = Duration::from_secs(2);

async fn all_queues(admin: &Admin) -> Vec<QueueDescription> {
    let describe = async {
        let mut groups = admin.list_groups().await?;
        groups.retain(|group| group.kind == dlog_core::queue::KIND);
        try_join_all(groups.iter().map(|group| admin.describe_queue(&group.group))).await
    };
    tokio::time::timeout(WAIT, describe).await.ok().and_then(Result::<_, Error>::ok).unwrap_or_default()
}

/// The unfinished jobs in the partitions that `is_meant` chooses, in words, if there are any.
pub fn unfinished(queue: &QueueDescription, is_meant: impl Fn(&str, u32) -> bool) -> Option<String> {
    let all = Vec::from_iter(queue.partitions.iter().filter(|one| is_meant(&one.topic, one.partition)));
    let sum = |count: fn(&JobCounts) -> u64| all.iter().map(|one| count(&one.jobs)).sum::<u64>();
    let count = sum(|jobs| jobs.ready.unwrap_or(0) + jobs.locked + jobs.delayed + jobs.dying);
    let is_known = all.iter().all(|one| one.jobs.ready.is_some());
    let dying = Some(sum(|jobs| jobs.dying)).filter(|dying| *dying > 0);
    let dying = dying.map(|dying| format!(", {dying} of them dead and not yet copied")).unwrap_or_default();
    let bound = if is_known { "" } else { "at least " };
    (count > 0 || !is_known).then(|| format!("{bound}{count} unfinished jobs{dying}"))
}

/// The warnings for a topic that is about to be deleted.
pub async fn of_deletion(admin: &Admin, topic: &str) -> Vec<String> {
    let warning = |queue: &QueueDescription| {
        let name = escape(&queue.queue);
        if queue.dead_letter.as_deref() == Some(topic) {
            return Some(format!("warning: without {topic}, queue {name} can't finish its dead jobs"));
        }
        let jobs = unfinished(queue, |of, _| of == topic)?;
        Some(format!("warning: with {topic}, queue {name} loses {jobs}"))
    };
    all_queues(admin).await.iter().filter_map(warning).collect()
}

pub fn compacts(config: &BTreeMap<String, String>) -> bool {
    config.get("cleanup.policy").is_some_and(|policy| policy.contains("compact"))
}

pub fn warn_of_replaced_jobs(queue: &str, topic: &str) {
    out::note(format!(
        "warning: compaction of {topic} removes a job of queue {} once its key has a newer record, and the queue \
         doesn't count that as lost",
        escape(queue)
    ));
}

/// Warns of what it means for queues that this topic is compacted from now on.
pub async fn warn_of_compaction(admin: &Admin, topic: &str) {
    for queue in all_queues(admin).await {
        if queue.topics.iter().any(|own| own == topic) {
            warn_of_replaced_jobs(&queue.queue, topic);
        } else if queue.dead_letter.as_deref() == Some(topic) {
            let name = escape(&queue.queue);
            out::note(format!("warning: a compacted {topic} takes no dead letters, so queue {name} can't finish them"));
        }
    }
}
