//! Protobuf in its standard JSON form, but with the field names of the `.proto` file, integers of
//! 64 bits as numbers, and sorted maps. [`files`] parses a schema, and [`link`] makes a table of
//! its messages, which [`decode`] and [`encode`] walk along with the data.

mod built_in;
mod compatibility;
mod decode;
mod descriptor;
mod encode;
mod files;
mod forms;
mod link;
mod paths;
mod print;
mod reflected;
mod resolve;
mod spelling;
mod validity;
mod wire;

pub use files::missing_imports;
pub use spelling::{as_descriptor, as_text, canonical};

use crate::error::{Error, Result};
use crate::{FieldType, Forms, Schema, Temporal, TopField};
use forms::Form;
use prost_types::field_descriptor_proto::Type;
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

/// The place of a message or an enum in its table.
pub type Id = usize;

/// A compiled `.proto` file, with all that it imports.
#[derive(Clone, Default)]
pub struct Protobuf {
    messages: Vec<Message>,
    enums: Vec<Enum>,
    /// The messages by their full names.
    named: BTreeMap<Arc<str>, Id>,
    /// The messages at the top level of the file itself.
    roots: Vec<Id>,
    package: String,
    /// The imports that weren't found, and that no field needs.
    pub missing: Vec<String>,
    pub conflict: Option<String>,
    /// Why other clients can't load it, or one of its imports.
    pub unparsable: Option<String>,
}

#[derive(Clone, Default)]
struct Message {
    name: Arc<str>,
    form: Form,
    /// With its extensions, in the order of their numbers.
    fields: Vec<Field>,
    /// The names and the JSON of the fields that a newer version has added.
    added: Vec<(String, String)>,
    oneofs: Vec<String>,
    parent: Option<Id>,
    nested: Vec<Id>,
    /// Whether it is the entry of a map. Then its fields are the key and the value.
    is_entry: bool,
    /// Whether the text has only `map<…>` for it.
    is_implicit: bool,
    /// The index of each field by both of its names. Only writers need it.
    by_name: OnceLock<BTreeMap<String, usize>>,
}

#[derive(Clone)]
struct Field {
    name: String,
    /// By default it is the name in camel case.
    json_name: Option<String>,
    /// Its own name, if a newer version has renamed it.
    former: Option<String>,
    /// What Connect says of a decimal in an option.
    digits: Option<Digits>,
    number: u32,
    kind: Kind,
    oneof: Option<usize>,
    is_repeated: bool,
    is_required: bool,
    is_packed: bool,
    is_group: bool,
    /// Without presence, a zero isn't written, and a missing field is read as zero.
    has_presence: bool,
}

#[derive(Clone, Copy)]
struct Digits {
    precision: u32,
    scale: i32,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Scalar(Type),
    Enum(Id),
    Message(Id),
}

#[derive(Clone)]
struct Enum {
    /// In the order of their numbers. Of several names for one number, the first is printed.
    symbols: Vec<(i32, String)>,
    /// Only an enum of proto3 holds numbers that have no name.
    is_open: bool,
    /// Whether it is `google.protobuf.NullValue`.
    is_null: bool,
}

impl Enum {
    fn name_of(&self, number: i32) -> Option<&str> {
        let (found, name) =
            self.symbols.get(self.symbols.partition_point(|(known, _)| *known < number))?;
        (*found == number).then_some(name)
    }
}

impl Message {
    fn index_of(&self, number: u32) -> Option<usize> {
        self.fields.binary_search_by_key(&number, |field| field.number).ok()
    }
}

impl Protobuf {
    pub fn compile(schema: &Schema, import: impl Fn(&str) -> Option<String>) -> Result<Protobuf> {
        let linked = files::parse(schema, import).and_then(|files| link::link(&files));
        linked.map_err(|error| {
            Error::new(format!("the schema is invalid: {:.500}", error.to_string()))
        })
    }

    /// The message of this full name in the file itself, or else its first.
    pub fn message(&self, name: Option<&str>) -> Result<Id> {
        let Some(name) = name else {
            return self
                .roots
                .first()
                .copied()
                .ok_or_else(|| Error::new("the schema has no message"));
        };
        self.named
            .get(name.trim_start_matches('.'))
            .copied()
            .filter(|id| self.is_own(*id))
            .ok_or_else(|| {
                let own = self.named.iter().filter(|(_, id)| self.is_own(**id)).take(100);
                let names = Vec::from_iter(own.map(|(name, _)| &**name)).join(", ");
                Error::new(format!("the schema has no message {name}, only {names:.500}"))
            })
    }

    fn is_own(&self, id: Id) -> bool {
        let message = &self.messages[id];
        !message.is_entry
            && message
                .parent
                .map_or(self.roots.binary_search(&id).is_ok(), |parent| self.is_own(parent))
    }

    /// The entry, if the field is a map.
    fn entry_of(&self, field: &Field) -> Option<&Message> {
        match field.kind {
            Kind::Message(id) if field.is_repeated && self.messages[id].is_entry => {
                Some(&self.messages[id])
            }
            _ => None,
        }
    }

    /// The message that the URL in an `Any` names, if the schema has it.
    fn packed(&self, url: &str) -> Option<Id> {
        self.named.get(url.rsplit('/').next()?).copied()
    }

    pub fn first_name(&self) -> Option<&str> {
        self.roots.first().map(|id| &*self.messages[*id].name)
    }

    pub fn fields(&self, id: Id, forms: Forms) -> Option<Vec<TopField>> {
        let message = &self.messages[id];
        let top = |field: &Field| {
            let kind =
                if field.is_repeated { FieldType::Other } else { self.type_of(field, forms) };
            TopField { name: field.name.clone(), former: field.former.clone(), kind }
        };
        (message.form.shown_in(forms) == Form::Plain)
            .then(|| message.fields.iter().map(top).collect())
    }

    pub fn type_at(&self, id: Id, path: &[String], forms: Forms) -> Option<FieldType> {
        let message = &self.messages[id];
        let (name, mut rest) = path.split_first()?;
        if message.form.shown_in(forms) != Form::Plain {
            return None;
        }
        let mut field = message.fields.iter().find(|field| field.name == *name)?;
        if field.is_repeated {
            let [_, after @ ..] = rest else { return Some(FieldType::Other) };
            rest = after;
            field = self.entry_of(field).map_or(field, |entry| &entry.fields[1]);
        }
        match field.kind {
            _ if rest.is_empty() => Some(self.type_of(field, forms)),
            Kind::Message(inner) => self.type_at(inner, rest, forms),
            _ => None,
        }
    }

    /// The type of one of its values.
    fn type_of(&self, field: &Field, forms: Forms) -> FieldType {
        let message = match field.kind {
            Kind::Scalar(Type::Bool) => return FieldType::Boolean,
            Kind::Scalar(Type::Float | Type::Double) => return FieldType::Float,
            Kind::Scalar(Type::Uint64 | Type::Fixed64) => {
                return FieldType::Decimal { precision: 20, scale: 0 };
            }
            Kind::Scalar(Type::String) | Kind::Enum(_) => return FieldType::Text,
            Kind::Scalar(Type::Bytes) => return FieldType::Bytes,
            Kind::Scalar(_) => return FieldType::Integer,
            Kind::Message(id) => &self.messages[id],
        };
        match message.form.shown_in(forms) {
            Form::Timestamp => FieldType::Temporal(Temporal::Utc),
            Form::Date => FieldType::Temporal(Temporal::Date),
            Form::TimeOfDay => FieldType::Temporal(Temporal::TimeOfDay),
            Form::Decimal { .. } => field
                .digits
                .map_or(FieldType::Number, |it| FieldType::decimal(it.precision, it.scale)),
            Form::DecimalText => FieldType::Number,
            Form::Wrapper if !message.fields[0].is_repeated => {
                self.type_of(&message.fields[0], forms)
            }
            _ => FieldType::Other,
        }
    }
}
