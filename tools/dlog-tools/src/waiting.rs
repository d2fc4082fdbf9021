//! Waits for a slow change. Shows a progress bar on a terminal while bytes are copied, and
//! otherwise prints status lines with an estimate.

use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_format::cli::ClientArgs;
use dlog_format::cli::args::WAIT_DEFAULT;
use dlog_format::progress::Progress;
use dlog_format::{out, units};
use std::io::IsTerminal;
use std::time::{Duration, Instant};

/// Pause between two checks.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// How often progress is printed.
const REPORT_INTERVAL: Duration = Duration::from_secs(5);
/// How many checks in a row must find it done. A single one may fall into a moment without a
/// leader.
const CHECKS_DONE: u32 = 2;

/// What is left to do.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Remaining {
    /// Bytes that are still to be copied, as far as known.
    pub bytes: u64,
    /// A short description of the state.
    pub summary: String,
}

/// Polls until no work remains, and returns how long that took. A failed check is reported and
/// retried.
///
/// # Errors
/// After 10 minutes or `--timeout`, although the change continues.
pub async fn wait(
    args: &ClientArgs,
    mut check: impl AsyncFnMut() -> Result<Option<Remaining>, String>,
) -> anyhow::Result<Duration> {
    let timeout = args.timeout.unwrap_or(WAIT_DEFAULT);
    let began = Instant::now();
    let mut last_report = began;
    let mut done = 0;
    let mut bar = None;
    let mut most = 0;
    loop {
        let state = match check().await {
            Ok(None) => {
                done += 1;
                if done >= CHECKS_DONE {
                    return Ok(began.elapsed());
                }
                "nearly done".to_owned()
            }
            Ok(Some(left)) => {
                done = 0;
                most = most.max(left.bytes);
                if most > 0 && std::io::stderr().is_terminal() {
                    bar.get_or_insert_with(|| Progress::new(most)).at(most - left.bytes);
                }
                format!("{}{}", left.summary, estimate(began.elapsed(), most, left.bytes))
            }
            Err(why) => why,
        };
        if began.elapsed() >= timeout {
            drop(bar);
            let text = format!(
                "the change isn't complete after {} ({state}); it continues in the background",
                units::show_duration(timeout)
            );
            return Err(ErrorDetail::unknown(ErrorCode::Timeout, Stage::Replication, text).into());
        }
        if bar.is_none() && last_report.elapsed() >= REPORT_INTERVAL {
            last_report = Instant::now();
            out::note(format!("waiting: {state}"));
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

/// Estimates the remaining time from the rate so far. Empty if there is no basis for an estimate.
fn estimate(after: Duration, most: u64, left: u64) -> String {
    let done = most - left;
    if done == 0 || left == 0 {
        return String::new();
    }
    let rest = after.mul_f64(left as f64 / done as f64);
    format!("; about {} left", units::show_duration(rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_estimate_goes_by_what_was_done() {
        assert_eq!(estimate(Duration::from_secs(10), 300, 200), "; about 20s left");
        assert_eq!(estimate(Duration::from_secs(10), 300, 300), "", "nothing was done yet");
        assert_eq!(estimate(Duration::from_secs(10), 0, 0), "");
    }

    #[tokio::test]
    async fn one_good_look_is_not_enough() {
        let args = ClientArgs { server: None, login: None, timeout: Some(Duration::from_secs(60)) };
        let mut answers = [None, Some(Remaining::default()), None, None].into_iter();
        wait(&args, async || Ok(answers.next().expect("it stops in time"))).await.expect("done");
        assert!(answers.next().is_none());
        let late = ClientArgs { timeout: Some(Duration::ZERO), ..args };
        let error =
            wait(&late, async || Err("nobody answers".to_owned())).await.expect_err("too late");
        assert!(error.to_string().contains("nobody answers"), "{error}");
    }
}
