//! What a transactional producer plans next: a transfer, and how that goes wrong.

use super::{Phase, World};
use crate::checkers::acks::{Order, SentBatch};
use crate::clients::transactions::{Step, group_of};
use dlog_core::LogId;
use dlog_groups::request::Partition;
use dlog_groups::transactions::Target;
use std::collections::{BTreeMap, BTreeSet};

/// Accounts of a run without compaction.
const KEYS: u32 = 100;

impl World {
    /// The next steps of an instance that has none.
    pub(super) fn plan(&mut self, instance: usize) -> Vec<Step> {
        if !matches!(self.phase, Phase::Safety | Phase::Core | Phase::Healed) {
            return vec![Step::Fetch, Step::Exit];
        }
        let mut steps = vec![Step::Pause(self.client_random.u64(0..100))];
        if let Some(legs) = self.draw_legs() {
            let parts = self.begin_transfer(instance, legs);
            steps.extend(self.draw_ending(instance, parts));
        }
        steps
    }

    /// A debit in the first topic, and one or two credits in the second. `None` until both exist.
    fn draw_legs(&mut self) -> Option<Vec<(Partition, LogId, i64)>> {
        let (catalogue, random) = (self.directory.catalogue(), &mut self.client_random);
        let topics: Vec<_> = catalogue.topics().filter(|topic| !topic.name.is_reserved()).collect();
        let mut amounts: Vec<i64> = (0..random.usize(1..=2)).map(|_| random.i64(1..1000)).collect();
        amounts.push(-amounts.iter().sum::<i64>());
        let leg = |amount: i64| {
            let topic = topics.get(usize::from(amount > 0))?.topic;
            let partition = random.choice(catalogue.partitions_of(topic).collect::<Vec<_>>())?;
            Some(((topic, partition.index), partition.log, amount))
        };
        let mut legs = amounts.into_iter().map(leg).collect::<Option<Vec<_>>>()?;
        random.shuffle(&mut legs);
        Some(legs)
    }

    /// The requests of a transfer, up to its end.
    fn begin_transfer(&mut self, instance: usize, legs: Vec<(Partition, LogId, i64)>) -> Vec<Step> {
        let keys = self.options.compaction.map_or(KEYS, |compaction| compaction.keys);
        let one = &mut self.transactions.instances[instance];
        (one.transfer, one.since) = (self.checkers.transactions.next(), self.schedule.now());
        let (mut parts, mut batches) = (Vec::new(), BTreeMap::new());
        for (leg, (partition, log, amount)) in legs.into_iter().enumerate() {
            let batch = one.batch(&mut self.client_random, log, (leg, amount), keys);
            let (acks, number, records) =
                (&mut self.checkers.of(log).acks, one.transfer as u64, batch.records);
            let (order, known) = (Order::Any, acks.acked_end());
            acks.sent(
                batch.key,
                SentBatch { producer: instance, number, records, order, covered: true, known },
            );
            batches.insert(batch.key, log);
            parts.push((Target::Partition(partition), Step::Produce(log, batch)));
        }
        self.checkers.transactions.begun(one.id, one.input, batches);
        parts.insert(
            self.client_random.usize(0..=parts.len()),
            (Target::Group(group_of(one.id)), Step::Stage),
        );
        let (mut steps, mut registered) = (Vec::new(), BTreeSet::new());
        for (target, step) in parts {
            if one.is_old && registered.insert(target.clone()) {
                steps.push(Step::Register(target));
            }
            steps.push(step);
        }
        steps
    }

    /// Most transfers commit, and all do once the faults are over.
    fn draw_ending(&mut self, instance: usize, mut steps: Vec<Step>) -> Vec<Step> {
        let (one, random) = (&self.transactions.instances[instance], &mut self.client_random);
        let timeout_ms = self.options.transactions.map_or(0, |options| options.timeout_ms);
        let (middle, mut ending) =
            (random.usize(1..=steps.len()), vec![Step::End { commits: true }]);
        match random.u8(0..50) {
            _ if self.phase != Phase::Safety => {}
            0..6 => ending = vec![Step::End { commits: false }],
            6..12 => {
                steps.insert(steps.len() - 1, Step::Hurry);
                // Only a new epoch keeps the request out of the next transaction.
                ending = if one.is_old {
                    vec![Step::Init, Step::Fetch]
                } else {
                    vec![Step::End { commits: false }]
                };
            }
            12 => steps
                .insert(middle, Step::Pause(random.u64(timeout_ms * 9 / 10..timeout_ms * 11 / 10))),
            13 if !one.is_replaced => {
                steps.truncate(middle);
                ending = vec![Step::Replace(random.u64(0..timeout_ms * 3 / 2)), Step::Exit];
            }
            14..18 if !one.is_replaced => steps.insert(middle, Step::Replace(random.u64(0..30))),
            _ => {}
        }
        steps.extend(ending);
        steps
    }
}
