//! Each node's balancer, with what its peers would have told it.

use super::World;
use crate::node::Inbound;
use dlog_replication::leadership::{Conditions, Transfer};

impl World {
    /// Leaderships go to fitter replicas.
    pub(crate) fn balance(&mut self, node: usize) {
        let blocked = self.probe_links(node);
        let now = self.nodes[node].clock(self.schedule.now());
        let Some(process) = &mut self.nodes[node].process else { return };
        let mut conditions = Conditions::well(&process.catalogue);
        for (node, condition) in &mut conditions.nodes {
            condition.is_blocked = blocked.contains(node);
        }
        let host = process.shard.replicator.host();
        let led = host.led().into_iter().filter_map(|it| host.get(it)?.status().leadership());
        let led = Vec::from_iter(led);
        for Transfer { from, to, .. } in
            process.balancer.look(&process.catalogue, &conditions, &led, now)
        {
            process.inbox.push_back(Inbound::Prefer { replica: from, to });
        }
    }
}
