//! Creates keys and certificates.

use anyhow::{Context, ensure};
use dlog_format::base64;
use dlog_protocol::tls::certificates::{self, Fields, name_of};
use dlog_protocol::tls::{ADMIN_NAME, Chain, NODE_NAME};
use jiff::tz::TimeZone;
use jiff::{SignedDuration, Timestamp};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, SanType,
};
use sha2::{Digest, Sha256};
use std::net::IpAddr;

/// How long a CA and its nodes' certificates are valid. It is long, because an unnoticed expiry
/// would stop the cluster.
const CA_LIFE: SignedDuration = SignedDuration::from_hours(3653 * 24);
/// How long an admin's certificate is valid.
const ADMIN_LIFE: SignedDuration = SignedDuration::from_hours(366 * 24);

pub struct Authority {
    issuer: Issuer<'static, KeyPair>,
    certificate_pem: String,
}

/// A key and its certificate, in PEM form.
pub struct Issued {
    pub certificate: String,
    pub key: String,
}

fn pem(label: &str, der: &[u8]) -> String {
    let text = base64::encode(der);
    let lines: Vec<&str> =
        text.as_bytes().chunks(64).map(|line| str::from_utf8(line).expect("base64")).collect();
    format!("-----BEGIN {label}-----\n{}\n-----END {label}-----\n", lines.join("\n"))
}

/// Certificate parameters with their dates. They are valid since yesterday, because clocks differ.
fn dated(until: Timestamp) -> CertificateParams {
    let date = |at: Timestamp| {
        let day = TimeZone::UTC.to_datetime(at);
        rcgen::date_time_ymd(day.year().into(), day.month() as u8, day.day() as u8)
    };
    let mut params = CertificateParams::default();
    (params.not_before, params.not_after) =
        (date(Timestamp::now() - SignedDuration::from_hours(24)), date(until));
    params
}

fn authority_name(key: &KeyPair) -> String {
    let digest = Sha256::digest(key.public_key_raw());
    let number = hex::encode(&digest[..4]);
    format!("dlog CA {number}")
}

/// The parameters of the CA's certificate. They depend only on its key, so they needn't be stored.
fn authority(key: &KeyPair) -> CertificateParams {
    let mut params = dated(Timestamp::now() + CA_LIFE);
    params.distinguished_name = named(&authority_name(key));
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params
}

fn named(name: &str) -> DistinguishedName {
    let mut distinguished = DistinguishedName::new();
    distinguished.push(DnType::CommonName, name);
    distinguished
}

impl Authority {
    pub fn create() -> anyhow::Result<Authority> {
        let key = KeyPair::generate()?;
        let params = authority(&key);
        let certificate = params.self_signed(&key)?;
        let certificate_pem = pem("CERTIFICATE", certificate.der());
        Ok(Authority { issuer: Issuer::new(params, key), certificate_pem })
    }

    /// Loads a CA from its key and certificate.
    ///
    /// # Errors
    /// If the key can't be read, or isn't that of a CA from [`Authority::create`].
    pub fn read(key: &str, certificate_pem: String) -> anyhow::Result<Authority> {
        let der: String = key.lines().filter(|line| !line.starts_with("-----")).collect();
        let der = base64::decode(&der).context("the CA's key isn't in PEM form")?;
        let key = KeyPair::try_from(der).context("the CA's key can't be read")?;
        // Certificates get this name as their issuer, so with any other CA they would be refused.
        let subject = format!("CN={}", authority_name(&key));
        ensure!(
            Fields::of_all(certificate_pem.as_bytes())?.iter().any(|ca| ca.subject == subject),
            "ca.key and ca.crt aren't a pair that `dlog cert new` has created; with a CA of your \
             own, issue certificates with its tools"
        );
        Ok(Authority { issuer: Issuer::new(authority(&key), key), certificate_pem })
    }

    pub fn key_pem(&self) -> String {
        pem("PRIVATE KEY", &self.issuer.key().serialize_der())
    }

    pub fn certificate_pem(&self) -> &str {
        &self.certificate_pem
    }

    /// Issues the key and certificate of a node, also for these host names and addresses.
    ///
    /// # Errors
    /// If a host name isn't valid in a certificate.
    pub fn issue_node(&self, node: &str, hosts: &[String]) -> anyhow::Result<Issued> {
        let own = [NODE_NAME, &name_of(node), "localhost", "127.0.0.1", "::1"].map(str::to_owned);
        let purposes =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        self.issue(node, &[&own, hosts].concat(), purposes, CA_LIFE)
    }

    /// Issues the key and certificate of a server that has no rights in the cluster.
    ///
    /// # Errors
    /// If a name isn't valid in a certificate, or would let the server pose as a node.
    pub fn issue_server(&self, name: &str, hosts: &[String]) -> anyhow::Result<Issued> {
        let hosts = [&["localhost", name, "127.0.0.1", "::1"].map(str::to_owned), hosts].concat();
        let is_reserved =
            |host: &String| host.to_lowercase().trim_end_matches('.').ends_with(".dlog.internal");
        ensure!(
            !hosts.iter().any(is_reserved),
            "names below dlog.internal are reserved for nodes and admins"
        );
        self.issue(name, &hosts, vec![ExtendedKeyUsagePurpose::ServerAuth], CA_LIFE)
    }

    /// Issues the key and certificate of an admin.
    ///
    /// # Errors
    /// If the name isn't valid in a certificate.
    pub fn issue_admin(&self, name: &str) -> anyhow::Result<Issued> {
        let names = [ADMIN_NAME.to_owned(), format!("{name}.{ADMIN_NAME}")];
        self.issue(name, &names, vec![ExtendedKeyUsagePurpose::ClientAuth], ADMIN_LIFE)
    }

    /// The second of `hosts` has the holder's name. No certificate outlives its CA.
    fn issue(
        &self,
        holder: &str,
        hosts: &[String],
        purposes: Vec<ExtendedKeyUsagePurpose>,
        life: SignedDuration,
    ) -> anyhow::Result<Issued> {
        let mut names: Vec<SanType> = Vec::new();
        for host in hosts {
            let name = match host.parse::<IpAddr>() {
                Ok(address) => SanType::IpAddress(address),
                Err(_) => SanType::DnsName(
                    host.as_str()
                        .try_into()
                        .with_context(|| format!("{host:?} is not a valid host name"))?,
                ),
            };
            if !names.contains(&name) {
                names.push(name);
            }
        }
        let mut params =
            dated(certificates::last_end(&self.certificate_pem)?.min(Timestamp::now() + life));
        params.distinguished_name = named(holder);
        params.subject_alt_names = names;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = purposes;
        params.use_authority_key_identifier_extension = true;
        let key = KeyPair::generate()?;
        let certificate = pem("CERTIFICATE", params.signed_by(&key, &self.issuer)?.der());
        ensure!(
            Chain::from_pem(certificate.as_bytes())?.covers(&hosts[1]),
            "{holder:?} is not a valid name for a certificate: use 1 to 63 of A-Z a-z 0-9 _ -, \
             without - at either end"
        );
        Ok(Issued { certificate, key: pem("PRIVATE KEY", &key.serialize_der()) })
    }
}
