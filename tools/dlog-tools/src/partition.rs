//! `dlog partition`: the partitions' replicas and leaders.

mod describe;
mod relocate;
mod transfer;

use anyhow::Context;
use dlog_client::v1::TopicDescription;
use dlog_core::TopicName;
use dlog_format::cli::{ClientArgs, Output, runtime, similar};
use dlog_format::exit::Exit;
use dlog_format::out;
use dlog_format::show::table;
use dlog_format::show::topic::{PARTITION_HEADINGS, partition_row, partitions_json};

#[derive(clap::Subcommand, Debug)]
pub enum PartitionCommand {
    /// List partitions with their leaders and replicas
    #[command(visible_alias = "ls")]
    List(ListArgs),
    /// Show who leads a partition, and why the other replicas don't
    Describe(describe::DescribeArgs),
    /// Transfer leadership of a partition to another replica, which becomes the preferred leader
    Transfer(transfer::TransferArgs),
    /// Move the replicas of a partition to other nodes
    Move(relocate::MoveArgs),
}

#[derive(clap::Args, Debug)]
pub struct ListArgs {
    /// List only the partitions of these topics [default: all topics]
    #[arg(value_name = "TOPIC")]
    topics: Vec<TopicName>,
    #[command(flatten)]
    client: ClientArgs,
    #[command(flatten)]
    output: Output,
}

pub fn run(command: PartitionCommand) -> anyhow::Result<Exit> {
    match command {
        PartitionCommand::List(args) => runtime::run_until_interrupted(list(args)),
        PartitionCommand::Describe(args) => {
            runtime::run_until_interrupted(describe::describe(args))
        }
        PartitionCommand::Transfer(args) => {
            runtime::run_change("`dlog partition list`", transfer::transfer(args))
        }
        PartitionCommand::Move(args) => {
            runtime::run_change("`dlog partition list`", relocate::relocate(args))
        }
    }
}

async fn list(args: ListArgs) -> anyhow::Result<Exit> {
    let client = args.client.connect().await?;
    let asked = args.topics.iter().map(|topic| Some(topic.as_str()));
    let all = args.topics.is_empty().then_some(None);
    let mut topics = Vec::new();
    for topic in asked.chain(all) {
        let found = client.admin().list_partitions(topic, Default::default()).await;
        let found = similar::explain(&client.admin(), topic.unwrap_or_default(), found).await;
        topics.extend(found.context("can't list the partitions")?.topics);
    }
    if args.output.is_json() {
        out::json(&partitions_json(&topics))?;
    } else {
        let (headings, rows) = list_table(&topics);
        table::print(&headings, &rows)?;
    }
    Ok(Exit::Done)
}

fn list_table(topics: &[TopicDescription]) -> (Vec<&'static str>, Vec<Vec<String>>) {
    let mut rows = Vec::new();
    for topic in topics {
        for partition in &topic.partitions {
            let mut row = vec![topic.name.clone()];
            row.extend(partition_row(partition));
            rows.push(row);
        }
    }
    let mut headings = vec!["TOPIC"];
    headings.extend(PARTITION_HEADINGS);
    (headings, rows)
}

#[cfg(test)]
mod tests {
    use super::*;
    use dlog_client::v1::PartitionDescription;

    #[test]
    fn the_keys_are_those_of_describe_and_the_topic() {
        let partition = PartitionDescription {
            partition: 1,
            leader: Some("n2".into()),
            replicas: vec!["n1".into(), "n2".into()],
            in_sync: vec!["n2".into()],
            log_start: 1,
            high_watermark: 9,
            term: 3,
            bytes: 77,
            ..PartitionDescription::default()
        };
        let topics = [TopicDescription {
            name: "t".into(),
            partitions: vec![partition],
            ..Default::default()
        }];
        assert_eq!(
            partitions_json(&topics).to_string(),
            "[{\"topic\":\"t\",\"partition\":1,\"leader\":\"n2\",\"replicas\":[\"n1\",\"n2\"],\"in_sync\":[\"n2\"],\"log_start\":1,\"high_watermark\":9,\"term\":3,\"bytes\":77,\"compaction\":null}]"
        );
        let (headings, rows) = list_table(&topics);
        assert_eq!((headings.len(), rows[0][..3].join(" ")), (rows[0].len(), "t 1 n2".to_owned()));
        assert_eq!(partitions_json(&[]).to_string(), "[]");
    }
}
