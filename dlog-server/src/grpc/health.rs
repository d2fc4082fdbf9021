//! gRPC's standard health service (`grpc.health.v1`). It returns `SERVING` for the node and for
//! each service exactly when `/readyz` returns 200, except that `Ids` needs only a running node.

use super::methods::SERVICES;
use dlog_node::api::Readiness;
use dlog_protocol::v1::ids_server;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status};
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_server::Health;
use tonic_health::pb::{HealthCheckRequest, HealthCheckResponse};

/// How often the state is checked for watchers.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

pub struct HealthService {
    readiness: Arc<Readiness>,
    /// Cancelled when the listener closes.
    closing: CancellationToken,
}

impl HealthService {
    /// The health service of one node. When `closing` is cancelled, watchers get the state "not
    /// serving".
    pub fn new(readiness: Arc<Readiness>, closing: CancellationToken) -> HealthService {
        HealthService { readiness, closing }
    }
}

/// The empty name means the node.
fn is_known(service: &str) -> bool {
    service.is_empty() || SERVICES.iter().any(|known| known == service)
}

fn status(readiness: &Readiness, service: &str) -> ServingStatus {
    let is_serving = match service {
        ids_server::SERVICE_NAME => {
            readiness.context().is_some_and(|context| !context.is_stopping())
        }
        _ => readiness.check().is_ok(),
    };
    if is_serving { ServingStatus::Serving } else { ServingStatus::NotServing }
}

#[tonic::async_trait]
impl Health for HealthService {
    async fn check(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<HealthCheckResponse>, Status> {
        if !is_known(&request.get_ref().service) {
            return Err(Status::not_found("no such service here"));
        }
        Ok(Response::new(HealthCheckResponse {
            status: status(&self.readiness, &request.get_ref().service).into(),
        }))
    }

    type WatchStream = ReceiverStream<Result<HealthCheckResponse, Status>>;

    async fn watch(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let service = request.into_inner().service;
        let known = is_known(&service);
        let readiness = Arc::clone(&self.readiness);
        let closing = self.closing.clone();
        let (sender, receiver) = mpsc::channel(1);
        tokio::spawn(async move {
            let mut last_sent = None;
            loop {
                let status = if !known {
                    ServingStatus::ServiceUnknown
                } else if closing.is_cancelled() {
                    ServingStatus::NotServing
                } else {
                    status(&readiness, &service)
                };
                let changed = last_sent.replace(status) != Some(status);
                if changed
                    && sender.send(Ok(HealthCheckResponse { status: status.into() })).await.is_err()
                {
                    return;
                }
                if closing.is_cancelled() {
                    return;
                }
                tokio::select! {
                    () = tokio::time::sleep(CHECK_INTERVAL) => {}
                    () = closing.cancelled() => {}
                    () = sender.closed() => return,
                }
            }
        });
        Ok(Response::new(ReceiverStream::new(receiver)))
    }
}
