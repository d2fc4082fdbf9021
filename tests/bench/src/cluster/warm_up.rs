//! A JVM goes on compiling for minutes under load, and Kafka's rate rises meanwhile.

use crate::Result;
use crate::scale::Scale;
use std::time::{Duration, Instant};

/// Between two shorter rounds, a rate that is still rising changes by less than a tenth.
const ROUND: Duration = Duration::from_secs(60);
const ROUNDS_MAX: usize = 10;

/// Repeats a load at full speed, which returns its rate, until two rounds in a row agree within a
/// tenth.
pub fn until_steady(scale: Scale, mut load: impl FnMut() -> Result<f64>) -> Result<()> {
    if scale == Scale::Tiny {
        return load().map(drop);
    }
    until_two_agree(|| {
        let (began, mut rates) = (Instant::now(), Vec::new());
        while began.elapsed() < ROUND {
            rates.push(load()?);
        }
        let rate = rates.iter().sum::<f64>() / rates.len() as f64;
        eprintln!("  warm-up at full speed: {rate:.0} records/s");
        Ok(rate)
    })
}

fn until_two_agree(mut round: impl FnMut() -> Result<f64>) -> Result<()> {
    let mut before = round()?;
    for _ in 1..ROUNDS_MAX {
        let rate = round()?;
        if rate.max(before) <= 1.1 * rate.min(before) {
            return Ok(());
        }
        before = rate;
    }
    Err(format!(
        "Kafka's rate isn't steady after {ROUNDS_MAX} rounds at full speed; is the machine quiet?"
    )
    .into())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rounds_needed(rates: &[f64]) -> Option<usize> {
        let mut rates = rates.iter().cycle();
        let mut rounds = 0;
        let ended = until_two_agree(|| {
            rounds += 1;
            Ok(*rates.next().expect("it has no end"))
        });
        ended.ok().map(|()| rounds)
    }

    #[test]
    fn a_warm_up_lasts_until_the_rate_neither_rises_nor_falls() {
        assert_eq!(rounds_needed(&[100.0, 109.0]), Some(2));
        assert_eq!(rounds_needed(&[60.0, 100.0, 150.0, 120.0, 125.0]), Some(5));
        assert_eq!(rounds_needed(&[100.0, 120.0]), None);
    }
}
