//! [`Session`]: the registry that a command works on. Without a URL, the command itself is one.

use super::SchemaArgs;
use anyhow::anyhow;
use dlog_client::Client;
use dlog_core::text::{escape, escape_lines};
use dlog_format::exit::{Exit, ExitError};
use dlog_format::schemas::url::Method;
use dlog_format::schemas::{Registry, Schemas, Source};
use dlog_registry::api::{Body, Request};
use dlog_registry::parser::InProcess;
use dlog_registry::{Code, Host, Refusal, SchemaRegistry};
use serde_json::Value;
use std::sync::Arc;

pub struct Session {
    pub schemas: Schemas,
    pub client: Client,
    /// `None` with a URL.
    pub own: Option<SchemaRegistry>,
    reader: Arc<Registry>,
}

/// A call's JSON, or its refusal.
pub type Answer = Result<Value, Refused>;

pub struct Refused {
    pub status: u16,
    pub error: anyhow::Error,
}

impl Session {
    pub async fn open(args: &SchemaArgs) -> anyhow::Result<Session> {
        let timeout = args.client.timeout();
        let (reader, own) = SchemaRegistry::new(
            args.registry.read(timeout)?,
            Arc::new(InProcess),
            Host::Command,
            timeout,
        );
        // A URL needs no cluster.
        let client = match own {
            Some(_) => args.client.connect().await?,
            None => Client::lazy(dlog_client::ClientOptions::new(args.client.servers()), None)?,
        };
        Ok(Session { schemas: super::open(&reader, &client, Some(timeout)), client, own, reader })
    }

    pub fn proto_path(&self) -> Option<&std::path::Path> {
        self.reader.proto_path.as_deref()
    }

    /// Makes a call of the REST API.
    pub async fn ask(
        &self,
        method: Method,
        target: &str,
        body: Option<&Value>,
    ) -> anyhow::Result<Answer> {
        if let Some(own) = &self.own {
            let body = body.map(Value::to_string).unwrap_or_default();
            let request = Request { method: method.as_str(), target, body: body.as_bytes() };
            return Ok(match own.answer(&self.client, request).await {
                Ok(Body::Json(json)) => Ok(json),
                Ok(Body::Text(text)) => Ok(text.into()),
                Err(refusal) => Err(Refused { status: refusal.status(), error: error_of(refusal) }),
            });
        }
        let Source::Url(api) = self.reader.source() else {
            unreachable!("a topic has its own registry")
        };
        let (status, json) =
            self.schemas.retrying(|| api.call(method.clone(), target, body)).await?;
        let why = match json["message"].as_str() {
            _ if status == 200 => return Ok(Ok(json)),
            Some(message) => format!("refuses it: {:.2000}", escape(message)),
            None => format!("answers with {status}\nnext: check the path in --schema-registry"),
        };
        Ok(Err(Refused { status, error: anyhow!("the schema registry at {} {why}", api.url()) }))
    }

    /// The same for a call that has to succeed.
    pub async fn call(
        &self,
        method: Method,
        target: &str,
        body: Option<&Value>,
    ) -> anyhow::Result<Value> {
        self.ask(method, target, body).await?.map_err(|refused| refused.error)
    }
}

/// The refusal with its exit code.
pub fn error_of(Refusal { code, message, cause }: Refusal) -> anyhow::Error {
    let exit = match (cause, code) {
        (Some(cause), _) if cause.to_string() == message => return (*cause).into(),
        (Some(cause), _) => Exit::of_detail(cause.detail()),
        (None, Code::NotPermitted | Code::Referenced) => Exit::Unsafe,
        (None, _) => Exit::Failed,
    };
    ExitError { exit, message: escape_lines(&message).into_owned() }.into()
}
