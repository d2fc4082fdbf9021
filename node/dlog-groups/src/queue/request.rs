//! The requests about queues, and their answers.

use super::exchange::{Buried, Exchange, Exchanged, LettersFound, Setter, Span};
use super::stored::{Delay, Dropped, Failure};
use crate::request::{CommittedOffset, Partition};
use dlog_core::TopicId;
use dlog_core::queue::Settings;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

#[derive(Clone, Debug, PartialEq)]
pub enum Request {
    Configure(Configure),
    /// Reads the settings of a name without a queue, or changes them, which needs level 7. Answered
    /// with [`Answer::Defined`].
    Preset(Configure),
    /// Answered with [`Answer::Defined`].
    Define {
        queue: String,
    },
    /// Answered with [`Answer::Status`].
    Status {
        queue: String,
    },
    /// Moves starts. Only one that moves forward keeps the jobs after it as they are. The queue
    /// gains their `topics`.
    Seek {
        queue: String,
        topics: BTreeSet<String>,
        positions: Vec<(Partition, CommittedOffset)>,
    },
    Exchange(Exchange),
    /// Answered with [`Answer::Jobs`]: the jobs in a state, from a partition and an offset on.
    Jobs {
        queue: String,
        state: JobState,
        from: (Partition, u64),
    },
    /// Answered with [`Answer::Changed`].
    ChangeDead {
        queue: String,
        change: DeadChange,
        spans: Vec<Span>,
    },
    /// Changes the jobs that wait in these spans. Answered with [`Answer::Changed`].
    ChangeDelayed {
        queue: String,
        change: DelayedChange,
        spans: Vec<Span>,
        /// In these topics, it also changes those that were never handed out. Their offsets must
        /// exist.
        new_in: BTreeMap<TopicId, String>,
    },
    /// Answered with [`Answer::Jobs`]: so many ranges of delayed jobs, by their times.
    Soonest {
        queue: String,
        count: usize,
    },
    /// Answered with [`Answer::Failures`].
    Failures {
        queue: String,
    },
    /// Answered with [`Answer::Saved`]: the jobs that a backup needs, from a partition and an
    /// offset on.
    Save {
        queue: String,
        from: (Partition, u64),
    },
    /// Takes such ranges, in their order. Answered with [`Answer::Changed`], which counts the
    /// ranges, or refused as full. It needs level 10.
    Restore {
        queue: String,
        ranges: Vec<Saved>,
    },
    /// Answered with [`Answer::Letters`]: the ranges from a letter on, or the first page.
    Letters {
        queue: String,
        from: Option<(Partition, u64)>,
    },
    /// Answered with [`Answer::ChangedLetters`]. It needs level 8.
    ChangeLetters {
        queue: String,
        change: LetterChange,
        ranges: Vec<LetterRange>,
    },
    /// Answered with [`Answer::Uncounted`], or refused as full. It needs level 8.
    CountLetters {
        queue: String,
        found: LettersFound,
    },
    /// The result of a [`Burial`](super::exchange::Burial). It gets no answer itself.
    Buried {
        queue: String,
        partition: Partition,
        id: u64,
        result: Result<Buried, String>,
    },
    /// One of Kafka's consumers joins, stays or leaves.
    Beat(Beat),
    /// Follows a [`Beat`], with the ids and partition counts of the member's topics.
    Assign {
        queue: String,
        member: String,
        topics: BTreeMap<String, (TopicId, u32)>,
    },
}

impl Request {
    pub fn queue(&self) -> &str {
        match self {
            Request::Configure(Configure { queue, .. })
            | Request::Preset(Configure { queue, .. })
            | Request::Define { queue }
            | Request::Status { queue }
            | Request::Seek { queue, .. }
            | Request::Exchange(Exchange { queue, .. })
            | Request::Jobs { queue, .. }
            | Request::ChangeDead { queue, .. }
            | Request::ChangeDelayed { queue, .. }
            | Request::Soonest { queue, .. }
            | Request::Failures { queue }
            | Request::Save { queue, .. }
            | Request::Restore { queue, .. }
            | Request::Letters { queue, .. }
            | Request::ChangeLetters { queue, .. }
            | Request::CountLetters { queue, .. }
            | Request::Buried { queue, .. }
            | Request::Beat(Beat { queue, .. })
            | Request::Assign { queue, .. } => queue,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JobState {
    Locked,
    Delayed,
    /// Only those that were handed out before.
    Ready,
    Dying,
    /// Only those without letters.
    Dead,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeadChange {
    /// They are ready again, with all their deliveries.
    Retry,
    Discard,
    /// Finished jobs become dead ones, as a backup has them.
    Restore,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DelayedChange {
    Discard,
    /// They are due at once, and the times in their records no longer count. It needs level 10.
    Hurry,
}

/// Neighbouring jobs, as a backup has them. The offsets between two ranges are finished.
#[derive(Clone, Debug, PartialEq)]
pub struct Saved {
    pub span: Span,
    pub state: SavedState,
    pub deliveries: u32,
    pub is_hurried: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub enum SavedState {
    Waiting(Delay),
    /// With the reason.
    Dying(String),
    /// They have no letters.
    Dead,
    /// They are listed only because they were hurried, and may be retried by their letters.
    Finished,
    /// Only for a restore: they are finished, whatever workers have done with them.
    Final,
    /// As `New`. The jobs from here on that an earlier restore has left become new too.
    Rewound,
    /// The last range of a partition. It is empty, and no later job was ever handed out.
    New,
}

/// A job that waits for a delivery.
#[derive(Clone, Debug, PartialEq)]
pub struct WaitingJob {
    pub job: Span,
    pub deliveries: u32,
    pub left: Duration,
    /// The whole length of its wait.
    pub delay: Duration,
    /// Why its last delivery has failed.
    pub reason: Option<String>,
}

/// Offsets of a dead-letter topic that may have waiting letters of a queue.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct LetterRange {
    pub letters: Span,
    /// If the queue remembers them: one job for each letter.
    pub jobs: Option<Span>,
    /// Whether it has no jobs, and a node has found one of the queue's letters at each offset.
    pub is_counted: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LetterChange {
    /// The remembered jobs are ready again, with all their deliveries.
    Retry,
    /// No letter waits there any more.
    Settle,
    /// The caller is about to send single letters back, and nobody else shall.
    Claim,
    Release,
    /// The queue remembers these jobs, as a backup has them.
    Restore,
    /// The letters were deleted.
    Expire,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct LetterPage {
    pub ranges: Vec<LetterRange>,
    /// Where the next page begins.
    pub next: Option<Span>,
    /// On the first page: from where on nothing is known of a partition. That is 0 in the others.
    pub tails: BTreeMap<Partition, u64>,
    /// On the first page: the newest first.
    pub deaths: Vec<Failure>,
    /// On the first page: where the queue has ever remembered or settled a letter.
    pub topics_with_history: BTreeSet<TopicId>,
}

/// Neighbouring jobs with the same history.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Listed {
    pub span: Span,
    pub deliveries: Option<u32>,
    /// The time until their lock or delay ends. Ready jobs have none if they were hurried.
    pub left: Option<Duration>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct JobPage {
    pub jobs: Vec<Listed>,
    /// Where the next page begins.
    pub next: Option<Span>,
    /// Whether the queue has room for further dead jobs.
    pub keeps_dead: bool,
}

/// Creates or alters a queue.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Configure {
    pub queue: String,
    /// Whether the node has found the queue. If that has changed, the request is refused.
    pub exists: bool,
    /// Whether a group without members becomes the queue.
    pub adopts: bool,
    /// Topics to add.
    pub topics: BTreeSet<String>,
    /// Topics of the queue that don't exist. It waits for them to come back, unless it needs the
    /// room.
    pub deleted: BTreeSet<String>,
    /// Where to begin in their partitions, unless the queue has a start there.
    pub starts: Vec<(Partition, u64)>,
    /// `None` restores a default.
    pub settings: BTreeMap<String, Option<String>>,
    pub setter: Setter,
    /// From level 8 on: the dead-letter topic that this change replaces.
    pub former_dead_letter: Option<TopicId>,
    pub is_dry_run: bool,
}

/// The heartbeat of one of Kafka's consumers. Its epochs are those of [`crate::consumer_group`].
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Beat {
    pub queue: String,
    pub member: String,
    pub epoch: i32,
    pub client: String,
    pub host: String,
    pub rack: Option<String>,
    /// `None` if they haven't changed.
    pub topics: Option<BTreeSet<String>>,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Answer {
    /// To [`Request::Configure`] and [`Request::Define`].
    Defined(Definition),
    Status(Status),
    Exchanged(Exchanged),
    Jobs(JobPage),
    /// The number of jobs.
    Changed(u64),
    /// The newest first.
    Failures(Vec<Failure>),
    Saved {
        ranges: Vec<Saved>,
        next: Option<Span>,
    },
    Letters(LetterPage),
    ChangedLetters(Vec<LetterRange>),
    /// The next offsets to read in that partition.
    Uncounted(Range<u64>),
    /// To a [`Request::Beat`] of a member that stays: its topics.
    Subscribed {
        topics: BTreeSet<String>,
        definition: Definition,
    },
    /// The partitions are left out if the member knows them.
    Assigned {
        epoch: i32,
        partitions: Option<Vec<Partition>>,
    },
    Done,
}

/// What a queue reads, and how.
#[derive(Clone, Debug, PartialEq)]
pub struct Definition {
    /// By name, so that a topic that is made again stays. A partition without a start begins at 0.
    pub topics: BTreeSet<String>,
    /// The settings that were set.
    pub own: BTreeMap<String, String>,
    pub settings: Settings,
    pub setter: Setter,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Status {
    pub definition: Definition,
    pub partitions: BTreeMap<Partition, Progress>,
    /// Whether only retries are handed out, in the partitions where jobs wait.
    pub is_full: bool,
    /// Whether it or its coordinator has used half of the room for unfinished jobs.
    pub is_half_full: bool,
    pub dropped: Dropped,
    /// The dead jobs with letters that it remembers.
    pub remembered: u64,
    /// The first offset that may have a waiting letter, in the partitions that have ranges.
    pub first_letters: Vec<(Partition, u64)>,
    /// The waiting letters that were counted, since it doesn't remember their jobs.
    pub counted: u64,
    /// The next offsets to read in each partition of letters that it knows. They may be none.
    pub uncounted: BTreeMap<Partition, Range<u64>>,
}

/// A queue's state in one partition.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Progress {
    pub start: u64,
    pub next: u64,
    /// The jobs below `next` that a take could get.
    pub due: u64,
    /// For how long the first of them has been due.
    pub due_for: Option<Duration>,
    pub delayed: u64,
    /// The lowest job that waits, unless it is due. It holds back an ordered partition.
    pub first_delayed: Option<WaitingJob>,
    pub locked: u64,
    pub dying: u64,
    pub dead: u64,
    /// The jobs that were dead, and that `dead` no longer counts.
    pub revived: u64,
    /// The dead jobs without letters that can be retried in place, and the offset of the first.
    pub kept: u64,
    pub first_kept: Option<u64>,
    /// The dead jobs that can't be retried, and when that last grew.
    pub dropped: u64,
    pub dropped_ms: i64,
    pub lost: u64,
    /// When jobs were last lost, in milliseconds since the Unix epoch; 0 if never.
    pub lost_ms: i64,
    /// Why the last burial has failed.
    pub trouble: Option<String>,
}

impl Progress {
    /// The jobs below `next` that aren't finished.
    pub fn unfinished(&self) -> u64 {
        self.due + self.delayed + self.locked + self.dying
    }
}
