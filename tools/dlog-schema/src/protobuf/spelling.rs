//! The two forms of a `.proto` file, text and descriptor, and one spelling for both.

use super::files::Source;
use super::print::{self, Maps};
use super::reflected::{ROOT, compile, readable};
use crate::Schema;
use crate::error::{Error, Result};
use crate::spelling::UNPARSABLE;
use base64::prelude::{BASE64_STANDARD, Engine};
use prost::Message;
use prost_types::field_descriptor_proto::Type;
use prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto,
};
use std::borrow::Cow;

/// The file with full names of types and with its options as text. Kafka Connect registers files
/// that a compiler refuses, and those stay as they were parsed.
fn resolved(schema: &Schema, source: &Source) -> Result<FileDescriptorProto> {
    match compile(schema, source) {
        Ok(file) => readable(&file),
        Err(_) if source.encoded.is_none() => Ok(source.proto.clone()),
        Err(error) => Err(error),
    }
}

/// A sorted text, and the indexes of its messages if the entries of maps shift any.
pub fn canonical(schema: &Schema) -> Result<(String, Option<String>)> {
    let source = Source::parse(ROOT, &schema.text, &mut 0)?;
    let mut file = resolved(schema, &source)?;
    let shifted = |message: &DescriptorProto| {
        // The parser marks only the entries that it makes itself, which Java doesn't count.
        source.encoded.is_some()
            || !message.options.as_ref().is_some_and(|options| options.map_entry())
    };
    let [counted, plain] =
        [&shifted as &dyn Fn(&DescriptorProto) -> bool, &|message| !print::is_entry(message)]
            .map(|is_counted| indexes(&source.proto.message_type, is_counted));
    sort_file(&mut file);
    // A group is printed among the fields, so the text alone doesn't have the order of messages.
    // Sorting would hide that an enum begins with another value than 0.
    let mark = if super::validity::unparsable(&source.proto).is_some() { UNPARSABLE } else { "" };
    Ok((print::file(&file, Maps::Short) + &plain + mark, (counted != plain).then_some(counted)))
}

/// Lists the messages, each with its index among those that count.
fn indexes(messages: &[DescriptorProto], is_counted: &dyn Fn(&DescriptorProto) -> bool) -> String {
    let counted = messages.iter().filter(|message| is_counted(message)).enumerate();
    let one = |(index, it): (usize, &DescriptorProto)| {
        format!("{index} {}({})", it.name(), indexes(&it.nested_type, is_counted))
    };
    counted.filter(|(_, message)| !print::is_entry(message)).map(one).collect()
}

/// A descriptor as a `.proto` file. Text stays as it is.
pub fn as_text(schema: &Schema) -> Result<Cow<'_, str>> {
    let source = Source::parse(ROOT, &schema.text, &mut 0)?;
    if source.encoded.is_none() {
        return Ok(Cow::Borrowed(&schema.text));
    }
    let printed =
        Schema { text: print::file(&resolved(schema, &source)?, Maps::InPlace), ..schema.clone() };
    if canonical(&printed).ok() != Some(canonical(schema)?) {
        return Err(Error::new(
            "dlog can't write this descriptor as text; register its .proto file",
        ));
    }
    Ok(Cow::Owned(printed.text))
}

pub fn as_descriptor(schema: &Schema) -> Result<String> {
    let source = Source::parse(ROOT, &schema.text, &mut 0)?;
    let compiled = || {
        compile(schema, &source)
            .map_or_else(|_| source.proto.encode_to_vec(), |it| it.encode_to_vec())
    };
    Ok(BASE64_STANDARD.encode(source.encoded.clone().unwrap_or_else(compiled)))
}

/// Sorts all but the messages, whose order gives the indexes in records.
fn sort_file(file: &mut FileDescriptorProto) {
    let mut imports = Vec::from_iter((0..).zip(std::mem::take(&mut file.dependency)));
    imports.sort_by(|(_, one), (_, other)| one.cmp(other));
    for marked in [&mut file.public_dependency, &mut file.weak_dependency] {
        *marked = (0..)
            .zip(&imports)
            .filter(|(_, (old, _))| marked.contains(old))
            .map(|(new, _)| new)
            .collect();
    }
    file.dependency = imports.into_iter().map(|(_, name)| name).collect();
    file.service.sort_by(|one, other| one.name.cmp(&other.name));
    sort_members(&mut file.message_type, &mut file.enum_type, &mut file.extension);
}

fn sort_members(
    messages: &mut [DescriptorProto],
    enums: &mut [EnumDescriptorProto],
    extensions: &mut [FieldDescriptorProto],
) {
    for message in messages {
        message.field.sort_by_key(FieldDescriptorProto::number);
        message.field.iter_mut().for_each(respell_default);
        message.reserved_name.sort();
        message.reserved_range.sort_by_key(|range| range.start);
        message.extension_range.sort_by_key(|range| range.start);
        sort_members(&mut message.nested_type, &mut message.enum_type, &mut message.extension);
    }
    enums.sort_by(|one, other| one.name.cmp(&other.name));
    for symbols in enums {
        // The first symbol is the default.
        symbols.value.get_mut(1..).unwrap_or_default().sort_by_key(|symbol| symbol.number);
        symbols.reserved_name.sort();
        symbols.reserved_range.sort_by_key(|range| range.start);
    }
    extensions
        .sort_by(|one, other| (&one.extendee, one.number).cmp(&(&other.extendee, other.number)));
    extensions.iter_mut().for_each(respell_default);
}

/// Each compiler writes a fraction in its own way.
fn respell_default(field: &mut FieldDescriptorProto) {
    let text = field.default_value.as_deref().unwrap_or_default();
    let number = match field.r#type.map(|_| field.r#type()) {
        Some(Type::Float) => text.parse::<f32>().map(f64::from).ok(),
        Some(Type::Double) => text.parse().ok(),
        _ => None,
    };
    if let Some(number) = number {
        field.default_value = Some(format!("{number:?}"));
    }
}
