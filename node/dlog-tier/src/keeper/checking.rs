//! Reads objects before the keeper relies on them or deletes them. A listing shows only that a name
//! exists: the object may be cut short, be left from a failed upload, or belong to another topic.

use super::uploading::{ROUND_BYTES, ROUND_OBJECTS};
use super::{Failure, Work};
use crate::format::{Summary, read_whole};
use crate::object::{Object, ObjectName};
use crate::store::{Store, StoreError, keys};
use dlog_core::MonotonicTime;
use dlog_core::mutants::{self, Mutant};
use dlog_core::tier::Point;
use dlog_storage::Disk;
use std::collections::BTreeMap;
use std::time::Duration;

/// For so long, an object that was read whole needn't be read again before its records are dropped.
pub(super) const CHECK_HOLDS: Duration = Duration::from_secs(600);

/// The objects that this keeper has found intact lately, each with its size and the time.
#[derive(Debug, Default)]
pub(super) struct Checked(BTreeMap<ObjectName, (u64, MonotonicTime)>);

impl Checked {
    pub(super) fn forget_old(&mut self, now: MonotonicTime) {
        self.0.retain(|_, (_, at)| now.since(*at) < CHECK_HOLDS);
    }

    fn has(&self, object: &Object) -> bool {
        self.0.get(&object.name).is_some_and(|(bytes, _)| *bytes == object.bytes)
    }
}

/// Why an object is of no use, although the store works.
#[derive(Debug, thiserror::Error)]
pub(super) enum Flaw {
    #[error("is missing")]
    Missing,
    #[error("is refused: {0}")]
    Refused(String),
    #[error("is damaged: {0}")]
    Damaged(String),
}

impl<S: Store, D: Disk> Work<'_, S, D> {
    pub(super) fn key(&self, name: &ObjectName) -> String {
        keys::object(self.settings.origin.log, name)
    }

    pub(super) fn note_intact(&mut self, object: &Object) {
        self.keeper.checked.0.insert(object.name, (object.bytes, self.leader.now));
        self.keeper.unconfirmed.take_if(|(unconfirmed, _)| unconfirmed.name == object.name);
    }

    /// Checks the objects between the floor and `wanted`, and returns how far the floor may move.
    /// One with a flaw leaves the chain, so that the next round uploads its frames again.
    pub(super) fn check_through(&mut self, wanted: Point) -> Point {
        let chain = self.chain();
        let mut allowed = wanted;
        let mut bytes = 0;
        let passed = chain.objects_from(self.state.floor.next_offset).iter();
        let passed = passed.take_while(|object| object.name.before.index < wanted.index);
        let is_known = |object: &&Object| {
            self.keeper.checked.has(object) || mutants::is(Mutant::FloorTrustsNames)
        };
        for (count, object) in
            Vec::from_iter(passed.filter(|object| !is_known(object))).into_iter().enumerate()
        {
            if count == ROUND_OBJECTS || bytes >= ROUND_BYTES {
                self.round.has_more = true;
                return allowed.min(object.name.before);
            }
            bytes += object.bytes;
            match self.flaw_of(object) {
                Ok(None) => self.note_intact(object),
                Ok(Some(flaw)) => {
                    self.keeper.listing.exclude(object.name);
                    self.round.failure.get_or_insert(Failure::Object(format!(
                        "{} {flaw}",
                        self.key(&object.name)
                    )));
                    allowed = allowed.min(object.name.before);
                }
                Err(error) => {
                    self.round.failure.get_or_insert(error.into());
                    return allowed.min(object.name.before);
                }
            }
        }
        allowed
    }

    /// Reads a whole object. Bytes may change on their way, so damage must show twice.
    pub(super) fn flaw_of(&self, object: &Object) -> Result<Option<Flaw>, StoreError> {
        let mut first = None;
        for _ in 0..2 {
            let bytes = match self.store.get(&self.key(&object.name), Some(0..object.bytes)) {
                // A missing mount and wrong credentials give the same answers.
                Err(StoreError::NotFound(_)) => {
                    return self.store.verify().map(|()| Some(Flaw::Missing));
                }
                Err(StoreError::Refused(why)) => {
                    return self.store.verify().map(|()| Some(Flaw::Refused(why)));
                }
                result => result?,
            };
            let why = match read_whole(&bytes, object) {
                Ok((summary, _)) if summary.origin.is_same_partition(&self.settings.origin) => {
                    return Ok(None);
                }
                Ok(_) => "it belongs to another topic".to_owned(),
                Err(error) => error.to_string(),
            };
            let crc = crc32c::crc32c(&bytes);
            if first.replace(crc) == Some(crc) {
                return Ok(Some(Flaw::Damaged(why)));
            }
        }
        let key = self.key(&object.name);
        Err(StoreError::Failed(format!(
            "the store returns other bytes for {key} each time; check the way to it"
        )))
    }

    /// Whether an object's summary is intact, and names another topic.
    pub(super) fn is_foreign(&self, object: &Object) -> Result<bool, StoreError> {
        let get = |end| self.store.get(&self.key(&object.name), Some(0..end));
        let mut bytes = match get(Summary::USUAL_BYTES) {
            Err(StoreError::NotFound(_) | StoreError::Refused(_)) => return Ok(false),
            result => result?,
        };
        if let Some(end) = Summary::end(&bytes).ok().filter(|end| *end > Summary::USUAL_BYTES) {
            bytes = get(end)?;
        }
        Ok(Summary::decode(&bytes, object)
            .is_ok_and(|summary| !summary.origin.is_same_partition(&self.settings.origin)))
    }
}
