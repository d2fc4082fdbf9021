//! Overlapping Produce requests, as Kafka's clients without idempotence send them: a *run* of
//! batches on one connection. None may overtake an earlier one that has to be sent again.

use super::clocks::wants_append_time;
use super::{Event, Phase, World};
use crate::checkers::acks::{Order, SentBatch};
use crate::clients::batches::make;
use crate::clients::{Answer, Asker};
use crate::harness::cluster::proposal;
use crate::node::Inbound;
use crate::report::Failure;
use crate::schedule::{MICROSECOND, MILLISECOND};
use dlog_consensus::{Acks, Chain, Proposal};
use dlog_core::LogId;
use dlog_core::error::Outcome;

/// Each run counts as a producer, with a number above those of all others.
const FIRST_NUMBER: usize = 1 << 24;

impl World {
    pub(super) fn on_overlap(&mut self) {
        if self.phase != Phase::Safety {
            return;
        }
        self.schedule.after(self.client_random.u64(20..200) * MILLISECOND, Event::Overlap);
        let Some((log, node)) = self.draw_leader(4) else { return };
        let (run, life, chain) = (self.runs.len(), self.nodes[node].life, Chain::default());
        let (producer, keys) =
            (FIRST_NUMBER + run, self.options.compaction.map(|compaction| compaction.keys));
        let (gap_us, mut delay, mut sent) =
            ([100, 60_000][self.client_random.usize(0..2)], 0, Vec::new());
        for place in 0..self.client_random.usize(2..=5) {
            let (number, acks) = (place as u64, &mut self.checkers.of(log).acks);
            let batch = make(
                &mut self.client_random,
                producer,
                number,
                None,
                self.options.value_bytes_max,
                keys,
            );
            let (records, known) = (batch.records, acks.acked_end());
            acks.sent(
                batch.key,
                SentBatch { producer, number, records, order: Order::Rising, covered: true, known },
            );
            sent.push(batch.key);
            let (append_time, chain) = (wants_append_time(log), Some(chain.clone()));
            let proposal = Proposal { append_time, chain, ..proposal(batch.bytes, Acks::Quorum) };
            let inbound =
                Box::new(Inbound::Propose { log, asker: Asker::Run { log, run, place }, proposal });
            delay += self.client_random.u64(1..gap_us) * MICROSECOND;
            self.schedule.after(delay, Event::AskLate { node, life, inbound });
        }
        self.runs.push(sent);
    }

    pub(super) fn on_run_answer(
        &mut self,
        log: LogId,
        run: usize,
        place: usize,
        answer: Answer,
    ) -> Result<(), Failure> {
        let (keys, acks) = (&self.runs[run][place..], &mut self.checkers.of(log).acks);
        let checked = match answer {
            Answer::Appended(at) => acks.acked(keys[0], at.base_offset, at.last_offset),
            Answer::Refused(error) if error.outcome == Outcome::Rejected => {
                let refused = if error.is_retryable() { keys } else { &keys[..1] };
                self.counts.runs_stopped += u64::from(refused.len() > 1);
                refused.iter().try_for_each(|key| acks.rejected(*key))
            }
            _ => Ok(()),
        };
        checked.map_err(|what| Failure::correctness(format!("log {log}: {what}")).about(log))
    }
}
