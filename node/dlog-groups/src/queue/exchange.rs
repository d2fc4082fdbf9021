//! The messages between a queue's coordinator and the leaders of its partitions. They are protobuf,
//! since nodes send them to each other as they are.

use crate::request::Partition;
use dlog_core::{PartitionIndex, TopicId};
use std::ops::Range;

/// Consecutive offsets of one partition.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Message)]
pub struct Span {
    #[prost(uint64, tag = "1")]
    pub topic: u64,
    #[prost(uint32, tag = "2")]
    pub index: u32,
    #[prost(uint64, tag = "3")]
    pub first: u64,
    /// The offset after the last.
    #[prost(uint64, tag = "4")]
    pub end: u64,
}

impl Span {
    pub fn new((topic, index): Partition, offsets: Range<u64>) -> Span {
        Span { topic: topic.0, index: index.0, first: offsets.start, end: offsets.end }
    }

    pub fn partition(&self) -> Partition {
        (TopicId(self.topic), PartitionIndex(self.index))
    }

    pub fn offsets(&self) -> Range<u64> {
        self.first..self.end
    }
}

/// What becomes of locked jobs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum Verdict {
    /// They reached no worker, so the delivery doesn't count.
    GiveBack = 0,
    Accept = 1,
    Release = 2,
    Reject = 3,
    Renew = 4,
    /// The offsets have no records. They may reach beyond what was ever handed out.
    Skip = 5,
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct Settlement {
    #[prost(message, required, tag = "1")]
    pub span: Span,
    #[prost(fixed64, tag = "2")]
    pub holder: u64,
    #[prost(enumeration = "Verdict", tag = "3")]
    pub verdict: i32,
    /// Replaces the retry delay of a release. Jobs that are given back wait for it too.
    #[prost(uint64, optional, tag = "4")]
    pub delay_ms: Option<u64>,
    /// The message of the dead letters, if the jobs die.
    #[prost(string, tag = "5")]
    pub reason: String,
    /// Whether compaction has removed the skipped records, so that their jobs count as lost.
    #[prost(bool, tag = "6")]
    pub is_compacted: bool,
}

impl Settlement {
    pub fn new(span: Span, holder: u64, verdict: Verdict) -> Settlement {
        Settlement { span, holder, verdict: verdict.into(), ..Settlement::default() }
    }
}

/// What a partition's replica can read. All of it is committed, so a deposed leader's offer does no
/// harm.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Offer {
    /// The topic's name, by which the queue knows it.
    #[prost(string, tag = "1")]
    pub name: String,
    /// From the log start to the end of all records.
    #[prost(message, required, tag = "2")]
    pub span: Span,
    /// Where a reader of committed records stops.
    #[prost(uint64, tag = "3")]
    pub stable_end: u64,
    /// How many offsets right below the log start were no jobs.
    #[prost(uint64, tag = "4")]
    pub hidden: u64,
}

/// Settles jobs, and then locks others.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Exchange {
    #[prost(string, tag = "1")]
    pub queue: String,
    #[prost(message, repeated, tag = "2")]
    pub settlements: Vec<Settlement>,
    /// By Kafka's rules, a partition's settlements apply whole or not at all, and renewals can be
    /// forbidden.
    #[prost(bool, tag = "3")]
    pub is_kafka: bool,
    /// Who gets the locks: a random number of one take, or of one of Kafka's sessions.
    #[prost(fixed64, tag = "4")]
    pub holder: u64,
    /// Tells the locks of this attempt from the holder's others. Each repeat has the next number.
    #[prost(fixed32, tag = "5")]
    pub round: u32,
    /// So many attempts before this one had no answer. What they have locked is given back.
    #[prost(uint32, tag = "6")]
    pub unanswered: u32,
    /// Releases all that the holder has, after the settlements.
    #[prost(bool, tag = "7")]
    pub leaves: bool,
    #[prost(uint32, tag = "8")]
    pub count: u32,
    #[prost(message, repeated, tag = "9")]
    pub offers: Vec<Offer>,
    /// The id of the member that asks, if it is one of Kafka's consumers.
    #[prost(string, tag = "10")]
    pub member: String,
}

/// Offsets on which a settlement had no effect.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Refused {
    /// The settlement's position in the request.
    #[prost(uint32, tag = "1")]
    pub number: u32,
    #[prost(message, required, tag = "2")]
    pub span: Span,
}

/// Jobs that were locked together.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct Lock {
    #[prost(message, required, tag = "1")]
    pub span: Span,
    /// From 1.
    #[prost(uint32, tag = "2")]
    pub delivery: u32,
    /// Whether they are due, whatever their records say.
    #[prost(bool, tag = "3")]
    pub is_hurried: bool,
}

/// The answer to an [`Exchange`].
#[derive(Clone, PartialEq, prost::Message)]
pub struct Exchanged {
    #[prost(message, repeated, tag = "1")]
    pub refused: Vec<Refused>,
    #[prost(message, repeated, tag = "2")]
    pub locks: Vec<Lock>,
    /// With a count of 0: whether another count would have got a job.
    #[prost(bool, tag = "3")]
    pub has_jobs: bool,
    #[prost(string, repeated, tag = "4")]
    pub topics: Vec<String>,
    #[prost(uint32, tag = "5")]
    pub lock_ms: u32,
    #[prost(uint32, tag = "6")]
    pub deliveries: u32,
    #[prost(bool, tag = "7")]
    pub is_committed: bool,
    /// Unless it is 0, the leader delivers only the jobs that are due.
    #[prost(uint32, tag = "8")]
    pub delay_max_ms: u32,
    /// The member's fetch should end after this time, since it keeps the member from its next job.
    #[prost(uint32, optional, tag = "9")]
    pub wait_max_ms: Option<u32>,
    /// The queue is ordered, so a job that asks for a delay dies. From level 11.
    #[prost(bool, tag = "10")]
    pub refuses_delays: bool,
}

impl Exchanged {
    /// Whether the leader must read each job's header before it delivers the job.
    pub fn reads_times(&self) -> bool {
        self.delay_max_ms > 0 || self.refuses_delays
    }
}

/// Who has chosen a dead-letter topic. Neither field is set if authentication was off.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Setter {
    #[prost(string, tag = "1")]
    pub user: String,
    #[prost(bool, tag = "2")]
    pub is_admin: bool,
}

/// Dead jobs with the same history.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Dying {
    #[prost(message, required, tag = "1")]
    pub span: Span,
    #[prost(uint32, tag = "2")]
    pub deliveries: u32,
    #[prost(string, tag = "3")]
    pub reason: String,
}

/// Asks a partition's leader to copy dead jobs to the dead-letter topic.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Burial {
    #[prost(string, tag = "1")]
    pub queue: String,
    /// Tells its result from that of an earlier burial.
    #[prost(uint64, tag = "2")]
    pub id: u64,
    /// At least one; all of one partition, by offset.
    #[prost(message, repeated, tag = "3")]
    pub runs: Vec<Dying>,
    #[prost(string, tag = "4")]
    pub dead_letter: String,
    #[prost(message, required, tag = "5")]
    pub setter: Setter,
    #[prost(bool, tag = "6")]
    pub is_committed: bool,
}

/// The result of a [`Burial`].
#[derive(Clone, PartialEq, prost::Message)]
pub struct Buried {
    /// Its jobs below this offset are done with.
    #[prost(uint64, tag = "1")]
    pub below: u64,
    /// A majority has the copies of so many.
    #[prost(uint64, tag = "2")]
    pub copied: u64,
    /// Those below this offset had no records any more.
    #[prost(uint64, tag = "3")]
    pub log_start: u64,
    /// Where the copies are.
    #[prost(message, optional, tag = "4")]
    pub letters: Option<Span>,
    /// The jobs of the copies, in their order.
    #[prost(message, repeated, tag = "5")]
    pub jobs: Vec<Span>,
}

/// Asks the leader of a dead-letter topic's partition for the letters of a queue.
#[derive(Clone, PartialEq, prost::Message)]
pub struct LetterSearch {
    #[prost(string, tag = "1")]
    pub queue: String,
    #[prost(message, required, tag = "2")]
    pub span: Span,
}

/// The answer to a [`LetterSearch`].
#[derive(Clone, PartialEq, prost::Message)]
pub struct LettersFound {
    /// The first part of the span. It is empty at the end of the log.
    #[prost(message, required, tag = "1")]
    pub read: Span,
    /// The queue's letters in it, in their order.
    #[prost(message, repeated, tag = "2")]
    pub letters: Vec<Span>,
    /// The name of their topic.
    #[prost(string, tag = "3")]
    pub topic: String,
    /// Whether `read` ends where the log does.
    #[prost(bool, tag = "4")]
    pub is_at_end: bool,
}

/// Asks the leader of a partition when the jobs are due that were never handed out.
#[derive(Clone, PartialEq, prost::Message)]
pub struct TimeSearch {
    #[prost(message, required, tag = "1")]
    pub span: Span,
    #[prost(bool, tag = "2")]
    pub is_committed: bool,
    #[prost(uint32, tag = "3")]
    pub delay_max_ms: u32,
}

/// The answer to a [`TimeSearch`]. Its times are in milliseconds since the Unix epoch.
#[derive(Clone, PartialEq, prost::Message)]
pub struct TimesFound {
    /// The offset after those that were read.
    #[prost(uint64, tag = "1")]
    pub end: u64,
    /// The times of the jobs that aren't due.
    #[prost(int64, repeated, tag = "2")]
    pub due_ms: Vec<i64>,
    /// Since when the oldest of the others has waited.
    #[prost(int64, optional, tag = "3")]
    pub ready_since_ms: Option<i64>,
}

/// Partitions, each with the delayed job that holds a queue's start there. A question has only the
/// partitions.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Starts {
    #[prost(message, repeated, tag = "1")]
    pub starts: Vec<DelayedStart>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct DelayedStart {
    #[prost(message, required, tag = "1")]
    pub job: Span,
    #[prost(string, tag = "2")]
    pub queue: String,
    /// In milliseconds since the Unix epoch.
    #[prost(int64, tag = "3")]
    pub due_ms: i64,
}
