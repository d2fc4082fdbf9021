//! [`Validator`]: checks lines against a JSON Schema.

use crate::Schema;
use crate::error::{Error, Result};
use boon::{Compiler, Draft, ErrorKind, SchemaIndex, Schemas, UrlLoader};
use serde_json::Value;

/// What the references of a schema without an `$id` are relative to.
const ROOT: &str = "registry:///(schema)";

pub struct Validator {
    compiled: Schemas,
    root: SchemaIndex,
    is_string: bool,
}

/// Replaces the library's loader, which would read files.
struct References(Vec<(String, String)>);

impl UrlLoader for References {
    fn load(&self, url: &str) -> std::result::Result<Value, Box<dyn std::error::Error>> {
        // A name is usually the text of a `$ref`, which may be relative.
        let fits = |name: &str| {
            let relative = name.trim_end_matches('#').trim_start_matches(['.', '/']);
            url.strip_suffix(relative).is_some_and(|base| base.is_empty() || base.ends_with('/'))
        };
        let found = self.0.iter().filter(|(name, _)| fits(name)).max_by_key(|(name, _)| name.len());
        let (_, text) = found.ok_or("it is none of the schema's references in the registry")?;
        Ok(serde_json::from_str(text)?)
    }
}

impl Validator {
    pub fn new(schema: &Schema) -> Result<Validator> {
        let invalid = |why: String| Error::new(format!("the schema is invalid: {:.500}", why.replace('\n', " ")));
        let json: Value = serde_json::from_str(&schema.text).map_err(|error| invalid(error.to_string()))?;
        let is_string = json["type"] == "string";
        let mut compiler = Compiler::new();
        compiler.set_default_draft(Draft::V7);
        compiler.use_loader(Box::new(References(schema.references.clone())));
        let mut compiled = Schemas::new();
        let explain = |error| invalid(format!("{error:#}"));
        compiler.add_resource(ROOT, json).map_err(explain)?;
        Ok(Validator { root: compiler.compile(ROOT, &mut compiled).map_err(explain)?, compiled, is_string })
    }

    pub fn is_string(&self) -> bool {
        self.is_string
    }

    /// Checks `value`, whose JSON is `text`.
    pub fn check(&self, value: &Value, text: &[u8]) -> Result<()> {
        super::check_limits(text)?;
        let Err(all) = self.compiled.validate(value, self.root) else { return Ok(()) };
        // Of several alternatives, the first is no more to blame than the others.
        let mut first = &all;
        while let Some(cause) =
            first.causes.first().filter(|_| !matches!(first.kind, ErrorKind::AnyOf | ErrorKind::OneOf(_)))
        {
            first = cause;
        }
        let mut error = match &first.kind {
            ErrorKind::Required { want } if !want.is_empty() => Error::new("the field is missing").within(want[0]),
            ErrorKind::AdditionalProperties { got } if !got.is_empty() => Error::unknown_field(&got[0]),
            other => Error::new(format!("{:.300}", other.to_string())),
        };
        error.pointer.insert_str(0, &first.instance_location.to_string());
        Err(error)
    }
}
