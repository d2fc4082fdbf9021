//! [`Services`]: runs the gRPC calls that were accepted, within the memory that clients may use.

use super::fields::{decoded_bytes, fields};
use super::messages::{Messages, decode, prefix};
use super::methods::service_of;
use super::responses::{self, Unary};
use crate::grpc::admin::AdminService;
use crate::grpc::cluster::ClusterService;
use crate::grpc::groups::GroupsService;
use crate::grpc::ids::IdsService;
use crate::grpc::log::LogService;
use crate::grpc::queues::QueuesService;
use crate::grpc::security::SecurityService;
use crate::grpc::status::to_status;
use crate::grpc::transactions::TransactionsService;
use crate::grpc::{consume, produce};
use bytes::Bytes;
use dlog_core::error::{ErrorDetail, Outcome};
use dlog_core::limits::{GRPC_MESSAGE_BYTES_MAX, MIB};
use dlog_memory::{ELEMENT_BYTES, RESERVATION_BYTES_MAX, Reservation, heavy};
use dlog_net::incoming::ConnectionInfo;
use dlog_node::api::admin::leaders;
use dlog_node::api::admin::{defaults, deletion};
use dlog_node::api::cluster::metadata::{self, Metadata};
use dlog_node::api::cluster::salvage;
use dlog_node::api::diagnostics::Diagnostics;
use dlog_node::api::groups::GroupApi;
use dlog_node::api::queues::QueueApi;
use dlog_node::api::transactions::service::TransactionApi;
use dlog_node::api::{NodeContext, copy, kv, offsets};
use dlog_node::auth::Caller;
use dlog_node::base::errors::{invalid_argument, no_memory};
use dlog_protocol::services;
use dlog_protocol::v1::admin_server::AdminServer;
use dlog_protocol::v1::cluster_server::ClusterServer;
use dlog_protocol::v1::dead_jobs_server::SERVICE_NAME as DEAD_JOBS;
use dlog_protocol::v1::delayed_jobs_server::SERVICE_NAME as DELAYED_JOBS;
use dlog_protocol::v1::group_members_server::{GroupMembersServer, SERVICE_NAME as GROUP_MEMBERS};
use dlog_protocol::v1::groups_server::GroupsServer;
use dlog_protocol::v1::ids_server::IdsServer;
use dlog_protocol::v1::jobs_server::SERVICE_NAME as JOBS;
use dlog_protocol::v1::kv_server::SERVICE_NAME as KV;
use dlog_protocol::v1::leaders_server::SERVICE_NAME as LEADERS;
use dlog_protocol::v1::members_server::{MembersServer, SERVICE_NAME as MEMBERS};
use dlog_protocol::v1::queues_server::SERVICE_NAME as QUEUES;
use dlog_protocol::v1::security_server::SecurityServer;
use dlog_protocol::v1::transactions_server::TransactionsServer;
use dlog_protocol::v1::unfinished_jobs_server::SERVICE_NAME as UNFINISHED_JOBS;
use http_body_util::StreamBody;
use hyper::body::Frame;
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio_stream::StreamExt;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::Service;
use tonic::codegen::http::request::Parts;
use tonic::codegen::http::{Request, Response};
use tonic::server::NamedService;

/// The largest request to join a group. A group stores no more of all its members.
const JOIN_BYTES_MAX: usize = MIB;

/// The services of a running node for clients of one listener.
pub(crate) struct Services {
    log: LogService,
    admin: AdminServer<AdminService>,
    cluster: ClusterServer<ClusterService>,
    groups: GroupsServer<GroupsService>,
    members: MembersServer<GroupsService>,
    group_members: GroupMembersServer<GroupsService>,
    transactions: TransactionsServer<TransactionsService>,
    ids: IdsServer<IdsService>,
    queues: Arc<QueueApi>,
    security: SecurityServer<SecurityService>,
}

/// The method in a path `/package.Service/Method`.
fn method_of(head: &Parts) -> &str {
    head.uri.path().rsplit('/').next().unwrap_or_default()
}

/// Whether a call changes nothing, so that it can be run twice.
fn only_reads(head: &Parts) -> bool {
    let method = method_of(head);
    service_of(head.uri.path()) == <ClusterServer<ClusterService> as NamedService>::NAME
        || ["Get", "Fetch", "List", "Describe", "Audit", "WhoAmI", "Salvage"]
            .iter()
            .any(|beginning| method.starts_with(beginning))
}

impl Services {
    pub(crate) fn new(
        log: LogService,
        metadata: Arc<Metadata>,
        diagnostics: Arc<Diagnostics>,
    ) -> Services {
        let context = || Arc::clone(&log.context);
        let groups = GroupApi::for_clients(context(), Arc::clone(&metadata), log.closing.clone());
        Services {
            admin: services::admin_server(AdminService::new(context())),
            cluster: services::cluster_server(ClusterService::new(
                context(),
                metadata,
                diagnostics,
            )),
            groups: services::groups_server(GroupsService(groups.clone())),
            members: services::members_server(GroupsService(groups.clone())),
            group_members: services::group_members_server(GroupsService(groups.clone())),
            queues: QueueApi::new(groups.clone()),
            transactions: services::transactions_server(TransactionsService(TransactionApi::new(
                groups,
            ))),
            ids: services::ids_server(IdsService(context())),
            security: services::security_server(SecurityService::new(context())),
            log,
        }
    }

    pub(crate) fn context(&self) -> &Arc<NodeContext> {
        &self.log.context
    }

    /// Answers a call of a known method.
    pub(crate) async fn answer(
        self: Arc<Self>,
        caller: Caller,
        request: Request<Body>,
    ) -> Result<Response<Body>, Status> {
        let (head, body) = request.into_parts();
        let method = method_of(&head);
        let mut messages = Messages::new(Arc::clone(self.context()), body);
        if method == "Produce" {
            let answers = produce::start(
                self.log.clone(),
                ConnectionInfo::of(&head.extensions),
                caller,
                messages,
            );
            return Ok(responses::of_channel(answers));
        }
        let bytes_max = if method == "JoinGroup" { JOIN_BYTES_MAX } else { GRPC_MESSAGE_BYTES_MAX };
        let (message, mut memory) = messages.first(bytes_max).await?;
        // The HTTP/2 library keeps what isn't read, so later messages are skipped or not accepted.
        let rest = (method == "JoinGroup").then_some(messages).map(|messages| {
            let (open, ended) = mpsc::channel(1);
            tokio::spawn(async move {
                tokio::select! {
                    () = open.closed() => {}
                    () = messages.skip_to_end() => {}
                }
            });
            ReceiverStream::new(ended)
        });
        let decoded = decoded_bytes(method, &message).await;
        // Decoding copies the texts in a message.
        let bytes = decoded + 2 * message.len();
        if bytes > RESERVATION_BYTES_MAX {
            return Err(self.status(invalid_argument(
                "the request has too many list elements; split it into several requests",
            )));
        }
        memory.resize(bytes).await.map_err(|_| self.status(no_memory()))?;
        if let Some(rest) = rest {
            // The end of the request stream tells the service that the reader leaves.
            let frames = frames(message).chain(rest);
            let Ok(response) =
                self.groups.clone().call(Request::from_parts(head, StreamBody::new(frames))).await;
            return Ok(responses::counted(self.context(), response));
        }
        if method == "Consume" {
            return consume::start(&self.log, caller, decode(message)?);
        }
        if method == "Take" {
            // The jobs are locked, so their answer must not fail for want of memory.
            let taken = self.queues.take_jobs(&caller, decode(message)?).await;
            let (jobs, memory) = taken.map_err(|error| self.status(error))?;
            return Ok(Unary::of(&jobs).send(self.context(), memory));
        }
        let is_heavy =
            heavy::is_heavy(decoded + self.described_partitions(method, &message) * ELEMENT_BYTES);
        heavy::run_if(is_heavy, async move { self.unary(&caller, &head, message, memory).await })
            .await
    }

    /// The number of partitions that a small request may ask about.
    fn described_partitions(&self, method: &str, message: &[u8]) -> usize {
        let may_describe_all = match method {
            "Metadata" => metadata::may_describe_all(
                fields(message).filter(|field| field.number == 1).count(),
            ),
            method => ["DescribeTier", "ListPartitions", "ListTopics", "LocalTopics", "Placement"]
                .contains(&method),
        };
        if may_describe_all { self.context().catalogue().partitions().len() } else { 0 }
    }

    /// Runs a unary call, and reserves memory for its answer. `request` counts the decoded request.
    async fn unary(
        &self,
        caller: &Caller,
        head: &Parts,
        message: Bytes,
        request: Reservation,
    ) -> Result<Response<Body>, Status> {
        let mut memory = self.context().memory().answers.reservation();
        let outcome = if only_reads(head) { Outcome::Rejected } else { Outcome::Unknown };
        let refused = |_| self.status(ErrorDetail { outcome, ..no_memory() });
        loop {
            let answer = self.run(caller, head, message.clone()).await?;
            let bytes = if answer.is_small() { 0 } else { answer.bytes() };
            // An answer may wait for memory only while other reservations cover it.
            if bytes <= memory.bytes() + request.bytes() {
                memory.resize(bytes).await.map_err(refused)?;
            } else if let Err(error) = memory.try_resize(bytes) {
                if !only_reads(head) {
                    return Err(refused(error));
                }
                drop(answer);
                memory.resize(bytes).await.map_err(refused)?;
                continue;
            }
            let mut response = answer.send(self.context(), memory);
            if method_of(head) == "WhoAmI" {
                let level = self.context().catalogue().level();
                response.headers_mut().insert(dlog_protocol::FEATURE_LEVEL_HEADER, level.into());
            }
            if method_of(head) == "Metadata" && self.context().may_be_outdated() {
                response.headers_mut().insert(dlog_protocol::CUT_OFF_HEADER, 1.into());
            }
            return Ok(response);
        }
    }

    async fn run(&self, caller: &Caller, head: &Parts, message: Bytes) -> Result<Unary, Status> {
        let request = |message| Request::from_parts(head.clone(), StreamBody::new(frames(message)));
        let Ok(response) = match (service_of(head.uri.path()), method_of(head)) {
            (<AdminServer<AdminService> as NamedService>::NAME, _) => {
                self.admin.clone().call(request(message))
            }
            (QUEUES, _) => services::queues_server(QueuesService(Arc::clone(&self.queues)))
                .call(request(message)),
            (JOBS, _) => services::jobs_server(QueuesService(Arc::clone(&self.queues)))
                .call(request(message)),
            (DEAD_JOBS, _) => services::dead_jobs_server(QueuesService(Arc::clone(&self.queues)))
                .call(request(message)),
            (DELAYED_JOBS, _) => {
                services::delayed_jobs_server(QueuesService(Arc::clone(&self.queues)))
                    .call(request(message))
            }
            (UNFINISHED_JOBS, _) => {
                services::unfinished_jobs_server(QueuesService(Arc::clone(&self.queues)))
                    .call(request(message))
            }
            (GROUP_MEMBERS, _) => self.group_members.clone().call(request(message)),
            (MEMBERS, _) => self.members.clone().call(request(message)),
            (<GroupsServer<GroupsService> as NamedService>::NAME, _) => {
                self.groups.clone().call(request(message))
            }
            (<TransactionsServer<TransactionsService> as NamedService>::NAME, _) => {
                self.transactions.clone().call(request(message))
            }
            (<IdsServer<IdsService> as NamedService>::NAME, _) => {
                self.ids.clone().call(request(message))
            }
            (<SecurityServer<SecurityService> as NamedService>::NAME, _) => {
                self.security.clone().call(request(message))
            }
            (_, "ProduceOnce") => {
                let connection = ConnectionInfo::of(&head.extensions);
                return Ok(Unary::of(
                    &produce::once(&self.log, &connection, caller, decode(message)?).await?,
                ));
            }
            (_, "ListOffsets") => {
                return self.encode(offsets::list(self.context(), caller, decode(message)?).await);
            }
            (_, "Copy") => {
                return self.encode(copy::append(self.context(), caller, decode(message)?).await);
            }
            (_, "NoteCopies") => {
                return self
                    .encode(copy::notes::note(self.context(), caller, decode(message)?).await);
            }
            (_, "DescribeCopies") => {
                return self.encode(copy::notes::describe(self.context(), caller).await);
            }
            (_, "DescribeDefaults") => {
                return self.encode(defaults::describe(self.context(), decode(message)?).await);
            }
            (_, "AlterDefaults") => {
                return self
                    .encode(defaults::alter(self.context(), caller, decode(message)?).await);
            }
            (_, "Salvage") => {
                return self.encode(salvage::read(self.context(), caller, decode(message)?).await);
            }
            (_, "DescribeDeletion") => {
                return self
                    .encode(deletion::describe(self.context(), caller, decode(message)?).await);
            }
            (LEADERS, _) => {
                return self
                    .encode(leaders::describe(self.context(), caller, decode(message)?).await);
            }
            (KV, "Get") => {
                return self.encode(kv::get(self.context(), caller, decode(message)?).await);
            }
            (KV, "List") => {
                return self.encode(kv::list(self.context(), caller, decode(message)?).await);
            }
            (KV, "AppendIf") => {
                return self.encode(produce::append_if(&self.log, caller, decode(message)?).await);
            }
            _ => self.cluster.clone().call(request(message)),
        }
        .await;
        Unary::collect(response).await
    }

    fn encode(&self, answer: Result<impl prost::Message, ErrorDetail>) -> Result<Unary, Status> {
        answer.map(|answer| Unary::of(&answer)).map_err(|error| self.status(error))
    }

    fn status(&self, error: ErrorDetail) -> Status {
        to_status(self.context(), error)
    }
}

/// A whole message as the body of a request to tonic.
fn frames(message: Bytes) -> impl tokio_stream::Stream<Item = Result<Frame<Bytes>, Status>> {
    let pieces = [Bytes::copy_from_slice(&prefix(message.len())), message];
    tokio_stream::iter(pieces.map(|piece| Ok(Frame::data(piece))))
}
