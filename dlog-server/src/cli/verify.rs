//! `dlog verify`: checks every checksum of a stopped node's data directory. Never writes.

use super::inspect::place_text;
use super::stopped_node::StoppedNode;
use anyhow::Context;
use dlog_core::LogIndex;
use dlog_format::cli::{Output, runtime};
use dlog_format::exit::Exit;
use dlog_format::out;
use dlog_format::progress::Progress;
use dlog_node::lifecycle::damage::{check_shards, ways_back};
use dlog_recovery::StoredStates;
use dlog_replication::bootstrap::group_zero_replica;
use dlog_storage::directory::identity;
use dlog_storage::inspect::Damage;
use dlog_storage::inspect::verify::{VerifyReport, data_directory};
use dlog_storage::{Identity, StorageError};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};

#[derive(clap::Args, Debug)]
pub struct VerifyArgs {
    /// Data directory of a stopped node
    #[arg(long, value_name = "DIR")]
    data_dir: PathBuf,
    /// Directory of its journals, if that is no longer where the node had it
    #[arg(long, value_name = "DIR")]
    journal_dir: Option<PathBuf>,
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
    let node =
        StoppedNode::lock(&args.data_dir, args.journal_dir.as_slice()).with_context(cannot)?;
    let mut progress = Progress::new(segment_bytes(&args.data_dir));
    let mut done = 0;
    let report = data_directory(&node.disk, "", &mut |bytes| {
        done += bytes;
        progress.at(done);
    });
    progress.finish();
    let mut report = report.map_err(|error| anyhow::anyhow!("{error}")).with_context(cannot)?;
    let identity = identity::load(&node.disk, "").ok().flatten();
    report.damage.extend(
        identity.as_ref().map(|identity| check_state(&node, identity, &report)).unwrap_or_default(),
    );
    drop(node);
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
            "{} files were set aside during earlier starts; they are not needed and were not \
             checked",
            report.set_aside
        ))?;
    }
    if !report.damage.is_empty() {
        out::line(&report.damage.iter().map(place_text).collect::<Vec<_>>().join("\n"))?;
        let ways =
            ways_back(&args.data_dir, identity.as_ref().map_or("NAME", |identity| &identity.name));
        out::note(format!(
            "next: start the node, which repairs what it can, and see `dlog cluster health`. If it \
             doesn't start, {ways}"
        ));
        return Ok(Exit::Failed);
    }
    Ok(Exit::Done)
}

/// Checks the state store, and that it fits the shards.
fn check_state(node: &StoppedNode, identity: &Identity, report: &VerifyReport) -> Vec<Damage> {
    let (states, mut errors) = match node.states(identity.node, true) {
        Ok(states) => (states, Vec::new()),
        Err(error) => (StoredStates::new(), vec![error]),
    };
    let applied =
        |replica| states.get(&replica).map_or(LogIndex::ZERO, |state| state.found.applied);
    if errors.is_empty()
        && report.state_starts.iter().any(|(replica, start)| applied(*replica) < *start)
    {
        errors.push(StorageError::corrupt(
            "state",
            0,
            "files are missing or cut short, and the logs no longer have their changes",
        ));
    }
    errors.extend(
        check_shards(&node.disk, identity, applied(group_zero_replica(identity.node))).err(),
    );
    errors.extend(node.wrong_journal.clone());
    let damage = |error| {
        let (path, detail) = match error {
            StorageError::Corrupt { path, detail, .. }
            | StorageError::NeedsOperator { path, detail } => (path, detail),
            error => ("state".to_owned(), error.to_string()),
        };
        Damage { path, position: 0, bytes: 0, index: None, offset: None, detail }
    };
    errors.into_iter().map(damage).collect()
}

/// About how many bytes there are to check. Files that can't be read count nothing; the check
/// itself will report them.
fn segment_bytes(dir: &Path) -> u64 {
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    let bytes = entries.map(|entry| match entry.metadata() {
        Ok(metadata) if metadata.is_dir() => segment_bytes(&entry.path()),
        Ok(metadata)
            if entry.path().extension().is_some_and(|extension| extension == "segment") =>
        {
            metadata.len()
        }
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
        assert_eq!(
            (&json["damaged"][0]["file"], &json["damaged"][0]["offset"]),
            (&json!("a"), &json!(3))
        );
    }

    #[test]
    fn nothing_is_made_where_nothing_is() {
        let missing =
            std::env::temp_dir().join(format!("dlog-verify-missing-{}", std::process::id()));
        let args =
            VerifyArgs { data_dir: missing.clone(), journal_dir: None, output: Output::default() };
        assert_eq!(Exit::of_error(&verify(&args).expect_err("not a directory")), Exit::Failed);
        assert!(!missing.exists());
    }
}
