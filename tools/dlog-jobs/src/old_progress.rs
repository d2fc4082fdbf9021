//! [`OldProgress`]: how version 0.6 notes the letters that were retried or discarded. It applies
//! until the upgrade to 0.7 is finished.
//!
//! The starts of a second queue say up to where the letters are settled. So there are no claims,
//! and a letter is settled only after all before it.

use crate::ranges::joined;
use dlog_client::queue::QueueSettings;
use dlog_client::v1::{GroupPosition, JobRange};
use dlog_client::{Admin, Error, ErrorCode, Offset};
use dlog_core::queue::progress_of;
use std::time::Duration;

#[derive(Clone, Debug)]
pub struct OldProgress {
    /// The name of the second queue.
    name: String,
    dead_letter: String,
}

impl OldProgress {
    /// `None` if the queue has no dead-letter topic.
    pub async fn of(admin: &Admin, queue: &str) -> Result<Option<OldProgress>, Error> {
        let dead_letter = admin.describe_queue(queue).await?.dead_letter;
        Ok(dead_letter.map(|dead_letter| OldProgress { name: progress_of(queue), dead_letter }))
    }

    /// The offsets of each partition that are not settled.
    pub async fn unread(&self, admin: &Admin) -> Result<Vec<JobRange>, Error> {
        let topic = &self.dead_letter;
        let starts = match admin.describe_queue(&self.name).await {
            Err(error) if error.code() == ErrorCode::UnknownGroup => Vec::new(),
            described => described?.partitions,
        };
        let partitions = match admin.refresh_topic(topic, Duration::ZERO).await {
            Err(error) if error.code() == ErrorCode::UnknownTopic => return Ok(Vec::new()),
            count => count?,
        };
        let topic_id = admin.topic_id(topic).await?.0;
        let rest = |partition| {
            let start = starts.iter().find(|it| it.topic == *topic && it.partition == partition);
            let first = start.map_or(0, |it| it.start.0);
            JobRange {
                topic: topic.clone(),
                topic_id,
                partition,
                first,
                end: Offset::MAX.0,
                ..JobRange::default()
            }
        };
        Ok((0..partitions).map(rest).collect())
    }

    /// Settles the offsets of a batch up to the first that is not done with.
    pub async fn settle(&self, admin: &Admin, batch: Vec<(JobRange, bool)>) -> Result<(), Error> {
        let positions = positions(batch);
        if positions.is_empty() {
            return Ok(());
        }
        admin.ensure_queue(&self.name, &[&self.dead_letter], &QueueSettings::default()).await?;
        admin.set_positions(&self.name, positions).await
    }
}

fn positions(batch: Vec<(JobRange, bool)>) -> Vec<GroupPosition> {
    let done = batch.into_iter().take_while(|(_, is_done)| *is_done).map(|(covered, _)| covered);
    let position = |JobRange { topic, partition, end, .. }| GroupPosition {
        topic,
        partition,
        offset: end,
        metadata: String::new(),
    };
    joined(done).into_iter().map(position).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_position_passes_a_letter_that_was_not_sent() {
        let batch = [(0, 0, true), (0, 1, true), (1, 7, true), (1, 8, false), (1, 9, true)];
        let batch = batch.map(|(partition, first, is_done)| {
            (JobRange { partition, first, end: first + 1, ..JobRange::default() }, is_done)
        });
        let found =
            Vec::from_iter(positions(batch.into()).iter().map(|it| (it.partition, it.offset)));
        assert_eq!(found, [(0, 2), (1, 8)]);
    }
}
