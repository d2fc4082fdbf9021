//! [`Handler`]: the function that answers a method, with its types erased so that it fits a table.

use super::calls::{Coordinators, Services};
use super::messages::{Messages, decode};
use super::peer_routes::PeerRoutes;
use super::responses::Unary;
use super::status::to_status;
use bytes::Bytes;
use dlog_core::error::ErrorDetail;
use dlog_net::incoming::ConnectionInfo;
use dlog_node::api::NodeContext;
use dlog_node_runtime::auth::Caller;
use dlog_protocol::status;
use futures_util::future::BoxFuture;
use prost::Message;
use std::sync::Arc;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http::Response;

/// A call that a listener has accepted. `A` is the part of the node that answers it.
#[derive(Clone)]
pub(crate) struct Call<A> {
    pub api: A,
    pub caller: Caller,
    pub connection: ConnectionInfo,
}

/// What a stream's handler returns.
pub(crate) type Streamed = Result<Response<Body>, Status>;

type Erased<A, In, Out> = Box<dyn Fn(Call<A>, In) -> BoxFuture<'static, Out> + Send + Sync>;

pub(crate) enum Handler<A> {
    /// It gets one message, and answers with one. The names of their types are for the test that
    /// compares them with the `.proto` files.
    Unary(Erased<A, Bytes, Result<Unary, Status>>, #[cfg(test)] [&'static str; 2]),
    /// It receives and counts its messages itself.
    Stream(Erased<A, Messages, Streamed>),
}

/// A part of the node that answers calls.
pub(crate) trait Api: Clone + Send + 'static {
    /// The status for the caller.
    fn status(&self, error: ErrorDetail) -> Status;
}

impl Api for Arc<Services> {
    fn status(&self, error: ErrorDetail) -> Status {
        to_status(self.context(), error)
    }
}

impl Api for Coordinators {
    fn status(&self, error: ErrorDetail) -> Status {
        to_status(self.groups.context().node(), error)
    }
}

impl Api for PeerRoutes {
    fn status(&self, error: ErrorDetail) -> Status {
        status::to_status(&error)
    }
}

impl Call<Arc<Services>> {
    pub fn context(&self) -> &Arc<NodeContext> {
        self.api.context()
    }
}

impl<A> Call<A> {
    /// The same call for another part of the node.
    pub fn to<B>(self, api: B) -> Call<B> {
        Call { api, caller: self.caller, connection: self.connection }
    }
}

/// A message, or one with a header.
pub(crate) trait Answer {
    fn encode(self) -> Unary;
}

impl<M: Message> Answer for M {
    fn encode(self) -> Unary {
        Unary::encode(&self)
    }
}

/// An answer with a header, if that has a value.
pub(crate) struct WithHeader<M>(pub M, pub &'static str, pub Option<u64>);

impl<M: Message> Answer for WithHeader<M> {
    fn encode(self) -> Unary {
        let WithHeader(message, name, value) = self;
        Unary::encode(&message).with_header(name, value)
    }
}

impl<A: Api> Handler<A> {
    pub fn unary<Q, R, F>(answer: impl Fn(Call<A>, Q) -> F + Send + Sync + 'static) -> Handler<A>
    where
        Q: Message + Default,
        R: Answer,
        F: Future<Output = Result<R, ErrorDetail>> + Send + 'static,
    {
        let erased = move |call: Call<A>, message| -> BoxFuture<'static, _> {
            let api = call.api.clone();
            let answering = decode(message).map(|request| answer(call, request));
            Box::pin(async move {
                answering?.await.map_err(|error| api.status(error))?.encode().within_limit()
            })
        };
        Handler::Unary(
            Box::new(erased),
            #[cfg(test)]
            [std::any::type_name::<Q>(), std::any::type_name::<R>()],
        )
    }

    pub fn stream<F>(answer: fn(Call<A>, Messages) -> F) -> Handler<A>
    where
        F: Future<Output = Streamed> + Send + 'static,
    {
        Handler::Stream(Box::new(move |call, messages| Box::pin(answer(call, messages))))
    }
}
