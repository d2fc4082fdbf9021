//! [`Outgoing`]: decides when a stream sends an answer that has no batches.

use dlog_core::TimestampMs;
use dlog_protocol::v1::ConsumeResponse;
use std::time::Duration;
use tokio::time::Instant;

/// How often a filtered stream that finds nothing reports its position. An answer for each stored
/// batch could cost as much as the records.
const POSITION_EVERY: Duration = Duration::from_millis(200);

/// When a stream has answered last, and what it has scanned since.
#[derive(Debug)]
pub struct Outgoing {
    max_wait: Duration,
    /// The time of the last answer, or of the stream's start.
    sent_at: Instant,
    has_sent: bool,
    is_holding: bool,
    scanned_bytes: usize,
    scanned_timestamp: Option<TimestampMs>,
}

impl Outgoing {
    pub fn new(max_wait: Duration) -> Outgoing {
        let sent_at = Instant::now();
        Outgoing {
            max_wait,
            sent_at,
            has_sent: false,
            is_holding: false,
            scanned_bytes: 0,
            scanned_timestamp: None,
        }
    }

    pub fn note_scan(&mut self, bytes: usize, timestamp: Option<TimestampMs>) {
        self.scanned_bytes += bytes;
        self.scanned_timestamp = timestamp.or(self.scanned_timestamp);
    }

    /// Holds back the position after a scan without matches, unless it is time to report it.
    pub fn hold(&mut self) -> bool {
        self.is_holding = self.has_sent && self.sent_at.elapsed() < POSITION_EVERY;
        self.is_holding
    }

    pub fn is_holding(&self) -> bool {
        self.is_holding
    }

    /// When a stream that waits for records must answer.
    pub fn due(&self) -> Instant {
        self.sent_at
            + if self.is_holding { POSITION_EVERY.min(self.max_wait) } else { self.max_wait }
    }

    /// The answer, with what was scanned for it.
    pub fn complete(&self, answer: ConsumeResponse) -> ConsumeResponse {
        let scanned_timestamp_ms = self.scanned_timestamp.map(|at| at.0);
        ConsumeResponse { scanned_bytes: self.scanned_bytes as u64, scanned_timestamp_ms, ..answer }
    }

    pub fn sent(&mut self) {
        *self = Outgoing { has_sent: true, ..Outgoing::new(self.max_wait) };
    }
}
