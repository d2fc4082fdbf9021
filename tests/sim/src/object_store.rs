//! [`SimStore`]: an object store that refuses requests, loses answers, changes bytes, and
//! truncates objects.

use crate::options::StoreFaults;
use bytes::Bytes;
use dlog_core::{LogId, TimestampMs};
use dlog_tier::{Listed, Object, Store, StoreError, keys, read_whole};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Range;

/// How long after its request a put may still happen, in milliseconds.
const LATE_MS_MAX: i64 = 1_500;

/// An object with its bytes.
#[derive(Clone, Debug)]
pub struct Stored {
    /// As a listing shows it. It is there from its modification time on.
    pub object: Object,
    pub bytes: Bytes,
    /// Whether these are the bytes that were put.
    pub is_intact: bool,
    /// Whether reads of this key are refused while faults come.
    is_refused: bool,
}

/// What the store has done since it was last asked.
#[derive(Debug, Default)]
pub struct Activity {
    /// The puts that have happened, or will.
    pub puts: Vec<Stored>,
    pub deletions: u64,
    pub faults: u64,
}

/// The store of a cluster.
pub struct SimStore(RefCell<Contents>);

struct Contents {
    objects: BTreeMap<String, Stored>,
    activity: Activity,
    now: TimestampMs,
    faults: StoreFaults,
    random: fastrand::Rng,
}

impl SimStore {
    pub fn new(random: fastrand::Rng) -> SimStore {
        let (objects, activity, faults) = Default::default();
        SimStore(RefCell::new(Contents {
            objects,
            activity,
            now: TimestampMs::NONE,
            faults,
            random,
        }))
    }

    /// Sets the time, and what goes wrong from now on.
    pub fn advance(&mut self, now: TimestampMs, faults: StoreFaults) {
        let state = self.0.get_mut();
        (state.now, state.faults) = (now, faults);
    }

    pub fn take_activity(&mut self) -> Activity {
        std::mem::take(&mut self.0.get_mut().activity)
    }

    /// The objects of a log, seen without faults.
    pub fn objects(&self, log: LogId) -> Vec<Stored> {
        self.0.borrow().folder(&keys::log(log)).map(|(_, stored)| stored.clone()).collect()
    }

    /// An object is gone, though nobody has deleted it.
    pub fn lose(&mut self, log: LogId, object: &Object) {
        self.0.get_mut().objects.remove(&keys::object(log, &object.name));
    }

    /// An object keeps only its first bytes.
    pub fn cut(&mut self, log: LogId, object: &Object, bytes: u64) {
        let stored = self
            .0
            .get_mut()
            .objects
            .get_mut(&keys::object(log, &object.name))
            .expect("it is listed");
        stored.bytes.truncate(bytes as usize);
        (stored.object.bytes, stored.is_intact) = (bytes, false);
    }
}

impl Contents {
    /// The objects in a folder, with their names.
    fn folder<'a>(&'a self, folder: &'a str) -> impl Iterator<Item = (&'a str, &'a Stored)> {
        let named = self.objects.iter().filter(|(_, stored)| stored.object.modified <= self.now);
        named.filter_map(move |(key, stored)| {
            Some((key.strip_prefix(folder)?.strip_prefix('/')?, stored))
        })
    }

    fn goes_wrong(&mut self, per_mille: u32) -> bool {
        let is_wrong = self.random.u32(0..1000) < per_mille;
        self.activity.faults += u64::from(is_wrong);
        is_wrong
    }

    /// A request or an answer travels.
    fn deliver(&mut self) -> Result<(), StoreError> {
        match self.goes_wrong(self.faults.failed_per_mille) {
            true => Err(StoreError::Failed("the store doesn't answer".to_owned())),
            false => Ok(()),
        }
    }

    /// Bytes travel.
    fn transfer(&mut self, bytes: &Bytes) -> Bytes {
        if bytes.is_empty() || !self.goes_wrong(self.faults.changed_per_mille) {
            return bytes.clone();
        }
        let mut changed = bytes.to_vec();
        changed[self.random.usize(0..bytes.len())] ^= 1 << self.random.u8(0..8);
        changed.into()
    }
}

impl Store for SimStore {
    fn put(&self, key: &str, sent: Bytes) -> Result<(), StoreError> {
        let state = &mut *self.0.borrow_mut();
        state.deliver()?;
        let (bytes, answer) = (state.transfer(&sent), state.deliver());
        let late_ms = if answer.is_err() && state.random.bool() {
            state.random.i64(0..LATE_MS_MAX)
        } else {
            0
        };
        let name = key.rsplit('/').next().unwrap_or(key).to_owned();
        let listed = Listed {
            name,
            bytes: bytes.len() as u64,
            modified: TimestampMs(state.now.0 + late_ms),
        };
        let object = Object::of(&listed).expect("leaders put only objects");
        let is_refused = state.goes_wrong(state.faults.refused_per_mille);
        let stored = Stored { object, is_intact: bytes == sent, bytes, is_refused };
        state.activity.puts.push(stored.clone());
        assert!(state.objects.insert(key.to_owned(), stored).is_none(), "{key} is written twice");
        answer
    }

    fn get(&self, key: &str, range: Option<Range<u64>>) -> Result<Bytes, StoreError> {
        let state = &mut *self.0.borrow_mut();
        state.deliver()?;
        let stored = state.objects.get(key).filter(|stored| stored.object.modified <= state.now);
        let stored = stored.ok_or_else(|| StoreError::NotFound(key.to_owned()))?.clone();
        if stored.is_refused && state.faults.refused_per_mille > 0 {
            return Err(StoreError::Refused(key.to_owned()));
        }
        let length = stored.bytes.len() as u64;
        let Range { start, end } = range.unwrap_or(0..length);
        let wanted = stored.bytes.slice(start.min(length) as usize..end.min(length) as usize);
        let bytes = state.transfer(&wanted);
        // No reader could notice a second change that undoes the first.
        let is_undone = !stored.is_intact && read_whole(&bytes, &stored.object).is_ok();
        Ok(if is_undone { wanted } else { bytes })
    }

    fn list(&self, folder: &str, after: &str) -> Result<Vec<Listed>, StoreError> {
        let state = &mut *self.0.borrow_mut();
        state.deliver()?;
        let listed = |(name, Stored { object, .. }): (&str, &Stored)| Listed {
            name: name.to_owned(),
            bytes: object.bytes,
            modified: object.modified,
        };
        let mut all: Vec<Listed> =
            state.folder(folder).filter(|(name, _)| *name > after).map(listed).collect();
        state.random.shuffle(&mut all);
        Ok(all)
    }

    fn delete(&self, key: &str) -> Result<(), StoreError> {
        let state = &mut *self.0.borrow_mut();
        state.deliver()?;
        if state.objects.get(key).is_some_and(|stored| stored.object.modified <= state.now) {
            state.objects.remove(key);
            state.activity.deletions += 1;
        }
        state.deliver()
    }

    fn verify(&self) -> Result<(), StoreError> {
        self.0.borrow_mut().deliver()
    }
}
