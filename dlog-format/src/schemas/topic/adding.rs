//! Writes a version to the topic, in the form of Confluent's registry.
//!
//! A registry gives ids from its own memory, so nothing is written once a record isn't from this
//! command. Several of these commands are safe, since each appends only at the end that it has read.

use super::place::Place;
use super::{SchemaTopic, State};
use crate::exit::{Exit, ExitError};
use crate::schemas::adding::Added;
use crate::schemas::{Registered, RegistryError};
use anyhow::Context;
use dlog_client::{Client, ErrorCode, Header, NewTopic, Offset, Record, TimestampMs};
use dlog_schema::{Kind, Schema};
use serde_json::json;
use std::ops::RangeInclusive;

/// Each record of `dlog schema add` has this header.
pub const HEADER: &str = "dlog.schema.add";
/// The subject whose versions only use up ids.
const FLOOR: &str = "_dlog.ids";
/// The number is random, so that two restores of one backup go on at different ids.
const SKIPPED_IDS: RangeInclusive<u32> = 100_000..=1_000_000;
const PROTECTED: &str = "protected";
const USED_UP: &str = "the ids or the versions are used up";

impl SchemaTopic {
    pub async fn create(&self, client: &Client) -> anyhow::Result<()> {
        // Whoever may only write to the topic can't ask to create it.
        let partitions = match client.admin().partition_count(&self.name).await {
            Err(error) if error.code() == ErrorCode::UnknownTopic => {
                self.create_missing(client).await.with_context(|| format!("can't create topic {}", self.name))?;
                client.admin().partition_count(&self.name).await?
            }
            count => count?,
        };
        if partitions != 1 {
            return Err(self.refusal("has several partitions, so two schemas could get one id"));
        }
        Ok(())
    }

    async fn create_missing(&self, client: &Client) -> Result<(), dlog_client::Error> {
        // The largest schema needs more than a default batch. After a deletion, ids would begin at 1 again.
        let config = [("cleanup.policy", "compact"), ("max.batch.bytes", "8MiB"), (PROTECTED, "true")];
        let config = config.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        let mut topic =
            NewTopic { name: self.name.clone(), partitions: 1, config, if_not_exists: true, ..NewTopic::default() };
        match client.admin().create_topic(topic.clone()).await {
            // A cluster below level 7 protects no topic.
            Err(error) if error.code() == ErrorCode::Unsupported => {
                topic.config.remove(PROTECTED);
                client.admin().create_topic(topic).await.map(drop)
            }
            created => created.map(drop),
        }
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
            let end = known_end.max(state.positions.get(&0).copied().unwrap_or(Offset(0)));
            if state.has_other_writer {
                return Err(self.refusal("has records of a registry, or of another writer than `dlog schema add`"));
            }
            let added = state.place_of(subject, new).context(USED_UP)?;
            if !added.is_new {
                return Ok(added);
            }
            // Compaction removes none of this command's records, since each has its own key.
            if state.first.unwrap_or(end) != Offset(0) {
                return Err(self.refusal("has lost records, so an id could be given twice"));
            }
            let place = Place { cluster: client.cluster_id(), topic: state.topic, offset: end };
            let is_whole = state.newest.as_ref().is_none_or(|newest| newest.is_just_before(place));
            let record = match is_whole {
                true => record(subject, new, &added, place),
                false => state.floor(place).context(USED_UP)?,
            };
            match client.admin().append_if(&self.name, 0, end, vec![record]).await? {
                Ok(_) if is_whole => return Ok(added),
                Ok(_) => {}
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
        let id = all().find(|known| known.is_like(new)).and_then(|known| known.id).or_else(|| self.id_after(1))?;
        let version = own().filter_map(|known| known.version).max().unwrap_or(0).checked_add(1)?;
        Some(Added { id, version: Some(version), is_new: true })
    }

    /// Clients take an id for a signed number.
    fn id_after(&self, distance: u32) -> Option<u32> {
        let highest = self.versions.values().filter_map(|version| version.schema.id).max().unwrap_or(0);
        highest.checked_add(distance).filter(|id| i32::try_from(*id).is_ok())
    }

    /// A deleted version with a much higher id, since lost schemas may have had the ids below it.
    /// Other registries also continue after this id.
    fn floor(&self, place: Place) -> Option<Record> {
        let id = self.id_after(fastrand::u32(SKIPPED_IDS))?;
        let text = json!({"type": "fixed", "name": "Ids", "size": id}).to_string();
        let mut floor = Registered::new(FLOOR, Schema { kind: Kind::Avro, text, references: Vec::new() }, Vec::new());
        floor.deleted = Some(true);
        Some(record(FLOOR, &floor, &Added { id, ..self.place_of(FLOOR, &floor)? }, place))
    }
}

fn record(subject: &str, new: &Registered, Added { id, version, .. }: &Added, place: Place) -> Record {
    // Compaction compares the bytes of keys, so the members have the registry's order.
    let key = json!({"keytype": "SCHEMA", "subject": subject, "version": version, "magic": 1});
    let mut value = json!({"subject": subject, "version": version, "id": id, "deleted": new.deleted == Some(true)});
    new.write_members(&mut value);
    Record {
        timestamp: TimestampMs::NONE,
        key: Some(key.to_string().into()),
        value: Some(value.to_string().into()),
        headers: vec![Header { key: HEADER.to_owned(), value: Some("1".into()) }, place.header()],
    }
}
