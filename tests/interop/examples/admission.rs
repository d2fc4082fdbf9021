//! What it costs a leader to validate a batch of each client, codec and size, in microseconds:
//! `cargo run --release -p dlog-interop --example admission`.

use dlog_core::SizeClass;
use dlog_core::batch::{BatchHeader, check_records};
use dlog_core::portability::may_be_unportable;
use dlog_interop::recorded::{self, CLIENTS, Recorded};
use std::hint::black_box;
use std::time::Instant;

const ROUNDS: usize = 51;
/// A small batch is repeated in a round, since reading the clock would take longer than it does.
const RECORDS_PER_ROUND: u32 = 200;

fn microseconds(header: &BatchHeader, batch: &[u8]) -> f64 {
    let (repeats, began) = (RECORDS_PER_ROUND.div_ceil(header.record_count), Instant::now());
    for _ in 0..repeats {
        black_box(check_records(header, black_box(batch), SizeClass::Standard, usize::MAX))
            .expect("valid records");
        black_box(may_be_unportable(header, black_box(batch)));
    }
    began.elapsed().as_secs_f64() * 1e6 / f64::from(repeats)
}

fn main() {
    println!("| Codec | Flights | {} | Worst to best |", CLIENTS.join(" | "));
    println!("|---|{}", "---:|".repeat(CLIENTS.len() + 2));
    for Recorded { codec, count, batches } in recorded::all() {
        // The clients take turns, so that a slow moment of the machine affects all.
        let mut rounds = [(); ROUNDS]
            .map(|()| batches.each_ref().map(|(header, batch)| microseconds(header, batch)));
        let (mut best, mut worst) = (f64::MAX, 0.0);
        print!("| {codec} | {count} |");
        for (client, (header, _)) in batches.iter().enumerate() {
            if header.codec() != codec {
                print!(" plain |");
                continue;
            }
            rounds.sort_by(|one, other| one[client].total_cmp(&other[client]));
            let median = rounds[ROUNDS / 2][client];
            (best, worst) = (median.min(best), median.max(worst));
            let decimals = usize::from(median < 10.0) + usize::from(median < 1.0);
            print!(" {median:.decimals$} |");
        }
        println!(" {:.1} |", worst / best);
    }
}
