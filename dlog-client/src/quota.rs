//! A quota slows a client down. The time that it takes doesn't count against timeouts.

use crate::client::Client;
use crate::deadline::Deadline;
use crate::error::Error;
use dlog_core::error::ErrorReason;
use std::sync::Once;
use std::time::Duration;

/// An operator may raise the quota meanwhile, so a client asks again after this time.
const WAIT_MAX: Duration = Duration::from_secs(1);

/// Says once in a process why it is slow.
pub(crate) fn warn() {
    static WARNED: Once = Once::new();
    WARNED.call_once(|| {
        tracing::warn!("this user's quota slows the requests down; `dlog user quota` changes it");
    });
}

/// How long to wait if a quota has caused this error, which the log then says.
pub fn wait_after(error: &Error) -> Option<Duration> {
    (error.detail().reason == Some(ErrorReason::Quota)).then(|| {
        warn();
        asked_wait(error)
    })
}

/// The wait that a node has asked for with its error.
pub(crate) fn asked_wait(error: &Error) -> Duration {
    let asked = Duration::from_millis(error.detail().retry_after_ms.unwrap_or(0).into());
    if error.detail().reason == Some(ErrorReason::Quota) { asked.min(WAIT_MAX) } else { asked }
}

impl Client {
    /// Lets single requests wait as long as their user's quota demands, as streams do. Otherwise
    /// they fail at their timeout. It isn't part of the stable interface.
    #[doc(hidden)]
    #[must_use]
    pub fn waiting_for_quota(mut self) -> Client {
        self.waits_for_quota = true;
        self
    }

    /// The deadline of a request whose latest attempt has failed with `error`.
    pub(crate) fn deadline_after(&self, error: &Error, deadline: Deadline) -> Deadline {
        if !self.waits_for_quota {
            return deadline;
        }
        wait_after(error).map_or(deadline, |wait| deadline.max(self.deadline().later_by(wait)))
    }
}
