//! Greets whoever listens at the addresses in `--initial-cluster` or `--join`. If all nodes have
//! moved, these are the only right addresses that a node has. A hello carries the sender's address,
//! so a node that admits it connects back, and is found in turn by its own hello.

use super::address_book::AddressBook;
use super::dial::{Dialed, dial};
use super::hello::HelloCheck;
use crate::auth::Auth;
use dlog_protocol::v1::StreamPriority;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinSet;

/// The pause before each greeting. After an ordinary start, the streams are up before the first.
const GREET_INTERVAL: Duration = Duration::from_millis(500);

/// What a node needs to introduce itself.
#[derive(Clone)]
pub struct Introduction {
    pub auth: Arc<Auth>,
    pub hello: Arc<HelloCheck>,
    pub book: Arc<AddressBook>,
}

impl Introduction {
    /// Greets the addresses until this node is registered and has found every other one. The
    /// catalogue doesn't reach a node that has moved and knows none of the new addresses, such as a
    /// founder.
    pub async fn run(self, addresses: Vec<String>, mut registered: watch::Receiver<bool>) {
        let mut greetings = JoinSet::new();
        for address in addresses {
            greetings.spawn(self.clone().keep_greeting(address));
        }
        if registered.wait_for(|registered| *registered).await.is_ok() {
            while !self.book.has_found_all() {
                tokio::time::sleep(GREET_INTERVAL).await;
            }
        }
        greetings.abort_all();
    }

    async fn keep_greeting(self, address: String) {
        let peer = format!("the node at {address}");
        loop {
            tokio::time::sleep(GREET_INTERVAL).await;
            if self.book.node_at(&address).is_some() {
                continue;
            }
            match dial(&self.auth, &self.hello, &peer, &address, StreamPriority::Bulk).await {
                Ok(Dialed { halves: (notices, bundles), .. }) => bundles.finish(notices).await,
                Err(down) => {
                    tracing::debug!(address, error = down.text, "no node has accepted a greeting")
                }
            }
        }
    }
}
