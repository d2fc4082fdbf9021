//! Lists, retries and discards the jobs of a queue. The JSON is that of `dlog queue`.

use super::problem::Problem;
use super::response::{HttpResponse, HttpResult};
use super::routes::Call;
use super::topics::parsed_within;
use dlog_client::v1::JobState;
use dlog_core::limits::{KIB, MIB};
use dlog_format::show::queue::{ListedJobJson, ReportJson};
use dlog_jobs::{Change, Jobs, Known, Plan, Report};
use serde::{Deserialize, Serialize};
use std::time::Instant;
use utoipa::ToSchema;

pub const STATES: &[&str] = &["dead", "delayed", "locked", "dying"];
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
    /// Whether jobs may be missing, since their topics are forbidden, or their letters can't be read
    incomplete: bool,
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
    call.query.end()?;
    let known = Known::find(&call.admin(), &queue, state, skip + u64::from(limit) + 1).await?;
    let (hidden, mut all) = (known.hidden, Jobs::open(&call.caller.client, known).await);
    all.skip(skip).await?;
    let page = all.page(limit as usize, Some(value_max as usize)).await?;
    let more = all.next().await?.is_some();
    let (jobs, incomplete) = (page.iter().map(ListedJobJson::new).collect(), hidden > 0 || all.failure.is_some());
    Ok(HttpResponse::json(&JobListJson { jobs, more, incomplete }))
}

pub async fn retry(mut call: Call) -> HttpResult {
    let overwrites = call.query.switch("overwrite")?;
    change(call, false, overwrites).await
}

pub async fn discard(call: Call) -> HttpResult {
    change(call, true, false).await
}

async fn change(mut call: Call, discards: bool, overwrites: bool) -> HttpResult {
    let queue = call.name_in_path_or_query("queue")?;
    let chosen: Result<Vec<_>, _> = call.query.all("job").iter().map(|text| dlog_jobs::place(text)).collect();
    let chosen = chosen.map_err(|why| Problem::invalid(format!("job: {why}")))?;
    let (is_all, is_dry_run) = (call.query.switch("all")?, call.query.switch("dry_run")?);
    let is_planned = call.query.switch("planned")?;
    let mut plan = None;
    if is_planned && !is_dry_run {
        let body: PlanJson = parsed_within(&mut call, PLAN_BYTES_MAX).await?;
        plan = Some(body.plan.parse::<Plan>().map_err(|why| Problem::invalid(format!("plan: {why}")))?);
    } else {
        call.end_without_body("its parameters after a ?").await?;
    }
    if is_all != chosen.is_empty() {
        return Err(Problem::invalid("give either all=true, or job=TOPIC:PARTITION:OFFSET"));
    }
    // Letters that are on their way have to be settled before the timeout.
    let end = Instant::now() + call.timeout / 3;
    let is_stopped = &|| Instant::now() > end;
    let (client, jobs) = (&call.caller.client, (!is_all).then_some(&chosen[..]));
    let mut report = Report::default();
    let change =
        Change { client, queue: &queue, jobs, plan: plan.as_ref(), discards, is_dry_run, overwrites, is_stopped };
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
