//! The well-known messages that have a JSON form of their own.

use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};

pub enum Form {
    /// An object of its fields. So is any of the others if its own form can't hold it.
    Plain,
    /// The JSON of its only field.
    Wrapper(FieldDescriptor),
    /// The JSON of the field that is set.
    Value,
    Timestamp,
    Duration,
    FieldMask,
    Any,
}

impl Form {
    pub fn of(message: &MessageDescriptor) -> Form {
        let Some(name) = message.full_name().strip_prefix("google.protobuf.") else { return Form::Plain };
        // A schema may declare other messages under these names, but can't replace the files.
        let is_in = |file: &str| message.parent_file().name().strip_prefix("google/protobuf/") == Some(file);
        match name {
            "Timestamp" if is_in("timestamp.proto") => Form::Timestamp,
            "Duration" if is_in("duration.proto") => Form::Duration,
            "FieldMask" if is_in("field_mask.proto") => Form::FieldMask,
            "Any" if is_in("any.proto") => Form::Any,
            "Value" if is_in("struct.proto") => Form::Value,
            _ if is_in("struct.proto") || is_in("wrappers.proto") => {
                message.get_field(1).map_or(Form::Plain, Form::Wrapper)
            }
            _ => Form::Plain,
        }
    }
}

/// Whether null is a value of this type, and not the lack of one.
pub fn holds_null(kind: &Kind) -> bool {
    match kind {
        Kind::Enum(symbols) => symbols.full_name() == "google.protobuf.NullValue",
        Kind::Message(message) => matches!(Form::of(message), Form::Value),
        _ => false,
    }
}

/// The message that the URL in an `Any` names, if the schema of `any` has it.
pub fn packed_in(any: &MessageDescriptor, url: &str) -> Option<MessageDescriptor> {
    any.parent_pool().get_message_by_name(url.rsplit('/').next()?)
}

/// A path of a `FieldMask` as JSON spells it.
pub fn to_camel_case(path: &str) -> String {
    let mut words = path.split('_');
    let mut text = words.next().unwrap_or_default().to_owned();
    for mut letters in words.map(str::chars) {
        text.extend(letters.next().map(|first| first.to_ascii_uppercase()));
        text.extend(letters);
    }
    text
}

pub fn to_snake_case(path: &str) -> String {
    let mut text = String::new();
    for letter in path.chars() {
        text.extend(letter.is_ascii_uppercase().then_some('_'));
        text.push(letter.to_ascii_lowercase());
    }
    text
}
