//! Compiles a `.proto` file with its imports. A registry has each as text, or as a descriptor in
//! base64.

use super::Protobuf;
use crate::Schema;
use crate::error::{Error, Result};
use crate::limits::{self, PROTO_LEVELS_MAX};
use base64::prelude::{BASE64_STANDARD, Engine};
use prost::Message;
use prost_types::{DescriptorProto, FileDescriptorProto};
use protox::Compiler;
use protox::file::{ChainFileResolver, File, FileResolver, GoogleFileResolver};
use std::cell::Cell;

/// The name of the schema itself, which no import has.
const ROOT: &str = "(schema)";

/// The files that clients expect a registry to know, and so don't register.
const BUILT_IN: [(&str, &str); 5] = [
    (
        "confluent/meta.proto",
        "package confluent; import 'google/protobuf/descriptor.proto';
         message Meta { string doc = 1; map<string, string> params = 2; repeated string tags = 3; }
         extend google.protobuf.FileOptions { Meta file_meta = 1088; }
         extend google.protobuf.MessageOptions { Meta message_meta = 1088; }
         extend google.protobuf.FieldOptions { Meta field_meta = 1088; }
         extend google.protobuf.EnumOptions { Meta enum_meta = 1088; }
         extend google.protobuf.EnumValueOptions { Meta enum_value_meta = 1088; }",
    ),
    (
        "confluent/type/decimal.proto",
        "package confluent.type; message Decimal { bytes value = 1; uint32 precision = 2; int32 scale = 3; }",
    ),
    ("google/type/date.proto", "package google.type; message Date { int32 year = 1; int32 month = 2; int32 day = 3; }"),
    (
        "google/type/timeofday.proto",
        "package google.type;
         message TimeOfDay { int32 hours = 1; int32 minutes = 2; int32 seconds = 3; int32 nanos = 4; }",
    ),
    (
        "google/type/money.proto",
        "package google.type; message Money { string currency_code = 1; int64 units = 2; int32 nanos = 3; }",
    ),
];

struct Files<F> {
    schema: Schema,
    import: F,
    /// The bytes and the references so far, with what was imported.
    used: Cell<(usize, usize)>,
}

impl<F: Fn(&str) -> Option<String>> Files<F> {
    fn text(&self, name: &str) -> Result<Option<String>> {
        let mut references = self.schema.references.iter();
        let reference = references.find(|(known, _)| known == name).map(|(_, text)| text);
        if let Some(text) = reference.or((name == ROOT).then_some(&self.schema.text)) {
            return Ok(Some(text.clone()));
        }
        let Some(text) = (self.import)(name) else {
            // Python's client has the decimal in a folder of another name.
            let name = name.replace("confluent/types/", "confluent/type/");
            let built_in = BUILT_IN.iter().find(|(known, _)| *known == name);
            return Ok(built_in.map(|(_, text)| format!("syntax = 'proto3'; {text}")));
        };
        let (bytes, references) = self.used.get();
        self.used.set((bytes + text.len(), references + 1));
        limits::check_schema(bytes + text.len(), references + 1).map(|()| Some(text))
    }
}

impl<F: Fn(&str) -> Option<String>> FileResolver for Files<F> {
    fn open_file(&self, name: &str) -> std::result::Result<File, protox::Error> {
        let text = self.text(name).map_err(protox::Error::new)?.ok_or_else(|| protox::Error::file_not_found(name))?;
        let file = match descriptor(&text) {
            Some(descriptor) => File::from(FileDescriptorProto { name: Some(name.to_owned()), ..descriptor }),
            None => {
                check_levels(&text).map_err(protox::Error::new)?;
                File::from_source(name, text.trim_start_matches('\u{feff}'))?
            }
        };
        check_names(file.file_descriptor_proto()).map_err(protox::Error::new)?;
        Ok(file)
    }
}

fn descriptor(text: &str) -> Option<FileDescriptorProto> {
    FileDescriptorProto::decode(BASE64_STANDARD.decode(text.trim()).ok()?.as_slice()).ok()
}

/// Counts the brackets outside of strings and comments.
fn check_levels(mut text: &str) -> Result<()> {
    let mut level = 0_usize;
    while let Some(at) = text.find(['{', '[', '<', '}', ']', '>', '/', '"', '\'']) {
        let (sign, rest) = text[at..].split_at(1);
        let after = |end: &str| rest.split_once(end).map_or("", |(_, after)| after);
        text = match sign {
            "/" if rest.starts_with('/') => after("\n"),
            "/" if rest.starts_with('*') => rest[1..].split_once("*/").map_or("", |(_, after)| after),
            "\"" | "'" => after_string(rest, sign),
            _ => rest,
        };
        match sign {
            "{" | "[" | "<" => level += 1,
            "}" | "]" | ">" => level = level.saturating_sub(1),
            _ => {}
        }
        if level > PROTO_LEVELS_MAX {
            return Err(Error::new(format!("it has more than {PROTO_LEVELS_MAX} levels")));
        }
    }
    Ok(())
}

/// As in the parser, a string ends with its line at the latest.
fn after_string<'a>(text: &'a str, quote: &str) -> &'a str {
    let mut rest = text.chars();
    while let Some(next) = rest.next().filter(|next| *next != '\n' && !quote.starts_with(*next)) {
        if next == '\\' && !rest.as_str().starts_with('\n') {
            rest.next();
        }
    }
    rest.as_str()
}

fn check_names(file: &FileDescriptorProto) -> Result<()> {
    fn longest(message: &DescriptorProto) -> usize {
        let enums = message.enum_type.iter().map(|symbols| symbols.name().len());
        message.name().len() + 1 + message.nested_type.iter().map(longest).chain(enums).max().unwrap_or(0)
    }
    let enums = file.enum_type.iter().map(|symbols| symbols.name().len());
    let services = file.service.iter().map(|service| service.name().len());
    let longest = file.message_type.iter().map(longest).chain(enums).chain(services).max();
    limits::check_name(file.package().len() + longest.unwrap_or(0))
}

impl Protobuf {
    pub fn compile(schema: &Schema, import: impl Fn(&str) -> Option<String> + 'static) -> Result<Protobuf> {
        let mut files = ChainFileResolver::new();
        files.add(GoogleFileResolver::new());
        files.add(Files { schema: schema.clone(), import, used: Cell::new((schema.bytes(), schema.references.len())) });
        let mut compiler = Compiler::with_file_resolver(files);
        compiler.open_file(ROOT).map_err(|error| {
            let file = error.file().filter(|file| *file != ROOT).map(|file| format!("{file}: ")).unwrap_or_default();
            let advice = if error.is_file_not_found() { "; --proto-path names a folder with imports" } else { "" };
            Error::new(format!("the schema is invalid: {:.300}{advice}", format!("{file}{error}")))
        })?;
        let file = compiler.descriptor_pool().get_file_by_name(ROOT).expect("it was compiled");
        Ok(Protobuf { file, is_from_text: descriptor(&schema.text).is_none() })
    }
}
