//! [`Filter`]: the conditions that a record must meet to be read. Nodes, the client and HTTP all
//! use this type, so they agree on every record.

mod condition;
mod json;
#[doc(hidden)]
pub mod json_text;
mod number;
mod parse;
pub mod scan;

#[cfg(test)]
mod model_tests;
#[cfg(test)]
mod tests;

pub use condition::{Condition, Test};
#[doc(hidden)]
pub use json::Pointer;

use crate::Record;
use crate::limits::{FILTER_CONDITION_BYTES_MAX, FILTER_CONDITIONS_MAX};
use bytes::Bytes;
use json::Field;
use memchr::memmem::Finder;
use std::fmt;

/// The forms of a condition, for errors and help texts.
pub const FORMS: &str = "key=TEXT, key^=TEXT, header.NAME, header.NAME=TEXT, header.NAME^=TEXT, \
                         value*=TEXT, or /POINTER with = != < <= > >= and a literal, such as \
                         /delay>60";

/// Why a condition or a filter is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum FilterError {
    /// The condition has none of the known forms.
    #[error("the condition {condition:?} is invalid: {reason}; write {FORMS}")]
    Invalid {
        /// The condition as text.
        condition: String,
        /// What is wrong with it.
        reason: &'static str,
    },
    /// The condition has this many bytes.
    #[error("a condition has {0} bytes, at most {FILTER_CONDITION_BYTES_MAX} are allowed")]
    TooLong(usize),
    /// The filter has more conditions than allowed.
    #[error("a filter may have at most {FILTER_CONDITIONS_MAX} conditions")]
    TooMany,
}

/// Conditions that must all hold. The default has none, and matches every record.
///
/// ```
/// use dlog_core::filter::Filter;
/// use dlog_core::{Record, TimestampMs};
///
/// let filter = Filter::parse(["/origin=JFK", "/delay > 60"])?;
/// assert!(filter.matches(&Record::new(TimestampMs::NONE, r#"{"origin":"JFK","delay":1e2}"#)));
/// # Ok::<(), dlog_core::filter::FilterError>(())
/// ```
#[derive(Clone, Debug, Default)]
pub struct Filter {
    conditions: Vec<Condition>,
    /// The texts that the value must contain.
    finders: Vec<Finder<'static>>,
    /// The conditions on JSON fields, sorted by path.
    fields: Vec<Field>,
}

impl Filter {
    /// A filter of these conditions.
    ///
    /// # Errors
    /// If there are more than 16.
    pub fn new(conditions: impl IntoIterator<Item = Condition>) -> Result<Filter, FilterError> {
        let conditions = Vec::from_iter(conditions.into_iter().take(FILTER_CONDITIONS_MAX + 1));
        if conditions.len() > FILTER_CONDITIONS_MAX {
            return Err(FilterError::TooMany);
        }
        let contained =
            conditions.iter().filter(|condition| condition.test() == Test::ValueContains);
        let finders =
            contained.map(|condition| Finder::new(condition.operand()).into_owned()).collect();
        let mut fields = Vec::from_iter(conditions.iter().filter_map(Condition::field).cloned());
        fields.sort_by(|a, b| a.path().cmp(b.path()));
        Ok(Filter { conditions, finders, fields })
    }

    /// A filter of conditions in their text form; see [`Condition`].
    ///
    /// # Errors
    /// If a condition is invalid or above 1 KiB, or if there are more than 16.
    pub fn parse(
        conditions: impl IntoIterator<Item = impl AsRef<str>>,
    ) -> Result<Filter, FilterError> {
        Filter::new(
            conditions
                .into_iter()
                .map(|text| text.as_ref().parse())
                .collect::<Result<Vec<_>, _>>()?,
        )
    }

    /// The conditions, in the order in which they were given.
    pub fn conditions(&self) -> &[Condition] {
        &self.conditions
    }

    /// Whether it has no conditions.
    pub fn is_empty(&self) -> bool {
        self.conditions.is_empty()
    }

    /// Whether the record meets all conditions.
    pub fn matches(&self, record: &Record) -> bool {
        let headers =
            record.headers.iter().map(|header| (header.key.as_bytes(), header.value.as_deref()));
        self.matches_parts(record.key.as_deref(), record.value.as_deref(), headers)
    }

    /// The cheap conditions come first, and JSON is read only if they hold.
    fn matches_parts<'a>(
        &self,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        headers: impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)> + Clone,
    ) -> bool {
        let value = value.unwrap_or_default();
        let json = json_text::unframed(value);
        self.conditions.iter().all(|condition| condition.allows(key, headers.clone()))
            && self.finders.iter().all(|finder| finder.find(value).is_some())
            && (self.fields.is_empty() || json::all_hold(&self.fields, json))
    }
}

impl PartialEq for Filter {
    fn eq(&self, other: &Filter) -> bool {
        self.conditions == other.conditions
    }
}

impl Eq for Filter {}

impl fmt::Display for Filter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&Vec::from_iter(self.conditions.iter().map(Condition::to_string)).join(" and "))
    }
}

/// Which records a reader gets, and whether with their values. The default is all of them, whole.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Selection {
    /// The conditions that a record must meet.
    pub filter: Filter,
    /// Whether each value is replaced by its length in decimal digits, which
    /// [`Selection::value_bytes`] reads. A null value stays null. The filter sees the real value.
    pub omits_values: bool,
    #[doc(hidden)]
    pub is_offsets_only: bool,
}

impl Selection {
    /// The records that match `filter`, with their values.
    pub fn new(filter: Filter) -> Selection {
        Selection { filter, ..Selection::default() }
    }

    /// No records: a node reads nothing, and only says how far its log goes. This is for dlog's own
    /// gateway, and isn't part of the stable interface.
    #[doc(hidden)]
    pub fn offsets_only() -> Selection {
        Selection { is_offsets_only: true, ..Selection::default() }
    }

    /// The same records without their values.
    #[must_use]
    pub fn without_values(self) -> Selection {
        Selection { omits_values: true, ..self }
    }

    /// Whether it selects all records, whole.
    pub fn is_everything(&self) -> bool {
        self.filter.is_empty() && !self.omits_values && !self.is_offsets_only
    }

    /// A stored record as a reader with this selection gets it; `None` if it doesn't match.
    pub fn apply(&self, mut record: Record) -> Option<Record> {
        if self.is_offsets_only || !self.filter.matches(&record) {
            return None;
        }
        if self.omits_values {
            record.value = record.value.map(|value| Bytes::from(value.len().to_string()));
        }
        Some(record)
    }

    /// The length of the stored value of a record that was read with this selection; `None` if the
    /// value is null.
    pub fn value_bytes(&self, record: &Record) -> Option<usize> {
        let value = record.value.as_ref()?;
        if self.omits_values { str::from_utf8(value).ok()?.parse().ok() } else { Some(value.len()) }
    }
}
