//! `dlog cluster restore --check`: reads a backup as a restore would, without a cluster.

use super::survey::{self, Inventory};
use super::{RestoreArgs, report};
use crate::archive::{Archive, TopicFile};
use crate::selection;
use anyhow::ensure;
use dlog_format::exit::Exit;
use dlog_format::show::table;
use dlog_format::{out, units};
use jiff::Timestamp;
use serde_json::{Value, json};

pub fn check(args: &RestoreArgs) -> anyhow::Result<Exit> {
    let archive = Archive::for_restore(&args.dir)?;
    let mut survey = Inventory::of(&archive, &args.topic)?;
    survey.damaged = survey::check_records(&archive, &Vec::from_iter(&survey.topics))?;
    let printed = if args.output.is_json() {
        out::json(&json!({
            "topics": Value::from_iter(survey.topics.iter().map(topic_json)),
            "left_out": survey.left_out,
            "damaged": report::damaged_json(&survey),
            "cluster_id": archive.cluster_id,
            "may_be_missing": survey.may_be_missing,
            "survivors": survey.survivors,
            "without_common_cut": survey.without_common_cut,
        }))
    } else {
        let rows = Vec::from_iter(survey.topics.iter().map(row));
        table::print(&["TOPIC", "PARTITIONS", "RECORDS", "BYTES", "SAVED"], &rows)
    };
    report::warn_of_gaps(&survey);
    report::print_damage(&survey);
    // First, because a closed pipe ends a command with 0.
    ensure!(survey.problems() == 0, "damaged files in the backup: {}", survey.problems());
    printed?;
    let records: u64 = survey.topics.iter().map(TopicFile::records).sum();
    let is_complete = survey.may_be_missing.is_empty()
        && survey.survivors.is_empty()
        && survey.without_common_cut.is_empty();
    let state = if is_complete { "intact" } else { "intact, but may be incomplete" };
    out::note(format!(
        "the backup is {state}: {records} records of {}",
        selection::topics(survey.topics.len())
    ));
    Ok(Exit::Done)
}

fn row(topic: &TopicFile) -> Vec<String> {
    let saved = topic.backed_up_at.as_ref().and_then(|at| at.parse::<Timestamp>().ok());
    vec![
        topic.name.clone(),
        topic.partitions.len().to_string(),
        topic.records().to_string(),
        units::show_bytes(topic.bytes()),
        saved.map_or_else(|| "-".to_owned(), |at| units::show_time(at.as_millisecond())),
    ]
}

fn topic_json(topic: &TopicFile) -> Value {
    json!({
        "name": topic.name,
        "partitions": topic.partitions.len(),
        "records": topic.records(),
        "bytes": topic.bytes(),
        "backed_up_at": topic.backed_up_at,
    })
}
