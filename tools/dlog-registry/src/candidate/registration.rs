//! Adds a version to a subject, or imports one with its id.

use super::matching::{extras, holders};
use super::{Candidate, Step};
use crate::batch::{Edit, floor_for_import, id_after};
use crate::error::{Code, Result, unsupported};
use crate::settings::{self, IMPORT, Rules};
use crate::{SchemaRegistry, subject};
use dlog_client::Client;
use dlog_core::limits::MIB;
use dlog_core::text;
use dlog_format::schemas::Registered;
use dlog_format::schemas::topic::{FLOOR, RegistryState};
use std::sync::Arc;

/// Readers take 256 MiB, so deletions still have room.
const BYTES_MAX: usize = 192 * MIB;

#[derive(Clone, Copy, Default)]
pub struct Options {
    /// Judges the schema, and writes nothing.
    pub is_dry_run: bool,
    /// See [`Candidate::in_subject`].
    pub(crate) is_loose: bool,
    /// Whether a schema that is an older version already becomes the newest one too.
    pub(crate) must_be_newest: bool,
    /// The GUID that an imported version had.
    pub(crate) guid: Option<u128>,
    /// Whether an imported version was softly deleted.
    pub(crate) is_deleted: bool,
}

impl Options {
    /// Those of `dlog schema add`.
    pub fn of_command(is_dry_run: bool) -> Options {
        Options { is_dry_run, ..Options::default() }
    }
}

pub struct Added {
    pub version: Arc<Registered>,
    /// False if the subject had this schema already.
    pub is_new: bool,
}

type Judged = Result<Step<(Vec<Edit>, Added)>>;

impl SchemaRegistry {
    /// `sent` has an id and a version only if the client asks for them.
    ///
    /// # Errors
    /// If the schema is invalid or incompatible, or the registry takes no changes.
    pub async fn register(
        &self,
        client: &Client,
        subject: &str,
        sent: Registered,
        options: Options,
    ) -> Result<Added> {
        let named = subject::qualified(subject::DEFAULT_CONTEXT, subject);
        let mut candidate = Candidate::new(named.clone(), sent, true)?;
        let mut change = self.begin(client);
        loop {
            let view = self.topic().catch_up(client).await?;
            let judge = |candidate: &Candidate, state: &RegistryState| {
                Ok(match candidate.judge(state, options)? {
                    Step::Done((edits, added)) if edits.is_empty() || options.is_dry_run => {
                        Step::Done((None, added))
                    }
                    Step::Done((edits, added)) => {
                        Step::Done((Some(self.place(client, state).batch(edits)), added))
                    }
                    Step::Parse(work) => Step::Parse(work),
                })
            };
            candidate.subject = settings::target(&view.state(), &named);
            match candidate.answer(&*self.parser, &view, judge).await? {
                (Some(_), _) if candidate.subject != named => {
                    return unsupported(&format!(
                        "new versions by aliases\nnext: use the subject {}",
                        candidate.subject
                    ));
                }
                (Some(batch), added) => {
                    if change.append(batch).await? {
                        return Ok(added);
                    }
                }
                (None, added) => return Ok(added),
            }
        }
    }
}

/// The feature that keeps an adopted subject from getting new versions. In Confluent's registry
/// those would inherit its rules, which may encrypt fields.
pub fn unsupported_in(state: &RegistryState, subject: &str) -> Option<&'static str> {
    if subject::split(subject).0 != subject::DEFAULT_CONTEXT {
        return Some("contexts");
    }
    let newest = state.versions_of(subject).rfind(|version| !version.is_deleted());
    settings::unsupported_in(&settings::config(state, Some(subject)))
        .or_else(|| feature_of(newest?))
}

fn feature_of(schema: &Registered) -> Option<&'static str> {
    let [metadata, rules] = extras(schema);
    rules.map(|_| "rules").or(metadata.map(|_| "metadata"))
}

fn unchanged(version: &Arc<Registered>) -> Judged {
    Ok(Step::Done((Vec::new(), Added { version: Arc::clone(version), is_new: false })))
}

impl Candidate {
    fn judge(&self, state: &RegistryState, options: Options) -> Judged {
        if self.subject == FLOOR {
            subject::check_writable(FLOOR)?;
        }
        let is_importing = settings::mode(state, Some(&self.subject)) == IMPORT;
        if let Some(id) = self.imported_id(state) {
            return self.import(state, id, options);
        }
        let newest = || state.versions_of(&self.subject).rfind(|it| !it.is_deleted())?.version;
        let version = if options.must_be_newest { newest() } else { self.sent.version };
        let is_asked_for = |old: &&Arc<Registered>| {
            self.sent.id.is_none_or(|id| old.id == Some(id))
                && version.is_none_or(|it| old.version == Some(it))
        };
        // Usually the schema is new, so one batch of the parser gets all that this needs.
        let mut work = match self.in_subject(state, false, options.is_loose) {
            Step::Done(Some(old)) if is_asked_for(&old) => return unchanged(old),
            Step::Done(_) => return self.add(state, is_importing),
            Step::Parse(work) => work,
        };
        if let Step::Parse(more) = self.differences(state, &self.predecessors(state)) {
            work.extend(more);
        }
        Ok(Step::Parse(work))
    }

    fn check_subject(&self, state: &RegistryState) -> Result<()> {
        settings::check_changeable(state, Some(&self.subject))?;
        feature_of(&self.sent).map_or(Ok(()), unsupported)?;
        if let Some(feature) = unsupported_in(state, &self.subject) {
            let next = "use another subject, or delete the version or the config that has them";
            return unsupported(&format!(
                "{feature}, which subject {} has\nnext: {next}",
                self.subject
            ));
        }
        if state.bytes() + self.sent.schema.len() > BYTES_MAX {
            let text = format!(
                "the registry has {} MiB of schemas\nnext: delete some permanently",
                BYTES_MAX / MIB
            );
            return Code::TooLarge.refuse(text);
        }
        Ok(())
    }

    fn add(&self, state: &RegistryState, is_importing: bool) -> Judged {
        self.check_subject(state)?;
        let version = self.next_version(state)?;
        if is_importing {
            return Code::NotPermitted.refuse("in the mode IMPORT, a new version needs its id");
        }
        if self.sent.id.is_some() || self.sent.version.is_some_and(|asked| asked != version) {
            return Code::NotPermitted
                .refuse("only the mode IMPORT lets a client choose an id or a version");
        }
        self.check_new(state)?;
        match self.differences(state, &self.predecessors(state)) {
            Step::Parse(work) => return Ok(Step::Parse(work)),
            Step::Done(differences) => self.enforce(state, &differences?)?,
        }
        let new = match self.anywhere(state) {
            Step::Parse(work) => return Ok(Step::Parse(work)),
            // Confluent's registry drops a record whose id has another text.
            Step::Done(Some(same)) => {
                same.placed(&self.subject, version, same.id.unwrap_or_default())
            }
            Step::Done(None) => self.stored(version, id_after(state.highest_id(), 1)?),
        };
        let added = Added { version: Arc::new(new.clone()), is_new: true };
        Ok(Step::Done((vec![Edit::Version(new)], added)))
    }

    fn enforce(&self, state: &RegistryState, differences: &[String]) -> Result<()> {
        if differences.is_empty() {
            return Ok(());
        }
        let level = Rules::of(state, &self.subject).level;
        let command =
            text::command("dlog schema config", &[&self.subject], "--compatibility LEVEL");
        Code::Incompatible.refuse(format!(
            "the schema is incompatible at the level {level}: {}\n\
             next: change the schema, or run `{command}`",
            differences.join("; ")
        ))
    }

    fn next_version(&self, state: &RegistryState) -> Result<u32> {
        id_after(
            state
                .versions_of(&self.subject)
                .next_back()
                .and_then(|newest| newest.version)
                .unwrap_or(0),
            1,
        )
    }

    fn stored(&self, version: u32, id: u32) -> Registered {
        let prepared = self.prepared.as_ref().expect("a new schema was parsed");
        let text = prepared.text.clone().unwrap_or_else(|| self.sent.schema.clone());
        let kind = self.sent.kind().expect("it was checked");
        let new = Registered::new(kind, text, self.pinned.references().to_vec()).placed(
            &self.subject,
            version,
            id,
        );
        new.fingerprint.get_or_init(|| Some(prepared.fingerprint));
        new
    }

    fn import(&self, state: &RegistryState, id: u32, options: Options) -> Judged {
        let is_alike = |it: &Registered| it.id == Some(id) && it.is_deleted() == options.is_deleted;
        let with_id = || state.versions_of(&self.subject).rfind(|it| is_alike(it))?.version;
        let version =
            self.sent.version.or_else(with_id).map_or_else(|| self.next_version(state), Ok)?;
        let others =
            Vec::from_iter(holders(state, id).filter(|it| it.subject.as_deref() != Some(FLOOR)));
        let same = match self
            .among(others.iter().copied().filter(|it| self.has_references_of(it)).collect(), false)
        {
            Step::Parse(work) => return Ok(Step::Parse(work)),
            Step::Done(same) => same,
        };
        if let Some(other) = others.first()
            && same.is_none()
        {
            return Code::NotPermitted
                .refuse(format!("the id {id} has another schema, in {}", subject::name_of(other)));
        }
        let new = same.map_or_else(
            || self.stored(version, id),
            |same| same.placed(&self.subject, version, id),
        );
        if options.guid.is_some_and(|guid| guid != new.guid()) {
            return Code::NotPermitted.refuse(
                "the schema would get another GUID, which is a hash of its text\n\
                 next: send the text as the old registry stores it; or leave guid out, if no \
                 record has it",
            );
        }
        match state.version(&self.subject, version) {
            Some(old) if is_alike(old) => return unchanged(old),
            // Records still need a version that is softly deleted.
            Some(old) if old.id != Some(id) => {
                let name = subject::name_of(old);
                return Code::NotPermitted.refuse(format!(
                    "{name} exists, with another id\nnext: delete that permanently"
                ));
            }
            Some(old) if !old.is_deleted() => {
                return Code::NotPermitted
                    .refuse(format!("{} exists, and isn't deleted", subject::name_of(old)));
            }
            _ => self.check_subject(state)?,
        }
        let new = if options.is_deleted { new.softly_deleted() } else { new };
        let edits = floor_for_import(state, id)?
            .into_iter()
            .chain([new.clone()])
            .map(Edit::Version)
            .collect();
        Ok(Step::Done((edits, Added { version: Arc::new(new), is_new: true })))
    }
}
