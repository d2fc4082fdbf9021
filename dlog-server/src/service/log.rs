//! The service `dlog.v1.Log`, for producing and consuming. Each call is implemented in its own
//! module.

use super::listener::ConnectionInfo;
use super::{caller, consume, offsets, produce};
use crate::context::NodeContext;
use crate::metrics::Rooms;
use dlog_core::limits;
use dlog_protocol::v1::log_server::Log;
use dlog_protocol::v1::{self, ConsumeResponse, ProduceRequest, ProduceResponse};
use std::sync::Arc;
use tokio::sync::Semaphore;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status, Streaming};

/// The service. Clones share everything.
#[derive(Clone)]
pub struct LogService {
    /// The node.
    pub context: Arc<NodeContext>,
    /// Permits for the bytes of produce requests in flight, for all connections together.
    pub in_flight: Arc<Semaphore>,
    /// Permits for open consume streams.
    pub consumers: Arc<Semaphore>,
    /// Cancelled when the listener closes, so that long streams end.
    pub closing: CancellationToken,
}

impl LogService {
    /// A service with nothing in flight.
    pub fn new(context: Arc<NodeContext>, closing: CancellationToken) -> LogService {
        let in_flight = Arc::new(Semaphore::new(limits::NODE_IN_FLIGHT_BYTES_MAX));
        let consumers = Arc::new(Semaphore::new(limits::CONSUME_STREAMS_MAX));
        let rooms = Rooms { in_flight: Arc::clone(&in_flight), consumers: Arc::clone(&consumers) };
        // A node has one log service. If there are several, the metrics show the first.
        let _ = context.metrics.rooms.set(rooms);
        LogService { context, in_flight, consumers, closing }
    }
}

#[tonic::async_trait]
impl Log for LogService {
    type ProduceStream = ReceiverStream<Result<ProduceResponse, Status>>;
    type ConsumeStream = ReceiverStream<Result<ConsumeResponse, Status>>;

    async fn produce(
        &self,
        request: Request<Streaming<ProduceRequest>>,
    ) -> Result<Response<Self::ProduceStream>, Status> {
        let connection = ConnectionInfo::of(request.extensions());
        Ok(Response::new(produce::start(self.clone(), connection, caller(&request), request.into_inner())))
    }

    async fn produce_once(
        &self,
        request: Request<v1::ProduceOnceRequest>,
    ) -> Result<Response<v1::ProduceOnceResponse>, Status> {
        let connection = ConnectionInfo::of(request.extensions());
        produce::once(self, &connection, &caller(&request), request.into_inner()).await.map(Response::new)
    }

    async fn consume(&self, request: Request<v1::ConsumeRequest>) -> Result<Response<Self::ConsumeStream>, Status> {
        consume::start(self, caller(&request), request.into_inner()).map(Response::new)
    }

    async fn list_offsets(
        &self,
        request: Request<v1::ListOffsetsRequest>,
    ) -> Result<Response<v1::ListOffsetsResponse>, Status> {
        offsets::list(&self.context, &caller(&request), request.into_inner()).await.map(Response::new)
    }
}
