//! [`Confirmation`]: tells the catalogue that a membership change is complete.

use dlog_consensus::Membership;
use dlog_core::{LogId, LogIndex};

/// A log has the members that an intent asks for.
#[derive(Clone, Debug)]
pub struct Confirmation {
    pub log: LogId,
    /// The intent's version.
    pub intent: LogIndex,
    /// The entry of the log that made its membership.
    pub membership_index: LogIndex,
    pub membership: Membership,
}
