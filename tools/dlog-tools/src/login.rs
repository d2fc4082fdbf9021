//! `dlog login`: shows a login file, also as settings for other clients.

use anyhow::Context;
use dlog_client::{Login, Token};
use dlog_format::cli::login_file::{chain, read};
use dlog_format::cli::{ClientArgs, Output};
use dlog_format::exit::{Exit, ExitError};
use dlog_format::out;
use dlog_protocol::tls::certificates::Fields;
use serde_json::json;
use std::path::Path;

#[derive(clap::Subcommand, Debug)]
pub enum LoginCommand {
    /// Show the user of a login file; with --for, print settings for another client, including the
    /// secret token
    Show(ShowArgs),
}

#[derive(clap::Args, Debug)]
pub struct ShowArgs {
    /// Print settings for this type of client
    #[arg(long = "for", value_enum, value_name = "CLIENT")]
    library: Option<Library>,
    /// Print only the secret token
    #[arg(long, conflicts_with = "library")]
    token: bool,
    #[command(flatten)]
    client: ClientArgs,
    #[command(flatten)]
    output: Output,
}

#[derive(clap::ValueEnum, Clone, Copy, Debug)]
enum Library {
    /// Java Kafka clients and tools
    Java,
    /// kcat, confluent-kafka and other clients based on librdkafka
    Librdkafka,
    /// Any gRPC client
    Grpc,
    /// A file for `curl --config`
    Curl,
}

/// Works without connecting to a cluster.
///
/// # Errors
/// If there is no login, or `--for` or `--token` is used with an admin's login.
pub fn run(LoginCommand::Show(args): LoginCommand) -> anyhow::Result<Exit> {
    let path = args.client.login.as_deref().ok_or_else(|| {
        ExitError::usage("specify the login file with --login FILE or DLOG_LOGIN")
    })?;
    let login = read(path)?;
    let servers = args.client.server.as_deref().unwrap_or(login.servers()).join(",");
    let settings = match args.library {
        Some(library) => settings(library, &login, servers, &std::path::absolute(path)?)?,
        None if args.token => vec![("token", credentials(&login)?.1.to_owned())],
        None => {
            let token = login.token().map(|token| ("token_id", token.id().to_owned()));
            let certificate =
                chain(&login)?.map(|chain| ("fingerprint", chain.fingerprint().to_string()));
            let known =
                [("user", login.user().unwrap_or_default().to_owned()), ("servers", servers)];
            known.into_iter().chain(token).chain(certificate).collect()
        }
    };
    if args.output.is_json() {
        out::json(&serde_json::Value::from_iter(settings))?;
        return Ok(Exit::Done);
    }
    for (key, value) in settings {
        out::raw(&match args.library {
            None if args.token => format!("{value}\n"),
            Some(Library::Curl) => format!("{key} = {}\n", json!(value)),
            Some(Library::Java) => format!("{key}={}\n", for_java(&value)),
            _ => format!("{key}={}\n", value.replace('\n', "\\n")),
        })?;
    }
    Ok(Exit::Done)
}

/// A value for a properties file, which Java reads as Latin-1.
fn for_java(value: &str) -> String {
    let unit = |unit: u16| match u8::try_from(unit) {
        Ok(b'\n') => r"\n".to_owned(),
        Ok(b'\\') => r"\\".to_owned(),
        Ok(byte) if byte.is_ascii() => char::from(byte).to_string(),
        _ => format!("\\u{unit:04x}"),
    };
    value.encode_utf16().map(unit).collect()
}

/// The user's name and token.
fn credentials(login: &Login) -> anyhow::Result<(&str, &str)> {
    login.user().zip(login.token().map(Token::reveal)).context(
        "this login has no token, which other clients need: run dlog user create NAME, with --role \
         admin for full access",
    )
}

/// Whether the login has a self-signed certificate, without which OpenSSL trusts no chain.
fn has_root(login: &Login) -> bool {
    let certificates =
        [login.ca()].into_iter().chain(login.root()).flat_map(|pem| Fields::of_all(pem.as_bytes()));
    certificates.flatten().any(|fields| fields.is_self_signed())
}

fn settings(
    library: Library,
    login: &Login,
    servers: String,
    path: &Path,
) -> anyhow::Result<Vec<(&'static str, String)>> {
    let (user, token) = credentials(login)?;
    let path = path.display().to_string();
    let own = match library {
        Library::Grpc => {
            return Ok(vec![
                ("targets", servers),
                ("ca_file", path),
                ("authorization", format!("Bearer {token}")),
            ]);
        }
        Library::Curl => {
            return Ok(vec![
                ("cacert", path),
                ("header", format!("Authorization: Bearer {token}")),
            ]);
        }
        Library::Librdkafka => {
            if !has_root(login) {
                out::note(format!(
                    "warning: the CA of {path} is an intermediate, and librdkafka also needs its \
                     root: add that to the file as root = '''PEM'''"
                ));
            }
            [
                ("sasl.username", user.to_owned()),
                ("sasl.password", token.to_owned()),
                ("ssl.ca.location", path),
            ]
        }
        Library::Java => {
            let module = "org.apache.kafka.common.security.plain.PlainLoginModule";
            let user = user.replace('\\', r"\\").replace('"', r#"\""#);
            [
                (
                    "sasl.jaas.config",
                    format!("{module} required username=\"{user}\" password=\"{token}\";"),
                ),
                ("ssl.truststore.type", "PEM".to_owned()),
                ("ssl.truststore.certificates", login.ca().trim().to_owned()),
            ]
        }
    };
    let shared = [
        ("bootstrap.servers", servers),
        ("security.protocol", "SASL_SSL".into()),
        ("sasl.mechanism", "PLAIN".into()),
    ];
    Ok([shared, own].concat())
}
