//! `POST /v1/ids`: unique ids.

use super::response::{HttpResponse, HttpResult};
use super::routes::Call;
use dlog_core::unique_id::COUNT_MAX;
use dlog_format::show::id::IdsJson;

pub async fn next(mut call: Call) -> HttpResult {
    let count = call.query.number("count", 1..=COUNT_MAX)?.unwrap_or(1);
    call.query.end()?;
    let ids = call.caller.client.next_ids(count).await?;
    // Ids may be dropped, so a large response doesn't wait for memory as that of a change does.
    Ok(HttpResponse::json(&IdsJson { ids }).try_counted(&call.gateway.memory.answers)?)
}
