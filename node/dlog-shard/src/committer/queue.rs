//! [`WriteQueue`]: the writes that wait for a journal group, in an order that is fair among logs.

use crate::FairQueue;
use dlog_consensus::WriteId;
use dlog_core::write::ReplicaWrite;
use dlog_core::{LogId, MonotonicTime, ReplicaId};
use dlog_storage::journal::GroupWeight;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// A write that waits for its group.
pub(super) struct Queued {
    pub(super) ticket: Ticket,
    pub(super) write: ReplicaWrite,
}

/// What the queue knows of a write.
#[derive(Clone, Copy)]
pub(super) struct Ticket {
    pub(super) id: WriteId,
    pub(super) weight: GroupWeight,
    batch: u64,
}

/// The writes of one message.
pub(super) struct Batch {
    /// How many of them aren't durable yet.
    left: usize,
    pub(super) received: usize,
    pub(super) since: MonotonicTime,
}

/// Invariant: the writes of one log leave in the order in which they came.
pub(super) struct WriteQueue {
    /// Writes that were chosen for a group, and that nothing may pass any more.
    chosen: VecDeque<Queued>,
    waiting: FairQueue<Queued>,
    /// Writes that wait for a round of direct writes, and their bytes.
    gathered: BTreeMap<LogId, Vec<Queued>>,
    gathered_bytes: usize,
    batches: BTreeMap<u64, Batch>,
    next_batch: u64,
}

impl WriteQueue {
    /// No group is full with less than `group_bytes`.
    pub(super) fn new(group_bytes: usize) -> WriteQueue {
        let (chosen, gathered, batches) = Default::default();
        let waiting = FairQueue::new(group_bytes);
        WriteQueue { chosen, waiting, gathered, gathered_bytes: 0, batches, next_batch: 0 }
    }

    /// Queues the writes of a message. There must be at least one. Frames of the replicas in `once`
    /// wait for [`WriteQueue::release`].
    pub(super) fn push(
        &mut self,
        writes: Vec<(WriteId, ReplicaWrite)>,
        received: usize,
        since: MonotonicTime,
        once: &BTreeSet<ReplicaId>,
    ) {
        let batch = self.next_batch;
        self.next_batch += 1;
        self.batches.insert(batch, Batch { left: writes.len(), received, since });
        for (id, write) in writes {
            let weight = GroupWeight::of(&write);
            let log = write.log;
            let queued = Queued { ticket: Ticket { id, weight, batch }, write };
            if self.gathered.contains_key(&log)
                || (weight.frames > 0 && once.contains(&queued.write.replica))
            {
                self.gathered_bytes += weight.bytes;
                self.gathered.entry(log).or_default().push(queued);
            } else {
                self.waiting.push(log, weight.bytes, queued);
            }
        }
    }

    /// The bytes and the number of logs that wait for a round, if any do.
    pub(super) fn gathered(&self) -> Option<(usize, usize)> {
        (!self.gathered.is_empty()).then_some((self.gathered_bytes, self.gathered.len()))
    }

    pub(super) fn release(&mut self) {
        self.gathered_bytes = 0;
        for queued in std::mem::take(&mut self.gathered).into_values().flatten() {
            self.waiting.push(queued.write.log, queued.ticket.weight.bytes, queued);
        }
    }

    /// Whether no write is ready for a group.
    pub(super) fn is_empty(&self) -> bool {
        self.chosen.is_empty() && self.waiting.is_empty()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Queued> {
        self.chosen.iter().chain(self.waiting.iter())
    }

    /// Chooses writes until they have `bytes` bytes, and returns the weights of the next group. The
    /// last write may exceed that, or else a steady stream of small ones would keep a large one
    /// out.
    ///
    /// If it is full, the writes of quiet logs at its front are a group of their own.
    pub(super) fn choose(
        &mut self,
        bytes: usize,
        quiet: &BTreeSet<LogId>,
    ) -> impl Iterator<Item = GroupWeight> {
        let mut sum: usize = self.chosen.iter().map(|queued| queued.ticket.weight.bytes).sum();
        // A log's writes stay together, since only much of one log is written to its segment
        // directly.
        let mut run = None;
        while sum < bytes
            && let Some(next) =
                run.and_then(|log| self.waiting.pop_of(log)).or_else(|| self.waiting.pop())
        {
            (sum, run) = (sum + next.ticket.weight.bytes, Some(next.write.log));
            self.chosen.push_back(next);
        }
        let has_frames = |queued: &Queued| queued.ticket.weight.frames > 0;
        let front = self
            .chosen
            .iter()
            .take_while(|queued| !has_frames(queued) || quiet.contains(&queued.write.log));
        let count = if sum >= bytes && front.clone().any(has_frames) {
            front.count()
        } else {
            self.chosen.len()
        };
        self.chosen.iter().take(count).map(|queued| queued.ticket.weight)
    }

    /// Removes the first of the chosen writes.
    pub(super) fn take(&mut self, count: usize) -> (Vec<Ticket>, Vec<ReplicaWrite>) {
        self.chosen.drain(..count).map(|Queued { ticket, write }| (ticket, write)).unzip()
    }

    /// Undoes [`WriteQueue::take`].
    pub(super) fn put_back(&mut self, tickets: Vec<Ticket>, writes: Vec<ReplicaWrite>) {
        for (ticket, write) in tickets.into_iter().zip(writes).rev() {
            self.chosen.push_front(Queued { ticket, write });
        }
    }

    /// Notes that a write is durable. Returns its batch if it was the last of that.
    pub(super) fn finish(&mut self, ticket: Ticket) -> Option<Batch> {
        let batch = self
            .batches
            .get_mut(&ticket.batch)
            .expect("a batch stays until its writes are durable");
        batch.left -= 1;
        if batch.left == 0 { self.batches.remove(&ticket.batch) } else { None }
    }

    /// A mark behind all writes so far.
    pub(super) fn mark(&self) -> u64 {
        self.next_batch
    }

    /// Whether all writes before a mark are durable.
    pub(super) fn has_passed(&self, mark: u64) -> bool {
        self.batches.first_key_value().is_none_or(|(oldest, _)| *oldest >= mark)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dlog_core::write::WriteOp;
    use dlog_core::{Frame, FrameKind, LogIndex, Offset, Term};

    /// Queues a message with writes of so many KiB to logs. Log 7 is written once.
    fn push(queue: &mut WriteQueue, writes: &[(u64, usize)]) {
        let write = |&(log, kib): &(u64, usize)| {
            let (log, payload) = (LogId(log), vec![0; kib << 10].into());
            let frame =
                Frame::new(log, FrameKind::Command, Term(1), LogIndex(1), Offset(0), 0, 0, payload);
            let ops = vec![WriteOp::Append(vec![frame])];
            (
                WriteId(kib as u64),
                ReplicaWrite { replica: ReplicaId(log.0), log, commit: LogIndex(0), ops },
            )
        };
        queue.push(writes.iter().map(write).collect(), 0, MonotonicTime(0), &[ReplicaId(7)].into());
    }

    /// The KiB of the writes of the next group of 100 KiB, if log 9 is quiet.
    fn commit(queue: &mut WriteQueue) -> Vec<u64> {
        let count = queue.choose(100 << 10, &[LogId(9)].into()).count();
        let tickets = queue.take(count).0;
        tickets.iter().for_each(|ticket| _ = queue.finish(*ticket));
        tickets.iter().map(|ticket| ticket.id.0).collect()
    }

    #[test]
    fn only_a_log_that_is_written_once_waits_for_its_round() {
        let mut queue = WriteQueue::new(100 << 10);
        push(&mut queue, &[(7, 2), (1, 3), (7, 1)]);
        assert_eq!((commit(&mut queue), queue.has_passed(queue.mark())), (vec![3], false));
        queue.release();
        assert_eq!((commit(&mut queue), queue.gathered()), (vec![2, 1], None));
    }

    #[test]
    fn a_quiet_log_goes_first_and_alone_and_starves_nobody() {
        let mut queue = WriteQueue::new(100 << 10);
        push(&mut queue, &[(1, 60), (2, 70), (1, 61), (2, 900)]);
        let mark = queue.mark();
        let mut groups = Vec::new();
        while !queue.has_passed(mark) {
            push(&mut queue, &[(9, 1)]);
            groups.push(commit(&mut queue));
        }
        assert_eq!(groups, [vec![1], vec![60, 61], vec![1, 1], vec![70, 900]]);
        push(&mut queue, &[(1, 50)]);
        assert_eq!(commit(&mut queue), [1, 50], "a group that isn't full takes no second sync");
    }
}
