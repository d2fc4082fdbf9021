//! [`NodeTimers`]: the node's long waits, shared by the tasks that wait and the one that saves
//! them.

use dlog_core::MonotonicTime;
use dlog_storage::directory::timers::{Timers, Wait};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

#[derive(Default)]
pub struct NodeTimers {
    timers: Mutex<Timers>,
    is_unsaved: AtomicBool,
    /// Held during a write, since a stop may save while the task still does.
    pub saving: Mutex<()>,
}

impl NodeTimers {
    /// Call [`NodeTimers::note_change`] after a change.
    pub fn lock(&self) -> MutexGuard<'_, Timers> {
        self.timers.lock().expect("no holder panics")
    }

    pub fn note_change(&self) {
        self.is_unsaved.store(true, Ordering::Relaxed);
    }

    /// Whether anything has changed since the last call.
    pub fn take_change(&self) -> bool {
        self.is_unsaved.swap(false, Ordering::Relaxed)
    }

    /// How long a wait has lasted. The first call begins it.
    pub fn waited(&self, wait: Wait, now: MonotonicTime) -> Duration {
        let mut timers = self.lock();
        let timeline = timers.waits.entry(wait).or_default();
        if timeline.note_last(now, 1, 1) {
            self.note_change();
        }
        timeline.age_of(1, now)
    }

    pub fn cancel(&self, is_over: impl Fn(Wait) -> bool) {
        if self.lock().waits.extract_if(.., |wait, _| is_over(*wait)).count() > 0 {
            self.note_change();
        }
    }
}
