//! The names of subjects, and their contexts: `:.eu:orders-value` is in the context `.eu`.

use crate::error::{Code, Result, unsupported};
use dlog_format::schemas::topic::{FLOOR, RegistryState};
use dlog_format::schemas::{Name, Registered};
use std::sync::Arc;

pub const DEFAULT_CONTEXT: &str = ".";
const BYTES_MAX: usize = 1024;
/// Confluent's registry has its own use for the last two.
const RESERVED: [&str; 3] = [FLOOR, "__GLOBAL", "__EMPTY"];

/// The context, and the name in it.
pub fn split(subject: &str) -> (&str, &str) {
    match subject.strip_prefix(':').filter(|rest| rest.starts_with('.')) {
        Some(rest) => rest.split_once(':').unwrap_or((rest, "")),
        None => (DEFAULT_CONTEXT, subject),
    }
}

pub fn context_of(version: &Registered) -> &str {
    split(version.subject.as_deref().unwrap_or_default()).0
}

/// The name under which it is stored. Its own context counts before the given one.
pub fn qualified(context: &str, subject: &str) -> String {
    match if subject.starts_with(":.") { split(subject) } else { (context, subject) } {
        (DEFAULT_CONTEXT, name) => name.to_owned(),
        (context, name) => format!(":{context}:{name}"),
    }
}

pub fn check_writable(subject: &str) -> Result<()> {
    if split(subject).0 != DEFAULT_CONTEXT {
        return unsupported("changes in contexts");
    }
    if RESERVED.contains(&subject) {
        return Code::InvalidSubject.refuse(format!("the subject {subject} is reserved"));
    }
    if subject.is_empty() || subject.len() > BYTES_MAX || subject.contains(char::is_control) {
        return Code::InvalidSubject
            .refuse(format!("a subject has 1 to {BYTES_MAX} bytes, and no control characters"));
    }
    Ok(())
}

/// Its versions in their order.
///
/// # Errors
/// If it has none.
pub fn versions<'a>(
    state: &'a RegistryState,
    subject: &str,
    with_deleted: bool,
) -> Result<Vec<&'a Arc<Registered>>> {
    let all =
        Vec::from_iter(state.versions_of(subject).filter(|it| with_deleted || !it.is_deleted()));
    if all.is_empty() || subject == FLOOR {
        return Code::NoSuchSubject.refuse(format!("there is no subject {subject}"));
    }
    Ok(all)
}

/// Without a number it is the newest.
pub fn version<'a>(
    state: &'a RegistryState,
    subject: &str,
    number: Option<u32>,
    with_deleted: bool,
) -> Result<&'a Arc<Registered>> {
    let found = versions(state, subject, with_deleted)?
        .into_iter()
        .rfind(|it| number.is_none() || it.version == number);
    found.ok_or_else(|| {
        Code::NoSuchVersion
            .refusal(format!("there is no {}", Name::Subject(subject.to_owned(), number)))
    })
}

pub fn name_of(version: &Registered) -> Name {
    let (subject, number) = version.place();
    Name::Subject(subject, Some(number))
}

/// The versions that refer to one of `targets`, which are of one subject. Some may be softly
/// deleted.
pub fn referrers<'a>(
    state: &'a RegistryState,
    targets: &[&Arc<Registered>],
) -> Vec<&'a Arc<Registered>> {
    let names = std::collections::BTreeSet::from_iter(targets.iter().map(|it| name_of(it)));
    let refers = |it: &&Arc<Registered>| {
        it.references().iter().any(|reference| names.contains(&it.name_of(reference)))
    };
    state.versions().filter(refers).collect()
}
