//! Takes the fields of a sample, and their types, from the schemas of its records.

use super::{Inference, Seen};
use crate::error::{Kind, Result};
use crate::records::columns::{Type, quote};
use crate::records::decoder::{Decoder, VALUE, scalar_type};
use crate::records::json;
use crate::records::warnings::Warnings;
use dlog_client::ConsumedRecord;
use dlog_format::records::framing::Part;
use dlog_schema::{Codec, FieldType, Forms, TopField};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// What the schemas know of columns, and their types don't show.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Caveats {
    /// The text columns that `--typed` would change, each with the name of its type.
    untyped: BTreeMap<String, String>,
    /// The columns that only old records have, each with its new name.
    renamed: BTreeMap<String, String>,
    pub uuids: BTreeSet<String>,
}

impl Caveats {
    /// Warns of the columns that are used. Text misleads only where something `is_compared`.
    pub fn warn(
        &self,
        topic: &str,
        warnings: &Warnings,
        is_used: impl Fn(&str) -> bool,
        is_compared: bool,
    ) {
        for (name, kind) in self.untyped.iter().filter(|(name, _)| is_compared && is_used(name)) {
            warnings.add(format!(
                "{} of {topic} is compared as the text of its JSON; --typed makes it {kind}",
                quote(name)
            ));
        }
        for (old, new) in self.renamed.iter().filter(|(old, _)| is_used(old)) {
            warnings.add(format!(
                "only old records of {topic} have {}; all have it as {}",
                quote(old),
                quote(new)
            ));
        }
    }

    fn note_untyped(&mut self, name: &str, kind: Option<Type>) {
        self.untyped.insert(
            name.to_owned(),
            kind.map_or_else(|| "decimal".to_owned(), |kind| kind.to_string()),
        );
    }
}

impl Seen {
    fn declare(&mut self, kind: FieldType, is_typed: bool) {
        match Type::of_schema(kind, is_typed) {
            Some(own) => self.declared = Some(self.declared.map_or(own, |other| other.join(own))),
            None => self.has_open_scale = true,
        }
    }
}

impl Inference {
    /// Adds the fields of the records' schemas, of their newest versions, and of the topic's
    /// newest.
    pub(super) async fn add_decoded(
        &mut self,
        decoder: &Decoder,
        topic: &str,
        records: &[ConsumedRecord],
    ) -> Result<()> {
        let mut known = BTreeSet::new();
        let mut messages = BTreeSet::new();
        for found in records {
            let json = match decoder.part(topic, Part::Value, found).await? {
                Some(Ok(json)) => json,
                // A scan that meets it says why.
                Some(Err(why)) => {
                    self.undecodable = Some(why);
                    continue;
                }
                None => {
                    self.add(found.record.value.as_deref().unwrap_or_default());
                    if let Some(framing) = Part::Value.other_framing(&found.record) {
                        self.undecodable = Some(format!("one has {framing}"));
                    }
                    continue;
                }
            };
            let id = json.schema.id;
            let message = json.schema.message;
            if id.is_none() || !known.contains(&(id, message.clone())) {
                let resolved = json.codec.resolved.get().expect("values are resolved");
                if !self.declare(decoder, &resolved.codec, message.as_deref()) {
                    self.add(json.text.as_bytes());
                    continue;
                }
                if let Some(newest) = &resolved.newest {
                    self.declare(decoder, newest, message.as_deref());
                }
                known.insert((id, message.clone()));
                messages.insert(message);
            }
            self.add_open_scales(&json.text);
        }
        // A topic of plain JSON needs no registry, and an empty one may be that.
        if !records.is_empty() && messages.is_empty() {
            return Ok(());
        }
        let newest = match decoder.newest(topic).await {
            Err(error) if records.is_empty() && error.kind != Kind::Cluster => None,
            newest => newest?,
        };
        if let Some(newest) = newest {
            messages.retain(|message| self.declare(decoder, &newest.codec, message.as_deref()));
            if messages.is_empty() {
                self.declare(decoder, &newest.codec, None);
            }
        }
        Ok(())
    }

    /// Returns whether the schema fixes the fields.
    fn declare(&mut self, decoder: &Decoder, codec: &Codec, message: Option<&str>) -> bool {
        let fields = |forms| match scalar_type(codec) {
            Some(kind) if decoder.wraps_scalars() => {
                Some(vec![TopField { name: VALUE.into(), former: None, kind }])
            }
            _ => codec.fields(message, forms),
        };
        let Some(shown) = fields(decoder.forms()) else { return false };
        let typed = fields(Forms::TYPED).unwrap_or_else(|| shown.clone());
        let is_typed = decoder.forms().is_typed;
        for (position, (field, typed)) in shown.iter().zip(typed).enumerate() {
            let better = Type::of_schema(typed.kind, true);
            for name in field.former.iter().chain([&field.name]) {
                let Some(place) = self.place(position, name) else { continue };
                self.fields[place].1.declare(field.kind, is_typed);
                if Type::of_schema(field.kind, is_typed) == Some(Type::Text)
                    && better != Some(Type::Text)
                {
                    self.caveats.note_untyped(name, better);
                }
                if typed.kind == FieldType::Uuid {
                    self.caveats.uuids.insert(name.clone());
                }
            }
            self.caveats
                .renamed
                .extend(field.former.clone().map(|former| (former, field.name.clone())));
        }
        true
    }

    fn add_open_scales(&mut self, value: &str) {
        if self.fields.iter().any(|(_, seen)| seen.has_open_scale) {
            json::members(value, |name, member| {
                if let Some(place) = self.places.get(&*json::text(name))
                    && self.fields[*place].1.has_open_scale
                {
                    self.fields[*place].1.add(member);
                }
            });
        }
    }

    /// Finds the types of `_key` and `_value`, if all their schemas are single values.
    pub(super) async fn add_scalars(
        &mut self,
        decoder: &Decoder,
        topic: &str,
        records: &[ConsumedRecord],
    ) -> Result<()> {
        for (part, scalar) in Part::BOTH.into_iter().zip(&mut self.scalars) {
            if !decoder.decodes(part) || decoder.wraps_scalars() {
                continue;
            }
            match common_scalar(decoder, topic, part, records).await? {
                // A key that is a string has no quotes in any case.
                Some(Type::Text) if part == Part::Key => {}
                Some(kind) if decoder.forms().is_typed => *scalar = Some(kind),
                Some(kind) => self.caveats.note_untyped(&format!("_{}", part.name()), Some(kind)),
                None => {}
            }
        }
        Ok(())
    }
}

async fn common_scalar(
    decoder: &Decoder,
    topic: &str,
    part: Part,
    records: &[ConsumedRecord],
) -> Result<Option<Type>> {
    let mut seen = None;
    for found in records.iter().filter(|found| part.readable(&found.record).is_some()) {
        let json = match decoder.part(topic, part, found).await {
            Ok(Some(Ok(json))) => json,
            Err(error) if error.kind == Kind::Cluster => return Err(error),
            // A scan that needs this part says why.
            Err(_) | Ok(None) => return Ok(None),
            Ok(Some(Err(_))) => continue,
        };
        let Some(kind) = scalar_type(&json.codec.codec) else { return Ok(None) };
        let seen: &mut Seen = seen.get_or_insert_default();
        seen.declare(kind, true);
        if seen.has_open_scale && decoder.forms().is_typed {
            seen.add(&json.text);
        }
    }
    Ok(seen.map(|seen| seen.kind()))
}
