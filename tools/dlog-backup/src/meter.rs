//! [`Meter`]: a progress bar that several tasks share.

use dlog_format::progress::Progress;
use std::sync::{Mutex, PoisonError};

pub struct Meter {
    counted: Mutex<(u64, Progress)>,
}

impl Meter {
    /// A meter for `total` bytes, none of which is done.
    pub fn new(total: u64) -> Meter {
        Meter { counted: Mutex::new((0, Progress::new(total))) }
    }

    pub fn add(&self, bytes: u64) {
        let mut counted = self.counted.lock().unwrap_or_else(PoisonError::into_inner);
        counted.0 += bytes;
        let done = counted.0;
        counted.1.at(done);
    }

    /// Removes the bar.
    pub fn finish(&self) {
        self.counted.lock().unwrap_or_else(PoisonError::into_inner).1.finish();
    }
}
