//! The wait before the next attempt, on the runtime's clock.

use super::{Next, Retry, Tries};
use crate::deadline::Deadline;
use crate::error::Error;
use std::time::Duration;

/// A change is not tried again with less time than this.
const CHANGE_TIME_MIN: Duration = Duration::from_millis(100);

impl Tries {
    /// Whether no further attempt may begin. A change that the deadline cuts short has an unknown
    /// outcome, although all attempts before it were refused.
    pub(crate) fn is_too_late(&self, deadline: Deadline) -> bool {
        deadline.has_passed()
            || (self.retry != Retry::Always
                && deadline.remaining(CHANGE_TIME_MIN) < CHANGE_TIME_MIN)
    }

    /// Waits before the next attempt; `error` is the error of the latest attempt.
    ///
    /// # Errors
    /// Past the deadline: `timeout` with `error` as its cause, or `error` itself if only another
    /// node could have helped.
    pub(crate) async fn pause(
        &mut self,
        error: Error,
        hinted: bool,
        what: &str,
        deadline: Deadline,
    ) -> Result<Next, Error> {
        if deadline.has_passed() {
            return Err(self.too_late(error, what));
        }
        let (next, wait) = self.next(&error, hinted);
        tracing::debug!(what, %error, ?next, ?wait, "tried again");
        deadline.sleep(wait).await;
        if self.retry != Retry::Always && self.is_too_late(deadline) {
            deadline.sleep(CHANGE_TIME_MIN).await;
            return Err(self.too_late(error, what));
        }
        self.earlier = Some(error);
        Ok(next)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dlog_core::{ErrorCode, ErrorDetail, Stage};

    fn rejected(code: ErrorCode) -> Error {
        Error::new(ErrorDetail::rejected(code, Stage::Service, "said"))
    }

    #[tokio::test]
    async fn a_refused_change_gets_no_attempt_that_the_deadline_would_cut_short() {
        for retry in [Retry::IfRejected, Retry::Patiently] {
            let (mut tries, soon) = (Tries::new(retry, 1), Deadline::after(CHANGE_TIME_MIN / 2));
            let error = tries
                .pause(rejected(ErrorCode::NoLeader), false, "it", soon)
                .await
                .expect_err("too late");
            assert_eq!(
                (error.code(), error.outcome()),
                (ErrorCode::Timeout, dlog_core::Outcome::Rejected)
            );
        }
    }

    #[tokio::test]
    async fn past_the_deadline_the_last_error_is_the_cause() {
        let mut tries = Tries::new(Retry::Always, 1);
        let passed = Deadline::after(Duration::ZERO);
        let error = tries
            .pause(rejected(ErrorCode::NoLeader), false, "it", passed)
            .await
            .expect_err("too late");
        assert_eq!(error.code(), ErrorCode::Timeout);
        assert!(std::error::Error::source(&error).is_some());
        let later = Deadline::after(Duration::from_secs(3600));
        tries.pause(rejected(ErrorCode::NoLeader), false, "it", later).await.expect("time is left");
        let cut = Error::new(ErrorDetail::unknown(
            ErrorCode::Unavailable,
            Stage::Connection,
            "cut short",
        ));
        let error = tries.pause(cut, false, "it", passed).await.expect_err("too late");
        let cause = std::error::Error::source(&error).expect("a cause").to_string();
        assert!(
            cause.contains("no_leader"),
            "a try that was cut short hides what was wrong: {cause}"
        );
        tries.set_elsewhere(true);
        let error = tries
            .pause(rejected(ErrorCode::CorruptData), false, "it", passed)
            .await
            .expect_err("too late");
        assert_eq!(error.code(), ErrorCode::CorruptData, "not hidden behind a timeout");
    }
}
