//! Lists, retries and discards the jobs of a queue. The JSON is that of `dlog queue`.

use super::problem::Problem;
use super::response::{HttpResponse, HttpResult};
use super::routes::Call;
use super::topics::parsed_within;
use dlog_client::v1::JobState;
use dlog_core::limits::{KIB, MIB};
use dlog_format::show::queue::{ListedJobJson, ReportJson};
use dlog_jobs::{Change, Goal, Jobs, Known, Plan, Reasons, Report};
use serde::{Deserialize, Serialize};
use std::time::Instant;
use utoipa::ToSchema;

pub const STATES: &[&str] = &["dead", "delayed", "locked", "dying"];
pub const ORDERS: &[&str] = &["offset", "newest"];
pub const DISCARDED_STATES: &[&str] = &["dead", "delayed"];
pub const LIMIT_MAX: u32 = 200;
pub const VALUE_BYTES_MAX: u32 = 16 * KIB as u32;
/// Enough for about 300,000 ranges of jobs.
const PLAN_BYTES_MAX: usize = 8 * MIB;

#[derive(Serialize, ToSchema)]
#[schema(as = JobList)]
pub struct JobListJson<'a> {
    jobs: Vec<ListedJobJson<'a>>,
    /// Whether there is a further page
    more: bool,
    /// Whether jobs may be missing, since their topics are forbidden, their letters can't be read,
    /// their reasons are unknown, or the backlog was too long to be searched for delays
    incomplete: bool,
    /// With order=newest: the reasons of all dead jobs, the most frequent first
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(inline, nullable = false)]
    reasons: Option<Vec<ReasonJson>>,
    /// With order=newest: the dead jobs whose reasons the queue no longer has, or only letters do
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    without_reason: Option<u64>,
}

#[derive(Serialize, ToSchema)]
struct ReasonJson {
    reason: String,
    jobs: u64,
}

/// With `planned`, the answer of a dry run.
#[derive(Serialize)]
struct PlannedReportJson {
    #[serde(flatten)]
    report: ReportJson,
    plan: String,
}

/// What a change with `planned` reads of that answer.
#[derive(Deserialize)]
struct PlanJson {
    plan: String,
}

pub async fn list(mut call: Call) -> HttpResult {
    let queue = call.name_in_path_or_query("queue")?;
    let state = match call.query.choice("state", STATES)? {
        "delayed" => JobState::Delayed,
        "locked" => JobState::Locked,
        "dying" => JobState::Dying,
        _ => JobState::Dead,
    };
    let skip = u64::from(call.query.number("skip", 0..=u32::MAX)?.unwrap_or(0));
    let limit = call.query.number("limit", 1..=LIMIT_MAX)?.unwrap_or(50);
    let value_max = call.query.number("value_max", 0..=VALUE_BYTES_MAX)?.unwrap_or(KIB as u32);
    let is_newest_first = call.query.choice("order", ORDERS)? == "newest";
    let reason = call.query.one("reason")?;
    call.query.end()?;
    let needs_all = is_newest_first || reason.is_some();
    if needs_all && state != JobState::Dead {
        return Err(Problem::invalid("order=newest and reason apply only to state=dead"));
    }
    let enough = if needs_all { u64::MAX } else { skip + u64::from(limit) + 1 };
    let mut known = Known::find(&call.admin(), &queue, state, enough).await?;
    let counted = is_newest_first.then(|| known.reasons());
    let mut left_out = reason.and_then(|reason| known.keep_reason(&reason));
    if state == JobState::Delayed && known.count() < enough {
        left_out = known.add_unexamined(&call.caller.client, None).await?;
    }
    let client = &call.caller.client;
    let hidden = known.hidden;
    let mut all = if is_newest_first {
        Jobs::open_newest_first(client, known).await
    } else {
        Jobs::open(client, known).await
    };
    all.skip(skip).await?;
    let page = all.page(limit as usize, Some(value_max as usize)).await?;
    let more = all.next().await?.is_some();
    let reasons = |Reasons { counts, .. }| {
        counts.into_iter().map(|(reason, jobs)| ReasonJson { reason, jobs }).collect()
    };
    Ok(HttpResponse::json(&JobListJson {
        jobs: page.iter().map(ListedJobJson::new).collect(),
        more,
        incomplete: hidden > 0 || all.failure.is_some() || left_out.is_some(),
        without_reason: counted.as_ref().map(|counted| counted.without),
        reasons: counted.map(reasons),
    }))
}

pub async fn retry(mut call: Call) -> HttpResult {
    let overwrites = call.query.switch("overwrite")?;
    change(call, Goal::Retry, overwrites).await
}

pub async fn discard(mut call: Call) -> HttpResult {
    let is_delayed = call.query.choice("state", DISCARDED_STATES)? == "delayed";
    change(call, if is_delayed { Goal::DiscardDelayed } else { Goal::Discard }, false).await
}

async fn change(mut call: Call, goal: Goal, overwrites: bool) -> HttpResult {
    let queue = call.name_in_path_or_query("queue")?;
    let chosen: Result<Vec<_>, _> =
        call.query.all("job").iter().map(|text| dlog_jobs::place(text)).collect();
    let chosen = chosen.map_err(|why| Problem::invalid(format!("job: {why}")))?;
    let is_all = call.query.switch("all")?;
    let is_dry_run = call.query.switch("dry_run")?;
    let is_planned = call.query.switch("planned")?;
    let reason = call.query.one("reason")?;
    if reason.is_some() && (!is_all || goal == Goal::DiscardDelayed) {
        return Err(Problem::invalid(
            "reason chooses among all dead jobs: it needs all=true, and no state=delayed",
        ));
    }
    let mut plan = None;
    if is_planned && !is_dry_run {
        let body: PlanJson = parsed_within(&mut call, PLAN_BYTES_MAX).await?;
        plan = Some(
            body.plan.parse::<Plan>().map_err(|why| Problem::invalid(format!("plan: {why}")))?,
        );
    } else {
        call.end_without_body("its parameters after a ?").await?;
    }
    if is_all != chosen.is_empty() {
        return Err(Problem::invalid("give either all=true, or job=TOPIC:PARTITION:OFFSET"));
    }
    // Letters that are on their way have to be settled before the timeout.
    let end = Instant::now() + call.timeout / 3;
    let is_stopped = &|| Instant::now() > end;
    let client = &call.caller.client;
    let jobs = (!is_all).then_some(&chosen[..]);
    let mut report = Report::default();
    let change = Change {
        client,
        queue: &queue,
        jobs,
        reason: reason.as_deref(),
        plan: plan.as_ref(),
        goal,
        is_dry_run,
        overwrites,
        is_stopped,
    };
    match change.run(&mut report).await {
        Err(error) if report.count() == 0 || (is_planned && is_dry_run) => return Err(error.into()),
        Err(error) => report.problems.push(error.to_string()),
        Ok(plan) if is_planned && is_dry_run => {
            return Ok(HttpResponse::json(&PlannedReportJson {
                report: ReportJson::new(report),
                plan: plan.to_string(),
            }));
        }
        Ok(_) => {}
    }
    Ok(HttpResponse::json(&ReportJson::new(report)))
}
