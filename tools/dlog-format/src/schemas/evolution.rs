//! Finds the newest version of a record's schema, by which SQL and filters read the record.

use super::{Answer, Cause, Compiled, Name, RegistryError, Schemas};
use crate::records::framing::Part;
use dlog_core::text::escape;
use dlog_schema::{Codec, Forms};

pub struct Resolved {
    /// Reads the records with the newest version's names and defaults.
    pub codec: Codec,
    /// `None` if the records' own schema is the newest.
    pub newest: Option<Codec>,
}

impl Schemas {
    /// Asks the registry only the first time, so a caller must keep to its `forms`.
    pub async fn resolve<'a>(
        &self,
        (topic, part): (&str, Part),
        written: &'a Compiled,
        forms: Forms,
    ) -> Result<&'a Resolved, RegistryError> {
        if let Some(known) = written.resolved.get() {
            return Ok(known);
        }
        for subject in subjects(topic, part, written) {
            let why = match self.newest(&subject).await {
                Ok(Ok(None)) => continue,
                Ok(Ok(Some((id, _)))) if id.is_some() && id == written.id => break,
                Ok(Ok(Some((_, newest)))) => match written.codec.resolved(&newest, forms) {
                    Ok(Some(codec)) => {
                        self.warn_of_conflict(&codec);
                        return Ok(written
                            .resolved
                            .get_or_init(|| Resolved { codec, newest: Some(newest) }));
                    }
                    Ok(None) => continue,
                    Err(error) => error.to_string(),
                },
                Ok(Err(why)) => why,
                Err(error) if error.cause == Cause::Outage => return Err(error),
                // A login may be allowed to look up only ids.
                Err(error) => error.message.replace("\nnext:", ";"),
            };
            let text = format!(
                "old records are read without the defaults and names of the newest {subject}: {why}"
            );
            (self.warn)(escape(&text).into_owned());
            break;
        }
        Ok(written.resolved.get_or_init(|| Resolved { codec: written.codec.clone(), newest: None }))
    }

    /// The id and the codec of a subject's newest version, if it has any.
    async fn newest(&self, subject: &str) -> Answer<Option<(Option<u32>, Codec)>> {
        let Ok(registered) = self.find(&Name::Subject(subject.to_owned(), None)).await? else {
            return Ok(Ok(None));
        };
        let id = registered.id;
        if let Some(known) = self.cache().newest.get(&(subject.to_owned(), id)) {
            return Ok(Ok(Some((id, known.clone()))));
        }
        Ok(self.with_references(id, registered).await?.and_then(|found| {
            let codec = self.compiled(&found)?.codec;
            let mut cache = self.cache();
            cache.bytes += found.schema.bytes();
            cache.newest.insert((subject.to_owned(), id), codec.clone());
            Ok(Some((id, codec)))
        }))
    }
}

/// The subjects of Confluent's three naming strategies, and then the schema's own.
fn subjects(topic: &str, part: Part, written: &Compiled) -> Vec<String> {
    let Some(record) = written.codec.record_name() else { return Vec::new() };
    match &written.subject {
        // The usual names would lead into the default context.
        Some(own) if own.starts_with(":.") => vec![own.clone()],
        own => [part.subject(topic), format!("{topic}-{record}"), record.to_owned()]
            .into_iter()
            .chain(own.clone())
            .collect(),
    }
}
