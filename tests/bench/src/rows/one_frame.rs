//! One log, one frame of 1 KiB at a time: how long until it is durable.

use crate::figure::{Bar, Figure, Unit, median};
use crate::node::Node;
use crate::overlap::Overlap;
use crate::raw::{LAYOUTS, RawRounds, RawSample, micros};
use crate::{Bench, Result};
use dlog_core::limits::{JOURNAL_GROUP_ALIGN, KIB};

/// Pairs it with raw writes of the same bytes.
pub fn run(bench: &Bench) -> Result<Vec<Figure>> {
    let mut node = Node::start(bench, "one-frame", 1, KIB)?;
    let mut raw = RawRounds::default();
    let (mut acks, mut commits, mut plain) = (Vec::new(), Vec::new(), Vec::new());
    let group_bytes = JOURNAL_GROUP_ALIGN as usize;
    let overlap = Overlap { group_bytes, payload_bytes: KIB, files: 1, sync_every: bench.scale.raw_bytes };
    for _ in 0..bench.rounds {
        raw.run(&bench.place, &LAYOUTS, KIB, bench.scale.raw_writes(KIB))?;
        bench.place.settle()?;
        let (mut whole, mut commit) = (Vec::new(), Vec::new());
        for writes in node.deal(1, (bench.scale.small_writes * KIB) as u64) {
            let spent = node.round(writes)?;
            whole.push(micros(spent.total()));
            commit.push(micros(spent.commit));
        }
        bench.place.settle()?;
        plain.push(median(&overlap.run(&bench.place, bench.scale.small_writes)?.each));
        acks.push(median(&whole));
        commits.push(median(&commit));
    }
    drop(node);
    bench.place.remove("one-frame")?;
    let (layout, costs) = raw.fastest(RawSample::p50);
    let against = |p50: &[f64]| p50.iter().zip(&costs).map(|(one, raw)| one / raw).collect::<Vec<_>>();
    let (name, rounds) = (layout.name(), raw.text());
    Ok(vec![
        Figure {
            what: "One log, one 1 KiB frame at a time, durable: p50 of the whole round against raw".to_string(),
            bar: Bar::AtMost(1.15),
            unit: Unit::Times,
            values: against(&acks),
            beside: format!("dlog {:.0} µs; raw is {name}: {rounds}", median(&acks)),
        },
        Figure {
            what: "The same, p50 of the commit alone: a frame that comes when nothing else is to be done".to_string(),
            bar: Bar::Told,
            unit: Unit::Times,
            values: against(&commits),
            beside: format!("dlog {:.0} µs", median(&commits)),
        },
        Figure {
            what: "The bound of the whole round: a block written over and synced, and another thread told, which brings the KiB into \
                   a file: p50 against the same raw"
                .to_string(),
            bar: Bar::Told,
            unit: Unit::Times,
            values: against(&plain),
            beside: format!("{:.0} µs; no code of dlog's in it", median(&plain)),
        },
    ])
}
