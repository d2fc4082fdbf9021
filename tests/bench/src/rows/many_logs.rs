//! Many logs against one: frames that arrive evenly, the same number of them queued.

use crate::figure::{Bar, Figure, Unit, median};
use crate::node::Node;
use crate::overlap::Overlap;
use crate::spent::Spent;
use crate::{Bench, Result};
use dlog_core::limits::{CHECKPOINT_LOGS_PER_FILE, JOURNAL_FILES_MAX, KIB};

/// Journal files that a checkpoint may wait for at most, as the engine has it.
const JOURNAL_FILES_BETWEEN: usize = (JOURNAL_FILES_MAX - 2) / 2;
/// Frames in one group: a small queue, and one frame of each log.
const QUEUED: [usize; 2] = [64, 1000];

/// Both queues, and what plain system calls reach with as many files.
pub fn run(bench: &Bench) -> Result<Vec<Figure>> {
    let mut figures = Vec::new();
    for queued in QUEUED {
        figures.extend([queue(bench, queued)?, bound(bench, queued)?]);
    }
    Ok(figures)
}

/// The same syncs and writes without an engine, in as many files against one.
fn bound(bench: &Bench, queued: usize) -> Result<Figure> {
    let files = bench.scale.many_logs;
    let payload_bytes = queued * KIB;
    // A checkpoint waits for more of the journal if many logs were written to.
    let journal_bytes = bench.scale.options().journal.file_bytes as usize;
    let overlap = |files: usize| Overlap {
        group_bytes: payload_bytes,
        payload_bytes,
        files,
        sync_every: journal_bytes * (1 + files / CHECKPOINT_LOGS_PER_FILE).min(JOURNAL_FILES_BETWEEN),
    };
    let count = bench.scale.run_bytes as usize / payload_bytes;
    let (mut values, mut rates) = (Vec::new(), (Vec::new(), Vec::new()));
    for _ in 0..bench.rounds {
        rates.0.push(overlap(1).run(&bench.place, count)?.bytes_per_second);
        bench.place.settle()?;
        rates.1.push(overlap(files).run(&bench.place, count)?.bytes_per_second);
        bench.place.settle()?;
        values.push(rates.1[rates.1.len() - 1] / rates.0[rates.0.len() - 1]);
    }
    Ok(Figure {
        what: format!(
            "The bound of that: groups of {queued} KiB written over and synced, while another thread brings each KiB into the next of \
             {files} files and syncs these as rarely as dlog does: against one file"
        ),
        bar: Bar::Told,
        unit: Unit::Percent,
        values,
        beside: format!(
            "{files} files {:.1} MB/s, one {:.1} MB/s; no code of dlog's in it",
            median(&rates.1) / 1e6,
            median(&rates.0) / 1e6
        ),
    })
}

fn queue(bench: &Bench, queued: usize) -> Result<Figure> {
    let logs = bench.scale.many_logs;
    let node = |name, logs| Node::start(bench, name, logs, KIB);
    let (mut one, mut many) = (node("one-log", 1)?, node("many-logs", logs)?);
    one.warm(queued)?;
    many.warm(queued)?;
    let (mut values, mut rates) = (Vec::new(), (Vec::new(), Vec::new()));
    let mut spent = (Spent::default(), Spent::default());
    for _ in 0..bench.rounds {
        bench.place.settle()?;
        let of_one = one.run(queued)?;
        bench.place.settle()?;
        let of_many = many.run(queued)?;
        spent.0 += of_one.spent;
        spent.1 += of_many.spent;
        rates.0.push(of_one.frames_per_second());
        rates.1.push(of_many.frames_per_second());
        values.push(of_many.frames_per_second() / of_one.frames_per_second());
    }
    drop((one, many));
    bench.place.remove("one-log")?;
    bench.place.remove("many-logs")?;
    let (of_one, of_many) = (median(&rates.0), median(&rates.1));
    Ok(Figure {
        what: format!(
            "{logs} logs, 1 KiB frames in turn, {queued} queued, durable: frames/s against one log, checkpoints included"
        ),
        bar: Bar::AtLeast(0.8),
        unit: Unit::Percent,
        values,
        beside: format!(
            "{logs} logs {of_many:.0} frames/s, {}; one log {of_one:.0} frames/s, {}",
            spent.1.text(),
            spent.0.text()
        ),
    })
}
