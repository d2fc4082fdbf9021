//! Turns a change into records, so that no id is ever given twice.
//!
//! Each record says where it was written. A copy of the topic may lack its last records, whose ids
//! live on in other topics. So if the newest record is not at its own place, or not at the end,
//! the *floor* is raised first: a hidden version uses up an id far above all known ones. Other
//! registries continue above it too.

use crate::error::{Code, Result};
use dlog_client::{ClusterId, Header, Offset, Record, TimestampMs, TopicId};
use dlog_core::registry::PLACE_HEADER;
use dlog_format::cli::runtime::random;
use dlog_format::schemas::Registered;
use dlog_format::schemas::topic::{FLOOR, Key, RegistryState};
use dlog_schema::Kind;
use serde_json::{Value, json};
use std::ops::RangeInclusive;

/// Version 0.6 wrote only this header.
const OLD_HEADER: &str = "dlog.schema.add";
/// The number is random, so that two restores of one backup go on at different ids.
const SKIPPED_IDS: RangeInclusive<u32> = 100_000..=1_000_000;

pub enum Edit {
    Version(Registered),
    Setting(Key, Value),
    Tombstone(Key),
}

/// What the topic's newest record says of its ids.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    /// It has all ids that were given.
    Whole,
    /// It is a copy, was recovered, or was last written by version 0.6.
    Uncertain,
    /// Another registry may give ids from its memory.
    Foreign,
    /// Its first records were deleted after its last change.
    Lost,
}

/// Records for the end of the topic.
pub struct Batch {
    /// `None` if the topic has to be created first.
    pub topic: Option<TopicId>,
    pub end: Offset,
    /// The topic's settings may give a better reason for a refusal, so this one has to wait.
    pub records: Result<Vec<Record>>,
    /// False if it only raises the floor. The change is then judged again.
    pub has_change: bool,
}

/// The topic of a cluster, as far as it was read.
#[derive(Clone, Copy)]
pub struct Place<'a> {
    pub cluster: Option<ClusterId>,
    pub name: &'a str,
    pub state: &'a RegistryState,
}

impl Place<'_> {
    fn header(self, offset: Offset) -> Header {
        let cluster = self.cluster.map(|id| id.to_string()).unwrap_or_default();
        let topic = self.state.topic().map_or(0, |id| id.0);
        let start = self.state.offsets().start;
        Header {
            key: PLACE_HEADER.to_owned(),
            value: Some(format!("{cluster}/{topic}/{}/{}", start.0, offset.0).into()),
        }
    }

    pub fn standing(self) -> Standing {
        let offsets = self.state.offsets();
        let Some((offset, headers)) = self.state.newest() else {
            return if offsets.end == Offset(0) { Standing::Whole } else { Standing::Lost };
        };
        let find = |name: &str| headers.iter().find(|header| header.key == name);
        let noted_start = || {
            str::from_utf8(find(PLACE_HEADER)?.value.as_deref()?)
                .ok()?
                .split('/')
                .nth(2)?
                .parse()
                .ok()
        };
        if find(PLACE_HEADER).or(find(OLD_HEADER)).is_none() {
            Standing::Foreign
        } else if offsets.start != Offset(0) && noted_start() != Some(offsets.start.0) {
            Standing::Lost
        } else if offset.plus(1) == offsets.end && find(PLACE_HEADER) == Some(&self.header(offset))
        {
            Standing::Whole
        } else {
            Standing::Uncertain
        }
    }

    /// The batch that makes these edits, or that has to come before them.
    pub fn batch(self, edits: Vec<Edit>) -> Batch {
        let name = self.name;
        let refused = |why: String| Code::NotPermitted.refuse(format!("topic {name} {why}"));
        let standing = self.standing();
        let edits = match standing {
            Standing::Whole => self.with_floor(edits),
            Standing::Uncertain => self.raised_floor(None).map(|floor| vec![Edit::Version(floor)]),
            Standing::Foreign => refused(
                "has records of a registry other than dlog's, which may still give ids\n\
                 next: use that registry's URL; or stop it, and run `dlog schema adopt`"
                    .to_owned(),
            ),
            Standing::Lost => refused(
                "has lost records, so an id could be given twice\n\
                 next: restore it; or go on without those schemas by `dlog schema adopt`"
                    .to_owned(),
            ),
        };
        Batch { has_change: standing == Standing::Whole, ..self.unchecked(edits) }
    }

    /// The same whatever the topic's standing.
    pub fn unchecked(self, edits: Result<Vec<Edit>>) -> Batch {
        let end = self.state.offsets().end;
        let mut records = edits
            .map(|edits| Vec::from_iter(edits.into_iter().flat_map(|edit| self.records(edit))));
        for (offset, record) in (end.0..).zip(records.iter_mut().flatten()) {
            record.headers.push(self.header(Offset(offset)));
        }
        Batch { topic: self.state.topic(), end, records, has_change: true }
    }

    fn records(self, edit: Edit) -> Vec<Record> {
        let record = |key: String, value: Option<Value>, header: Option<Header>| Record {
            timestamp: TimestampMs::NONE,
            key: Some(key.into()),
            value: value.map(|value| value.to_string().into()),
            headers: Vec::from_iter(header),
        };
        match edit {
            Edit::Tombstone(key) => {
                self.state.spellings(&key).map(|key| record(key, None, None)).collect()
            }
            Edit::Setting(key, value) => vec![record(key.text(), Some(value), None)],
            Edit::Version(schema) => {
                let (subject, version) = schema.place();
                let mut value = json!({
                    "subject": subject,
                    "version": version,
                    "id": schema.id,
                    "deleted": schema.is_deleted(),
                });
                schema.write_members(&mut value);
                vec![record(
                    Key::Schema(subject, version).text(),
                    Some(value),
                    schema.fingerprint_header(),
                )]
            }
        }
    }

    /// Compaction removes tombstones, and so could free the highest id or leave a gap at the end.
    fn with_floor(self, mut edits: Vec<Edit>) -> Result<Vec<Edit>> {
        if edits.iter().any(|edit| matches!(edit, Edit::Tombstone(_))) {
            let id = id_after(self.state.highest_id(), 1)?;
            edits.push(Edit::Version(floor(self.floor_version().max(1), id)));
        }
        Ok(edits)
    }

    /// A floor with this id, or else with one far above the highest. It gets a new version, because
    /// dlog 0.6 expects the number of schemas to match the topic's end offset.
    pub fn raised_floor(self, id: Option<u32>) -> Result<Registered> {
        let id =
            id.map_or_else(|| id_after(self.state.highest_id(), random().u32(SKIPPED_IDS)), Ok)?;
        Ok(floor(self.floor_version().saturating_add(1), id))
    }

    fn floor_version(self) -> u32 {
        self.state.versions_of(FLOOR).next_back().and_then(|floor| floor.version).unwrap_or(0)
    }
}

/// The floor that has to come with an import. The registry that gave the id may have given higher
/// ones, which aren't imported. And a floor only keeps its own id from being given by chance.
pub fn floor_for_import(state: &RegistryState, id: u32) -> Result<Option<Registered>> {
    let (least, most) = SKIPPED_IDS.into_inner();
    // The floor goes further than it has to, so that the next imports needn't move it.
    let beyond = id_after(id, random().u32(2 * least..=most)).ok();
    let raised = if beyond.is_some() && state.highest_id() < id + least { beyond } else { None };
    let displaced = state.versions_of(FLOOR).find(|floor| floor.id == Some(id));
    if raised.is_none() && displaced.is_none() {
        return Ok(None);
    }
    let version =
        displaced.or_else(|| state.versions_of(FLOOR).next_back()).and_then(|floor| floor.version);
    Ok(Some(floor(
        version.unwrap_or(1),
        raised.map_or_else(|| id_after(state.highest_id(), 1), Ok)?,
    )))
}

/// Each has its own text, since other registries give one id to equal schemas.
fn floor(version: u32, id: u32) -> Registered {
    let text = json!({"type": "fixed", "name": "Ids", "size": id}).to_string();
    Registered::new(Kind::Avro, text, Vec::new()).placed(FLOOR, version, id).softly_deleted()
}

/// Clients take ids and versions for signed numbers.
pub fn id_after(highest: u32, distance: u32) -> Result<u32> {
    let id = highest.checked_add(distance).filter(|id| i32::try_from(*id).is_ok());
    id.ok_or_else(|| Code::NotPermitted.refusal("the ids or the versions are used up"))
}
