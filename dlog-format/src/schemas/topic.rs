//! [`SchemaTopic`]: a registry's state, read from the topic in which it keeps its changes.

mod adding;
mod place;

use super::{Cause, Name, Registered, RegistryError};
use dlog_client::{Client, ConsumedRecord, ConsumerOptions, ErrorCode, Offset, OnGap, ReadLevel};
use dlog_core::limits::MIB;
use dlog_core::{TopicId, text};
use dlog_schema::SchemaId;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;

/// How long an id counts as unknown, so that not each of its records costs a request.
pub const UNKNOWN_FOR: Duration = Duration::from_millis(100);
/// The most bytes of schemas that are kept.
const BYTES_MAX: usize = 256 * MIB;
/// What a version takes beside its texts.
const VERSION_BYTES: usize = 512;
/// The topic's settings only decide on a warning, so a cluster that is slow to tell isn't awaited.
const DESCRIBE_WAIT: Duration = Duration::from_secs(1);

pub struct SchemaTopic {
    name: String,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    topic: Option<TopicId>,
    positions: BTreeMap<u32, Offset>,
    versions: BTreeMap<(String, u32), Version>,
    bytes: usize,
    /// Whether a record isn't at the offset that Redpanda has written into its key.
    has_moved_records: bool,
    /// Whether a record isn't from `dlog schema add`.
    has_other_writer: bool,
    first: Option<Offset>,
    newest: Option<place::Newest>,
    /// The last version whose record isn't what a registry writes, and why.
    unreadable: Option<((String, u32), String)>,
}

struct Version {
    schema: Arc<Registered>,
    is_deleted: bool,
    bytes: usize,
}

/// A record's key. The value of `DELETE_SUBJECT` has a subject and a version too.
#[derive(Deserialize)]
struct Key {
    keytype: Option<String>,
    subject: String,
    version: Option<u32>,
    seq: Option<u64>,
}

impl State {
    fn apply(&mut self, found @ ConsumedRecord { offset, record, .. }: &ConsumedRecord) {
        self.first.get_or_insert(*offset);
        self.newest = Some(place::Newest::of(found));
        self.has_other_writer |= record.headers.iter().all(|header| header.key != adding::HEADER);
        let Some(key) = record.key.as_deref().and_then(|key| serde_json::from_slice::<Key>(key).ok()) else { return };
        // Redpanda discards a write that another one has overtaken.
        if record.value.is_some() && key.seq.is_some_and(|seq| seq != offset.0) {
            self.has_moved_records = true;
            return;
        }
        self.unreadable.take_if(|((subject, version), _)| *subject == key.subject && Some(*version) == key.version);
        match (key.keytype.as_deref(), key.version, record.value.as_deref()) {
            (Some("SCHEMA"), Some(version), None) => {
                self.bytes -= self.versions.remove(&(key.subject, version)).map_or(0, |old| old.bytes);
            }
            (Some("SCHEMA"), Some(version), Some(value)) => {
                let mut schema = match serde_json::from_slice::<Registered>(value) {
                    Ok(schema) => schema,
                    Err(error) => {
                        self.unreadable = Some(((key.subject, version), error.to_string()));
                        return;
                    }
                };
                let is_deleted = schema.deleted == Some(true);
                schema.subject = Some(key.subject.clone());
                schema.version = Some(version);
                let schema = Arc::new(schema);
                let bytes = VERSION_BYTES + 2 * key.subject.len() + value.len();
                self.bytes += bytes;
                let old = self.versions.insert((key.subject, version), Version { schema, is_deleted, bytes });
                self.bytes -= old.map_or(0, |old| old.bytes);
            }
            (Some("DELETE_SUBJECT"), _, Some(value)) => {
                let Ok(Key { subject, version, .. }) = serde_json::from_slice(value) else { return };
                // Redpanda names no version.
                let last = version.unwrap_or(u32::MAX);
                let deleted = self.versions.range_mut((subject.clone(), 0)..=(subject, last));
                deleted.for_each(|(_, version)| version.is_deleted = true);
            }
            _ => {}
        }
    }

    /// Each context has its own ids. As in Confluent's registry, the subject chooses among them.
    fn by_id(&self, id: u32, subject: Option<&str>) -> Result<Option<&Arc<Registered>>, String> {
        let all = || self.versions.values().map(|version| &version.schema).filter(|it| it.id == Some(id));
        let mut found = Vec::from_iter(all().filter(|it| it.subject.as_deref() == subject));
        if found.is_empty() {
            found.extend(all().filter(|it| it.in_context().is_some_and(|(_, own)| Some(own) == subject)));
        }
        if found.is_empty() {
            found.extend(all());
        }
        if found.iter().skip(1).any(|other| !other.is_like(found[0])) {
            let advice = "give --schema-registry the URL of the right context, like https://HOST/contexts/.NAME";
            return Err(format!("different schemas have the id {id}; {advice}"));
        }
        Ok(found.first().copied())
    }

    /// `Ok(None)` if there is none.
    fn find(&self, name: &Name, with_deleted: bool) -> Result<Option<&Arc<Registered>>, String> {
        match name {
            Name::Id(SchemaId::Guid(_), _) => Err("only the registry's URL in --schema-registry finds a GUID".into()),
            Name::Id(SchemaId::Number(id), subject) => self.by_id(*id, subject.as_deref()),
            Name::Subject(subject, number) => {
                let (first, last) = number.map_or((0, u32::MAX), |number| (number, number));
                let mut all = self.versions.range((subject.clone(), first)..=(subject.clone(), last));
                let found = all.rfind(|(_, version)| !version.is_deleted || (with_deleted && number.is_some()));
                Ok(found.map(|(_, version)| &version.schema))
            }
        }
    }
}

impl SchemaTopic {
    pub fn new(name: String) -> SchemaTopic {
        SchemaTopic { name, state: Mutex::default() }
    }

    /// Reads all that was acknowledged by now. Fails unless this client may read the topic.
    pub async fn catch_up(&self, client: &Client) -> Result<(), RegistryError> {
        match self.read(client).await {
            Ok(true) => Ok(()),
            Ok(false) => {
                Err(Cause::Other.error(format!("topic {} has over {} MiB of schemas", self.name, BYTES_MAX / MIB)))
            }
            Err(error) => Err(self.explain(client, error).await),
        }
    }

    /// Returns whether all of it fits.
    async fn read(&self, client: &Client) -> Result<bool, dlog_client::Error> {
        let mut state = self.state.lock().await;
        let options = || ConsumerOptions {
            read: ReadLevel::Linearizable,
            on_gap: OnGap::Earliest,
            ..ConsumerOptions::new(&self.name)
        };
        let mut consumer = client.consumer_at(options(), &state.positions).await?;
        if state.topic.is_some_and(|known| known != consumer.topic_id()) {
            *state = State::default();
            consumer = client.consumer(options()).await?;
        }
        state.topic = Some(consumer.topic_id());
        // A consumer that is at the end reads nothing, and so needs no permission to read.
        if let Some((partition, Offset(at))) = consumer.positions().pop_first() {
            client.admin().read_batches(&self.name, partition, at..at, 0).await?;
        }
        while state.bytes <= BYTES_MAX
            && let Some(found) = consumer.next().await.transpose()?
        {
            state.apply(&found);
            state.positions.insert(found.partition, found.offset.plus(1));
        }
        Ok(state.bytes <= BYTES_MAX)
    }

    async fn explain(&self, client: &Client, error: dlog_client::Error) -> RegistryError {
        let name = &self.name;
        match error.code() {
            ErrorCode::UnknownTopic => Cause::MissingTopic.error(format!(
                "there is no topic {name} with schemas\nnext: `dlog schema add` creates it; --schema-registry takes \
                 another topic:NAME, or a URL"
            )),
            ErrorCode::PermissionDenied => {
                let user = client.security().who_am_i().await.map_or_else(|_| "USER".to_owned(), |me| me.user);
                let grant = text::command("dlog user grant", &[&user], &text::flag("--read", name));
                let refusal = format!("{user} may not read the schemas in topic {name}");
                Cause::Forbidden.error(format!("{refusal}\nnext: an admin can allow it: {grant}"))
            }
            code => {
                let is_final =
                    matches!(code, ErrorCode::Unauthenticated | ErrorCode::CorruptData | ErrorCode::InvalidBatch);
                let cause = if is_final { Cause::Other } else { Cause::Outage };
                cause.error(format!("can't read the schemas in topic {name}: {:#}", anyhow::Error::from(error)))
            }
        }
    }

    /// A warning if retention deletes the topic's records.
    pub async fn doubt(&self, client: &Client) -> Option<String> {
        let described =
            tokio::time::timeout(DESCRIBE_WAIT, client.admin().describe_topic(&self.name)).await.ok()?.ok()?;
        let setting = |name: &str| described.config.get(name).map(String::as_str);
        let is_limited = |name: &str| setting(name).is_some_and(|limit| !["unlimited", "-1"].contains(&limit));
        let deletes = setting("cleanup.policy").is_none_or(|policy| policy.contains("delete"))
            && (is_limited("retention.ms")
                || (is_limited("retention.bytes") && setting("retention.discard") != Some("new")));
        let alter = text::command("dlog topic alter", &[&self.name], "--config cleanup.policy=compact");
        deletes.then(|| format!("retention deletes the schemas in topic {}; `{alter}` keeps them", self.name))
    }

    /// A warning if a version was passed over.
    pub async fn unreadable(&self) -> Option<String> {
        let ((subject, version), why) = self.state.lock().await.unreadable.clone()?;
        let name = Name::Subject(subject, Some(version));
        Some(text::escape(&format!("the record of {name} in topic {} is ignored: {why:.200}", self.name)).into_owned())
    }

    pub async fn find(&self, name: &Name, with_deleted: bool) -> Result<Arc<Registered>, String> {
        let state = self.state.lock().await;
        state.find(name, with_deleted)?.cloned().ok_or_else(|| {
            let hint = if state.has_moved_records { "; a copy of Redpanda's must keep its offsets" } else { "" };
            format!("topic {} has no {name}{hint}", self.name)
        })
    }

    pub async fn subjects(&self) -> Vec<String> {
        let state = self.state.lock().await;
        let live = state.versions.iter().filter(|(_, version)| !version.is_deleted);
        let mut subjects = Vec::from_iter(live.map(|((subject, _), _)| subject.clone()));
        subjects.dedup();
        subjects
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dlog_client::Record;
    use serde_json::{Value, json};

    fn state(records: &[(Value, Value)]) -> State {
        let mut state = State::default();
        for (offset, (key, value)) in (0..).zip(records) {
            let value = (!value.is_null()).then(|| value.to_string().into());
            let record = Record { key: Some(key.to_string().into()), value, ..Record::default() };
            state.apply(&ConsumedRecord { partition: 0, offset: Offset(offset), record });
        }
        state
    }

    fn version(subject: &str, version: u32, id: u32, text: &str) -> (Value, Value) {
        let key = json!({"keytype": "SCHEMA", "subject": subject, "version": version, "magic": 1});
        (key, json!({"id": id, "schema": text, "references": null}))
    }

    fn text(state: &State, name: &str) -> Option<String> {
        state.find(&name.parse().expect("a name"), false).expect("no conflict").map(|found| found.schema.clone())
    }

    #[test]
    fn a_deleted_version_still_decodes_until_its_tombstone() {
        let deletion = (json!({"keytype": "DELETE_SUBJECT", "subject": "s"}), json!({"subject": "s", "version": 2}));
        let mut records =
            vec![version("s", 1, 7, "a"), version("s", 2, 8, "b"), (json!({"keytype": "NOOP"}), json!(1))];
        assert_eq!([text(&state(&records), "s"), text(&state(&records), "s@1")], [Some("b".into()), Some("a".into())]);
        records.push(deletion);
        assert_eq!([text(&state(&records), "s"), text(&state(&records), "8")], [None, Some("b".into())]);
        records.extend([1, 2].map(|number| (version("s", number, 0, "").0, Value::Null)));
        assert_eq!((text(&state(&records), "8"), state(&records).bytes), (None, 0));
    }

    #[test]
    fn a_write_that_redpanda_has_discarded_is_ignored() {
        let [mut kept, mut overtaken] = [version("s", 1, 1, "a"), version("s", 1, 1, "b")];
        (kept.0["seq"], overtaken.0["seq"]) = (json!(0), json!(0));
        assert_eq!(text(&state(&[kept, overtaken]), "1"), Some("a".into()));
    }

    #[test]
    fn an_id_of_two_contexts_is_not_guessed() {
        let state = state(&[version("s", 1, 1, "a"), version("t", 1, 1, "a"), version(":.eu:s", 1, 1, "b")]);
        let error = state.find(&Name::Id(SchemaId::Number(1), None), false).expect_err("two schemas");
        assert!(error.contains("context"), "{error}");
    }

    #[test]
    fn the_subject_chooses_the_context_and_spelling_does_not_count() {
        let [sorted, unsorted] = [r#"{"a":1,"b":2}"#, r#"{"b": 2, "a": 1}"#];
        let versions = [("s", 1, "a"), (":.eu:t", 1, "b"), ("u", 2, sorted), ("v", 2, unsorted)];
        let state = state(&versions.map(|(subject, id, text)| version(subject, 1, id, text)));
        for (id, subject, wanted) in [(1, "s", "a"), (1, "t", "b"), (2, "other", sorted)] {
            assert_eq!(state.by_id(id, Some(subject)).expect("one schema").expect("it exists").schema, wanted);
        }
    }

    #[test]
    fn redpanda_deletes_a_subject_without_naming_a_version() {
        let deletion = (json!({"keytype": "DELETE_SUBJECT", "subject": "s"}), json!({"subject": "s"}));
        assert_eq!(text(&state(&[version("s", 1, 7, "a"), deletion]), "s"), None);
    }
}
