//! [`Cache`]: what was fetched from the store, in bounded memory.
//!
//! An entry is protected for a while, and only then gives way to another. So when there are too
//! many readers, they take turns instead of evicting what the others haven't read yet.

use super::flight::Flight;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;
use tokio::time::Instant;

/// How long an entry is protected that nobody has read yet.
const UNREAD_KEPT: Duration = Duration::from_secs(10);
/// How often the first in the queue looks for room.
const ROOM_CHECK_EVERY: Duration = Duration::from_millis(5);
/// The longest wait for room.
const ROOM_TIMEOUT: Duration = Duration::from_secs(60);

/// The cache had no room for a minute.
#[derive(Debug)]
pub struct NoRoom;

pub struct Cache<K, V> {
    capacity: u64,
    state: Mutex<CacheEntries<K, V>>,
    /// Held by the first of those that wait for room.
    turn: tokio::sync::Mutex<()>,
}

/// Invariants: `taken` is the sum of the entries' `bytes`, and `expected` that of their `expected`;
/// `by_expiry` has exactly the entries with an expiry.
struct CacheEntries<K, V> {
    entries: BTreeMap<K, Entry<V>>,
    by_expiry: BTreeSet<(Instant, K)>,
    taken: u64,
    expected: u64,
}

struct Entry<V> {
    flight: Flight<V>,
    bytes: u64,
    /// The size that it will have, while it is being fetched.
    expected: u64,
    /// The end of its protection; `None` while it is being fetched.
    expiry: Option<Instant>,
}

impl<K: Ord + Copy, V: Clone> Cache<K, V> {
    pub fn new(capacity: u64) -> Cache<K, V> {
        let state = CacheEntries {
            entries: BTreeMap::new(),
            by_expiry: BTreeSet::new(),
            taken: 0,
            expected: 0,
        };
        Cache { capacity, state: Mutex::new(state), turn: tokio::sync::Mutex::new(()) }
    }

    fn state(&self) -> MutexGuard<'_, CacheEntries<K, V>> {
        self.state.lock().expect("no holder panics")
    }

    pub fn get(&self, key: &K) -> Option<Flight<V>> {
        self.state().entries.get(key).map(|entry| entry.flight.clone())
    }

    /// The entry of a key. If there is none, `start` begins a fetch of about `bytes`. That calls
    /// [`Cache::take_room`], and in the end [`Cache::finish`] or [`Cache::remove`].
    pub fn get_or_start(&self, key: K, bytes: u64, start: impl FnOnce() -> Flight<V>) -> Flight<V> {
        let state = &mut *self.state();
        let entry = state.entries.entry(key).or_insert_with(|| {
            state.expected += bytes;
            Entry { flight: start(), bytes: 0, expected: bytes, expiry: None }
        });
        entry.flight.clone()
    }

    /// How much may be fetched ahead. Half of the cache stays for what readers wait for.
    pub fn spare_bytes(&self) -> u64 {
        let state = self.state();
        let now = Instant::now();
        let protected = state.by_expiry.iter().rev().take_while(|(expiry, _)| *expiry > now);
        let protected: u64 = protected.map(|(_, key)| state.entries[key].bytes).sum();
        (self.capacity / 2).saturating_sub(protected + state.expected)
    }

    /// Waits until an entry that is being fetched may have this size.
    pub async fn take_room(&self, key: &K, bytes: u64) -> Result<(), NoRoom> {
        let wait = async {
            let _turn = self.turn.lock().await;
            while !self.state().resize(key, bytes, self.capacity) {
                tokio::time::sleep(ROOM_CHECK_EVERY).await;
            }
        };
        tokio::time::timeout(ROOM_TIMEOUT, wait).await.map_err(|_| NoRoom)
    }

    /// Ends the fetch of an entry.
    pub fn finish(&self, key: &K) {
        let state = &mut *self.state();
        if let Some(entry) = state.entries.get_mut(key) {
            state.expected -= std::mem::take(&mut entry.expected);
            state.expire(key, Instant::now() + UNREAD_KEPT);
        }
    }

    /// Protects a fetched entry for so long from now, and no longer.
    pub fn keep(&self, key: &K, time: Duration) {
        let mut state = self.state();
        if state.entries.get(key).is_some_and(|entry| entry.expiry.is_some()) {
            state.expire(key, Instant::now() + time);
        }
    }

    pub fn remove(&self, key: &K) {
        self.state().remove(key);
    }
}

impl<K: Ord + Copy, V> CacheEntries<K, V> {
    fn expire(&mut self, key: &K, at: Instant) {
        if let Some(before) = self.entries.get_mut(key).and_then(|entry| entry.expiry.replace(at)) {
            self.by_expiry.remove(&(before, *key));
        }
        self.by_expiry.insert((at, *key));
    }

    fn remove(&mut self, key: &K) {
        let Some(entry) = self.entries.remove(key) else { return };
        (self.taken, self.expected) = (self.taken - entry.bytes, self.expected - entry.expected);
        if let Some(expiry) = entry.expiry {
            self.by_expiry.remove(&(expiry, *key));
        }
    }

    /// Evicts as much as that needs. Returns `false` if the rest is protected.
    fn resize(&mut self, key: &K, bytes: u64, capacity: u64) -> bool {
        let had = self.entries[key].bytes;
        let now = Instant::now();
        while self.taken - had + bytes > capacity {
            let Some(&(_, oldest)) = self.by_expiry.first().filter(|(expiry, _)| *expiry <= now)
            else {
                return false;
            };
            self.remove(&oldest);
        }
        self.taken = self.taken - had + bytes;
        self.entries.get_mut(key).expect("it has no expiry yet").bytes = bytes;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn begin(cache: &Cache<u8, ()>, key: u8) {
        cache.get_or_start(key, 30, || Flight::of(async {}).0);
    }

    fn fits(cache: &Cache<u8, ()>, key: u8) -> bool {
        cache.state().resize(&key, 30, cache.capacity)
    }

    #[test]
    fn only_what_was_read_gives_way() {
        let cache = Cache::new(100);
        (1..=5).for_each(|key| begin(&cache, key));
        assert!((1..=3).all(|key| fits(&cache, key)) && !fits(&cache, 4));
        (1..=2).for_each(|key| cache.finish(&key));
        cache.keep(&3, Duration::ZERO);
        assert!(!fits(&cache, 4), "two are unread, and one is being fetched");
        cache.keep(&2, Duration::ZERO);
        assert!(fits(&cache, 4) && cache.get(&1).is_some() && cache.get(&2).is_none());
        cache.remove(&3);
        assert!(fits(&cache, 5));
        assert_eq!(cache.state().taken, 90);
    }

    #[test]
    fn reading_ahead_gets_half_of_the_cache() {
        let cache = Cache::new(100);
        begin(&cache, 1);
        cache.get_or_start(1, 30, || panic!("it is fetched once"));
        assert_eq!(cache.spare_bytes(), 20);
        assert!(fits(&cache, 1));
        cache.finish(&1);
        assert_eq!(cache.spare_bytes(), 20);
        cache.keep(&1, Duration::ZERO);
        assert_eq!(cache.spare_bytes(), 50);
    }
}
