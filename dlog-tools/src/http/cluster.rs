//! Health, nodes and consumer groups over HTTP. The JSON is that of the command line's `-o json`.

use super::answer::{Answer, Answered};
use super::problem::Problem;
use super::recent::{Hour, LIST_SAMPLES};
use super::routes::Call;
use super::topics::{Listing, TOTAL};
use crate::format::show::node::describe_one;
use crate::format::show::{self, group};
use crate::format::units;
use dlog_client::Error;
use dlog_client::v1::{ListPartitionsRequest, NodeChange, NodeChangeStep, NodeStatsRequest};
use dlog_core::error::ErrorDetail;
use serde_json::json;
use std::cmp::Reverse;

/// The most moving partitions in an answer.
const MOVES_MAX: u32 = 200;

pub async fn health(call: Call) -> Answered {
    call.query.end()?;
    Ok(Answer::json(&show::cluster::health_json(&call.admin().health().await?)))
}

pub async fn status(call: Call) -> Answered {
    call.query.end()?;
    Ok(Answer::json(&show::cluster::status_json(&call.admin().status().await?)))
}

pub async fn nodes(call: Call) -> Answered {
    call.query.end()?;
    Ok(Answer::json(&show::cluster::nodes_json(&call.admin().nodes().await?)))
}

pub async fn node(call: Call) -> Answered {
    call.query.end()?;
    let described = describe_one(&call.caller.client, call.name()).await.map_err(|error| {
        let cause = error.downcast::<Error>().or_else(|error| error.downcast::<ErrorDetail>().map(Error::new));
        cause.map_or_else(|other| Problem::unavailable(&format!("{other:#}")), Problem::from)
    })?;
    Ok(Answer::json(&described.to_json()))
}

pub async fn drain(call: Call) -> Answered {
    change(call, NodeChange::Drain).await
}

pub async fn undrain(call: Call) -> Answered {
    change(call, NodeChange::Undrain).await
}

async fn change(mut call: Call, change: NodeChange) -> Answered {
    let dry_run = call.query.switch("dry_run")?;
    call.query.end()?;
    let changed = call.admin().change_node(call.name(), change, dry_run).await?;
    let step = |s: &NodeChangeStep| json!({"topic": s.topic, "partition": s.partition, "from": s.from, "to": s.to});
    let steps: Vec<_> = changed.steps.iter().map(step).collect();
    Ok(Answer::json(&json!({
        "name": call.name(), "before": changed.before, "state": changed.state, "steps": steps, "dry_run": dry_run,
    })))
}

/// The partitions that move, and the nodes that still have something to hand over.
pub async fn moves(call: Call) -> Answered {
    call.query.end()?;
    let admin = call.admin();
    let wanted = ListPartitionsRequest { moving: true, limit: MOVES_MAX, ..ListPartitionsRequest::default() };
    let (mut nodes, found) = tokio::try_join!(admin.nodes(), admin.page_of_partitions(None, wanted))?;
    nodes.retain(|node| node.state != "active" && node.leaders_to_move + node.replicas_to_move > 0);
    let mut partitions = Vec::new();
    for topic in &found.topics {
        partitions.extend(topic.partitions.iter().filter_map(|one| {
            let moving = one.moving.as_ref()?;
            Some(json!({
                "topic": topic.name, "partition": one.partition, "from": moving.voters, "to": one.replicas,
                "waits_for": moving.waits_for, "bytes_done": moving.bytes_done, "bytes_total": moving.bytes_total,
            }))
        }));
    }
    Ok(Answer::json(
        &json!({"partitions": partitions, "total": found.total, "nodes": show::cluster::nodes_json(&nodes)}),
    ))
}

pub async fn groups(mut call: Call) -> Answered {
    let Listing { prefix, after, sort, limit, recent } = Listing::take(&mut call.query, &["name", "lag"])?;
    let mut groups = call.admin().list_groups().await?;
    groups.retain(|group| group.group.starts_with(&prefix));
    let total = groups.len();
    groups.retain(|group| after.is_empty() || group.group > after);
    if sort == "lag" {
        groups.sort_by_key(|group| Reverse(group.lag_records));
    }
    groups.truncate(limit as usize);
    let mut list = group::list_json(&groups);
    if recent {
        let names = groups.iter().map(|group| group.group.clone()).collect();
        let wanted = NodeStatsRequest { groups: names, topics: Vec::new(), samples_max: LIST_SAMPLES };
        let hour = Hour::gather(&call.admin(), wanted).await?;
        groups.iter().enumerate().for_each(|(at, group)| list[at]["recent"] = hour.lag(&group.group).into());
    }
    Ok(Answer::json(&list).with(TOTAL, total))
}

pub async fn group(call: Call) -> Answered {
    call.query.end()?;
    Ok(Answer::json(&group::describe_json(&call.admin().describe_group(call.name()).await?, units::now_ms())))
}
