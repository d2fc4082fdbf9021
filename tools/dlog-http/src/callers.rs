//! The dlog clients that act for the senders of requests.

use super::TIMEOUT;
use super::authenticator::Identity;
use super::ends::Watches;
use super::queues::Queues;
use super::shared::Shared;
use bytes::Bytes;
use dlog_client::{Client, ClientOptions, Error, Login, Producer, ProducerOptions, Router};
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Instant;
use tonic::codegen::http::HeaderMap;

/// The most tokens for which a client is kept. The least recently used one is evicted.
const USERS_MAX: usize = 256;

/// All that the gateway keeps for one login. None of it is shared with another.
pub struct HttpCaller {
    pub client: Client,
    pub producer: Producer,
    /// Responses about the cluster, by path and query.
    pub answers: Shared<(HeaderMap, Bytes)>,
    pub watches: Watches,
    pub queues: Queues,
}

impl HttpCaller {
    pub fn new(client: Client) -> Arc<HttpCaller> {
        let options = ProducerOptions {
            timeout: TIMEOUT,
            create_missing: true,
            ..ProducerOptions::default()
        };
        let producer = client.producer(options).expect("the options are valid");
        Arc::new(HttpCaller {
            client,
            producer,
            answers: Shared::default(),
            watches: Watches::default(),
            queues: Queues::default(),
        })
    }
}

/// The callers of a gateway.
pub struct Callers {
    /// For [`Identity::Gateway`]. In a node it uses no TLS, which a cluster without authentication
    /// may lack.
    own: Arc<HttpCaller>,
    /// How the clients of users connect; `None` if there are no users.
    options: Option<(ClientOptions, Router)>,
    users: Mutex<Option<Users>>,
}

/// The callers with a token, as long as the node trusts the same CA.
struct Users {
    ca: String,
    /// Has the connections, and no login.
    base: Client,
    /// With the time of the last request, by the token's hash.
    known: HashMap<[u8; 32], (Instant, Arc<HttpCaller>)>,
}

impl Callers {
    pub fn new(own: Client, options: Option<(ClientOptions, Router)>) -> Callers {
        Callers { own: HttpCaller::new(own), options, users: Mutex::default() }
    }

    /// The caller for an authenticated request.
    pub fn find(&self, identity: Identity) -> Result<Arc<HttpCaller>, Error> {
        let Identity::User { token, ca } = identity else { return Ok(Arc::clone(&self.own)) };
        let no_users = || {
            ErrorDetail::rejected(
                ErrorCode::Unauthenticated,
                Stage::Service,
                "this gateway has no users",
            )
        };
        let (options, router) = self.options.as_ref().ok_or_else(|| Error::new(no_users()))?;
        let mut users = self.users.lock().expect("no holder panics");
        let users = match &mut *users {
            Some(users) if users.ca == ca => users,
            outdated => {
                let base = Client::routed(
                    options.clone(),
                    Some(Login::new(&ca, None)?),
                    Some(router.clone()),
                )?;
                outdated.insert(Users { ca, base, known: HashMap::new() })
            }
        };
        let hash = token.hash();
        let caller = match users.known.remove(&hash) {
            Some((_, caller)) => caller,
            None => HttpCaller::new(users.base.as_bearer(token.reveal())?),
        };
        if users.known.len() >= USERS_MAX {
            let oldest = users.known.values().map(|(at, _)| *at).min();
            users.known.retain(|_, (at, _)| Some(*at) != oldest);
        }
        users.known.insert(hash, (Instant::now(), Arc::clone(&caller)));
        Ok(caller)
    }
}
