//! [`Transport`]: the encryption and the certificate of a connection. Other nodes are authenticated
//! by these alone.

use super::{Auth, Mode, Rules, not_yet, unauthenticated};
use crate::base::certificates::Certificates;
use crate::base::clock::wall_clock;
use dlog_core::error::ErrorDetail;
use dlog_protocol::tls::certificates::{Fields, name_of};
use dlog_protocol::tls::{ADMIN_NAME, Chain, NODE_NAME, check_caller};
use dlog_protocol::wire::Wire;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// How a connection is secured.
#[derive(Clone, Debug, Default)]
pub enum Transport {
    #[default]
    Plain,
    /// Over TLS, without a certificate.
    Encrypted,
    /// Over TLS, with a certificate of the cluster's CA or of the users' CA.
    Certified(Arc<PeerCertificate>),
}

/// The certificate of the other side.
#[derive(Debug)]
pub struct PeerCertificate {
    pub(super) chain: Chain,
    holder: Holder,
    /// Its expiry time, in milliseconds since the epoch.
    pub(super) until_ms: i64,
    /// [`Rules::ca_changes`] when it was last verified. The handshake counts for 0.
    verified_at: AtomicU64,
}

#[derive(Debug, PartialEq, Eq)]
enum Holder {
    Node,
    Admin(String),
    /// It is from the cluster's CA, without the names of either.
    Nobody,
    /// It is from the users' CA, and names this user. Its other names are ignored, because that
    /// CA may issue any name.
    User(Option<String>),
}

impl Transport {
    /// The transport of a connection after its handshake. If that trusted the users' CA too,
    /// `clients_of` must have the certificates that it used, and the node's authentication.
    pub fn of(wire: &Wire, clients_of: Option<(&Certificates, &Auth)>) -> Transport {
        let Some((Ok(fields), chain)) = wire.chain().map(|chain| (Fields::of(&chain), chain))
        else {
            return if matches!(wire, Wire::Plain(_)) {
                Transport::Plain
            } else {
                Transport::Encrypted
            };
        };
        let of_users_ca = clients_of
            .filter(|(own, _)| own.users_ca.is_some() && own.peers.verify(&chain).is_err());
        let holder = if let Some((_, auth)) = of_users_ca {
            Holder::User(auth.user_rules.user(&fields))
        } else if chain.is_for(NODE_NAME) && !chain.covers_all_below(NODE_NAME) {
            Holder::Node
        } else if chain.is_for(ADMIN_NAME) && !chain.covers(NODE_NAME) {
            let name = fields
                .names
                .iter()
                .find_map(|name| name.strip_suffix(ADMIN_NAME)?.strip_suffix('.'));
            Holder::Admin(name.unwrap_or("admin").to_owned())
        } else {
            Holder::Nobody
        };
        let until_ms = fields.until.as_millisecond();
        let verified_at = AtomicU64::new(0);
        Transport::Certified(Arc::new(PeerCertificate { chain, holder, until_ms, verified_at }))
    }

    /// Whether others can read what is sent.
    pub fn is_plain(&self) -> bool {
        matches!(self, Transport::Plain)
    }
}

impl PeerCertificate {
    pub(super) fn admin(&self) -> Option<&str> {
        if let Holder::Admin(name) = &self.holder { Some(name) } else { None }
    }

    pub(super) fn is_of_users_ca(&self) -> bool {
        matches!(self.holder, Holder::User(_))
    }

    pub(super) fn user(&self) -> Option<&str> {
        if let Holder::User(name) = &self.holder { name.as_deref() } else { None }
    }

    fn is_trusted_by(&self, own: &Certificates) -> bool {
        if self.is_of_users_ca() {
            own.users_ca.as_ref().is_some_and(|ca| check_caller(ca, &self.chain).is_ok())
        } else {
            own.peers.verify(&self.chain).is_ok()
        }
    }

    /// Checks what may have changed since the handshake.
    pub(super) fn check(&self, rules: &Rules) -> Result<(), ErrorDetail> {
        let refused = |why| {
            Err(unauthenticated(format!("the certificate {} {why}", self.chain.fingerprint())))
        };
        if self.chain.is_among(rules.access.revoked()) {
            return refused("is revoked");
        }
        if wall_clock().0 >= self.until_ms {
            return refused("has expired");
        }
        if self.verified_at.load(Ordering::Relaxed) != rules.ca_changes {
            if rules.certificates.as_ref().is_none_or(|own| !self.is_trusted_by(own)) {
                return refused("is from a CA that the cluster no longer trusts");
            }
            self.verified_at.store(rules.ca_changes, Ordering::Relaxed);
        }
        Ok(())
    }
}

impl Auth {
    /// Checks that the other side may act as a node, and as the node `name` if that is given.
    ///
    /// # Errors
    /// `unauthenticated`; `unavailable` while this node doesn't know whether it needs a
    /// certificate.
    pub fn admit_node(&self, transport: &Transport, name: Option<&str>) -> Result<(), ErrorDetail> {
        let rules = self.rules.borrow();
        let Transport::Certified(shown) = transport else {
            return match rules.mode {
                Mode::Open => Ok(()),
                Mode::Closed => Err(unauthenticated(
                    "this is the port for nodes (--peer-listen) of a cluster with authentication: \
                     a node needs --certs, and clients connect to --listen",
                )),
                Mode::Unknown => Err(ErrorDetail {
                    message:
                        "that node was started with --certs, and doesn't accept nodes without \
                         certificates yet"
                            .to_owned(),
                    ..not_yet()
                }),
            };
        };
        shown.check(&rules)?;
        match name {
            _ if shown.holder != Holder::Node => Err(unauthenticated(
                "this is the port for nodes (--peer-listen), and the certificate isn't that of one \
                 node; clients connect to --listen",
            )),
            Some(name) if !shown.chain.is_for(&name_of(name)) => Err(unauthenticated(format!(
                "a node claims to be {}, but its certificate says otherwise",
                name.escape_debug()
            ))),
            _ => Ok(()),
        }
    }

    /// Whether a client is accepted without a token: by its certificate, or because authentication
    /// is off.
    pub fn needs_no_token(&self, transport: &Transport) -> bool {
        let rules = self.rules.borrow();
        let is_known = |shown: &PeerCertificate| {
            shown.admin().is_some() || shown.user().is_some_and(|user| rules.access.has_user(user))
        };
        rules.mode == Mode::Open
            || matches!(transport, Transport::Certified(shown) if is_known(shown) && shown.check(&rules).is_ok())
    }

    /// Waits until a node that was admitted would be refused.
    pub async fn node_refused(&self, transport: &Transport) -> ErrorDetail {
        self.until(|| self.admit_node(transport, None).map(|()| None)).await
    }
}
