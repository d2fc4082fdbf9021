//! The requests to the coordinator of a transactional id, its answers and its errors.

use super::Scope;
use crate::request::Partition;
use dlog_core::transaction::{Check, Marker, ProducerEpoch, TRANSACTIONAL_ID_BYTES_MAX};
use dlog_core::{MonotonicTime, ProducerId};
use std::sync::Arc;
use std::time::Duration;

/// The most partitions of a transaction.
pub const PARTITIONS_MAX: usize = 10_000;
/// The most groups of a transaction.
pub const GROUPS_MAX: usize = 100;

/// What takes part in a transaction, and gets a marker at its end.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Target {
    Partition(Partition),
    Group(String),
}

/// A request about the transactions of one id.
#[derive(Clone, Debug, PartialEq)]
pub enum Request {
    /// A new instance of a producer fences the earlier ones, and aborts their transaction.
    Init {
        id: String,
        timeout: Duration,
        /// The sender's present epoch, if it only wants the next one after an error.
        producer: Option<ProducerEpoch>,
        /// When its connection was accepted, for Kafka's clients.
        connected: Option<MonotonicTime>,
        /// An unused producer id, after [`TransactionError::NeedsProducerId`].
        spare: Option<ProducerId>,
    },
    /// Adds partitions or groups, and opens a transaction if none is open.
    Register {
        id: String,
        producer: ProducerEpoch,
        targets: Vec<Target>,
        protocol: Protocol,
    },
    /// A partition or group asks before it begins a transaction.
    Check {
        check: Check,
        target: Target,
        /// A partition of a deleted topic. If that is registered, `target` counts as registered
        /// too.
        replaces: Option<Target>,
    },
    /// Commits or aborts.
    End {
        id: String,
        producer: ProducerEpoch,
        commits: bool,
        protocol: Protocol,
        /// Whether the answer waits for the markers too, though not longer than a second.
        awaits_markers: bool,
        /// As for [`Request::Init`].
        spare: Option<ProducerId>,
    },
    /// An operator aborts, as the timeout would. The answer waits for the markers.
    Abort {
        id: String,
    },
    Describe {
        id: String,
    },
    /// The ids of this coordinator whose transaction is open or ending, or has just ended.
    List,
    /// Puts off the commits in a scope, for at most [`super::HOLD_MAX`]. The answer comes when the
    /// earlier commits have their markers there. Each attempt at a cut has a new number.
    Hold {
        hold: u64,
        scope: Arc<Scope>,
        within: Duration,
    },
    /// Ends a hold.
    Release {
        hold: u64,
    },
    /// Deletes the idle ids that [`super::expired`] has found, unless they were used since.
    Forget(Vec<(String, i64)>),
    /// What became of a [`crate::message::Message::Marker`]. It gets no answer.
    Marked {
        id: String,
        marker: Marker,
        target: Target,
        is_acknowledged: bool,
    },
}

impl Request {
    /// The transactional id, unless the request is about all.
    pub fn id(&self) -> Option<&str> {
        match self {
            Request::Init { id, .. }
            | Request::Register { id, .. }
            | Request::End { id, .. }
            | Request::Abort { id }
            | Request::Describe { id }
            | Request::Marked { id, .. } => Some(id),
            Request::Check { check, .. } => Some(&check.transactional_id),
            Request::List | Request::Hold { .. } | Request::Release { .. } | Request::Forget(_) => {
                None
            }
        }
    }
}

/// How a client tells its transactions apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// Kafka's old protocol: all transactions of a producer have the same epoch. So only the
    /// connection shows that a request is late.
    Old {
        /// When the request's connection was accepted.
        connected: MonotonicTime,
    },
    /// Each transaction has an epoch of its own (KIP-890).
    New,
}

/// A coordinator's answer.
#[derive(Clone, Debug, PartialEq)]
pub enum Answer {
    /// To [`Request::Init`]: the producer id and epoch to use.
    Producer(ProducerEpoch),
    /// To [`Request::Register`] and [`Request::Check`]: the number of the open transaction.
    Open(u64),
    /// To [`Request::End`], once the decision is committed.
    Ended {
        /// The producer id and epoch for the next transaction.
        next: ProducerEpoch,
        /// Whether all markers are committed too.
        is_complete: bool,
    },
    /// To [`Request::Describe`], and to [`Request::Abort`]: there a state of
    /// [`TransactionState::Committing`] or [`TransactionState::Committed`] says that nothing was
    /// aborted.
    Described(Described),
    /// To [`Request::List`], and empty to [`Request::Forget`].
    Listed(Vec<Described>),
    /// To [`Request::Hold`].
    Held,
    /// To [`Request::Release`].
    Released {
        /// Whether no commit in its scope was decided since the hold began.
        has_lasted: bool,
        /// Whether a commit has waited for it.
        has_put_off: bool,
    },
}

/// A transactional id and its newest transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Described {
    pub id: String,
    pub producer: ProducerEpoch,
    pub state: TransactionState,
    /// When the open or ending transaction began, in milliseconds since the Unix epoch.
    pub began_ms: Option<i64>,
    /// When the ending transaction was decided.
    pub decided_ms: Option<i64>,
    pub timeout: Duration,
    /// Those of the open or ending transaction, sorted.
    pub partitions: Vec<Partition>,
    pub groups: Vec<String>,
}

/// The state of an id's newest transaction. While one is ending and the next is registered, it is
/// that of the ending one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TransactionState {
    /// The producer has had none yet.
    Empty,
    Open,
    /// It is decided, and some markers aren't acknowledged.
    Committing,
    Aborting,
    Committed,
    Aborted,
}

/// Why a coordinator refuses a request.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TransactionError {
    #[error("a transactional id has 1 to {TRANSACTIONAL_ID_BYTES_MAX} bytes")]
    InvalidId,
    /// The node decides this, by its own setting.
    #[error(
        "a transaction's timeout is 1 ms to {0:?}; `dlog serve --transaction-timeout-max` raises \
         that"
    )]
    InvalidTimeout(Duration),
    #[error("the transactional id is unknown, or has expired")]
    UnknownId,
    #[error("the transactional id belongs to another producer id; start the producer again")]
    WrongProducerId,
    #[error(
        "the producer is fenced: its transaction has timed out or was aborted, or a newer producer \
         has its id"
    )]
    Fenced,
    #[error("no transaction is open, or it has ended with the other result")]
    InvalidState,
    #[error("the partition or group wasn't added to an open transaction")]
    NotRegistered,
    #[error("a transaction has at most {PARTITIONS_MAX} partitions and {GROUPS_MAX} groups")]
    TooLarge,
    #[error("the previous transaction hasn't ended in all of its partitions; try again")]
    Ending,
    /// The connection is older than one that has used the id. It must be closed.
    #[error("the request came on an old connection; connect again")]
    Late,
    /// Repeat the request with `spare`. Clients never see this.
    #[error("the request needs a new producer id")]
    NeedsProducerId,
}
