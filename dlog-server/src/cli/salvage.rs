//! `dlog cluster backup --data-dir`: writes a backup from the files of stopped nodes.
//! It changes none of them.

mod copying;
mod remains;

use anyhow::{anyhow, ensure};
use dlog_backup::missing::{self, Missing, Why};
use dlog_backup::{BackupArgs, NewBackup, TopicFile, selection};
use dlog_core::{TopicName, text};
use dlog_format::cli::runtime;
use dlog_format::exit::Exit;
use dlog_format::show::table;
use dlog_format::{out, units};
use remains::{EACH_SIDE, Remains};
use serde_json::{Value, json};

pub fn run(args: BackupArgs) -> anyhow::Result<Exit> {
    runtime::run_local(false, move |_| salvage(&args))
}

fn salvage(args: &BackupArgs) -> anyhow::Result<Exit> {
    let remains = Remains::open(&args.data_dir, &args.journal_dir)?;
    let topics = remains.topics()?;
    let names = topics.iter().map(|(topic, _)| topic.name.clone()).collect();
    let (chosen, left_out) = selection::choose(names, &args.topic, "the data directory")?;
    selection::print_unselected(&left_out);
    let mut backup = NewBackup::create(&args.dir, &remains.cluster.to_string(), &chosen)?;
    let mut saved = Vec::new();
    let mut missing = Vec::new();
    for (mut topic, logs) in topics.into_iter().filter(|(topic, _)| chosen.contains(&topic.name)) {
        for (partition, log) in (0..).zip(logs) {
            let file = backup.partition(&TopicName::new(&topic.name)?, partition)?;
            let subject = format!("{}/{partition}", topic.name);
            let log = remains.merged(log)?;
            let log = log.map_err(|fork| {
                anyhow!("in {subject}, {fork}; {EACH_SIDE}, into an empty folder")
            })?;
            copying::copy(&log, file, &mut topic)?;
            missing.extend(log.forked_aside.iter().map(|node| Missing {
                subject: subject.clone(),
                why: Why::NotHeld,
                detail: format!(
                    "the replica in aside/ of {node} has another history, and is left out"
                ),
            }));
        }
        missing.extend(backup.finish_topic(topic.clone())?);
        saved.push(topic);
    }
    report(args, &saved, &missing, &left_out)?;
    let next = format!(
        "next: in a new cluster, {}",
        text::command("dlog cluster restore", &[args.dir.to_string_lossy()], "")
    );
    ensure!(
        missing.is_empty(),
        "some records may be missing, as the warnings say; all others are saved\n{next}"
    );
    out::note(next);
    Ok(Exit::Done)
}

fn report(
    args: &BackupArgs,
    saved: &[TopicFile],
    missing: &[Missing],
    left_out: &[String],
) -> anyhow::Result<()> {
    let tails = saved.iter().flat_map(|topic| {
        topic.unconfirmed.iter().map(|(number, it)| (format!("{}/{number}", topic.name), it.from))
    });
    if args.output.is_json() {
        let topics = saved.iter().map(|it| {
            json!({
                "name": it.name,
                "partitions": it.partitions.len(),
                "records": it.records(),
                "bytes": it.bytes(),
            })
        });
        out::json(&json!({
            "topics": Value::from_iter(topics), "left_out": left_out, "may_be_missing": missing,
            "unconfirmed_from": Value::from_iter(tails.clone()),
        }))?;
    } else {
        let row = |it: &TopicFile| {
            vec![
                it.name.clone(),
                it.partitions.len().to_string(),
                it.records().to_string(),
                units::show_bytes(it.bytes()),
            ]
        };
        table::print(
            &["TOPIC", "PARTITIONS", "RECORDS", "BYTES"],
            &Vec::from_iter(saved.iter().map(row)),
        )?;
    }
    missing::warn(missing);
    let tails =
        Vec::from_iter(tails.map(|(partition, from)| format!("{partition} from offset {from}")));
    if !tails.is_empty() {
        out::note(format!(
            "saved, but not known to have been acknowledged: {}",
            selection::list(&tails)
        ));
    }
    out::note(
        "warning: groups, queues, users, topic defaults and records in the object store are not \
         saved",
    );
    Ok(())
}
