//! Health, nodes and consumer groups over HTTP. The JSON is that of the command line's `-o json`.

use super::problem::Problem;
use super::recent::{History, LIST_SAMPLES};
use super::response::{HttpResponse, HttpResult};
use super::routes::Call;
use super::topics::{Listing, TOTAL};
use dlog_client::Error;
use dlog_client::v1::{ListPartitionsRequest, NodeChange, NodeChangeStep, NodeStatsRequest};
use dlog_core::error::ErrorDetail;
use dlog_format::racks::Layout;
use dlog_format::show::cluster::{HealthJson, StatusJson};
use dlog_format::show::group::{GroupJson, GroupSummaryJson};
use dlog_format::show::node::{NodeJson, describe_one};
use dlog_format::show::racks::{self, RacksJson};
use dlog_format::show::series::SeriesJson;
use dlog_format::units;
use serde::Serialize;
use std::cmp::Reverse;
use utoipa::ToSchema;

/// The most moving partitions in an answer.
const MOVES_MAX: u32 = 200;
/// The values of `?sort`.
pub const GROUP_ORDERS: &[&str] = &["name", "lag"];

#[derive(Serialize, ToSchema)]
#[schema(as = NodeChange)]
pub struct NodeChangeJson<'a> {
    name: &'a str,
    before: String,
    state: String,
    #[schema(inline)]
    steps: Vec<StepJson>,
    dry_run: bool,
    /// Present if the loss of another rack would stop more while the drained node is stopped
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    warning: Option<String>,
}

#[derive(Serialize, ToSchema)]
struct StepJson {
    topic: String,
    partition: u32,
    from: String,
    to: String,
}

#[derive(Serialize, ToSchema)]
#[schema(as = Moves)]
pub struct MovesJson<'a> {
    #[schema(inline)]
    partitions: Vec<MoveJson<'a>>,
    total: u32,
    nodes: Vec<NodeJson>,
}

#[derive(Serialize, ToSchema)]
struct MoveJson<'a> {
    topic: &'a str,
    partition: u32,
    from: &'a [String],
    to: &'a [String],
    waits_for: &'a [String],
    bytes_done: u64,
    bytes_total: u64,
}

pub async fn health(call: Call) -> HttpResult {
    call.query.end()?;
    Ok(HttpResponse::json(&HealthJson::new(&call.admin().health().await?)))
}

pub async fn status(call: Call) -> HttpResult {
    call.query.end()?;
    Ok(HttpResponse::json(&StatusJson::new(&call.admin().status().await?)))
}

pub async fn nodes(call: Call) -> HttpResult {
    call.query.end()?;
    Ok(HttpResponse::json(&NodeJson::list(&call.admin().nodes().await?)))
}

pub async fn racks(call: Call) -> HttpResult {
    call.query.end()?;
    let admin = call.admin();
    // The status checks the caller's role, which the layout of a cluster without racks doesn't.
    let (_, layout) = tokio::try_join!(admin.status(), Layout::ask(&admin))?;
    Ok(HttpResponse::json(&RacksJson::new(&layout)))
}

pub async fn node(call: Call) -> HttpResult {
    call.query.end()?;
    let described = describe_one(&call.caller.client, call.name()).await.map_err(|error| {
        let cause = error
            .downcast::<Error>()
            .or_else(|error| error.downcast::<ErrorDetail>().map(Error::new));
        cause.map_or_else(|other| Problem::unavailable(&format!("{other:#}")), Problem::from)
    })?;
    Ok(HttpResponse::json(&NodeJson::detailed(&described)))
}

pub async fn drain(call: Call) -> HttpResult {
    change(call, NodeChange::Drain).await
}

pub async fn undrain(call: Call) -> HttpResult {
    change(call, NodeChange::Undrain).await
}

async fn change(mut call: Call, change: NodeChange) -> HttpResult {
    let dry_run = call.query.switch("dry_run")?;
    call.query.end()?;
    let mut warning = None;
    if change == NodeChange::Drain {
        warning = racks::warning(&Layout::ask(&call.admin()).await, |it| {
            racks::warning_of_drain(it, call.name())
        });
    }
    let changed = call.admin().change_node(call.name(), change, dry_run).await?;
    let step =
        |NodeChangeStep { topic, partition, from, to, .. }| StepJson { topic, partition, from, to };
    let steps = changed.steps.into_iter().map(step).collect();
    Ok(HttpResponse::json(&NodeChangeJson {
        name: call.name(),
        before: changed.before,
        state: changed.state,
        steps,
        dry_run,
        warning,
    }))
}

/// The partitions that move, and the nodes that still have something to hand over.
pub async fn moves(call: Call) -> HttpResult {
    call.query.end()?;
    let admin = call.admin();
    let wanted = ListPartitionsRequest {
        moving: true,
        limit: MOVES_MAX,
        ..ListPartitionsRequest::default()
    };
    let (mut nodes, found) = tokio::try_join!(admin.nodes(), admin.list_partitions(None, wanted))?;
    nodes.retain(|node| node.state != "active" && node.leaders_to_move + node.replicas_to_move > 0);
    let mut partitions = Vec::new();
    for topic in &found.topics {
        partitions.extend(topic.partitions.iter().filter_map(|one| {
            let moving = one.moving.as_ref()?;
            Some(MoveJson {
                topic: &topic.name,
                partition: one.partition,
                from: &moving.voters,
                to: &one.replicas,
                waits_for: &moving.waits_for,
                bytes_done: moving.bytes_done,
                bytes_total: moving.bytes_total,
            })
        }));
    }
    Ok(HttpResponse::json(&MovesJson {
        partitions,
        total: found.total,
        nodes: NodeJson::list(&nodes),
    }))
}

pub async fn groups(mut call: Call) -> HttpResult {
    let topic = call.query.one("topic")?;
    let listing = Listing::take(&mut call.query, GROUP_ORDERS)?;
    let Listing { sort, limit, recent, .. } = listing;
    let wanted =
        dlog_client::v1::ListGroupsRequest { topic: topic.unwrap_or_default(), without_lag: false };
    let groups = call.admin().list_groups(wanted).await?;
    let mut groups = dlog_jobs::without_bookkeeping(&call.admin(), groups).await;
    let total = listing.select(&mut groups, |group| &group.group);
    if sort == "lag" {
        groups.sort_by_key(|group| Reverse(group.lag_records));
    }
    groups.truncate(limit as usize);
    let mut history = None;
    if recent {
        let names = groups.iter().map(|group| group.group.clone()).collect();
        let wanted =
            NodeStatsRequest { groups: names, topics: Vec::new(), samples_max: LIST_SAMPLES };
        history = Some(History::gather(&call.admin(), wanted).await?);
    }
    let lag =
        |group: &str| history.as_ref().map(|history| SeriesJson::integers(history.lag(group)));
    let list =
        Vec::from_iter(groups.iter().map(|group| GroupSummaryJson::new(group, lag(&group.group))));
    Ok(HttpResponse::json(&list).with(TOTAL, total))
}

pub async fn group(mut call: Call) -> HttpResult {
    let name = call.name_in_path_or_query("group")?;
    call.query.end()?;
    Ok(HttpResponse::json(&GroupJson::new(
        &call.admin().describe_group(&name).await?,
        units::now_ms(),
    )))
}

pub async fn delete_group(mut call: Call) -> HttpResult {
    let name = call.name_in_path_or_query("group")?;
    call.end_without_body("its parameters after a ?").await?;
    dlog_jobs::delete_group(&call.admin(), &name, Vec::new()).await?;
    Ok(HttpResponse::empty())
}
