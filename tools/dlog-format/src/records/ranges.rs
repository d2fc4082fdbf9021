//! Lines by their numbers: what `--lines` asks for, and what a report says is missing. Kept as
//! ranges, not line by line.

use serde::{Serialize, Serializer};
use std::collections::BTreeMap;
use std::fmt;

/// The end of a range that goes on to the end of the input.
const OPEN: u64 = u64::MAX;

/// Numbers of lines, from 1.
///
/// Invariant: the ranges (first to last, both included) neither overlap nor touch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Ranges {
    by_first: BTreeMap<u64, u64>,
}

impl Ranges {
    /// Every line from `first` on.
    pub fn all_from(first: u64) -> Ranges {
        Ranges { by_first: BTreeMap::from([(first, OPEN)]) }
    }

    /// `1000-1999,2500`, `7-` (to the end), or `@FILE`: the same in a file.
    ///
    /// # Errors
    /// What is wrong with it.
    pub fn parse(text: &str) -> Result<Ranges, String> {
        if let Some(path) = text.strip_prefix('@') {
            let read = std::fs::File::open(path)
                .and_then(dlog_protocol::files::read_list_to_string)
                .map_err(|error| format!("can't read {path}: {error}"))?;
            return Ranges::parse(read.trim());
        }
        let mut ranges = Ranges::default();
        for part in text.split(',') {
            let bad = || {
                format!(
                    "{part:?} is not a range of lines: write 1000-1999,2500, or 7- for all from \
                     line 7 on"
                )
            };
            let (first, last) = part.split_once('-').unwrap_or((part, part));
            let number = |text: &str| text.trim().parse::<u64>().map_err(|_| bad());
            let first = number(first)?;
            let last = if last.trim().is_empty() { OPEN } else { number(last)? };
            if first == 0 || last < first {
                return Err(bad());
            }
            ranges.add(first, last);
        }
        Ok(ranges)
    }

    /// Adds the lines from `first` to `last`.
    pub fn add(&mut self, mut first: u64, mut last: u64) {
        // The ranges that overlap or touch, from the last one back.
        while let Some((&from, &to)) = self.by_first.range(..=last.saturating_add(1)).next_back()
            && to.saturating_add(1) >= first
        {
            self.by_first.remove(&from);
            (first, last) = (first.min(from), last.max(to));
        }
        self.by_first.insert(first, last);
    }

    /// Adds those of `others` from `first` to `last`.
    pub fn add_part(&mut self, others: &Ranges, first: u64, last: u64) {
        for (&from, &to) in &others.by_first {
            let from = from.max(first);
            let to = to.min(last);
            if from <= to {
                self.add(from, to);
            }
        }
    }

    pub fn contains(&self, line: u64) -> bool {
        self.by_first.range(..=line).next_back().is_some_and(|(_, last)| *last >= line)
    }

    /// The last line; `None` if there is none, or if they go on to the end of the input.
    pub fn last(&self) -> Option<u64> {
        self.by_first.last_key_value().map(|(_, last)| *last).filter(|last| *last != OPEN)
    }

    pub fn is_empty(&self) -> bool {
        self.by_first.is_empty()
    }
}

impl fmt::Display for Ranges {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (number, (first, last)) in self.by_first.iter().enumerate() {
            let comma = if number > 0 { "," } else { "" };
            match last {
                _ if first == last => write!(f, "{comma}{first}")?,
                &OPEN => write!(f, "{comma}{first}-")?,
                last => write!(f, "{comma}{first}-{last}")?,
            }
        }
        Ok(())
    }
}

/// `[[from,to],…]`; `to` is null where the range goes on to the end of an input that was not read
/// to its end.
impl Serialize for Ranges {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let to = |last: u64| (last != OPEN).then_some(last);
        serializer.collect_seq(self.by_first.iter().map(|(first, last)| (*first, to(*last))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeSet;

    #[test]
    fn written_and_read() {
        for text in ["1000-1999,2500", "7-", "1", "1-2,4-"] {
            assert_eq!(Ranges::parse(text).expect(text).to_string(), text);
        }
        assert_eq!(Ranges::parse("5,1-3,4").expect("good").to_string(), "1-5");
        assert_eq!(Ranges::parse("9-,2-10").expect("good").to_string(), "2-");
        for bad in ["", "0", "3-1", "a", "1,,2", "-5", "1..5", "@no/such/file"] {
            assert!(Ranges::parse(bad).is_err(), "{bad}");
        }
        let json = serde_json::to_string(&Ranges::parse("3-4,9,12-").expect("good")).expect("JSON");
        assert_eq!(json, "[[3,4],[9,9],[12,null]]");
    }

    #[test]
    fn the_part_that_was_asked_for() {
        let asked = Ranges::parse("1-5,8,10-20").expect("good");
        let mut missing = Ranges::parse("2").expect("good");
        missing.add_part(&asked, 4, 12);
        assert_eq!(missing.to_string(), "2,4-5,8,10-12");
        missing.add_part(&asked, 15, 14);
        assert_eq!(missing.to_string(), "2,4-5,8,10-12", "none is behind the end");
        assert_eq!((asked.last(), Ranges::all_from(3).last()), (Some(20), None));
    }

    proptest! {
        #[test]
        fn as_a_set_of_numbers(parts in proptest::collection::vec((1u64..60, 0u64..6), 0..20)) {
            let (mut ranges, mut set) = (Ranges::default(), BTreeSet::new());
            for (first, more) in parts {
                ranges.add(first, first + more);
                set.extend(first..=first + more);
            }
            prop_assert!((0..80).all(|line| ranges.contains(line) == set.contains(&line)));
            let bounds: Vec<(u64, u64)> = ranges.by_first.clone().into_iter().collect();
            prop_assert!(bounds.windows(2).all(|pair| pair[0].1 + 1 < pair[1].0), "{bounds:?}");
        }
    }
}
