//! Who sends a request, and the dlog client that acts for him.

use super::TIMEOUT;
use super::shared::Shared;
use crate::context::NodeContext;
use crate::gate::{Gate, REFUSAL_DELAY};
use crate::service::listener::ConnectionInfo;
use bytes::Bytes;
use dlog_client::v1::PartitionOffsets;
use dlog_client::{Client, ClientOptions, ClusterId, Error, Login, Producer, ProducerOptions};
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_protocol::token::{NotAToken, Token};
use dlog_replication::Catalogue;
use std::collections::HashMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::{Arc, Mutex};
use std::time::Instant;
use tokio::sync::watch;
use tonic::codegen::http::HeaderMap;

/// The most tokens for which a client is kept. The one that was unused for longest makes room.
const USERS_MAX: usize = 256;

/// All that the gateway keeps for one login. Nothing of it serves another.
pub struct Caller {
    pub client: Client,
    pub producer: Producer,
    /// Answers about the cluster, by path and query.
    pub answers: Shared<(HeaderMap, Bytes)>,
    /// Where the partitions that he follows begin and end.
    pub ends: Shared<Arc<[PartitionOffsets]>>,
}

impl Caller {
    pub fn new(client: Client) -> Arc<Caller> {
        let options = ProducerOptions { timeout: TIMEOUT, create_missing: true, ..ProducerOptions::default() };
        let producer = client.producer(options).expect("the options are valid");
        Arc::new(Caller { client, producer, answers: Shared::default(), ends: Shared::default() })
    }
}

pub enum Callers {
    /// In a node, each caller brings his own token.
    Node(Box<Logins>),
    /// `dlog console` has one login, for whoever knows the secret with this hash.
    Console([u8; 32], Arc<Caller>),
}

pub struct Logins {
    gate: Arc<Gate>,
    catalogue: watch::Receiver<Arc<Catalogue>>,
    options: ClientOptions,
    /// For callers without a token. It uses no TLS, which nodes of an open cluster may lack.
    anybody: Arc<Caller>,
    users: Mutex<Option<Users>>,
}

/// The callers with a token, as long as the node trusts the same CA.
struct Users {
    ca: String,
    /// Has the connections, and no login.
    base: Client,
    /// With the time of the last request, by the token's hash.
    known: HashMap<[u8; 32], (Instant, Arc<Caller>)>,
}

fn unauthenticated(text: &str) -> Error {
    Error::new(ErrorDetail::rejected(ErrorCode::Unauthenticated, Stage::Service, text))
}

impl Callers {
    pub fn of_node(context: &NodeContext) -> Callers {
        let mut options = ClientOptions::new([own_address(context)]).with_timeout(TIMEOUT);
        options.cluster_id = Some(ClusterId(context.identity.cluster.0));
        let anybody = Caller::new(Client::lazy(options.clone(), None).expect("it has a server"));
        let (gate, catalogue) = (Arc::clone(&context.gate), context.catalogue.clone());
        Callers::Node(Box::new(Logins { gate, catalogue, options, anybody, users: Mutex::default() }))
    }

    /// Whether everything that may get a caller's next request supports this level of the catalogue.
    pub fn has_level(&self, level: u32) -> bool {
        match self {
            Callers::Node(logins) => logins.catalogue.borrow().level() >= level,
            Callers::Console(..) => true,
        }
    }

    /// Whether a request needs no token.
    pub fn are_open(&self) -> bool {
        matches!(self, Callers::Node(logins) if logins.gate.is_open())
    }

    /// Checks the login of each request anew, so no kept answer outlives a token.
    pub async fn find(
        &self,
        connection: &ConnectionInfo,
        token: Option<Result<Token, NotAToken>>,
    ) -> Result<Arc<Caller>, Error> {
        let found = match (self, token) {
            (Callers::Node(logins), token) => logins.find(connection, token),
            (Callers::Console(secret, caller), Some(Ok(token))) if token.has_hash(secret) => Ok(Arc::clone(caller)),
            (Callers::Console(..), _) => Err(unauthenticated("open the link that `dlog console` has printed")),
        };
        if found.is_err() {
            tokio::time::sleep(REFUSAL_DELAY).await;
        }
        found
    }
}

impl Logins {
    fn find(&self, connection: &ConnectionInfo, token: Option<Result<Token, NotAToken>>) -> Result<Arc<Caller>, Error> {
        let admitted = self.gate.log_in(&connection.transport, connection.address(), token.clone());
        match (admitted, token) {
            (Ok(_), Some(Ok(token))) => self.user(token),
            (Ok(_), _) if self.gate.is_open() => Ok(Arc::clone(&self.anybody)),
            (Ok(_), _) => {
                Err(unauthenticated("over HTTP a certificate is no login: send a token, or use `dlog console`"))
            }
            (Err(error), None) if error.code == ErrorCode::Unauthenticated => {
                Err(unauthenticated(match connection.transport.is_plain() {
                    true => "this cluster wants TLS and a login: use `https://` at this port, or `dlog console`",
                    false => "this cluster wants a login: send the header Authorization: Bearer TOKEN",
                }))
            }
            (Err(error), _) => Err(Error::new(error)),
        }
    }

    fn user(&self, token: Token) -> Result<Arc<Caller>, Error> {
        let certificates = self.gate.certificates().ok_or_else(|| unauthenticated("this node has no certificates"))?;
        let mut users = self.users.lock().expect("no holder panics");
        let users = match &mut *users {
            Some(users) if users.ca == certificates.ca => users,
            outdated => {
                let base = Client::lazy(self.options.clone(), Some(Login::new(&certificates.ca, None)?))?;
                outdated.insert(Users { ca: certificates.ca.clone(), base, known: HashMap::new() })
            }
        };
        let hash = token.hash();
        let caller = match users.known.remove(&hash) {
            Some((_, caller)) => caller,
            None => Caller::new(users.base.as_caller(token)?),
        };
        if users.known.len() >= USERS_MAX {
            let oldest = users.known.values().map(|(at, _)| *at).min();
            users.known.retain(|_, (at, _)| Some(*at) != oldest);
        }
        users.known.insert(hash, (Instant::now(), Arc::clone(&caller)));
        Ok(caller)
    }
}

/// The address of a node's first listener, as reached from its own machine.
fn own_address(context: &NodeContext) -> String {
    let listen = &context.config.clients[0].listen;
    let Some(mut address) = listen.addresses().first().copied() else { return listen.advertised() };
    match address.ip() {
        IpAddr::V4(ip) if ip.is_unspecified() => address.set_ip(Ipv4Addr::LOCALHOST.into()),
        IpAddr::V6(ip) if ip.is_unspecified() => address.set_ip(Ipv6Addr::LOCALHOST.into()),
        _ => {}
    }
    address.to_string()
}
