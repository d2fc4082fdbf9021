//! Compiles a `.proto` file as `protoc` does, which resolves its names and options. Only a registry
//! needs that: records are read by the more lenient [`link`](super::link).

use super::built_in;
use super::files::Source;
use super::print::quoted;
use crate::Schema;
use crate::error::{Error, Result};
use prost_types::uninterpreted_option::NamePart;
use prost_types::{FileDescriptorProto, UninterpretedOption};
use protox::prost_reflect::{
    DescriptorPool, DynamicMessage, FileDescriptor, Kind, ReflectMessage, Value,
};
use std::collections::BTreeSet;

/// The name of a schema's own file, as in Confluent's descriptors.
pub const ROOT: &str = "default";
const CONFLUENTS_OPTIONS: &str = "confluent/meta.proto";
const OPTIONS_AS_TEXT: &str = "uninterpreted_option";

pub fn compile(schema: &Schema, root: &Source) -> Result<FileDescriptor> {
    let mut compiler =
        Compiler { schema, pool: DescriptorPool::new(), seen: BTreeSet::new(), declarations: 0 };
    compiler.add(ROOT, root)?;
    compiler.pool.get_file_by_name(ROOT).ok_or_else(|| Error::new("the descriptor has no name"))
}

struct Compiler<'a> {
    schema: &'a Schema,
    pool: DescriptorPool,
    seen: BTreeSet<String>,
    declarations: usize,
}

impl Compiler<'_> {
    /// Adds a file after its imports.
    fn add(&mut self, name: &str, Source { proto, encoded }: &Source) -> Result<()> {
        if proto.syntax() == "editions" {
            return Err(Error::new(super::files::EDITIONS));
        }
        for import in &proto.dependency {
            if self.seen.insert(import.clone()) {
                let source = self.import(import)?;
                self.add(import, &source)?;
            }
        }
        let added = match encoded.clone() {
            Some(mut bytes) => {
                // Of two names in a descriptor, the later one counts.
                prost::encoding::string::encode(1, &name.to_owned(), &mut bytes);
                self.pool.decode_file_descriptor_proto(bytes.as_slice())
            }
            None => self.pool.add_file_descriptor_proto(proto.clone()),
        };
        let Err(error) = added else { return Ok(()) };
        let error = Error::new(error.to_string());
        if encoded.is_some() || proto.dependency.iter().any(|import| import == CONFLUENTS_OPTIONS) {
            return Err(error);
        }
        // Kafka Connect uses these options without importing them.
        let mut proto = proto.clone();
        proto.dependency.push(CONFLUENTS_OPTIONS.to_owned());
        self.add(name, &Source { proto, encoded: None }).map_err(|_| error)
    }

    fn import(&mut self, name: &str) -> Result<Source> {
        if let Some(known) = DescriptorPool::global().get_file_by_name(name) {
            let proto = FileDescriptorProto {
                source_code_info: None,
                ..known.file_descriptor_proto().clone()
            };
            return Ok(Source { proto, encoded: None });
        }
        let referred = self
            .schema
            .references
            .iter()
            .find(|(known, _)| known == name)
            .map(|(_, text)| text.clone());
        let text = referred.or_else(|| built_in::with_options(name));
        let text = text.ok_or_else(|| {
            Error::new(format!("it imports {name:.200}, which is none of its references"))
        })?;
        Source::parse(name, &text, &mut self.declarations)
    }
}

/// The file with all its options as text, since `prost_types` has no room for custom ones. Options
/// that no imported file declares are left out.
pub fn readable(file: &FileDescriptor) -> Result<FileDescriptorProto> {
    let standard = FileDescriptorProto::default().descriptor();
    // Only the file's own pool knows the custom options.
    let kind = file.parent_pool().get_message_by_name(standard.full_name()).unwrap_or(standard);
    let wrong = |error: prost::DecodeError| Error::new(error.to_string());
    let mut message =
        DynamicMessage::decode(kind, file.encode_to_vec().as_slice()).map_err(wrong)?;
    spell_options(&mut message);
    message.transcode_to().map_err(wrong)
}

fn spell_options(declaration: &mut DynamicMessage) {
    for (field, value) in declaration.fields_mut() {
        match value {
            Value::Message(options) if field.name() == "options" => *options = spelled(options),
            Value::List(items) => {
                items.iter_mut().filter_map(Value::as_message_mut).for_each(spell_options)
            }
            _ => {}
        }
    }
}

/// The same options, each with its value's text in the place of an identifier.
fn spelled(options: &DynamicMessage) -> DynamicMessage {
    let mut result = DynamicMessage::new(options.descriptor());
    let Some(list) = options.descriptor().get_field_by_name(OPTIONS_AS_TEXT) else { return result };
    let Kind::Message(item) = list.kind() else { return result };
    let mut all = Vec::new();
    for (name, kind, value) in
        members(options).filter(|(name, ..)| name.name_part != OPTIONS_AS_TEXT)
    {
        for value in value.as_list().unwrap_or(std::slice::from_ref(value)) {
            let name = vec![name.clone()];
            let identifier_value = Some(text_of(&kind, value));
            let mut option = DynamicMessage::new(item.clone());
            if option
                .transcode_from(&UninterpretedOption {
                    name,
                    identifier_value,
                    ..Default::default()
                })
                .is_ok()
            {
                all.push(Value::Message(option));
            }
        }
    }
    // A file may declare `descriptor.proto` in its own way.
    let _ = result.try_set_field(&list, Value::List(all));
    result
}

fn members(message: &DynamicMessage) -> impl Iterator<Item = (NamePart, Kind, &Value)> {
    let name = |name: &str, is_extension| NamePart { name_part: name.to_owned(), is_extension };
    let fields = message
        .fields()
        .map(move |(field, value)| (name(field.name(), false), field.kind(), value));
    fields.chain(
        message
            .extensions()
            .map(move |(field, value)| (name(field.full_name(), true), field.kind(), value)),
    )
}

/// A value in Protobuf's text format. The library's own would print a map in any order.
fn text_of(kind: &Kind, value: &Value) -> String {
    let list = |items: Vec<String>| format!("[{}]", items.join(", "));
    match (kind, value) {
        (_, Value::String(text)) => quoted(text.as_bytes()),
        (_, Value::Bytes(bytes)) => quoted(bytes),
        (_, Value::F32(number)) => fraction(number),
        (_, Value::F64(number)) => fraction(number),
        (Kind::Enum(symbols), Value::EnumNumber(number)) => symbols
            .get_value(*number)
            .map_or_else(|| number.to_string(), |symbol| symbol.name().to_owned()),
        (_, Value::List(items)) => list(items.iter().map(|item| text_of(kind, item)).collect()),
        (Kind::Message(entry), Value::Map(entries)) => {
            let [of_key, of_value] =
                [entry.map_entry_key_field(), entry.map_entry_value_field()].map(|it| it.kind());
            let entries = entries.iter().map(|(key, value)| {
                format!(
                    "{{ key: {}, value: {} }}",
                    text_of(&of_key, &key.clone().into()),
                    text_of(&of_value, value)
                )
            });
            list(BTreeSet::from_iter(entries).into_iter().collect())
        }
        (_, Value::Message(message)) => {
            let member = |(name, kind, value): (NamePart, Kind, _)| {
                if name.is_extension {
                    format!("[{}]: {}", name.name_part, text_of(&kind, value))
                } else {
                    format!("{}: {}", name.name_part, text_of(&kind, value))
                }
            };
            format!("{{ {} }}", Vec::from_iter(members(message).map(member)).join(", "))
        }
        (_, other) => other.to_string(),
    }
}

/// The parser takes no `-inf` in an option.
fn fraction(number: impl std::fmt::Debug) -> String {
    format!("{number:?}").to_lowercase().replace("inf", "1e999")
}
