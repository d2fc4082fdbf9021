//! `dlog offsets`: where each partition of a topic begins and ends.

use super::each::each;
use anyhow::Context;
use dlog_client::OffsetsQuery;
use dlog_client::v1::PartitionOffsets;
use dlog_core::{TimestampMs, TopicName};
use dlog_format::cli::{ClientArgs, Output, runtime, similar};
use dlog_format::exit::Exit;
use dlog_format::show::table;
use dlog_format::show::topic::{high_watermark, offsets_json};
use dlog_format::{out, units};
use serde_json::Value;

#[derive(clap::Args, Debug)]
pub struct OffsetsArgs {
    /// Names of the topics
    #[arg(value_name = "TOPIC", required = true)]
    topics: Vec<TopicName>,
    /// Also show the offset of the first record with a timestamp at or after this time: an RFC 3339
    /// time, a date (UTC), milliseconds since 1970, or a relative time like -1h30m
    #[arg(long, value_name = "TIME", value_parser = at, allow_hyphen_values = true)]
    at: Option<i64>,
    #[command(flatten)]
    client: ClientArgs,
    #[command(flatten)]
    output: Output,
}

fn at(text: &str) -> Result<i64, String> {
    units::moment_ms(text, units::now_ms())
}

/// Asks the leader of each partition.
///
/// # Errors
/// The cluster's; also if one partition has no leader within the timeout.
pub fn run(args: OffsetsArgs) -> anyhow::Result<Exit> {
    runtime::run_until_interrupted(async move {
        let client = args.client.connect().await?;
        let mut found = Vec::new();
        let exit = each(&args.topics, async |topic| {
            let topic = topic.as_str();
            let query = OffsetsQuery { at: args.at.map(TimestampMs), ..OffsetsQuery::default() };
            let offsets = client.admin().offsets(topic, &[], query).await;
            let offsets = similar::explain(&client.admin(), topic, offsets).await;
            let offsets =
                offsets.with_context(|| format!("can't get the offsets of topic {topic}"))?;
            found.extend(offsets.into_iter().map(|offsets| (topic, offsets)));
            Ok(())
        });
        let exit = exit.await?;
        let several = args.topics.len() > 1;
        if !found.is_empty() || several {
            if args.output.is_json() {
                out::json(
                    &found
                        .iter()
                        .map(|(topic, offsets)| offsets_json(topic, offsets, several))
                        .collect::<Value>(),
                )?;
            } else {
                print_table(&found, several, args.at.is_some())?;
            }
        }
        Ok(exit)
    })
}

fn print_table(found: &[(&str, PartitionOffsets)], several: bool, at: bool) -> anyhow::Result<()> {
    let is_held_back = found.iter().any(|(_, o)| o.high_watermark < o.uncommitted_end);
    let columns = [
        ("TOPIC", several),
        ("PARTITION", true),
        ("LOG_START", true),
        ("HIGH_WATERMARK", true),
        ("LAST_STABLE", is_held_back),
        ("AT", at),
    ];
    let row = |(topic, o): &(&str, PartitionOffsets)| {
        let at = o.at_offset.map_or_else(|| "-".into(), |offset| offset.to_string());
        let offsets =
            [o.log_start, high_watermark(o), o.high_watermark].map(|offset| offset.to_string());
        let cells =
            [(*topic).to_owned(), o.partition.to_string()].into_iter().chain(offsets).chain([at]);
        cells.zip(columns).filter_map(|(cell, (_, is_shown))| is_shown.then_some(cell)).collect()
    };
    let rows: Vec<Vec<String>> = found.iter().map(row).collect();
    table::print(
        &Vec::from_iter(
            columns.into_iter().filter_map(|(name, is_shown)| is_shown.then_some(name)),
        ),
        &rows,
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_keys_are_the_contract() {
        let mut offsets = PartitionOffsets {
            partition: 1,
            log_start: 2,
            high_watermark: 9,
            ..Default::default()
        };
        assert_eq!(
            offsets_json("t", &offsets, false).to_string(),
            "{\"partition\":1,\"log_start\":2,\"high_watermark\":9,\"last_stable\":9,\"at\":null}"
        );
        (offsets.at_offset, offsets.uncommitted_end) = (Some(4), 12);
        let entry = offsets_json("t", &offsets, true);
        assert_eq!((&entry["at"], &entry["topic"]), (&json!(4), &json!("t")));
        assert_eq!((&entry["high_watermark"], &entry["last_stable"]), (&json!(12), &json!(9)));
    }
}
