//! Finds the selected topics and groups that the source may hide from the login.
//!
//! A name that no ACL has shows what the login may do by default. Kafka can also allow all but the
//! names that have ACLs, or deny single ones, so those are tried too. dlog can do neither.

use super::facts::{Facts, HiddenTopics};
use super::selection::{Pattern, Selection};
use crate::kafka::{Acl, Error, Kafka, Metadata, UNUSED_NAME};
use dlog_core::grant::Resource;
use std::collections::BTreeSet;

pub(super) async fn find(
    facts: &mut Facts,
    source: &Kafka,
    metadata: &Metadata,
    selection: &Selection,
) -> anyhow::Result<()> {
    let acls = match source.acls(metadata).await {
        Err(error) if !error.is_permanent() => return Err(error.into()),
        acls => acls,
    };
    let is_unproven = acls.is_err() && !facts.has_dlog_as_source();

    let probes =
        Vec::from_iter(prefixes(&selection.topics).into_iter().map(|prefix| prefix + UNUSED_NAME));
    let by_default = !source.refused_topics(metadata, &probes).await?.is_empty();
    let mut guarded = guarded(&acls);
    guarded.retain(|name| selection.has_topic(name) && !metadata.topics.contains_key(name));
    // A login that sees only what it was granted is the operator's choice, and gets one warning.
    let named =
        if by_default { Vec::new() } else { source.refused_topics(metadata, &guarded).await? };
    let named = named
        .iter()
        .map(|name| name.strip_suffix(UNUSED_NAME).map_or(name.clone(), |it| format!("{it}*")));
    let is_unproven_for_topics = is_unproven && !by_default && !probes.is_empty();
    facts.hidden =
        HiddenTopics { by_default, named: named.collect(), is_unproven: is_unproven_for_topics };

    // Who may describe the cluster gets the names of all groups.
    if selection.no_groups || acls.is_ok() {
        return Ok(());
    }
    for prefix in prefixes(&selection.groups) {
        if is_unproven || !source.sees_group(metadata, &format!("{prefix}{UNUSED_NAME}")).await? {
            facts.groups.hidden.push(format!("{prefix}*"));
        }
    }
    Ok(())
}

fn prefixes(patterns: &[Pattern]) -> Vec<String> {
    match patterns {
        [] => vec![String::new()],
        patterns => {
            patterns.iter().filter_map(|pattern| Some(pattern.prefix()?.to_owned())).collect()
        }
    }
}

/// A topic's name for each name and prefix that has an ACL.
fn guarded(acls: &Result<Option<Vec<Acl>>, Error>) -> Vec<String> {
    let all = acls
        .iter()
        .flatten()
        .flatten()
        .filter(|acl| acl.resource() == Ok(Resource::Topic) && acl.name != "*");
    let names = all.map(|acl| {
        if acl.is_prefix { format!("{}{UNUSED_NAME}", acl.name) } else { acl.name.clone() }
    });
    BTreeSet::from_iter(names).into_iter().collect()
}
