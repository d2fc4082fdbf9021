//! A log that refuses records when it is full exceeds its bound by one batch at most.

use dlog_core::{Frame, Offset};
use std::collections::BTreeMap;

/// The committed batches of a log that no trim may have deleted.
#[derive(Debug, Default)]
pub struct Size {
    /// The bytes of each batch, by its offset.
    batches: BTreeMap<Offset, u64>,
    trimmed_to: Offset,
}

impl Size {
    /// A leader is asked for this log start.
    pub fn trimmed(&mut self, to: Offset) {
        self.trimmed_to = self.trimmed_to.max(to);
    }

    /// A producer's batch is committed under this bound.
    ///
    /// # Errors
    /// If the log was full before it.
    pub fn committed(&mut self, frame: &Frame, bound: u64) -> Result<(), String> {
        let at = frame.base_offset;
        let held: u64 =
            self.batches.range(self.trimmed_to.min(at)..at).map(|(_, bytes)| bytes).sum();
        self.batches.insert(at, frame.payload.len() as u64);
        if held < bound {
            Ok(())
        } else {
            Err(format!("a log with {held} of {bound} bytes took a batch at {at}"))
        }
    }
}
