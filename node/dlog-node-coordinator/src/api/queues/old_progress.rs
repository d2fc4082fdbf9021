//! The second queue in which the command of version 0.6 notes how far it has sent letters back.

use super::dead_letters::no_leader;
use super::{QueueApi, in_time};
use dlog_core::error::{ErrorCode, ErrorDetail};
use dlog_core::queue::{progress_for, progress_of, reads_letters};
use dlog_core::{Offset, PartitionIndex};
use dlog_groups::queue::exchange::Span;
use dlog_groups::queue::{LetterChange, LetterRange, Request};
use dlog_node::api::coordinators::unread;
use dlog_node::api::lookup;
use dlog_node_runtime::auth::Caller;
use dlog_protocol::v1::{DescribeQueueRequest, DescribeQueueResponse, QueuePartition};

impl QueueApi {
    /// Tells a queue that is coordinated here which of its letters that command has sent.
    pub(super) async fn settle_old_progress(
        &self,
        queue: &str,
        letter_topics: &[String],
    ) -> Result<(), ErrorDetail> {
        if letter_topics.is_empty() {
            return Ok(());
        }
        let request = DescribeQueueRequest { queue: progress_of(queue), definition_only: false };
        let progress = match QueueApi::new(self.groups.forwarding()).describe_all(request).await {
            Err(error) if is_missing(&error) => return Ok(()),
            described => described?,
        };
        if !reads_letters(&progress.definition.unwrap_or_default().topics, letter_topics) {
            return Ok(());
        }
        let ranges = self.sent_letters(&progress.partitions).await?;
        let request = Request::ChangeLetters {
            queue: queue.to_owned(),
            change: LetterChange::Settle,
            ranges,
        };
        self.ask(request).await.map(drop)
    }

    /// The letters before the starts. Retention moves a start too, and what it has deleted was
    /// never sent.
    async fn sent_letters(
        &self,
        partitions: &[QueuePartition],
    ) -> Result<Vec<LetterRange>, ErrorDetail> {
        let catalogue = self.context().node.catalogue();
        let mut existing = Vec::new();
        for one in partitions {
            let Some(topic) = catalogue.topic_by_name(&one.topic) else { continue };
            let info = lookup::partition(&catalogue, topic, PartitionIndex(one.partition))?;
            let has_lost = one.jobs.is_some_and(|jobs| jobs.lost > 0);
            existing.push((one, topic, info, has_lost.then_some((info.log, Offset(one.start)))));
        }
        let found = unread::find(
            &self.context().node,
            existing.iter().filter_map(|(.., place)| *place).collect(),
        )
        .await;
        let mut sent = Vec::new();
        for (one, topic, info, place) in existing {
            let first = match place {
                Some(place) => {
                    found.get(&place).ok_or_else(|| no_leader(topic, info.index))?.log_start
                }
                None => 0,
            };
            if first < one.start {
                sent.push(LetterRange::new(
                    Span::new((info.topic, info.index), first..one.start),
                    None,
                ));
            }
        }
        Ok(sent)
    }

    /// Whether a queue is such a second one. If that is unknown, it passes for a user's.
    pub(super) async fn is_old_progress(&self, described: &DescribeQueueResponse) -> bool {
        let (Some(definition), Some(jobs)) = (&described.definition, described.jobs) else {
            return false;
        };
        let is_unused = jobs.locked + jobs.delayed + jobs.dying + jobs.dead == 0;
        let Some(owner) = progress_for(&definition.queue) else { return false };
        if !is_unused {
            return false;
        }
        in_time(self.letter_topics_of(owner))
            .await
            .is_ok_and(|topics| reads_letters(&definition.topics, &topics))
    }

    async fn letter_topics_of(&self, queue: &str) -> Result<Vec<String>, ErrorDetail> {
        let request = DescribeQueueRequest { queue: queue.to_owned(), definition_only: true };
        Ok(self
            .describe_details(&Caller::node(self.context().node.auth()), request)
            .await?
            .letter_topics)
    }
}

/// The name may also belong to a group, or be too long.
fn is_missing(error: &ErrorDetail) -> bool {
    matches!(
        error.code,
        ErrorCode::UnknownGroup | ErrorCode::GroupInUse | ErrorCode::InvalidArgument
    )
}
