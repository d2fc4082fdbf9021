//! `dlog partition transfer`: hands leadership of a partition to another of its replicas.

use anyhow::Context;
use dlog_client::{Client, ErrorCode};
use dlog_core::TopicName;
use dlog_core::error::{ErrorDetail, Stage};
use dlog_format::cli::args::{WAIT_DEFAULT, allow_long_wait};
use dlog_format::cli::{ClientArgs, similar};
use dlog_format::exit::Exit;
use dlog_format::out;
use std::time::{Duration, Instant};

/// Pause between two checks of `--wait`.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// How often `--wait` prints its progress.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);

#[derive(clap::Args, Debug)]
#[command(mut_arg("timeout", allow_long_wait))]
pub struct TransferArgs {
    /// The partition, like orders/0
    #[arg(value_name = "TOPIC/PARTITION", value_parser = place)]
    partition: (TopicName, u32),
    /// The new leader, which must hold an in-sync replica. It becomes the preferred leader, so
    /// leadership returns to it after a failure
    #[arg(long, value_name = "NAME")]
    to: String,
    /// Show what would be done, without changing anything
    #[arg(long)]
    dry_run: bool,
    /// Wait until the node is the leader, for at most --timeout (10m by default)
    #[arg(long)]
    wait: bool,
    #[command(flatten)]
    client: ClientArgs,
}

/// `TOPIC/PARTITION`.
pub(super) fn place(text: &str) -> Result<(TopicName, u32), String> {
    let bad = || format!("{text:?} is not a valid partition: write TOPIC/PARTITION, like orders/0");
    let (topic, partition) = text.rsplit_once('/').ok_or_else(bad)?;
    let topic = TopicName::new(topic).map_err(|error| error.to_string())?;
    Ok((topic, partition.parse().map_err(|_| bad())?))
}

pub async fn transfer(args: TransferArgs) -> anyhow::Result<Exit> {
    let topic = args.partition.0.as_str();
    let partition = args.partition.1;
    let place = format!("{topic}/{partition}");
    let to = args.to.as_str();
    let client = args.client.connect().await?;
    let answer = client.admin().transfer_leadership(topic, partition, to, args.dry_run).await;
    let answer = similar::explain(&client.admin(), topic, answer).await;
    let answer = answer.with_context(|| format!("can't transfer leadership of {place} to {to}"))?;
    let from = answer.from;
    if args.dry_run {
        out::line(&if from == to {
            format!("{place}: {to} leads already, and would stay the preferred leader")
        } else {
            format!(
                "{place}: leadership would go from {from} to {to}, the preferred leader from then \
                 on"
            )
        })?;
        out::note("nothing was changed");
        return Ok(Exit::Done);
    }
    if from == to {
        out::note(format!("{to} leads {place} already; it is the preferred leader"));
        return Ok(Exit::Done);
    }
    out::note(format!("leadership of {place} goes from {from} to {to}, usually within a second"));
    if args.wait {
        wait(&client, topic, partition, to, args.client.timeout.unwrap_or(WAIT_DEFAULT)).await?;
    }
    Ok(Exit::Done)
}

/// Returns once `to` leads.
async fn wait(
    client: &Client,
    topic: &str,
    partition: u32,
    to: &str,
    timeout: Duration,
) -> anyhow::Result<()> {
    let began = Instant::now();
    let mut last_report = began;
    loop {
        let leader = leader(client, topic, partition).await;
        if leader.as_deref() == Ok(to) {
            out::note(format!(
                "{to} leads {topic}/{partition} after {:.1} s",
                began.elapsed().as_secs_f64()
            ));
            return Ok(());
        }
        let state = match leader {
            Ok(leader) => format!("{leader} leads"),
            Err(why) => why,
        };
        if began.elapsed() >= timeout {
            let text = format!(
                "{to} doesn't lead {topic}/{partition} after {timeout:?} ({state}); it is the \
                 preferred leader, and `dlog partition describe` says what it waits for"
            );
            return Err(ErrorDetail::unknown(ErrorCode::Timeout, Stage::Replication, text).into());
        }
        if last_report.elapsed() >= REPORT_INTERVAL {
            last_report = Instant::now();
            out::note(format!("waiting for {to}: {state}"));
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

/// The name of the present leader, or why it isn't known.
async fn leader(client: &Client, topic: &str, partition: u32) -> Result<String, String> {
    let topics = client
        .admin()
        .list_partitions(Some(topic), Default::default())
        .await
        .map_err(|error| error.to_string())?
        .topics;
    let mut partitions = topics.into_iter().flat_map(|topic| topic.partitions);
    let found =
        partitions.find(|entry| entry.partition == partition).and_then(|entry| entry.leader);
    found.ok_or_else(|| "there is no leader".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partitions_are_named_by_topic_and_number() {
        let (topic, partition) = place("a.b-c/12").expect("good");
        assert_eq!((topic.as_str(), partition), ("a.b-c", 12));
        for bad in ["a", "a/", "/1", "a/x", "a/-1", "a b/1", "a/b/1"] {
            assert!(place(bad).is_err(), "{bad}");
        }
    }
}
