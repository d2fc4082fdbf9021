//! Measures JSON before it is parsed, and parses schemas that are deeper than `serde_json` allows.

use crate::error::{Error, Result};
use crate::limits::{self, SCHEMA_LEVELS_MAX};
use serde_json::Value;
use serde_json::value::RawValue;
use std::collections::BTreeMap;

/// The library parses so many levels at once.
const LIBRARY_LEVELS_MAX: usize = 127;

#[derive(Default)]
pub struct Nesting {
    pub levels: usize,
    /// The objects and arrays.
    containers: usize,
}

pub fn measure(json: &[u8]) -> Nesting {
    let mut found = Nesting::default();
    let mut level = 0_usize;
    let mut in_string = false;
    let mut bytes = json.iter();
    while let Some(byte) = bytes.next() {
        match (byte, in_string) {
            (b'\\', _) => _ = bytes.next(),
            (b'"', _) => in_string = !in_string,
            (b'[' | b'{', false) => {
                level += 1;
                found =
                    Nesting { levels: found.levels.max(level), containers: found.containers + 1 };
            }
            (b']' | b'}', false) => level = level.saturating_sub(1),
            _ => {}
        }
    }
    found
}

pub fn parse_schema(text: &str) -> Result<Value> {
    let Nesting { levels, containers } = measure(text.as_bytes());
    if levels > SCHEMA_LEVELS_MAX {
        return Err(Error::new(format!("it has more than {SCHEMA_LEVELS_MAX} levels")));
    }
    limits::check_declarations(containers)?;
    parse(text, levels).map_err(|error| Error::new(error.to_string()))
}

/// Takes off one level at a time, since the library passes over raw values of any depth.
fn parse(text: &str, levels: usize) -> serde_json::Result<Value> {
    let inner = |raw: &RawValue| parse(raw.get(), levels - 1);
    match text.trim_start().bytes().next() {
        Some(b'[') if levels > LIBRARY_LEVELS_MAX => {
            serde_json::from_str::<Vec<_>>(text)?.into_iter().map(inner).collect()
        }
        Some(b'{') if levels > LIBRARY_LEVELS_MAX => {
            let members: BTreeMap<String, _> = serde_json::from_str(text)?;
            members.into_iter().map(|(name, raw)| Ok((name, inner(raw)?))).collect()
        }
        _ => serde_json::from_str(text),
    }
}
