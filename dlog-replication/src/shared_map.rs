//! [`SharedMap`]: a sorted map whose copies share their entries.
//!
//! A node copies the catalogue for each batch of commands and for each dry run. With this map that
//! costs nothing, and a change then copies only the entries near its own.

use core::borrow::Borrow;
use core::ops::RangeBounds;
use immutable_chunkmap::map::Map;

/// The most entries that a change copies. Fewer would make reading slower.
const CHUNK_ENTRIES: usize = 32;

/// Its methods are those of a `BTreeMap`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SharedMap<K: Ord + Clone, V: Clone>(Map<K, V, CHUNK_ENTRIES>);

impl<K: Ord + Clone, V: Clone> SharedMap<K, V> {
    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        self.0.get(key)
    }

    pub fn get_key_value<Q: Ord + ?Sized>(&self, key: &Q) -> Option<(&K, &V)>
    where
        K: Borrow<Q>,
    {
        self.0.get_full(key)
    }

    pub fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.get(key).is_some()
    }

    pub fn iter(&self) -> impl ExactSizeIterator<Item = (&K, &V)> {
        Counted { left: self.len(), items: self.0.into_iter() }
    }

    pub fn range<'a>(
        &'a self,
        keys: impl RangeBounds<K> + 'a,
    ) -> impl DoubleEndedIterator<Item = (&'a K, &'a V)> {
        self.0.range(keys)
    }

    pub fn keys(&self) -> impl ExactSizeIterator<Item = &K> {
        self.iter().map(|(key, _)| key)
    }

    pub fn values(&self) -> impl ExactSizeIterator<Item = &V> {
        self.iter().map(|(_, value)| value)
    }

    /// The keys whose entries differ between the two maps. A shared entry takes one comparison of
    /// addresses.
    pub(crate) fn differing<'a>(&'a self, other: &'a Self) -> Vec<&'a K>
    where
        V: PartialEq,
    {
        let mut keys = Vec::new();
        let mut others = other.0.into_iter().peekable();
        for (key, value) in &self.0 {
            if others.next_if(|(_, theirs)| core::ptr::eq(value, *theirs)).is_some() {
                continue;
            }
            while let Some((missing, _)) = others.next_if(|(theirs, _)| *theirs < key) {
                keys.push(missing);
            }
            let same_key = others.next_if(|(theirs, _)| *theirs == key);
            keys.extend(same_key.is_none_or(|(_, theirs)| theirs != value).then_some(key));
        }
        keys.extend(others.map(|(key, _)| key));
        keys
    }

    pub(crate) fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        self.0.get_mut_cow(key)
    }

    pub(crate) fn get_or_default(&mut self, key: K) -> &mut V
    where
        V: Default,
    {
        self.0.get_or_default_cow(key)
    }

    pub(crate) fn insert(&mut self, key: K, value: V) -> Option<V> {
        self.0.insert_cow(key, value)
    }

    pub(crate) fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        self.0.remove_cow(key)
    }

    pub(crate) fn pop_first(&mut self) -> Option<(K, V)> {
        let key = self.keys().next()?.clone();
        self.remove(&key).map(|value| (key, value))
    }

    /// Removes the entries that `is_meant`, and returns their keys.
    pub(crate) fn remove_all(&mut self, is_meant: impl Fn(&K, &V) -> bool) -> Vec<K> {
        let meant = self.iter().filter(|(key, value)| is_meant(key, value));
        let keys = Vec::from_iter(meant.map(|(key, _)| key.clone()));
        keys.iter().for_each(|key| _ = self.remove(key));
        keys
    }
}

impl<K: Ord + Clone, V: Clone> Default for SharedMap<K, V> {
    fn default() -> Self {
        SharedMap(Map::new())
    }
}

impl<K: Ord + Clone, V: Clone> FromIterator<(K, V)> for SharedMap<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Self {
        SharedMap(entries.into_iter().collect())
    }
}

/// The library's iterator doesn't know its length.
struct Counted<I> {
    items: I,
    left: usize,
}

impl<I: Iterator> Iterator for Counted<I> {
    type Item = I::Item;

    fn next(&mut self) -> Option<I::Item> {
        self.left = self.left.saturating_sub(1);
        self.items.next()
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.left, Some(self.left))
    }
}

impl<I: Iterator> ExactSizeIterator for Counted<I> {}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeMap;
    use std::rc::Rc;

    #[test]
    fn a_change_of_a_copy_copies_few_entries() {
        let value = Rc::new(());
        let mut map = SharedMap::default();
        (0..10_000).for_each(|key| _ = map.insert(2 * key, Rc::clone(&value)));
        let mut copy = map.clone();
        copy.insert(5_001, Rc::clone(&value));
        copy.remove(&12_000);
        let copied = Rc::strong_count(&value) - 1 - map.len();
        assert!(copied <= 4 * CHUNK_ENTRIES, "{copied} entries are copied");
    }

    proptest! {
        #[test]
        fn it_is_a_sorted_map_whose_copies_stay_as_they_were(
            changes in prop::collection::vec((0..300_u16, 0..5_u8), 0..1_500),
        ) {
            let mut map = SharedMap::<u16, u8>::default();
            let mut model = BTreeMap::new();
            let mut copies = Vec::new();
            for (key, kind) in changes {
                match kind {
                    0 => assert_eq!(map.remove(&key), model.remove(&key)),
                    1 if key % 8 == 0 => assert_eq!(map.pop_first(), model.pop_first()),
                    1 => copies.push((map.clone(), model.clone(), key)),
                    2 => {
                        *map.get_or_default(key) ^= 1;
                        *model.entry(key).or_default() ^= 1;
                    }
                    _ => assert_eq!(map.insert(key, kind), model.insert(key, kind)),
                }
            }
            for (copy, earlier, _) in copies.iter().step_by(16) {
                let differing = (0..300).filter(|key| model.get(key) != earlier.get(key));
                assert!(map.differing(copy).into_iter().copied().eq(differing));
            }
            for (map, model, key) in copies.into_iter().step_by(16).chain([(map, model, 9)]) {
                assert!(map.iter().eq(&model) && map.iter().len() == model.len());
                assert!(map.range(key..key + 50).eq(model.range(key..key + 50)));
                assert_eq!(map.range(..=key).next_back(), model.range(..=key).next_back());
                assert_eq!(map, model.into_iter().collect());
            }
        }
    }
}
