//! Warnings for logs that could be spread better over the racks.

use super::{Reason, Reasons};
use crate::best_spread::BestSpread;
use crate::catalogue::{Catalogue, PartitionInfo, TopicInfo};
use dlog_core::{NodeId, text};
use std::collections::BTreeSet;

const CODE: &str = "rack_crowded";

/// One warning for the metadata group, and one for each topic.
pub(super) fn crowded(catalogue: &Catalogue) -> Vec<Reason> {
    let best = BestSpread::of(catalogue);
    let mut warnings = Reasons::default();
    let voters = &catalogue.metadata_voters().intended;
    if best.improves_on(voters) {
        let detail = format!(
            "the metadata group's voters share racks{}",
            effect(best.racks.stopping(voters), "it")
        );
        warnings.add(Reason::new(CODE, "group 0", detail, BY_ITSELF));
    }
    for topic in catalogue.topics() {
        if let Some(warning) = of_topic(catalogue, &best, topic) {
            warnings.add(warning);
        }
    }
    warnings.finish()
}

fn of_topic(catalogue: &Catalogue, best: &BestSpread, topic: &TopicInfo) -> Option<Reason> {
    // Until a move is confirmed, the old replicas decide.
    let confirmed = |partition: &PartitionInfo| -> Vec<NodeId> {
        partition.confirmed.iter().map(|it| it.node()).collect()
    };
    let mut crowded = Vec::from_iter(catalogue.partitions_of(topic.topic));
    let all = crowded.len();
    crowded.retain(|partition| best.improves_on(&confirmed(partition)));
    if crowded.is_empty() {
        return None;
    }
    let stopping = BTreeSet::from_iter(
        crowded.iter().flat_map(|partition| best.racks.stopping(&confirmed(partition))),
    );
    let effect = effect(stopping.into_iter().collect(), "writes");
    let detail =
        format!("the replicas of {} of its {all} partitions share racks{effect}", crowded.len());
    let placed =
        crowded.iter().find(|partition| partition.chosen && best.improves_on(&partition.nodes()));
    let next = placed.map_or_else(
        || BY_ITSELF.to_owned(),
        |partition| {
            let place = format!("{}/{}", topic.name, partition.index);
            let command = text::command("dlog partition move", &[place], "--replicas NODES");
            format!(
                "partitions whose replicas or leader you have chosen stay; name nodes in other \
                 racks: {command}"
            )
        },
    );
    Some(Reason::new(CODE, topic.name.as_str(), detail, next))
}

fn effect(stopping: Vec<&str>, stopped: &str) -> String {
    if stopping.is_empty() {
        return " although other nodes are free".to_owned();
    }
    format!(", so the loss of rack {} would stop {stopped}", stopping.join(" or "))
}

const BY_ITSELF: &str = "wait: dlog moves them while all nodes are up; dlog placement shows what \
                         each rack's loss would stop";
