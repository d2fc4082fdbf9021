//! Reads the text form of a [`Condition`].

use super::{Condition, FilterError, Test};
use crate::limits::FILTER_CONDITION_BYTES_MAX;
use std::str::FromStr;

const OF_KEY: [Test; 2] = [Test::KeyEquals, Test::KeyPrefix];
const OF_HEADER: [Test; 3] = [Test::HeaderExists, Test::HeaderEquals, Test::HeaderPrefix];
const OF_FIELD: [Test; 6] = [
    Test::FieldEqual,
    Test::FieldNotEqual,
    Test::FieldLess,
    Test::FieldLessOrEqual,
    Test::FieldGreater,
    Test::FieldGreaterOrEqual,
];

impl FromStr for Condition {
    type Err = FilterError;

    fn from_str(text: &str) -> Result<Condition, FilterError> {
        if text.len() > FILTER_CONDITION_BYTES_MAX {
            return Err(FilterError::TooLong(text.len()));
        }
        let invalid = |reason| FilterError::Invalid { condition: text.to_owned(), reason };
        let (subject, operator, operand) = split(text);
        let (tests, name, operand): (&[Test], _, _) =
            match (subject, subject.strip_prefix("header.")) {
                ("key", _) => (&OF_KEY, "", operand),
                ("value", _) => (&[Test::ValueContains], "", operand),
                (_, Some("")) => return Err(invalid("the header's name is missing")),
                (_, Some(name)) => (&OF_HEADER, name, operand),
                _ if subject.starts_with('/') => (&OF_FIELD, subject, operand.trim_ascii_end()),
                _ => return Err(invalid("it begins with none of key, header., value and /")),
            };
        // Else `/a^ = b` would be displayed as `/a^=b`.
        if name.ends_with(MODIFIERS) {
            return Err(invalid("there is a space inside its operator"));
        }
        match tests.iter().find(|test| test.form().1 == operator) {
            Some(test) => Condition::new(*test, name, operand),
            None if operator.is_empty() => Err(invalid("it has no operator")),
            None => Err(invalid("this operator doesn't apply here")),
        }
    }
}

/// The characters that make another operator of a following `=`.
const MODIFIERS: [char; 3] = ['!', '^', '*'];

/// Splits at the first operator, and drops the spaces around it.
fn split(text: &str) -> (&str, &str, &str) {
    let Some(at) = text.find(['=', '<', '>']) else { return (text.trim_ascii(), "", "") };
    let (start, end) = match text.as_bytes()[at..] {
        [b'=', ..] => (at - usize::from(text[..at].ends_with(MODIFIERS)), at + 1),
        [_, b'=', ..] => (at, at + 2),
        _ => (at, at + 1),
    };
    (text[..start].trim_ascii(), &text[start..end], text[end..].trim_ascii_start())
}
