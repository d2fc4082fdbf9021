//! One node's part in a check of the object store.

use super::in_time;
use crate::state::context::NodeContext;
use bytes::Bytes;
use dlog_node_runtime::tier::remote::Remote;
use dlog_protocol::v1::{ProbeStep, ProbeTierRequest, ProbeTierResponse};
use dlog_tier::StoreError;

/// The folder of the probes. Each is named `CHECK-NODE`, and contains its key.
const FOLDER: &str = "probes";

/// This node's store. The error continues a sentence that begins with the node.
pub fn remote(context: &NodeContext) -> Result<&Remote, String> {
    let remote = context.replicas.tier.remote();
    remote.map(AsRef::as_ref).ok_or_else(|| "has no store: start it with --tier URL".to_owned())
}

/// Runs one step of a check.
pub async fn probe(context: &NodeContext, request: &ProbeTierRequest) -> ProbeTierResponse {
    let step = async { in_time(run(context, remote(context)?, request)).await };
    match step.await {
        Ok(seen) => ProbeTierResponse { error: None, seen },
        Err(error) => ProbeTierResponse { error: Some(error), seen: Vec::new() },
    }
}

/// Returns the nodes whose probes were listed.
async fn run(
    context: &NodeContext,
    remote: &Remote,
    request: &ProbeTierRequest,
) -> Result<Vec<u32>, StoreError> {
    let own = context.node_id().0;
    let prefix = format!("{:016x}-", request.check);
    let key = |node: u32| format!("{FOLDER}/{prefix}{node}");
    let mut seen = Vec::new();
    match request.step() {
        ProbeStep::Write => {
            if context.catalogue().has_tiered_topics() && !request.is_new_store {
                remote.verify().await?;
            }
            remote.put(&key(own), Bytes::from(key(own))).await?;
            read(remote, &key(own)).await?;
        }
        ProbeStep::List => {
            let listed = remote.list(FOLDER, "").await?;
            seen.extend(
                listed
                    .iter()
                    .filter_map(|probe| probe.name.strip_prefix(&prefix)?.parse::<u32>().ok()),
            );
            if let Some(other) = seen.iter().find(|node| **node != own) {
                read(remote, &key(*other)).await?;
            }
        }
        ProbeStep::Delete => remote.delete(&key(own)).await?,
        ProbeStep::Unspecified => {
            return Err(StoreError::Failed("the step of the check is unknown".to_owned()));
        }
    }
    Ok(seen)
}

async fn read(remote: &Remote, key: &str) -> Result<(), StoreError> {
    if remote.get(key, None).await? == key {
        Ok(())
    } else {
        Err(StoreError::Failed(format!("{key} has other bytes than were written")))
    }
}
