//! Adds a version to a subject: by a registry's URL, or in a topic that no registry owns.

use super::{Compiled, Name, Reference, Registered, Schemas, Source};
use anyhow::{Context, anyhow};
use dlog_core::text::escape;
use dlog_schema::{Codec, JsonPolicy, Mismatch, Schema};
use std::sync::Arc;

pub struct Added {
    pub id: u32,
    /// `None` if the registry doesn't tell it.
    pub version: Option<u32>,
    /// False if the subject had this schema already.
    pub is_new: bool,
}

impl Schemas {
    /// Each reference has the name by which the schema knows it.
    pub async fn add(&self, subject: &str, schema: Schema, references: &[(String, Name)]) -> anyhow::Result<Added> {
        let mut pinned = Vec::new();
        for (name, target) in references {
            let found = self.find(target).await?.map_err(|why| anyhow!("{why}; add the reference {name} first"))?;
            let (subject, version) =
                found.subject.clone().zip(found.version).context("the registry tells no version")?;
            pinned.push(Reference { name: name.clone(), subject, version: version.into() });
        }
        let new = Arc::new(Registered::new(subject, schema, pinned));
        match &self.registry.source {
            // A registry answers a repeated request with the same id.
            Source::Url(api) => Ok(self.retrying(|| api.add(subject, &new)).await?),
            Source::Topic(topic) => {
                let found = self.with_references(None, Arc::clone(&new)).await?.map_err(anyhow::Error::msg)?;
                let checked = |it: Compiled| it.codec.check_new().map(|()| it.codec).map_err(|error| error.to_string());
                let codec = Compiled::new(None, &found.schema, None).and_then(checked).map_err(|why| {
                    anyhow!("{why}\nnext: correct the file; if it uses other schemas, add them and give --reference")
                })?;
                topic.create(&self.client).await?;
                let added = topic.add(&self.client, subject, &new, || self.read(topic)).await?;
                if let Some(before @ 1..) = added.version.filter(|_| added.is_new).map(|version| version - 1) {
                    self.warn_if_incompatible(&codec, &Name::Subject(subject.to_owned(), Some(before))).await;
                }
                Ok(added)
            }
        }
    }

    /// Scripts may rely on adding such a version, so it is not refused.
    async fn warn_if_incompatible(&self, new: &Codec, before: &Name) {
        let verdict = match self.compile(before).await.unwrap_or_else(|error| Err(error.to_string())) {
            Ok(old) => new.can_read(&old.codec, JsonPolicy::Strict),
            Err(why) => return (self.warn)(escape(&format!("compatibility is not checked: {why}")).into_owned()),
        };
        let text = match verdict {
            Ok(()) => return,
            Err(Mismatch::Incompatible(why)) => format!("the schema can't read the records of {before}: {why}"),
            Err(why @ Mismatch::TooComplex) => format!("compatibility is not checked: {why}"),
        };
        (self.warn)(escape(&text).into_owned());
    }
}
