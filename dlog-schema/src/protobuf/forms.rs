//! The well-known messages that have a JSON form of their own.

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub enum Form {
    /// An object of its fields. So is any of the others if its own form can't hold it.
    #[default]
    Plain,
    /// The JSON of its only field.
    Wrapper,
    /// The JSON of the field that is set.
    Value,
    Timestamp,
    Duration,
    FieldMask,
    Any,
}

impl Form {
    /// The form of a message in a file of `google/protobuf`.
    pub fn of_well_known(name: &str) -> Form {
        match name {
            "Timestamp" => Form::Timestamp,
            "Duration" => Form::Duration,
            "FieldMask" => Form::FieldMask,
            "Any" => Form::Any,
            "Value" => Form::Value,
            "Struct" | "ListValue" | "BoolValue" | "StringValue" | "BytesValue" => Form::Wrapper,
            "DoubleValue" | "FloatValue" | "Int64Value" | "UInt64Value" | "Int32Value" | "UInt32Value" => Form::Wrapper,
            _ => Form::Plain,
        }
    }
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
