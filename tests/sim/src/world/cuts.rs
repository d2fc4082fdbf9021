//! A reader that takes cuts of all topics, by the steps of the server: hold, groups, partitions and
//! release. It begins again after any failure.

use super::{Event, Phase, World};
use crate::checkers::transactions::cuts::Cut;
use crate::clients::transactions::{group_of, log_of};
use crate::clients::{Answer, Asker};
use crate::node::Inbound;
use crate::schedule::MILLISECOND;
use dlog_core::{LogId, Offset};
use dlog_groups::transactions::{self, Scope};
use dlog_groups::{Answer as Told, Request};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

const PATIENCE: u64 = 1_500 * MILLISECOND;

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Step {
    #[default]
    Rest,
    Hold,
    Groups,
    Partitions,
    Release,
}

#[derive(Default)]
pub struct Cutter {
    /// Counts its attempts and pauses. Only the newest counts.
    attempt: u64,
    step: Step,
    awaited: usize,
    /// The node that was asked to hold each coordinator's commits.
    holders: BTreeMap<LogId, usize>,
    cut: Cut,
}

impl World {
    /// A pause is over, or an attempt has waited too long.
    pub(crate) fn on_cut(&mut self, attempt: u64) {
        let runs = matches!(self.phase, Phase::Safety | Phase::Core | Phase::Healed);
        if attempt != self.transactions.cutter.attempt || !runs {
            return;
        }
        let all = self.directory.catalogue().topics().filter(|topic| !topic.name.is_reserved());
        let topics = BTreeSet::from_iter(all.map(|topic| topic.topic));
        // The transfers are between the first two topics.
        let has_transfers = topics.len() >= 2 && !self.transactions.logs.is_empty();
        if self.transactions.cutter.step != Step::Rest || !has_transfers {
            return self.end_cut();
        }
        let scope = Arc::new(Scope { topics, has_groups: true });
        let within = Duration::from_millis(self.client_random.u64(0..400));
        let mut holders = BTreeMap::new();
        for log in BTreeSet::from_iter(self.transactions.logs.clone()) {
            holders.insert(log, self.leader_said(log).unwrap_or_default());
        }
        let cut = self.checkers.transactions.begin_cut();
        self.transactions.cutter = Cutter { attempt, holders, cut, ..Cutter::default() };
        self.schedule.after(PATIENCE, Event::Cut { attempt });
        self.ask_holders(Step::Hold, &transactions::Request::Hold { hold: attempt, scope, within });
    }

    fn ask_holders(&mut self, step: Step, request: &transactions::Request) {
        let holders = self.transactions.cutter.holders.clone();
        self.begin_step(step, holders.len());
        for (log, node) in holders {
            let request = Request::Transaction(request.clone());
            self.ask(node, Inbound::Group { log, asker: self.cutter_at(log, node), request });
        }
    }

    fn begin_step(&mut self, step: Step, awaited: usize) {
        self.transactions.cutter.step = step;
        self.transactions.cutter.awaited = awaited;
    }

    fn cutter_at(&self, log: LogId, node: usize) -> Asker {
        Asker::Cutter { attempt: self.transactions.cutter.attempt, log, node }
    }

    /// Releases what may still be held, and pauses.
    fn end_cut(&mut self) {
        let hold = self.transactions.cutter.attempt;
        if !matches!(self.transactions.cutter.step, Step::Rest | Step::Release) {
            self.ask_holders(Step::Release, &transactions::Request::Release { hold });
        }
        let attempt = hold + 1;
        self.transactions.cutter = Cutter { attempt, ..Cutter::default() };
        self.schedule.after(self.client_random.u64(20..300) * MILLISECOND, Event::Cut { attempt });
    }

    pub(crate) fn on_cut_answer(&mut self, attempt: u64, place: (LogId, usize), answer: Answer) {
        if attempt != self.transactions.cutter.attempt {
            return;
        }
        let has_succeeded = match answer {
            Answer::OfGroup(Ok(Told::Transaction(transactions::Answer::Held))) => true,
            Answer::OfGroup(Ok(Told::Offsets(offsets))) => {
                // The index of an id's input partition is the id.
                let by_id = offsets.iter().map(|((_, id), at)| (id.0 as usize, at.offset));
                self.transactions.cutter.cut.offsets.extend(by_id);
                true
            }
            Answer::End(confirmed) => self.read_cut(place, confirmed).is_some(),
            Answer::OfGroup(Ok(Told::Transaction(transactions::Answer::Released {
                has_lasted,
                ..
            }))) => has_lasted,
            _ => false,
        };
        if !has_succeeded {
            return self.end_cut();
        }
        self.transactions.cutter.awaited -= 1;
        if self.transactions.cutter.awaited == 0 {
            self.next_cut_step();
        }
    }

    fn read_cut(&mut self, (log, node): (LogId, usize), confirmed: Offset) -> Option<()> {
        let process = self.nodes[node].process.as_ref()?;
        let replica = process.shard.replicator.host().get(*process.by_log.get(&log)?)?;
        let read = replica.cut().filter(|(end, _)| *end >= confirmed)?;
        self.transactions.cutter.cut.logs.insert(log, read);
        Some(())
    }

    fn next_cut_step(&mut self) {
        match self.transactions.cutter.step {
            Step::Hold => {
                let ids = self.options.transactions.map_or(0, |options| options.ids);
                let groups = BTreeSet::from_iter((0..ids).map(group_of));
                self.begin_step(Step::Groups, groups.len());
                for group in groups {
                    let log = log_of(&group);
                    let node = self.transactions.cutter.holders[&log];
                    let request = Request::Offsets { group, partitions: None };
                    let asker = self.cutter_at(log, node);
                    self.ask(node, Inbound::Group { log, asker, request });
                }
            }
            Step::Groups => {
                let logs = self.directory.logs();
                self.begin_step(Step::Partitions, logs.len());
                for log in logs {
                    let node = self.leader_said(log).unwrap_or_default();
                    self.ask(node, Inbound::ReadIndex { log, asker: self.cutter_at(log, node) });
                }
            }
            Step::Partitions => {
                let hold = self.transactions.cutter.attempt;
                self.ask_holders(Step::Release, &transactions::Request::Release { hold });
            }
            Step::Release => {
                self.counts.cuts_read += 1;
                let cut = std::mem::take(&mut self.transactions.cutter.cut);
                self.checkers.transactions.cut_taken(cut);
                self.end_cut();
            }
            Step::Rest => unreachable!("a pause awaits no answer"),
        }
    }
}
