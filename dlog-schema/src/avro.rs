//! Avro's binary encoding. [`parse`] compiles a schema into a table of types, which the other two
//! modules walk along with the data.

mod decode;
mod encode;
mod parse;

pub use decode::decode;
pub use encode::encode;

use crate::FieldType;
use crate::times::Temporal;

/// The place of a type in [`Avro::types`].
type Id = usize;

pub struct Avro {
    /// Each with the name that it has as the branch of a union.
    types: Vec<(String, Type)>,
    root: Id,
    pub conflict: Option<String>,
}

enum Type {
    Null,
    Boolean,
    Integer(Width),
    Float,
    Double,
    String,
    /// Avro's `fixed` if it has a size.
    Bytes(Option<usize>),
    Decimal {
        size: Option<usize>,
        precision: u32,
        scale: u32,
    },
    /// A `fixed` of 16 bytes.
    Uuid,
    /// An integer that counts units of so many nanoseconds.
    Temporal(Temporal, Width, i128),
    Enum(Vec<String>),
    Record(Vec<Field>),
    Array(Id),
    Map(Id),
    Union(Vec<Id>),
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Width {
    Int,
    Long,
}

struct Field {
    name: String,
    kind: Id,
    /// In Avro's own JSON form, which differs from that of lines.
    default: Option<String>,
}

impl Avro {
    fn get(&self, id: Id) -> &Type {
        &self.types[id].1
    }

    fn name(&self, id: Id) -> &str {
        &self.types[id].0
    }

    fn null_in(&self, branches: &[Id]) -> Option<usize> {
        branches.iter().position(|branch| matches!(self.get(*branch), Type::Null))
    }

    /// The index of the other branch in a union of null and one type.
    fn optional(&self, branches: &[Id]) -> Option<usize> {
        if branches.len() == 2 { self.null_in(branches).map(|null| 1 - null) } else { None }
    }

    /// The type, or what it is an option of.
    fn unless_null(&self, id: Id) -> &Type {
        match self.get(id) {
            Type::Union(branches) => self.get(self.optional(branches).map_or(id, |index| branches[index])),
            other => other,
        }
    }

    /// Confluent's serializers leave out the length if the whole schema is `bytes`.
    fn is_bare_bytes(&self) -> bool {
        matches!(self.get(self.root), Type::Bytes(None) | Type::Decimal { size: None, .. })
    }

    pub fn is_string(&self) -> bool {
        matches!(self.unless_null(self.root), Type::String | Type::Uuid)
    }

    pub fn fields(&self) -> Option<Vec<(String, FieldType)>> {
        let Type::Record(fields) = self.unless_null(self.root) else { return None };
        let kind = |field: &Field| match *self.unless_null(field.kind) {
            Type::Boolean => FieldType::Boolean,
            Type::Integer(_) => FieldType::Integer,
            Type::Float | Type::Double => FieldType::Float,
            Type::Decimal { precision, scale, .. } => FieldType::Decimal { precision, scale },
            Type::Temporal(Temporal::Utc, ..) => FieldType::Timestamp,
            _ => FieldType::Other,
        };
        Some(fields.iter().map(|field| (field.name.clone(), kind(field))).collect())
    }
}
