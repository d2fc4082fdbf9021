//! [`Chain`]: the objects that have a log's records. Each one begins where the one before it ends,
//! by index and CRC, so a missing object is noticed and a foreign one isn't taken.

use crate::object::{Object, ObjectName};
use crate::store::Listed;
use dlog_core::Offset;
use dlog_core::tier::Point;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

/// Records that no object has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Gap {
    /// The end of the object before; `None` if there is none.
    pub from: Option<Point>,
    pub to: Point,
    /// Never empty, and not below the log start.
    pub offsets: Range<Offset>,
}

/// The objects and gaps from the log start to the tiered end, both from old to new.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Chain {
    pub objects: Vec<Object>,
    pub gaps: Vec<Gap>,
}

impl Chain {
    /// Goes back from the tiered end. Of several objects with the right end it takes the one that
    /// leads furthest back, and then the longest. Below a gap it goes on with the object that ends
    /// highest.
    pub fn back_from(
        end: Point,
        log_start: Offset,
        objects: impl IntoIterator<Item = Object>,
    ) -> Chain {
        let mut left: Vec<Object> =
            objects.into_iter().filter(|object| object.offsets().end > log_start).collect();
        left.sort_by_key(|object| object.name.last);
        let mut reach = Reach::default();
        left.iter().for_each(|object| reach.add(object, log_start));
        left.sort_by_cached_key(|Object { name, .. }| {
            (name.last, Reverse((reach.from(name.before, log_start), name.before)))
        });
        let mut chain = Chain::default();
        let mut at = end;
        while at.next_offset > log_start {
            let next =
                std::iter::from_fn(|| left.pop()).find(|object| object.name.last.leads_to(at));
            let from = next.map(|object| object.name.last);
            let offsets = from.map_or(log_start, |from| from.next_offset)..at.next_offset;
            if !offsets.is_empty() {
                chain.gaps.push(Gap { from, to: at, offsets });
            }
            let Some(object) = next else { break };
            chain.objects.push(object);
            at = object.name.before;
        }
        chain.objects.reverse();
        chain.gaps.reverse();
        chain
    }

    /// The objects that end after an offset.
    pub fn objects_from(&self, offset: Offset) -> &[Object] {
        &self.objects[self.objects.partition_point(|object| object.offsets().end <= offset)..]
    }

    /// The object with this record.
    pub fn find(&self, offset: Offset) -> Option<&Object> {
        self.objects_from(offset).first().filter(|object| object.offsets().contains(&offset))
    }

    /// The first gap with an offset of the range.
    pub fn gap_in(&self, range: &Range<Offset>) -> Option<&Gap> {
        self.gaps.iter().find(|gap| gap.offsets.start < range.end && range.start < gap.offsets.end)
    }
}

/// For the end of each object, the lowest offset from which objects lead there without a gap.
#[derive(Default)]
struct Reach(BTreeMap<Point, Offset>);

impl Reach {
    /// Objects must come in the order of their ends.
    fn add(&mut self, object: &Object, log_start: Offset) {
        let offset = self.from(object.name.before, log_start);
        self.0
            .entry(object.name.last)
            .and_modify(|known| *known = offset.min(*known))
            .or_insert(offset);
    }

    fn from(&self, point: Point, log_start: Offset) -> Offset {
        // Frames without records may be missing between two objects.
        let near = self
            .0
            .range(..=point)
            .rev()
            .take_while(|(end, _)| end.next_offset == point.next_offset);
        let lowest = near.filter(|(end, _)| end.leads_to(point)).map(|(_, offset)| *offset).min();
        lowest.unwrap_or(point.next_offset).max(log_start)
    }
}

/// What a node knows of one log's folder.
#[derive(Debug, Default)]
pub struct Listing {
    objects: BTreeMap<ObjectName, Object>,
    /// Objects that may be damaged. No chain has them.
    excluded: BTreeSet<ObjectName>,
    /// Objects of another topic, which listings leave out.
    foreign: BTreeSet<ObjectName>,
    /// The last chain, with its tiered end and log start.
    chain: Option<((Point, Offset), Arc<Chain>)>,
}

impl Listing {
    /// Replaces the objects that end at `from` or later by those of a listing that began at
    /// [`ObjectName::before_those_ending_at`].
    pub fn update(&mut self, from: Offset, listed: &[Listed]) {
        self.objects.retain(|name, _| name.last.next_offset < from);
        let objects = listed
            .iter()
            .filter_map(Object::of)
            .filter(|object| !self.foreign.contains(&object.name));
        self.objects.extend(objects.map(|object| (object.name, object)));
        self.chain = None;
    }

    pub(crate) fn insert(&mut self, object: Object) {
        self.objects.insert(object.name, object);
        self.excluded.remove(&object.name);
        self.chain = None;
    }

    pub(crate) fn disown(&mut self, name: ObjectName) {
        self.remove(&name);
        self.foreign.insert(name);
    }

    pub(crate) fn remove(&mut self, name: &ObjectName) {
        self.objects.remove(name);
        self.excluded.remove(name);
        self.chain = None;
    }

    /// The object that ends lowest.
    pub(crate) fn oldest(&self) -> Option<&Object> {
        self.objects.values().next()
    }

    pub fn exclude(&mut self, name: ObjectName) {
        self.excluded.insert(name);
        self.chain = None;
    }

    /// Gives the excluded objects another chance.
    pub fn include_all(&mut self) {
        self.excluded.clear();
        self.chain = None;
    }

    pub fn chain(&mut self, end: Point, log_start: Offset) -> Arc<Chain> {
        self.chain.take_if(|(of, _)| *of != (end, log_start));
        let usable =
            self.objects.values().filter(|object| !self.excluded.contains(&object.name)).copied();
        let make = || ((end, log_start), Arc::new(Chain::back_from(end, log_start, usable)));
        Arc::clone(&self.chain.get_or_insert_with(make).1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{object, point};

    type Spans = Vec<(u64, u64)>;

    /// The offsets of the chain's objects and of its gaps.
    fn spans(end: u64, log_start: u64, objects: &[Object]) -> (Spans, Spans) {
        let chain = Chain::back_from(point(end), Offset(log_start), objects.to_vec());
        let span = |offsets: Range<Offset>| (offsets.start.0, offsets.end.0);
        let gaps = chain.gaps.iter().map(|gap| span(gap.offsets.clone()));
        (chain.objects.iter().map(|object| span(object.offsets())).collect(), gaps.collect())
    }

    #[test]
    fn leftovers_of_deposed_leaders_are_passed() {
        let objects =
            [object(0, 2), object(2, 3), object(2, 5), object(3, 5), object(5, 8), object(5, 9)];
        assert_eq!(spans(8, 0, &objects), (vec![(0, 20), (20, 50), (50, 80)], vec![]));
        assert_eq!(spans(8, 20, &objects).0, [(20, 50), (50, 80)]);
        assert_eq!(spans(8, 80, &objects), (vec![], vec![]));
    }

    #[test]
    fn a_longer_object_whose_predecessor_is_lost_makes_no_gap() {
        let objects = [object(0, 3), object(3, 6), object(2, 6)];
        assert_eq!(spans(6, 0, &objects), (vec![(0, 30), (30, 60)], vec![]));
        assert_eq!(spans(6, 25, &objects).0, [(20, 60)], "nothing before it is needed");
        let further_back =
            [object(0, 1), object(1, 4), object(4, 6), object(2, 3), object(3, 6), object(6, 7)];
        assert_eq!(spans(7, 0, &further_back).1, []);
    }

    #[test]
    fn missing_and_foreign_objects_leave_gaps() {
        let mut foreign = object(3, 5);
        foreign.name.last.crc += 1;
        let objects = [object(2, 3), foreign, object(5, 8)];
        assert_eq!(
            spans(9, 5, &objects),
            (vec![(20, 30), (50, 80)], vec![(5, 20), (30, 50), (80, 90)])
        );
        let chain = Chain::back_from(point(9), Offset(5), objects);
        assert_eq!((chain.find(Offset(29)), chain.find(Offset(30))), (Some(&objects[0]), None));
        assert_eq!(chain.gap_in(&(Offset(20)..Offset(30))), None);
        assert_eq!(chain.gap_in(&(Offset(20)..Offset(31))), chain.gaps.get(1));
    }

    #[test]
    fn an_excluded_object_gives_way_to_another() {
        let mut listing = Listing::default();
        [object(0, 2), object(2, 5), object(0, 5)]
            .into_iter()
            .for_each(|object| listing.insert(object));
        assert_eq!(listing.chain(point(5), Offset(0)).objects, [object(0, 5)]);
        listing.exclude(object(0, 5).name);
        assert_eq!(listing.chain(point(5), Offset(0)).objects, [object(0, 2), object(2, 5)]);
        listing.update(Offset(21), &[]);
        assert_eq!(listing.chain(point(5), Offset(0)).objects, [object(0, 2)]);
    }
}
