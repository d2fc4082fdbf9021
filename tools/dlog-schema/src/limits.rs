//! The bounds on schemas and data, which come from clients.

use crate::error::{Error, Result};

/// The text of a schema with its references.
pub const SCHEMA_BYTES_MAX: usize = 4 << 20;
/// The types, fields, symbols and options of `.proto` files, or the objects and arrays of JSON. A
/// parser takes up to 2 KiB for each.
pub const DECLARATIONS_MAX: usize = 200_000;
/// The levels of a schema in JSON. An optional record of Avro takes four for one level of data.
pub const SCHEMA_LEVELS_MAX: usize = 5 * LEVELS_MAX;
/// The references of a schema, also indirect ones. Each is a request to the registry.
pub const REFERENCES_MAX: usize = 256;
/// The bytes of a type's full name, which a compiler copies for each name in its scope.
pub const NAME_BYTES_MAX: usize = 1_024;
/// The levels of brackets in a `.proto` file. The parser of options has no limit of its own.
pub const PROTO_LEVELS_MAX: usize = 40;
/// The levels of objects and arrays in data. Each takes a few frames of the stack.
pub const LEVELS_MAX: usize = 100;
/// The JSON of one key or value. Data of a few bytes can stand for far more.
pub const JSON_BYTES_MAX: usize = 64 << 20;
/// The digits of a decimal. The time for its text grows with their square.
pub const DECIMAL_DIGITS_MAX: usize = 4_000;
/// The defaults that one line may take. A default may leave out fields that have their own.
pub const DEFAULTS_MAX: usize = 1_000_000;
/// The pairs of types that a check of compatibility compares. Two unions take the product of their
/// branches.
pub const COMPARISONS_MAX: usize = 1_000_000;
/// The levels of such a check. A level of data takes up to three: a union, a reference and a
/// record.
pub const COMPARISON_LEVELS_MAX: usize = 3 * LEVELS_MAX;

/// # Errors
/// If a schema of so many bytes and references is too large.
pub fn check_schema(bytes: usize, references: usize) -> Result<()> {
    if bytes > SCHEMA_BYTES_MAX {
        return Err(Error::new(format!(
            "the schema has more than {} MiB with its references",
            SCHEMA_BYTES_MAX >> 20
        )));
    }
    if references > REFERENCES_MAX {
        return Err(Error::new(format!("the schema has more than {REFERENCES_MAX} references")));
    }
    Ok(())
}

pub(crate) fn check_declarations(count: usize) -> Result<()> {
    if count > DECLARATIONS_MAX {
        return Err(Error::new(format!("it has more than {DECLARATIONS_MAX} declarations")));
    }
    Ok(())
}

pub(crate) fn check_name(bytes: usize) -> Result<()> {
    let too_long =
        || Error::new(format!("the schema has a name of more than {NAME_BYTES_MAX} bytes"));
    (bytes <= NAME_BYTES_MAX).then_some(()).ok_or_else(too_long)
}

/// The level below `level`.
pub(crate) fn deeper(level: usize) -> Result<usize> {
    let too_deep = || Error::new(format!("the data has more than {LEVELS_MAX} levels"));
    (level < LEVELS_MAX).then_some(level + 1).ok_or_else(too_deep)
}

pub(crate) fn check_json(bytes: usize) -> Result<()> {
    let too_large =
        || Error::new(format!("its JSON would have more than {} MiB", JSON_BYTES_MAX >> 20));
    (bytes <= JSON_BYTES_MAX).then_some(()).ok_or_else(too_large)
}

/// Checks the bytes of the fields that a newer version adds to the records of an older one.
pub(crate) fn check_added(bytes: usize) -> Result<()> {
    if bytes > SCHEMA_BYTES_MAX {
        return Err(Error::new(format!(
            "its defaults have more than {} MiB",
            SCHEMA_BYTES_MAX >> 20
        )));
    }
    Ok(())
}
