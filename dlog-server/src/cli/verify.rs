//! `dlog verify`: checks every checksum of a stopped node's data directory. Never writes.

use super::inspect::{place_text, require_folder};
use anyhow::Context;
use dlog_storage::inspect::Damage;
use dlog_storage::verify::{VerifyReport, data_directory};
use dlog_storage::{DirectoryLock, OsDisk};
use dlog_tools::cli::progress::Progress;
use dlog_tools::cli::{Output, runtime};
use dlog_tools::format::exit::Exit;
use dlog_tools::format::out;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};

#[derive(clap::Args, Debug)]
pub struct VerifyArgs {
    /// Data directory of a stopped node
    #[arg(long, value_name = "DIR")]
    data_dir: PathBuf,
    #[command(flatten)]
    output: Output,
}

/// Checks and prints; exits with code 1 if something is damaged.
///
/// # Errors
/// If the directory can't be read, or a node uses it.
pub fn run(args: VerifyArgs) -> anyhow::Result<Exit> {
    runtime::run_local(false, move |_| verify(&args))
}

fn verify(args: &VerifyArgs) -> anyhow::Result<Exit> {
    let shown = args.data_dir.display();
    let cannot = || format!("can't verify {shown}");
    require_folder(&args.data_dir).with_context(cannot)?;
    // The lock keeps a node from starting during the check. If the lock file is missing, no node
    // has ever used the directory, and the file is not created.
    let lock = match args.data_dir.join("lock").is_file() {
        true => Some(DirectoryLock::acquire(&args.data_dir).with_context(cannot)?),
        false => None,
    };
    let disk = OsDisk::new(&args.data_dir).with_context(cannot)?;
    let mut progress = Progress::new(segment_bytes(&args.data_dir));
    let mut done = 0;
    let report = data_directory(&disk, "", &mut |bytes| {
        done += bytes;
        progress.at(done);
    });
    progress.finish();
    let report = report.map_err(|error| anyhow::anyhow!("{error}")).with_context(cannot)?;
    drop(lock);
    if args.output.is_json() {
        out::json(&to_json(&report))?;
        return Ok(if report.damage.is_empty() { Exit::Done } else { Exit::Failed });
    }
    out::line(&format!(
        "{} shards, {} logs, {} good frames, {} damaged places",
        report.shards,
        report.logs,
        report.frames,
        report.damage.len()
    ))?;
    if report.set_aside > 0 {
        out::line(&format!(
            "{} files were set aside during earlier starts; they are not needed and were not checked",
            report.set_aside
        ))?;
    }
    if !report.damage.is_empty() {
        out::line(&report.damage.iter().map(place_text).collect::<Vec<_>>().join("\n"))?;
        out::note("next: keep the other nodes running; the damaged replicas of this node must be rebuilt from them");
        return Ok(Exit::Failed);
    }
    Ok(Exit::Done)
}

/// About how many bytes there are to check. Files that can't be read count nothing; the check
/// itself will report them.
fn segment_bytes(dir: &Path) -> u64 {
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    let bytes = entries.map(|entry| match entry.metadata() {
        Ok(metadata) if metadata.is_dir() => segment_bytes(&entry.path()),
        Ok(metadata) if entry.path().extension().is_some_and(|extension| extension == "segment") => metadata.len(),
        _ => 0,
    });
    bytes.sum()
}

fn to_json(report: &VerifyReport) -> Value {
    let place = |d: &Damage| {
        json!({
            "file": d.path,
            "position": d.position,
            "bytes": d.bytes,
            "index": d.index.map(|index| index.0),
            "offset": d.offset.map(|offset| offset.0),
            "detail": d.detail,
        })
    };
    json!({
        "shards": report.shards,
        "logs": report.logs,
        "frames": report.frames,
        "set_aside": report.set_aside,
        "damaged": report.damage.iter().map(place).collect::<Vec<_>>(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use dlog_core::Offset;

    #[test]
    fn json_names_each_bad_place() {
        let bad = Damage {
            path: "a".into(),
            position: 5,
            bytes: 1,
            index: None,
            offset: Some(Offset(3)),
            detail: "d".into(),
        };
        let json = to_json(&VerifyReport { damage: vec![bad], ..VerifyReport::default() });
        assert_eq!((&json["damaged"][0]["file"], &json["damaged"][0]["offset"]), (&json!("a"), &json!(3)));
    }

    #[test]
    fn nothing_is_made_where_nothing_is() {
        let missing = std::env::temp_dir().join(format!("dlog-verify-missing-{}", std::process::id()));
        let args = VerifyArgs { data_dir: missing.clone(), output: Output::default() };
        assert_eq!(Exit::of_error(&verify(&args).expect_err("not a directory")), Exit::Failed);
        assert!(!missing.exists());
    }
}
