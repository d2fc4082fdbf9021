//! [`Validator`]: checks lines against a JSON Schema.

use super::keywords::{self, Rules};
use crate::Schema;
use crate::error::{Error, Result};
use boon::{Compiler, Draft, ErrorKind, SchemaIndex, Schemas, UrlLoader};
use serde_json::Value;
use std::sync::Arc;

/// What the references of a schema without an `$id` are relative to.
const ROOT: &str = "registry:///(schema)";

pub struct Validator {
    compiled: Schemas,
    root: SchemaIndex,
    rules: Arc<Rules>,
    is_string: bool,
}

/// Replaces the library's loader, which would read files.
struct References(Vec<(String, Result<Value>)>);

impl UrlLoader for References {
    fn load(&self, url: &str) -> std::result::Result<Value, Box<dyn std::error::Error>> {
        // A name is usually the text of a `$ref`, which may be relative.
        let fits = |name: &str| {
            let relative = name.trim_end_matches('#').trim_start_matches(['.', '/']);
            url.strip_suffix(relative).is_some_and(|base| base.is_empty() || base.ends_with('/'))
        };
        let found = self.0.iter().filter(|(name, _)| fits(name)).max_by_key(|(name, _)| name.len());
        let (_, json) = found.ok_or("it is none of the schema's references in the registry")?;
        Ok(json.clone()?)
    }
}

impl Validator {
    pub fn new(schema: &Schema) -> Result<Validator> {
        let invalid = |why: String| {
            Error::new(format!("the schema is invalid: {:.500}", why.replace('\n', " ")))
        };
        let mut rules = Rules::default();
        let mut parse = |text: &str| -> Result<Value> {
            let mut json =
                serde_json::from_str(text).map_err(|error| Error::new(error.to_string()))?;
            rules.take_over(&mut json);
            Ok(json)
        };
        let json = parse(&schema.text).map_err(|error| invalid(error.to_string()))?;
        let is_string = json["type"] == "string";
        let mut compiler = Compiler::new();
        compiler.set_default_draft(Draft::V7);
        let references = schema.references.iter().map(|(name, text)| (name.clone(), parse(text)));
        compiler.use_loader(Box::new(References(references.collect())));
        compiler.enable_format_assertions();
        keywords::FORMATS.iter().for_each(|format| compiler.register_format(*format));
        let mut compiled = Schemas::new();
        let explain = |error| invalid(format!("{error:#}"));
        compiler.add_resource(ROOT, json).map_err(explain)?;
        Ok(Validator {
            root: compiler.compile(ROOT, &mut compiled).map_err(explain)?,
            compiled,
            rules: rules.into(),
            is_string,
        })
    }

    pub fn is_string(&self) -> bool {
        self.is_string
    }

    /// Checks `value`, whose JSON is `text`.
    pub fn check(&self, value: &Value, text: &[u8]) -> Result<()> {
        super::check_limits(text)?;
        self.rules.activate();
        let Err(all) = self.compiled.validate(value, self.root) else { return Ok(()) };
        // Of several alternatives, the first is no more to blame than the others.
        let mut first = &all;
        while let Some(cause) = first.causes.first()
            && !matches!(first.kind, ErrorKind::AnyOf | ErrorKind::OneOf(_))
        {
            first = cause;
        }
        let mut error = match &first.kind {
            ErrorKind::Required { want } if !want.is_empty() => {
                Error::new("the field is missing").within(want[0])
            }
            ErrorKind::AdditionalProperties { got } if !got.is_empty() => {
                Error::unknown_field(&got[0])
            }
            ErrorKind::Format { got, want, err } if keywords::is_rule(want) => {
                Error::new(format!("{:.60} {:.300}", got.to_string(), err.to_string()))
            }
            other => Error::new(format!("{:.300}", other.to_string())),
        };
        error.pointer.insert_str(0, &first.instance_location.to_string());
        Err(error)
    }
}
