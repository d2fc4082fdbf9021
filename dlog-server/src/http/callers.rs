//! Who sends a request, and the dlog client that acts for him.

use super::TIMEOUT;
use super::problem::Problem;
use super::shared::Shared;
use crate::context::NodeContext;
use bytes::Bytes;
use dlog_client::v1::PartitionOffsets;
use dlog_client::{Client, ClientOptions, Producer, ProducerOptions};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;
use tokio::sync::OnceCell;
use tonic::codegen::http::HeaderMap;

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
    fn new(client: Client) -> Result<Arc<Caller>, Problem> {
        let options = ProducerOptions { timeout: TIMEOUT, create_missing: true, ..ProducerOptions::default() };
        let producer = client.producer(options)?;
        Ok(Arc::new(Caller { client, producer, answers: Shared::default(), ends: Shared::default() }))
    }
}

pub struct Callers {
    options: ClientOptions,
    anybody: OnceCell<Arc<Caller>>,
}

impl Callers {
    pub fn of_node(context: &NodeContext) -> Callers {
        Callers { options: ClientOptions::new([own_address(context)]).with_timeout(TIMEOUT), anybody: OnceCell::new() }
    }

    pub async fn find(&self) -> Result<Arc<Caller>, Problem> {
        let connect = || async { Caller::new(Client::connect(self.options.clone()).await?) };
        self.anybody.get_or_try_init(connect).await.cloned()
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
