//! The service `dlog.v1.Transactions`, for clients and for nodes that forward their requests.

use super::callers::caller;
use super::status::respond;
use dlog_node::api::transactions::service::TransactionApi;
use dlog_protocol::v1;
use dlog_protocol::v1::transactions_server::Transactions;
use tonic::{Request, Response, Status};

#[derive(Clone)]
pub struct TransactionsService(pub TransactionApi);

#[tonic::async_trait]
impl Transactions for TransactionsService {
    async fn init(
        &self,
        request: Request<v1::InitTransactionsRequest>,
    ) -> Result<Response<v1::InitTransactionsResponse>, Status> {
        respond(self.0.context(), self.0.init(&caller(&request), request.into_inner()).await)
    }

    async fn add_positions(
        &self,
        request: Request<v1::AddPositionsRequest>,
    ) -> Result<Response<v1::AddPositionsResponse>, Status> {
        respond(
            self.0.context(),
            self.0.add_positions(&caller(&request), request.into_inner()).await,
        )
    }

    async fn end(
        &self,
        request: Request<v1::EndTransactionRequest>,
    ) -> Result<Response<v1::EndTransactionResponse>, Status> {
        respond(self.0.context(), self.0.end(&caller(&request), request.into_inner()).await)
    }

    async fn list(
        &self,
        request: Request<v1::ListTransactionsRequest>,
    ) -> Result<Response<v1::ListTransactionsResponse>, Status> {
        respond(self.0.context(), self.0.list(&caller(&request), request.into_inner()).await)
    }

    async fn describe(
        &self,
        request: Request<v1::DescribeTransactionRequest>,
    ) -> Result<Response<v1::DescribeTransactionResponse>, Status> {
        respond(self.0.context(), self.0.describe(&caller(&request), request.into_inner()).await)
    }

    async fn cut(
        &self,
        request: Request<v1::CutRequest>,
    ) -> Result<Response<v1::CutResponse>, Status> {
        respond(self.0.context(), self.0.cut(&caller(&request), request.into_inner()).await)
    }

    async fn abort(
        &self,
        request: Request<v1::AbortTransactionRequest>,
    ) -> Result<Response<v1::AbortTransactionResponse>, Status> {
        respond(self.0.context(), self.0.abort(&caller(&request), request.into_inner()).await)
    }
}
