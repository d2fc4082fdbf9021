//! Tells a page who its user is and what it may show.

use super::answer::{Answer, Answered};
use super::routes::Call;
use serde_json::json;

pub async fn show(call: Call) -> Answered {
    call.query.end()?;
    let cluster = call.admin().metadata(&[], false).await?.cluster_name;
    let all = ["*"];
    Ok(Answer::json(
        &json!({"cluster": cluster, "closed": false, "user": null, "role": "admin", "read": all, "write": all, "admin": all}),
    ))
}
