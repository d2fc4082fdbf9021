//! A node's certificates: the folder of `--certs`.

pub mod ends;

use anyhow::{Context, anyhow, bail, ensure};
use dlog_protocol::tls::certificates::{CA, CERTIFICATE, Fields, KEY, name_of};
use dlog_protocol::tls::{self, Callers, Chain, NODE_NAME, TlsClient, TlsServer, certificates};
use jiff::Timestamp;
use sha2::{Digest, Sha256};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// An optional certificate from a CA that browsers trust, for other names of the node.
const WEB_CERTIFICATE: &str = "web.crt";
const WEB_KEY: &str = "web.key";
/// Optional CAs whose certificates log in ordinary users.
const USERS_CA: &str = "users-ca.crt";

/// A node's certificate, and the CA that it trusts.
#[derive(Clone, Debug)]
pub struct Certificates {
    /// For clients.
    pub clients: TlsServer,
    /// For other nodes.
    pub peers: TlsServer,
    /// For connections to other nodes.
    pub connect: TlsClient,
    /// The CA's certificates in PEM form.
    pub ca: String,
    /// The same of the users' CAs. Only `clients` trusts them.
    pub users_ca: Option<Vec<u8>>,
    /// The node's certificate chain.
    pub chain: Chain,
    /// That of `web.crt`, which clients get for other names.
    web: Option<Chain>,
    /// The ends of all certificates that are in use.
    pub ends: Vec<ends::End>,
    /// The earliest of them.
    pub until: Timestamp,
    pub dir: PathBuf,
    /// The hash of the files, by which a change is noticed.
    digest: [u8; 32],
}

impl Certificates {
    /// Reads the folder of the node with this name.
    ///
    /// # Errors
    /// If a file is missing, unreadable, expired or for another node, or if a key is
    /// world-readable.
    pub fn read(dir: &Path, node: &str) -> anyhow::Result<Certificates> {
        const NEXT: &str =
            "correct the files in that directory, or create new ones: dlog cert new --help";
        Files::read(dir)
            .and_then(|files| files.check(dir, node))
            .map_err(|error| anyhow!("{error:#}\nnext: {NEXT}"))
    }

    /// Whether a client that connects to this host gets a certificate for it.
    pub fn covers(&self, host: &str) -> bool {
        self.chain.covers(host) || self.web.as_ref().is_some_and(|web| web.covers(host))
    }

    /// Reads the folder again; `None` if it hasn't changed.
    ///
    /// # Errors
    /// As [`Certificates::read`].
    pub fn renewed(&self, node: &str) -> anyhow::Result<Option<Certificates>> {
        let files = Files::read(&self.dir)?;
        (files.digest() != self.digest).then(|| files.check(&self.dir, node)).transpose()
    }
}

/// The content of a folder.
struct Files {
    ca: Vec<u8>,
    certificate: Vec<u8>,
    key: Vec<u8>,
    web: Option<[Vec<u8>; 2]>,
    users_ca: Option<Vec<u8>>,
}

impl Files {
    fn read(dir: &Path) -> anyhow::Result<Files> {
        let unreadable = |name: &str| format!("--certs: can't read {}", dir.join(name).display());
        let read = |name: &str| {
            dlog_protocol::files::read(dir.join(name)).with_context(|| unreadable(name))
        };
        let read_key = |name: &str| {
            let mode = std::fs::metadata(dir.join(name)).with_context(|| unreadable(name))?.mode();
            ensure!(
                mode & 0o007 == 0,
                "--certs: every user of this machine can read {0}: chmod 640 {0} (in Kubernetes, \
                 defaultMode: 0440)",
                dir.join(name).display()
            );
            read(name)
        };
        let has_web = [WEB_CERTIFICATE, WEB_KEY].iter().any(|name| dir.join(name).exists());
        let web = if has_web { Some([read(WEB_CERTIFICATE)?, read_key(WEB_KEY)?]) } else { None };
        let users_ca = dir.join(USERS_CA).exists().then(|| read(USERS_CA)).transpose()?;
        Ok(Files {
            ca: read(CA)?,
            certificate: read(CERTIFICATE)?,
            key: read_key(KEY)?,
            web,
            users_ca,
        })
    }

    fn digest(&self) -> [u8; 32] {
        let all =
            [&self.ca, &self.certificate, &self.key].into_iter().chain(self.web.iter().flatten());
        all.chain(&self.users_ca).fold(Sha256::new(), Digest::chain_update).finalize().into()
    }

    fn check(&self, dir: &Path, node: &str) -> anyhow::Result<Certificates> {
        self.fit_together(dir, node)
            .with_context(|| format!("--certs: {} can't be used", dir.display()))
    }

    fn fit_together(&self, dir: &Path, node: &str) -> anyhow::Result<Certificates> {
        let Files { ca, certificate, key, web, users_ca } = self;
        let chain = Chain::from_pem(certificate)?;
        let Fields { from, until, names, .. } = Fields::of(&chain)?;
        let now = Timestamp::now();
        ensure!(
            (from..until).contains(&now),
            "the certificate is valid from {from} to {until}, but the time here is {now:.0}: check \
             the clock (date -u)"
        );
        tls::check(ca, certificate, NODE_NAME)
            .map_err(|error| certificates::explain(error, ca, certificate))?;
        let own = name_of(node);
        if !chain.is_for(&own) {
            match names.iter().find_map(|name| name.strip_suffix(&name_of(""))) {
                _ if chain.covers(&own) => {
                    bail!("the certificate has a wildcard for all nodes; it must name only {own}")
                }
                Some(other) => bail!("it is for {other}, and this node is {node} (--name)"),
                None => bail!("the certificate: its subject alternative names lack {own}"),
            }
        }
        let peers = TlsServer::new(ca, certificate, key, Callers::Nodes)?;
        peers
            .verify(&chain)
            .context("a node's certificate must also be valid for client authentication")?;
        let text = String::from_utf8_lossy(ca).into_owned();
        users_ca.iter().try_for_each(|users_ca| check_apart(ca, users_ca)).context(USERS_CA)?;
        let both = [ca, &b"\n"[..], users_ca.as_deref().unwrap_or_default()].concat();
        let mut clients = TlsServer::new(&both, certificate, key, Callers::Clients)?;
        let mut ends = ends::of_node(&text, certificate)?;
        if let Some(users_ca) = users_ca {
            ends.extend(ends::of_cas(USERS_CA, users_ca)?);
        }
        if let Some([certificate, key]) = web {
            clients =
                clients.with_web(chain.clone(), certificate, key).context("web.crt and web.key")?;
            ends.extend(ends::of_chain(WEB_CERTIFICATE, certificate, None)?);
        }
        Ok(Certificates {
            clients,
            peers,
            connect: TlsClient::new(ca, Some((certificate, key)))?,
            until: ends.iter().map(|end| end.at).fold(until, Timestamp::min),
            ends,
            ca: text,
            users_ca: users_ca.clone(),
            chain,
            web: web.as_ref().map(|[certificate, _]| Chain::from_pem(certificate)).transpose()?,
            dir: dir.to_owned(),
            digest: self.digest(),
        })
    }
}

/// A users' CA that `ca.crt` has, or has signed, could issue the certificates of admins and nodes.
fn check_apart(ca: &[u8], users_ca: &[u8]) -> anyhow::Result<()> {
    let own = tls::certificates(CA, ca)?;
    let own_fields = Fields::of_all(ca)?;
    let is_same = tls::certificates("the file", users_ca)?.iter().any(|one| own.contains(one));
    let is_below = |one: &Fields| {
        !one.is_self_signed() && own_fields.iter().any(|own| own.subject == one.issuer)
    };
    ensure!(
        !is_same && !Fields::of_all(users_ca)?.iter().any(is_below),
        "{CA} trusts one of its CAs too, which could so make admins; give the users or the cluster \
         a CA of their own"
    );
    Ok(())
}
