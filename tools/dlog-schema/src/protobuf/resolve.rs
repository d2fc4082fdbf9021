//! Reads old records as a newer version of their file does: fields and symbols are known by their
//! numbers. It changes a copy of the writer's table.

use super::forms::Form;
use super::{Field, Id, Kind, Message, Protobuf};
use crate::error::Result;
use crate::{limits, short_name};
use prost_types::field_descriptor_proto::Type;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

impl Protobuf {
    pub fn resolved(&self, reader: &Protobuf) -> Result<Option<Protobuf>> {
        // The package may have changed.
        let roots = BTreeMap::from_iter(
            reader.roots.iter().map(|id| (short_name(&reader.messages[*id].name), *id)),
        );
        let partner = |id: Id| match &self.messages[id] {
            Message { name, parent: None, .. } => roots.get(short_name(name)).copied(),
            Message { name, .. } => reader.named.get(name).copied(),
        };
        let own = (0..self.messages.len()).filter(|id| self.is_own(*id));
        let mut waiting = VecDeque::from_iter(own.filter_map(|id| Some((id, partner(id)?))));
        let mut table = self.clone();
        let mut messages = BTreeSet::new();
        let mut enums = BTreeSet::new();
        let mut added_bytes = 0;
        while let Some((id, partner)) = waiting.pop_front() {
            let message = &mut table.messages[id];
            let wanted = &reader.messages[partner];
            if message.form != Form::Plain || wanted.form != Form::Plain || !messages.insert(id) {
                continue;
            }
            let renumbered = message.renumbered_in(wanted);
            let is_by_name = renumbered.is_some() && is_of_connect(&message.name);
            if let Some(name) = renumbered {
                let by = if is_by_name { "names, as Kafka Connect does" } else { "numbers" };
                table.conflict = Some(format!(
                    "{name} has another number in old records, which are read by their {by}"
                ));
            }
            for pair in message.adopt_names(wanted, is_by_name) {
                match pair {
                    // Connect numbers the names of nested messages, so a field says more than a
                    // name.
                    (Kind::Message(own), Kind::Message(other)) => waiting.push_front((own, other)),
                    (Kind::Enum(own), Kind::Enum(other)) if enums.insert(own) => {
                        let symbols = &mut table.enums[own].symbols;
                        symbols.splice(..0, reader.enums[other].symbols.iter().cloned());
                        symbols.sort_by_key(|(number, _)| *number);
                    }
                    _ => {}
                }
            }
            let names = BTreeSet::from_iter(message.fields.iter().map(|field| &field.name));
            let new = wanted
                .fields
                .iter()
                .filter(|field| !field.has_presence && !names.contains(&field.name));
            message.added =
                new.map(|field| (field.name.clone(), reader.zero_json(field))).collect();
            added_bytes +=
                message.added.iter().map(|(name, json)| name.len() + json.len()).sum::<usize>();
            limits::check_added(added_bytes)?;
        }
        Ok((!messages.is_empty()).then_some(table))
    }

    fn zero_json(&self, field: &Field) -> String {
        match field.kind {
            _ if self.entry_of(field).is_some() => "{}",
            _ if field.is_repeated => "[]",
            Kind::Enum(id) if self.enums[id].is_null => "null",
            Kind::Enum(id) if let Some(name) = self.enums[id].name_of(0) => {
                return serde_json::Value::from(name).to_string();
            }
            Kind::Scalar(Type::Bool) => "false",
            Kind::Scalar(Type::String | Type::Bytes) => "\"\"",
            Kind::Scalar(Type::Float | Type::Double) => "0.0",
            _ => "0",
        }
        .to_owned()
    }
}

impl Message {
    /// A name that has another number in `wanted`.
    fn renumbered_in(&self, wanted: &Message) -> Option<String> {
        let numbers =
            BTreeMap::from_iter(wanted.fields.iter().map(|field| (&field.name, field.number)));
        let field = self
            .fields
            .iter()
            .find(|own| numbers.get(&own.name).is_some_and(|new| *new != own.number))?;
        Some(format!("{}.{}", self.name, field.name))
    }

    /// Gives the fields their names in `wanted`, and returns the pairs of their types.
    fn adopt_names(&mut self, wanted: &Message, is_by_name: bool) -> Vec<(Kind, Kind)> {
        let by_name = BTreeMap::from_iter(wanted.fields.iter().map(|field| (&field.name, field)));
        let is_message = |field: &Field| matches!(field.kind, Kind::Message(_));
        let mut pairs = Vec::new();
        let mut taken = BTreeMap::new();
        for field in &mut self.fields {
            let by_number = wanted.index_of(field.number).map(|index| &wanted.fields[index]);
            let Some(new) =
                (if is_by_name { by_name.get(&field.name).copied() } else { by_number })
            else {
                continue;
            };
            if new.wire_type() != field.wire_type() || is_message(new) != is_message(field) {
                continue;
            }
            let former = std::mem::replace(&mut field.name, new.name.clone());
            if !by_name.contains_key(&former) {
                field.former = Some(former);
            }
            if !new.is_repeated {
                field.has_presence &= new.has_presence;
            }
            taken.insert(&new.name, field.number);
            pairs.push((field.kind, new.kind));
        }
        for field in self
            .fields
            .iter_mut()
            .filter(|own| taken.get(&own.name).is_some_and(|by| *by != own.number))
        {
            field.name = format!("{}#{}", field.name, field.number);
        }
        pairs
    }
}

/// Connect numbers a table's columns anew when one is dropped, so its numbers don't identify them.
fn is_of_connect(message: &str) -> bool {
    short_name(message) == "Value" || short_name(message).starts_with("ConnectDefault")
}
