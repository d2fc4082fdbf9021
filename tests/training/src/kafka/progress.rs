//! [`Progress`]: tells the clients of a load when it is done.

use super::brokers::Refused;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// A load fails if no record has reached a consumer this long after its end.
const GRACE: Duration = Duration::from_secs(60);
const BACKOFF: Duration = Duration::from_millis(50);

pub struct Progress {
    deadline: Instant,
    has_read: AtomicBool,
}

impl Progress {
    pub fn new(time: Duration) -> Progress {
        Progress { deadline: Instant::now() + time, has_read: AtomicBool::new(false) }
    }

    pub fn note_read(&self) {
        self.has_read.store(true, Ordering::Relaxed);
    }

    /// A load that was only refused would leave its code untrained, so it is never done.
    pub fn is_done(&self) -> bool {
        let now = Instant::now();
        let has_read = self.has_read.load(Ordering::Relaxed);
        assert!(has_read || now < self.deadline + GRACE, "no record has reached a consumer");
        has_read && now >= self.deadline
    }

    /// Starts a client again after each refusal, since leaders may move at any time.
    pub fn run(&self, mut client: impl FnMut() -> Result<(), Refused>) {
        while !self.is_done() {
            if let Err(Refused { request, code }) = client() {
                eprintln!("training: retrying after error {code} in {request}");
                std::thread::sleep(BACKOFF);
            }
        }
    }
}
