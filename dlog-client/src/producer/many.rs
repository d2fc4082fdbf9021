//! Queues many records in one call. They share one reading of the clock, one wait for capacity, and
//! one message to each partition's queue.

use super::driver::{Command, Pending};
use super::together::{Deliveries, Part, Reply};
use super::{Producer, now};
use crate::admin::topic_name;
use crate::error::Error;
use crate::metadata::Topic;
use dlog_core::{PartitionIndex, Record};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// Records, each with the partition that it must go to, if any.
pub(super) type Records = VecDeque<(Option<u32>, Record)>;

/// A call that may take only some records takes at most this part of the producer's capacity, so
/// that it doesn't wait until all earlier ones are acknowledged.
const CAPACITY_SHARE: usize = 8;

/// How many of its records a call must take.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Take {
    All,
    AtLeastOne,
}

/// Records that have their capacity, and are ready for their queues.
pub(super) struct Divided {
    pub(super) topic: Arc<Topic>,
    pub(super) parts: Vec<(PartitionIndex, Pending)>,
    pub(super) deliveries: Deliveries,
}

/// A call's records of one partition.
#[derive(Default)]
struct Share {
    places: VecDeque<usize>,
    cost: usize,
}

impl Producer {
    /// Queues many records in one call. Each goes to the partition paired with it or, without one,
    /// to the partition that [`Producer::send`] would choose. For small records, one call costs
    /// much less than a `send` for each. Returns once there is capacity for all records; the
    /// [`Deliveries`] then say for each whether it was acknowledged. Records of one partition keep
    /// their order, and share batches as far as they fit.
    ///
    /// The call is not a transaction: some records may be acknowledged while others fail. Send
    /// about one batch for each partition, or a few hundred records, in one call: with more, the
    /// first records only wait until there is capacity for the last. Safe to cancel, as
    /// [`Producer::send`]: either all records are queued, or none.
    ///
    /// # Errors
    /// Those of [`Producer::send`]. If one record is refused, none is sent.
    pub async fn send_all(
        &self,
        topic: &str,
        records: Vec<(Option<u32>, Record)>,
    ) -> Result<Deliveries, Error> {
        Ok(self.queue_parts(self.divide(topic, &mut records.into(), Take::All).await?))
    }

    /// As [`Producer::send_all`], but takes only the first of `records`: those before one that is
    /// refused, and no more than an eighth of [`in_flight_bytes`](super::ProducerOptions). So
    /// `records` may be of any length. Call it until none is left.
    ///
    /// # Errors
    /// Those of [`Producer::send`], for the first record. Then `records` keeps all, as it does if
    /// the call is cancelled.
    pub async fn send_some(
        &self,
        topic: &str,
        records: &mut VecDeque<(Option<u32>, Record)>,
    ) -> Result<Deliveries, Error> {
        Ok(self.queue_parts(self.divide(topic, records, Take::AtLeastOne).await?))
    }

    fn queue_parts(&self, Divided { topic, parts, deliveries }: Divided) -> Deliveries {
        for (partition, pending) in parts {
            self.to_queue(&topic, partition, Command::Records(pending));
        }
        deliveries
    }

    /// Takes the first records with their capacity, and divides them among the partitions.
    pub(super) async fn divide(
        &self,
        topic: &str,
        records: &mut Records,
        take: Take,
    ) -> Result<Divided, Error> {
        let shared = &self.inner.shared;
        let name = topic_name(topic)?;
        let may_end = |taken: usize| take == Take::AtLeastOne && taken > 0;
        let time = now();
        let mut costs = Vec::with_capacity(records.len());
        let mut total = 0;
        let mut highest = None;
        for (partition, record) in records.iter_mut() {
            let cost = match shared.ready(&name, record, || time) {
                Err(_) if may_end(costs.len()) => break,
                cost => cost?,
            };
            if total + cost > shared.options.in_flight_bytes / CAPACITY_SHARE
                && may_end(costs.len())
            {
                break;
            }
            costs.push(cost);
            total += cost;
            highest = highest.max(*partition);
        }
        let (topic, mut room, deadline) = self.admit(&name, highest, total).await?;

        let mut taken = 0;
        let mut shares = BTreeMap::<PartitionIndex, Share>::new();
        let mut chooser = self.chooser(&topic);
        for ((partition, record), cost) in records.iter().zip(costs) {
            let partition = match chooser.choose(*partition, record, cost) {
                Err(_) if may_end(taken) => break,
                partition => partition?,
            };
            let share = shares.entry(partition).or_default();
            share.places.push_back(taken);
            share.cost += cost;
            taken += 1;
        }
        drop(chooser);

        let (call, deliveries) = Deliveries::new(taken);
        let part = |(partition, Share { places, cost }): (PartitionIndex, Share)| {
            let own = places.iter().map(|place| std::mem::take(&mut records[*place].1)).collect();
            // If the records cost more than the producer's limit, the first partitions hold all of
            // the capacity.
            let room = room.split(cost.min(room.num_permits())).expect("no more than there is");
            let reply =
                Reply::Together(Part { call: call.clone(), partition: partition.0, places });
            (partition, Pending { records: own, deadline, reply, room })
        };
        let parts = shares.into_iter().map(part).collect();
        records.drain(..taken);
        Ok(Divided { topic, parts, deliveries })
    }
}
