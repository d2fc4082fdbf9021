//! [`Warnings`]: what the user should know about a result that is no failure.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

/// One warning for each subject. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct Warnings(Arc<Mutex<BTreeMap<String, String>>>);

impl Warnings {
    pub fn add(&self, text: String) {
        self.replace(text.clone(), || text);
    }

    /// Replaces the warning about a subject. `text` runs under the lock, so counts never fall.
    pub fn replace(&self, subject: String, text: impl FnOnce() -> String) {
        self.0.lock().expect("no holder panics").insert(subject, text());
    }

    /// Adds a warning unless there is one about its subject.
    pub fn once(&self, subject: String, text: impl FnOnce() -> String) {
        self.0.lock().expect("no holder panics").entry(subject).or_insert_with(text);
    }

    pub fn take(&self) -> Vec<String> {
        std::mem::take(&mut *self.0.lock().expect("no holder panics")).into_values().collect()
    }

    /// Takes the warnings, and prints them on standard error.
    pub fn print(&self) {
        self.take().iter().for_each(|text| dlog_format::out::note(format!("warning: {text}")));
    }
}
