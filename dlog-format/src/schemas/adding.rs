//! Adds a version to a subject: by a registry's URL, or in a topic that no registry owns.

use super::{Compiled, Name, Reference, Registered, Schemas, Source};
use anyhow::{Context, anyhow};
use dlog_schema::Schema;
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
                let compiled = Compiled::new(None, &found.schema, None);
                compiled.and_then(|it| it.codec.check_new().map_err(|error| error.to_string())).map_err(|why| {
                    anyhow!("{why}\nnext: correct the file; if it uses other schemas, add them and give --reference")
                })?;
                topic.create(&self.client).await?;
                topic.add(&self.client, subject, &new, || self.read(topic)).await
            }
        }
    }
}
