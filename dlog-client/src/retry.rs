//! Decides after a failed attempt whether another follows, after how long, and on which node. All
//! retry loops of this crate use it.
//!
//! The decisions use no clock and no randomness except a seed. Only `retry/pause.rs` waits.

mod pause;

use crate::backoff::backoff;
use crate::error::Error;
use dlog_core::backoff::Backoff;
use dlog_core::{ErrorCode, Outcome, Stage};
use std::time::Duration;

/// Whether a failed request may be made again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Retry {
    /// The request is idempotent.
    Always,
    /// As `Always`, but a node may need longer than usual, so an attempt gets all remaining time.
    Patiently,
    /// The request may be repeated only if it was definitely not applied.
    IfRejected,
}

/// The target of the next attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Next {
    /// To the same node, which is only busy.
    Same,
    /// To the leader that the error named.
    Hinted,
    /// To the leader by newer metadata.
    Ask,
}

/// The attempts of one request, or of one stream of requests.
///
/// Invariant: `outcome` is unknown once any attempt since the last success may have been applied.
#[derive(Debug)]
pub struct Tries {
    retry: Retry,
    /// Whether another node can be asked. It may succeed if the error concerns only one node, such
    /// as a damaged copy or the address of another cluster.
    elsewhere: bool,
    backoff: Backoff,
    outcome: Outcome,
    /// The latest error named a leader.
    hinted: bool,
    /// The error before the latest one.
    earlier: Option<Error>,
}

impl Tries {
    /// The state before the first attempt; `seed` decides the jitter of the waits.
    pub fn new(retry: Retry, seed: u64) -> Tries {
        Tries {
            retry,
            elsewhere: false,
            backoff: backoff(seed),
            outcome: Outcome::Rejected,
            hinted: false,
            earlier: None,
        }
    }

    /// Says whether another node can be asked.
    pub fn set_elsewhere(&mut self, elsewhere: bool) {
        self.elsewhere = elsewhere;
    }

    /// Whether an attempt since the last success may have been applied.
    pub(crate) fn outcome(&self) -> Outcome {
        self.outcome
    }

    /// Resets the state after a success.
    pub fn reset(&mut self) {
        self.backoff.reset();
        self.outcome = Outcome::Rejected;
        self.hinted = false;
        self.earlier = None;
    }

    /// Returns the error if another attempt may follow.
    ///
    /// # Errors
    /// The error for the caller, with the outcome of all attempts.
    pub fn judge(&mut self, error: Error) -> Result<Error, Error> {
        let unknown = error.outcome() == Outcome::Unknown;
        if unknown {
            self.outcome = Outcome::Unknown;
        }
        let again = self.allows(&error) && (self.retry != Retry::IfRejected || !unknown);
        if again { Ok(error) } else { Err(self.told(error)) }
    }

    /// The target of the next attempt, and the wait before it. `hinted` says that the error named a
    /// leader whose address is known. The first hint is followed at once. A second one in a row is
    /// followed after a wait, since two nodes may name each other.
    pub fn next(&mut self, error: &Error, hinted: bool) -> (Next, Duration) {
        let first_hint = hinted && !self.hinted;
        self.hinted = hinted;
        let wait = self.backoff.step().max(crate::quota::asked_wait(error));
        match error.code() {
            _ if first_hint => (Next::Hinted, Duration::ZERO),
            _ if hinted => (Next::Hinted, wait),
            ErrorCode::Overloaded | ErrorCode::NotInSync => (Next::Same, wait),
            _ => (Next::Ask, wait),
        }
    }

    /// The error for the caller after the deadline: `timeout` with `error` as its cause, or `error`
    /// itself if only another node could have helped.
    pub(crate) fn too_late(&mut self, error: Error, what: &str) -> Error {
        if error.is_retryable() {
            Error::timeout(self.outcome, what, Some(self.cause(error)))
        } else {
            self.told(error)
        }
    }

    /// The cause for the caller. If the deadline interrupted the last attempt, the error of the
    /// attempt before it says more.
    fn cause(&mut self, latest: Error) -> Error {
        let cut = latest.detail().stage == Stage::Connection;
        let earlier = self.earlier.take();
        if cut { earlier.unwrap_or(latest) } else { latest }
    }

    fn allows(&self, error: &Error) -> bool {
        let of_one_node = matches!(error.code(), ErrorCode::CorruptData | ErrorCode::WrongCluster);
        error.is_retryable() || (self.elsewhere && of_one_node)
    }

    fn told(&self, error: Error) -> Error {
        if self.outcome == Outcome::Unknown { error.with_outcome(Outcome::Unknown) } else { error }
    }
}

/// The error that stands for a round over nodes of which any could serve. Dead nodes are asked
/// last, and their silence must not hide why the others refuse.
pub(crate) fn more_telling(earlier: Option<Error>, latest: Error) -> Error {
    let is_silence = |error: &Error| error.stage() == Stage::Connection;
    earlier
        .filter(|earlier| is_silence(&latest) && !is_silence(earlier) && earlier.is_retryable())
        .unwrap_or(latest)
}

#[cfg(test)]
mod tests {
    use super::*;
    use dlog_core::ErrorDetail;

    fn rejected(code: ErrorCode) -> Error {
        Error::new(ErrorDetail::rejected(code, Stage::Service, "said"))
    }

    fn unknown(code: ErrorCode) -> Error {
        Error::new(ErrorDetail::unknown(code, Stage::Service, "said"))
    }

    #[test]
    fn what_may_be_applied_is_sent_again_only_where_that_is_safe() {
        for (retry, error, again) in [
            (Retry::Always, unknown(ErrorCode::Unavailable), true),
            (Retry::IfRejected, unknown(ErrorCode::Unavailable), false),
            (Retry::IfRejected, rejected(ErrorCode::Unavailable), true),
            (Retry::Always, rejected(ErrorCode::UnknownTopic), false),
        ] {
            assert_eq!(
                Tries::new(retry, 1).judge(error.clone()).is_ok(),
                again,
                "{retry:?} {error}"
            );
        }
    }

    /// A later refusal doesn't undo what an earlier attempt may have done.
    #[test]
    fn a_doubt_stays_until_something_succeeds() {
        let mut tries = Tries::new(Retry::Always, 1);
        tries.judge(unknown(ErrorCode::Unavailable)).expect("tried again");
        let told = tries.judge(rejected(ErrorCode::TopicExists)).expect_err("final");
        assert_eq!((told.code(), told.outcome()), (ErrorCode::TopicExists, Outcome::Unknown));
        tries.reset();
        let told = tries.judge(rejected(ErrorCode::TopicExists)).expect_err("final");
        assert_eq!(told.outcome(), Outcome::Rejected);
    }

    #[test]
    fn a_damaged_copy_is_read_elsewhere_if_there_is_an_elsewhere() {
        let mut tries = Tries::new(Retry::Always, 1);
        assert!(tries.judge(rejected(ErrorCode::CorruptData)).is_err());
        tries.set_elsewhere(true);
        assert!(tries.judge(rejected(ErrorCode::CorruptData)).is_ok());
    }

    #[test]
    fn the_first_hint_is_followed_at_once_and_a_busy_node_is_asked_again() {
        let mut tries = Tries::new(Retry::Always, 1);
        let error = rejected(ErrorCode::NotLeader);
        assert_eq!(tries.next(&error, true), (Next::Hinted, Duration::ZERO));
        let (next, wait) = tries.next(&error, true);
        assert!(next == Next::Hinted && wait > Duration::ZERO, "two nodes that name each other");
        assert_eq!(tries.next(&error, false).0, Next::Ask);
        assert_eq!(tries.next(&error, true), (Next::Hinted, Duration::ZERO));
        assert_eq!(tries.next(&rejected(ErrorCode::Overloaded), false).0, Next::Same);
        let asked = Error::new(
            ErrorDetail::rejected(ErrorCode::Overloaded, Stage::Admission, "full")
                .with_retry_after_ms(900),
        );
        assert!(tries.next(&asked, false).1 >= Duration::from_millis(900));
    }
}
