//! Tells the shards how far away the other nodes are, which of them should lead, and how fast
//! replicas may catch up.

use crate::state::context::NodeContext;
use dlog_consensus::Topology;
use dlog_core::NodeId;
use dlog_node_runtime::shard::inbox::ShardMessage;
use dlog_node_runtime::shard::replicator::TICK;
use dlog_replication::Catalogue;
use dlog_replication::leader_racks::LeaderRacks;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// Runs until the node stops.
pub async fn keep_telling(context: Arc<NodeContext>) {
    let mut changes = context.catalogue.clone();
    let mut told = Arc::new(Topology::default());
    let mut is_first = true;
    changes.mark_changed();
    loop {
        let has_changed = match tokio::time::timeout(CHECK_INTERVAL, changes.changed()).await {
            Ok(Err(_)) => return,
            changed => changed.is_ok(),
        };
        let round_trips = round_trips(&context, told.round_trips.clone());
        if !has_changed && round_trips == told.round_trips {
            continue;
        }
        let catalogue = context.catalogue();
        context
            .replicas
            .throttle
            .set_rate(catalogue.replication_settings().and_then(|it| it.throttled_rate));
        let topology = topology(&catalogue, context.node_id(), round_trips);
        if std::mem::take(&mut is_first) || topology != *told {
            told = Arc::new(topology);
            for shard in &context.shards {
                shard.inbox.send(ShardMessage::Topology(Arc::clone(&told)));
            }
        }
    }
}

/// A node that is down keeps its last round trip, since it will most likely return to the same
/// place.
fn round_trips(context: &NodeContext, mut known: BTreeMap<NodeId, u32>) -> BTreeMap<NodeId, u32> {
    for (node, round_trip) in context.links.round_trips() {
        match round_trip.div_duration_f32(TICK) as u32 {
            0 => known.remove(&node),
            ticks => known.insert(node, ticks),
        };
    }
    known
}

fn topology(catalogue: &Catalogue, own: NodeId, round_trips: BTreeMap<NodeId, u32>) -> Topology {
    let with_racks = catalogue.topics().filter(|topic| topic.settings.leader_racks().is_some());
    let partitions = with_racks.flat_map(|topic| catalogue.partitions_of(topic.topic));
    let here = partitions.filter(|it| it.needed().into_iter().any(|it| it.node() == own));
    let own_places = here.filter_map(|partition| {
        let racks = LeaderRacks::own(catalogue, partition)?;
        let places =
            partition.holders.iter().map(|replica| (replica.node(), racks.place(replica.node())));
        Some((partition.log, places.collect()))
    });
    Topology {
        round_trips,
        places: LeaderRacks::of_cluster(catalogue).places(),
        places_by_log: own_places.collect(),
        abstains: catalogue.needs_migration(),
    }
}
