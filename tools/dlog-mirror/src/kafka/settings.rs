//! [`Settings`]: how to reach a Kafka cluster, from the properties of Java's client or of
//! librdkafka.

use super::properties::{self, jaas_option};
use anyhow::{Context, bail, ensure};
use dlog_client::Login;
use dlog_core::text::quote;
use dlog_protocol::scram::Mechanism;
use dlog_protocol::tls::{ForeignClient, Trusted};
use std::collections::BTreeMap;
use std::path::Path;

/// The keys for a part of TLS: those that hold it in PEM form, and those that name its file.
type PemKeys = [[&'static str; 2]; 2];

const CA: PemKeys =
    [["ssl.truststore.certificates", "ssl.ca.pem"], [TRUSTSTORE, "ssl.ca.location"]];
const CERTIFICATE: PemKeys = [
    ["ssl.keystore.certificate.chain", "ssl.certificate.pem"],
    [KEYSTORE, "ssl.certificate.location"],
];
const KEY: PemKeys = [["ssl.keystore.key", "ssl.key.pem"], [KEYSTORE, "ssl.key.location"]];
const TRUSTSTORE: &str = "ssl.truststore.location";
const KEYSTORE: &str = "ssl.keystore.location";
/// The first bytes of a Java key store.
const JKS_MAGIC: [u8; 4] = [0xfe, 0xed, 0xfe, 0xed];

#[derive(Default)]
pub struct Settings {
    pub servers: Vec<String>,
    pub(super) tls: Option<ForeignClient>,
    pub(super) sasl: Option<Sasl>,
    /// The CAs of `tls` in PEM form, unless they are the system's.
    ca: Option<Vec<u8>>,
}

pub(super) struct Sasl {
    /// `None` for PLAIN.
    pub scram: Option<Mechanism>,
    pub user: String,
    pub password: String,
}

struct Properties(BTreeMap<String, String>);

impl Settings {
    /// Reads a properties file, and ignores the keys that it doesn't need.
    ///
    /// # Errors
    /// What is wrong in the file. No value is quoted but a path.
    pub fn read(path: &Path) -> anyhow::Result<Settings> {
        let file = Properties(properties::parse(&dlog_protocol::files::read(path)?)?);
        let protocol = file.get(&["security.protocol"]).unwrap_or("PLAINTEXT").to_ascii_uppercase();
        let known = ["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"];
        ensure!(
            known.contains(&protocol.as_str()),
            "security.protocol must be one of {}",
            known.join(", ")
        );
        let servers =
            file.get(&["bootstrap.servers", "metadata.broker.list"]).unwrap_or_default().split(',');
        let servers = servers
            .filter_map(|server| server.trim().rsplit("://").next())
            .filter(|it| !it.is_empty());
        Ok(Settings {
            servers: servers.map(str::to_owned).collect(),
            tls: protocol.ends_with("SSL").then(|| file.tls()).transpose()?,
            sasl: protocol.starts_with("SASL").then(|| file.sasl()).transpose()?,
            ca: file.pem(CA).ok().flatten(),
        })
    }

    /// The same login for dlog's own protocol; `None` without TLS.
    ///
    /// # Errors
    /// If it lacks a CA, or has a password that is no token.
    pub fn login(&self) -> anyhow::Result<Option<Login>> {
        if self.tls.is_none() {
            return Ok(None);
        }
        let ca = str::from_utf8(self.ca.as_deref().context("the properties have no CA")?)?;
        let token = self.sasl.as_ref().map(|sasl| sasl.password.parse()).transpose();
        let token = token.ok().context("the password in the properties is no token")?;
        Ok(Some(Login::new(ca, token)?))
    }
}

impl Properties {
    fn get(&self, keys: &[&str]) -> Option<&str> {
        keys.iter()
            .filter_map(|key| self.0.get(*key))
            .map(String::as_str)
            .find(|value| !value.is_empty())
    }

    fn sasl(&self) -> anyhow::Result<Sasl> {
        let mechanism = self
            .get(&["sasl.mechanism", "sasl.mechanisms"])
            .unwrap_or_default()
            .to_ascii_uppercase();
        let scram = Mechanism::named(&mechanism);
        ensure!(
            scram.is_some() || mechanism == "PLAIN",
            "sasl.mechanism must be PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512"
        );
        let [user, password] = ["username", "password"].map(|name| {
            let in_jaas = self.get(&["sasl.jaas.config"]).and_then(|line| jaas_option(line, name));
            let found = in_jaas.or_else(|| self.get(&[&format!("sasl.{name}")]).map(str::to_owned));
            found.with_context(|| {
                format!("it needs sasl.{name}, or {name}=\"…\" in sasl.jaas.config")
            })
        });
        Ok(Sasl { scram, user: user?, password: password? })
    }

    fn tls(&self) -> anyhow::Result<ForeignClient> {
        let system = || Trusted::System(rustls_native_certs::load_native_certs().certs);
        let trusted = match self.get(&CA[1]).map(Path::new) {
            Some(path) if path == Path::new("probe") => system(),
            Some(path) if path.is_dir() => {
                Trusted::System(rustls_native_certs::load_certs_from_paths(None, Some(path)).certs)
            }
            _ => self.pem(CA)?.map_or_else(system, Trusted::Pem),
        };
        let certificate = self.pem(CERTIFICATE)?;
        let key = self.pem(KEY)?;
        ensure!(
            certificate.is_some() == key.is_some(),
            "a client certificate and its key must both be given"
        );
        let algorithm = self.0.get("ssl.endpoint.identification.algorithm");
        let checks_name =
            algorithm.is_none_or(|name| !name.is_empty() && !name.eq_ignore_ascii_case("none"));
        Ok(ForeignClient::new(trusted, certificate.as_deref().zip(key.as_deref()), checks_name)?)
    }

    fn pem(&self, [inline, files]: PemKeys) -> anyhow::Result<Option<Vec<u8>>> {
        if let Some(text) = self.get(&inline) {
            return Ok(Some(with_lines(text).into_bytes()));
        }
        let Some((key, path)) = files.into_iter().find_map(|key| Some((key, self.get(&[key])?)))
        else {
            return Ok(None);
        };
        ensure!(!path.contains("-----"), "{key} must name a file");
        let file = dlog_protocol::files::read(path)
            .with_context(|| format!("can't read {key}, {path}"))?;
        let path = quote(path);
        let command = match key {
            _ if str::from_utf8(&file).is_ok() => return Ok(Some(file)),
            TRUSTSTORE => format!("keytool -list -rfc -keystore {path} > ca.pem"),
            KEYSTORE if file.starts_with(&JKS_MAGIC) => format!(
                "keytool -importkeystore -srckeystore {path} -destkeystore own.p12 -deststoretype \
                 PKCS12 && openssl pkcs12 -in own.p12 -nodes -out own.pem"
            ),
            KEYSTORE => format!("openssl pkcs12 -in {path} -nodes -out own.pem"),
            _ => return Ok(Some(file)),
        };
        bail!(
            "{key} names a JKS or PKCS#12 file; convert it to PEM, and name the result\n\
             next: {command}"
        )
    }
}

/// Restores the line ends of PEM text, which continued lines lose.
fn with_lines(pem: &str) -> String {
    let part = |(number, part): (usize, &str)| match number % 2 {
        0 => part.to_owned(),
        _ => format!("\n-----{part}-----\n"),
    };
    pem.split("-----").enumerate().map(part).collect()
}
