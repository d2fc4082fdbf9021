//! Keeps a table's keys visible when its settings change. The catalogue can't, since it knows no
//! offsets.

use super::delete::view_of;
use crate::state::context::NodeContext;
use dlog_core::copy::SOURCE;
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_core::partitioner::Partitioner;
use dlog_core::table::PARTITIONER;
use dlog_replication::Catalogue;
use dlog_replication::catalogue::TopicInfo;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Refuses another partitioner for a table that has records, or may have.
pub(super) async fn check_change(
    context: &Arc<NodeContext>,
    catalogue: &Catalogue,
    table: &TopicInfo,
    config: &BTreeMap<String, String>,
) -> Result<(), ErrorDetail> {
    let wanted = config.get(PARTITIONER).and_then(|name| Partitioner::named(name.trim()));
    let is_other =
        table.settings.partitioner().zip(wanted).is_some_and(|(now, wanted)| now != wanted);
    // A mirror follows a change that its source has allowed.
    let is_of_mirror = table.settings.mirrors().is_some() && config.contains_key(SOURCE);
    if !is_other || table.partitions == 1 || is_of_mirror {
        return Ok(());
    }
    let view = view_of(context, catalogue, [table.topic].into_iter()).await;
    let is_empty = |log| view.leader(log).is_some_and(|leader| leader.log_end <= leader.log_start);
    if catalogue.partitions_of(table.topic).all(|partition| is_empty(partition.log)) {
        return Ok(());
    }
    let text = format!(
        "{} is a table, and would lose its keys with another {PARTITIONER}; copy it to a new table",
        table.name
    );
    Err(ErrorDetail::rejected(ErrorCode::UnsafeRefused, Stage::Service, text))
}
