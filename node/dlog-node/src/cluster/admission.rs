//! Admits new nodes (`--join`). The node that is asked first checks that it can reach the new node,
//! then adds it to the catalogue.

use super::registration::command;
use crate::cluster::{audit, bootstrap};
use crate::state::context::NodeContext;
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_node_runtime::auth::Caller;
use dlog_node_runtime::peer::pool;
use dlog_protocol::v1::peer_client::PeerClient;
use dlog_protocol::v1::{BootstrapRequest, JoinRequest, JoinResponse};
use dlog_replication::{AdmitNode, Command, CommandBody, CommandOutcome};
use std::time::Duration;

/// This can be short, since the new node is idle while it waits.
const TRY_ADDRESS_TIMEOUT: Duration = Duration::from_secs(2);
/// Long enough for an election.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(10);

/// Admits a node. One that is a member already gets its id again.
///
/// # Errors
/// Retryable if the node is unreachable or the metadata group is
/// unavailable. Permanent if the catalogue rejects the node.
pub async fn admit(
    context: &NodeContext,
    request: JoinRequest,
) -> Result<JoinResponse, ErrorDetail> {
    let catalogue = context.catalogue();
    let level = catalogue.level().max(dlog_replication::LEVEL_BEFORE);
    if request.level < level {
        let text = format!(
            "the cluster needs feature level {level}, but this node's version supports only level {}: \
             start it with the version that the others run",
            request.level
        );
        return Err(ErrorDetail::rejected(ErrorCode::Unsupported, Stage::Bootstrap, text));
    }
    try_address(context, &request).await?;
    let JoinRequest { name, directory_id, peer_address, .. } = request;
    let pending = name.clone();
    let admit =
        CommandBody::AdmitNode(AdmitNode { name, directory: directory_id.into(), peer_address });
    let audit = Some(audit::entry(
        context,
        &Caller::node(&context.auth),
        &audit::describe(&catalogue, &admit),
    ));
    let outcome =
        context.group_zero.execute(&Command { audit, ..command(admit) }, COMMAND_TIMEOUT).await?;
    match outcome {
        CommandOutcome::NodeRegistered { node } => {
            tracing::info!(node = pending, "admitted a node to the cluster");
            Ok(JoinResponse {
                founders: Some(bootstrap::to_wire(&context.identity)),
                node_id: node.0,
            })
        }
        CommandOutcome::Rejected(why) => {
            Err(ErrorDetail::rejected(why.code.error_code(), Stage::Apply, why.message))
        }
        other => {
            let text =
                format!("unexpected response from the metadata group to a join request: {other:?}");
            Err(ErrorDetail::unknown(ErrorCode::Internal, Stage::Apply, text))
        }
    }
}

fn unavailable(text: String) -> ErrorDetail {
    ErrorDetail::rejected(ErrorCode::Unavailable, Stage::Bootstrap, text)
}

/// A node that can't be reached from here must not become a member.
async fn try_address(context: &NodeContext, request: &JoinRequest) -> Result<(), ErrorDetail> {
    let address = &request.peer_address;
    let asked = &context.config.name;
    let call = async {
        let tls = context.auth.tls_to_peers();
        let channel = pool::connect(address, tls.as_ref()).await?;
        let answer = PeerClient::new(channel).bootstrap(BootstrapRequest::default()).await;
        answer.map(tonic::Response::into_inner).map_err(|status| status.message().to_string())
    };
    let tried = tokio::time::timeout(TRY_ADDRESS_TIMEOUT, call)
        .await
        .unwrap_or_else(|_| Err("no answer".to_string()));
    match tried {
        Ok(answer) if answer.directory_id == request.directory_id => Ok(()),
        Ok(answer) => Err(unavailable(format!(
            "at {address}, {asked} finds node {} instead of this one: set --peer-advertise to this \
             node's own address",
            answer.name
        ))),
        Err(why) => Err(unavailable(format!(
            "{asked} can't reach this node at {address}: {why}; is --peer-advertise right, and the \
             port open?"
        ))),
    }
}
