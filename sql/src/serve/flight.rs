//! Arrow Flight: the gRPC service and its logins. [`requests`] says what a ticket means.

mod metadata;
mod requests;

use super::logins::{LOGIN_TIMEOUT, Logins};
use crate::engine::Session;
use crate::error::{Error, Kind};
use crate::records::warnings::Warnings;
use arrow_flight::encode::FlightDataEncoderBuilder;
use arrow_flight::error::FlightError;
use arrow_flight::flight_service_server::{FlightService, FlightServiceServer};
use arrow_flight::utils::batches_to_flight_data;
use arrow_flight::{
    Action, ActionType, Criteria, Empty, FlightData, FlightDescriptor, FlightInfo,
    HandshakeRequest, HandshakeResponse, PollInfo, PutResult, SchemaResult, Ticket,
};
use datafusion::arrow::array::RecordBatch;
use dlog_format::base64;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::service::TowerToHyperService;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::net::TcpStream;
use tokio_util::either::Either;
use tonic::metadata::MetadataMap;
use tonic::{Code, Request, Response, Status, Streaming};

const AUTHORIZATION: &str = "authorization";
/// Clients send a handshake's answer as a bearer. For a password that is this, and their own Basic
/// credentials.
const OF_HANDSHAKE: &str = "basic.";
/// The most calls of one connection at a time, and the most bytes of a request.
const CALLS_MAX: u32 = 16;
const REQUEST_BYTES_MAX: usize = 1 << 20;
/// The most bytes of an error's text. It travels in a header, and clients refuse large ones.
const ERROR_BYTES_MAX: usize = 2_000;

type Answer<T> = Result<Response<T>, Status>;
type Many<T> = BoxStream<'static, Result<T, Status>>;

/// The service of one connection. Each call brings its own token.
struct Service {
    logins: Arc<Logins>,
    has_logged_in: AtomicBool,
}

pub async fn serve(logins: Arc<Logins>, stream: TcpStream) -> anyhow::Result<()> {
    let service = Arc::new(Service { logins, has_logged_in: AtomicBool::new(false) });
    let mut connection = std::pin::pin!(async {
        let stream = match &service.logins.tls {
            Some(tls) => Either::Left(tls.accept(stream).await?),
            None => Either::Right(stream),
        };
        let grpc = FlightServiceServer::from_arc(Arc::clone(&service))
            .max_decoding_message_size(REQUEST_BYTES_MAX);
        let mut http = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
        Ok(http
            .max_concurrent_streams(CALLS_MAX)
            .serve_connection(TokioIo::new(stream), TowerToHyperService::new(grpc))
            .await?)
    });
    match tokio::time::timeout(LOGIN_TIMEOUT, &mut connection).await {
        Err(_) if service.has_logged_in.load(Ordering::Relaxed) => connection.await,
        ended => ended?,
    }
}

impl Service {
    async fn session(&self, headers: &MetadataMap) -> Result<Session, Error> {
        let session = match (self.logins.anonymous(), credentials(headers)) {
            (Some(session), _) => session,
            (None, Some((user, token))) => self.logins.log_in(user.as_deref(), &token).await?,
            (None, None) => {
                return Err(Kind::Login.error("send the header `authorization: Bearer TOKEN`"));
            }
        };
        self.has_logged_in.store(true, Ordering::Relaxed);
        Ok(session)
    }
}

/// The user, if the header names one, and the token.
fn credentials(headers: &MetadataMap) -> Option<(Option<String>, String)> {
    let (scheme, value) = headers.get(AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    let (scheme, value) =
        value.strip_prefix(OF_HANDSHAKE).map_or((scheme, value), |pair| ("basic", pair));
    if !scheme.eq_ignore_ascii_case("basic") {
        return scheme.eq_ignore_ascii_case("bearer").then(|| (None, value.to_owned()));
    }
    // Go's client leaves the padding out.
    let padded = value.to_owned() + &"=".repeat(value.len().next_multiple_of(4) - value.len());
    let pair = String::from_utf8(base64::decode(&padded)?).ok()?;
    // A name may have colons, and so may a password, but a token has none.
    let of_token = pair
        .rsplit_once(':')
        .filter(|(_, secret)| secret.starts_with("dlog_") || secret.starts_with("eyJ"));
    of_token
        .or(pair.split_once(':'))
        .map(|(user, secret)| (Some(user.to_owned()), secret.to_owned()))
}

fn many<T: Send + 'static>(items: impl IntoIterator<Item = T>) -> Response<Many<T>> {
    Response::new(stream::iter(Vec::from_iter(items)).map(Ok).boxed())
}

/// Many clients show no metadata, so the log counts the warnings, at the latest when their call
/// ends. It doesn't get their texts, which quote records.
#[derive(Default)]
struct Logged(Warnings);

impl Logged {
    /// The warnings as `app_metadata`, if there are any.
    fn take(&self) -> Option<String> {
        let warnings = self.0.take();
        if !warnings.is_empty() {
            let count = warnings.len();
            tracing::warn!(
                count,
                "a statement has warnings, which its client gets in app_metadata"
            );
        }
        (!warnings.is_empty()).then(|| serde_json::json!({ "warnings": warnings }).to_string())
    }
}

impl Drop for Logged {
    fn drop(&mut self) {
        self.take();
    }
}

#[tonic::async_trait]
impl FlightService for Service {
    type HandshakeStream = Many<HandshakeResponse>;
    type ListFlightsStream = Many<FlightInfo>;
    type DoGetStream = Many<FlightData>;
    type DoPutStream = Many<PutResult>;
    type DoExchangeStream = Many<FlightData>;
    type DoActionStream = Many<arrow_flight::Result>;
    type ListActionsStream = Many<ActionType>;

    async fn handshake(
        &self,
        request: Request<Streaming<HandshakeRequest>>,
    ) -> Answer<Self::HandshakeStream> {
        let (headers, ..) = request.into_parts();
        self.session(&headers).await?;
        let mut response = many([HandshakeResponse::default()]);
        let bearer = |(user, secret): (Option<String>, String)| match user {
            Some(user) if !secret.starts_with("dlog_") => {
                format!(
                    "Bearer {OF_HANDSHAKE}{}",
                    base64::encode(format!("{user}:{secret}").as_bytes())
                )
            }
            _ => format!("Bearer {secret}"),
        };
        if let Some(bearer) = credentials(&headers).and_then(|shown| bearer(shown).parse().ok()) {
            response.metadata_mut().insert(AUTHORIZATION, bearer);
        }
        Ok(response)
    }

    async fn list_flights(&self, request: Request<Criteria>) -> Answer<Self::ListFlightsStream> {
        let names = self.session(request.metadata()).await?.source.topic_names().await?;
        Ok(many(names.into_iter().map(requests::listed)))
    }

    async fn get_flight_info(&self, request: Request<FlightDescriptor>) -> Answer<FlightInfo> {
        let session = self.session(request.metadata()).await?;
        Ok(Response::new(
            requests::describe(&session, request.into_inner(), &Logged::default().0).await?,
        ))
    }

    async fn poll_flight_info(&self, request: Request<FlightDescriptor>) -> Answer<PollInfo> {
        Ok(self.get_flight_info(request).await?.map(|info| PollInfo::new().with_info(info)))
    }

    async fn get_schema(&self, request: Request<FlightDescriptor>) -> Answer<SchemaResult> {
        Ok(self.get_flight_info(request).await?.map(|info| SchemaResult { schema: info.schema }))
    }

    async fn do_get(&self, request: Request<Ticket>) -> Answer<Self::DoGetStream> {
        let session = self.session(request.metadata()).await?;
        let logged = Logged::default();
        let rows = requests::run(&session, &request.get_ref().ticket, &logged.0).await?;
        let empty = RecordBatch::new_empty(rows.schema.clone());
        // Not all readers take a message without a batch.
        let last = stream::once(async move {
            let metadata = logged.take()?;
            Some(Ok(batches_to_flight_data(&empty.schema(), [&empty])
                .ok()?
                .pop()?
                .with_app_metadata(metadata)))
        });
        let batches = rows.batches.map_err(|error| FlightError::from(Status::from(error)));
        let data =
            FlightDataEncoderBuilder::new().with_schema(rows.schema).build(batches).err_into();
        Ok(Response::new(data.chain(last.filter_map(std::future::ready)).boxed()))
    }

    async fn do_put(&self, _: Request<Streaming<FlightData>>) -> Answer<Self::DoPutStream> {
        Err(Kind::Write.error("SQL is read-only, and takes no parameters over Flight").into())
    }

    async fn do_exchange(
        &self,
        _: Request<Streaming<FlightData>>,
    ) -> Answer<Self::DoExchangeStream> {
        Err(Kind::Unsupported.error("there is no DoExchange; use DoGet").into())
    }

    async fn do_action(&self, request: Request<Action>) -> Answer<Self::DoActionStream> {
        let session = self.session(request.metadata()).await?;
        Ok(many(
            requests::act(&session, request.get_ref(), &Logged::default().0)
                .await?
                .map(arrow_flight::Result::new),
        ))
    }

    async fn list_actions(&self, _: Request<Empty>) -> Answer<Self::ListActionsStream> {
        Ok(many(
            [requests::PREPARE, requests::CLOSE]
                .map(|name| ActionType { r#type: name.into(), ..ActionType::default() }),
        ))
    }
}

impl From<Error> for Status {
    fn from(Error { kind, message }: Error) -> Status {
        let code = match kind {
            Kind::Login => Code::Unauthenticated,
            Kind::Permission => Code::PermissionDenied,
            Kind::UnknownTopic
            | Kind::UnknownStatement
            | Kind::UnknownCursor
            | Kind::UnknownSavepoint => Code::NotFound,
            Kind::UnknownColumn
            | Kind::Syntax
            | Kind::Write
            | Kind::Misfit
            | Kind::Data
            | Kind::Protocol => Code::InvalidArgument,
            Kind::Unsupported => Code::Unimplemented,
            Kind::Memory => Code::ResourceExhausted,
            Kind::Timeout => Code::DeadlineExceeded,
            Kind::Cancelled => Code::Cancelled,
            Kind::Cluster => Code::Unavailable,
            Kind::Internal => Code::Internal,
        };
        Status::new(code, &message[..message.floor_char_boundary(ERROR_BYTES_MAX)])
    }
}
