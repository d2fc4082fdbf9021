//! Lists, retries and discards the jobs of a queue. The JSON is that of `dlog queue`.

use super::problem::Problem;
use super::response::{HttpResponse, HttpResult};
use super::routes::Call;
use super::topics::parsed_within;
use dlog_client::Error;
use dlog_client::v1::JobState;
use dlog_core::limits::{KIB, MIB};
use dlog_format::show::queue::{ListedJobJson, ReportJson};
use dlog_jobs::{Change, Delayed, Goal, Job, Jobs, Known, Plan, Reasons, Report, SOONEST_MAX};
use dlog_memory::Reservation;
use serde::{Deserialize, Serialize};
use std::time::Instant;
use utoipa::ToSchema;

pub const STATES: &[&str] = &["dead", "delayed", "locked", "dying", "ready"];
pub const ORDERS: &[&str] = &["offset", "newest", "due"];
pub const CHANGED_STATES: &[&str] = &["dead", "delayed"];
pub const LIMIT_MAX: u32 = 200;
pub const VALUE_BYTES_MAX: u32 = 16 * KIB as u32;
/// The most ranges of delayed jobs that one request keeps in memory.
const RANGES_MAX: usize = 100_000;
/// A search looks at about so many jobs, and at more if they are neighbours.
const SEARCHED_MAX: u64 = 50_000;
/// The ranges of one answer of a coordinator, and the most dead ones that it keeps.
const ANSWER_RANGES: u64 = 10_000;
const DEAD_RANGES_MAX: u64 = 250_000;
/// What a range of jobs takes here, with its copies.
const RANGE_BYTES: usize = 400;
/// Enough for about 300,000 ranges of jobs.
const PLAN_BYTES_MAX: usize = 8 * MIB;

#[derive(Serialize, ToSchema)]
#[schema(as = JobList)]
pub struct JobListJson<'a> {
    jobs: Vec<ListedJobJson<'a>>,
    /// Whether there is a further page
    more: bool,
    /// Whether jobs may be missing, since their topics are forbidden, their letters can't be read,
    /// their reasons are unknown, or there were too many to be searched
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

/// Which of the listed jobs a page has.
struct Filter {
    key: Option<String>,
    search: Option<String>,
    /// Whether they are only offsets that may have ready jobs.
    is_of_ready: bool,
}

impl Filter {
    fn needs_records(&self) -> bool {
        self.key.is_some() || self.search.is_some()
    }

    fn passes(&self, job: &Job) -> bool {
        let key = job.record.as_ref().and_then(|record| record.key.as_deref());
        let value = job.record.as_ref().and_then(|record| record.value.as_deref());
        let has_text = |text: &String| {
            key.into_iter()
                .chain(value)
                .any(|it| memchr::memmem::find(it, text.as_bytes()).is_some())
        };
        (!self.is_of_ready || job.is_ready())
            && self.key.as_ref().is_none_or(|wanted| key == Some(wanted.as_bytes()))
            && self.search.as_ref().is_none_or(has_text)
    }
}

#[derive(Default)]
struct Page {
    jobs: Vec<Job>,
    more: bool,
    is_incomplete: bool,
}

/// Which part of the jobs that pass is wanted.
#[derive(Clone, Copy)]
struct Window {
    skip: u64,
    limit: usize,
    value_max: usize,
}

async fn page(
    all: &mut Jobs,
    filter: &Filter,
    mut window: Window,
    end: Instant,
) -> Result<Page, Error> {
    if !filter.needs_records() && !filter.is_of_ready {
        all.skip(window.skip).await?;
        let jobs = all.page(window.limit, Some(window.value_max)).await?;
        return Ok(Page { jobs, more: all.next().await?.is_some(), is_incomplete: false });
    }
    let mut page = Page::default();
    while Instant::now() < end {
        let some = all.page(LIMIT_MAX as usize, Some(VALUE_BYTES_MAX as usize)).await?;
        if some.is_empty() {
            return Ok(page);
        }
        page.is_incomplete |= filter.needs_records()
            && !filter.is_of_ready
            && some.iter().any(|job| job.record.is_none());
        for mut job in some.into_iter().filter(|job| filter.passes(job)) {
            if window.skip > 0 {
                window.skip -= 1;
            } else if page.jobs.len() < window.limit {
                job.shorten(Some(window.value_max));
                page.jobs.push(job);
            } else {
                return Ok(Page { more: true, ..page });
            }
        }
    }
    Ok(Page { is_incomplete: true, ..page })
}

/// Waits for the memory for the ranges of so many jobs. It is from the pool whose holders may call
/// the node.
async fn reserve(call: &Call, jobs: u64) -> Result<Reservation, Problem> {
    let ranges = ANSWER_RANGES + jobs.min(DEAD_RANGES_MAX);
    let mut memory = call.gateway.memory.uploads.reservation();
    memory.resize(ranges as usize * RANGE_BYTES).await?;
    Ok(memory)
}

pub async fn list(mut call: Call) -> HttpResult {
    let queue = call.name_in_path_or_query("queue")?;
    let state = call.query.choice("state", STATES)?;
    let skip = u64::from(call.query.number("skip", 0..=u32::MAX)?.unwrap_or(0));
    let limit = call.query.number("limit", 1..=LIMIT_MAX)?.unwrap_or(50);
    let value_max = call.query.number("value_max", 0..=VALUE_BYTES_MAX)?.unwrap_or(KIB as u32);
    let order = call.query.choice("order", ORDERS)?;
    let reason = call.query.one("reason")?;
    let filter = Filter {
        key: call.query.one("key")?,
        search: call.query.one("search")?,
        is_of_ready: state == "ready",
    };
    call.query.end()?;
    let is_newest_first = order == "newest";
    if (is_newest_first || reason.is_some()) && state != "dead" {
        return Err(Problem::invalid("order=newest and reason apply only to state=dead"));
    }
    let enough = skip + u64::from(limit) + 1;
    if order == "due"
        && (state != "delayed" || filter.needs_records() || enough > SOONEST_MAX.into())
    {
        return Err(Problem::invalid(format!(
            "order=due lists the first {SOONEST_MAX} jobs of state=delayed, without key and search"
        )));
    }
    let client = &call.caller.client;
    let needed = if filter.needs_records() { enough.max(SEARCHED_MAX) } else { enough };
    let _memory = reserve(&call, needed).await?;
    let admin = call.admin();
    let find = |state| Known::find(&admin, &queue, state, needed);
    let (mut known, mut left_out) = match state {
        "dead" if is_newest_first || reason.is_some() => {
            let others_max = if reason.is_some() { 0 } else { needed as usize };
            (Known::find_newest(&admin, &queue, others_max).await?, None)
        }
        "delayed" if order == "due" => {
            Known::find_delayed(client, &queue, Delayed::Soonest(enough as u32)).await?
        }
        "delayed" => {
            let ranges = RANGES_MAX.min(needed as usize);
            Known::find_delayed(client, &queue, Delayed::First(ranges)).await?
        }
        "ready" => (Known::find_ready(client, &queue).await?, None),
        "locked" => (find(JobState::Locked).await?, None),
        "dying" => (find(JobState::Dying).await?, None),
        _ => (find(JobState::Dead).await?, None),
    };
    let counted = is_newest_first.then(|| known.reasons());
    left_out = left_out.or(reason.and_then(|reason| known.keep_reason(&reason)));
    let is_hidden = known.hidden > 0;
    let is_cut = known.has_more;
    let mut all = if is_newest_first {
        Jobs::open_newest_first(client, known).await
    } else {
        Jobs::open(client, known).await
    };
    let window = Window { skip, limit: limit as usize, value_max: value_max as usize };
    let end = Instant::now() + call.timeout / 6;
    let Page { jobs, more, is_incomplete } = page(&mut all, &filter, window, end).await?;
    let reasons = |Reasons { counts, .. }| {
        counts.into_iter().map(|(reason, jobs)| ReasonJson { reason, jobs }).collect()
    };
    let is_unread = all.failure.is_some() || left_out.is_some() || (is_cut && !more);
    Ok(HttpResponse::json(&JobListJson {
        jobs: jobs.iter().map(ListedJobJson::new).collect(),
        more,
        incomplete: is_incomplete || is_hidden || is_unread,
        without_reason: counted.as_ref().map(|counted| counted.without),
        reasons: counted.map(reasons),
    }))
}

pub async fn retry(mut call: Call) -> HttpResult {
    let overwrites = call.query.switch("overwrite")?;
    let is_delayed = call.query.choice("state", CHANGED_STATES)? == "delayed";
    change(call, if is_delayed { Goal::RetryDelayed } else { Goal::Retry }, overwrites).await
}

pub async fn discard(mut call: Call) -> HttpResult {
    let is_delayed = call.query.choice("state", CHANGED_STATES)? == "delayed";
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
    if reason.is_some() && (!is_all || goal.is_of_delayed()) {
        return Err(Problem::invalid(
            "reason chooses among all dead jobs: it needs all=true, and no state=delayed",
        ));
    }
    let count = if goal.is_of_delayed() {
        RANGES_MAX as u64
    } else {
        call.admin().describe_queue(&queue).await?.dead_waiting.unwrap_or(DEAD_RANGES_MAX)
    };
    let _memory = reserve(&call, count).await?;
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
        ranges_max: RANGES_MAX,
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
