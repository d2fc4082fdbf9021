//! Answers an [`Exchange`]: settles jobs, locks others, and tells a member's fetch how long to wait.

use super::allowance::Fill;
use super::exchange::{Exchange, Exchanged, Lock, Offer, Refused, Span, Verdict};
use super::ledger::Take;
use super::pace::Work;
use super::stored::Held;
use super::{Queue, Turn};
use crate::request::Partition;
use dlog_core::MonotonicTime;
use dlog_core::queue::Settings;
use std::collections::BTreeSet;
use std::time::Duration;

impl Queue {
    pub(crate) fn exchange(&mut self, turn: &mut Turn<'_>, mut exchange: Exchange) -> Exchanged {
        let Exchange { holder, round, unanswered, .. } = exchange;
        if unanswered > 0 {
            // An attempt that arrives late must leave the locks of its successors alone.
            let is_earlier = |of: u32| (1..=unanswered).contains(&round.wrapping_sub(of));
            self.with_each(turn, |ledger, step| {
                ledger.settle_all(step, holder, is_earlier, Verdict::GiveBack)
            });
        }
        let refused = self.settle(turn, &exchange);
        if exchange.leaves {
            self.with_each(turn, |ledger, step| {
                ledger.settle_all(step, holder, |_| true, Verdict::Release)
            });
        }
        exchange.offers.retain(|offer| self.definition.topics.contains(&offer.name));
        self.takes = self.takes.wrapping_add(usize::from(exchange.count > 0));
        // A plain rotation would always give the same partition to each of a few nodes that take
        // turns.
        let first =
            crc32c::crc32c(&self.takes.to_le_bytes()) as usize % exchange.offers.len().max(1);
        exchange.offers.rotate_left(first);

        let ends = self.note_offers(turn, &exchange.offers);
        let has_jobs = ends.iter().any(|(partition, end)| {
            self.ledgers[partition].has_jobs(&self.definition.settings, turn.now.monotonic, *end)
        });
        let mut take = Take {
            held: Held { holder, round, until_ms: None, rest_ms: None },
            wanted: exchange.count.into(),
            locks: Vec::new(),
        };
        if has_jobs && take.wanted > 0 {
            self.lock(turn, &ends, &mut take);
        }
        let wait_max = self.wait_max(turn.now.monotonic, &exchange, &take.locks);
        let Settings { is_committed, lock, deliveries, delay_max, .. } = self.definition.settings;
        Exchanged {
            refused,
            locks: take.locks,
            has_jobs,
            topics: self.definition.topics.iter().cloned().collect(),
            lock_ms: lock.as_millis() as u32,
            deliveries,
            is_committed,
            delay_max_ms: delay_max.as_millis() as u32,
            refuses_delays: delay_max.is_zero() && self.definition.settings.reads_times(),
            wait_max_ms: wait_max.map(|wait| wait.as_millis().try_into().unwrap_or(u32::MAX)),
        }
    }

    /// Returns how far the new jobs of each offer may be handed out.
    fn note_offers(&mut self, turn: &mut Turn<'_>, offers: &[Offer]) -> Vec<(Partition, u64)> {
        let is_full = self.fill() >= Fill::Full;
        let mut ends = Vec::new();
        for offer in offers {
            let partition = offer.span.partition();
            let is_committed = self.definition.settings.is_committed;
            let end = if is_committed { offer.stable_end } else { offer.span.end };
            self.with(turn, partition, |ledger, step| {
                ledger.note_log_start(step, offer);
                ledger.offered_end = ledger.offered_end.max(end);
                ends.push((partition, ledger.new_end(end, is_full)));
            });
        }
        ends
    }

    /// Due jobs go first. Producers' delays can make them come without end, so then they take turns
    /// with the new ones.
    fn lock(&mut self, turn: &mut Turn<'_>, ends: &[(Partition, u64)], take: &mut Take) {
        for (partition, end) in ends {
            if self.ledgers[partition].was_passed_over && take.wanted > 0 {
                self.with(turn, *partition, |ledger, step| ledger.lock_new(step, take, *end));
            }
        }
        let new_locks = take.locks.len();
        for (partition, _) in ends {
            self.with(turn, *partition, |ledger, step| ledger.lock_retries(step, take));
        }
        let has_only_due = take.wanted == 0 && new_locks == 0;
        for (partition, end) in ends {
            self.with(turn, *partition, |ledger, step| {
                ledger.was_passed_over =
                    has_only_due && ledger.marks.next < *end && !step.settings.delay_max.is_zero();
                ledger.lock_new(step, take, *end);
            });
        }
    }

    /// How long the fetch of a member that has got these locks may wait for others.
    fn wait_max(
        &mut self,
        now: MonotonicTime,
        fetch: &Exchange,
        locks: &[Lock],
    ) -> Option<Duration> {
        let is_full = self.fill() >= Fill::Full;
        let (partitions, pace) = self.members.find(&fetch.member)?;
        if !locks.is_empty() {
            pace.note_jobs(fetch.holder, locks.iter().map(|lock| lock.span.partition()));
            return None;
        }
        let settings = &self.definition.settings;
        let with_end = |partition: &Partition| {
            let ledger = self.ledgers.get(partition)?;
            Some((ledger, ledger.new_end(ledger.offered_end, is_full)))
        };
        let here = BTreeSet::from_iter(fetch.offers.iter().map(|offer| offer.span.partition()));
        let awaits_accept = here
            .iter()
            .filter_map(with_end)
            .any(|(ledger, end)| ledger.awaits(fetch.holder, settings, now, end));
        let has_work = |partition: &Partition| {
            let Some((ledger, end)) = with_end(partition) else { return false };
            let holder = pace.holders.get(partition);
            ledger.has_jobs(settings, now, end)
                || holder.is_some_and(|holder| ledger.awaits(*holder, settings, now, end))
        };
        let work = if awaits_accept {
            Some(Work::BehindOwnLock)
        } else {
            partitions
                .iter()
                .filter(|it| !here.contains(it))
                .any(has_work)
                .then_some(Work::Elsewhere)
        };
        pace.wait_max(now, fetch.holder, work)
    }

    fn settle(
        &mut self,
        turn: &mut Turn<'_>,
        Exchange { settlements, is_kafka, .. }: &Exchange,
    ) -> Vec<Refused> {
        let mut refused = Vec::new();
        let mut stopped = BTreeSet::new();
        if *is_kafka {
            for (number, settlement) in (0..).zip(settlements) {
                let span = settlement.span;
                let is_forbidden =
                    settlement.verdict() == Verdict::Renew && !self.definition.settings.renews;
                let fits = self
                    .ledgers
                    .get(&span.partition())
                    .is_some_and(|ledger| ledger.refused(settlement).is_empty());
                if (is_forbidden || !fits) && stopped.insert(span.partition()) {
                    refused.push(Refused { number, span });
                }
            }
        }
        for (number, settlement) in (0..).zip(settlements) {
            let partition = settlement.span.partition();
            let offsets = match self.ledgers.get(&partition) {
                _ if stopped.contains(&partition) => continue,
                None => vec![settlement.span.offsets()],
                Some(ledger) => {
                    let offsets = ledger.refused(settlement);
                    self.with(turn, partition, |ledger, step| ledger.settle(step, settlement));
                    offsets
                }
            };
            refused.extend(
                offsets
                    .into_iter()
                    .map(|offsets| Refused { number, span: Span::new(partition, offsets) }),
            );
        }
        refused
    }
}
