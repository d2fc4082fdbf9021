//! Hides and deletes the queues in which commands below level 8 note the letters that they have
//! sent.

use dlog_client::v1::GroupSummary;
use dlog_client::{Admin, Error};
use dlog_core::queue::{KIND, progress_for, progress_of, reads_letters};
use futures_util::future::join_all;

/// A queue that can't be described passes for a user's, and so stays visible.
async fn is_bookkeeping(admin: &Admin, name: &str) -> bool {
    let Some(owner) = progress_for(name) else { return false };
    let Ok(owner) = admin.describe_queue(owner).await else { return false };
    if owner.letter_topics.is_empty() {
        return false;
    }
    let Ok(queue) = admin.describe_queue(name).await else { return false };
    let is_unused =
        queue.jobs.locked + queue.jobs.delayed + queue.jobs.dying + queue.jobs.dead == 0;
    is_unused && reads_letters(&queue.topics, &owner.letter_topics)
}

/// The groups that users know of.
pub async fn without_bookkeeping(admin: &Admin, all: Vec<GroupSummary>) -> Vec<GroupSummary> {
    let shown = |group: GroupSummary| async move {
        let is_hidden = group.kind == KIND && Box::pin(is_bookkeeping(admin, &group.group)).await;
        (!is_hidden).then_some(group)
    };
    join_all(all.into_iter().map(shown)).await.into_iter().flatten().collect()
}

/// As [`Admin::delete_group`]. A queue's bookkeeping goes with it, or else shows in the lists.
pub async fn delete_group(admin: &Admin, group: &str, topics: Vec<String>) -> Result<u32, Error> {
    let progress = progress_of(group);
    let has_bookkeeping = topics.is_empty() && is_bookkeeping(admin, &progress).await;
    let positions = admin.delete_group(group, topics).await?;
    if has_bookkeeping {
        let _ = admin.delete_group(&progress, Vec::new()).await;
    }
    Ok(positions)
}
