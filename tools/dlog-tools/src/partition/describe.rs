//! `dlog partition describe`: who leads a partition, and why the other replicas don't.

use super::transfer::place;
use anyhow::Context;
use dlog_client::v1::LeaderDescription;
use dlog_core::TopicName;
use dlog_format::cli::{ClientArgs, Output, similar};
use dlog_format::exit::Exit;
use dlog_format::out;
use dlog_format::show::table;
use serde_json::{Value, json};

#[derive(clap::Args, Debug)]
pub struct DescribeArgs {
    /// The partition, like orders/0
    #[arg(value_name = "TOPIC/PARTITION", value_parser = place)]
    partition: (TopicName, u32),
    #[command(flatten)]
    client: ClientArgs,
    #[command(flatten)]
    output: Output,
}

pub async fn describe(args: DescribeArgs) -> anyhow::Result<Exit> {
    let topic = args.partition.0.as_str();
    let partition = args.partition.1;
    let admin = args.client.connect().await?.admin();
    let found =
        similar::explain(&admin, topic, admin.describe_leader(topic, partition).await).await;
    let found = found.with_context(|| format!("can't describe {topic}/{partition}"))?;
    if args.output.is_json() {
        out::json(&to_json(topic, partition, &found))?;
    } else {
        table::print(&["NODE", "ROLE", "PREFERRED", "WHY_IT_FOLLOWS"], &rows(&found))?;
    }
    Ok(Exit::Done)
}

fn to_json(topic: &str, partition: u32, found: &LeaderDescription) -> Value {
    let followers = found
        .followers
        .iter()
        .map(|it| json!({"node": it.node, "reason": it.code, "detail": it.detail}));
    json!({
        "topic": topic,
        "partition": partition,
        "leader": found.leader,
        "preferred": found.preferred,
        "followers": Value::from_iter(followers),
    })
}

fn rows(found: &LeaderDescription) -> Vec<Vec<String>> {
    let row = |node: &str, role: &str, why: &str| {
        let preferred = if node == found.preferred { "yes" } else { "no" };
        [node, role, preferred, why].map(str::to_owned).to_vec()
    };
    let mut rows = vec![row(&found.leader, "leader", "-")];
    rows.extend(found.followers.iter().map(|it| row(&it.node, "follower", &it.detail)));
    rows
}
