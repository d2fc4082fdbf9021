//! Other logs, measured by a command of their own in the same run.

use crate::{Measures, Result};
use serde_json::Value;
use std::process::Command;

/// Fields that are kept of a measurement.
const FIELDS: [&str; 4] = ["records_per_s", "p50_ms", "p99_ms", "server_cpu_s_per_1m"];

/// Runs the command and takes what it found, as `<first word of the peer>.<first letter of the
/// workload>.<field>`, in lower case. A peer whose name ends in `synced` has `_synced` after its
/// first word.
///
/// # Errors
/// It failed, or wrote something else than lines of JSON. Its earlier lines are taken all the same.
pub fn measure(command: &str, found: &mut Measures) -> Result<()> {
    let out = std::env::temp_dir().join(format!("dlog-peers-{}.jsonl", std::process::id()));
    std::fs::write(&out, "")?;
    let status = Command::new("sh").args(["-c", command]).env("OUT", &out).env("RUNS", "1").status()?;
    let lines = std::fs::read_to_string(&out)?;
    std::fs::remove_file(&out)?;
    for line in lines.lines() {
        take(&serde_json::from_str(line)?, found);
    }
    if !status.success() {
        return Err(format!("`{command}` ended with {status}").into());
    }
    Ok(())
}

fn take(measured: &Value, found: &mut Measures) {
    let text = |field: &str| measured[field].as_str().unwrap_or_default().to_lowercase();
    let (peer, workload) = (text("peer"), text("workload"));
    let synced = if peer.ends_with("synced") { "_synced" } else { "" };
    let (Some(peer), Some(workload)) = (peer.split(' ').next(), workload.get(..1)) else { return };
    for field in FIELDS {
        if let Some(value) = measured[field].as_f64() {
            found.insert(format!("{peer}{synced}.{workload}.{field}"), value);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_becomes_measures() {
        let mut found = Measures::new();
        take(&serde_json::json!({"peer": "Xlog R3", "workload": "B: one", "p50_ms": 1.5, "errors": 0}), &mut found);
        take(&serde_json::json!({"peer": "Xlog R3, synced", "workload": "B: one", "p50_ms": 4.0}), &mut found);
        assert_eq!(found, Measures::from([("xlog.b.p50_ms".into(), 1.5), ("xlog_synced.b.p50_ms".into(), 4.0)]));
    }
}
