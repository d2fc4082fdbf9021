//! [`OffsetExpiry`]: a coordinator deletes expired offsets only once group 0 has confirmed the
//! cluster's `offsets.retention.minutes`. Its search finds them, keeps them, and runs again after
//! the answer, so no request waits for group 0.

use dlog_node_runtime::shard::replicas::Replicas;
use dlog_node_runtime::shard::replicas::deletions::Confirmed;
use dlog_replication::Catalogue;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::Instant;

/// A confirmation serves the search that follows it, and no later one.
const VALID_FOR: Duration = Duration::from_secs(1);

#[derive(Default)]
pub struct OffsetExpiry {
    state: Mutex<ExpiryPhase>,
    answered: Notify,
}

#[derive(Default)]
enum ExpiryPhase {
    #[default]
    Idle,
    Asking,
    /// What had expired at the wall time `until_ms` may go.
    Confirmed {
        until_ms: Confirmed<i64>,
        at: Instant,
        is_new: bool,
    },
}

impl OffsetExpiry {
    /// Whether what has expired at `expires_ms` by this `retention` may go. If not, group 0 is
    /// asked.
    pub fn allows(
        self: &Arc<Self>,
        replicas: &Arc<Replicas>,
        expires_ms: i64,
        (now_ms, retention): (i64, Option<Duration>),
    ) -> bool {
        let mut state = self.state.lock().expect("no holder panics");
        match &*state {
            ExpiryPhase::Confirmed { until_ms, at, .. } if at.elapsed() < VALID_FOR => {
                expires_ms <= *until_ms.bound()
            }
            ExpiryPhase::Asking => false,
            ExpiryPhase::Idle | ExpiryPhase::Confirmed { .. } => {
                *state = ExpiryPhase::Asking;
                tokio::spawn(Arc::clone(self).ask(Arc::clone(replicas), now_ms, retention));
                false
            }
        }
    }

    async fn ask(
        self: Arc<Self>,
        replicas: Arc<Replicas>,
        now_ms: i64,
        retention: Option<Duration>,
    ) {
        let read = |catalogue: &Catalogue| Some(catalogue.expirations().of_offsets());
        let state = match replicas.confirm_unchanged(now_ms, retention, read).await {
            Ok(until_ms) => ExpiryPhase::Confirmed { until_ms, at: Instant::now(), is_new: true },
            Err(_) => ExpiryPhase::Idle,
        };
        *self.state.lock().expect("no holder panics") = state;
        self.answered.notify_one();
    }

    /// Whether a confirmation has come since the last call.
    pub fn take_news(&self) -> bool {
        match &mut *self.state.lock().expect("no holder panics") {
            ExpiryPhase::Confirmed { is_new, .. } => std::mem::take(is_new),
            ExpiryPhase::Idle | ExpiryPhase::Asking => false,
        }
    }

    /// Waits until [`OffsetExpiry::take_news`] may have some.
    pub async fn answered(&self) {
        self.answered.notified().await;
    }
}
