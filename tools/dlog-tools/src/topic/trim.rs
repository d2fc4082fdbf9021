//! `dlog topic trim`: deletes the oldest records of a topic, after showing how many.

use super::finished::Readers;
use crate::confirm;
use anyhow::Context;
use dlog_client::{Client, HeldBack, Offset};
use dlog_core::TopicName;
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_core::recovery_gaps::RecoveryGaps;
use dlog_core::text;
use dlog_format::cli::args::Confirm;
use dlog_format::cli::{ClientArgs, runtime, similar};
use dlog_format::exit::Exit;
use dlog_format::queue_losses::Queues;
use dlog_format::records::range::From;
use dlog_format::{out, units};
use dlog_protocol::v1::PartitionOffsets;
use std::collections::BTreeSet;

#[derive(clap::Args, Debug)]
pub struct TrimArgs {
    /// Name of the topic
    name: TopicName,
    /// The first record to keep: an offset, -N (keep the last N records of each partition), @TIME
    /// (the first record with a timestamp at or after TIME; see `dlog consume --help`), or latest
    /// (keep nothing)
    #[arg(long, value_name = "START", value_parser = to, allow_hyphen_values = true, required_unless_present = "finished")]
    to: Option<From>,
    /// Delete what all of the topic's queues and groups have finished, but no dead job that can be
    /// retried
    #[arg(long, conflicts_with = "to")]
    finished: bool,
    /// Trim only this partition; can be repeated [default: all partitions]
    #[arg(short, long, value_name = "N")]
    partition: Vec<u32>,
    #[command(flatten)]
    confirm: Confirm,
    /// Show what would be deleted, without changing anything
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    client: ClientArgs,
}

fn to(text: &str) -> Result<From, String> {
    match From::parse(text, units::now_ms()) {
        Ok(From::Earliest) | Err(_) => Err(format!(
            "{text:?} is not a valid start: write an offset, -N to keep the last N records, a time \
             like @-1h, or latest"
        )),
        place => place,
    }
}

/// The records to delete from one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Cut {
    partition: u32,
    log_start: u64,
    to: u64,
    /// Fewer than the offsets if the partition is compacted or was recovered.
    records: u64,
    /// Whether `records` may include markers and aborted records. An exact count would read them
    /// all.
    has_transactions: bool,
}

/// Trims the topic.
///
/// # Errors
/// If the cluster refuses the request. Without `--yes`, also if there is no terminal to confirm it.
pub fn trim(args: TrimArgs) -> anyhow::Result<Exit> {
    let look = format!("`{}`", text::command("dlog offsets", &[args.name.as_str()], ""));
    if args.confirm.yes || args.dry_run {
        return runtime::run_change(&look, trim_now(args));
    }
    let flags = if args.finished { "--finished --yes" } else { "--to START --yes" };
    confirm::check_terminal(
        "topic trim",
        &text::command("dlog topic trim", &[args.name.as_str()], flags),
    )?;
    runtime::run_until_interrupted(trim_now(args))
}

async fn trim_now(args: TrimArgs) -> anyhow::Result<Exit> {
    let client = args.client.connect().await?;
    let name = args.name.as_str();
    let cannot = || format!("can't trim topic {name}");
    let id = similar::explain(&client.admin(), name, client.admin().topic_id(name).await)
        .await
        .with_context(cannot)?;
    let cuts = cuts(&client, &args).await.with_context(cannot)?;
    let records: u64 = cuts.iter().map(|cut| cut.records).sum();
    if cuts.is_empty() {
        out::note(format!("topic {name} has no records there to delete; nothing was changed"));
        return Ok(Exit::Done);
    }
    if !args.finished {
        let offsets = std::collections::BTreeMap::from_iter(
            cuts.iter().map(|cut| (cut.partition, cut.log_start..cut.to)),
        );
        let queues = Queues::find(&client).await;
        let of_letters = queues
            .warnings_of_letters(&client, name, |it| offsets.get(&it).cloned().unwrap_or_default())
            .await;
        queues.warnings_of_trim(name, &offsets).into_iter().chain(of_letters).for_each(out::note);
    }
    if args.dry_run {
        for Cut { partition, log_start, to, records, has_transactions } in cuts {
            let records = show_count(records, has_transactions);
            out::line(&format!(
                "{name}/{partition}: {records} records would go, {log_start} to {}",
                to - 1
            ))?;
        }
        out::note("nothing was changed");
        return Ok(Exit::Done);
    }
    let partitions = if cuts.len() == 1 { "partition" } else { "partitions" };
    let records = show_count(records, cuts.iter().any(|cut| cut.has_transactions));
    let what = format!("{records} records of {} {partitions}", cuts.len());
    if !args.confirm.yes {
        out::note(format!(
            "{what} of topic {name} will be permanently deleted. Type its name to confirm:"
        ));
        confirm::typed(name, &format!("{what} of topic {name}")).await?;
    }
    let places = cuts.iter().map(|cut| (cut.partition, Offset(cut.to))).collect();
    client.admin().only_topic(id).trim(name, &places).await.with_context(cannot)?;
    out::note(format!("trimmed topic {name}: {what} were deleted"));
    Ok(Exit::Done)
}

fn show_count(records: u64, is_upper_bound: bool) -> String {
    if is_upper_bound { format!("up to {records}") } else { records.to_string() }
}

/// The records to delete, for each partition that has any.
async fn cuts(client: &Client, args: &TrimArgs) -> anyhow::Result<Vec<Cut>> {
    let to = args.to.unwrap_or(From::Latest);
    let query = to.start().query();
    let admin = client.admin();
    let mut marks = admin.offsets(args.name.as_str(), &args.partition, query).await?;
    // The markers of a commit that was just acknowledged may still be on their way.
    let mut open = HeldBack::default();
    let until = if let From::Offset(offset) = to { Some(offset) } else { None };
    marks.iter().for_each(|marks| open.note(marks, until));
    if !open.is_empty() {
        open.wait(&admin, args.name.as_str(), HeldBack::WAIT).await?;
        marks = admin.offsets(args.name.as_str(), &args.partition, query).await?;
    }
    if !open.is_empty() && until.is_none() {
        out::note(format!("warning: {}", open.warning(args.name.as_str())));
    }
    let readers =
        if args.finished { Some(Readers::find(client, args.name.as_str()).await?) } else { None };
    let mut cuts = Vec::new();
    let mut slowest = BTreeSet::new();
    for marks in &marks {
        let needed = readers.as_ref().map(|readers| readers.first_needed(marks.partition));
        let needed =
            needed.filter(|(offset, _)| marks.log_start.max(*offset) < marks.high_watermark);
        slowest.extend(needed.map(|(_, reader)| reader));
        let mut cut =
            cut(args.name.as_str(), marks, needed.map_or(to, |(offset, _)| From::Offset(offset)))?;
        let may_have_gaps = cut.log_start < marks.compacted_to
            || RecoveryGaps::may_end_in(&(cut.log_start..cut.to));
        if cut.records > 0 && may_have_gaps {
            let existing =
                admin.records_below(args.name.as_str(), cut.partition, Offset(cut.to)).await?;
            cut.records = existing.unwrap_or(cut.records);
        }
        cuts.extend((cut.to > cut.log_start).then_some(cut));
    }
    if !slowest.is_empty() {
        out::note(format!(
            "records stay for {}",
            Vec::from_iter(slowest.iter().copied()).join(", ")
        ));
    }
    if let Some(readers) = &readers {
        marks.iter().filter_map(|marks| readers.delayed_job(marks.partition)).for_each(out::note);
        slowest.iter().filter_map(|reader| readers.advice(reader)).for_each(out::note);
    }
    Ok(cuts)
}

fn cut(name: &str, marks: &PartitionOffsets, to: From) -> Result<Cut, ErrorDetail> {
    let partition = marks.partition;
    let log_start = marks.log_start;
    let end = marks.high_watermark;
    let to = match to {
        From::Offset(offset) if offset > end => {
            let text = if end < marks.uncommitted_end {
                format!(
                    "an open transaction begins at offset {end} of {name}/{partition}, so the \
                     partition can't begin at {offset} yet; see `dlog transaction list`"
                )
            } else {
                format!("{name}/{partition} ends at {end}, so it can't begin at {offset}")
            };
            return Err(ErrorDetail::rejected(ErrorCode::OffsetOutOfRange, Stage::Client, text));
        }
        _ => to.start().offset_in(marks),
    };
    Ok(Cut {
        partition,
        log_start,
        to,
        records: to.saturating_sub(log_start),
        has_transactions: marks.has_transactions,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_place_is_the_first_record_that_stays() {
        let marks = PartitionOffsets {
            partition: 3,
            log_start: 10,
            high_watermark: 50,
            at_offset: Some(20),
            last_records_offset: Some(45),
            ..PartitionOffsets::default()
        };
        let to = |place| cut("t", &marks, place).map(|cut| cut.to);
        assert_eq!(
            [to(From::Latest), to(From::At(7)), to(From::Last(5))],
            [Ok(50), Ok(20), Ok(45)]
        );
        assert_eq!([to(From::Offset(50)), to(From::Offset(3))], [Ok(50), Ok(3)]);
        let error = to(From::Offset(51)).expect_err("there is no such place");
        assert!(
            error.code == ErrorCode::OffsetOutOfRange && error.message.contains("t/3 ends at 50"),
            "{error}"
        );
        let late = PartitionOffsets { at_offset: None, ..marks.clone() };
        assert_eq!(cut("t", &late, From::At(7)).expect("all is older").to, 50);
    }

    #[test]
    fn what_deletes_nothing_is_no_place() {
        assert_eq!(to("-5"), Ok(From::Last(5)));
        assert!(to("earliest").is_err() && to("soon").is_err());
    }
}
