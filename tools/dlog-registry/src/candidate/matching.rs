//! Finds the versions that are the same schema as a candidate.

use super::{Candidate, Step, Work};
use crate::settings::is_blank;
use crate::subject::{self, DEFAULT_CONTEXT};
use dlog_format::schemas::Registered;
use dlog_format::schemas::topic::RegistryState;
use serde_json::Value;
use std::collections::BTreeSet;
use std::sync::Arc;

type MatchStep<'a> = Step<Option<&'a Arc<Registered>>>;

/// The metadata and the rules of a schema, without what says nothing.
pub fn extras(schema: &Registered) -> [Option<Value>; 2] {
    [schema.metadata(), schema.rule_set()]
        .map(|extra| extra.filter(|it| !is_blank(it)).map(without_blanks))
}

fn without_blanks(value: &Value) -> Value {
    match value {
        Value::Array(items) => items.iter().map(without_blanks).collect(),
        Value::Object(members) => members
            .iter()
            .filter(|(_, it)| !is_blank(it))
            .map(|(name, it)| (name, without_blanks(it)))
            .collect(),
        other => other.clone(),
    }
}

impl Candidate {
    /// The version of its subject that has it. With `is_loose`, the indexes of Protobuf's messages
    /// may differ, as they may in Confluent's registry if it normalizes.
    pub fn in_subject<'a>(
        &self,
        state: &'a RegistryState,
        with_deleted: bool,
        is_loose: bool,
    ) -> MatchStep<'a> {
        let sent = extras(&self.sent);
        // A serializer knows nothing of the metadata and rules that were added to its schema.
        let fits = |old: &&Arc<Registered>| {
            (with_deleted || !old.is_deleted())
                && (self.pinned.references().is_empty() || self.has_references_of(old))
                && (sent == [None, None] || sent == extras(old))
        };
        self.among(state.versions_of(&self.subject).rev().filter(fits).collect(), is_loose)
    }

    /// A version of any subject whose id it can share.
    pub(super) fn anywhere<'a>(&self, state: &'a RegistryState) -> MatchStep<'a> {
        // A stored copy of a text that only Java parses must not spread to other subjects.
        let is_respelled = self.prepared.as_ref().is_some_and(|prepared| prepared.is_respelled);
        let is_plain = |old: &Registered| old.metadata().is_none() && old.rule_set().is_none();
        let fits = |old: &&Arc<Registered>| {
            let is_draft = is_respelled && old.is_identical(&self.pinned);
            self.has_references_of(old)
                && is_plain(old)
                && subject::context_of(old) == DEFAULT_CONTEXT
                && !is_draft
        };
        match self.among(state.versions().filter(fits).collect(), false) {
            // Two registries that have raced can leave two schemas with one id.
            Step::Done(found) => Step::Done(found.filter(|found| {
                holders(state, found.id.unwrap_or(0))
                    .all(|it| it.is_identical(found) || self.equals(it, false))
            })),
            parse => parse,
        }
    }

    pub(super) fn has_references_of(&self, old: &Registered) -> bool {
        let own = self.pinned.references();
        let other = old.references();
        own == other
            || (own.len() == other.len() && BTreeSet::from_iter(own) == BTreeSet::from_iter(other))
    }

    /// The identical text counts first, and needs no parser.
    pub(super) fn among<'a>(
        &self,
        mut versions: Vec<&'a Arc<Registered>>,
        is_loose: bool,
    ) -> MatchStep<'a> {
        let kind = self.sent.kind();
        versions.retain(|old| old.id.is_some() && old.kind() == kind);
        if let Some(identical) = versions.iter().find(|old| old.is_identical(&self.pinned)) {
            return Step::Done(Some(identical));
        }
        let unknown = versions.iter().filter(|old| old.fingerprint.get().is_none());
        let work = Vec::from_iter(unknown.map(|old| Work::Fingerprint(Arc::clone(old))));
        if self.prepared.is_none() || !work.is_empty() {
            return Step::Parse(work);
        }
        let find = |is_loose| versions.iter().copied().find(|old| self.equals(old, is_loose));
        Step::Done(find(false).or_else(|| find(is_loose)))
    }

    fn equals(&self, old: &Registered, is_loose: bool) -> bool {
        let both = self
            .prepared
            .as_ref()
            .map(|it| it.fingerprint)
            .zip(old.fingerprint.get().copied().flatten());
        both.is_some_and(|(own, old)| {
            own.content == old.content && (is_loose || own.indexes == old.indexes)
        })
    }
}

/// The versions with this id, outside of contexts.
pub fn holders(state: &RegistryState, id: u32) -> impl Iterator<Item = &Arc<Registered>> {
    state.with_id(id).iter().filter(|it| subject::context_of(it) == DEFAULT_CONTEXT)
}
