//! Has dying jobs copied to the dead-letter topic. They are finished only once a majority has the
//! copies.

use super::Ledger;
use crate::message::Message;
use crate::queue::Step;
use crate::queue::exchange::{Burial, Buried, Dying, Span};
use crate::queue::stored::RunState;
use dlog_core::MonotonicTime;
use dlog_core::mutants::{self, Mutant};
use std::ops::Range;
use std::time::Duration;

/// A burial without a result is sent again after this time. Its courier gives up sooner.
const REPEAT_AFTER: Duration = Duration::from_secs(12);
const PAUSE_AFTER_FAILURE: Duration = Duration::from_secs(1);
const RUNS_MAX: usize = 256;

/// A partition has one burial at a time.
#[derive(Default)]
pub(super) struct Undertaker {
    /// The id and the jobs of the one under way.
    sent: Option<(u64, Vec<Range<u64>>)>,
    pub(super) next_at: MonotonicTime,
    pub(super) trouble: Option<String>,
}

impl Ledger {
    /// Sends the next burial if one is due.
    pub(in crate::queue) fn bury(&mut self, step: &mut Step<'_>) {
        if self.runs.dying.jobs == 0 {
            return;
        }
        let Some(dead_letter) = &step.settings.dead_letter else {
            // The topic was taken out of the settings.
            for Dying { span, .. } in self.dying(usize::MAX) {
                self.keep_dead(step, span.offsets());
            }
            return;
        };
        if step.now.monotonic < self.undertaker.next_at {
            return;
        }
        let burial = Burial {
            queue: step.queue.to_owned(),
            // The clock makes it differ from those of this node's earlier coordinators too.
            id: step.now.monotonic.0,
            runs: self.dying(RUNS_MAX),
            dead_letter: dead_letter.to_string(),
            setter: step.setter.clone(),
            is_committed: step.settings.is_committed,
        };
        let jobs = Vec::from_iter(burial.runs.iter().map(|run| run.span.offsets()));
        if mutants::is(Mutant::FinishedBeforeCopy) {
            jobs.iter().for_each(|part| self.runs.replace(step, part.clone(), None));
        }
        self.undertaker.sent = Some((burial.id, jobs));
        self.undertaker.next_at = step.now.monotonic.plus(REPEAT_AFTER);
        step.messages.push(Message::Bury(Box::new(burial)));
    }

    fn dying(&self, runs_max: usize) -> Vec<Dying> {
        let runs = self.runs.dying.all().take(runs_max).map(|first| self.runs.get(first));
        let dying = runs.filter_map(|(offsets, jobs)| {
            let RunState::Dying(reason) = &jobs.state else { return None };
            Some(Dying {
                span: Span::new(self.runs.partition, offsets),
                deliveries: jobs.deliveries,
                reason: reason.clone(),
            })
        });
        dying.collect()
    }

    pub(in crate::queue) fn awaits_burial(&self, id: u64) -> bool {
        self.undertaker.sent.as_ref().is_some_and(|(awaited, _)| *awaited == id)
    }

    pub(in crate::queue) fn is_dying(&self, offsets: Range<u64>) -> bool {
        self.runs.within(offsets).any(|(_, jobs)| matches!(jobs.state, RunState::Dying(_)))
    }

    /// Takes the result of a burial.
    pub(in crate::queue) fn buried(
        &mut self,
        step: &mut Step<'_>,
        id: u64,
        result: Result<Buried, String>,
    ) {
        let Some((_, sent)) = self.undertaker.sent.take_if(|(awaited, _)| *awaited == id) else {
            return;
        };
        self.undertaker.trouble = result.as_ref().err().cloned();
        let Ok(Buried { below, copied, log_start, .. }) = result else {
            self.undertaker.next_at = step.now.monotonic.plus(PAUSE_AFTER_FAILURE);
            return;
        };
        self.undertaker.next_at = step.now.monotonic;
        self.marks.dead += copied;
        let parts = sent
            .into_iter()
            .flat_map(|offsets| self.runs.within(offsets.start..offsets.end.min(below)));
        for part in Vec::from_iter(parts.map(|(part, _)| part)) {
            self.runs.replace(step, part.clone(), None);
            self.lose(step, part.start..part.end.min(log_start));
        }
    }
}
