//! [`Scale`]: how much a run measures.

use std::time::Duration;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scale {
    /// Just enough to show that the harness works.
    Tiny,
    Usual,
}

impl Scale {
    pub fn pick<T>(self, usual: T, tiny: T) -> T {
        if self == Scale::Tiny { tiny } else { usual }
    }

    /// The length of a load or a pause that usually takes `ms` milliseconds.
    pub fn time(self, ms: u64) -> Duration {
        // On a busy machine, a shorter load may end before its first record.
        let shortest = ms.min(800);
        Duration::from_millis(self.pick(ms, shortest.max(ms / 5)))
    }

    /// [`Scale::time`] as the value of a flag of `dlog bench`.
    pub fn flag(self, ms: u64) -> String {
        format!("{}ms", self.time(ms).as_millis())
    }
}
