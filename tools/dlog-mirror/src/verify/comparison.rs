//! [`Comparison`]: decides which differences between two logs count. Each side compacts at its own
//! time, so one may lack a tombstone, or a record whose key comes again.

use crate::reader::Digest;
use std::collections::HashMap;

/// The most differences that are listed for a partition.
const LISTED_MAX: usize = 10;

/// An offset, and what is wrong with the copy's record there.
type Difference = (u64, &'static str);

#[derive(Default)]
pub struct Comparison {
    compacts: bool,
    /// The offset after the last record that was taken.
    pub next: u64,
    /// Records from here on only replace earlier ones.
    end: Option<u64>,
    /// The end is no later than this.
    limit: Option<u64>,
    /// The records that both sides have.
    pub records: u64,
    differences: Vec<Difference>,
    /// By the hash of their key: those that a later record would explain.
    doubts: HashMap<u64, Difference>,
}

impl Comparison {
    pub fn new(compacts: bool, limit: Option<u64>) -> Comparison {
        Comparison { compacts, limit, ..Comparison::default() }
    }

    /// Fixes the end the first time, and returns it.
    pub fn end_at(&mut self, end: u64) -> u64 {
        *self.end.get_or_insert(end.min(self.limit.unwrap_or(u64::MAX)))
    }

    /// Takes what the two sides have at the next offset.
    pub fn take(&mut self, source: Option<Digest>, copy: Option<Digest>) {
        for key in [source, copy].iter().flatten().filter_map(|digest| digest.key) {
            self.doubts.remove(&key);
        }
        let Some(either) = source.or(copy) else { return };
        self.next = either.offset + 1;
        if self.end.is_some_and(|end| either.offset >= end) {
            return;
        }
        let is_on_both = source.is_some() && copy.is_some();
        self.records += u64::from(is_on_both);
        let why = match (source, copy) {
            _ if source == copy => return,
            (_, None) => "missing",
            (None, _) => "extra",
            _ => "changed",
        };
        let key_in_doubt = if self.compacts && !is_on_both { either.key } else { None };
        match key_in_doubt {
            Some(_) if either.is_tombstone => {}
            Some(key) => _ = self.doubts.insert(key, (either.offset, why)),
            None if self.differences.len() < LISTED_MAX => {
                self.differences.push((either.offset, why))
            }
            None => {}
        }
    }

    pub fn has_doubts(&self) -> bool {
        !self.doubts.is_empty()
    }

    /// The first differences.
    pub fn finish(mut self) -> Vec<Difference> {
        self.differences.extend(self.doubts.into_values());
        self.differences.sort_unstable();
        self.differences.truncate(LISTED_MAX);
        self.differences
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A letter is a record with that key, a capital its tombstone, and a dot a gap.
    fn differences(compacts: bool, source: &str, copy: &str) -> Vec<Difference> {
        let mut comparison = Comparison {
            end: Some(source.len().min(copy.len()) as u64),
            ..Comparison::new(compacts, None)
        };
        let at = |log: &str, offset: u64| {
            let letter =
                log.as_bytes().get(offset as usize).copied().filter(|letter| *letter != b'.')?;
            let (key, is_tombstone) =
                (Some(letter.to_ascii_lowercase().into()), letter.is_ascii_uppercase());
            Some(Digest { offset, content: letter.into(), key, is_tombstone })
        };
        (0..20).for_each(|offset| comparison.take(at(source, offset), at(copy, offset)));
        comparison.finish()
    }

    #[test]
    fn compaction_explains_only_tombstones_and_replaced_records() {
        assert_eq!(
            differences(false, "ab.dab", ".bcxa"),
            [(0, "missing"), (2, "extra"), (3, "changed")]
        );
        assert_eq!(differences(true, "a...ac", ".bBca"), []);
        assert_eq!(
            differences(true, "..b", "a.b"),
            [(0, "extra")],
            "its tombstone has expired uncopied"
        );
        assert_eq!(differences(true, "aa", "Aa"), [(0, "changed")]);
        assert_eq!(differences(true, "abcdefghijkl", "............").len(), LISTED_MAX);
    }
}
