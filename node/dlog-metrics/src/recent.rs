//! The last hour of a node, of its topics and of its groups: a few metrics, sampled every ten
//! seconds. They take at most 6 MB.

use dlog_core::TopicId;
use dlog_protocol::v1::{
    NodeStatsRequest, NodeStatsResponse, RecentFigures, RecentGroup, RecentTopic,
};
use dlog_replication::Catalogue;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Mutex;

/// An hour.
const SAMPLES_MAX: usize = 360;
/// The most topics with a series, and the most groups.
const SERIES_MAX: usize = 1000;
/// A lag that this node doesn't know.
pub const UNKNOWN: i64 = -1;

/// The figures, newest first.
#[derive(Debug, Default)]
pub struct Recent(Mutex<Hour>);

#[derive(Debug, Default)]
struct Hour {
    node: VecDeque<RecentFigures>,
    /// Records in and out.
    topics: BTreeMap<TopicId, VecDeque<(u32, u32)>>,
    lags: BTreeMap<String, VecDeque<i64>>,
}

/// Adds a sample to each series; `nothing` to those that `new` lacks. Of too many series, those
/// with the largest samples stay.
fn note<K: Ord + Clone, T: Ord + Copy>(
    all: &mut BTreeMap<K, VecDeque<T>>,
    new: BTreeMap<K, T>,
    nothing: T,
) {
    let mut peaks = new.clone();
    for (key, series) in all.iter_mut() {
        series.truncate(SAMPLES_MAX - 1);
        let peak = peaks.entry(key.clone()).or_insert(nothing);
        *peak = series.iter().copied().fold(*peak, T::max);
    }
    let mut peaks: Vec<(K, T)> = peaks.into_iter().filter(|(_, peak)| *peak != nothing).collect();
    peaks.sort_by_key(|(_, peak)| Reverse(*peak));
    let mut old = std::mem::take(all);
    for (key, _) in peaks.into_iter().take(SERIES_MAX) {
        let mut series = old.remove(&key).unwrap_or_else(|| VecDeque::with_capacity(SAMPLES_MAX));
        series.push_front(new.get(&key).copied().unwrap_or(nothing));
        all.insert(key, series);
    }
}

impl Recent {
    /// Adds a sample of the node, of the records in and out of its topics, and of its groups' lags.
    pub fn add(
        &self,
        node: RecentFigures,
        topics: BTreeMap<TopicId, (u32, u32)>,
        lags: BTreeMap<String, i64>,
    ) {
        let mut hour = self.0.lock().expect("no holder panics");
        hour.node.push_front(node);
        hour.node.truncate(SAMPLES_MAX);
        note(&mut hour.topics, topics, (0, 0));
        note(&mut hour.lags, lags, UNKNOWN);
    }

    /// The series that a request asks for. All other fields of the answer are empty.
    pub fn read(&self, catalogue: &Catalogue, request: &NodeStatsRequest) -> NodeStatsResponse {
        let samples =
            if request.samples_max == 0 { SAMPLES_MAX } else { request.samples_max as usize };
        let topics: BTreeSet<&str> = request.topics.iter().map(String::as_str).collect();
        let groups: BTreeSet<&String> = request.groups.iter().collect();
        let hour = self.0.lock().expect("no holder panics");
        let topic = |(id, series): (&TopicId, &VecDeque<(u32, u32)>)| {
            let name = catalogue.topic(*id)?.name.as_str();
            (topics.contains(name) || topics.contains("*")).then(|| {
                let (records_in, records_out) = series.iter().take(samples).copied().unzip();
                RecentTopic { topic: name.to_owned(), records_in, records_out }
            })
        };
        let group = |group: &String| {
            let lag = hour.lags.get(group)?.iter().take(samples).copied().collect();
            Some(RecentGroup { group: group.clone(), lag })
        };
        NodeStatsResponse {
            recent: hour.node.iter().take(samples).copied().collect(),
            recent_topics: hour.topics.iter().filter_map(topic).collect(),
            recent_groups: groups.into_iter().filter_map(group).collect(),
            ..NodeStatsResponse::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_largest_series_stay_and_end_after_an_hour_of_nothing() {
        let mut all = BTreeMap::new();
        note(&mut all, (0..=SERIES_MAX + 5).map(|key| (key, key)).collect(), 0);
        assert_eq!((all.len(), all.keys().next()), (SERIES_MAX, Some(&6)));
        all.retain(|key, _| *key < 8);
        note(&mut all, BTreeMap::from([(6, 1)]), 0);
        assert_eq!((&all[&6], &all[&7]), (&[1, 6].into(), &[0, 7].into()));
        (1..SAMPLES_MAX).for_each(|_| note(&mut all, BTreeMap::new(), 0));
        assert_eq!((all.len(), all[&6].len(), all[&6].capacity()), (1, SAMPLES_MAX, SAMPLES_MAX));
    }
}
