//! Takes the values of a line of JSON as the types that a schema asks for.

use crate::error::{Error, Result};
use base64::prelude::{BASE64_STANDARD_NO_PAD, Engine};
use serde_json::{Map, Value};

/// The error for a value that isn't `wanted`.
pub fn mismatch(value: &Value, wanted: &str) -> Error {
    let found = match value {
        Value::Array(_) => "an array".to_owned(),
        Value::Object(_) => "an object".to_owned(),
        scalar => format!("{:.60}", scalar.to_string()),
    };
    Error::new(format!("{found} is not {wanted}"))
}

pub fn boolean(value: &Value) -> Result<bool> {
    value.as_bool().ok_or_else(|| mismatch(value, "true or false"))
}

pub fn string(value: &Value) -> Result<&str> {
    value.as_str().ok_or_else(|| mismatch(value, "a string"))
}

pub fn array(value: &Value) -> Result<&Vec<Value>> {
    value.as_array().ok_or_else(|| mismatch(value, "an array"))
}

pub fn object(value: &Value) -> Result<&Map<String, Value>> {
    value.as_object().ok_or_else(|| mismatch(value, "an object"))
}

/// The members by their keys, so that equal maps give equal bytes.
pub fn sorted(value: &Value) -> Result<Vec<(&String, &Value)>> {
    let mut members = Vec::from_iter(object(value)?);
    members.sort_unstable_by_key(|(key, _)| *key);
    Ok(members)
}

/// Reads both alphabets of base64, with or without padding.
pub fn bytes(value: &Value) -> Result<Vec<u8>> {
    let plain =
        value.as_str().map(|text| text.trim_end_matches('=').replace('-', "+").replace('_', "/"));
    let bytes = plain.and_then(|text| BASE64_STANDARD_NO_PAD.decode(text).ok());
    bytes.ok_or_else(|| mismatch(value, "a string of base64"))
}

/// The text of a number, or of one of the three words that stand for a float.
pub fn number(value: &Value) -> Result<&str> {
    match value {
        Value::Number(number) => Ok(number.as_str()),
        Value::String(word) if ["NaN", "Infinity", "-Infinity"].contains(&word.as_str()) => {
            Ok(word)
        }
        _ => Err(mismatch(value, "a number")),
    }
}

/// The text of a number that may be in quotes.
pub fn quoted_number(value: &Value) -> Result<&str> {
    value.as_str().map_or_else(|| number(value), Ok)
}
