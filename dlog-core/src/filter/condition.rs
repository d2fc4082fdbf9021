//! [`Condition`]: one test of a record's key, headers or value.

use super::FilterError;
use super::json::Field;
use crate::limits::FILTER_CONDITION_BYTES_MAX;
use std::fmt;

/// What a [`Condition`] tests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Test {
    /// `key=TEXT`
    KeyEquals,
    /// `key^=TEXT`
    KeyPrefix,
    /// `header.NAME`
    HeaderExists,
    /// `header.NAME=TEXT`
    HeaderEquals,
    /// `header.NAME^=TEXT`
    HeaderPrefix,
    /// `value*=TEXT`
    ValueContains,
    /// `/POINTER=LITERAL`
    FieldEqual,
    /// `/POINTER!=LITERAL`
    FieldNotEqual,
    /// `/POINTER<LITERAL`
    FieldLess,
    /// `/POINTER<=LITERAL`
    FieldLessOrEqual,
    /// `/POINTER>LITERAL`
    FieldGreater,
    /// `/POINTER>=LITERAL`
    FieldGreaterOrEqual,
}

impl Test {
    /// The text before the name, and the operator.
    pub(super) const fn form(self) -> (&'static str, &'static str) {
        match self {
            Test::KeyEquals => ("key", "="),
            Test::KeyPrefix => ("key", "^="),
            Test::HeaderExists => ("header.", ""),
            Test::HeaderEquals => ("header.", "="),
            Test::HeaderPrefix => ("header.", "^="),
            Test::ValueContains => ("value", "*="),
            Test::FieldEqual => ("", "="),
            Test::FieldNotEqual => ("", "!="),
            Test::FieldLess => ("", "<"),
            Test::FieldLessOrEqual => ("", "<="),
            Test::FieldGreater => ("", ">"),
            Test::FieldGreaterOrEqual => ("", ">="),
        }
    }
}

/// One test of a record. [`str::parse`] reads these forms, and allows spaces around the operator:
///
/// | form | holds if |
/// |---|---|
/// | `key=TEXT`, `key^=TEXT` | the key is the text, or begins with it |
/// | `header.NAME`, `header.NAME=TEXT`, `header.NAME^=TEXT` | some header of that name exists, has the value, or begins with it |
/// | `value*=TEXT` | the value contains the text |
/// | `/POINTER`, one of `=` `!=` `<` `<=` `>` `>=`, and a literal | the value is JSON, and its field at this JSON pointer compares so |
///
/// A field is compared by its own type: a number as a number, a string as text, and `true`, `false`
/// and `null` by name. A literal in double quotes is a JSON string, and equals only strings. A
/// missing field fails every comparison, `!=` too.
///
/// The constructors take any bytes and names, also those that the text form can't express.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Condition {
    test: Test,
    name: String,
    operand: Vec<u8>,
    /// Name and operand of a condition on a JSON field, parsed.
    field: Option<Field>,
}

impl Condition {
    /// A condition from its parts. `name` is a header's name, a JSON pointer, or else empty.
    /// `operand` is the text or the literal, and empty with [`Test::HeaderExists`].
    ///
    /// # Errors
    /// If a part is invalid for this test, or if both together have more than 1 KiB.
    pub fn new(
        test: Test,
        name: impl Into<String>,
        operand: impl Into<Vec<u8>>,
    ) -> Result<Condition, FilterError> {
        let mut condition = Condition::plain(test, name, operand);
        condition.check_size()?;
        let field = match test {
            Test::KeyEquals | Test::KeyPrefix | Test::ValueContains
                if !condition.name.is_empty() =>
            {
                Err("this test takes no name")
            }
            Test::HeaderExists if !condition.operand.is_empty() => Err("this test takes no text"),
            _ if test.form().0.is_empty() => {
                Field::new(test, &condition.name, &condition.operand).map(Some)
            }
            _ => Ok(None),
        };
        condition.field = field
            .map_err(|reason| FilterError::Invalid { condition: condition.to_string(), reason })?;
        Ok(condition)
    }

    fn plain(test: Test, name: impl Into<String>, operand: impl Into<Vec<u8>>) -> Condition {
        Condition { test, name: name.into(), operand: operand.into(), field: None }
    }

    /// The key is `key`. A null key equals nothing.
    pub fn key_equals(key: impl Into<Vec<u8>>) -> Condition {
        Condition::plain(Test::KeyEquals, "", key)
    }

    /// The key begins with `prefix`. A null key counts as empty.
    pub fn key_prefix(prefix: impl Into<Vec<u8>>) -> Condition {
        Condition::plain(Test::KeyPrefix, "", prefix)
    }

    /// Some header of this name begins with `prefix`. A null value counts as empty.
    pub fn header_prefix(name: impl Into<String>, prefix: impl Into<Vec<u8>>) -> Condition {
        Condition::plain(Test::HeaderPrefix, name, prefix)
    }

    /// The value contains `bytes`. A null value counts as empty.
    pub fn value_contains(bytes: impl Into<Vec<u8>>) -> Condition {
        Condition::plain(Test::ValueContains, "", bytes)
    }

    /// What it tests.
    pub fn test(&self) -> Test {
        self.test
    }

    /// The header's name or the JSON pointer; else empty.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The text or the literal.
    pub fn operand(&self) -> &[u8] {
        &self.operand
    }

    /// Checks that a node accepts a condition of this size. A consumer applies a larger one itself.
    ///
    /// # Errors
    /// If name and operand together have more than 1 KiB.
    pub fn check_size(&self) -> Result<(), FilterError> {
        let bytes = self.name.len() + self.operand.len();
        if bytes > FILTER_CONDITION_BYTES_MAX { Err(FilterError::TooLong(bytes)) } else { Ok(()) }
    }

    pub(super) fn field(&self) -> Option<&Field> {
        self.field.as_ref()
    }

    /// Whether key and headers meet it. A condition on the value allows any.
    pub(super) fn allows<'a>(
        &self,
        key: Option<&[u8]>,
        headers: impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)>,
    ) -> bool {
        let equals = |bytes: Option<&[u8]>| bytes == Some(&self.operand[..]);
        let begins = |bytes: Option<&[u8]>| bytes.unwrap_or_default().starts_with(&self.operand);
        // Lossy, as a decoded record has the name.
        let mut named = headers
            .filter(|(name, _)| String::from_utf8_lossy(name) == self.name)
            .map(|(_, value)| value);
        match self.test {
            Test::KeyEquals => equals(key),
            Test::KeyPrefix => begins(key),
            Test::HeaderExists => named.next().is_some(),
            Test::HeaderEquals => named.any(equals),
            Test::HeaderPrefix => named.any(begins),
            _ => true,
        }
    }
}

/// The text form. A condition that was parsed gives a text that parses to the same condition.
impl fmt::Display for Condition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (subject, operator) = self.test.form();
        write!(f, "{subject}{}{operator}{}", self.name, String::from_utf8_lossy(&self.operand))
    }
}
