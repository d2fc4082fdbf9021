//! JSON Schema. Its data is JSON already, and is checked only when it is written.

#[cfg(feature = "validation")]
mod compatibility;
#[cfg(feature = "validation")]
mod keywords;
#[cfg(feature = "validation")]
mod shape;
#[cfg(feature = "validation")]
mod validator;

#[cfg(feature = "validation")]
pub use {compatibility::can_read, validator::Validator};

use crate::error::{Error, Result};
use crate::{Decoded, limits, nesting};
use serde::de::IgnoredAny;

pub fn decode(data: &[u8]) -> Result<Decoded> {
    let is_json =
        str::from_utf8(data).is_ok_and(|text| serde_json::from_str::<IgnoredAny>(text).is_ok());
    if !is_json {
        return Err(Error::new("the data is not JSON"));
    }
    check_limits(data)?;
    // In valid JSON, a line break stands only between tokens.
    let json = data.iter().copied().filter(|byte| !matches!(byte, b'\n' | b'\r')).collect();
    Ok(Decoded { json, message: None, also_fits: None, is_complete: true })
}

/// Checks the size and the levels of valid JSON.
fn check_limits(json: &[u8]) -> Result<()> {
    limits::deeper(nesting::measure(json).levels.saturating_sub(1))?;
    limits::check_json(json.len())
}

/// A program that only reads can't compare patterns.
#[cfg(not(feature = "validation"))]
pub fn can_read(
    _: &crate::Schema,
    _: &crate::Schema,
    _: crate::JsonPolicy,
) -> crate::compatibility::Verdict {
    Err(crate::Mismatch::TooComplex)
}

/// A program that only reads has none.
#[cfg(not(feature = "validation"))]
pub enum Validator {}

#[cfg(not(feature = "validation"))]
impl Validator {
    pub fn new(_: &crate::Schema) -> Result<Validator> {
        Err(Error::new("this program was built without the validation of JSON Schema"))
    }

    pub fn is_string(&self) -> bool {
        match *self {}
    }

    pub fn check(&self, _: &serde_json::Value, _: &[u8]) -> Result<()> {
        match *self {}
    }
}
