//! Parses a `.proto` file and its imports. A registry has each as text, or as a descriptor in
//! base64.

use super::{built_in, descriptor};
use crate::Schema;
use crate::error::{Error, Result};
use crate::limits::{self, PROTO_LEVELS_MAX};
use base64::prelude::{BASE64_STANDARD, Engine};
use prost::Message;
use prost_types::FileDescriptorProto;
use protox::file::{FileResolver, GoogleFileResolver};
use std::collections::BTreeSet;

pub struct Files {
    /// The schema itself is the first, and has no name.
    pub parsed: Vec<File>,
    /// The imports that nobody has. Those that only declare options aren't needed.
    pub missing: Vec<String>,
}

pub struct File {
    pub name: String,
    pub proto: FileDescriptorProto,
    pub origin: Origin,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Origin {
    Text,
    Descriptor,
    /// A file of `google/protobuf`, which no schema can replace.
    WellKnown,
}

pub fn parse(schema: &Schema, import: impl Fn(&str) -> Option<String>) -> Result<Files> {
    let (mut bytes, mut references, mut declarations) = (schema.bytes(), schema.references.len(), 0);
    let mut files = Files { parsed: vec![File::parse("", &schema.text, &mut declarations)?], missing: Vec::new() };
    let mut wanted = files.parsed[0].proto.dependency.clone();
    let mut seen = BTreeSet::new();
    while let Some(name) = wanted.pop() {
        if !seen.insert(name.clone()) {
            continue;
        }
        let file = if let Ok(known) = GoogleFileResolver::new().open_file(&name) {
            File { name, proto: layout_of(known.file_descriptor_proto()), origin: Origin::WellKnown }
        } else if let Some((_, text)) = schema.references.iter().find(|(known, _)| *known == name) {
            File::parse(&name, text, &mut declarations)?
        } else if let Some(text) = import(&name) {
            bytes += text.len();
            references += 1;
            limits::check_schema(bytes, references)?;
            File::parse(&name, &text, &mut declarations)?
        } else if let Some(text) = built_in::text(&name) {
            File::parse(&name, &text, &mut 0)?
        } else {
            files.missing.push(name);
            continue;
        };
        wanted.extend_from_slice(&file.proto.dependency);
        files.parsed.push(file);
    }
    Ok(files)
}

impl File {
    /// Adds its declarations to those of the earlier files.
    fn parse(name: &str, text: &str, declarations: &mut usize) -> Result<File> {
        if let Some(proto) = decode_descriptor(text, declarations)? {
            return Ok(File { name: name.to_owned(), proto, origin: Origin::Descriptor });
        }
        *declarations += count_declarations(text)?;
        limits::check_declarations(*declarations)?;
        let parsed = protox::file::File::from_source(name, text.trim_start_matches('\u{feff}'));
        let parsed = parsed.map_err(|error| {
            Error::new(if name.is_empty() { error.to_string() } else { format!("{name}: {error}") })
        })?;
        Ok(File { name: name.to_owned(), proto: layout_of(parsed.file_descriptor_proto()), origin: Origin::Text })
    }
}

/// A copy without the places of its tokens, which take most of the memory.
fn layout_of(file: &FileDescriptorProto) -> FileDescriptorProto {
    FileDescriptorProto {
        package: file.package.clone(),
        syntax: file.syntax.clone(),
        dependency: file.dependency.clone(),
        public_dependency: file.public_dependency.clone(),
        message_type: file.message_type.clone(),
        enum_type: file.enum_type.clone(),
        extension: file.extension.clone(),
        ..FileDescriptorProto::default()
    }
}

fn decode_descriptor(text: &str, declarations: &mut usize) -> Result<Option<FileDescriptorProto>> {
    let Ok(bytes) = BASE64_STANDARD.decode(text.trim()) else { return Ok(None) };
    let Some(count) = descriptor::count_declarations(&bytes) else { return Ok(None) };
    *declarations += count;
    limits::check_declarations(*declarations)?;
    Ok(FileDescriptorProto::decode(bytes.as_slice()).ok())
}

/// Counts the blocks, statements and items of lists, and checks the levels of brackets.
fn count_declarations(mut text: &str) -> Result<usize> {
    let (mut count, mut level) = (0, 0_usize);
    while let Some(at) = text.find(['{', '[', '<', '}', ']', '>', ';', ',', '/', '"', '\'']) {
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
        count += usize::from(matches!(sign, "{" | "[" | "<" | ";" | ","));
        if level > PROTO_LEVELS_MAX {
            return Err(Error::new(format!("it has more than {PROTO_LEVELS_MAX} levels")));
        }
    }
    Ok(count)
}

/// As in the parser, a string ends with its line at the latest.
pub fn after_string<'a>(text: &'a str, quote: &str) -> &'a str {
    let mut rest = text.chars();
    while let Some(next) = rest.next().filter(|next| *next != '\n' && !quote.starts_with(*next)) {
        if next == '\\' && !rest.as_str().starts_with('\n') {
            rest.next();
        }
    }
    rest.as_str()
}
