//! The flags that say where the schemas are, and what is decoded.

use super::TOPIC;
use crate::exit::ExitError;
use crate::records::framing::Part;
use anyhow::{Context, bail, ensure};
use base64::prelude::{BASE64_STANDARD, Engine};
use dlog_core::TopicName;
use reqwest::header::HeaderValue;
use reqwest::{Certificate, Url};
use std::path::{Path, PathBuf};
use std::time::Duration;

#[derive(clap::Args, Debug, Default, Clone)]
pub struct RegistryArgs {
    /// Where the schemas of Avro, Protobuf and JSON Schema are: the topic of a schema registry, or
    /// its URL [default: topic:_schemas]
    #[arg(
        long,
        env = "DLOG_SCHEMA_REGISTRY",
        value_name = "topic:NAME|URL",
        hide_env_values = true
    )]
    schema_registry: Option<String>,
    /// File with USER:PASSWORD or a bearer token for the registry's URL
    #[arg(long, env = "DLOG_SCHEMA_REGISTRY_LOGIN", value_name = "FILE")]
    schema_registry_login: Option<PathBuf>,
    /// The CAs of the registry's HTTPS, in PEM form [default: those of the system]
    #[arg(long, env = "DLOG_SCHEMA_REGISTRY_CA", value_name = "FILE")]
    schema_registry_ca: Option<PathBuf>,
    /// Directory with imported .proto files that the registry doesn't have
    #[arg(long, env = "DLOG_PROTO_PATH", value_name = "DIR")]
    proto_path: Option<PathBuf>,
}

#[derive(Clone, Debug)]
pub struct RegistryConfig {
    pub(super) place: Place,
    pub(super) proto_path: Option<PathBuf>,
}

#[derive(Clone, Debug)]
pub(super) enum Place {
    Topic(String),
    Url(Box<Endpoint>),
}

#[derive(Clone, Debug)]
pub(super) struct Endpoint {
    pub url: Url,
    /// It is marked as sensitive, so no debug output has it.
    pub authorization: Option<HeaderValue>,
    /// `None` for the system's.
    pub ca: Option<Vec<Certificate>>,
    /// The longest wait for one answer.
    pub timeout: Duration,
}

impl Default for RegistryConfig {
    fn default() -> RegistryConfig {
        RegistryConfig { place: Place::Topic(TOPIC.to_owned()), proto_path: None }
    }
}

impl RegistryConfig {
    /// The value of `--schema-registry`, which has no secret.
    pub fn place(&self) -> String {
        match &self.place {
            Place::Topic(name) => format!("topic:{name}"),
            Place::Url(endpoint) => endpoint.url.to_string(),
        }
    }
}

impl RegistryArgs {
    /// Checks the flags and reads their files. `timeout` is that of a request to a URL.
    ///
    /// # Errors
    /// A usage error that names the flag.
    pub fn read(&self, timeout: Duration) -> anyhow::Result<RegistryConfig> {
        let place = self.place(timeout).map_err(|error| ExitError::usage(format!("{error:#}")))?;
        if let Some(folder) = self.proto_path.as_deref().filter(|folder| !folder.is_dir()) {
            return Err(ExitError::usage(format!(
                "--proto-path {} is no directory",
                folder.display()
            )));
        }
        Ok(RegistryConfig { place, proto_path: self.proto_path.clone() })
    }

    fn place(&self, timeout: Duration) -> anyhow::Result<Place> {
        let text = self.schema_registry.as_deref();
        if let Some(name) = text.map_or(Some(TOPIC), |text| text.strip_prefix("topic:")) {
            ensure!(
                self.schema_registry_login.is_none() && self.schema_registry_ca.is_none(),
                "--schema-registry-login and --schema-registry-ca need a URL in --schema-registry"
            );
            return Ok(Place::Topic(
                TopicName::new(name).context("--schema-registry")?.as_str().to_owned(),
            ));
        }
        // No message repeats the text, which may have a password.
        let url = text
            .and_then(|text| Url::parse(text).ok())
            .filter(|url| ["http", "https"].contains(&url.scheme()));
        let url = url.context(
            "--schema-registry must be topic:NAME, or a URL that begins with http:// or https://",
        )?;
        if !url.username().is_empty() || url.password().is_some() {
            bail!(
                "--schema-registry must not have a user or a password; --schema-registry-login \
                 FILE takes them"
            );
        }
        ensure!(
            url.query().is_none() && url.fragment().is_none(),
            "--schema-registry must end with its path"
        );
        ensure!(
            url.scheme() == "https" || self.schema_registry_ca.is_none(),
            "--schema-registry-ca needs https://"
        );
        let authorization = read_file(
            "--schema-registry-login",
            self.schema_registry_login.as_deref(),
            authorization,
        )?;
        let ca =
            read_file("--schema-registry-ca", self.schema_registry_ca.as_deref(), certificates)?;
        Ok(Place::Url(Box::new(Endpoint { url, authorization, ca, timeout })))
    }
}

fn read_file<T>(
    flag: &str,
    path: Option<&Path>,
    parse: fn(&str) -> anyhow::Result<T>,
) -> anyhow::Result<Option<T>> {
    let read = |path: &Path| parse(dlog_protocol::files::read_to_string(path)?.trim());
    path.map(|path| read(path).with_context(|| format!("{flag} {}", path.display()))).transpose()
}

fn authorization(login: &str) -> anyhow::Result<HeaderValue> {
    let text = if login.contains(':') {
        format!("Basic {}", BASE64_STANDARD.encode(login))
    } else {
        format!("Bearer {login}")
    };
    // As a string, a token would have to be ASCII.
    let bytes = text.into_bytes();
    let value = if login.lines().count() == 1 { HeaderValue::try_from(bytes).ok() } else { None };
    let mut value = value.context("it must have one line: USER:PASSWORD, or a token")?;
    value.set_sensitive(true);
    Ok(value)
}

fn certificates(pem: &str) -> anyhow::Result<Vec<Certificate>> {
    let all = dlog_protocol::tls::certificates("the file", pem.as_bytes())?;
    Ok(all.iter().map(|der| Certificate::from_der(der)).collect::<Result<_, _>>()?)
}

#[derive(clap::Args, Debug)]
#[command(group(clap::ArgGroup::new("decoding").args(["decode", "decode_key"]).multiple(true)))]
pub struct DecodeArgs {
    /// Turn values in Avro, Protobuf or JSON Schema into JSON, by their schemas in the registry
    #[arg(long)]
    pub decode: bool,
    /// Do the same with keys
    #[arg(long)]
    pub decode_key: bool,
    /// Decode to real types: the decimals of Connect and Debezium become numbers, and SQL gets
    /// columns of dates, times and bytes instead of text
    #[arg(long, requires = "decoding")]
    pub typed: bool,
    /// What to do with a record that can't be decoded: fail, or warn and pass it on unchanged
    #[arg(long, value_enum, default_value_t, value_name = "fail|raw", hide_possible_values = true)]
    #[arg(requires = "decoding")]
    pub on_undecodable: OnUndecodable,
    #[command(flatten)]
    pub registry: RegistryArgs,
}

#[derive(clap::ValueEnum, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OnUndecodable {
    #[default]
    Fail,
    Raw,
}

impl DecodeArgs {
    /// The parts of a record that are to be decoded.
    pub fn parts(&self) -> Vec<Part> {
        [self.decode_key.then_some(Part::Key), self.decode.then_some(Part::Value)]
            .into_iter()
            .flatten()
            .collect()
    }
}
