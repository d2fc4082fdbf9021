//! Gives unique ids to any caller with a login.

pub use crate::state::ids::{CEILING_FILE, ceiling_time};

use crate::state::context::NodeContext;
use dlog_core::error::ErrorDetail;
use dlog_core::unique_id;
use dlog_node_runtime::auth::Caller;
use dlog_node_runtime::base::errors::{invalid_argument, shutting_down};

/// Returns `count` ids in rising order.
///
/// # Errors
/// `invalid_argument` for a count out of range; otherwise why this node gives no ids now.
pub async fn next(
    context: &NodeContext,
    caller: &Caller,
    count: u32,
) -> Result<Vec<i64>, ErrorDetail> {
    caller.check_login()?;
    unique_id::check_count(count).map_err(invalid_argument)?;
    if context.is_stopping() {
        return Err(shutting_down());
    }
    context.ids.next(count).await
}
