//! `dlog group seek`: moves the committed offsets of a group.

use super::Kind;
use crate::confirm;
use anyhow::Context;
use dlog_core::TopicName;
use dlog_core::text::escape;
use dlog_format::cli::args::Confirm;
use dlog_format::cli::{ClientArgs, similar};
use dlog_format::exit::Exit;
use dlog_format::records::range::From;
use dlog_format::records::seeking::{self, Move};
use dlog_format::{out, units};

#[derive(clap::Args, Debug)]
pub struct SeekArgs {
    /// Name of the group or queue; a group is created if it doesn't exist
    #[arg(value_name = "GROUP")]
    group: String,
    /// The topic, or one partition of it
    #[arg(long, value_name = "TOPIC[:PARTITION]", value_parser = topic)]
    topic: (TopicName, Option<u32>),
    /// New committed offset: earliest, latest, an offset, -N (the last N records of each
    /// partition), or @TIME (the first record with a timestamp at or after TIME; see `dlog consume
    /// --help`)
    #[arg(long, value_name = "START", value_parser = place, allow_hyphen_values = true)]
    to: From,
    /// Show what would change, without changing anything
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    confirm: Confirm,
    #[command(flatten)]
    client: ClientArgs,
}

fn topic(text: &str) -> Result<(TopicName, Option<u32>), String> {
    let (name, partition) = match text.split_once(':') {
        Some((name, partition)) => {
            let number =
                partition.parse().map_err(|_| format!("{partition:?} isn't a partition number"))?;
            (name, Some(number))
        }
        None => (text, None),
    };
    Ok((name.parse().map_err(|error| format!("{error}"))?, partition))
}

fn place(text: &str) -> Result<From, String> {
    From::parse(text, units::now_ms())
}

pub(super) async fn seek(args: SeekArgs, kind: Kind) -> anyhow::Result<Exit> {
    let group = format!("{} {}", kind.word(), escape(&args.group));
    let (topic, partition) = &args.topic;
    let admin = args.client.connect().await?.admin();
    let cannot = || format!("can't move {group}");
    let jobs = kind
        .check(&admin, &args.group, (&[topic.as_str()], *partition))
        .await
        .with_context(cannot)?;
    let moves =
        seeking::plan(&admin, &args.group, topic.as_str(), partition.as_slice(), args.to).await;
    let moves = similar::explain(&admin, topic.as_str(), moves).await.with_context(cannot)?;
    for Move { before, after, .. } in &moves {
        let was = before.map_or_else(|| "no offset".to_owned(), |offset| offset.to_string());
        let line = format!("{topic}/{}  {was} → {}", after.partition, after.offset);
        out::line(&line)?;
    }
    let redelivered: u64 = moves.iter().map(|one| one.redelivered).sum();
    if redelivered > 0 {
        out::note(format!(
            "warning: from there, up to {redelivered} finished jobs will be redelivered"
        ));
    }
    let is_forward = |one: &Move| one.before.is_none_or(|before| before < one.after.offset);
    if let Some(jobs) = &jobs
        && moves.iter().any(is_forward)
    {
        out::note(format!("warning: it has {jobs} there; those before the new start would go"));
        confirm::consent(args.confirm.yes || args.dry_run, &format!("Move {group}?")).await?;
    }
    let positions = moves.into_iter().map(|one| one.after).collect();
    if args.dry_run {
        out::note(format!(
            "nothing was changed; without --dry-run, {group} would move to these offsets"
        ));
        return Ok(Exit::Done);
    }
    admin.set_positions(&args.group, positions).await.with_context(cannot)?;
    out::note(format!("moved {group}"));
    Ok(Exit::Done)
}

#[cfg(test)]
mod tests {
    use super::*;
    use dlog_client::v1::PartitionOffsets;
    use seeking::offset;

    #[test]
    fn a_topic_may_name_one_partition() {
        let name = |name: &str| name.parse::<TopicName>().expect("valid");
        assert_eq!(topic("a.b"), Ok((name("a.b"), None)));
        assert_eq!(topic("a:3"), Ok((name("a"), Some(3))));
        assert!(topic("a:").is_err() && topic("a:x").is_err() && topic(":1").is_err());
    }

    #[test]
    fn a_group_never_goes_where_nothing_is() {
        let marks = PartitionOffsets {
            log_start: 5,
            high_watermark: 9,
            last_records_offset: Some(7),
            ..PartitionOffsets::default()
        };
        let all = [
            From::Earliest,
            From::Latest,
            From::Offset(2),
            From::Offset(8),
            From::Offset(99),
            From::Last(2),
        ];
        assert_eq!(all.map(|to| offset(to, &marks)), [5, 9, 5, 8, 9, 7]);
        assert_eq!(offset(From::At(1), &marks), 9, "nothing is so late yet");
    }
}
