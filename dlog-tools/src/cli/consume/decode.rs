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
    has_left_out: bool,
}

impl Decoder {
    pub fn new(args: &DecodeArgs, schemas: Schemas, filter: Filter) -> Decoder {
        let undecodable = Undecodable::new(args.on_undecodable);
        Decoder { schemas, parts: args.parts(), filter, undecodable, has_left_out: false }
    }

    /// Replaces the framed parts by their JSON. It waits only for a schema that is new.
    ///
    /// # Errors
    /// If the registry gives no answer, or the record can't be decoded.
    pub async fn decode(&mut self, topic: &str, found: &mut ConsumedRecord) -> anyhow::Result<UsedSchemas> {
        let mut used = UsedSchemas::default();
        for &part in &self.parts {
            let Some(frame) = part.frame(&found.record) else { continue };
            match self.schemas.codec(frame.id).await?.and_then(|codec| codec.decode(&frame)) {
                Ok((decoded, schema)) => {
                    if !decoded.is_complete && !std::mem::replace(&mut self.has_left_out, true) {
                        let ConsumedRecord { partition, offset, .. } = found;
                        out::note(format!(
                            "warning: the JSON leaves out fields that their schema lacks, first at offset {offset} in \
                             partition {partition} of {topic}"
                        ));
                    }
                    *part.of_mut(&mut found.record) = Some(decoded.json.into());
                    *used.of_mut(part) = Some(schema);
                }
                Err(why) => {
                    let warning = self.undecodable.meet((topic, found), part, why);
                    warning.map_err(anyhow::Error::msg)?.into_iter().for_each(|it| out::note(format!("warning: {it}")));
                }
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
        self.undecodable.summary().into_iter().for_each(|text| out::note(format!("warning: {text}")));
    }
}
