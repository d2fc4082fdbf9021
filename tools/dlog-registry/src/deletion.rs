//! Deletes versions and subjects. A softly deleted schema still decodes, and only such a one can be
//! deleted permanently.

use crate::batch::Edit;
use crate::error::{Code, Result};
use crate::{settings, subject};
use dlog_format::schemas::Registered;
use dlog_format::schemas::topic::{Key, RegistryState};
use serde_json::json;
use std::sync::Arc;

/// Also returns the number of the version, which is by default the newest.
pub fn of_version(
    state: &RegistryState,
    subject: &str,
    number: Option<u32>,
    is_permanent: bool,
) -> Result<(Vec<Edit>, u32)> {
    let version = subject::version(state, subject, number, is_permanent || number.is_some())?;
    settings::check_changeable(state, Some(subject))?;
    let name = subject::name_of(version);
    let edit = match (is_permanent, version.is_deleted()) {
        (false, true) => {
            return Code::VersionIsDeleted.refuse(format!("{name} is softly deleted already"));
        }
        (true, false) => {
            return Code::VersionIsNotDeleted
                .refuse(format!("{name} has to be deleted softly first"));
        }
        (false, false) => Edit::Version(version.softly_deleted()),
        (true, true) => tombstone(version),
    };
    check_unreferenced(state, &[version], is_permanent)?;
    Ok((vec![edit], version.place().1))
}

/// Also returns the numbers of its versions. A permanent deletion takes its config and its mode
/// along.
pub fn of_subject(
    state: &RegistryState,
    subject: &str,
    is_permanent: bool,
) -> Result<(Vec<Edit>, Vec<u32>)> {
    let all = subject::versions(state, subject, true)?;
    settings::check_changeable(state, Some(subject))?;
    let live = Vec::from_iter(all.iter().copied().filter(|version| !version.is_deleted()));
    let (deleted, edits) = match (is_permanent, live.is_empty()) {
        (false, true) => {
            return Code::SubjectIsDeleted
                .refuse(format!("subject {subject} is softly deleted already"));
        }
        (true, false) => {
            return Code::SubjectIsNotDeleted
                .refuse(format!("subject {subject} has to be deleted softly first"));
        }
        (false, false) => {
            let value = json!({
                "subject": subject,
                "version": all.last().and_then(|newest| newest.version),
            });
            (&live, vec![Edit::Setting(Key::DeleteSubject(subject.to_owned()), value)])
        }
        (true, true) => {
            let settings = [Key::Config, Key::Mode].map(|key| key(Some(subject.to_owned())));
            let settings = settings
                .into_iter()
                .filter(|key| state.setting(key).is_some())
                .map(Edit::Tombstone);
            (&all, all.iter().map(|version| tombstone(version)).chain(settings).collect())
        }
    };
    check_unreferenced(state, deleted, is_permanent)?;
    Ok((edits, deleted.iter().filter_map(|version| version.version).collect()))
}

pub fn tombstone(version: &Registered) -> Edit {
    let (subject, number) = version.place();
    Edit::Tombstone(Key::Schema(subject, number))
}

/// A softly deleted schema needs its references too: with others in their place, its id would
/// mean another schema.
pub fn check_unreferenced(
    state: &RegistryState,
    deleted: &[&Arc<Registered>],
    is_permanent: bool,
) -> Result<()> {
    let stays = |it: &&Arc<Registered>| !deleted.iter().any(|version| Arc::ptr_eq(version, it));
    let mut referrers = subject::referrers(state, deleted).into_iter().filter(stays);
    let Some(referrer) = referrers.find(|it| is_permanent || !it.is_deleted()) else {
        return Ok(());
    };
    let how = if is_permanent { "permanently " } else { "" };
    Code::Referenced.refuse(format!(
        "{} refers to it\nnext: delete that {how}first",
        subject::name_of(referrer)
    ))
}
