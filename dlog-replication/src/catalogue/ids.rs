//! The next id of each kind that the catalogue assigns. Ids only rise, so none is reused, even
//! after a deletion.

use super::recovery::SKIPPED_IDS;
use super::state::{IdsValue, Key};
use crate::changes::Changes;
use crate::command::AllocateProducerIds;
use crate::outcome::{CommandOutcome, Rejection, RejectionCode};
use dlog_core::limits::PRODUCER_ID_BLOCK;
use dlog_core::{LogId, ProducerId, Term, TopicId};
use std::ops::Range;

/// The most producer ids in one block, so that no command with a wrong count can use up the ids.
pub const PRODUCER_IDS_MAX: u32 = 100_000;
const _: () = assert!(PRODUCER_ID_BLOCK <= PRODUCER_IDS_MAX);
/// The difference between the greatest reported term and the first term of new logs. The replicas
/// of a deleted topic may have held some more elections after the report.
const TERM_DISTANCE: u64 = 64;
/// The greatest first term of a log. Kafka's protocol has only 31 bits for a term, and the log
/// needs room for further elections.
const FIRST_TERM_MAX: u64 = 1 << 30;
/// Where topic ids go on at random. Cursors stay short, and every JSON reader keeps such numbers
/// exact.
const RANDOM_TOPICS: Range<u64> = 1 << 32..1 << 43;

/// The next ids of topics, logs and producers. Topic ids begin at 1, and log 0 is that of group 0.
/// New logs begin in `first_term`.
///
/// Invariant: no field ever becomes lower.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Ids {
    next_topic: TopicId,
    next_log: LogId,
    next_producer: ProducerId,
    first_term: Term,
}

impl Default for Ids {
    fn default() -> Ids {
        Ids {
            next_topic: TopicId(1),
            next_log: LogId(1),
            next_producer: ProducerId(0),
            first_term: Term::ZERO,
        }
    }
}

impl Ids {
    pub(crate) fn load(&mut self, value: IdsValue) -> Result<(), String> {
        if value.next_topic == 0 || value.next_log == 0 || value.next_producer < 0 {
            return Err("a next id is out of its range".to_owned());
        }
        self.next_topic = TopicId(value.next_topic);
        self.next_log = LogId(value.next_log);
        self.next_producer = ProducerId(value.next_producer);
        self.first_term = Term(value.first_term);
        Ok(())
    }

    /// Nothing is stored before the first id is assigned, so that a new catalogue has no entries.
    pub(crate) fn save(&self, changes: &mut Changes) {
        if *self == Ids::default() {
            return;
        }
        let value = IdsValue {
            next_topic: self.next_topic.0,
            next_log: self.next_log.0,
            next_producer: self.next_producer.0,
            first_term: self.first_term.0,
        };
        changes.put(Key::Ids, &value);
    }

    pub(crate) fn next_topic(&self) -> TopicId {
        self.next_topic
    }

    pub(crate) fn next_log(&self) -> LogId {
        self.next_log
    }

    /// The term in which new logs begin.
    pub(crate) fn first_term(&self) -> Term {
        self.first_term
    }

    /// Makes new logs begin above `told`, the greatest term of a deleted topic's replicas. If a new
    /// topic gets the same name, clients that know the old topic would ignore leaders with lower
    /// terms.
    pub(crate) fn begin_above(&mut self, told: Term, changes: &mut Changes) {
        let first = Term(told.0.saturating_add(TERM_DISTANCE).min(FIRST_TERM_MAX));
        if told > Term::ZERO && first > self.first_term {
            self.first_term = first;
            self.save(changes);
        }
    }

    /// Checks that there are ids for one more topic with this many partitions.
    pub(crate) fn check_topic(&self, partitions: u32) -> Result<(), Rejection> {
        let topic = self.next_topic.0.checked_add(1);
        let log = self.next_log.0.checked_add(u64::from(partitions));
        match (topic, log) {
            (Some(_), Some(_)) => Ok(()),
            _ => Err(Rejection::new(
                RejectionCode::LimitReached,
                "the topic or log ids of this cluster are used up",
            )),
        }
    }

    /// Leaves the ids that every cluster has, so that no cursor or ETag of another one fits a new
    /// topic. The next [`take_topic`](Self::take_topic) stores that.
    pub(crate) fn scatter_topics(&mut self, seed: u64) {
        let Range { start, end } = RANDOM_TOPICS;
        if seed != 0 && self.next_topic.0 < start {
            self.next_topic = TopicId(start + seed % (end - start));
        }
    }

    /// Takes a topic id and `partitions` consecutive log ids. Returns the topic id and the first
    /// log id. Call [`check_topic`](Self::check_topic) before.
    pub(crate) fn take_topic(
        &mut self,
        partitions: u32,
        changes: &mut Changes,
    ) -> (TopicId, LogId) {
        let topic = self.next_topic;
        self.next_topic.0 += 1;
        (topic, self.take_logs(partitions, changes))
    }

    /// Takes `partitions` consecutive log ids and returns the first. Call
    /// [`check_topic`](Self::check_topic) before.
    pub(crate) fn take_logs(&mut self, partitions: u32, changes: &mut Changes) -> LogId {
        let first = self.next_log;
        self.next_log.0 += u64::from(partitions);
        self.save(changes);
        first
    }

    /// With the id of the `cluster`, which is a hash of random numbers, the ids go on from a place
    /// that follows from it. So a producer that comes from another cluster has none of them.
    pub(crate) fn allocate_producers(
        &mut self,
        allocate: &AllocateProducerIds,
        cluster: Option<[u8; 16]>,
        changes: &mut Changes,
    ) -> Result<CommandOutcome, Rejection> {
        let count = allocate.count;
        if !(1..=PRODUCER_IDS_MAX).contains(&count) {
            let message =
                format!("{count} producer ids were asked for; allowed are 1 to {PRODUCER_IDS_MAX}");
            return Err(Rejection::new(RejectionCode::InvalidArgument, message));
        }
        let first = self.first_producer(cluster);
        let Some(next) = first.0.checked_add(i64::from(count)) else {
            return Err(Rejection::new(
                RejectionCode::LimitReached,
                "the producer ids of this cluster are used up",
            ));
        };
        self.next_producer = ProducerId(next);
        self.save(changes);
        Ok(CommandOutcome::ProducerIds { first, count })
    }

    fn first_producer(&self, cluster: Option<[u8; 16]>) -> ProducerId {
        match cluster {
            Some(cluster) if self.next_producer.is_counted() => Ids::first_random_producer(cluster),
            _ => self.next_producer,
        }
    }

    fn first_random_producer(cluster: [u8; 16]) -> ProducerId {
        let Range { start, end } = ProducerId::RANDOM;
        ProducerId(start + (u128::from_be_bytes(cluster) % (end - start) as u128) as i64)
    }

    /// Whether this cluster, and no other one, has given the id.
    pub(crate) fn has_given(&self, producer: ProducerId, cluster: [u8; 16]) -> bool {
        (Ids::first_random_producer(cluster).0..self.next_producer.0).contains(&producer.0)
    }

    /// Passes the ids that lost nodes may have given.
    pub(crate) fn skip(&mut self, cluster: Option<[u8; 16]>, first_term: Term) {
        self.next_topic.0 += u64::from(SKIPPED_IDS);
        self.next_log.0 += u64::from(SKIPPED_IDS);
        self.next_producer = ProducerId(self.first_producer(cluster).0 + (1 << 32));
        self.first_term = first_term;
    }
}
