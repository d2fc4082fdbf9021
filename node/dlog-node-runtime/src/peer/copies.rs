//! Refuses a copy of a directory while its node still runs. If the node has synced nothing since
//! the copy was taken, the copy's hello is that of a restart under a new address. Admitted, it
//! would take the node's place, and the node would be refused as an earlier start.

use super::hello::{HelloCheck, HelloRefusal};
use super::pool::PeerPool;
use dlog_core::NodeId;
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_protocol::v1;
use std::time::Duration;

/// The longest wait for a sign of life. The sender of the hello waits three seconds.
const ASK_TIMEOUT: Duration = Duration::from_secs(1);

/// Accepts a hello unless it is that of a new start, and the start before is still connected.
///
/// # Errors
/// A permanent refusal if the earlier start answers a call now: a directory is locked while it is
/// used, so the two can't have the same. Otherwise `unavailable`, since the connection to a machine
/// that has failed lasts a few seconds longer.
pub async fn refuse(
    check: &HelloCheck,
    peers: &PeerPool,
    hello: &v1::Hello,
) -> Result<(), HelloRefusal> {
    let node = NodeId(hello.node_id);
    let name = &hello.name;
    let Some((address, running)) = peers.book().connection(node) else {
        return Ok(());
    };
    if !check.is_new_start(hello) {
        return Ok(());
    }
    let request = v1::NodeReportRequest { totals_only: true, ..v1::NodeReportRequest::default() };
    let answer = peers.report(node, request, ASK_TIMEOUT).await;
    let refusal = |code, text: String, start| {
        Err(HelloRefusal {
            error: Box::new(ErrorDetail::rejected(code, Stage::Connection, text)),
            start,
        })
    };
    if answer.is_ok_and(|report| report.boot_number == running.number) {
        let text = format!(
            "node {name} is still running at {address}, so this is a copy of its directory"
        );
        let v1::Hello { node_id, boot_number, boot_value, .. } = *hello;
        let start = v1::RefusedStart { node_id, boot_number, boot_value, removed: false };
        return refusal(ErrorCode::WrongCluster, text, Some(start));
    }
    match peers.book().connection(node) {
        Some((_, boot)) if boot == running => {
            let text = format!("an earlier start of node {name} is still connected at {address}");
            refusal(ErrorCode::Unavailable, text, None)
        }
        _ => Ok(()),
    }
}
