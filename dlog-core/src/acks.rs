//! [`Acks`]: what a producer waits for.

use crate::{ErrorCode, ErrorDetail, Stage};
use std::fmt;
use std::str::FromStr;

/// How durable a record is when its producer gets the ack.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Default)]
pub enum Acks {
    /// Synced on a majority of the partition's voters.
    #[default]
    Quorum,
    /// Synced on the leader alone. May be lost when the leader fails.
    Leader,
    /// Synced on a majority, and on every replica that is in sync at that moment.
    All,
}

impl Acks {
    /// The acks of a request's field, numbered as in `common.proto`.
    ///
    /// # Errors
    /// `invalid_argument` for a number that this version doesn't know.
    pub fn from_message(number: i32) -> Result<Acks, ErrorDetail> {
        match number {
            0 | 1 => Ok(Acks::Quorum),
            2 => Ok(Acks::Leader),
            3 => Ok(Acks::All),
            _ => {
                let message = format!("acks {number} is unknown; use quorum, leader or all");
                Err(ErrorDetail::rejected(ErrorCode::InvalidArgument, Stage::Service, message))
            }
        }
    }

    /// The acks as a request's field.
    pub fn to_message(self) -> i32 {
        match self {
            Acks::Quorum => 1,
            Acks::Leader => 2,
            Acks::All => 3,
        }
    }

    /// The name on the command line.
    pub const fn name(self) -> &'static str {
        match self {
            Acks::Quorum => "quorum",
            Acks::Leader => "leader",
            Acks::All => "all",
        }
    }
}

impl fmt::Display for Acks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// The error for an unknown name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("acks {0:?} is unknown; use quorum, leader or all")]
pub struct UnknownAcks(pub String);

impl FromStr for Acks {
    type Err = UnknownAcks;

    fn from_str(name: &str) -> Result<Acks, UnknownAcks> {
        let all = [Acks::Quorum, Acks::Leader, Acks::All];
        all.into_iter().find(|acks| acks.name() == name).ok_or_else(|| UnknownAcks(name.to_owned()))
    }
}
