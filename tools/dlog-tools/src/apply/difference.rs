//! How one object of a cluster differs from its declaration.

use dlog_core::text::escape;

pub struct Difference<C> {
    /// Its kind and name, like `topic orders`.
    pub object: String,
    /// One for each thing that differs.
    pub details: Vec<String>,
    /// Whether the change can't be undone.
    pub needs_yes: bool,
    /// What removes the difference.
    pub change: C,
}

impl<C> Difference<C> {
    pub fn is_empty(&self) -> bool {
        self.details.is_empty()
    }

    pub fn lines(&self) -> impl Iterator<Item = String> {
        self.details.iter().map(|detail| format!("{}: {}", self.object, escape(detail)))
    }

    pub fn map<D>(self, wrap: fn(C) -> D) -> Difference<D> {
        let Difference { object, details, needs_yes, change } = self;
        Difference { object, details, needs_yes, change: wrap(change) }
    }
}

/// Describes a value that is set, as `dlog topic alter` does. A new object has no value `before`.
pub fn setting(key: &str, value: &str, before: Option<&str>) -> String {
    match before {
        Some(before) => format!("{key} = {value} (it was {before})"),
        None => format!("{key} = {value}"),
    }
}
