//! [`DirectRoutes`]: where a client inside a node reaches the nodes. The advertised addresses are
//! meant for others, and behind a mapped port they lead nowhere from here.

use crate::cluster::{reach, report};
use crate::state::context::NodeContext;
use dlog_core::{LogId, NodeId};
use dlog_node_runtime::base::listen_on::{host_of, is_local};
use dlog_protocol::v1::NodeReportRequest;
use dlog_replication::catalogue::NodeInfo;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// How long a connection waits for a search. The search goes on, for the next attempt.
const WAIT: Duration = Duration::from_millis(300);
const REPORT_TIMEOUT: Duration = Duration::from_secs(5);
/// A route of this age is still used, and is checked meanwhile.
const CHECK_AFTER: Duration = Duration::from_secs(10);

pub struct DirectRoutes {
    context: Arc<NodeContext>,
    found: Mutex<BTreeMap<NodeId, Route>>,
}

struct Route {
    address: String,
    /// The start of the node that it is for. The next one may have other settings.
    boot: u64,
    checked: Instant,
}

impl DirectRoutes {
    pub fn new(context: Arc<NodeContext>) -> Arc<DirectRoutes> {
        Arc::new(DirectRoutes { context, found: Mutex::default() })
    }

    fn own_address(&self) -> String {
        self.context.config.clients[0].listen.on_own_machine().to_string()
    }

    /// Where to connect for the node that advertises this address.
    pub async fn find(self: Arc<Self>, advertised: String) -> String {
        if self.context.config.clients.iter().any(|client| client.advertise == advertised) {
            return self.own_address();
        }
        let has_it =
            |info: &&NodeInfo| info.client_addresses().any(|address| *address == advertised);
        let Some(info) = self.context.catalogue().nodes().find(has_it).cloned() else {
            return advertised;
        };
        if let Some(route) = self.found.lock().expect("no holder panics").get_mut(&info.node)
            && route.boot == info.boot
        {
            if route.checked.elapsed() >= CHECK_AFTER {
                route.checked = Instant::now();
                tokio::spawn(Arc::clone(&self).search(info));
            }
            return route.address.clone();
        }
        match tokio::time::timeout(WAIT, tokio::spawn(self.search(info))).await {
            Ok(Ok(Some(address))) => address,
            _ => advertised,
        }
    }

    /// Tries the address that the node names, and then those that it advertises.
    async fn search(self: Arc<Self>, info: NodeInfo) -> Option<String> {
        let request = NodeReportRequest {
            with_direct_address: true,
            ..report::of_logs(vec![LogId::GROUP_ZERO.0])
        };
        let direct = self
            .context
            .peers
            .report(info.node, request, REPORT_TIMEOUT)
            .await
            .ok()?
            .direct_address;
        let mut advertised = Vec::from_iter(info.client_addresses().cloned());
        advertised.sort_by_key(|address| is_local(host_of(address)));
        for address in direct.into_iter().chain(advertised) {
            if address != self.own_address() && reach::connect(&address).await.is_ok() {
                let route =
                    Route { address: address.clone(), boot: info.boot, checked: Instant::now() };
                self.found.lock().expect("no holder panics").insert(info.node, route);
                return Some(address);
            }
        }
        None
    }
}
