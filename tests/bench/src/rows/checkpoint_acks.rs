//! How long acks take while a checkpoint runs, against those while none does.

use crate::figure::{Bar, Figure, Unit, median, quantile};
use crate::node::Node;
use crate::raw::micros;
use crate::{Bench, Result};
use dlog_core::limits::KIB;

/// Frames in each group.
const QUEUED: usize = 64;
/// Bytes of frames that are made at once, while nothing is measured: what is left of them when a
/// part is over isn't counted.
const DEALT_BYTES: u64 = 4 << 20;
/// Acks of each kind in one turn, at least: the p99 of fewer is an accident.
const ACKS_MIN: usize = 500;

/// Many logs, and one.
pub fn run(bench: &Bench) -> Result<Vec<Figure>> {
    Ok(vec![logs(bench, bench.scale.many_logs)?])
}

fn logs(bench: &Bench, logs: usize) -> Result<Figure> {
    let mut node = Node::start(bench, "checkpoint", logs, KIB)?;
    node.warm(QUEUED)?;
    let (mut values, mut p99) = (Vec::new(), (Vec::new(), Vec::new()));
    for _ in 0..bench.rounds {
        bench.place.settle()?;
        let (during, without) = turn(bench, &mut node)?;
        let (during, without) = (quantile(&during, 0.99), quantile(&without, 0.99));
        values.push(during / without);
        p99.0.push(during);
        p99.1.push(without);
    }
    // Its thread may still be making files.
    drop(node);
    bench.place.remove("checkpoint")?;
    Ok(Figure {
        what: format!(
            "p99 of acks while a checkpoint runs against none, {logs} logs, {QUEUED} frames of 1 KiB a group"
        ),
        bar: Bar::AtMost(2.0),
        unit: Unit::Times,
        values,
        beside: format!("{:.0} µs against {:.0} µs", median(&p99.0), median(&p99.1)),
    })
}

/// Acks during checkpoints and without, in microseconds: groups without one until a journal file is
/// full, then groups until the checkpoint that is due by then is finished. An ack waits for what
/// the round before left to do.
fn turn(bench: &Bench, node: &mut Node) -> Result<(Vec<f64>, Vec<f64>)> {
    let enough = ACKS_MIN.min(bench.scale.small_writes);
    let (mut during, mut without) = (Vec::new(), Vec::new());
    while during.len() < enough || without.len() < enough {
        node.hold_checkpoints = true;
        node.settle()?;
        let mut quiet = 0;
        acks(node, &mut without, |node| {
            quiet += 1;
            node.wants_checkpoint() && quiet >= enough
        })?;
        node.hold_checkpoints = false;
        let before = node.checkpoints();
        acks(node, &mut during, |node| node.checkpoints() > before)?;
    }
    Ok((during, without))
}

/// Rounds until `is_over`, asked after each.
fn acks(node: &mut Node, each: &mut Vec<f64>, mut is_over: impl FnMut(&Node) -> bool) -> Result<()> {
    let (mut left, mut over) = (0.0, false);
    while !over {
        for writes in node.deal(QUEUED, DEALT_BYTES) {
            let spent = node.round(writes)?;
            if !over {
                each.push(left + micros(spent.commit));
            }
            left = micros(spent.after_ack());
            over |= is_over(node);
        }
    }
    Ok(())
}
