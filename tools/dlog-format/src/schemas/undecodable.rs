//! [`Undecodable`]: what `consume` and SQL say about records that they can't decode for certain.

use super::settings::OnUndecodable;
use crate::records::framing::Part;
use dlog_client::ConsumedRecord;
use dlog_core::text::escape;
use dlog_schema::{Decoded, SchemaId};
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
        let id = part.frame(&found.record).map(|frame| frame.id);
        let text = |why: &str| {
            let schema = id.map(|id| format!(" with schema {id}")).unwrap_or_default();
            let hint = match id {
                Some(SchemaId::Number(0)) => {
                    "; it may be a plain number, or have Apicurio's id of eight bytes"
                }
                _ => "",
            };
            format!(
                "{} can't be decoded{schema}: {}{hint}",
                place((topic, found), part),
                escape(why)
            )
        };
        if self.policy == OnUndecodable::Fail {
            return Err(text(&why) + "\nnext: --on-undecodable raw passes such records unchanged");
        }
        self.count += 1;
        Ok(self.is_new(&why).then(|| text(&why)))
    }

    /// Counts a part without a frame if it isn't text. It passes in any case.
    pub fn meet_unframed(&mut self, at: (&str, &ConsumedRecord), part: Part) -> Option<String> {
        let framing = part.other_framing(&at.1.record)?;
        self.count += 1;
        let text = || {
            format!(
                "{} has {framing}, but only Confluent's wire format is decoded",
                place(at, part)
            )
        };
        self.is_new(framing).then(text)
    }

    /// A warning if the JSON of a part may mislead, and that reason is new.
    pub fn meet_decoded(
        &mut self,
        at: (&str, &ConsumedRecord),
        part: Part,
        decoded: &Decoded,
    ) -> Option<String> {
        let why = match &decoded.also_fits {
            Some(other) => format!(
                "is read as Java would, but clients that count map entries mean {}",
                escape(other)
            ),
            None if decoded.is_complete => return None,
            None => "has fields that its schema lacks, and the JSON leaves out".to_owned(),
        };
        self.is_new(&why).then(|| format!("{} {why}", place(at, part)))
    }

    fn is_new(&mut self, reason: &str) -> bool {
        self.reasons.len() < REASONS_MAX
            && !self.reasons.contains(reason)
            && self.reasons.insert(reason.to_owned())
    }

    /// The warning for the end, if any have passed.
    pub fn summary(&self) -> Option<String> {
        match self.count {
            0 => None,
            1 => Some("1 key or value could not be decoded, and was passed unchanged".to_owned()),
            count => Some(format!(
                "{count} keys or values could not be decoded, and were passed unchanged"
            )),
        }
    }
}

fn place((topic, found): (&str, &ConsumedRecord), part: Part) -> String {
    format!(
        "the {} at offset {} in partition {} of {topic}",
        part.name(),
        found.offset,
        found.partition
    )
}
