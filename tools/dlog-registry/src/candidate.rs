//! [`Candidate`]: a schema that a client has sent. Each question about it is a function of the
//! topic's state, which either answers or names what has to be parsed first.

mod matching;
mod registration;

pub use matching::holders;
pub use registration::{Added, Options, unsupported_in};

use crate::error::{Code, Result};
use crate::parser::{Outcome, Parser, Prepared, Task};
use crate::settings::{self, IMPORT, Rules};
use crate::subject;
use dlog_core::limits::MIB;
use dlog_format::schemas::topic::{RegistryState, View};
use dlog_format::schemas::{Name, Reference, Registered};
use dlog_schema::{Kind, Schema, limits};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The most tasks and bytes that the parser gets at once, so that other requests get their turn.
const BATCH_TASKS_MAX: usize = 500;
const BATCH_BYTES_MAX: usize = 2 * MIB;
const CRASHED: &str = "its parser has run out of time or memory";

pub struct Candidate {
    subject: String,
    sent: Registered,
    /// Whether it is checked as a new schema is.
    validates: bool,
    /// With the numbers of the versions that it refers to.
    pinned: Arc<Registered>,
    /// What was learnt about it. That holds as long as its references and the rules stay the same.
    basis: Option<(Schema, Rules)>,
    prepared: Option<Prepared>,
    /// By the id and the number of the older version.
    verdicts: BTreeMap<(Option<u32>, Option<u32>), Verdict>,
}

#[derive(Clone)]
enum Verdict {
    Compared { backward: Option<String>, forward: Option<String> },
    Unknown(String),
}

pub enum Step<T> {
    Done(T),
    /// The candidate itself is parsed too, so the list may be empty.
    Parse(Vec<Work>),
}

pub enum Work {
    Fingerprint(Arc<Registered>),
    Compare(Arc<Registered>),
}

impl Candidate {
    pub fn new(subject: String, sent: Registered, validates: bool) -> Result<Candidate> {
        sent.kind().map_err(|why| Code::InvalidSchema.refusal(why))?;
        limits::check_schema(sent.schema.len(), sent.references().len())
            .map_err(|error| Code::TooLarge.refusal(error.to_string()))?;
        if sent.schema.trim().is_empty() {
            return Code::InvalidSchema.refuse("the schema is empty");
        }
        let (pinned, verdicts) = Default::default();
        Ok(Candidate { subject, sent, validates, pinned, basis: None, prepared: None, verdicts })
    }

    /// Parses until `question` has its answer.
    pub async fn answer<T>(
        &mut self,
        parser: &dyn Parser,
        view: &View,
        question: impl Fn(&Candidate, &RegistryState) -> Result<Step<T>>,
    ) -> Result<T> {
        loop {
            let (work, tasks) = {
                let state = view.state();
                self.pin(&state);
                match question(self, &state)? {
                    Step::Done(answer) => return Ok(answer),
                    Step::Parse(work) => self.batch(&state, work)?,
                }
            };
            self.note(work, parser.run(tasks).await?)?;
        }
    }

    /// Finds the versions that -1 stands for, and forgets what no longer holds.
    fn pin(&mut self, state: &RegistryState) {
        let mut sent = self.sent.clone();
        sent.subject = Some(self.subject.clone());
        let pin = |reference: &Reference| {
            let reference = Reference {
                subject: subject::qualified(".", &reference.subject),
                ..reference.clone()
            };
            let newest = || state.find(&sent.name_of(&reference), false).pop()?.version;
            let version = (reference.version == -1)
                .then(newest)
                .flatten()
                .map_or(reference.version, i64::from);
            Reference { version, ..reference }
        };
        let references = sent.references().iter().map(pin).collect();
        self.pinned = Arc::new(sent.with_references(references));
        if self.basis.is_some() && self.basis != self.basis_in(state).ok() {
            (self.basis, self.prepared, self.verdicts) = Default::default();
        }
    }

    fn basis_in(&self, state: &RegistryState) -> Result<(Schema, Rules)> {
        let schema = state.resolve(&self.pinned).map_err(|why| Code::InvalidSchema.refusal(why))?;
        Ok((schema, Rules::of(state, &self.subject)))
    }

    /// The first of the work, and its tasks after the one that prepares the candidate.
    fn batch(&mut self, state: &RegistryState, all: Vec<Work>) -> Result<(Vec<Work>, Vec<Task>)> {
        let (schema, Rules { level, policy, validates, .. }) =
            self.basis.insert(self.basis_in(state)?).clone();
        let mut work = Vec::new();
        let mut bytes = 0;
        let is_import = self.imported_id(state).is_some();
        let mut tasks =
            vec![Task::Prepare { schema, validates: validates && self.validates, is_import }];
        for next in all.into_iter().take(BATCH_TASKS_MAX) {
            let (Work::Fingerprint(version) | Work::Compare(version)) = &next;
            let old = match state.resolve(version) {
                Ok(_) if bytes > BATCH_BYTES_MAX => break,
                Ok(old) => old,
                Err(why) => {
                    self.note_one(&next, Outcome::Failed(why));
                    continue;
                }
            };
            bytes += old.bytes();
            tasks.push(match next {
                Work::Fingerprint(_) => Task::Fingerprint(old),
                Work::Compare(_) => {
                    Task::Compare { old, backward: level.backward, forward: level.forward, policy }
                }
            });
            work.push(next);
        }
        Ok((work, tasks))
    }

    /// The id that it asks for, if its subject's mode allows that.
    fn imported_id(&self, state: &RegistryState) -> Option<u32> {
        if settings::mode(state, Some(&self.subject)) == IMPORT { self.sent.id } else { None }
    }

    fn note(&mut self, work: Vec<Work>, outcomes: Vec<Outcome>) -> Result<()> {
        let mut outcomes = outcomes.into_iter();
        self.prepared = Some(match outcomes.next() {
            Some(Outcome::Prepared(prepared)) => prepared,
            Some(Outcome::Failed(why)) => return Code::InvalidSchema.refuse(why),
            _ => return Code::InvalidSchema.refuse(format!("the schema is refused: {CRASHED}")),
        });
        // A crash counts only against the first task. A later task may have lacked the time that
        // earlier ones used, so it is repeated at the start of the next batch.
        let first = outcomes.next().unwrap_or_else(|| Outcome::Failed(CRASHED.to_owned()));
        work.iter()
            .zip([first].into_iter().chain(outcomes))
            .for_each(|(work, outcome)| self.note_one(work, outcome));
        Ok(())
    }

    fn note_one(&mut self, work: &Work, outcome: Outcome) {
        match (work, outcome) {
            (Work::Fingerprint(version), Outcome::Fingerprint(found)) => {
                let _ = version.fingerprint.set(Some(found));
            }
            // Only the identical text finds such a version.
            (Work::Fingerprint(version), _) => drop(version.fingerprint.set(None)),
            (Work::Compare(old), Outcome::Compared { backward, forward }) => {
                self.verdicts
                    .insert((old.id, old.version), Verdict::Compared { backward, forward });
            }
            (Work::Compare(old), other) => {
                let why = if let Outcome::Failed(why) = other { why } else { CRASHED.to_owned() };
                self.verdicts.insert((old.id, old.version), Verdict::Unknown(why));
            }
        }
    }

    /// The versions that its subject's level compares it with, the newest first.
    pub fn predecessors<'a>(&self, state: &'a RegistryState) -> Vec<&'a Arc<Registered>> {
        let count =
            if Rules::of(state, &self.subject).level.is_transitive { usize::MAX } else { 1 };
        state
            .versions_of(&self.subject)
            .rev()
            .filter(|version| !version.is_deleted())
            .take(count)
            .collect()
    }

    /// Why it is incompatible with these versions: the differences from the first one that has any.
    pub fn differences(
        &self,
        state: &RegistryState,
        versions: &[&Arc<Registered>],
    ) -> Step<Result<Vec<String>>> {
        let level = Rules::of(state, &self.subject).level;
        let versions = if level.backward || level.forward { versions } else { &[] };
        for (index, old) in versions.iter().enumerate() {
            let name = subject::name_of(old);
            let (backward, forward) = match self.verdicts.get(&(old.id, old.version)).cloned() {
                None => {
                    return Step::Parse(
                        versions[index..].iter().map(|it| Work::Compare(Arc::clone(it))).collect(),
                    );
                }
                Some(Verdict::Unknown(why)) => {
                    return Step::Done(
                        Code::InvalidSchema
                            .refuse(format!("the schema can't be compared with {name}: {why}")),
                    );
                }
                Some(Verdict::Compared { backward, forward }) => (backward, forward),
            };
            let found = Vec::from_iter(
                [
                    backward
                        .map(|why| format!("the schema can't read the records of {name}: {why}")),
                    forward
                        .map(|why| format!("{name} can't read the records of the schema: {why}")),
                ]
                .into_iter()
                .flatten(),
            );
            if !found.is_empty() {
                return Step::Done(Ok(found));
            }
        }
        if self.prepared.is_some() { Step::Done(Ok(Vec::new())) } else { Step::Parse(Vec::new()) }
    }

    /// Refuses what only an existing version may have.
    pub fn check_new(&self, state: &RegistryState) -> Result<()> {
        let flaw = self.prepared.as_ref().and_then(|prepared| prepared.flaw.as_ref());
        // Earlier versions and other registries have taken more, and their producers must go on.
        let is_stored =
            || state.versions_of(&self.subject).any(|old| old.is_identical(&self.pinned));
        if let Some(flaw) = flaw
            && !is_stored()
        {
            let is_optional = self.sent.kind() == Ok(Kind::Avro);
            let hint =
                if is_optional { "; the config validateNewSchemas=false allows that" } else { "" };
            return Code::InvalidSchema.refuse(format!("{flaw}{hint}"));
        }
        let mut names =
            self.pinned.references().iter().map(|reference| self.pinned.name_of(reference));
        match names.find(|name: &Name| state.find(name, false).is_empty()) {
            Some(name) => {
                Code::InvalidSchema.refuse(format!("the schema refers to {name}, which is deleted"))
            }
            None => Ok(()),
        }
    }
}
