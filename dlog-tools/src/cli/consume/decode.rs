//! [`Decoder`]: turns the keys and values of `dlog consume --decode` into JSON, and then filters.

use crate::format::out;
use crate::format::records::framing::{Part, UsedSchemas};
use crate::schemas::Schemas;
use crate::schemas::settings::DecodeArgs;
use crate::schemas::undecodable::Undecodable;
use dlog_client::{ConsumedRecord, Filter, Record};

pub struct Decoder {
    schemas: Schemas,
    parts: Vec<Part>,
    filter: Filter,
    undecodable: Undecodable,
}

impl Decoder {
    pub fn new(args: &DecodeArgs, schemas: Schemas, filter: Filter) -> Decoder {
        let undecodable = Undecodable::new(args.on_undecodable);
        Decoder { schemas, parts: args.parts(), filter, undecodable }
    }

    /// Replaces the framed parts by their JSON. It waits only for a schema that is new.
    ///
    /// # Errors
    /// If the registry gives no answer, or the record can't be decoded.
    pub async fn decode(&mut self, topic: &str, found: &mut ConsumedRecord) -> anyhow::Result<UsedSchemas> {
        let mut used = UsedSchemas::default();
        for &part in &self.parts {
            let Some(frame) = part.frame(&found.record) else {
                warn(self.undecodable.meet_unframed((topic, found), part));
                continue;
            };
            match self.schemas.codec(topic, part, frame.id).await?.and_then(|codec| codec.decode(&frame)) {
                Ok((decoded, schema)) => {
                    warn(self.undecodable.meet_decoded((topic, found), part, &decoded));
                    *part.of_mut(&mut found.record) = Some(decoded.json.into());
                    *used.of_mut(part) = Some(schema);
                }
                Err(why) => warn(self.undecodable.meet((topic, found), part, why).map_err(anyhow::Error::msg)?),
            }
        }
        Ok(used)
    }

    /// Whether a decoded record meets the conditions. A key that is a string does so without its
    /// quotes too.
    pub fn is_wanted(&self, record: &Record, used: &UsedSchemas) -> bool {
        let unquoted = || {
            let text: String = serde_json::from_slice(record.key.as_deref().filter(|_| used.key.is_some())?).ok()?;
            Some(Record { key: Some(text.into()), ..record.clone() })
        };
        self.filter.matches(record) || unquoted().is_some_and(|record| self.filter.matches(&record))
    }

    pub fn print_summary(&self) {
        warn(self.undecodable.summary());
    }
}

fn warn(text: Option<String>) {
    if let Some(text) = text {
        out::note(format!("warning: {text}"));
    }
}
