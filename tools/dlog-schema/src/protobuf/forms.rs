//! The well-known messages that have a JSON form of their own.

use super::{Field, Kind};
use crate::{Forms, short_name};
use prost_types::field_descriptor_proto::Type;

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
    /// This and the following are plain, except in the typed forms.
    Date,
    TimeOfDay,
    /// With the indexes of two of its fields.
    Decimal {
        units: usize,
        scale: usize,
    },
    DecimalText,
}

impl Form {
    pub fn shown_in(self, forms: Forms) -> Form {
        match self {
            Form::Date | Form::TimeOfDay | Form::Decimal { .. } | Form::DecimalText
                if !forms.is_typed =>
            {
                Form::Plain
            }
            own => own,
        }
    }

    /// Any schema may declare these names, so the fields must agree too.
    pub(super) fn of_other(name: &str, fields: &[Field]) -> Form {
        let (form, types): (_, &[_]) = match name {
            "google.type.Date" => (Form::Date, &[Type::Int32; 3]),
            "google.type.TimeOfDay" => (Form::TimeOfDay, &[Type::Int32; 4]),
            "google.type.Decimal" => (Form::DecimalText, &[Type::String]),
            "confluent.type.Decimal" => {
                (Form::Decimal { units: 0, scale: 2 }, &[Type::Bytes, Type::Uint32, Type::Int32])
            }
            _ if short_name(name) == "VariableScaleDecimal" => {
                (Form::Decimal { units: 1, scale: 0 }, &[Type::Int32, Type::Bytes])
            }
            _ => return Form::Plain,
        };
        let wanted = types.iter().map(|kind| (Kind::Scalar(*kind), false));
        if fields.iter().map(|field| (field.kind, field.is_repeated)).eq(wanted) {
            form
        } else {
            Form::Plain
        }
    }

    /// The form of a message in a file of `google/protobuf`.
    pub fn of_well_known(name: &str) -> Form {
        match name {
            "Timestamp" => Form::Timestamp,
            "Duration" => Form::Duration,
            "FieldMask" => Form::FieldMask,
            "Any" => Form::Any,
            "Value" => Form::Value,
            "Struct" | "ListValue" | "BoolValue" | "StringValue" | "BytesValue" => Form::Wrapper,
            "DoubleValue" | "FloatValue" | "Int64Value" | "UInt64Value" | "Int32Value"
            | "UInt32Value" => Form::Wrapper,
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
