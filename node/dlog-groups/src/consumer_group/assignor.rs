//! Computes the target of a group of the new protocol from the previous one.

use crate::request::Partition;
use dlog_core::{PartitionIndex, TopicId};
use std::collections::{BTreeMap, BTreeSet};

/// How partitions are divided. The one that most members name is used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Assignor {
    Uniform,
    Range,
}

impl Assignor {
    pub const fn name(self) -> &'static str {
        match self {
            Assignor::Uniform => "uniform",
            Assignor::Range => "range",
        }
    }

    pub fn by_name(name: &str) -> Option<Assignor> {
        [Assignor::Uniform, Assignor::Range].into_iter().find(|known| known.name() == name)
    }

    pub(super) fn assign(self, members: &mut [Share<'_>]) {
        match self {
            Assignor::Uniform => uniform(members),
            Assignor::Range => range(members),
        }
    }
}

/// A member's topics with their partition counts, and its target. No two targets share a partition.
pub(super) type Share<'a> = (&'a BTreeMap<TopicId, u32>, &'a mut BTreeSet<Partition>);

/// The partitions of the topics that have the same subscribers, by the number of the subscriber.
type Class = BTreeMap<usize, Vec<Partition>>;

/// Divides each topic into runs, in the members' order. So topics of one size can be joined by key.
fn range(members: &mut [Share<'_>]) {
    members.iter_mut().for_each(|(_, target)| target.clear());
    for (subscribers, partitions) in by_subscribers(members) {
        for mut rest in partitions.chunk_by(|one, next| one.0 == next.0) {
            for (served, member) in subscribers.iter().enumerate() {
                let run;
                (run, rest) = rest.split_at(rest.len().div_ceil(subscribers.len() - served));
                members[*member].1.extend(run);
            }
        }
    }
}

/// Gives each partition to a subscriber, so that no single move would improve the balance. With
/// equal subscriptions, the counts differ by one at most, and as few partitions move as possible.
fn uniform(members: &mut [Share<'_>]) {
    let mut previous = BTreeMap::new();
    for (member, (_, target)) in members.iter_mut().enumerate() {
        previous.extend(std::mem::take(*target).into_iter().map(|partition| (partition, member)));
    }
    let mut loads = vec![0; members.len()];
    let mut classes = Vec::new();
    for (subscribers, mut free) in by_subscribers(members) {
        let mut class =
            Class::from_iter(subscribers.into_iter().map(|member| (member, Vec::new())));
        // Members give away their last partitions, which should be of all topics.
        free.sort_unstable_by_key(|(topic, index)| (*index, *topic));
        free.retain(|partition| {
            let holder = previous.get(partition).and_then(|member| class.get_mut(member));
            holder.map(|held| held.push(*partition)).is_none()
        });
        class.iter().for_each(|(member, held)| loads[*member] += held.len());
        free.sort_unstable_by(|a, b| b.cmp(a));
        classes.push((class, free));
    }
    // A move in one class can make one in another worthwhile.
    while classes.iter_mut().map(|(class, free)| balance(class, free, &mut loads)).sum::<usize>()
        > 0
    {}
    for (member, held) in classes.into_iter().flat_map(|(class, _)| class) {
        members[member].1.extend(held);
    }
}

/// All partitions. Members learn of added ones at different times, so the highest count holds.
fn by_subscribers(members: &[Share<'_>]) -> BTreeMap<Vec<usize>, Vec<Partition>> {
    let mut topics = BTreeMap::<TopicId, (u32, Vec<usize>)>::new();
    for (member, (subscribed, _)) in members.iter().enumerate() {
        for (topic, count) in *subscribed {
            let (highest, subscribers) = topics.entry(*topic).or_default();
            *highest = (*highest).max(*count);
            subscribers.push(member);
        }
    }
    let mut classes = BTreeMap::<_, Vec<_>>::new();
    for (topic, (count, subscribers)) in topics {
        classes
            .entry(subscribers)
            .or_default()
            .extend((0..count).map(|index| (topic, PartitionIndex(index))));
    }
    classes
}

/// Gives the member with the lowest load a free partition, or one of the member with the highest,
/// while that helps. Returns how often it did.
fn balance(class: &mut Class, free: &mut Vec<Partition>, loads: &mut [usize]) -> usize {
    let mut by_load = BTreeSet::from_iter(class.keys().map(|member| (loads[*member], *member)));
    let mut given = 0;
    while let Some(&(lowest, taker)) = by_load.first() {
        if let Some(partition) = free.pop() {
            by_load.pop_first();
            class.entry(taker).or_default().push(partition);
            loads[taker] += 1;
            by_load.insert((loads[taker], taker));
            given += 1;
            continue;
        }
        let Some((_, giver)) = by_load.pop_last().filter(|(highest, _)| *highest > lowest + 1)
        else {
            break;
        };
        // If its load is all in other classes, it stays out of this round.
        if let Some(partition) = class.entry(giver).or_default().pop() {
            free.push(partition);
            loads[giver] -= 1;
            by_load.insert((loads[giver], giver));
        }
    }
    given
}

#[cfg(test)]
mod tests {
    use super::*;

    type Group = Vec<(BTreeMap<TopicId, u32>, BTreeSet<Partition>)>;

    /// Members with random targets, which also have partitions that don't exist or aren't theirs to
    /// read.
    fn group(seed: u64, are_equal: bool) -> Group {
        let mut random = fastrand::Rng::with_seed(seed);
        let topics =
            Vec::from_iter((0..random.u64(1..5)).map(|topic| (TopicId(topic), random.u32(1..12))));
        let count = random.usize(1..8);
        let mut member = || {
            (
                topics.iter().copied().filter(|_| are_equal || random.bool()).collect(),
                BTreeSet::new(),
            )
        };
        let mut group = Group::from_iter((0..count).map(|_| member()));
        let holders = random.usize(1..=count + 1);
        for partition in (0..5)
            .flat_map(|topic| (0..12).map(move |index| (TopicId(topic), PartitionIndex(index))))
        {
            group.get_mut(random.usize(..holders)).map(|(_, target)| target.insert(partition));
        }
        group
    }

    fn assigned(mut group: Group) -> Group {
        uniform(&mut Vec::from_iter(group.iter_mut().map(|(topics, target)| (&*topics, target))));
        group
    }

    fn all(topics: &BTreeMap<TopicId, u32>) -> BTreeSet<Partition> {
        topics
            .iter()
            .flat_map(|(topic, count)| (0..*count).map(|index| (*topic, PartitionIndex(index))))
            .collect()
    }

    #[test]
    fn each_partition_has_one_subscriber_and_no_move_improves_the_balance() {
        for seed in 0..2000 {
            let group = assigned(group(seed, seed % 4 == 0));
            let mut given = Vec::from_iter(group.iter().flat_map(|(_, target)| target.clone()));
            given.sort_unstable();
            assert!(
                given
                    .into_iter()
                    .eq(BTreeSet::from_iter(group.iter().flat_map(|(topics, _)| all(topics))))
            );
            for (topics, target) in &group {
                assert!(target.is_subset(&all(topics)), "seed {seed}");
                let mut lower = group.iter().filter(|(_, other)| other.len() + 1 < target.len());
                assert!(lower.all(|(topics, _)| target.is_disjoint(&all(topics))), "seed {seed}");
            }
            assert_eq!(assigned(group.clone()), group, "seed {seed}: the result is stable");
        }
    }

    #[test]
    fn range_gives_equal_numbers_to_one_member() {
        let topics = BTreeMap::from([(TopicId(1), 5), (TopicId(2), 5), (TopicId(3), 1)]);
        let mut targets = [BTreeSet::new(), BTreeSet::new(), all(&topics)];
        range(&mut Vec::from_iter(targets.iter_mut().map(|target| (&topics, target))));
        let numbers = targets.map(|target| Vec::from_iter(target.iter().map(|(_, index)| index.0)));
        assert_eq!(numbers, [vec![0, 1, 0, 1, 0], vec![2, 3, 2, 3], vec![4, 4]]);
    }

    #[test]
    fn equal_subscriptions_keep_as_many_partitions_as_possible() {
        for seed in 0..2000 {
            let before = group(seed, true);
            let (after, all) = (assigned(before.clone()), all(&before[0].0));
            let (each, spare) = (all.len() / before.len(), all.len() % before.len());
            let had = before.iter().map(|(_, target)| (target & &all).len());
            let above = had.clone().filter(|had| *had > each).count();
            let kept =
                before.iter().zip(&after).map(|((_, before), (_, after))| (before & after).len());
            assert_eq!(
                kept.sum::<usize>(),
                had.map(|had| had.min(each)).sum::<usize>() + above.min(spare),
                "{seed}"
            );
        }
    }
}
