//! Whether one `.proto` file reads the data of another. Messages are matched by name, and fields by
//! number.

use super::{Field, Id, Kind, Message, Protobuf};
use crate::compatibility::{Verdict, incompatible, within};
use prost_types::field_descriptor_proto::{Label, Type};
use std::collections::BTreeSet;

struct Comparison<'a> {
    reader: &'a Protobuf,
    writer: &'a Protobuf,
    /// The pairs of messages that were found, and those of them that are still to be compared.
    found: BTreeSet<(Id, Id)>,
    waiting: Vec<(Id, Id)>,
}

impl Protobuf {
    pub fn can_read(&self, writer: &Protobuf) -> Verdict {
        if self.package != writer.package {
            return incompatible(format!(
                "the package is {:?}, and the data has {:?}",
                self.package, writer.package
            ));
        }
        let mut comparison =
            Comparison { reader: self, writer, found: BTreeSet::new(), waiting: Vec::new() };
        for (name, written) in writer.named.iter().filter(|(_, id)| writer.is_own(**id)) {
            match self.named.get(name) {
                Some(read) => comparison.add(*read, *written),
                None => return within(name, incompatible("a message can't be removed")),
            }
        }
        while let Some((read, written)) = comparison.waiting.pop() {
            let message = &self.messages[read];
            within(&message.name, comparison.compare_messages(message, &writer.messages[written]))?;
        }
        Ok(())
    }

    fn type_name(&self, field: &Field) -> String {
        match field.kind {
            _ if self.entry_of(field).is_some() => "map".to_owned(),
            Kind::Scalar(scalar) => scalar.as_str_name().trim_start_matches("TYPE_").to_lowercase(),
            Kind::Enum(_) => "enum".to_owned(),
            Kind::Message(id) => self.messages[id].name.to_string(),
        }
    }
}

impl Message {
    fn field(&self, number: u32) -> Option<&Field> {
        self.index_of(number).map(|index| &self.fields[index])
    }

    fn oneof_name(&self, field: &Field) -> Option<&str> {
        field.oneof.map(|index| self.oneofs[index].as_str())
    }
}

/// One of the scalar types that have the same bytes. `None` for a message.
fn encoding(kind: Kind) -> Option<Type> {
    Some(match kind {
        Kind::Message(_) => return None,
        Kind::Enum(_) | Kind::Scalar(Type::Int64 | Type::Uint32 | Type::Uint64 | Type::Bool) => {
            Type::Int32
        }
        Kind::Scalar(Type::Sint64) => Type::Sint32,
        Kind::Scalar(Type::Sfixed32) => Type::Fixed32,
        Kind::Scalar(Type::Sfixed64) => Type::Fixed64,
        Kind::Scalar(Type::String) => Type::Bytes,
        Kind::Scalar(other) => other,
    })
}

/// The label that the text gives a number.
fn label(field: &Field) -> Option<Label> {
    match field {
        Field { is_repeated: true, .. } => Some(Label::Repeated),
        Field { is_required: true, .. } => Some(Label::Required),
        Field { has_presence: true, oneof: None, .. } => Some(Label::Optional),
        _ => None,
    }
}

impl Comparison<'_> {
    fn add(&mut self, read: Id, written: Id) {
        if self.found.insert((read, written)) {
            self.waiting.push((read, written));
        }
    }

    fn compare_messages(&mut self, new: &Message, old: &Message) -> Verdict {
        for field in &new.fields {
            let old_field = old.field(field.number);
            if field.is_required && old_field.is_none_or(|it| it.oneof.is_some()) {
                return within(&field.name, incompatible("a required field can't be added"));
            }
            if let Some(old_field) = old_field {
                within(&field.name, self.compare_fields(field, old_field))?;
            }
        }
        if let Some(gone) =
            old.fields.iter().find(|it| it.is_required && new.field(it.number).is_none())
        {
            return within(&gone.name, incompatible("a required field can't be removed"));
        }
        compare_oneofs(new, old)
    }

    fn compare_fields(&mut self, new: &Field, old: &Field) -> Verdict {
        let reader = self.reader;
        let writer = self.writer;
        let name = reader.type_name(new);
        let old_name = writer.type_name(old);
        match (new.kind, old.kind) {
            (Kind::Message(read), Kind::Message(written))
                if name == old_name && new.is_group == old.is_group =>
            {
                self.add(read, written);
                return Ok(());
            }
            (read, written) if encoding(read).is_some() && encoding(read) == encoding(written) => {}
            _ => {
                return incompatible(format!(
                    "the type {name} can't read {old_name} in field {}",
                    new.number
                ));
            }
        }
        if new.kind.is_packable() && label(new).zip(label(old)).is_some_and(|(new, old)| new != old)
        {
            return incompatible("a number can't change between optional, required and repeated");
        }
        Ok(())
    }
}

fn compare_oneofs(new: &Message, old: &Message) -> Verdict {
    let names = BTreeSet::from_iter(new.fields.iter().filter_map(|field| new.oneof_name(field)));
    for field in &old.fields {
        let was_in = old.oneof_name(field).filter(|name| names.contains(name));
        if was_in.is_some() && new.field(field.number).and_then(|it| new.oneof_name(it)) != was_in {
            return within(&field.name, incompatible("a field can't leave a oneof that stays"));
        }
    }
    // For each oneof: how many of its fields the data has, and one of them that was in no oneof.
    let mut members = vec![(0, None); new.oneofs.len()];
    for field in &new.fields {
        if let Some((index, old_field)) = field.oneof.zip(old.field(field.number)) {
            let (count, entering) = members[index];
            members[index] = (count + 1, entering.or(old_field.oneof.is_none().then_some(field)));
        }
    }
    match members.into_iter().find_map(|(count, entering)| if count > 1 { entering } else { None })
    {
        Some(field) => within(
            &field.name,
            incompatible("a field can't enter a oneof beside another existing one"),
        ),
        None => Ok(()),
    }
}
