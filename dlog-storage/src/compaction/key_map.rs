//! [`KeyMap`]: the newest record of each key, in a fixed amount of memory.

use sha2::{Digest, Sha256};

/// A slot has 40 bits for the number of a record.
pub(super) const NUMBERS_MAX: u64 = (1 << 40) - 1;

/// 128 bits of a key's salted SHA-256. Among a billion keys, two are equal with a probability of
/// 10^-21.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct KeyHash {
    /// Decides in which round the key is mapped.
    pub high: u64,
    low: u64,
}

impl KeyHash {
    /// The salt keeps a producer from choosing keys that all land in one place.
    pub fn salted(salt: u64, key: &[u8]) -> KeyHash {
        let digest = Sha256::new().chain_update(salt.to_le_bytes()).chain_update(key).finalize();
        let word =
            |at: usize| u64::from_le_bytes(digest[at..at + 8].try_into().expect("eight bytes"));
        KeyHash { high: word(0), low: word(8) }
    }
}

/// A record in the map.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Newest {
    /// Its number in the pass; below [`NUMBERS_MAX`].
    pub number: u64,
    /// Its share of its batch's size; below 2^24, like a batch's.
    pub bytes: u32,
}

/// The map has no room for another key.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Full;

/// A hash table with linear probing. A slot is the hash and the record; 0 there marks it as free.
pub(super) struct KeyMap {
    slots: Vec<[u64; 3]>,
    len: usize,
}

impl KeyMap {
    /// A map of at most `bytes_max` bytes, or less if that is enough for `keys`.
    pub fn new(keys: u64, bytes_max: usize) -> KeyMap {
        let slots = (bytes_max / size_of::<[u64; 3]>()).min(keys.saturating_mul(2) as usize).max(8);
        KeyMap { slots: vec![[0; 3]; slots], len: 0 }
    }

    /// The number of keys, as a share of the most that fit.
    pub fn load(&self) -> f64 {
        self.len as f64 / self.capacity() as f64
    }

    /// Searches get long in a fuller table.
    fn capacity(&self) -> usize {
        self.slots.len() / 8 * 7
    }

    pub fn clear(&mut self) {
        self.slots.fill([0; 3]);
        self.len = 0;
    }

    pub fn contains(&self, key: KeyHash) -> bool {
        self.slots[self.find(key)][2] != 0
    }

    /// Notes a later record of a key. Returns the one that it replaces.
    pub fn insert(&mut self, key: KeyHash, record: Newest) -> Result<Option<Newest>, Full> {
        let at = self.find(key);
        let before = self.slots[at][2].checked_sub(1);
        if before.is_none() {
            if self.len == self.capacity() {
                return Err(Full);
            }
            self.len += 1;
        }
        self.slots[at] = [key.high, key.low, (record.number << 24 | u64::from(record.bytes)) + 1];
        Ok(before.map(|packed| Newest { number: packed >> 24, bytes: packed as u32 & 0xff_ffff }))
    }

    /// The key's slot, or the free one that it would get.
    fn find(&self, key: KeyHash) -> usize {
        let mut at = (key.low % self.slots.len() as u64) as usize;
        while self.slots[at][2] != 0 && self.slots[at][..2] != [key.high, key.low] {
            at = if at + 1 == self.slots.len() { 0 } else { at + 1 };
        }
        at
    }
}
