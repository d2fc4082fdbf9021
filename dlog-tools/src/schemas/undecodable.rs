//! [`Undecodable`]: what `consume` and SQL say about records that they can't decode.

use super::settings::OnUndecodable;
use crate::format::records::framing::Part;
use dlog_client::ConsumedRecord;
use std::collections::BTreeSet;

/// The most reasons that get a warning of their own.
const REASONS_MAX: usize = 20;

pub struct Undecodable {
    policy: OnUndecodable,
    reasons: BTreeSet<String>,
    count: u64,
}

impl Undecodable {
    pub fn new(policy: OnUndecodable) -> Undecodable {
        Undecodable { policy, reasons: BTreeSet::new(), count: 0 }
    }

    /// Counts a key or value that passes unchanged, and returns a warning if its reason is new.
    ///
    /// # Errors
    /// The text that ends the read, unless such records may pass.
    pub fn meet(
        &mut self,
        (topic, found): (&str, &ConsumedRecord),
        part: Part,
        why: String,
    ) -> Result<Option<String>, String> {
        let ConsumedRecord { partition, offset, record } = found;
        let id = part.frame(record).map(|frame| frame.id.to_string()).unwrap_or_default();
        let part = part.name();
        let text = |why| {
            let place = format!("offset {offset} in partition {partition} of {topic}");
            format!("the {part} at {place} can't be decoded with schema {id}: {}", dlog_core::text::escape(why))
        };
        if self.policy == OnUndecodable::Fail {
            return Err(text(&why) + "\nnext: --on-undecodable raw passes such records unchanged");
        }
        self.count += 1;
        let is_new = self.reasons.len() < REASONS_MAX && !self.reasons.contains(&why);
        let warning = is_new.then(|| text(&why));
        self.reasons.extend(is_new.then_some(why));
        Ok(warning)
    }

    /// The warning for the end, if any have passed.
    pub fn summary(&self) -> Option<String> {
        match self.count {
            0 => None,
            1 => Some("1 key or value could not be decoded, and was passed unchanged".to_owned()),
            count => Some(format!("{count} keys or values could not be decoded, and were passed unchanged")),
        }
    }
}
