//! Parses a `.proto` file and its imports. A registry has each as text, or as a descriptor in
//! base64.

use super::reflected::ROOT;
use super::{built_in, descriptor};
use crate::Schema;
use crate::error::{Error, Result};
use crate::limits::{self, PROTO_LEVELS_MAX};
use base64::prelude::{BASE64_STANDARD, Engine};
use prost::Message;
use prost_types::FileDescriptorProto;
use protox::file::{FileResolver, GoogleFileResolver};
use protox::prost_reflect::DescriptorPool;
use std::collections::BTreeSet;

pub const EDITIONS: &str = "editions of Protobuf are not supported; use proto2 or proto3";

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
    let mut bytes = schema.bytes();
    let mut references = schema.references.len();
    let mut declarations = 0;
    let mut files = Files {
        parsed: vec![File::parse("", &schema.text, &mut declarations)?],
        missing: Vec::new(),
    };
    let mut wanted = files.parsed[0].proto.dependency.clone();
    let mut seen = BTreeSet::new();
    while let Some(name) = wanted.pop() {
        if !seen.insert(name.clone()) {
            continue;
        }
        let file = if let Ok(known) = GoogleFileResolver::new().open_file(&name) {
            File {
                name,
                proto: layout_of(known.file_descriptor_proto()),
                origin: Origin::WellKnown,
            }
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

pub fn missing_imports(schema: &Schema) -> Vec<String> {
    let mut names = Source::parse("", &schema.text, &mut 0)
        .map(|source| source.proto.dependency)
        .unwrap_or_default();
    let is_built_in = |name: &str| {
        DescriptorPool::global().get_file_by_name(name).is_some() || built_in::text(name).is_some()
    };
    names.retain(|name| {
        !is_built_in(name) && schema.references.iter().all(|(known, _)| known != name)
    });
    names
}

/// A whole file, with its options and services.
pub struct Source {
    pub proto: FileDescriptorProto,
    /// The bytes of a descriptor. Only they have its custom options.
    pub encoded: Option<Vec<u8>>,
}

impl File {
    fn parse(name: &str, text: &str, declarations: &mut usize) -> Result<File> {
        let Source { proto, encoded } = Source::parse(name, text, declarations)?;
        let origin = if encoded.is_some() { Origin::Descriptor } else { Origin::Text };
        Ok(File { name: name.to_owned(), proto, origin })
    }
}

impl Source {
    /// Adds its declarations to those of the earlier files.
    pub fn parse(name: &str, text: &str, declarations: &mut usize) -> Result<Source> {
        if let Some(source) = decode_descriptor(text, declarations)? {
            return Ok(source);
        }
        *declarations += count_declarations(text)?;
        limits::check_declarations(*declarations)?;
        let text = text.trim_start_matches('\u{feff}');
        let parsed = protox::file::File::from_source(name, text).map_err(|error| {
            let is_edition = crate::without_comments(text).trim_start().starts_with("edition");
            let why = if is_edition { EDITIONS.to_owned() } else { with_line(name, &error) };
            Error::new(if name.is_empty() || name == ROOT { why } else { format!("{name}: {why}") })
        })?;
        // The places of its tokens take most of the memory.
        Ok(Source {
            proto: FileDescriptorProto { source_code_info: None, ..parsed.into() },
            encoded: None,
        })
    }
}

/// Only the error's debug form has its place, as `NAME:LINE:COLUMN: MESSAGE`.
fn with_line(name: &str, error: &protox::Error) -> String {
    let debug = format!("{error:?}");
    let line =
        debug.strip_prefix(name).and_then(|rest| rest.trim_start_matches(':').split(':').next());
    match line.and_then(|line| line.parse::<u32>().ok()) {
        Some(line) => format!("line {line}: {error}"),
        None => error.to_string(),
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

fn decode_descriptor(text: &str, declarations: &mut usize) -> Result<Option<Source>> {
    let Ok(bytes) = BASE64_STANDARD.decode(text.trim()) else { return Ok(None) };
    let Some(count) = descriptor::count_declarations(&bytes) else { return Ok(None) };
    *declarations += count;
    limits::check_declarations(*declarations)?;
    let decoded = FileDescriptorProto::decode(bytes.as_slice()).ok();
    Ok(decoded.map(|proto| Source { proto, encoded: Some(bytes) }))
}

/// Counts the blocks, statements and items of lists, and checks the levels of brackets.
fn count_declarations(mut text: &str) -> Result<usize> {
    let mut count = 0;
    let mut level = 0_usize;
    while let Some(at) = text.find(['{', '[', '<', '}', ']', '>', ';', ',', '/', '"', '\'']) {
        let (sign, rest) = text[at..].split_at(1);
        let after = |end: &str| rest.split_once(end).map_or("", |(_, after)| after);
        text = match sign {
            "/" if rest.starts_with('/') => after("\n"),
            "/" if rest.starts_with('*') => {
                rest[1..].split_once("*/").map_or("", |(_, after)| after)
            }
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
fn after_string<'a>(text: &'a str, quote: &str) -> &'a str {
    let mut rest = text.chars();
    while let Some(next) = rest.next().filter(|next| *next != '\n' && !quote.starts_with(*next)) {
        if next == '\\' && !rest.as_str().starts_with('\n') {
            rest.next();
        }
    }
    rest.as_str()
}
