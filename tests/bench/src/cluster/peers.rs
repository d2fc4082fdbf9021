//! Other systems, which a command of the user measures in the same run.

use crate::Result;
use crate::samples::Samples;
use crate::scratch::Scratch;
use serde_json::Value;
use std::process::Command;

/// Runs the command, and reads the lines of JSON that it wrote to `$OUT`. If it fails, the lines
/// that it had written still count.
pub fn measure(scratch: &Scratch, command: &str, samples: &mut Samples) -> Result<()> {
    let out = std::path::absolute(scratch.path("peers.jsonl"))?;
    std::fs::write(&out, "")?;
    let status = Command::new("sh").args(["-c", command]).env("OUT", &out).env("RUNS", "1").status()?;
    let mut repeated = Samples::default();
    let read = std::fs::read_to_string(&out)?.lines().try_for_each(|line| add_line(line, &mut repeated));
    samples.add_medians(repeated);
    if status.success() { read } else { Err(format!("`{command}` ended with {status}").into()) }
}

/// Names the samples `peer.SYSTEM.LOAD.FIELD`, with the load's name in `loads.rs`.
fn add_line(line: &str, samples: &mut Samples) -> Result<()> {
    let line: Value = serde_json::from_str(line)?;
    let text = |field: &str| line[field].as_str().unwrap_or_default().to_lowercase();
    let load = match text("workload").chars().next() {
        Some('a') => "closed",
        Some('b') => "one",
        Some('c') => "open",
        _ => return Ok(()),
    };
    let peer = text("peer");
    let system = peer.split([' ', ',']).next().unwrap_or_default();
    let synced = if peer.ends_with("synced") { "_synced" } else { "" };
    for field in ["records_per_s", "p50_ms", "p99_ms", "server_cpu_s_per_1m"] {
        if let Some(value) = line[field].as_f64() {
            samples.add(format!("peer.{system}{synced}.{load}.{field}"), value);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_become_samples_named_by_system_and_load() {
        let mut samples = Samples::default();
        add_line(r#"{"peer": "Xlog R3", "workload": "B: one", "p50_ms": 1.5}"#, &mut samples).expect("JSON");
        add_line(r#"{"peer": "Xlog, synced", "workload": "C", "p99_ms": 4}"#, &mut samples).expect("JSON");
        assert_eq!(samples.get("peer.xlog.one.p50_ms"), Some(&[1.5][..]));
        assert_eq!(samples.get("peer.xlog_synced.open.p99_ms"), Some(&[4.0][..]));
        assert!(add_line("starting", &mut samples).is_err());
    }
}
