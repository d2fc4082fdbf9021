//! [`Schedule`]: when the records of a command or a request become due as jobs.

use crate::units;
use dlog_client::{Record, TimestampMs, queue};
use dlog_core::queue::{DELAY_MAX, deliver_at, looks_like_seconds, warning_of_seconds};
use std::time::Duration;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Schedule {
    /// So long after each record is read.
    After(Duration),
    At(TimestampMs),
}

impl Schedule {
    /// Parses a delay.
    ///
    /// # Errors
    /// A message that says what is allowed.
    pub fn after(text: &str) -> Result<Schedule, String> {
        Schedule::After(units::duration(text)?).checked()
    }

    /// Parses a point in time.
    ///
    /// # Errors
    /// A message that says what is allowed.
    pub fn at(text: &str) -> Result<Schedule, String> {
        Schedule::At(TimestampMs(units::moment_ms(text, units::now_ms())?)).checked()
    }

    /// Refuses a time that no queue allows.
    ///
    /// # Errors
    /// A message that says what is allowed.
    pub fn checked(self) -> Result<Schedule, String> {
        if self.delay() > DELAY_MAX {
            Err("a job can be delayed by 7d at most".to_owned())
        } else {
            Ok(self)
        }
    }

    /// The delay of a record that is read now.
    pub fn delay(self) -> Duration {
        match self {
            Schedule::After(delay) => delay,
            Schedule::At(time) => TimestampMs(units::now_ms()).until(time),
        }
    }

    /// Gives a record its header, in place of any that it has.
    pub fn apply(self, record: &mut Record) {
        let plain = std::mem::take(record);
        *record = match self {
            Schedule::After(delay) => queue::delayed(plain, delay),
            Schedule::At(time) => plain.with_deliver_at(time),
        };
    }
}

/// Says if the time in a record's header looks like a mistake.
pub fn warning_of(record: &Record) -> Option<String> {
    let time = deliver_at(&record.headers)?.ok()?;
    looks_like_seconds(time).then(|| warning_of_seconds(time))
}
