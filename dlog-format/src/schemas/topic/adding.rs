//! Writes a version to the topic, in the form of Confluent's registry.
//!
//! A registry gives ids from its own memory, so nothing is written once a record isn't from this
//! command. Several of these commands are safe, since each appends only at the end that it has read.

use super::{SchemaTopic, State};
use crate::exit::{Exit, ExitError};
use crate::schemas::adding::Added;
use crate::schemas::{Registered, RegistryError};
use anyhow::Context;
use dlog_client::{Client, ErrorCode, Header, NewTopic, Offset, Record, TimestampMs};
use serde_json::json;

/// Each record of `dlog schema add` has this header.
pub const HEADER: &str = "dlog.schema.add";

impl SchemaTopic {
    pub async fn create(&self, client: &Client) -> anyhow::Result<()> {
        // Whoever may only write to the topic can't ask to create it.
        let partitions = match client.admin().partition_count(&self.name).await {
            Err(error) if error.code() == ErrorCode::UnknownTopic => {
                // The largest schema needs more than a default batch.
                let config = [("cleanup.policy", "compact"), ("max.batch.bytes", "8MiB")];
                let config = config.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
                let topic = NewTopic {
                    name: self.name.clone(),
                    partitions: 1,
                    config,
                    if_not_exists: true,
                    ..NewTopic::default()
                };
                client
                    .admin()
                    .create_topic(topic)
                    .await
                    .with_context(|| format!("can't create topic {}", self.name))?;
                client.admin().partition_count(&self.name).await?
            }
            count => count?,
        };
        if partitions != 1 {
            return Err(self.refusal("has several partitions, so two schemas could get one id"));
        }
        Ok(())
    }

    /// `catch_up` reads the topic to its end.
    pub async fn add<F>(
        &self,
        client: &Client,
        subject: &str,
        new: &Registered,
        catch_up: impl Fn() -> F,
    ) -> anyhow::Result<Added>
    where
        F: Future<Output = Result<(), RegistryError>>,
    {
        let mut known_end = Offset(0);
        loop {
            catch_up().await?;
            let state = self.state.lock().await;
            let added = state.place_of(subject, new).context("the ids or the versions are used up")?;
            let end = known_end.max(state.positions.get(&0).copied().unwrap_or(Offset(0)));
            if state.has_other_writer {
                return Err(self.refusal("has records of a registry, or of another writer than `dlog schema add`"));
            }
            if !added.is_new {
                return Ok(added);
            }
            // Compaction removes none of this command's records, since each has its own key.
            if end.0 != state.versions.len() as u64 {
                return Err(self.refusal("has lost records or has a transaction, so an id could be given twice"));
            }
            match client.admin().append_if(&self.name, 0, end, vec![record(subject, new, &added)]).await? {
                Ok(_) => return Ok(added),
                Err(conflict) => known_end = conflict.end,
            }
        }
    }

    fn refusal(&self, why: &str) -> anyhow::Error {
        let message = format!(
            "topic {} {why}\nnext: give --schema-registry the registry's URL, or another topic:NAME",
            self.name
        );
        ExitError { exit: Exit::Unsafe, message }.into()
    }
}

impl State {
    /// As in a registry, a schema has one id in all its subjects.
    fn place_of(&self, subject: &str, new: &Registered) -> Option<Added> {
        let all = || self.versions.values().map(|version| &version.schema);
        let own = || all().filter(|known| known.subject.as_deref() == Some(subject));
        if let Some(known) = own().find(|known| known.is_like(new)) {
            return Some(Added { id: known.id?, version: known.version, is_new: false });
        }
        let next_id = || all().filter_map(|known| known.id).max().unwrap_or(0).checked_add(1);
        let id = all().find(|known| known.is_like(new)).and_then(|known| known.id).or_else(next_id)?;
        let version = own().filter_map(|known| known.version).max().unwrap_or(0).checked_add(1)?;
        Some(Added { id, version: Some(version), is_new: true })
    }
}

fn record(subject: &str, new: &Registered, Added { id, version, .. }: &Added) -> Record {
    // Compaction compares the bytes of keys, so the members have the registry's order.
    let key = json!({"keytype": "SCHEMA", "subject": subject, "version": version, "magic": 1});
    let mut value = json!({"subject": subject, "version": version, "id": id, "deleted": false});
    new.write_members(&mut value);
    Record {
        timestamp: TimestampMs::NONE,
        key: Some(key.to_string().into()),
        value: Some(value.to_string().into()),
        headers: vec![Header { key: HEADER.to_owned(), value: Some("1".into()) }],
    }
}
