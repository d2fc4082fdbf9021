//! The services of work queues, for clients and for other nodes.

use super::callers::caller;
use super::status::respond;
use dlog_core::error::ErrorDetail;
use dlog_node::api::queues::QueueApi;
use dlog_protocol::dead_letter::BASE_OFFSET_HEADER;
use dlog_protocol::v1::dead_jobs_server::DeadJobs;
use dlog_protocol::v1::delayed_jobs_server::DelayedJobs;
use dlog_protocol::v1::job_peer_server::JobPeer;
use dlog_protocol::v1::jobs_server::Jobs;
use dlog_protocol::v1::letter_peer_server::LetterPeer;
use dlog_protocol::v1::queue_peer_server::QueuePeer;
use dlog_protocol::v1::queues_server::Queues;
use dlog_protocol::v1::unfinished_jobs_server::UnfinishedJobs;
use dlog_protocol::{ClusterId, v1};
use std::sync::Arc;
use tonic::{Request, Response, Status};

type Answer<T> = Result<Response<T>, Status>;

#[derive(Clone)]
pub struct QueuesService(pub Arc<QueueApi>);

impl QueuesService {
    /// Answers a call of another node, unless that belongs to another cluster.
    async fn for_peer<T, U>(
        &self,
        request: Request<T>,
        answer: impl AsyncFnOnce(T) -> Result<U, ErrorDetail>,
    ) -> Answer<U> {
        let context = self.0.context();
        let result = match ClusterId(context.cluster_id().0).check(request.metadata()) {
            Ok(()) => answer(request.into_inner()).await,
            Err(error) => Err(error),
        };
        respond(context, result)
    }
}

#[tonic::async_trait]
impl Queues for QueuesService {
    async fn configure(
        &self,
        request: Request<v1::ConfigureQueueRequest>,
    ) -> Answer<v1::QueueDefinition> {
        respond(self.0.context(), self.0.configure(&caller(&request), request.into_inner()).await)
    }

    async fn describe(
        &self,
        request: Request<v1::DescribeQueueRequest>,
    ) -> Answer<v1::DescribeQueueResponse> {
        respond(self.0.context(), self.0.describe(&caller(&request), request.into_inner()).await)
    }

    async fn take(&self, _: Request<v1::TakeRequest>) -> Answer<v1::TakeResponse> {
        // `calls` answers clients itself, to keep the reservation of the jobs.
        Err(Status::unimplemented("nodes take no jobs"))
    }

    async fn settle(&self, request: Request<v1::SettleRequest>) -> Answer<v1::SettleResponse> {
        respond(self.0.context(), self.0.settle(&caller(&request), request.into_inner()).await)
    }

    async fn list_local(
        &self,
        request: Request<v1::ListLocalQueuesRequest>,
    ) -> Answer<v1::ListLocalQueuesResponse> {
        respond(self.0.context(), self.0.list_local(&caller(&request), request.into_inner()).await)
    }
}

#[tonic::async_trait]
impl Jobs for QueuesService {
    async fn list_jobs(
        &self,
        request: Request<v1::ListJobsRequest>,
    ) -> Answer<v1::ListJobsResponse> {
        respond(self.0.context(), self.0.list_jobs(&caller(&request), request.into_inner()).await)
    }

    async fn preset(
        &self,
        request: Request<v1::ConfigureQueueRequest>,
    ) -> Answer<v1::QueueDefinition> {
        respond(self.0.context(), self.0.preset(&caller(&request), request.into_inner()).await)
    }

    async fn change_dead_jobs(
        &self,
        request: Request<v1::ChangeDeadJobsRequest>,
    ) -> Answer<v1::ChangeDeadJobsResponse> {
        respond(
            self.0.context(),
            self.0.change_dead_jobs(&caller(&request), request.into_inner()).await,
        )
    }
}

#[tonic::async_trait]
impl DelayedJobs for QueuesService {
    async fn discard(
        &self,
        request: Request<v1::DiscardDelayedRequest>,
    ) -> Answer<v1::DiscardDelayedResponse> {
        respond(
            self.0.context(),
            self.0.discard_delayed(&caller(&request), request.into_inner()).await,
        )
    }

    async fn list_ready(
        &self,
        request: Request<v1::ListJobsRequest>,
    ) -> Answer<v1::ListJobsResponse> {
        respond(self.0.context(), self.0.list_ready(&caller(&request), request.into_inner()).await)
    }
}

#[tonic::async_trait]
impl DeadJobs for QueuesService {
    async fn describe(
        &self,
        request: Request<v1::DescribeQueueRequest>,
    ) -> Answer<v1::QueueDetails> {
        respond(
            self.0.context(),
            self.0.describe_details(&caller(&request), request.into_inner()).await,
        )
    }

    async fn list_letters(
        &self,
        request: Request<v1::ListLettersRequest>,
    ) -> Answer<v1::ListLettersResponse> {
        respond(
            self.0.context(),
            self.0.list_letters(&caller(&request), request.into_inner()).await,
        )
    }

    async fn change_letters(
        &self,
        request: Request<v1::ChangeLettersRequest>,
    ) -> Answer<v1::ChangeLettersResponse> {
        respond(
            self.0.context(),
            self.0.change_letters(&caller(&request), request.into_inner()).await,
        )
    }
}

#[tonic::async_trait]
impl QueuePeer for QueuesService {
    async fn exchange(&self, request: Request<v1::QueueMessage>) -> Answer<v1::QueueMessage> {
        self.for_peer(request, async |message| self.0.answer_exchange(&message).await).await
    }

    async fn bury(&self, request: Request<v1::QueueMessage>) -> Answer<v1::QueueMessage> {
        self.for_peer(request, async |message| self.0.answer_burial(&message).await).await
    }

    async fn append(
        &self,
        request: Request<v1::AppendLettersRequest>,
    ) -> Answer<v1::AppendLettersResponse> {
        let first = self
            .for_peer(request, async |letters| self.0.append(letters).await)
            .await?
            .into_inner();
        let mut response = Response::new(v1::AppendLettersResponse {});
        response.metadata_mut().insert(BASE_OFFSET_HEADER, first.0.into());
        Ok(response)
    }

    async fn locate(&self, request: Request<v1::LocateRequest>) -> Answer<v1::LocateResponse> {
        self.for_peer(request, async |topics| Ok(self.0.locate(&topics).await)).await
    }
}

#[tonic::async_trait]
impl LetterPeer for QueuesService {
    async fn search(&self, request: Request<v1::QueueMessage>) -> Answer<v1::QueueMessage> {
        self.for_peer(request, async |message| self.0.answer_search(&message).await).await
    }
}

#[tonic::async_trait]
impl UnfinishedJobs for QueuesService {
    async fn hurry(&self, request: Request<v1::HurryRequest>) -> Answer<v1::HurryResponse> {
        respond(self.0.context(), self.0.hurry(&caller(&request), request.into_inner()).await)
    }

    async fn list_soonest(
        &self,
        request: Request<v1::ListSoonestRequest>,
    ) -> Answer<v1::ListJobsResponse> {
        respond(
            self.0.context(),
            self.0.list_soonest(&caller(&request), request.into_inner()).await,
        )
    }

    async fn list_failures(
        &self,
        request: Request<v1::ListFailuresRequest>,
    ) -> Answer<v1::ListFailuresResponse> {
        respond(
            self.0.context(),
            self.0.list_failures(&caller(&request), request.into_inner()).await,
        )
    }

    async fn save(&self, request: Request<v1::SaveJobsRequest>) -> Answer<v1::SaveJobsResponse> {
        respond(self.0.context(), self.0.save_jobs(&caller(&request), request.into_inner()).await)
    }

    async fn restore(
        &self,
        request: Request<v1::RestoreJobsRequest>,
    ) -> Answer<v1::RestoreJobsResponse> {
        respond(
            self.0.context(),
            self.0.restore_jobs(&caller(&request), request.into_inner()).await,
        )
    }
}

#[tonic::async_trait]
impl JobPeer for QueuesService {
    async fn search_times(&self, request: Request<v1::QueueMessage>) -> Answer<v1::QueueMessage> {
        self.for_peer(request, async |message| self.0.answer_time_search(&message).await).await
    }

    async fn find_starts(&self, request: Request<v1::QueueMessage>) -> Answer<v1::QueueMessage> {
        self.for_peer(request, async |message| self.0.answer_starts(&message)).await
    }
}
