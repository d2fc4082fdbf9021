//! Avro's binary encoding. [`parse`] compiles a schema into a table of types, which [`decode()`]
//! and [`encode()`] walk along with the data.

mod compatibility;
mod decode;
mod encode;
mod logical;
mod parse;
mod resolve;
mod spelling;
mod validity;

pub use decode::decode;
pub use encode::encode;
pub use spelling::{canonical, without_comments};
pub use validity::judge;

use crate::times::Temporal;
use crate::{FieldType, Forms, TopField};

/// The place of a type in [`Avro::types`].
type Id = usize;

#[derive(Clone)]
pub struct Avro {
    types: Vec<Entry>,
    pub root: Id,
    pub conflict: Option<String>,
}

#[derive(Clone)]
struct Entry {
    /// The name that it has as the branch of a union.
    name: String,
    aliases: Vec<String>,
    plain: Type,
    /// What the same bytes are in the typed forms, if that differs.
    typed: Option<Box<Type>>,
}

impl Entry {
    fn new(name: &str, plain: Type) -> Entry {
        Entry { name: name.to_owned(), aliases: Vec::new(), plain, typed: None }
    }
}

#[derive(Clone)]
enum Type {
    Null,
    Boolean,
    Integer(Width),
    Float,
    Double,
    /// A string, which may hold a UUID or a time.
    String(FieldType),
    /// Avro's `fixed` if it has a size.
    Bytes(Option<usize>),
    Decimal {
        size: Option<usize>,
        precision: u32,
        scale: i32,
    },
    /// Debezium's record of a scale and the units.
    VariableDecimal,
    /// A `fixed` of 16 bytes.
    Uuid,
    /// An integer that counts units of so many nanoseconds.
    Temporal(Temporal, Width, i128),
    /// With the symbol that stands for those of other versions.
    Enum(Vec<String>, Option<String>),
    /// With the names and the JSON of the fields that a newer version has added.
    Record(Vec<Field>, Vec<(String, String)>),
    Array(Id),
    Map(Id),
    Union(Vec<Id>),
    /// A union of numbers, whose JSON doesn't name the branch.
    Numbers(Vec<Id>),
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Width {
    Int,
    Long,
}

#[derive(Clone)]
struct Field {
    name: String,
    aliases: Vec<String>,
    /// Its own name, if a newer version has renamed it.
    former: Option<String>,
    kind: Id,
    /// In Avro's own JSON form, which differs from that of lines.
    default: Option<String>,
}

impl Avro {
    fn get(&self, id: Id) -> &Type {
        &self.types[id].plain
    }

    fn get_in(&self, id: Id, forms: Forms) -> &Type {
        match &self.types[id] {
            Entry { typed: Some(typed), .. } if forms.is_typed => typed,
            Entry { plain, .. } => plain,
        }
    }

    fn name(&self, id: Id) -> &str {
        &self.types[id].name
    }

    fn null_in(&self, branches: &[Id]) -> Option<usize> {
        branches.iter().position(|branch| matches!(self.get(*branch), Type::Null))
    }

    /// The index of the other branch in a union of null and one type.
    fn optional(&self, branches: &[Id]) -> Option<usize> {
        if branches.len() == 2 { self.null_in(branches).map(|null| 1 - null) } else { None }
    }

    /// The type, or what it is an option of.
    fn unless_null(&self, id: Id) -> Id {
        match self.get(id) {
            Type::Union(branches) => self.optional(branches).map_or(id, |index| branches[index]),
            _ => id,
        }
    }

    /// Confluent's serializers leave out the length if the whole schema is `bytes`.
    fn is_bare_bytes(&self) -> bool {
        matches!(self.get(self.root), Type::Bytes(None) | Type::Decimal { size: None, .. })
    }

    pub fn is_string(&self) -> bool {
        matches!(self.get(self.unless_null(self.root)), Type::String(_) | Type::Uuid)
    }

    /// The branches of a union, or else the type itself.
    fn branches(&self, id: Id) -> Vec<Id> {
        if let Type::Union(branches) = self.get(id) { branches.clone() } else { vec![id] }
    }

    pub fn record_name(&self) -> Option<&str> {
        let record = self
            .branches(self.root)
            .into_iter()
            .find(|id| matches!(self.get(*id), Type::Record(..)));
        record.map(|id| self.name(id))
    }

    pub fn fields(&self, forms: Forms) -> Option<Vec<TopField>> {
        let Type::Record(fields, _) = self.get_in(self.unless_null(self.root), forms) else {
            return None;
        };
        let top = |it: &Field| TopField {
            name: it.name.clone(),
            former: it.former.clone(),
            kind: self.type_of(it.kind, forms),
        };
        Some(fields.iter().map(top).collect())
    }

    pub fn type_at(&self, path: &[String], forms: Forms) -> Option<FieldType> {
        let step = |id: Id, name: &String| match self.get_in(self.unless_null(id), forms) {
            Type::Record(fields, _) => {
                fields.iter().find(|field| field.name == *name).map(|field| field.kind)
            }
            Type::Array(inner) | Type::Map(inner) => Some(*inner),
            Type::Union(branches) => {
                branches.iter().copied().find(|branch| self.name(*branch) == name)
            }
            _ => None,
        };
        path.iter().try_fold(self.root, step).map(|id| self.type_of(id, forms))
    }

    fn type_of(&self, id: Id, forms: Forms) -> FieldType {
        let is_float = |id: &Id| matches!(self.get(*id), Type::Float | Type::Double);
        match self.get_in(self.unless_null(id), forms) {
            Type::Boolean => FieldType::Boolean,
            Type::Numbers(branches) if branches.iter().any(is_float) => FieldType::Float,
            Type::Integer(_) | Type::Numbers(_) => FieldType::Integer,
            Type::Float | Type::Double => FieldType::Float,
            Type::Decimal { precision, scale, .. } => FieldType::decimal(*precision, *scale),
            Type::VariableDecimal => FieldType::Number,
            Type::Temporal(temporal, ..) => FieldType::Temporal(*temporal),
            Type::Bytes(_) => FieldType::Bytes,
            Type::Uuid => FieldType::Uuid,
            Type::String(content) => *content,
            Type::Enum(..) => FieldType::Text,
            Type::Null | Type::Record(..) | Type::Array(_) | Type::Map(_) | Type::Union(_) => {
                FieldType::Other
            }
        }
    }
}
