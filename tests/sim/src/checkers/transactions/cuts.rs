//! A cut has exactly the transfers whose inputs lie below its committed offsets, and each whole.
//! Cuts are judged at the end of a run, when the result of every transfer is known.

use super::{Stored, Transactions};
use dlog_consensus::OpenTransaction;
use dlog_core::{LogId, Offset};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug, Default)]
pub struct Cut {
    /// The offset of each id that was acknowledged before the cut began.
    least: BTreeMap<usize, i64>,
    pub offsets: BTreeMap<usize, i64>,
    pub logs: BTreeMap<LogId, (Offset, Vec<OpenTransaction>)>,
}

impl Transactions {
    pub fn begin_cut(&self) -> Cut {
        let least = self.ids.iter().map(|(id, progress)| (*id, progress.known)).collect();
        Cut { least, ..Cut::default() }
    }

    pub fn cut_taken(&mut self, cut: Cut) {
        self.cuts.push(cut);
    }

    pub(super) fn check_cut(&self, cut: &Cut) -> Result<(), String> {
        let offset_of = |id: &usize| cut.offsets.get(id).copied().unwrap_or(0);
        if let Some((id, least)) = cut.least.iter().find(|(id, least)| offset_of(id) < **least) {
            return Err(format!("a cut lacks offset {least} of id {id}, which was acknowledged"));
        }
        let mut read = BTreeSet::new();
        for (log, (end, open)) in &cut.logs {
            let is_open = |offset: &Offset, stored: &Stored| {
                open.iter().any(|it| it.producer.id == stored.producer && it.first <= *offset)
            };
            let stored = self.logs.get(log).into_iter().flat_map(|log| log.batches.range(..*end));
            let shown =
                stored.filter(|(offset, it)| it.commits != Some(false) && !is_open(offset, it));
            read.extend(shown.map(|(_, stored)| stored.key));
        }
        for (key, number) in &self.by_batch {
            let transfer = &self.transfers[*number];
            let is_in = transfer.result == Some(true) && transfer.input < offset_of(&transfer.id);
            if read.contains(key) != is_in {
                return Err(format!("a cut tears transfer {number} of id {}", transfer.id));
            }
        }
        Ok(())
    }
}
