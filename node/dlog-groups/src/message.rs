//! [`Message`]: what a coordinator sends to the leader of another log, or tells its node.

use crate::queue::exchange::{Burial, Span};
use crate::transactions::Target;
use dlog_core::transaction::{Check, CheckId, Marker};

/// It leaves like an answer, after its step is committed. It may get lost.
#[derive(Clone, Debug, PartialEq)]
pub enum Message {
    /// Ends a transaction in a partition (`ProposeMarker`) or in a group
    /// ([`crate::Request::Marker`]). The result comes back as
    /// [`crate::transactions::Request::Marked`].
    Marker { id: String, marker: Marker, target: Target },
    /// A group asks the coordinator of a transactional id
    /// ([`crate::transactions::Request::Check`]). The result comes back as
    /// [`crate::Request::Checked`].
    Check { id: CheckId, check: Check, group: String },
    /// For the node's metrics.
    Decided(Decision),
    /// The result comes back as [`crate::queue::Request::Buried`].
    Bury(Box<Burial>),
    /// For the node's log: a group has lost its offsets in these topics.
    Expired { group: String, topics: Vec<String> },
    /// For the node's log: jobs that are finished without an accept or a copy.
    GivenUp { queue: String, span: Span, fate: Fate },
}

/// Why jobs are given up.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fate {
    /// They have died, and the queue has no dead-letter topic. It may have kept their offsets.
    Dead { is_kept: bool },
    /// They were dead, and can't be retried any more.
    Dropped { why: &'static str },
    /// Their records were deleted.
    Lost,
}

/// How a transaction ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decision {
    Committed,
    Aborted,
    TimedOut,
}
