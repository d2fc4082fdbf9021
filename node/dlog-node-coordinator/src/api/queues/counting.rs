//! Counts the letters whose jobs a queue doesn't remember, so that none expires without a warning.
//!
//! They come from version 0.6, a restore or a mirror. The coordinator's node has the leaders of the
//! dead-letter topic read each offset once, and the queue stores where its letters are.

use super::dead_letters::{late, push_offset};
use super::{CALL_TIMEOUT, QueueApi, decode, encode, in_time};
use crate::api::groups::{forwarded, refusal, unexpected};
use crate::state::MeasuredQueue;
use dlog_core::Offset;
use dlog_core::batch::decode_records;
use dlog_core::error::ErrorDetail;
use dlog_core::limits::KIB;
use dlog_groups::GroupError;
use dlog_groups::queue::exchange::{LetterSearch, LettersFound, Span};
use dlog_groups::queue::{Answer, Request};
use dlog_node::api::lookup;
use dlog_node_runtime::base::errors::invalid_argument;
use dlog_node_runtime::shard::read::{Content, PartitionReader, Wanted};
use dlog_protocol::dead_letter::Origin;
use dlog_protocol::v1::QueueMessage;
use dlog_protocol::{Isolation, TopicRef};
use std::ops::Range;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// The records of one search are decoded beside the sockets, so they are few.
pub(super) const SEARCH_BYTES_MAX: usize = 256 * KIB;
const SEARCH_TIMEOUT: Duration = Duration::from_secs(10);
/// After this time, a queue with many letters lets the others have their turn.
const TURN: Duration = Duration::from_secs(5);

impl QueueApi {
    /// Counts the letters of a queue that is coordinated here. Returns whether it has finished.
    pub(super) async fn count_letters(
        &self,
        queue: &str,
        measured: &MeasuredQueue,
    ) -> Result<bool, ErrorDetail> {
        in_time(self.settle_old_progress(queue, &measured.letter_topics)).await?;
        let deadline = Instant::now() + TURN;
        let mut results = Vec::new();
        for span in &measured.uncounted {
            results.push(self.count_in(queue, *span, deadline).await);
        }
        results.into_iter().try_fold(true, |all, has_finished| Ok(has_finished? && all))
    }

    /// It searches at least once, so that a slow partition stops no other.
    async fn count_in(
        &self,
        queue: &str,
        span: Span,
        deadline: Instant,
    ) -> Result<bool, ErrorDetail> {
        let rest = |next: Range<u64>| Span::new(span.partition(), next);
        // What was written after the measurement can wait for the next one.
        let is_due = |next: Span| next.first < next.end.min(span.end);
        // Letters may have been settled or counted since the measurement.
        let nothing = LettersFound { read: rest(0..0), ..LettersFound::default() };
        let mut next = rest(self.store_found(queue, nothing).await?);
        while is_due(next) {
            let found = timeout(
                SEARCH_TIMEOUT,
                self.search_at_leader(&LetterSearch { queue: queue.to_owned(), span: next }),
            )
            .await;
            let found = found.map_err(|_| {
                late("the dead-letter topic's leader, its disk or the object store")
            })??;
            if found.read.offsets().is_empty() {
                break;
            }
            next = rest(self.store_found(queue, found).await?);
            if Instant::now() >= deadline {
                return Ok(!is_due(next));
            }
        }
        Ok(true)
    }

    /// Returns the next offsets to search.
    async fn store_found(
        &self,
        queue: &str,
        found: LettersFound,
    ) -> Result<Range<u64>, ErrorDetail> {
        match in_time(self.ask_here(Request::CountLetters { queue: queue.to_owned(), found }))
            .await?
        {
            Ok(Answer::Uncounted(next)) => Ok(next),
            Ok(_) => Err(unexpected()),
            Err(GroupError::Full) => {
                Err(invalid_argument("it has no room until dead jobs are retried or discarded"))
            }
            Err(error) => Err(refusal(&error)),
        }
    }

    async fn search_at_leader(&self, search: &LetterSearch) -> Result<LettersFound, ErrorDetail> {
        let Some(node) = self.other_leader(search.span.partition()).await? else {
            return self.search_here(search).await;
        };
        let peers = &self.context().node.peers();
        decode(&forwarded(peers.letter_peer(node)?.search(peers.request(encode(search))).await)?)
    }

    /// Answers another node's search for letters.
    ///
    /// # Errors
    /// Why the partition can't be read.
    pub async fn answer_search(&self, message: &QueueMessage) -> Result<QueueMessage, ErrorDetail> {
        self.search_here(&decode(message)?).await.map(|found| encode(&found))
    }

    async fn search_here(
        &self,
        LetterSearch { queue, span }: &LetterSearch,
    ) -> Result<LettersFound, ErrorDetail> {
        let catalogue = self.context().node.catalogue();
        let (topic, index) = span.partition();
        let topic = lookup::topic(&catalogue, &TopicRef::Id(topic))?;
        let log = lookup::partition(&catalogue, topic, index)?.log;
        let reader = PartitionReader::new(
            &self.context().node.leading_replica(log)?.0,
            Isolation::Uncommitted,
        );
        let end =
            reader.replica.leader_progress(Instant::now() + CALL_TIMEOUT).await?.high_watermark;
        let offsets = Offset(span.first)..end.min(Offset(span.end));
        let read = Span { end: span.first, ..*span };
        let mut found =
            LettersFound { read, topic: topic.name.to_string(), ..LettersFound::default() };
        if offsets.is_empty() {
            return Ok(found);
        }
        let wanted = Wanted { offsets, bytes_max: SEARCH_BYTES_MAX, is_plain: true };
        for piece in reader.pieces(&self.splits, self.context().node.memory(), &wanted).await? {
            (found.read.end, found.is_at_end) = (piece.offsets.end.0, piece.offsets.end >= end);
            let Content::Batch(batch) = piece.content else { continue };
            for one in decode_records(&batch).into_iter().flatten().map_while(Result::ok) {
                if Origin::of(&one.record).is_some_and(|origin| origin.queue == *queue) {
                    push_offset(&mut found.letters, span.partition(), one.offset.0);
                }
            }
        }
        Ok(found)
    }
}
