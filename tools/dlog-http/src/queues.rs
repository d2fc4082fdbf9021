//! Work queues over HTTP. The JSON is that of `dlog queue`.

use super::problem::Problem;
use super::response::{HttpResponse, HttpResult};
use super::routes::{Call, within};
use super::topics::{Listing, TOTAL, parsed_within};
use dlog_client::queue::{Queue, Verdict};
use dlog_client::v1::QueueMode;
use dlog_client::{Client, ErrorCode, Outcome};
use dlog_core::limits::KIB;
use dlog_core::queue::{JOBS_MAX, KIND, WAIT_MAX};
use dlog_format::queue_settings::NewSettingsJson;
use dlog_format::records::range;
use dlog_format::show::queue::{JobJson, QueueJson, ResultsJson};
use dlog_format::units;
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Mutex;
use utoipa::ToSchema;

/// Enough for the most receipts, also with white space.
const BODY_BYTES_MAX: usize = 256 * KIB;
/// The most queues whose leaders are remembered for one login.
const QUEUES_MAX: usize = 256;
const DESCRIBED_AT_ONCE: usize = 16;

/// The queues of one login. Its takes share their waits.
#[derive(Default)]
pub struct Queues(Mutex<BTreeMap<String, Queue>>);

impl Queues {
    fn get(&self, client: &Client, name: &str) -> Queue {
        let mut known = self.0.lock().expect("no holder panics");
        if known.len() >= QUEUES_MAX && !known.contains_key(name) {
            known.clear();
        }
        known.entry(name.to_owned()).or_insert_with(|| client.queue(name)).clone()
    }

    /// After an error, the next take learns the queue's topics again.
    fn forget(&self, name: &str) {
        self.0.lock().expect("no holder panics").remove(name);
    }
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = QueueChange)]
pub struct ChangeJson {
    /// Topics to add. A new queue needs one
    #[serde(default)]
    topics: Vec<String>,
    /// Where to begin in them: earliest (the default), latest or @TIME
    #[schema(nullable = false)]
    from: Option<String>,
    #[serde(default)]
    #[schema(inline)]
    settings: NewSettingsJson,
}

#[derive(Serialize, ToSchema)]
#[schema(as = Jobs)]
pub struct JobsJson<'a> {
    jobs: Vec<JobJson<'a>>,
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = Receipts)]
pub struct ReceiptsJson {
    #[schema(max_items = 1000)]
    receipts: Vec<String>,
}

pub async fn list(mut call: Call) -> HttpResult {
    let listing = Listing::take(&mut call.query, &["name"])?;
    let admin = call.admin();
    let mut groups =
        dlog_jobs::without_bookkeeping(&admin, admin.list_group_names(None).await?).await;
    groups.retain(|group| group.kind == KIND);
    let mut total = listing.select(&mut groups, |group| &group.group);
    groups.truncate(listing.limit as usize);
    let mut queues = Vec::new();
    for some in groups.chunks(DESCRIBED_AT_ONCE) {
        for described in join_all(some.iter().map(|group| admin.describe_queue(&group.group))).await
        {
            match described {
                Err(error)
                    if matches!(error.code(), ErrorCode::UnknownGroup | ErrorCode::GroupInUse) =>
                {
                    total -= 1
                }
                described => queues.push(described?),
            }
        }
    }
    Ok(HttpResponse::json(&Vec::from_iter(queues.iter().map(QueueJson::new))).with(TOTAL, total))
}

pub async fn describe(mut call: Call) -> HttpResult {
    let name = call.name_in_path_or_query("queue")?;
    call.query.end()?;
    Ok(HttpResponse::json(&QueueJson::new(&call.admin().describe_queue(&name).await?)))
}

pub async fn put(mut call: Call) -> HttpResult {
    let name = call.name_in_path_or_query("queue")?;
    let ChangeJson { topics, from, settings: NewSettingsJson(mut settings) } =
        parsed_within(&mut call, BODY_BYTES_MAX).await?;
    if from.is_some() && topics.is_empty() {
        return Err(Problem::invalid(
            "from says where to begin in the topics of the same request, and there are none",
        ));
    }
    let from = range::beginning(from.as_deref().unwrap_or("earliest"), units::now_ms())
        .map_err(Problem::invalid)?;
    let mode = if topics.is_empty() {
        QueueMode::Alter
    } else {
        settings.begin_at(from);
        QueueMode::Unspecified
    };
    settings.check().map_err(Problem::invalid)?;
    let topics = Vec::from_iter(topics.iter().map(String::as_str));
    call.admin().change_queue(mode, &name, &topics, settings.0).await?;
    // The change is made, whatever becomes of its description.
    let described = call.admin().describe_queue(&name).await;
    let described = described.map_err(|_| Problem::timed_out(Outcome::Unknown))?;
    Ok(HttpResponse::json(&QueueJson::new(&described)))
}

/// A take must end with its client, or it would lock a job that nobody gets.
pub fn is_take(path: &str) -> bool {
    path.starts_with("/v1/queues/") && path.ends_with("/take") && path.matches('/').count() == 4
}

pub async fn take(mut call: Call) -> HttpResult {
    let count = call.query.number("count", 1..=JOBS_MAX)?.unwrap_or(1);
    let max_wait = call.query.read("max_wait", units::duration)?.unwrap_or_default();
    call.query.end()?;
    if max_wait > WAIT_MAX || max_wait >= call.timeout {
        return Err(Problem::invalid(format!(
            "max_wait is {WAIT_MAX:?} at most, and less than the timeout"
        )));
    }
    call.end_without_body("take?count=10&max_wait=5s").await?;
    let queue = call.caller.queues.get(&call.caller.client, call.name());
    let jobs = tokio::select! {
        // A take that is dropped gives its jobs back.
        jobs = within(call.timeout, Outcome::Rejected, queue.take(count, max_wait)) => jobs,
        () = call.gateway.closing.cancelled() => Err(Problem::unavailable("the node is shutting down")),
    };
    let jobs = jobs.inspect_err(|_| call.caller.queues.forget(call.name()))?;
    Ok(HttpResponse::json(&JobsJson { jobs: jobs.iter().map(JobJson::new).collect() }))
}

pub async fn accept(call: Call) -> HttpResult {
    settle(call, Verdict::Accept).await
}

pub async fn renew(call: Call) -> HttpResult {
    settle(call, Verdict::Renew).await
}

pub async fn release(mut call: Call) -> HttpResult {
    let delay = call.query.read("delay", units::duration)?;
    let reason = call.query.one("reason")?.unwrap_or_default();
    settle(call, Verdict::release(delay, reason)).await
}

pub async fn reject(mut call: Call) -> HttpResult {
    let reason = call.query.one("reason")?.unwrap_or_default();
    settle(call, Verdict::Reject(reason)).await
}

async fn settle(mut call: Call, verdict: Verdict) -> HttpResult {
    let ReceiptsJson { receipts } = parsed_within(&mut call, BODY_BYTES_MAX).await?;
    let queue = call.caller.client.queue(call.name());
    let settled = queue.settle(receipts.iter().map(|receipt| (receipt, verdict.clone())));
    let results = within(call.timeout, Outcome::Unknown, settled).await?;
    Ok(HttpResponse::json(&ResultsJson::new(&receipts, &results)))
}
