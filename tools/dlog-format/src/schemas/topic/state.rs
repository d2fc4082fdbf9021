//! [`RegistryState`]: what the records of a registry's topic add up to.

use super::{Extents, Key};
use crate::schemas::{Name, References, Registered};
use dlog_client::{ConsumedRecord, Header, Offset};
use dlog_core::TopicId;
use dlog_schema::{Schema, SchemaId};
use serde_json::{Map, Value};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

pub use dlog_core::registry::FLOOR;
/// What an entry takes beside its texts.
const ENTRY_BYTES: usize = 512;
/// Parsed JSON takes up to so many times its text.
const TREE_FACTOR: usize = 32;

#[derive(Default)]
pub struct RegistryState {
    /// `None` if there is no such topic.
    topic: Option<TopicId>,
    /// From each log start to the next offset.
    read: Extents,
    /// Whether it has been at the end of the topic.
    is_complete: bool,
    /// Each with the bytes that it takes.
    versions: BTreeMap<(String, u32), (Arc<Registered>, usize)>,
    ids: BTreeMap<u32, Vec<Arc<Registered>>>,
    highest_id: u32,
    /// The values of configs, modes and associations, each with the bytes that it takes.
    settings: BTreeMap<Key, (Map<String, Value>, usize)>,
    /// The keys that other registries have spelt differently.
    spellings: BTreeMap<Key, BTreeSet<String>>,
    bytes: usize,
    newest: Option<(Offset, Vec<Header>)>,
    /// Whether a record isn't at the offset that Redpanda has written into its key.
    has_moved_records: bool,
    /// The last version whose record isn't what a registry writes, and why.
    unreadable: Option<(Name, String)>,
}

/// How the reading advances.
impl RegistryState {
    pub(super) fn new(topic: TopicId, extents: &Extents) -> RegistryState {
        let read = extents
            .iter()
            .map(|(partition, extent)| (*partition, extent.start..extent.start))
            .collect();
        RegistryState { topic: Some(topic), read, ..RegistryState::default() }
    }

    pub(super) fn can_continue(&self, topic: TopicId, extents: &Extents) -> bool {
        let fits = |(read, extent): (&Range<Offset>, &Range<Offset>)| {
            read.start == extent.start && read.end <= extent.end
        };
        self.topic == Some(topic)
            && self.read.len() == extents.len()
            && self.read.values().zip(extents.values()).all(fits)
    }

    pub(super) fn has_reached(&self, extents: &Extents) -> bool {
        self.read.values().zip(extents.values()).all(|(read, extent)| read.end >= extent.end)
    }

    pub(super) fn positions(&self) -> BTreeMap<u32, Offset> {
        self.read.iter().map(|(partition, read)| (*partition, read.end)).collect()
    }

    /// Returns false at a gap, where compaction may have removed the tombstone of a known version.
    pub(super) fn advance(&mut self, found: &ConsumedRecord) -> bool {
        let next = self
            .read
            .get_mut(&found.partition)
            .filter(|read| !self.is_complete || read.end == found.offset);
        let Some(read) = next else { return false };
        read.end = found.offset.plus(1);
        self.apply(found);
        true
    }

    /// Notes that no record below these ends is left. Returns false at a gap.
    pub(super) fn finish(&mut self, extents: &Extents) -> bool {
        if self.is_complete {
            return self.has_reached(extents);
        }
        self.read
            .values_mut()
            .zip(extents.values())
            .for_each(|(read, extent)| read.end = read.end.max(extent.end));
        self.is_complete = true;
        true
    }

    fn apply(&mut self, ConsumedRecord { offset, record, .. }: &ConsumedRecord) {
        self.newest = Some((*offset, record.headers.clone()));
        let Some(text) = record.key.as_deref().and_then(|key| str::from_utf8(key).ok()) else {
            return;
        };
        let Some((key, seq)) = Key::parse(text) else { return };
        let value = record.value.as_deref();
        // Redpanda discards a write that another one has overtaken.
        if value.is_some() && seq.is_some_and(|seq| seq != offset.0) {
            self.has_moved_records = true;
            return;
        }
        if text != key.text() {
            self.note_spelling(&key, text, value.is_some());
        }
        let object = || serde_json::from_slice::<Map<String, Value>>(value?).ok();
        match key {
            Key::Schema(subject, version) => {
                self.apply_version((subject, version), value, &record.headers)
            }
            Key::DeleteSubject(subject) => {
                // Redpanda names no version.
                let last = object()
                    .map(|it| it.get("version").and_then(Value::as_u64).unwrap_or(u64::MAX));
                let deleted =
                    self.versions_of(&subject).filter(|it| it.version.map(u64::from) <= last);
                for key in
                    Vec::from_iter(deleted.filter(|it| !it.is_deleted()).map(|it| it.place()))
                {
                    let (old, bytes) = self.remove(&key).expect("it was just found");
                    self.insert(old.softly_deleted(), bytes);
                }
            }
            Key::ClearSubject(subject) if value.is_some() => {
                let cleared = self
                    .versions()
                    .filter(|it| it.is_deleted() && (subject.is_none() || it.subject == subject));
                Vec::from_iter(cleared.map(|it| it.place()))
                    .iter()
                    .for_each(|key| drop(self.remove(key)));
            }
            Key::ClearSubject(_) => {}
            Key::Config(_) | Key::Mode(_) | Key::Association(_) => {
                self.bytes -= self.settings.remove(&key).map_or(0, |(_, bytes)| bytes);
                if let Some(object) = object() {
                    let bytes =
                        ENTRY_BYTES + text.len() + TREE_FACTOR * value.map_or(0, <[u8]>::len);
                    self.bytes += bytes;
                    self.settings.insert(key, (object, bytes));
                }
            }
        }
    }

    fn note_spelling(&mut self, key: &Key, text: &str, is_live: bool) {
        let known = self.spellings.entry(key.clone()).or_default();
        if is_live {
            if known.insert(text.to_owned()) {
                self.bytes += 2 * text.len();
            }
        } else if known.remove(text) {
            self.bytes -= 2 * text.len();
        }
        if known.is_empty() {
            self.spellings.remove(key);
        }
    }

    fn apply_version(&mut self, key: (String, u32), value: Option<&[u8]>, headers: &[Header]) {
        let name = || Name::Subject(key.0.clone(), Some(key.1));
        self.unreadable.take_if(|(unreadable, _)| *unreadable == name());
        let Some(value) = value else { return drop(self.remove(&key)) };
        match serde_json::from_slice::<Registered>(value) {
            Ok(mut schema) => {
                self.remove(&key);
                let trees = [schema.metadata(), schema.rule_set()]
                    .into_iter()
                    .flatten()
                    .map(|it| it.to_string().len());
                let bytes = ENTRY_BYTES
                    + 2 * key.0.len()
                    + value.len()
                    + TREE_FACTOR * trees.sum::<usize>();
                (schema.subject, schema.version) = (Some(key.0), Some(key.1));
                schema.read_fingerprint(headers);
                self.insert(schema, bytes);
            }
            Err(error) => self.unreadable = Some((name(), error.to_string())),
        }
    }

    fn insert(&mut self, schema: Registered, bytes: usize) {
        let schema = Arc::new(schema);
        if let Some(id) = schema.id {
            self.highest_id = self.highest_id.max(id);
            self.ids.entry(id).or_insert_with(|| Vec::with_capacity(1)).push(Arc::clone(&schema));
        }
        self.bytes += bytes;
        self.versions.insert(schema.place(), (schema, bytes));
    }

    fn remove(&mut self, key: &(String, u32)) -> Option<(Arc<Registered>, usize)> {
        let (old, bytes) = self.versions.remove(key)?;
        self.bytes -= bytes;
        if let Some((id, holders)) = old.id.and_then(|id| Some((id, self.ids.get_mut(&id)?))) {
            holders.retain(|holder| !Arc::ptr_eq(holder, &old));
            if holders.is_empty() {
                self.ids.remove(&id);
            }
        }
        Some((old, bytes))
    }
}

/// What it knows. Lists have the softly deleted versions too.
impl RegistryState {
    pub fn topic(&self) -> Option<TopicId> {
        self.topic
    }

    /// Those of the first partition, as far as it was read.
    pub fn offsets(&self) -> Range<Offset> {
        self.read.get(&0).cloned().unwrap_or(Offset(0)..Offset(0))
    }

    /// The offset and the headers of the last record.
    pub fn newest(&self) -> Option<(Offset, &[Header])> {
        self.newest.as_ref().map(|(offset, headers)| (*offset, &headers[..]))
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// It is 0 if there is none.
    pub fn highest_id(&self) -> u32 {
        self.highest_id
    }

    /// Sorted by subject and version, without those of the [`FLOOR`].
    pub fn versions(&self) -> impl Iterator<Item = &Arc<Registered>> {
        self.versions
            .iter()
            .filter(|((subject, _), _)| subject != FLOOR)
            .map(|(_, (schema, _))| schema)
    }

    pub fn versions_of(
        &self,
        subject: &str,
    ) -> impl DoubleEndedIterator<Item = &Arc<Registered>> + Clone + use<'_> {
        let all = self.versions.range((subject.to_owned(), 0)..=(subject.to_owned(), u32::MAX));
        all.map(|(_, (schema, _))| schema)
    }

    pub fn version(&self, subject: &str, version: u32) -> Option<&Arc<Registered>> {
        self.versions.get(&(subject.to_owned(), version)).map(|(schema, _)| schema)
    }

    pub fn with_id(&self, id: u32) -> &[Arc<Registered>] {
        self.ids.get(&id).map_or(&[], Vec::as_slice)
    }

    /// The value of a config or a mode.
    pub fn setting(&self, key: &Key) -> Option<&Map<String, Value>> {
        self.settings.get(key).map(|(value, _)| value)
    }

    pub fn settings(&self) -> impl Iterator<Item = (&Key, &Map<String, Value>)> {
        self.settings.iter().map(|(key, (value, _))| (key, value))
    }

    /// The keys that a tombstone needs. With fewer, compaction would bring an old record back.
    pub fn spellings(&self, key: &Key) -> impl Iterator<Item = String> + use<'_> {
        self.spellings.get(key).into_iter().flatten().cloned().chain([key.text()])
    }

    /// A version that was passed over, and why.
    pub fn unreadable(&self) -> Option<&(Name, String)> {
        self.unreadable.as_ref()
    }

    pub fn has_moved_records(&self) -> bool {
        self.has_moved_records
    }

    /// The versions that the name may mean. Only an id has several, whose texts should be one
    /// schema.
    pub fn find(&self, name: &Name, with_deleted: bool) -> Vec<&Arc<Registered>> {
        match name {
            Name::Id(SchemaId::Guid(guid), subject) => chosen(
                &Vec::from_iter(self.versions().filter(|it| it.guid() == *guid)),
                subject.as_deref(),
            ),
            Name::Id(SchemaId::Number(id), subject) => {
                chosen(&Vec::from_iter(self.with_id(*id)), subject.as_deref())
            }
            Name::Subject(subject, _) if subject == FLOOR => Vec::new(),
            Name::Subject(subject, None) => {
                Vec::from_iter(self.versions_of(subject).rfind(|it| !it.is_deleted()))
            }
            Name::Subject(subject, Some(number)) => Vec::from_iter(
                self.version(subject, *number).filter(|it| with_deleted || !it.is_deleted()),
            ),
        }
    }

    /// A schema with all that it refers to.
    pub fn resolve(&self, root: &Arc<Registered>) -> Result<Schema, String> {
        let mut references = References::of(root);
        while let Some(name) = references.wanted()? {
            references.give(
                self.find(&name, true).pop().cloned().ok_or_else(|| format!("there is no {name}")),
            )?;
        }
        references.finish()
    }
}

/// Each context has its own ids, and one text has one GUID in all formats. As in Confluent's
/// registry, the subject chooses among such versions.
fn chosen<'a>(versions: &[&'a Arc<Registered>], subject: Option<&str>) -> Vec<&'a Arc<Registered>> {
    let all = || versions.iter().copied().filter(|it| it.subject.as_deref() != Some(FLOOR));
    let mut found = Vec::from_iter(all().filter(|it| it.subject.as_deref() == subject));
    if found.is_empty() {
        found.extend(
            all().filter(|it| it.in_context().is_some_and(|(_, own)| Some(own) == subject)),
        );
    }
    if found.is_empty() {
        found.extend(all());
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use dlog_client::Record;
    use serde_json::json;

    fn record(offset: u64, (key, value): &(Value, Value)) -> ConsumedRecord {
        let value = (!value.is_null()).then(|| value.to_string().into());
        let record = Record { key: Some(key.to_string().into()), value, ..Record::default() };
        ConsumedRecord { partition: 0, offset: Offset(offset), record }
    }

    fn state(records: &[(Value, Value)]) -> RegistryState {
        let mut state = RegistryState::default();
        (0..).zip(records).for_each(|(offset, pair)| state.apply(&record(offset, pair)));
        state
    }

    fn version(subject: &str, version: u32, id: u32, text: &str) -> (Value, Value) {
        let key = json!({"keytype": "SCHEMA", "subject": subject, "version": version, "magic": 1});
        (key, json!({"id": id, "schema": text, "references": null}))
    }

    fn text(state: &RegistryState, name: &str) -> Option<String> {
        state.find(&name.parse().expect("a name"), false).first().map(|found| found.schema.clone())
    }

    #[test]
    fn a_deleted_version_still_decodes_until_its_tombstone() {
        let key = json!({"keytype": "DELETE_SUBJECT", "subject": "s", "magic": 0});
        let mut records = vec![
            version("s", 1, 7, "a"),
            version("s", 2, 8, "b"),
            (json!({"keytype": "NOOP"}), json!(1)),
        ];
        assert_eq!(
            [text(&state(&records), "s"), text(&state(&records), "s@1")],
            [Some("b".into()), Some("a".into())]
        );
        records.push((key, json!({"subject": "s", "version": 2})));
        assert_eq!(
            [text(&state(&records), "s"), text(&state(&records), "8")],
            [None, Some("b".into())]
        );
        records.push((version("s", 2, 0, "").0, Value::Null));
        assert_eq!(
            [text(&state(&records), "7"), text(&state(&records), "8")],
            [Some("a".into()), None]
        );
        records.push((
            json!({"keytype": "CLEAR_SUBJECT", "subject": "s", "magic": 0}),
            json!({"subject": "s"}),
        ));
        assert_eq!(
            (text(&state(&records), "7"), state(&records).bytes, state(&records).highest_id),
            (None, 0, 8)
        );
    }

    #[test]
    fn a_write_that_redpanda_has_discarded_is_ignored_and_its_keys_are_remembered() {
        let [mut kept, mut overtaken] = [version("s", 1, 1, "a"), version("s", 1, 1, "b")];
        (kept.0["seq"], overtaken.0["seq"]) = (json!(0), json!(0));
        let (state, key) = (state(&[kept.clone(), overtaken]), Key::Schema("s".into(), 1));
        assert_eq!(text(&state, "1"), Some("a".into()));
        assert_eq!(Vec::from_iter(state.spellings(&key)), [kept.0.to_string(), key.text()]);
    }

    #[test]
    fn the_subject_chooses_the_context() {
        let state = state(&[version("s", 1, 1, "a"), version(":.eu:t", 1, 1, "b")]);
        for (subject, wanted) in [("s", &["a"][..]), ("t", &["b"]), ("other", &["a", "b"])] {
            assert_eq!(
                Vec::from_iter(
                    chosen(&Vec::from_iter(state.with_id(1)), Some(subject))
                        .iter()
                        .map(|it| &it.schema)
                ),
                wanted
            );
        }
    }

    #[test]
    fn redpanda_deletes_a_subject_without_naming_a_version() {
        let deletion =
            (json!({"keytype": "DELETE_SUBJECT", "subject": "s"}), json!({"subject": "s"}));
        assert_eq!(text(&state(&[version("s", 1, 7, "a"), deletion]), "s"), None);
    }

    #[test]
    fn only_the_first_reading_may_pass_a_gap() {
        let extents = |end| Extents::from([(0, Offset(0)..Offset(end))]);
        let (mut state, some) =
            (RegistryState::new(TopicId(1), &extents(5)), version("s", 1, 1, "a"));
        assert!(state.advance(&record(2, &some)) && state.finish(&extents(5)));
        assert!(state.advance(&record(5, &some)) && state.finish(&extents(6)));
        assert!(!state.advance(&record(7, &some)) && !state.finish(&extents(7)));
    }
}
