//! The types of fields, as SQL and filters need them.

use crate::times::Temporal;

/// Chooses the JSON of the types that have more than one. The default is that of version 0.5.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Forms {
    /// The decimals of Connect and Debezium are numbers, their dates and times are ISO 8601, and a
    /// union of numbers is a number.
    pub is_typed: bool,
    /// A large float has all its digits, so that it keeps its value as a double.
    pub has_exact_floats: bool,
}

impl Forms {
    pub const TYPED: Forms = Forms { is_typed: true, has_exact_floats: false };
}

/// What the JSON of a field can be, apart from null.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FieldType {
    Boolean,
    /// An `i64` holds it.
    Integer,
    Decimal {
        precision: u32,
        scale: u32,
    },
    /// A decimal whose digits the schema doesn't fix.
    Number,
    Float,
    Temporal(Temporal),
    /// A string of base64.
    Bytes,
    Uuid,
    Text,
    /// An object or an array.
    Other,
}

impl FieldType {
    /// Databases have negative scales, and scales above the precision.
    pub(crate) fn decimal(precision: u32, scale: i32) -> FieldType {
        match u32::try_from(scale) {
            Ok(scale) if precision > 0 && scale <= precision => {
                FieldType::Decimal { precision, scale }
            }
            _ => FieldType::Number,
        }
    }
}

/// A field at the top level.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopField {
    pub name: String,
    /// Its name in an older version, under which that version's records have it too.
    pub former: Option<String>,
    pub kind: FieldType,
}
