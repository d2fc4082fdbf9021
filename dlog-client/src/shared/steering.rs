//! Moves and pauses the partitions of a [`SharedConsumer`].

use super::SharedConsumer;
use super::member::TopicPartition;
use crate::consumer::Start;
use crate::error::Error;
use dlog_core::{ErrorCode, Offset};

impl SharedConsumer {
    /// Goes on in one of the member's partitions at `to`, and returns that offset. The group
    /// commits it within a second, so records before it count as done. Safe to cancel: nothing has
    /// moved then.
    ///
    /// # Errors
    /// `group_in_use` unless the member reads the partition; `offset_out_of_range` as
    /// [`OnGap`](crate::OnGap) says; `invalid_argument` if the consumer is transactional;
    /// `timeout`.
    pub async fn seek(&mut self, partition: &TopicPartition, to: Start) -> Result<Offset, Error> {
        if self.next_commit.is_some() {
            return Err(Error::rejected(
                ErrorCode::InvalidArgument,
                "a transactional consumer can only `rewind`",
            ));
        }
        let beginning = self.starts.at(partition, to, &mut self.readers.warnings).await?;
        let next = beginning.range.position.next;
        if !self.link.member().moves_to(partition, next) {
            let text =
                format!("this member doesn't read {}/{}", partition.topic, partition.partition);
            return Err(Error::rejected(ErrorCode::GroupInUse, text));
        }
        self.read.remove(partition);
        self.readers.restart(beginning);
        self.has_ended = false;
        Ok(next)
    }

    /// Returns no records of this partition until [`SharedConsumer::resume`], or until the member
    /// loses or [rewinds](SharedConsumer::rewind) it.
    /// The member keeps the partition, and the stream doesn't end while it has unread records.
    pub fn pause(&mut self, partition: &TopicPartition) {
        self.readers.set_paused(partition, true);
    }

    /// Goes on with a paused partition where it stopped.
    pub fn resume(&mut self, partition: &TopicPartition) {
        self.readers.set_paused(partition, false);
    }
}
